//! Moves the requests of a user on another node to the replica here, and the answers back.

use super::Attachment;
use super::host::Guest;
use crate::loops::{Lane, Mailbox};
use crate::peers::line::{Boot, Frame, Hello, Line, Party};
use std::io;
use std::sync::Arc;

impl Attachment {
    /// Serves a user on another node until its connection ends.
    pub(crate) fn serve(&self, node: &str, hello: &Hello, mut line: Line) -> io::Result<()> {
        crate::front::mark_io_thread();
        let answers = Mailbox::new(Lane::of(&self.name))?;
        let welcome = Frame::Welcome(Some(Boot::own()?));
        let guest = self.host.admit(node, hello.day0, hello.pass)?;
        self.settle(self.lock());
        let handle = answers.handle.clone();
        let server = Server { guest: Arc::clone(&guest), answers, ready: Vec::new() };
        let outcome = line.send(welcome).and_then(|()| line.run(&handle, server));
        guest.leave();
        self.settle(self.lock());
        outcome
    }
}

struct Server {
    guest: Arc<Guest>,
    /// The answers that wait for the line. `None` ends it.
    answers: Arc<Mailbox<Option<Frame>>>,
    ready: Vec<Option<Frame>>,
}

impl Party for Server {
    fn take(&mut self, frame: Frame) -> io::Result<()> {
        let Frame::Request(id, op) = frame else {
            return Err(io::ErrorKind::InvalidData.into());
        };
        let answers = Arc::clone(&self.answers);
        self.guest.submit(op, move |answer| {
            let frame = |result: io::Result<_>| {
                result.map_or(Frame::Failed(id), |data| Frame::Done(id, data))
            };
            answers.post(answer.map(frame));
        });
        Ok(())
    }

    fn give(&mut self, line: &mut Line) -> io::Result<bool> {
        self.answers.take(&mut self.ready);
        for frame in self.ready.drain(..) {
            let Some(frame) = frame else { return Ok(false) };
            line.send(frame)?;
        }
        Ok(self.guest.is_welcome())
    }
}
