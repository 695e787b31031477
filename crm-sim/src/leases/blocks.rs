//! What a read of a block may return. It is judged only by what the applications have seen.

/// The time of what has not happened yet.
const NEVER: u64 = u64::MAX;

#[derive(Debug)]
struct Write {
    /// When it began. This is also the value that it writes.
    began: u64,
    owner: u64,
    answered: u64,
    durable: bool,
    /// The first end and the last begin of this write and of the reads that have returned it.
    first_end: u64,
    last_begin: u64,
}

/// The writes to one block. An owner is one use of the device.
#[derive(Debug)]
pub(super) struct Block {
    writes: Vec<Write>,
    /// The owners that have lost a write in a power cut, and have to repeat it.
    owing: Vec<u64>,
}

impl Block {
    /// Returns a block with the value 0.
    pub(super) fn new() -> Self {
        let zero =
            Write { began: 0, owner: 0, answered: 0, durable: true, first_end: 0, last_begin: 0 };
        Self { writes: vec![zero], owing: Vec::new() }
    }

    pub(super) fn write_begins(&mut self, now: u64, owner: u64) {
        let (began, answered, first_end) = (now, NEVER, NEVER);
        let write = Write { began, owner, answered, durable: false, first_end, last_begin: now };
        self.writes.push(write);
    }

    pub(super) fn write_ends(&mut self, began: u64, now: u64, durable: bool) {
        for write in self.writes.iter_mut().filter(|write| write.began == began) {
            (write.answered, write.durable) = (now, durable);
            write.first_end = write.first_end.min(now);
        }
    }

    /// Takes the end of a flush.
    pub(super) fn flushed(&mut self, owner: u64, began: u64) {
        for write in &mut self.writes {
            write.durable |= write.owner == owner && write.answered < began;
        }
    }

    /// Notes that a power cut has taken a value, while `writer` has the right to write.
    pub(super) fn lost(&mut self, value: u64, writer: Option<u64>) {
        let owner = self.writes.iter().find(|write| write.began == value).map(|write| write.owner);
        self.owing.extend(owner);
        self.follow(writer);
    }

    /// Lets the block go back once if nobody is left to repeat a write that was lost.
    pub(super) fn follow(&mut self, writer: Option<u64>) {
        let excused = |write: &Write| {
            !write.durable && Some(write.owner) != writer && self.owing.contains(&write.owner)
        };
        if self.writes.iter().any(excused) {
            for write in &mut self.writes {
                (write.first_end, write.last_begin) = (NEVER, 0);
            }
        }
        self.owing.retain(|owner| Some(*owner) == writer);
    }

    /// Judges a read, which ends while `writer` has the right to write.
    pub(super) fn read(
        &mut self,
        value: u64,
        (began, now): (u64, u64),
        writer: Option<u64>,
    ) -> Result<(), String> {
        let own = self.writes.iter_mut().find(|write| write.began == value);
        let own = own.ok_or_else(|| format!("{value} is read, and was never written"))?;
        (own.first_end, own.last_begin) = (own.first_end.min(now), own.last_begin.max(began));
        let Write { answered, first_end, last_begin, .. } = *own;
        let others = || self.writes.iter().filter(|other| other.began != value);
        let between = || others().filter(|other| answered < other.began && other.answered < began);
        // Each of two values was there before the other one was last needed: no order fits.
        let crosses = |other: &&Write| first_end < other.last_begin && other.first_end < last_begin;
        let (law, other) = if let Some(other) = between().find(|other| other.durable) {
            ("a flushed write is lost", other)
        } else if let Some(other) = between().find(|other| Some(other.owner) == writer) {
            ("an answered write is lost", other)
        } else if let Some(other) = others().find(crosses) {
            ("it is not linearizable", other)
        } else {
            return Ok(());
        };
        Err(format!("{law}: {value} is read after {}", other.began))
    }
}
