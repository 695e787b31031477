//! Keeps the timeline: what has happened in the cluster, one JSON object per line.
//!
//! It is a local file and not part of the log, because a node without quorum cannot write to the
//! log, and what happens then matters most. `exchange.rs` adds what only other nodes have seen.

use crm_core::report::Event;
use crm_proto::local::{Cursor, EVENTS_MAX};
use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::ops::ControlFlow;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, watch};

/// A file of this size in bytes becomes the older one, and replaces the one before it.
const FILE_MAX: u64 = 16 << 20;
/// A higher id comes from a damaged line.
const ID_MAX: u64 = 1 << 53;
/// This many events are also in memory, for the clients that follow the timeline.
const TAIL: usize = 256;

/// The two files of the timeline. The methods block.
#[derive(Debug, Clone)]
struct Files {
    newer: PathBuf,
    older: PathBuf,
    most: u64,
}

/// What is known of the timeline without its files.
#[derive(Debug, Default)]
struct Index {
    /// The files have been read.
    open: bool,
    /// The ids of the first and the last event.
    kept: (u64, u64),
    tail: VecDeque<Event>,
    /// By member: the time of the last event that it has seen without a quorum.
    fetched: BTreeMap<String, u64>,
}

/// The timeline. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct Timeline {
    /// Locked while it is read or written, so that a flood of readers takes one thread.
    files: Arc<Mutex<Files>>,
    index: watch::Sender<Index>,
}

impl Index {
    fn note(&mut self, event: Event) {
        self.kept = (if self.kept.0 == 0 { event.id } else { self.kept.0 }, event.id);
        if let Some(member) = event.seen_by.clone().filter(|_| event.alone) {
            let last = self.fetched.entry(member).or_default();
            *last = event.change.time_ms.max(*last);
        }
        self.tail.drain(..self.tail.len().saturating_sub(TAIL - 1));
        self.tail.push_back(event);
    }

    /// Returns the events from a cursor on, if the tail has them all.
    fn answer(&self, from: Cursor) -> Option<Vec<Event>> {
        let first = self.tail.front().map_or(0, |event| event.id);
        let skip = match from {
            Cursor::After(id) if id.saturating_add(1) >= first => {
                self.tail.partition_point(|e| e.id <= id)
            }
            Cursor::Last(count) if count <= self.tail.len() || first == self.kept.0 => {
                self.tail.len().saturating_sub(count)
            }
            Cursor::After(_) | Cursor::Last(_) | Cursor::Since(_) => return None,
        };
        Some(self.tail.iter().skip(skip).cloned().collect())
    }
}

impl Timeline {
    pub(crate) fn new(data_dir: &Path) -> Self {
        let (newer, older) = (data_dir.join("timeline"), data_dir.join("timeline.old"));
        let files = Files { newer, older, most: FILE_MAX };
        Self { files: Arc::new(Mutex::new(files)), index: watch::Sender::default() }
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Files) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let files = Arc::clone(&self.files).lock_owned().await;
        tokio::task::spawn_blocking(move || work(&files)).await?
    }

    /// Reads the files. Call it once, before events are added.
    pub(super) async fn open(&self) {
        let read = self.on_disk(|files| {
            let mut index = Index::default();
            files.each(|event| {
                index.note(event);
                ControlFlow::Continue(())
            })?;
            Ok(index)
        });
        let index =
            read.await.inspect_err(|error| tracing::warn!(%error, "cannot read the timeline"));
        self.index.send_replace(Index { open: true, ..index.unwrap_or_default() });
    }

    /// Gives events their ids, and stores them.
    pub(super) async fn add(&self, mut events: Vec<Event>) {
        if events.is_empty() {
            return;
        }
        let index = self.index.clone();
        let written = self.on_disk(move |files| {
            let last = index.borrow().kept.1;
            events.iter_mut().zip(last + 1..).for_each(|(event, id)| event.id = id);
            // A client must not see an id that a power cut would give to another event.
            let rotated = files.append(&events);
            let first = if matches!(rotated, Ok(true)) { files.first_id()? } else { None };
            index.send_modify(|index| {
                events.into_iter().for_each(|event| index.note(event));
                index.kept.0 = first.unwrap_or(index.kept.0);
            });
            rotated
        });
        if let Err(error) = written.await {
            tracing::warn!(%error, "cannot write the timeline");
        }
    }

    /// Returns the events from a cursor on, and the ids of the first and the last one of all. If
    /// there is none, it waits for one.
    pub(crate) async fn read(
        &self,
        from: Cursor,
        wait: Duration,
    ) -> io::Result<(Vec<Event>, (u64, u64))> {
        let mut index = self.index.subscribe();
        index.wait_for(|index| index.open).await.map_err(io::Error::other)?;
        if let Cursor::After(id) = from {
            // After the time, the answer is that there is none.
            let _late =
                tokio::time::timeout(wait, index.wait_for(|i| i.kept.1 != id)).await.is_err();
        }
        let (known, kept) = {
            let index = index.borrow();
            (index.answer(from), index.kept)
        };
        let events = match (known, from) {
            (Some(events), _) => events,
            (None, Cursor::Last(count)) => self.last(count.min(EVENTS_MAX), |_| true).await?,
            (None, Cursor::After(id)) => self.first(move |event| event.id > id).await?,
            (None, Cursor::Since(ms)) => {
                self.first(move |event| event.change.time_ms >= ms).await?
            }
        };
        Ok((events, kept))
    }

    async fn first(
        &self,
        wanted: impl Fn(&Event) -> bool + Send + 'static,
    ) -> io::Result<Vec<Event>> {
        self.on_disk(move |files| {
            let mut found = Vec::new();
            files.each(|event| {
                found.extend(Some(event).filter(&wanted));
                if found.len() < EVENTS_MAX {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(())
                }
            })?;
            Ok(found)
        })
        .await
    }

    /// Returns the last events that are wanted.
    pub(crate) async fn last(
        &self,
        count: usize,
        wanted: impl Fn(&Event) -> bool + Send + 'static,
    ) -> io::Result<Vec<Event>> {
        self.on_disk(move |files| {
            let mut found = VecDeque::new();
            files.each(|event| {
                found.extend(Some(event).filter(&wanted));
                found.drain(..found.len().saturating_sub(count));
                ControlFlow::Continue(())
            })?;
            Ok(found.into())
        })
        .await
    }

    /// Returns the time of the last event here that a member has seen without a quorum.
    pub(super) fn fetched_ms(&self, member: &str) -> u64 {
        self.index.borrow().fetched.get(member).copied().unwrap_or(0)
    }
}

