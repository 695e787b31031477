//! What a node finds wrong with its own machine, and how it tells the others (ADR-0035).
//!
//! The report is a transient attribute. Each change of it is an entry in the log and causes a new
//! plan. So it contains no measured values, and changes only when a finding begins or ends.

pub use crm_core::report::findings::{ATTRIBUTE, Finding, Kind, findings};

use crm_core::store::State;
use std::collections::{BTreeMap, BTreeSet};

/// Returns how long a finding must last to be reported, in milliseconds. Restarts and failovers
/// cause some for a moment.
const fn delay_ms(kind: Kind) -> u64 {
    match kind {
        Kind::AddressMissing => 1_000,
        Kind::BlockdSilent | Kind::VolumeSuspended | Kind::VolumeNotLoaded => 4_000,
        Kind::PeerSilent => 8_000,
        Kind::DataFilling
        | Kind::DataFull
        | Kind::MountFilling
        | Kind::MountFull
        | Kind::MountDamaged
        | Kind::VolumeFailing
        | Kind::AlertMissing
        | Kind::Unknown => 0,
    }
}

fn attribute<'a>(state: &'a State, node: &str, name: &str) -> Option<&'a str> {
    state.status.nodes.get(node)?.attrs.get(name).map(String::as_str)
}

/// Returns whether a node has reported that it can neither use nor serve a volume.
#[must_use]
pub fn lacks_device(state: &State, node: &str, volume: &str) -> bool {
    findings(state, node).iter().any(|it| it.kind == Kind::VolumeNotLoaded && it.name == volume)
}

/// Returns the secrets that a node lacks.
pub fn missing_secrets<'a>(
    state: &'a State,
    node: &str,
) -> impl Iterator<Item = &'a str> + use<'a> {
    attribute(state, node, crm_core::secret::MISSING_ATTRIBUTE)
        .unwrap_or_default()
        .split_whitespace()
}

/// A kind of file system that is watched.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// The one with the daemons' data.
    Data,
    /// One that a resource has mounted.
    Mount,
}

impl Place {
    /// Returns the findings "nearly full" and "full".
    const fn kinds(self) -> [Kind; 2] {
        match self {
            Self::Data => [Kind::DataFilling, Kind::DataFull],
            Self::Mount => [Kind::MountFilling, Kind::MountFull],
        }
    }
}

/// The space in a file system.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Room {
    /// Bytes in use.
    pub used: u64,
    /// Bytes that users other than root can still take.
    pub free: u64,
    /// All inodes are in use, so no file can be created.
    pub no_inodes: bool,
}

impl Room {
    /// The arguments before the directories with which `stat` prints what [`Self::read`] reads.
    pub const STAT: [&str; 3] = ["--file-system", "--format=%S %b %f %a %c %d %n", "--"];

    /// Reads the output of `stat`, and returns the space by directory.
    #[must_use]
    pub fn read(output: &str) -> BTreeMap<String, Self> {
        let one = |line: &str| {
            let mut words = line.splitn(7, ' ');
            let mut number = || words.next()?.parse::<u64>().ok();
            let (size, blocks, unused, free) = (number()?, number()?, number()?, number()?);
            let (inodes, free_inodes) = (number()?, number()?);
            let room = Self {
                used: blocks.saturating_sub(unused).saturating_mul(size),
                free: free.saturating_mul(size),
                no_inodes: inodes > 0 && free_inodes == 0,
            };
            Some((words.next()?.to_owned(), room))
        };
        output.lines().filter_map(one).collect()
    }

    /// Returns the finding about this space, if any. A finding that applied `before` ends only at a
    /// quarter more free space than it began at, so that it does not come and go with each file.
    #[must_use]
    pub fn judge(self, place: Place, before: Option<Kind>) -> Option<Kind> {
        let [filling, full] = place.kinds();
        let below = |percent: u128, bytes: u128, held: bool| {
            let quarters = if held { 5 } else { 4 };
            let (free, size) =
                (u128::from(self.free), u128::from(self.used) + u128::from(self.free));
            free * 400 < size * percent * quarters && free * 4 < bytes * quarters
        };
        // The daemons write little, so a large system disk has enough room at any percentage.
        let plenty = if place == Place::Data { 1 << 30 } else { u128::from(u64::MAX) };
        if self.no_inodes || below(5, 32 << 20, before == Some(full)) {
            Some(full)
        } else {
            below(10, plenty, before.is_some()).then_some(filling)
        }
    }
}

