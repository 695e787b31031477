//! Generations of data, and the function that decides which of two replicas is resynced from the
//! other.

pub use crate::ids::HISTORY;
use crate::ids::{Generation, ReplicaId};
use crate::progress::Progress;
use serde::{Deserialize, Serialize};

/// Generation of a replica that never held data.
pub const NEVER: Generation = Generation::NONE;
/// State of the data of a replica, worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Disk {
    /// No backing disk, or it failed.
    Diskless,
    /// A resync has not finished: parts of the data are old and parts are new.
    Inconsistent,
    /// Consistent, but known to be out of date.
    Outdated,
    /// Consistent. Whether it is up to date is not known yet.
    Consistent,
    /// Has every acknowledged write.
    UpToDate,
}

/// The state that a replica sends when it connects. [`compare`] uses nothing else.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hello {
    /// Index of the sender among the replicas.
    pub index: ReplicaId,
    /// Size of the volume in bytes.
    pub size: u64,
    /// Day-0 generation.
    pub day0: Generation,
    /// Current generation.
    pub current: Generation,
    /// For every replica: the generation since which the sender tracks what that replica lacks, 0 =
    /// it lacks nothing.
    pub bitmap: Vec<Generation>,
    /// Earlier generations, newest first.
    pub history: Vec<Generation>,
    /// State of its disk.
    pub disk: Disk,
    /// Whether it is primary now.
    pub primary: bool,
    /// It was primary when it crashed, and has neither been resynced nor found up to date since.
    pub crashed: bool,
    /// The operator has discarded its changes.
    pub discard: bool,
    /// The primary that it is connected to.
    pub sees_primary: Option<ReplicaId>,
    /// The replica that it is being resynced from.
    pub target_of: Option<ReplicaId>,
    /// While inconsistent: the generation of which it has parts, 0 = none.
    pub goal: Generation,
    /// The generation before `current`, until all replicas that take part are known to have stored
    /// `current`. 0 = they have.
    pub base: Generation,
    /// What it knows about checkpoints. `None` = one of the two is a build without them.
    pub trail: Option<Trail>,
}

/// The part of a [`Hello`] that shows whether a replica has gone back in time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trail {
    /// The checkpoints of the sender.
    pub progress: Progress,
    /// Identity of the unfinished full copy between the two, 0 = none.
    pub copy: u64,
    /// The sender's half of the identity of a new full copy.
    pub offer: u64,
    /// The sender's machine has not booted since it was last connected to the receiver. So it was
    /// not restored from a snapshot either.
    pub unbroken: bool,
    /// The receiver was primary when the sender lost it, so it may have gone on alone. Or the
    /// sender is one side of a split brain. Either way, its data may not be the one that counts.
    pub in_doubt: bool,
    /// The sender is far: it has stored that it is outdated, and stays so on this connection.
    pub far: bool,
}

impl Hello {
    fn progress(&self) -> Option<&Progress> {
        self.trail.as_ref().map(|trail| &trail.progress)
    }

    /// Returns whether the sender says that it is far.
    #[must_use]
    pub fn is_far(&self) -> bool {
        self.trail.as_ref().is_some_and(|trail| trail.far)
    }

    /// Returns whether this replica lacks acknowledged writes of the generation that `other` is in,
    /// although it is or was in that generation too. Only a restored snapshot leads to this.
    #[must_use]
    pub fn lacks_writes_of(&self, other: &Self) -> bool {
        let (Some(mine), Some(theirs)) = (self.progress(), other.progress()) else { return false };
        let same = self.current == other.current;
        let reached = if same { Some(mine.checkpoint) } else { mine.end_of(other.current) };
        other.current != NEVER && reached.is_some_and(|reached| reached < theirs.confirmed)
    }

    /// Returns whether this replica is older than `other` has seen it. The bitmaps of the two then
    /// do not tell where they differ.
    #[must_use]
    pub fn went_back(&self, other: &Self) -> bool {
        let (Some(mine), Some(theirs)) = (self.progress(), other.progress()) else { return false };
        mine.checkpoint < theirs.floor(self.index) || self.lacks_writes_of(other)
    }

