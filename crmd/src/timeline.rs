//! Keeps the timeline: what this node has seen happen in the cluster, one JSON object per line.
//!
//! It is a local file and not part of the log, because a node without quorum cannot write to the
//! log, and what happens then matters most. Nothing depends on it, so a failed write is only
//! logged.

use crate::change::Client;
use crm_core::report::Change;
use crm_operations::timeline::Recorder;
use crm_proto::local::{Reply, Request};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// A file of this size in bytes becomes the older one, and replaces the one before it.
const FILE_MAX: u64 = 2 << 20;
/// The pause after a look is this many times as long as the look, within [`PAUSES`].
const PAUSE_FACTOR: u32 = 50;
const PAUSES: [Duration; 2] = [Duration::from_millis(250), Duration::from_secs(5)];

/// The two files of the timeline.
#[derive(Debug, Clone)]
pub(crate) struct Timeline {
    newer: PathBuf,
    older: PathBuf,
}

impl Timeline {
    pub(crate) fn new(data_dir: &Path) -> Self {
        Self { newer: data_dir.join("timeline"), older: data_dir.join("timeline.old") }
    }

    /// Records the changes as long as the daemon runs.
    pub(crate) async fn keep(self, client: Client, mut steps: watch::Receiver<u64>) {
        let (mut recorder, mut failing) = (Recorder::default(), false);
        loop {
            steps.borrow_and_update();
            let began = Instant::now();
            let Reply::Status(status) = client.ask_daemon(Request::Status).await else { return };
            let (changes, cost) = (recorder.look(&status), began.elapsed());
            if !changes.is_empty() {
                let files = self.clone();
                let write = tokio::task::spawn_blocking(move || files.append(&changes));
                let Ok(written) = write.await else { return };
                if let (Err(error), false) = (&written, failing) {
                    tracing::warn!(%error, "cannot write the timeline");
                }
                failing = written.is_err();
            }
            tokio::time::sleep((cost * PAUSE_FACTOR).clamp(PAUSES[0], PAUSES[1])).await;
            if steps.changed().await.is_err() {
                return;
            }
        }
    }

    fn append(&self, changes: &[Change]) -> io::Result<()> {
        let mut file = File::options().read(true).append(true).create(true).open(&self.newer)?;
        let (mut last, mut lines) = ([b'\n'], Vec::new());
        if let Some(end) = file.metadata()?.len().checked_sub(1) {
            file.read_exact_at(&mut last, end)?;
        }
        // A power cut or a full disk may have left half a line.
        lines.extend((last != [b'\n']).then_some(b'\n'));
        for change in changes {
            serde_json::to_writer(&mut lines, change)?;
            lines.push(b'\n');
        }
        file.write_all(&lines)?;
        file.sync_data()?;
        if file.metadata()?.len() >= FILE_MAX {
            fs::rename(&self.newer, &self.older)?;
        }
        Ok(())
    }

    /// Returns the changes, the oldest first. It leaves out torn lines and those of later versions.
    pub(crate) fn read(&self) -> io::Result<Vec<Change>> {
        let mut changes = Vec::new();
        for path in [&self.older, &self.newer] {
            let bytes = match fs::read(path) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                other => other?,
            };
            let lines = bytes.split(|byte| *byte == b'\n');
            changes.extend(lines.filter_map(|line| serde_json::from_slice::<Change>(line).ok()));
        }
        Ok(changes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crm_core::report::ChangeKind;

    fn change(time_ms: u64) -> Change {
        let (name, state) = ("alpha".to_owned(), Some("online".to_owned()));
        Change { before: None, kind: ChangeKind::Node, name, node: None, state, time_ms }
    }

    #[test]
    fn a_torn_line_costs_no_other() {
        let dir = tempfile::tempdir().unwrap();
        let timeline = Timeline::new(dir.path());
        assert_eq!(timeline.read().unwrap(), []);
        let stored = r#"{"before":null,"kind":"node","name":"alpha","node":null,"state":"online","time_ms":1}"#;
        fs::write(&timeline.newer, format!("{stored}\n{{\"before\":nu")).unwrap();
        timeline.append(&[change(2)]).unwrap();
        assert_eq!(timeline.read().unwrap(), [change(1), change(2)]);
    }

    #[test]
    fn the_oldest_changes_make_room() {
        let dir = tempfile::tempdir().unwrap();
        let timeline = Timeline::new(dir.path());
        let all: Vec<Change> = (0..60_000).map(change).collect();
        all.chunks(5_000).for_each(|some| timeline.append(some).unwrap());
        let kept = timeline.read().unwrap();
        assert!(all.ends_with(&kept) && (20_000..50_000).contains(&kept.len()), "{}", kept.len());
    }
}
