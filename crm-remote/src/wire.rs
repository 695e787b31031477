//! The messages between a member and a remote node: one JSON value on each line. Each end asks
//! questions and answers those of the other one.

use anyhow::{Result, ensure};
use crm_core::plan::OpSpec;
use crm_core::status::OpResult;
use crm_proto::local::{Reply, Request};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::io::{
    AsyncBufRead, AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader,
};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

/// Longest pause between two messages of a living end.
const BEAT: Duration = Duration::from_secs(1);
/// After this long without a message, the connection counts as broken.
pub(crate) const SILENCE: Duration = Duration::from_secs(10);
/// Longest line, in bytes.
const LINE_MAX: u64 = 64 << 20;

/// What one end asks of the other.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Question {
    /// To the remote node: is it ready for operations?
    Ready,
    /// To the remote node: run this operation, with this number.
    Run(Box<OpSpec>, u64),
    /// To the member: an agent has sent this to the socket of the remote node.
    Tool(Box<Request>),
}

/// The answer to the question of the same name.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Answer {
    Ready,
    Run(Box<OpResult>),
    Tool(Box<Reply>),
    /// The question was for the other kind of end, or could not be answered.
    Failed(String),
}

#[derive(Debug, Serialize, Deserialize)]
enum Message {
    Beat,
    Question(u64, Question),
    Answer(u64, Answer),
}

/// Asks questions over one connection. The connection ends with the last copy of this.
#[derive(Debug, Clone)]
pub(crate) struct Asker(mpsc::UnboundedSender<(Question, oneshot::Sender<Answer>)>);

impl Asker {
    /// Returns the answer, or `Failed` if the connection has ended first.
    pub(crate) async fn ask(&self, question: Question) -> Answer {
        let (reply, answer) = oneshot::channel();
        let sent = self.0.send((question, reply)).ok();
        sent.and(answer.await.ok())
            .unwrap_or_else(|| Answer::Failed("the connection has ended".to_owned()))
    }
}

/// Reads a value. Returns `None` at the end of the input.
pub(crate) async fn read<T: DeserializeOwned>(
    from: &mut (impl AsyncBufRead + Unpin),
) -> Result<Option<T>> {
    let mut line = Vec::new();
    if from.take(LINE_MAX).read_until(b'\n', &mut line).await? == 0 {
        return Ok(None);
    }
    ensure!(line.ends_with(b"\n"), "a line is cut off, or has more than {LINE_MAX} bytes");
    Ok(Some(serde_json::from_slice(&line)?))
}

/// Writes a value.
pub(crate) async fn write(to: &mut (impl AsyncWrite + Unpin), value: impl Serialize) -> Result<()> {
    let mut line = serde_json::to_vec(&value)?;
    line.push(b'\n');
    to.write_all(&line).await?;
    Ok(to.flush().await?)
}

/// Returns the asker of a connection, and the future that serves it until it ends. Each answer is
/// made in a task of its own, which runs to its end even if the connection does not.
pub(crate) fn open<F>(
    stream: impl AsyncRead + AsyncWrite,
    answer: impl Fn(Question) -> F,
) -> (Asker, impl Future<Output = Result<()>>)
where
    F: Future<Output = Answer> + Send + 'static,
{
    let (asker, questions) = mpsc::unbounded_channel();
    let serve = async move {
        let (from, to) = tokio::io::split(stream);
        let (heard, messages) = mpsc::unbounded_channel();
        tokio::select! {
            biased;
            ended = listen(BufReader::new(from), heard) => ended,
            ended = talk(to, questions, messages, answer) => ended,
        }
    };
    (Asker(asker), serve)
}

async fn listen(
    mut from: impl AsyncBufRead + Unpin,
    heard: mpsc::UnboundedSender<Message>,
) -> Result<()> {
    while let Ok(message) = timeout(SILENCE, read(&mut from)).await {
        heard.send(
            message?.ok_or_else(|| anyhow::anyhow!("the other end has closed the connection"))?,
        )?;
    }
    anyhow::bail!("no message for {SILENCE:?}")
}

async fn talk<F: Future<Output = Answer> + Send + 'static>(
    mut to: impl AsyncWrite + Unpin,
    mut questions: mpsc::UnboundedReceiver<(Question, oneshot::Sender<Answer>)>,
    mut messages: mpsc::UnboundedReceiver<Message>,
    answer: impl Fn(Question) -> F,
) -> Result<()> {
    let (answered, mut answers) = mpsc::unbounded_channel();
    let (mut open, mut last) = (BTreeMap::<u64, oneshot::Sender<Answer>>::new(), 0);
    let mut beats = tokio::time::interval(BEAT);
    loop {
        tokio::select! {
            biased;
            _ = beats.tick() => write(&mut to, Message::Beat).await?,
            Some(message) = answers.recv() => write(&mut to, message).await?,
            asked = questions.recv() => {
                let Some((question, reply)) = asked else { return Ok(to.shutdown().await?) };
                last += 1;
                open.insert(last, reply);
                write(&mut to, Message::Question(last, question)).await?;
            }
            Some(message) = messages.recv() => match message {
                Message::Beat => {}
                Message::Question(id, question) => {
                    let (work, answered) = (answer(question), answered.clone());
                    tokio::spawn(async move {
                        if answered.send(Message::Answer(id, work.await)).is_err() {
                            tracing::info!("the connection has ended before an answer");
                        }
                    });
                }
                Message::Answer(id, answer) => {
                    if open.remove(&id).is_none_or(|reply| reply.send(answer).is_err()) {
                        tracing::debug!("an answer came too late");
                    }
                }
            },
        }
    }
}
