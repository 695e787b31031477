//! Checks that the log's file is undamaged before its content is used.
//!
//! redb stores a checksum with every page, but does not verify them when it opens a file that was
//! closed cleanly. A page that has changed since then can cause a panic or return wrong keys, so
//! that a stored vote is not found. After a crash, redb does verify the checksums, but then uses
//! the newest undamaged state, which may lack the last vote. Therefore this module lets redb verify
//! a copy of the file in memory, without repairing it. A file that was closed cleanly and is
//! damaged now is refused and left unchanged.

use redb::backends::InMemoryBackend;
use redb::{DatabaseError, StorageBackend};
use std::io;
use std::path::Path;

/// Offset of the flags in the file. They are described in redb's `docs/design.md` (the "god byte").
const FLAGS_AT: usize = 9;
/// Flag: the newest state is in the second of the two slots.
const SECOND_SLOT: u8 = 1;
/// Flag: the file is open, or was open when its process ended.
const RECOVERY_REQUIRED: u8 = 2;
/// Flag: the last commit stored the map of free pages, so redb need not walk through all pages.
const TWO_PHASE_COMMIT: u8 = 4;
/// Offset of the slots.
const SLOTS_AT: usize = 64;
const SLOT_LENGTH: usize = 128;
/// Position of the transaction number in a slot.
const NUMBER_AT: std::ops::Range<usize> = 104..112;

/// redb reports this progress only if the newest state is damaged.
const NOT_WHOLE: f64 = 0.3;

/// Checks the file. The inner `Err` describes the damage. A file that was open during a crash is
/// left for redb to repair.
pub(super) fn look(path: &Path) -> io::Result<Result<(), String>> {
    match std::fs::read(path) {
        Ok(bytes) => Ok(judge(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Ok(())),
        Err(error) => Err(error),
    }
}

fn judge(mut bytes: Vec<u8>) -> Result<(), String> {
    if bytes.is_empty() {
        return Ok(());
    }
    let numbers = [0, 1].map(|slot| number(&bytes, slot));
    let Some(flags) = bytes.get_mut(FLAGS_AT) else { return Err("it is cut off".to_owned()) };
    if *flags & RECOVERY_REQUIRED != 0 {
        return Ok(());
    }
    let second = usize::from(*flags & SECOND_SLOT);
    *flags &= !TWO_PHASE_COMMIT;
    if numbers.get(second) < numbers.get(1 - second) && numbers.iter().all(Option::is_some) {
        // redb calls the file closed before the commit that ends a repair, so a crash then leaves
        // it like this. A changed flag does too, and names the state before the commit of the
        // close. Neither commit changes a table, so the named state is the one to verify.
        let [named, other] = [second, 1 - second].map(|slot| SLOTS_AT + slot * SLOT_LENGTH);
        bytes.copy_within(named..named + SLOT_LENGTH, other);
    }
    let copy = InMemoryBackend::new();
    let length = u64::try_from(bytes.len()).unwrap_or(u64::MAX);
    copy.set_len(length).and_then(|()| copy.write(0, &bytes)).map_err(|e| e.to_string())?;
    let mut builder = redb::Builder::new();
    builder.set_repair_callback(|session| {
        if session.progress() >= NOT_WHOLE && session.progress() < 2.0 * NOT_WHOLE {
            session.abort();
        }
    });
    match builder.create_with_backend(copy) {
        Ok(_) => Ok(()),
        Err(DatabaseError::RepairAborted) => {
            Err("a page's checksum does not match: its bytes have changed on the disk".to_owned())
        }
        Err(error) => Err(error.to_string()),
    }
}

fn number(bytes: &[u8], slot: usize) -> Option<u64> {
    let slot = bytes.get(SLOTS_AT + slot * SLOT_LENGTH..)?.get(..SLOT_LENGTH)?;
    Some(u64::from_le_bytes(slot.get(NUMBER_AT)?.try_into().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use redb::{ReadableDatabase, TableDefinition};
    use std::sync::{Arc, Mutex, PoisonError};

    const TABLE: TableDefinition<'_, u8, u8> = TableDefinition::new("votes");

    /// A file that keeps what it held after each write of its header.
    #[derive(Debug, Default)]
    struct Filmed {
        file: InMemoryBackend,
        frames: Arc<Mutex<Vec<Vec<u8>>>>,
    }

    impl StorageBackend for Filmed {
        fn len(&self) -> io::Result<u64> {
            self.file.len()
        }

        fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
            self.file.read(offset, out)
        }

        fn set_len(&self, len: u64) -> io::Result<()> {
            self.file.set_len(len)
        }

        fn sync_data(&self) -> io::Result<()> {
            self.file.sync_data()
        }

        fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
            self.file.write(offset, data)?;
            if offset == 0 {
                let mut all = vec![0; usize::try_from(self.len()?).map_err(io::Error::other)?];
                self.read(0, &mut all)?;
                self.frames.lock().unwrap_or_else(PoisonError::into_inner).push(all);
            }
            Ok(())
        }
    }

    fn open(bytes: &[u8]) -> (redb::Database, Arc<Mutex<Vec<Vec<u8>>>>) {
        let disk = Filmed::default();
        disk.file.set_len(bytes.len().try_into().unwrap()).unwrap();
        disk.file.write(0, bytes).unwrap();
        let frames = Arc::clone(&disk.frames);
        (redb::Builder::new().create_with_backend(disk).unwrap(), frames)
    }

    #[test]
    fn a_crash_during_the_repair_after_a_crash_is_no_damage() {
        let (db, frames) = open(&[]);
        let change = db.begin_write().unwrap();
        change.open_table(TABLE).unwrap().insert(1, 7).unwrap();
        change.commit().unwrap();
        drop(db);
        let frames = frames.lock().unwrap();
        let has_vote = |bytes: &[u8]| {
            let db = open(bytes).0;
            let table = db.begin_read().unwrap().open_table(TABLE).ok()?;
            Some(table.get(1).ok()??.value())
        };
        let crashed = frames.iter().filter(|bytes| bytes[FLAGS_AT] & RECOVERY_REQUIRED != 0);
        let mut repairs = 0;
        for crashed in crashed.filter(|bytes| has_vote(bytes).is_some()) {
            let (db, again) = open(crashed);
            drop(db);
            for bytes in again.lock().unwrap().iter() {
                assert_eq!(judge(bytes.clone()), Ok(()));
                assert_eq!(has_vote(bytes), Some(7));
                repairs += 1;
            }
        }
        assert!(repairs > 0);
    }
}
