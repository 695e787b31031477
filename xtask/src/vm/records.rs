//! The load of the power cuts: numbered transactions rewrite pages and flush them, as a database
//! does.
//!
//! The number of a transaction decides which pages it writes, and with what. So the number of the
//! last flushed one says what each block must hold: the data of the last flushed transaction that
//! wrote it, or of a later one.

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

/// The unit that a power cut does not tear.
const BLOCK: usize = 4096;
/// Size of a page in blocks.
const PAGE: u64 = 4;
/// Number of pages.
const PAGES: u64 = 256;
/// Number of pages that a transaction writes.
const WIDTH: u64 = 8;
/// Size of the volume in bytes.
pub(super) const SIZE: u64 = PAGES * PAGE * BLOCK as u64;
/// This many transactions in a row rewrite every page.
pub(super) const ROUND: u64 = PAGES / WIDTH;

/// Returns the pages of a transaction. An odd step reaches every page before it repeats one.
fn pages(number: u64) -> impl Iterator<Item = u64> {
    (0..WIDTH).map(move |at| (number % ROUND * WIDTH + at) * 37 % PAGES)
}

/// Returns what a transaction writes to a block. Number 0 stands for the empty disk.
fn content(number: u64, block: u64) -> Vec<u8> {
    let place = if number == 0 { 0 } else { block };
    [number.to_le_bytes(), place.to_le_bytes()].concat().repeat(BLOCK / 16)
}

fn commit(file: &File, number: u64) -> std::io::Result<()> {
    for first in pages(number).map(|page| page * PAGE) {
        let blocks: Vec<_> = (first..first + PAGE).map(|block| content(number, block)).collect();
        file.write_all_at(&blocks.concat(), first * BLOCK as u64)?;
    }
    file.sync_data()
}

/// Checks that a device or image has all transactions up to `flushed`, and no damaged block.
pub(super) fn check(path: &Path, flushed: u64) -> Result<(), String> {
    let place = |e: std::io::Error| format!("{}: {e}", path.display());
    let file = File::open(path).map_err(place)?;
    let mut data = vec![0; usize::try_from(SIZE).map_err(|e| e.to_string())?];
    file.read_exact_at(&mut data, 0).map_err(place)?;
    let mut last = std::collections::BTreeMap::new();
    for number in flushed.saturating_sub(ROUND) + 1..=flushed {
        last.extend(pages(number).map(|page| (page, number)));
    }
    for (block, bytes) in (0..).zip(data.chunks(BLOCK)) {
        let found = bytes.first_chunk().map_or(0, |number| u64::from_le_bytes(*number));
        let wanted = last.get(&(block / PAGE)).copied().unwrap_or(0);
        if bytes != content(found, block) {
            return Err(format!("{}: block {block} is damaged", path.display()));
        }
        if found < wanted {
            let lost = format!("has transaction {found}, but {wanted} was flushed");
            return Err(format!("{}: block {block} {lost}", path.display()));
        }
    }
    Ok(())
}

/// Runs the hidden subcommand `vm-records VOLUME FLUSHED` in a virtual machine. It waits until this
/// node has the device, checks it, and goes on with the next transaction. It prints `VOLUME NUMBER`
/// after each flush, and `FAILED ..` at the first error.
pub(crate) fn run(words: &[String]) -> Result<(), String> {
    let [volume, flushed] = words else { return Err("vm-records VOLUME FLUSHED".to_owned()) };
    let flushed = flushed.parse().map_err(|e| format!("FAILED `{flushed}`: {e}"))?;
    write(volume, flushed).map_err(|why| format!("FAILED {volume}: {why}"))
}

fn write(volume: &str, flushed: u64) -> Result<(), String> {
    let device = Path::new("/dev/crm/by-name").join(volume);
    while !device.exists() {
        crate::exec::pause(Duration::from_millis(200));
    }
    check(&device, flushed)?;
    let file = OpenOptions::new().write(true).open(&device).map_err(|e| format!("open: {e}"))?;
    (flushed + 1..).try_for_each(|number| {
        commit(&file, number).map_err(|e| format!("transaction {number}: {e}"))?;
        // One write for each line, so that the lines of two volumes do not mix.
        let line = format!("{volume} {number}\n");
        std::io::stdout().write_all(line.as_bytes()).map_err(|e| e.to_string())
    })
}

#[cfg(test)]
mod tests {
    use super::{ROUND, SIZE, check, commit};
    use std::os::unix::fs::FileExt;

    #[test]
    fn a_lost_transaction_and_a_damaged_block_are_found() {
        let disk = tempfile::NamedTempFile::new().unwrap();
        disk.as_file().set_len(SIZE).unwrap();
        assert_eq!(check(disk.path(), 0), Ok(()));
        let lost = ROUND + 3;
        for number in (1..lost + 3).filter(|number| *number != lost) {
            commit(disk.as_file(), number).unwrap();
        }
        assert_eq!(check(disk.path(), lost - 1), Ok(()), "later transactions may be there");
        assert!(check(disk.path(), lost + 2).unwrap_err().contains("has transaction 3, but 35"));
        disk.as_file().write_all_at(b"x", 5000).unwrap();
        assert!(check(disk.path(), 1).unwrap_err().contains("block 1 is damaged"));
    }
}