    /// Returns whether this replica cannot tell what it has held: its metadata is new, or restored.
    #[must_use]
    pub fn has_forgotten(&self, other: &Self) -> bool {
        self.current == NEVER || self.went_back(other)
    }

    /// Returns whether this replica is known to have every write that the receiver acknowledged.
    fn is_surely_newest(&self) -> bool {
        let in_doubt = self.trail.as_ref().is_some_and(|trail| trail.in_doubt);
        self.primary || (self.disk == Disk::UpToDate && !in_doubt)
    }

    /// Returns whether it is unknown if the current generation took effect. The state of the peer
    /// decides it, and then the two connect again.
    #[must_use]
    pub fn undecided(&self) -> bool {
        self.base != NEVER && !self.primary
    }

    /// Returns the generation since which this replica tracks what `peer` lacks, 0 = it lacks
    /// nothing. Until a new generation of a primary is settled, the replicas that take part in it
    /// may still have the previous one.
    fn tracked(&self, peer: ReplicaId) -> Generation {
        match self.bitmap.get(usize::from(peer)).copied().unwrap_or(NEVER) {
            NEVER if self.primary => self.base,
            generation => generation,
        }
    }
}

/// Result of [`compare`], as seen by its first argument.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// Same generation. Blocks that are marked in the bitmaps are copied in this direction.
    Equal(Direction),
    /// One side is newer: the direction of the copy, and whether everything has to be copied.
    Differ(Direction, Extent),
    /// No copy between these two now: a primary takes care of it, or neither has usable data.
    Wait,
    /// The two must not connect.
    Refuse(Why),
}

/// Which way data flows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// From this replica to the peer.
    Source,
    /// From the peer to this replica.
    Target,
}

/// How much data flows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Extent {
    /// The blocks that are marked in the bitmaps.
    Bitmap,
    /// All blocks.
    Full,
}

/// Why two replicas must not connect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Why {
    /// Both sides were written to while they were disconnected.
    #[error("split brain: both sides changed since they parted")]
    SplitBrain,
    /// Two primaries, or a primary and a secondary that follows another one, without a split brain:
    /// at most one side has new data. They can connect when one primary is demoted (usually a
    /// minority that is being stopped).
    #[error("two replicas are primary: they connect when one of them is demoted")]
    TwoPrimaries,
    /// A running primary has older data than its peer.
    #[error("split brain: the primary has older data than its peer")]
    StalePrimary,
    /// One side was restored from a snapshot and then used. The other has acknowledged writes that
    /// the snapshot lacks.
    #[error(
        "split brain: one side was restored from a snapshot and used, and the other has \
         acknowledged writes that it lacks"
    )]
    Restored,
    /// The generations have nothing in common.
    #[error(
        "unrelated data: the generations have nothing in common. One side may have started on a \
         blank disk, even if it counts as up to date, so look at both disks first"
    )]
    Unrelated,
    /// The definitions of the volume differ.
    #[error("unrelated data: size, day-0 generation or replica order differ")]
    Definition,
}

impl Why {
    /// Returns whether the problem ends without a decision about whose data to discard.
    #[must_use]
    pub fn passes(self) -> bool {
        self == Self::TwoPrimaries
    }
}

impl Verdict {
    /// Returns which way data flows, if it may.
    pub(crate) fn direction(self) -> Option<Direction> {
        match self {
            Self::Equal(direction) | Self::Differ(direction, _) => Some(direction),
            Self::Wait | Self::Refuse(_) => None,
        }
    }
}

impl Direction {
    fn flip(self) -> Self {
        match self {
            Self::Source => Self::Target,
            Self::Target => Self::Source,
        }
    }
}

