//! Moves the requests of a user on another node to the replica here, and the answers back.

use super::host::Guest;
use super::{Attachment, lock};
use crate::peers::line::{Bell, Frame, Hello, Line};
use std::io;
use std::sync::{Arc, Mutex};

impl Attachment {
    /// Serves a user on another node until its connection ends.
    pub(crate) fn serve(
        &self,
        node: &str,
        hello: &Hello,
        line: Line,
        bell: Bell,
    ) -> io::Result<()> {
        crate::front::mark_io_thread();
        let guest = self.host.admit(node, hello.day0, hello.pass)?;
        self.settle(self.lock());
        let outcome = talk(&guest, line, &Arc::new((bell, Mutex::default())));
        drop(guest);
        self.settle(self.lock());
        outcome
    }
}

/// The answers that wait for a line. `None` ends it.
type Answers = (Bell, Mutex<Vec<Option<Frame>>>);

fn talk(guest: &Guest, mut line: Line, answers: &Arc<Answers>) -> io::Result<()> {
    line.send(Frame::Welcome)?;
    while guest.is_welcome() {
        for frame in line.turn(&answers.0)? {
            let Frame::Request(id, op) = frame else {
                return Err(io::ErrorKind::InvalidData.into());
            };
            let answers = Arc::clone(answers);
            guest.submit(op, move |answer| {
                let frame = |result: io::Result<_>| {
                    result.map_or(Frame::Failed(id), |data| Frame::Done(id, data))
                };
                lock(&answers.1).push(answer.map(frame));
                answers.0.ring();
            });
        }
        let ready = std::mem::take(&mut *lock(&answers.1));
        for frame in ready {
            let Some(frame) = frame else { return Ok(()) };
            line.send(frame)?;
        }
    }
    Ok(())
}
