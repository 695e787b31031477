//! Gives a time limit to system calls, which wait for ever on a disk that does not answer.

use crate::{Error, cannot};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError, mpsc};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// The time limit of one tool, or of one call on a directory.
pub(crate) const USUAL: Duration = Duration::from_secs(60);

/// The threads that are past their limit, and what they work on.
static LATE: Mutex<Vec<(PathBuf, JoinHandle<()>)>> = Mutex::new(Vec::new());

/// Runs `work` on a thread, and waits for it no longer than `limit`. Late work goes on when the
/// disk returns, so other work on `path` is refused until it has ended.
pub(crate) fn within<T: Send + 'static>(
    limit: Duration,
    path: &Path,
    work: impl FnOnce(&Path) -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let late = || LATE.lock().unwrap_or_else(PoisonError::into_inner);
    let silent = || Error(format!("{} does not answer: check its disk", path.display()));
    late().retain(|(_, thread)| !thread.is_finished());
    if late().iter().any(|(other, _)| other == path) {
        return Err(silent());
    }
    let (sender, receiver) = mpsc::channel();
    let own = path.to_owned();
    let thread = thread::Builder::new().name("pool".to_owned()).spawn(move || {
        if sender.send(work(&own)).is_err() {
            tracing::info!(path = %own.display(), "it answers again");
        }
    });
    let thread = thread.map_err(cannot("start a thread for", path))?;
    receiver.recv_timeout(limit).unwrap_or_else(|_| {
        late().push((path.to_owned(), thread));
        Err(silent())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_work_keeps_other_work_from_its_path_until_it_ends() {
        let path = Path::new("/late");
        let (release, held) = mpsc::channel();
        let late = within(Duration::ZERO, path, move |_| Ok(held.recv()));
        assert!(late.unwrap_err().0.contains("does not answer"));
        assert!(within(USUAL, path, |_| Ok(())).is_err());
        assert_eq!(within(USUAL, Path::new("/other"), |_| Ok(1)), Ok(1));
        release.send(()).unwrap();
        let start = std::time::Instant::now();
        while within(USUAL, path, |_| Ok(())).is_err() {
            assert!(start.elapsed() < USUAL);
            thread::yield_now();
        }
    }
}