/// Decides which of two replicas is resynced from the other. It uses only the state that the two
/// have exchanged, so both sides reach mirrored results.
#[must_use]
pub fn compare(me: &Hello, peer: &Hello) -> Verdict {
    let n = me.bitmap.len();
    let known = usize::from(me.index) < n && usize::from(peer.index) < n;
    if me.size != peer.size
        || me.day0 != peer.day0
        || n != peer.bitmap.len()
        || me.index == peer.index
        || !known
    {
        return Verdict::Refuse(Why::Definition);
    }
    // A secondary that follows one primary must not connect to another one, which would count it
    // towards its majority.
    let rival = |one: &Hello, other: &Hello| {
        one.primary && (other.primary || other.sees_primary.is_some_and(|p| p != one.index))
    };
    if rival(me, peer) || rival(peer, me) {
        return match lineage(me, peer) {
            Verdict::Refuse(parted) => Verdict::Refuse(parted),
            Verdict::Equal(_) | Verdict::Differ(..) | Verdict::Wait => {
                Verdict::Refuse(Why::TwoPrimaries)
            }
        };
    }
    if me.undecided() || peer.undecided() {
        return Verdict::Wait;
    }
    let verdict = lineage(me, peer);
    let Some(direction) = verdict.direction() else { return verdict };
    let (source, target) = match direction {
        Direction::Source => (me, peer),
        Direction::Target => (peer, me),
    };
    if target.primary {
        return Verdict::Refuse(Why::StalePrimary);
    }
    if source.disk <= Disk::Inconsistent {
        return Verdict::Wait;
    }
    if source.is_far() && !target.is_far() && !target.discard {
        // Even an inconsistent target may have answered writes that the far replica lacks.
        return Verdict::Wait;
    }
    if target.has_forgotten(source) && !target.discard && !source.is_surely_newest() {
        // The target may have been the newest before it lost its metadata, and its disk may still
        // be. Only a replica that is known to be up to date may overwrite it.
        return Verdict::Wait;
    }
    let knows = |g: Generation| {
        g == NEVER
            || source.current == g
            || source.history.contains(&g)
            || source.bitmap.contains(&g)
    };
    if !target.discard && target.current != NEVER && !knows(target.goal) {
        // The target has parts of newer data, and older data would not make it consistent. It must
        // not accept the writes of an old primary either. (A target that never held data gets a
        // full copy, so it does not matter which parts it has.)
        return if source.primary { Verdict::Refuse(Why::StalePrimary) } else { Verdict::Wait };
    }
    if !source.primary {
        // A primary resyncs its secondaries itself. A target has only one source at a time.
        let primary_near = me.sees_primary.is_some() || peer.sees_primary.is_some();
        let busy = target.target_of.is_some_and(|s| s != source.index);
        if primary_near || busy {
            return Verdict::Wait;
        }
    }
    verdict
}

fn lineage(me: &Hello, peer: &Hello) -> Verdict {
    let verdict = by_generations(me, peer);
    let (source, target) = match verdict {
        Verdict::Differ(Direction::Source, _) => (me, peer),
        Verdict::Differ(Direction::Target, _) => (peer, me),
        Verdict::Equal(_) | Verdict::Wait | Verdict::Refuse(_) => return verdict,
    };
    if source.lacks_writes_of(target) && !target.discard {
        Verdict::Refuse(Why::Restored)
    } else {
        verdict
    }
}

fn by_generations(me: &Hello, peer: &Hello) -> Verdict {
    let (mine, theirs) = (me.tracked(peer.index), peer.tracked(me.index));
    if me.current == NEVER && peer.current == NEVER {
        return Verdict::Wait;
    }
    if me.current == NEVER {
        return Verdict::Differ(Direction::Target, Extent::Full);
    }
    if peer.current == NEVER {
        return Verdict::Differ(Direction::Source, Extent::Full);
    }
    if me.current == peer.current {
        return Verdict::Equal(equal_direction(me, peer));
    }
    if me.discard != peer.discard {
        let direction = if me.discard { Direction::Target } else { Direction::Source };
        let tracked = mine != NEVER && mine == theirs;
        return Verdict::Differ(direction, if tracked { Extent::Bitmap } else { Extent::Full });
    }
    let older = theirs == me.current;
    let newer = mine == peer.current;
    if older != newer {
        return Verdict::Differ(
            if older { Direction::Target } else { Direction::Source },
            Extent::Bitmap,
        );
    }
    let behind = peer.history.contains(&me.current) || peer.bitmap.contains(&me.current);
    let ahead = me.history.contains(&peer.current) || me.bitmap.contains(&peer.current);
    if behind != ahead {
        return Verdict::Differ(
            if behind { Direction::Target } else { Direction::Source },
            Extent::Full,
        );
    }
    if behind {
        // Each side has the generation of the other in its history: one of them has undone a
        // generation in which nothing was acknowledged.
        return Verdict::Differ(equal_direction(me, peer), Extent::Full);
    }
    let common = me
        .history
        .iter()
        .chain(&me.bitmap)
        .any(|g| *g != NEVER && (peer.history.contains(g) || peer.bitmap.contains(g)));
    Verdict::Refuse(if common { Why::SplitBrain } else { Why::Unrelated })
}