impl Files {
    /// Returns whether the oldest events had to make room.
    fn append(&self, events: &[Event]) -> io::Result<bool> {
        let mut file = File::options().read(true).append(true).create(true).open(&self.newer)?;
        let (mut last, mut lines) = ([b'\n'], Vec::new());
        if let Some(end) = file.metadata()?.len().checked_sub(1) {
            file.read_exact_at(&mut last, end)?;
        }
        // A power cut or a full disk may have left half a line.
        lines.extend((last != [b'\n']).then_some(b'\n'));
        for event in events {
            serde_json::to_writer(&mut lines, event)?;
            lines.push(b'\n');
        }
        file.write_all(&lines)?;
        file.sync_data()?;
        let full = file.metadata()?.len() >= self.most;
        if full {
            fs::rename(&self.newer, &self.older)?;
        }
        Ok(full)
    }

    fn first_id(&self) -> io::Result<Option<u64>> {
        let mut first = None;
        self.each(|event| {
            first = Some(event.id);
            ControlFlow::Break(())
        })?;
        Ok(first)
    }

    /// Visits the events, the oldest first. It leaves out torn lines and those of later versions.
    fn each(&self, mut visit: impl FnMut(Event) -> ControlFlow<()>) -> io::Result<()> {
        let mut id = 0;
        for path in [&self.older, &self.newer] {
            let file = match File::open(path) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                other => other?,
            };
            for line in BufReader::new(file).split(b'\n') {
                let Ok(event) = serde_json::from_slice::<Event>(&line?) else { continue };
                // The lines of an earlier version have no id.
                id = if (id + 1..ID_MAX).contains(&event.id) { event.id } else { id + 1 };
                if visit(Event { id, ..event }).is_break() {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crm_core::report::{Change, ChangeKind};

    fn event(time_ms: u64) -> Event {
        let (name, state) = ("alpha".to_owned(), Some("online".to_owned()));
        let change =
            Change { before: None, kind: ChangeKind::Node, name, node: None, state, time_ms };
        Event { id: 0, change, seen_by: None, alone: false }
    }

    async fn opened(dir: &Path) -> Timeline {
        let timeline = Timeline::new(dir);
        timeline.files.lock().await.most = 100_000;
        timeline.open().await;
        timeline
    }

    async fn read(timeline: &Timeline, from: Cursor) -> Vec<(u64, u64)> {
        let (events, _) = timeline.read(from, Duration::ZERO).await.unwrap();
        events.iter().map(|event| (event.id, event.change.time_ms)).collect()
    }

    #[tokio::test]
    async fn a_line_of_the_old_format_gets_an_id_and_a_torn_one_costs_no_other() {
        let dir = tempfile::tempdir().unwrap();
        let stored = r#"{"before":null,"kind":"node","name":"alpha","node":null,"state":"online","time_ms":7}"#;
        fs::write(dir.path().join("timeline"), format!("{stored}\n{{\"before\":nu")).unwrap();
        opened(dir.path()).await.add(vec![event(8)]).await;
        assert_eq!(read(&opened(dir.path()).await, Cursor::Since(0)).await, [(1, 7), (2, 8)]);
    }

    #[tokio::test]
    async fn the_oldest_events_make_room_and_ids_go_on_after_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        for round in 0..2 {
            let timeline = opened(dir.path()).await;
            for from in (round * 2_500..(round + 1) * 2_500).step_by(500) {
                timeline.add((from + 1..=from + 500).map(event).collect()).await;
            }
            let (all, kept) = timeline.read(Cursor::After(0), Duration::ZERO).await.unwrap();
            assert_eq!((kept.0, kept.1), (all[0].id, (round + 1) * 2_500));
        }
        let timeline = opened(dir.path()).await;
        let all = read(&timeline, Cursor::After(0)).await;
        assert!((2_001..4_500).contains(&all[0].0), "{:?}", all[0]);
        assert!(all.iter().zip(all[0].0..).all(|(event, id)| *event == (id, id)));
        assert_eq!(read(&timeline, Cursor::After(4_998)).await, [(4_999, 4_999), (5_000, 5_000)]);
        assert_eq!(read(&timeline, Cursor::Last(400)).await.first(), Some(&(4_601, 4_601)));
    }

    #[tokio::test]
    async fn a_reader_at_the_end_gets_the_next_event() {
        let dir = tempfile::tempdir().unwrap();
        let timeline = opened(dir.path()).await;
        let next = timeline.read(Cursor::After(0), Duration::from_secs(20));
        let (next, ()) = tokio::join!(next, timeline.add(vec![event(5)]));
        assert_eq!(next.unwrap().1, (1, 1));
    }
}
