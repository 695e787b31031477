//! Tests the rules with three voters. Node 2 is the one that goes back.

use super::*;

const fn at(index: u64) -> Option<Position> {
    if index == 0 { None } else { Some(Position { term: 5, index }) }
}

fn voters() -> BTreeSet<RaftId> {
    [1, 2, 3].into()
}

#[derive(Clone)]
struct Node {
    core: Reversion,
    log: Progress,
}

impl Node {
    fn new(id: RaftId, index: u64) -> Self {
        let log = Progress { writes: index, term: 5, last: at(index) };
        Self { core: Reversion::start(id, 10, Memory::default(), log), log }
    }

    fn write(&mut self, index: u64) {
        self.log = Progress { writes: self.log.writes + 1, last: at(index), ..self.log };
    }

    /// Starts again from what this copy has stored.
    fn start(&self, incarnation: u64) -> Self {
        let core = Reversion::start(self.core.me, incarnation, self.core.memory.clone(), self.log);
        Self { core, log: self.log }
    }

    fn note(&self, to: &Self) -> Note {
        self.core.note(to.core.me, self.log, voters())
    }

    fn call(&mut self, other: &mut Self) {
        other.core.hear(self.core.me, self.note(other), other.log);
        self.core.hear(other.core.me, other.note(self), self.log);
    }

    fn support(&self, candidate: &Self, term: u64) -> Support {
        let asks = Candidacy { candidate: candidate.core.me, term, last: candidate.log.last };
        self.core.support(asks, &voters())
    }
}

/// Returns node 2, which had 50 entries and has 30, and node 3, which has seen the 50.
fn restored(third_has: u64) -> (Node, Node) {
    let (mut two, mut three) = (Node::new(2, 30), Node::new(3, third_has));
    let snapshot = two.clone();
    two.write(50);
    two.call(&mut three);
    let mut two = snapshot.start(20);
    two.core.asked();
    (two, three)
}

#[test]
fn restarts_truncations_and_late_messages_are_no_reversion() {
    let (mut two, mut three) = (Node::new(2, 30), Node::new(3, 30));
    let late = two.note(&three);
    two.write(50);
    two.call(&mut three);
    two.write(40);
    let mut two = two.start(20);
    two.call(&mut three);
    three.core.hear(2, late, three.log);
    two.call(&mut three);
    assert_eq!((two.core.trust(), three.core.recovery(2)), (Trust::Sound, None));
    assert!(two.core.knows(3, two.log));
}

#[test]
fn both_sides_notice_it_also_after_more_writes_and_restarts() {
    let (mut two, mut three) = restored(50);
    (31..40).for_each(|index| two.write(index));
    two.call(&mut three);
    assert_eq!((two.core.trust(), three.core.recovery(2)), (Trust::Behind, Some(Recovery::Behind)));
    assert_eq!(two.start(30).core.trust(), Trust::Behind);
}

#[test]
fn a_member_that_stayed_up_is_elected_in_a_term_that_nobody_can_have_used() {
    let (mut two, mut three) = restored(50);
    two.call(&mut three);
    assert_eq!(two.support(&three, 6), Support::After(5 + TERMS_SKIPPED));
    assert_eq!(two.support(&three, 6 + TERMS_SKIPPED), Support::Free);
    assert_eq!(two.support(&two, 6 + TERMS_SKIPPED), Support::Withheld);
}

#[test]
fn a_member_that_lacks_acknowledged_entries_or_was_off_is_not_elected() {
    for (has, restarts) in [(49, false), (50, true)] {
        let (mut two, three) = restored(has);
        let mut three = if restarts { three.start(20) } else { three };
        two.call(&mut three);
        two.call(&mut three);
        assert_eq!(two.support(&three, 9999), Support::Withheld, "{has} {restarts}");
    }
}

#[test]
fn when_all_voters_are_heard_the_longest_log_is_elected() {
    let (mut two, mut three) = restored(45);
    let mut one = Node::new(1, 48);
    two.call(&mut three);
    two.call(&mut one);
    assert_eq!(two.support(&three, 9999), Support::Withheld);
    assert_eq!((two.support(&one, 5), two.support(&one, 6)), (Support::After(5), Support::Free));
}

#[test]
fn after_a_boot_the_others_are_asked_before_a_vote() {
    let (mut two, mut three) = (Node::new(2, 30), Node::new(3, 30));
    two.core.booted();
    three.call(&mut two);
    assert_eq!(two.support(&three, 6), Support::Withheld);
    two.core.asked();
    assert_eq!(two.support(&three, 6), Support::Free);
}

#[test]
fn only_a_current_leader_with_all_forgotten_entries_ends_it() {
    let (mut two, mut three) = restored(50);
    let mut stale = three.clone();
    two.call(&mut three);
    assert_eq!((two.core.replaced(4), two.core.replaced(5)), (Some(5), None));
    for (term, matched, committed) in [(5, 49, 49), (5, 50, 51), (6, 50, 50), (5, 50, 0)] {
        two.core.appended(Appended { term, matched: at(matched), committed: at(committed) });
        assert_eq!(two.core.trust(), Trust::Behind, "{term} {matched} {committed}");
    }
    two.core.appended(Appended { term: 5, matched: at(50), committed: at(50) });
    two.call(&mut three);
    two.call(&mut stale);
    assert_eq!(two.core.trust(), Trust::Sound, "an old stamp is no news");
    assert_eq!(three.core.recovery(2), Some(Recovery::CaughtUp(20)));
    let mut again = Node::new(2, 99).start(30);
    again.call(&mut three);
    assert_eq!(again.core.trust(), Trust::Behind, "a copy from before the recovery");
}

#[test]
fn a_daemon_whose_clock_or_memory_went_back_must_start_again() {
    for incarnation in [9, 10] {
        let (two, mut three) = restored(50);
        let mut two = two.start(incarnation);
        two.call(&mut three);
        two.core.accept();
        assert_eq!((two.core.outlived(), two.core.trust()), (Some(10), Trust::Behind));
    }
}