/// Returns the direction for equal generations. The source is the replica that wins the first of
/// these comparisons: lacks no acknowledged write (unless the operator has discarded it), primary,
/// changes not discarded, consistent, up to date, not outdated, later checkpoint, crashed as
/// primary, better disk state, smaller index.
fn equal_direction(me: &Hello, peer: &Hello) -> Direction {
    let key = |h: &Hello, other: &Hello| {
        (
            other.discard || !h.lacks_writes_of(other),
            h.primary,
            !h.discard,
            h.disk > Disk::Inconsistent,
            h.disk == Disk::UpToDate,
            h.progress().map(|progress| (h.disk > Disk::Outdated, progress.checkpoint)),
            h.crashed,
            h.disk,
        )
    };
    match key(me, peer).cmp(&key(peer, me)) {
        std::cmp::Ordering::Greater => Direction::Source,
        std::cmp::Ordering::Less => Direction::Target,
        std::cmp::Ordering::Equal if me.index < peer.index => Direction::Source,
        std::cmp::Ordering::Equal => Direction::Source.flip(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn hello(index: u8, current: u64) -> Hello {
        Hello {
            index: ReplicaId(index),
            size: 1 << 20,
            day0: Generation(7),
            current: Generation(current),
            bitmap: vec![NEVER; 2],
            history: vec![],
            disk: Disk::Consistent,
            primary: false,
            crashed: false,
            discard: false,
            sees_primary: None,
            target_of: None,
            goal: NEVER,
            base: NEVER,
            trail: None,
        }
    }

    fn all(generations: &[u64]) -> Vec<Generation> {
        generations.iter().copied().map(Generation).collect()
    }

    use Direction::{Source, Target};
    use Extent::{Bitmap, Full};

    #[test]
    #[expect(clippy::too_many_lines, reason = "one table")]
    fn table_of_outcomes() {
        let cases: Vec<(&str, Hello, Hello, Verdict)> = vec![
            ("both never held data", hello(0, 0), hello(1, 0), Verdict::Wait),
            (
                "up-to-date data against none",
                Hello { disk: Disk::UpToDate, ..hello(0, 7) },
                hello(1, 0),
                Verdict::Differ(Source, Full),
            ),
            (
                "none against a primary",
                hello(0, 0),
                Hello { primary: true, ..hello(1, 7) },
                Verdict::Differ(Target, Full),
            ),
            ("none against data that may be old", hello(0, 0), hello(1, 7), Verdict::Wait),
            ("equal, tie to smaller index", hello(0, 9), hello(1, 9), Verdict::Equal(Source)),
            (
                "equal, peer crashed as primary",
                hello(0, 9),
                Hello { crashed: true, ..hello(1, 9) },
                Verdict::Equal(Target),
            ),
            (
                "equal, peer crashed but I am live",
                Hello { primary: true, ..hello(0, 9) },
                Hello { crashed: true, ..hello(1, 9) },
                Verdict::Equal(Source),
            ),
            (
                "equal, crashed primary against survivor",
                Hello { crashed: true, ..hello(0, 9) },
                Hello { disk: Disk::UpToDate, ..hello(1, 9) },
                Verdict::Equal(Target),
            ),
            (
                "equal, I am torn",
                Hello { disk: Disk::Inconsistent, crashed: true, ..hello(0, 9) },
                hello(1, 9),
                Verdict::Equal(Target),
            ),
            (
                "equal, both torn",
                Hello { disk: Disk::Inconsistent, ..hello(0, 9) },
                Hello { disk: Disk::Inconsistent, ..hello(1, 9) },
                Verdict::Wait,
            ),
            (
                "peer tracks since my generation",
                hello(0, 9),
                Hello { bitmap: all(&[9, 0]), ..hello(1, 10) },
                Verdict::Differ(Target, Bitmap),
            ),
            (
                "I track since peer's generation",
                Hello { bitmap: all(&[0, 9]), ..hello(0, 10) },
                hello(1, 9),
                Verdict::Differ(Source, Bitmap),
            ),
            (
                "only in history",
                Hello { history: all(&[5, 9]), ..hello(0, 10) },
                hello(1, 9),
                Verdict::Differ(Source, Full),
            ),
            (
                "both rotated from one parent",
                Hello { bitmap: all(&[0, 9]), history: all(&[9]), ..hello(0, 10) },
                Hello { bitmap: all(&[9, 0]), history: all(&[9]), ..hello(1, 11) },
                Verdict::Refuse(Why::SplitBrain),
            ),
            (
                "split brain given up here",
                Hello { discard: true, bitmap: all(&[0, 9]), ..hello(0, 10) },
                Hello { bitmap: all(&[9, 0]), ..hello(1, 11) },
                Verdict::Differ(Target, Bitmap),
            ),
            ("nothing common", hello(0, 10), hello(1, 11), Verdict::Refuse(Why::Unrelated)),
            (
                "two primaries",
                Hello { primary: true, ..hello(0, 9) },
                Hello { primary: true, ..hello(1, 9) },
                Verdict::Refuse(Why::TwoPrimaries),
            ),
            (
                "two primaries, one of which went on without the other",
                Hello { primary: true, ..hello(0, 9) },
                Hello { primary: true, bitmap: all(&[9, 0]), history: all(&[9]), ..hello(1, 10) },
                Verdict::Refuse(Why::TwoPrimaries),
            ),
            (
                "two primaries that both went on",
                Hello { primary: true, bitmap: all(&[0, 9]), history: all(&[9]), ..hello(0, 10) },
                Hello { primary: true, bitmap: all(&[9, 0]), history: all(&[9]), ..hello(1, 11) },
                Verdict::Refuse(Why::SplitBrain),
            ),
            (
                "a primary, and one that follows another",
                Hello { primary: true, ..hello(0, 9) },
                Hello { sees_primary: Some(ReplicaId(2)), ..hello(1, 9) },
                Verdict::Refuse(Why::TwoPrimaries),
            ),
            (
                "live primary is older",
                Hello { primary: true, ..hello(0, 9) },
                Hello { bitmap: all(&[9, 0]), ..hello(1, 10) },
                Verdict::Refuse(Why::StalePrimary),
            ),
            (
                "secondaries leave it to the primary",
                Hello { sees_primary: Some(ReplicaId(2)), ..hello(0, 9) },
                hello(1, 9),
                Verdict::Wait,
            ),
            (
                "torn with parts of newer data than the source knows",
                hello(0, 9),
                Hello { disk: Disk::Inconsistent, goal: Generation(11), ..hello(1, 9) },
                Verdict::Wait,
            ),
            (
                "the same, and it never held data",
                Hello { primary: true, ..hello(0, 9) },
                Hello { disk: Disk::Inconsistent, goal: Generation(11), ..hello(1, 0) },
                Verdict::Differ(Source, Full),
            ),
            (
                "torn with parts of newer data, and the source is primary",
                Hello { primary: true, ..hello(0, 9) },
                Hello { disk: Disk::Inconsistent, goal: Generation(11), ..hello(1, 9) },
                Verdict::Refuse(Why::StalePrimary),
            ),
            (
                "was to take part in a generation that is not settled",
                Hello { primary: true, base: Generation(9), history: all(&[9]), ..hello(0, 10) },
                hello(1, 9),
                Verdict::Differ(Source, Bitmap),
            ),
            (
                "does not know whether its generation came about",
                Hello { base: Generation(9), history: all(&[9]), ..hello(0, 10) },
                hello(1, 9),
                Verdict::Wait,
            ),
            (
                "one has undone the generation of the other",
                Hello { history: all(&[10]), ..hello(0, 9) },
                Hello { history: all(&[9]), ..hello(1, 10) },
                Verdict::Differ(Source, Full),
            ),
            (
                "other size",
                hello(0, 9),
                Hello { size: 5, ..hello(1, 9) },
                Verdict::Refuse(Why::Definition),
            ),
        ];
        for (name, me, peer, want) in cases {
            assert_eq!(compare(&me, &peer), want, "{name}");
        }
    }

    fn at(hello: Hello, checkpoint: u64, ends: &[(u64, u64)]) -> Hello {
        let progress = Progress {
            checkpoint,
            confirmed: checkpoint,
            ends: ends.iter().map(|(g, end)| (Generation(*g), *end)).collect(),
            ..Progress::new(1)
        };
        Hello {
            trail: Some(Trail {
                progress,
                copy: 0,
                offer: 0,
                unbroken: false,
                in_doubt: false,
                far: false,
            }),
            ..hello
        }
    }

    #[test]
    fn a_replica_that_went_back_is_never_the_source() {
        let whole = at(hello(1, 9), 8, &[]);
        let restored = at(Hello { crashed: true, ..hello(0, 9) }, 5, &[]);
        assert_eq!(compare(&restored, &whole), Verdict::Wait, "it may have been newer still");
        let sure = Hello { disk: Disk::UpToDate, ..whole.clone() };
        assert_eq!(compare(&restored, &sure), Verdict::Equal(Target));
        let used = Hello { bitmap: all(&[0, 9]), history: all(&[9]), ..hello(0, 10) };
        let (early, in_time) = (at(used.clone(), 20, &[(9, 5)]), at(used, 20, &[(9, 8)]));
        assert_eq!(compare(&early, &whole), Verdict::Refuse(Why::Restored));
        assert_eq!(compare(&in_time, &whole), Verdict::Differ(Source, Bitmap));
        let discarded = Hello { discard: true, ..whole };
        assert_eq!(compare(&early, &discarded), Verdict::Differ(Source, Full));
    }

    #[test]
    fn a_far_replica_is_not_the_source_of_a_near_one() {
        let torn = at(Hello { disk: Disk::Inconsistent, ..hello(0, 9) }, 5, &[]);
        let mut other = at(Hello { disk: Disk::Outdated, ..hello(1, 9) }, 5, &[]);
        assert_eq!(compare(&torn, &other), Verdict::Equal(Target));
        other.trail.as_mut().unwrap().far = true;
        assert_eq!(compare(&torn, &other), Verdict::Wait);
    }

    fn any_hello(index: u8) -> impl Strategy<Value = Hello> {
        let disk = prop_oneof![
            Just(Disk::Inconsistent),
            Just(Disk::Outdated),
            Just(Disk::Consistent),
            Just(Disk::UpToDate)
        ];
        (
            0u64..5,
            proptest::collection::vec(0u64..5, 2),
            proptest::collection::vec(1u64..5, 0..3),
            disk,
            any::<[bool; 3]>(),
            (0u64..5, 0u64..3, proptest::collection::vec((1u64..5, 0u64..3), 0..3)),
        )
            .prop_map(
                move |(
                    current,
                    bitmap,
                    history,
                    disk,
                    [primary, crashed, discard],
                    (base, checkpoint, ends),
                )| Hello {
                    base: Generation(base),
                    bitmap: all(&bitmap),
                    history: all(&history),
                    disk,
                    primary,
                    crashed,
                    discard,
                    ..at(hello(index, current), checkpoint, &ends)
                },
            )
    }

    proptest! {
        #[test]
        fn both_sides_come_to_mirrored_outcomes(a in any_hello(0), b in any_hello(1)) {
            let mirrored = match compare(&b, &a) {
                Verdict::Equal(d) => Verdict::Equal(d.flip()),
                Verdict::Differ(d, e) => Verdict::Differ(d.flip(), e),
                same @ (Verdict::Wait | Verdict::Refuse(_)) => same,
            };
            let seen = compare(&a, &b);
            prop_assert_eq!(seen, mirrored);
            if let Verdict::Equal(Target) | Verdict::Differ(Target, _) = seen { prop_assert!(!a.primary); }
        }
    }
}