/// Turns what a node sees again and again into its report.
#[derive(Debug, Default)]
pub struct Tracker {
    /// What was seen last: since when, and whether it has lasted long enough.
    seen: BTreeMap<(Kind, String), (u64, bool)>,
}

impl Tracker {
    /// Notes all names for which a finding applies now.
    pub fn note(&mut self, now_ms: u64, kind: Kind, names: &BTreeSet<String>) {
        self.seen.retain(|(of, name), _| *of != kind || names.contains(name));
        for name in names {
            let (since, lasts) = self.seen.entry((kind, name.clone())).or_insert((now_ms, false));
            *lasts |= now_ms.abs_diff(*since) >= delay_ms(kind);
        }
    }

    /// Notes the space in all file systems of a kind, by directory.
    pub fn note_rooms(&mut self, now_ms: u64, place: Place, rooms: &BTreeMap<String, Room>) {
        let judged = |(directory, room): (&String, &Room)| {
            let applied = |kind: &Kind| self.seen.contains_key(&(*kind, directory.clone()));
            Some((room.judge(place, place.kinds().into_iter().find(applied))?, directory.clone()))
        };
        let found: Vec<(Kind, String)> = rooms.iter().filter_map(judged).collect();
        for kind in place.kinds() {
            let names = found.iter().filter(|(of, _)| *of == kind).map(|(_, name)| name.clone());
            self.note(now_ms, kind, &names.collect());
        }
    }

    /// Returns the findings to report.
    #[must_use]
    pub fn findings(&self) -> Vec<Finding> {
        let lasting = self.seen.iter().filter(|(_, (_, lasts))| *lasts);
        let finding = |((kind, name), (since_ms, _)): (&(Kind, String), &(u64, bool))| Finding {
            kind: *kind,
            name: name.clone(),
            since_ms: *since_ms,
        };
        lasting.map(finding).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::{Finding, Kind, Place, Room, Tracker};

    #[test]
    fn a_file_system_is_reported_at_the_thresholds_and_does_not_flap() {
        let mut tracker = Tracker::default();
        let (filling, full) = (Some(Kind::MountFilling), Some(Kind::MountFull));
        let steps = [
            (11, None),
            (9, filling),
            (11, filling),
            (4, full),
            (6, full),
            (7, filling),
            (13, None),
        ];
        for (free, want) in steps {
            let line = format!("1048576 100 {free} {free} 0 0 /srv/my files");
            tracker.note_rooms(7, Place::Mount, &Room::read(&line));
            let want =
                want.map(|kind| Finding { kind, name: "/srv/my files".to_owned(), since_ms: 7 });
            assert_eq!(tracker.findings(), Vec::from_iter(want), "{free} % free");
        }
    }

    #[test]
    fn a_large_system_disk_has_room_and_inodes_count() {
        let judge = |line: &str, place| Room::read(line)["/"].judge(place, None);
        let large = "1048576 100000 2000 2000 9 9 /";
        assert_eq!(judge(large, Place::Data), None);
        assert_eq!(judge(large, Place::Mount), Some(Kind::MountFilling));
        assert_eq!(judge("4096 100 90 90 9 0 /", Place::Data), Some(Kind::DataFull));
        assert_eq!(judge("4096 0 0 0 0 0 /", Place::Mount), None);
    }

    #[test]
    fn a_short_silence_is_not_reported() {
        let (mut tracker, silent) = (Tracker::default(), [String::new()].into());
        for (now, names, reported) in
            [(0, &silent, 0), (2_000, &[].into(), 0), (4_000, &silent, 0), (8_000, &silent, 1)]
        {
            tracker.note(now, Kind::BlockdSilent, names);
            assert_eq!(tracker.findings().len(), reported, "at {now}");
        }
    }

    #[test]
    fn a_finding_of_a_later_version_hides_no_other() {
        let text = r#"[{"kind":"new","name":"","since_ms":1},{"kind":"data-full","name":"/","since_ms":2}]"#;
        let read: Vec<Finding> = serde_json::from_str(text).unwrap();
        assert_eq!((read[0].kind, read[1].kind), (Kind::Unknown, Kind::DataFull));
    }
}
