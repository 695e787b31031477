//! The in-sync record and one controller: which reports count, and when a primary may leave its
//! peers behind.

mod checkpoints;
mod former_primary;
mod own_writes;
mod stopped_peers;

use crm_controller::{Controller, Effect, Event, Leadership, Peer, Start, VolumeSeen};
use crm_core::cib::{AgentName, Cib, NvSet, Primitive, Replica, Resource, Role, Volume};
use crm_core::status::{ExecStatus, NodeStatus, OpResult, ResourceHistory, Token};
use crm_core::store::{BEHIND_PREFIX, Build, Command, LocalRecord, Member, State, VolumeRecord};
use crm_core::volume_spec::Added;
use crm_policy::plan::{ActionKind, OpSpec};
use crm_quorum::takeover::Service;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;
use std::sync::Arc;

fn set(names: &[&str]) -> BTreeSet<String> {
    names.iter().map(|n| (*n).to_owned()).collect()
}

/// A cluster with the volume r0 on every node, all in sync.
fn state(nodes: &[&str]) -> State {
    let mut state = State::default();
    state.apply(Command::Found { name: "c".to_owned(), uuid: "c".to_owned() });
    for (id, name) in (1u64..).zip(nodes) {
        let member = Member::new(id, format!("10.0.0.{id}:7631"));
        state.apply(Command::SetMember { name: (*name).to_owned(), member });
    }
    let replica = |n: &&str| Replica { node: (*n).to_owned(), disk: "/d".to_owned() };
    let volume = Volume {
        name: "r0".to_owned(),
        size_bytes: 1 << 20,
        device: "/dev/drbd0".to_owned(),
        replicas: nodes.iter().map(replica).collect(),
        port: 7000,
        day0: 1,
        assume_clean: true,
        small_sectors: false,
        options: crm_core::cib::VolumeOptions::default(),
        far: [].into(),
    };
    let cib = Cib { nodes: state.cib.nodes.clone(), volumes: vec![volume], ..Cib::default() };
    let (author, message) = ("test".to_owned(), "load".to_owned());
    let base = state.version;
    state.apply(Command::CommitCib { base, cib: Box::new(cib), author, message, when_ms: 0 });
    assert_eq!(state.volumes["r0"], VolumeRecord { epoch: 1, in_sync: set(nodes) });
    state
}

fn led(quorate: bool) -> Event {
    let leader = quorate.then(|| "delta".to_owned());
    Event::Leadership(Leadership {
        leader,
        term: 1,
        quorate,
        me_leader: false,
        voters: ["alpha", "delta"].map(str::to_owned).into(),
        stale: false,
        service: if quorate { Service::Full } else { Service::Hold },
        since_boot: true,
    })
}

fn seen(away: &[&str], primary: bool) -> Event {
    Event::Volume(VolumeSeen {
        name: "r0".to_owned(),
        up: true,
        score: Some(10_000),
        undecided: false,
        primary,
        away: set(away),
        ..VolumeSeen::default()
    })
}

/// The volume of alpha, primary on this disk.
fn on_disk(disk: &str, empty: bool) -> Event {
    let (name, disk) = ("r0".to_owned(), Some(disk.to_owned()));
    let away = set(&["delta"]);
    let seen =
        VolumeSeen { name, up: true, primary: true, away, disk, empty, ..VolumeSeen::default() };
    Event::Volume(seen)
}

fn lost(peers: &[&str]) -> Event {
    Event::MayDrop { volume: "r0".to_owned(), peers: set(peers) }
}

/// The peers that the data plane may leave behind, and the records that are proposed.
type Said = (Vec<BTreeSet<String>>, Vec<(u64, BTreeSet<String>)>);

/// The controller of alpha.
struct Alpha {
    controller: Controller,
    now: u64,
    /// Records proposed when it first had a quorum.
    first: Vec<(u64, BTreeSet<String>)>,
    session: u64,
    /// Operations that were started.
    begun: Vec<OpSpec>,
    /// How often the data plane was informed that the data of the volume is here.
    holds: usize,
    /// How often the data plane was ordered to fail the requests to the volume.
    excluded: usize,
    /// The peers of each order that said that the data here does not count.
    doubts: Vec<BTreeSet<String>>,
    /// Failures that were reported.
    failures: Vec<String>,
    /// Disks that were proposed to the log.
    disks: Vec<String>,
    /// The records that it has last stored for its next daemon.
    kept: BTreeMap<String, LocalRecord>,
    /// All proposals.
    proposed: Vec<Command>,
    /// The log here shows the status that alpha has published, so it is known to be complete.
    caught_up: bool,
    /// Time between two events, in milliseconds.
    step_ms: u64,
}

impl Alpha {
    fn new(state: &State) -> Self {
        Self::with_records(state, BTreeMap::new())
    }

    fn with_records(state: &State, records: BTreeMap<String, LocalRecord>) -> Self {
        let mut alpha = Self::without_quorum(state, records);
        alpha.first = alpha.happens(led(true)).1;
        alpha.happens(Event::State(Arc::new(state.clone())));
        alpha
    }

    fn without_quorum(state: &State, records: BTreeMap<String, LocalRecord>) -> Self {
        let kept = records.clone();
        let (me, session) = ("alpha".to_owned(), 1);
        let start = Start { me, session, records, dice: 0, now_ms: 0 };
        let controller = Controller::new(start);
        let (now, first, begun) = (0, Vec::new(), Vec::new());
        let (failures, disks) = (Vec::new(), Vec::new());
        let mut alpha = Self {
            controller,
            now,
            first,
            session,
            begun,
            holds: 0,
            excluded: 0,
            doubts: Vec::new(),
            failures,
            disks,
            kept,
            proposed: Vec::new(),
            caught_up: true,
            step_ms: 60_000,
        };
        alpha.happens(Event::State(Arc::new(state.clone())));
        alpha
    }

    /// Starts with delta alive, and with 100 ms between events.
    fn quick(state: &State) -> Self {
        let mut alpha = Self::new(state);
        let delta = ("delta".to_owned(), Peer { alive: true, session: 1 });
        alpha.happens(Event::Peers([delta].into()));
        alpha.step_ms = 100;
        alpha
    }

    fn happens(&mut self, mut event: Event) -> Said {
        self.now += self.step_ms;
        let published = self.proposed.iter().any(|c| matches!(c, Command::SyncNode { .. }));
        if let Event::State(state) = &mut event
            && published
            && self.caught_up
        {
            let status = self.controller.own_status().clone();
            Arc::make_mut(state).status.nodes.insert("alpha".to_owned(), status);
        }
        self.controller.handle(self.now, self.now, event);
        let (mut dropped, mut records) = (Vec::new(), Vec::new());
        while let Some(effect) = self.controller.poll() {
            if let Effect::Propose(command) = &effect {
                self.proposed.push(Command::clone(command));
            }
            match effect {
                Effect::DropPeers { peers, .. } => dropped.push(peers),
                Effect::SetSession(_) => self.session = self.controller.own_status().session,
                Effect::Run { spec, .. } => self.begun.push(*spec),
                Effect::KeepRecords(kept) => self.kept = kept,
                Effect::BeginVolume { .. } => self.holds += 1,
                Effect::ExcludeVolume { .. } => self.excluded += 1,
                Effect::DoubtVolume { peers, .. } => self.doubts.push(peers),
                Effect::Propose(command) => match *command {
                    Command::VolumeInSync { epoch, in_sync, .. } => records.push((epoch, in_sync)),
                    Command::VolumeDisk { disk, .. } => self.disks.push(disk),
                    Command::OpDone { result, .. } if result.failed() => {
                        self.failures.push(result.reason);
                    }
                    _ => {}
                },
                _ => {}
            }
        }
        (dropped, records)
    }
}

#[test]
fn a_new_volume_with_the_name_of_a_deleted_one_gets_its_records() {
    let mut state = state(&["alpha", "delta"]);
    let mut alpha = Alpha::new(&state);
    for day0 in [1, 2] {
        Arc::make_mut(&mut state.cib).volumes[0].day0 = day0;
        alpha.happens(Event::State(Arc::new(state.clone())));
        alpha.happens(seen(&["delta"], true));
        assert_eq!(alpha.happens(lost(&["delta"])).1, [(2, set(&["alpha"]))]);
        alpha.happens(seen(&["delta"], false));
    }
}

#[test]
fn a_minority_that_has_met_the_majority_again_does_not_leave_it_behind() {
    let mut state = state(&["alpha", "delta", "gamma"]);
    let mut alpha = Alpha::new(&state);
    alpha.happens(seen(&[], true));
    alpha.happens(led(false));
    alpha.happens(seen(&["delta", "gamma"], true));
    let nothing = (vec![], vec![]);
    assert_eq!(alpha.happens(lost(&["delta", "gamma"])), nothing);
    assert_eq!(alpha.happens(Event::Tick), nothing);
    // The link works again. The data plane is connected to its peers before the log has been read.
    assert_eq!(alpha.happens(seen(&[], true)), nothing);
    assert_eq!(alpha.happens(led(true)), nothing);
    let (volume, in_sync) = ("r0".to_owned(), set(&["delta", "gamma"]));
    state.apply(Command::VolumeInSync { volume, epoch: 2, in_sync, day0: 0 });
    assert_eq!(alpha.happens(Event::State(Arc::new(state))), nothing);
}

#[test]
fn what_a_primary_asked_is_forgotten_when_it_is_primary_no_more() {
    let state = state(&["alpha", "delta", "gamma"]);
    let mut alpha = Alpha::new(&state);
    alpha.happens(seen(&["delta"], true));
    alpha.happens(led(false));
    alpha.happens(lost(&["delta"]));
    alpha.happens(seen(&["delta"], false));
    assert_eq!(alpha.happens(led(true)), (vec![], vec![]));
}

#[test]
fn one_of_two_that_went_on_alone_is_believed_by_its_next_daemon() {
    let state = state(&["alpha", "delta"]);
    let record = VolumeRecord { epoch: 2, in_sync: set(&["alpha"]) };
    let kept = LocalRecord { record, day0: state.cib.volumes[0].day0, taken_from: None };
    let mut alpha = Alpha::with_records(&state, BTreeMap::from([("r0".to_owned(), kept)]));
    // The local record holds until there is a quorum, and is then proposed at once.
    assert_eq!(alpha.first, vec![(2, set(&["alpha"]))]);
    alpha.happens(seen(&["delta"], true));
    let (dropped, records) = alpha.happens(lost(&["delta"]));
    assert_eq!((dropped, records), (vec![set(&["delta"])], vec![]));
}

#[test]
fn a_local_record_from_before_a_rollback_is_dropped() {
    let state = state(&["alpha", "delta"]);
    let record = VolumeRecord { epoch: 2, in_sync: set(&["alpha"]) };
    let kept = LocalRecord { record, day0: state.cib.volumes[0].day0 + 1, taken_from: None };
    let alpha = Alpha::with_records(&state, BTreeMap::from([("r0".to_owned(), kept)]));
    assert_eq!(alpha.first, vec![]);
}

#[test]
fn news_of_one_peer_does_not_answer_the_question_about_another() {
    let mut state = state(&["alpha", "delta", "gamma"]);
    let mut alpha = Alpha::new(&state);
    alpha.happens(seen(&["delta"], true));
    let (dropped, records) = alpha.happens(lost(&["delta"]));
    assert_eq!((dropped, records), (vec![], vec![(2, set(&["alpha", "gamma"]))]));
    let peers = set(&["gamma"]);
    alpha.happens(Event::Resynced { volume: "r0".to_owned(), peers });
    let (volume, in_sync) = ("r0".to_owned(), set(&["alpha", "gamma"]));
    state.apply(Command::VolumeInSync { volume, epoch: 2, in_sync, day0: 0 });
    let (dropped, _) = alpha.happens(Event::State(Arc::new(state)));
    assert_eq!(dropped, vec![set(&["delta"])]);
}

const THREE: &[&str] = &["alpha", "delta", "gamma"];

/// Returns a cluster whose record lacks delta, and alpha as the primary that resyncs it. Other
/// members have only a vote.
fn resyncing(members: &[&str]) -> (State, Alpha) {
    let mut state = state(members);
    Arc::make_mut(&mut state.cib).volumes[0].replicas.truncate(2);
    state.apply(record(2, set(&["alpha"])));
    let mut alpha = Alpha::new(&state);
    alpha.happens(seen(&[], true));
    (state, alpha)
}

/// The resync ends, and alpha does not hear what becomes of its proposal.
fn propose_delta(alpha: &mut Alpha) {
    let resynced = Event::Resynced { volume: "r0".to_owned(), peers: set(&["delta"]) };
    assert_eq!(alpha.happens(resynced).1, [(3, set(&["alpha", "delta"]))]);
}

/// The log would strip it from each record, and raise the epoch all the same.
#[test]
fn a_replica_that_was_given_up_is_not_proposed() {
    let (mut state, mut alpha) = resyncing(THREE);
    state.replicas.entry("r0".to_owned()).or_default().given_up = set(&["delta"]);
    alpha.happens(Event::State(Arc::new(state)));
    let resynced = Event::Resynced { volume: "r0".to_owned(), peers: set(&["delta"]) };
    assert_eq!(alpha.happens(resynced).1, []);
}

/// Alpha loses the quorum and delta. Returns the peers that it leaves behind.
fn cut_off(alpha: &mut Alpha) -> Vec<BTreeSet<String>> {
    alpha.happens(led(false));
    alpha.happens(seen(&["delta"], true));
    alpha.happens(lost(&["delta"])).0
}

#[test]
fn the_target_of_a_resync_is_left_behind_without_a_quorum() {
    assert_eq!(cut_off(&mut resyncing(THREE).1), [set(&["delta"])]);
}

/// The others may have that proposal, and promote delta.
#[test]
fn a_peer_that_was_proposed_is_left_behind_only_through_the_log() {
    for has_arrived in [false, true] {
        let (mut state, mut alpha) = resyncing(THREE);
        propose_delta(&mut alpha);
        assert_eq!(cut_off(&mut alpha), []);
        assert_eq!(alpha.happens(led(true)), (vec![], vec![(3, set(&["alpha"]))]));
        if has_arrived {
            state.apply(record(3, set(&["alpha", "delta"])));
            let said = alpha.happens(Event::State(Arc::new(state.clone())));
            assert_eq!(said, (vec![], vec![(4, set(&["alpha"]))]));
        }
        state.apply(record(3 + u64::from(has_arrived), set(&["alpha"])));
        assert_eq!(alpha.happens(Event::State(Arc::new(state))).0, [set(&["delta"])]);
    }
}

#[test]
fn a_promotion_waits_for_the_outcome_of_a_proposal_of_its_lost_peer() {
    let (mut state, mut alpha) = resyncing(THREE);
    propose_delta(&mut alpha);
    alpha.happens(seen(&["delta"], false));
    promote(&mut alpha);
    state.apply(record(3, set(&["alpha", "delta"])));
    alpha.step_ms = 10;
    assert_eq!(alpha.happens(Event::State(Arc::new(state.clone()))).1, [(4, set(&["alpha"]))]);
    assert_eq!(alpha.begun, []);
    state.apply(record(4, set(&["alpha"])));
    alpha.happens(Event::State(Arc::new(state)));
    assert_eq!(Vec::from_iter(alpha.begun.iter().map(|spec| &*spec.op)), ["promote"]);
}

#[test]
fn a_new_daemon_allows_for_a_proposal_of_the_one_before() {
    let (state, _) = resyncing(THREE);
    assert_eq!(cut_off(&mut Alpha::without_quorum(&state, BTreeMap::new())), []);
}

#[test]
fn a_node_that_goes_on_alone_outbids_the_proposal_that_it_has_not_seen() {
    let (mut state, mut alpha) = resyncing(&["alpha", "delta"]);
    for (name, value) in [("no-quorum-policy", "ignore"), ("stonith-enabled", "false")] {
        Arc::make_mut(&mut state.cib).properties.set(name, value);
    }
    alpha.happens(Event::State(Arc::new(state.clone())));
    propose_delta(&mut alpha);
    for mut alpha in [alpha, Alpha::without_quorum(&state, BTreeMap::new())] {
        assert_eq!(cut_off(&mut alpha), [set(&["delta"])]);
        assert_eq!(alpha.happens(led(true)).1, [(4, set(&["alpha"]))]);
    }
}

/// The promotion score of alpha's replica.
fn score(alpha: &Alpha) -> Option<&str> {
    alpha.controller.own_status().attrs.get("master-drbd").map(String::as_str)
}

fn booted(away: &[&str]) -> Event {
    let (name, away) = ("r0".to_owned(), set(away));
    Event::Volume(VolumeSeen { name, up: true, undecided: true, away, ..VolumeSeen::default() })
}

/// As [`state`], with a resource that manages the volume.
fn managed(nodes: &[&str]) -> State {
    let mut state = state(nodes);
    let (class, provider) = ("ocf".to_owned(), Some("crm".to_owned()));
    let mut drbd = Primitive {
        id: "drbd".to_owned(),
        agent: AgentName { class, provider, kind: "volume".to_owned() },
        description: None,
        params: NvSet::default(),
        meta: NvSet::default(),
        utilization: NvSet::default(),
        ops: Vec::new(),
        layout: Vec::new(),
        ..Primitive::default()
    };
    drbd.params.set("volume", "r0");
    let mut cib = Cib::clone(&state.cib);
    cib.resources.push(Resource::Primitive(drbd));
    cib.properties.set("stonith-enabled", "false");
    let (base, cib) = (state.version, Box::new(cib));
    let (author, message) = ("test".to_owned(), "manage".to_owned());
    state.apply(Command::CommitCib { base, cib, author, message, when_ms: 0 });
    state
}

#[test]
fn two_of_three_that_boot_without_the_third_have_a_promotable_replica() {
    let mut alpha = Alpha::new(&managed(&["alpha", "delta", "gamma"]));
    alpha.happens(booted(&["gamma"]));
    assert_eq!(score(&alpha), Some("100"));
    // Without a quorum the record here may be an old one.
    alpha.happens(led(false));
    assert_eq!(score(&alpha), None);
}

#[test]
fn a_replica_that_the_record_left_behind_is_not_vouched_for() {
    let mut state = managed(&["alpha", "delta", "gamma"]);
    let (volume, in_sync) = ("r0".to_owned(), set(&["delta", "gamma"]));
    state.apply(Command::VolumeInSync { volume, epoch: 2, in_sync, day0: 0 });
    let mut alpha = Alpha::new(&state);
    alpha.happens(booted(&["gamma"]));
    assert_eq!(score(&alpha), None);
}

/// Alpha, one of two nodes without fencing, after it continued alone with a volume. The log has
/// delta as the primary of that volume.
fn taken_over() -> (State, Alpha) {
    let mut state = managed(&["alpha", "delta"]);
    for (name, value) in [("no-quorum-policy", "ignore"), ("stonith-enabled", "false")] {
        Arc::make_mut(&mut state.cib).properties.set(name, value);
    }
    let promoted = ResourceHistory { role: Some(Role::Promoted), ..ResourceHistory::default() };
    let mut delta = NodeStatus { session: 7, ..NodeStatus::default() };
    delta.resources.insert("drbd".to_owned(), promoted);
    state.apply(Command::SyncNode { node: "delta".to_owned(), status: Box::new(delta) });
    let mut alpha = Alpha::new(&state);
    alpha.happens(led(false));
    alpha.happens(seen(&["delta"], true));
    let (dropped, _) = alpha.happens(lost(&["delta"]));
    assert_eq!(dropped, [set(&["delta"])]);
    (state, alpha)
}

/// Both nodes meet again, and delta has gone on too.
#[track_caller]
fn gives_way_to_delta(mut state: State, mut alpha: Alpha) {
    assert_eq!(alpha.happens(led(true)).1, vec![], "delta may have gone on, with the clients");
    let (volume, in_sync) = ("r0".to_owned(), set(&["delta"]));
    state.apply(Command::VolumeInSync { volume, epoch: 2, in_sync, day0: 0 });
    assert_eq!(alpha.happens(Event::State(Arc::new(state))).1, vec![]);
    assert_eq!(alpha.happens(Event::Tick).1, vec![], "delta's record holds");
    assert_eq!(alpha.excluded, 0, "the users here can still flush what they have written");
}

#[test]
fn the_former_primary_is_heard_first_when_both_went_on_alone() {
    let (state, alpha) = taken_over();
    gives_way_to_delta(state, alpha);
}

/// The log would else refuse the status of delta, which would then stop its services.
#[test]
fn the_status_of_the_former_primary_comes_first_too() {
    let (mut state, mut alpha) = taken_over();
    let heard = || Event::Peers([("delta".to_owned(), Peer { alive: true, session: 8 })].into());
    let has_published =
        |alpha: &Alpha| alpha.proposed.iter().any(|c| matches!(c, Command::SyncNode { .. }));
    alpha.step_ms = 100;
    alpha.happens(heard());
    alpha.proposed.clear();
    alpha.happens(led(true));
    state.apply(record(2, set(&["delta"])));
    alpha.happens(Event::State(Arc::new(state.clone())));
    assert!(!has_published(&alpha));
    let status = Box::new(NodeStatus { session: 8, ..NodeStatus::default() });
    state.apply(Command::SyncNode { node: "delta".to_owned(), status });
    alpha.happens(Event::State(Arc::new(state)));
    assert!(has_published(&alpha));
}

/// Delta may have taken r1 in turn, and then waits for the status of alpha.
#[test]
fn two_former_primaries_do_not_wait_for_each_other() {
    let (mut state, mut alpha) = taken_over();
    let mut cib = Cib::clone(&state.cib);
    cib.volumes.push(Volume { name: "r1".to_owned(), ..cib.volumes[0].clone() });
    let Resource::Primitive(mut manager) = cib.resources[0].clone() else { unreachable!() };
    manager.id = "other".to_owned();
    manager.params.set("volume", "r1");
    cib.resources.push(Resource::Primitive(manager));
    state.cib = Arc::new(cib);
    state.volumes.insert("r1".to_owned(), state.volumes["r0"].clone());
    alpha.happens(Event::State(Arc::new(state.clone())));
    let Event::Volume(primary) = seen(&["delta"], true) else { unreachable!() };
    alpha.happens(Event::Volume(VolumeSeen { name: "r1".to_owned(), ..primary }));
    alpha.happens(Event::MayDrop { volume: "r1".to_owned(), peers: set(&["delta"]) });
    let has_published =
        |alpha: &Alpha| alpha.proposed.iter().any(|c| matches!(c, Command::SyncNode { .. }));
    alpha.step_ms = 100;
    alpha.happens(Event::Peers([("delta".to_owned(), Peer { alive: true, session: 8 })].into()));
    alpha.proposed.clear();
    assert_eq!(alpha.happens(led(true)).1, [(2, set(&["alpha"]))], "only the record of r1");
    assert!(!has_published(&alpha));
    state.apply(record(2, set(&["delta"])));
    alpha.happens(Event::State(Arc::new(state)));
    assert!(has_published(&alpha));
}

#[test]
fn the_former_primary_is_heard_first_by_the_next_daemon_too() {
    let (state, earlier) = taken_over();
    let mut alpha = Alpha::without_quorum(&state, earlier.kept);
    alpha.happens(led(false));
    alpha.happens(seen(&["delta"], true));
    gives_way_to_delta(state, alpha);
}

/// A heartbeat from the first moment of the cut can wait in a queue until the link is back.
#[test]
fn a_late_heartbeat_does_not_end_the_wait_for_the_former_primary() {
    let (mut state, mut alpha) = taken_over();
    let heard =
        |session| Event::Peers([("delta".to_owned(), Peer { alive: true, session })].into());
    alpha.happens(heard(7));
    assert_eq!(alpha.happens(led(true)).1, vec![], "delta has not published anything yet");
    let status = Box::new(NodeStatus { session: 8, ..NodeStatus::default() });
    state.apply(Command::SyncNode { node: "delta".to_owned(), status });
    alpha.step_ms = 100;
    alpha.happens(heard(8));
    assert_eq!(alpha.happens(Event::State(Arc::new(state))).1, vec![(2, set(&["alpha"]))]);
}

#[test]
fn a_former_primary_that_says_nothing_is_not_waited_for_for_ever() {
    let (_, mut alpha) = taken_over();
    assert_eq!(alpha.happens(led(true)).1, vec![]);
    assert_eq!(alpha.happens(Event::Tick).1, vec![(2, set(&["alpha"]))]);
}

/// Orders alpha to promote its replica. Returns the records that it proposes for that.
fn promote(alpha: &mut Alpha) -> Vec<(u64, BTreeSet<String>)> {
    order(alpha, "promote", 1)
}

fn order(alpha: &mut Alpha, op: &str, action: u32) -> Vec<(u64, BTreeSet<String>)> {
    let spec = OpSpec {
        node: "alpha".to_owned(),
        resource: "drbd".to_owned(),
        agent: "ocf:crm:volume".to_owned(),
        op: op.to_owned(),
        interval_ms: 0,
        timeout_ms: 1000,
        expected_rc: 0,
        params: BTreeMap::from([("volume".to_owned(), "r0".to_owned())]),
        digest: 0,
    };
    let (session, work) = (alpha.session, ActionKind::Op(Box::new(spec)));
    let token = Token { term: 1, plan: 1, action };
    alpha.happens(Event::Ordered { reply: 1, session, token, work }).1
}

#[test]
fn a_notification_does_not_wait_for_a_monitor_that_hangs() {
    let mut alpha = Alpha::new(&state(&["alpha", "delta"]));
    order(&mut alpha, "monitor", 1);
    order(&mut alpha, "notify", 2);
    let told = |c: &Command| matches!(c, Command::OpDone { result, .. } if result.op == "notify");
    assert!(alpha.proposed.iter().any(told) && alpha.failures.is_empty(), "{:?}", alpha.proposed);
    assert_eq!(Vec::from_iter(alpha.begun.iter().map(|spec| &*spec.op)), ["monitor"]);
}

/// Orders a promotion while delta is away. The record has to leave delta behind first.
fn held(alpha: &mut Alpha) {
    alpha.happens(seen(&["delta"], false));
    assert_eq!(promote(alpha), vec![(2, set(&["alpha"]))]);
}

#[test]
fn a_promotion_that_waited_too_long_changes_nothing() {
    let mut state = managed(&["alpha", "delta"]);
    let mut alpha = Alpha::new(&state);
    held(&mut alpha);
    // Delta was faster and has left this node behind.
    let (volume, in_sync) = ("r0".to_owned(), set(&["delta"]));
    state.apply(Command::VolumeInSync { volume, epoch: 2, in_sync, day0: 0 });
    assert_eq!(alpha.happens(Event::State(Arc::new(state))).1, vec![]);
    assert_eq!(alpha.happens(Event::Tick).1, vec![]);
    assert_eq!(alpha.begun, vec![]);
}

/// Gives alpha the barrier that the leader of term 2 begins with.
fn pass_barrier(alpha: &mut Alpha) {
    let node = "alpha".to_owned();
    let work = ActionKind::CancelMonitor { node, resource: String::new(), interval_ms: 0 };
    let token = Token { term: 2, plan: 1, action: 0 };
    alpha.happens(Event::Ordered { reply: 1, session: alpha.session, token, work });
}

#[test]
fn a_barrier_drops_a_promotion_that_is_held() {
    for barrier in [false, true] {
        let mut state = managed(&["alpha", "delta"]);
        let mut alpha = Alpha::new(&state);
        held(&mut alpha);
        if barrier {
            pass_barrier(&mut alpha);
        }
        let in_sync = set(&["alpha"]);
        state.apply(Command::VolumeInSync { volume: "r0".to_owned(), epoch: 2, in_sync, day0: 0 });
        alpha.happens(Event::State(Arc::new(state)));
        assert_eq!(alpha.begun.is_empty(), barrier);
    }
}

#[test]
fn a_leader_does_not_wait_for_a_promotion_that_another_node_has_dropped() {
    let mut state = state(&["alpha", "delta"]);
    let text = "property stonith-enabled=false\nprimitive drbd ocf:crm:volume params volume=r0\n\
                ms both drbd\nlocation only both resource-discovery=never -inf: alpha\n";
    let mut session = crm_core::text::Session::new(Cib::clone(&state.cib), state.version);
    crm_core::text::read("test", text, &mut session).unwrap();
    state.cib = Arc::new(session.cib().clone());
    let history = ResourceHistory { role: Some(Role::Started), ..ResourceHistory::default() };
    let mut delta = NodeStatus { session: 1, ..NodeStatus::default() };
    delta.resources.insert("drbd".to_owned(), history);
    delta.attrs.insert("master-drbd".to_owned(), "100".to_owned());
    state.status.nodes.insert("delta".to_owned(), delta);
    state.replicas.entry("r0".to_owned()).or_default().checkpoint = 9;
    let mut alpha = Alpha::quick(&state);
    let Event::Leadership(follows) = led(true) else { panic!() };
    let leader = Some("alpha".to_owned());
    alpha.happens(Event::Leadership(Leadership { leader, me_leader: true, term: 2, ..follows }));
    alpha.happens(Event::State(Arc::new(state.clone())));
    pass_barrier(&mut alpha);
    let barrier_of_delta = Token { term: 2, plan: 1, action: 1 };
    state.status.nodes.get_mut("delta").unwrap().done.note(barrier_of_delta, true);
    alpha.happens(Event::State(Arc::new(state.clone())));
    let promotes = |alpha: &Alpha| {
        let mut actions = alpha.controller.active_plan().into_iter().flat_map(|plan| &plan.actions);
        actions.any(|action| matches!(&action.kind, ActionKind::Op(spec) if spec.op == "promote"))
    };
    assert!(promotes(&alpha), "{:?}", alpha.controller.active_plan());
    let attrs = vec![(format!("{BEHIND_PREFIX}r0"), Some("true".to_owned()))];
    state.apply(Command::SetAttrs { node: "delta".to_owned(), session: None, attrs });
    alpha.happens(Event::State(Arc::new(state)));
    assert!(!promotes(&alpha));
}

#[test]
fn a_peer_that_is_back_does_not_hold_up_a_promotion() {
    let mut state = managed(&["alpha", "delta"]);
    let mut alpha = Alpha::new(&state);
    held(&mut alpha);
    alpha.happens(seen(&[], false));
    alpha.happens(Event::Resynced { volume: "r0".to_owned(), peers: set(&["delta"]) });
    let (volume, in_sync) = ("r0".to_owned(), set(&["alpha"]));
    state.apply(Command::VolumeInSync { volume, epoch: 2, in_sync, day0: 0 });
    alpha.happens(Event::State(Arc::new(state)));
    assert_eq!(alpha.begun.len(), 1);
}

/// The log records the new disk of a replica only after the sync to it has ended, and removes the
/// replica from the record.
#[test]
fn a_peer_in_sync_is_recorded_again_until_it_is_lost() {
    let mut state = state(&["alpha", "delta"]);
    let mut alpha = Alpha::new(&state);
    alpha.happens(seen(&[], true));
    alpha.happens(Event::Resynced { volume: "r0".to_owned(), peers: set(&["delta"]) });
    let mut without_delta = |alpha: &mut Alpha, epoch| {
        let in_sync = set(&["alpha"]);
        state.apply(Command::VolumeInSync { volume: "r0".to_owned(), epoch, in_sync, day0: 0 });
        alpha.happens(Event::State(Arc::new(state.clone()))).1
    };
    assert_eq!(without_delta(&mut alpha, 2), vec![(3, set(&["alpha", "delta"]))]);
    alpha.happens(seen(&["delta"], true));
    assert_eq!(without_delta(&mut alpha, 4), vec![]);
    // A report from before the loss does not count when the peer is back.
    assert_eq!(alpha.happens(seen(&[], true)), (vec![], vec![]));
}

/// As [`state`], for two nodes whose disks are in the log.
fn state_with_disks() -> State {
    state_with_disks_on(&["alpha", "delta"])
}

fn state_with_disks_on(nodes: &[&str]) -> State {
    let mut state = state(nodes);
    for (raft_id, &node) in (1..).zip(nodes) {
        let (node, build) = (node.to_owned(), Build::this());
        state.apply(Command::Build { node, raft_id, build });
    }
    state
}

fn disk_report(node: &str, disk: &str, empty: bool) -> Command {
    let volume = "r0".to_owned();
    Command::VolumeDisk {
        volume,
        node: node.to_owned(),
        disk: disk.to_owned(),
        empty,
        day0: 0,
        path: None,
        replaced: false,
        owner: None,
    }
}

fn record(epoch: u64, in_sync: BTreeSet<String>) -> Command {
    Command::VolumeInSync { volume: "r0".to_owned(), epoch, in_sync, day0: 0 }
}

/// The disk of the primary has failed, so only the peer has good data.
#[test]
fn a_primary_without_its_disk_does_not_leave_the_good_peer_behind() {
    let mut state = state_with_disks();
    let mut disk = |disk: &str, empty| {
        state.apply(disk_report("alpha", disk, empty));
        state.clone()
    };
    let mut alpha = Alpha::new(&disk("a1", false));
    let nothing = (vec![], vec![]);
    alpha.happens(on_disk("a1", false));
    // The log has not recorded the failure yet, and its record contains alpha.
    alpha.happens(on_disk("a2", true));
    assert_eq!(alpha.happens(lost(&["delta"])), nothing);
    // Now it has, and the record contains only delta.
    let state = disk("a2", true);
    assert_eq!(state.volumes["r0"].in_sync, set(&["delta"]));
    assert_eq!(alpha.happens(Event::State(Arc::new(state))), nothing);
    assert_eq!(alpha.happens(Event::Tick), nothing);
}

#[test]
fn what_a_node_said_of_its_disk_is_said_again_after_a_loss_of_quorum() {
    let mut alpha = Alpha::new(&state_with_disks());
    alpha.happens(on_disk("new", false));
    assert_eq!(alpha.disks, ["new"]);
    // The proposal was lost with the quorum.
    alpha.happens(led(false));
    alpha.happens(led(true));
    assert_eq!(alpha.disks, ["new", "new"]);
}

/// Delta is back with an empty disk before its connection is known to be lost. Earlier reports
/// about it do not count. It has to report itself that it holds data.
#[test]
fn a_peer_that_has_lost_its_data_is_recorded_only_when_it_has_told_that_it_is_filled() {
    let mut state = state_with_disks();
    let mut disk = |disk: &str, empty| {
        state.apply(disk_report("delta", disk, empty));
        state.clone()
    };
    let mut alpha = Alpha::new(&disk("d1", false));
    alpha.happens(seen(&[], true));
    alpha.happens(Event::Resynced { volume: "r0".to_owned(), peers: set(&["delta"]) });
    let blank = disk("d2", true);
    assert_eq!(blank.volumes["r0"].in_sync, set(&["alpha"]));
    assert_eq!(alpha.happens(Event::State(Arc::new(blank))).1, vec![]);
    let records = alpha.happens(Event::State(Arc::new(disk("d2", false)))).1;
    assert_eq!(records, vec![(3, set(&["alpha", "delta"]))]);
}

/// Delta was just filled when the disk of the primary failed. Otherwise the log would drop the only
/// replica that is known to be good.
#[test]
fn a_peer_that_has_everything_is_recorded_before_the_failed_disk_of_the_primary() {
    let mut state = state_with_disks();
    state.apply(disk_report("alpha", "a1", false));
    state.apply(record(2, set(&["alpha"])));
    let mut alpha = Alpha::new(&state);
    let failed = |disk: &str, empty| {
        let Event::Volume(seen) = on_disk(disk, empty) else { panic!() };
        Event::Volume(VolumeSeen { away: set(&[]), ..seen })
    };
    alpha.happens(failed("a1", false));
    alpha.happens(failed("a2", true));
    assert_eq!(alpha.disks, [""; 0]);
    let both = set(&["alpha", "delta"]);
    let resynced = Event::Resynced { volume: "r0".to_owned(), peers: set(&["delta"]) };
    assert_eq!(alpha.happens(resynced).1, [(3, both.clone())]);
    state.apply(record(3, both));
    alpha.happens(Event::State(Arc::new(state)));
    assert_eq!(alpha.disks, ["a2"]);
}

/// The other nodes connect to a new replica only after that.
#[test]
fn an_added_disk_is_proposed_again_when_it_has_its_path() {
    let mut state = state_with_disks();
    state.apply(disk_report("alpha", "d1", true));
    let added =
        Added { owner: NonZeroU64::MIN, former_owner: None, former_disk: None, while_away: false };
    state.replicas.get_mut("r0").unwrap().added.insert("alpha".to_owned(), added);
    for (path, proposals) in [(None, 0), (Some("/dev/sdb".to_owned()), 1)] {
        let mut alpha = Alpha::new(&state);
        let Event::Volume(seen) = booted(&[]) else { panic!() };
        let disk = Some("d1".to_owned());
        alpha.happens(Event::Volume(VolumeSeen { disk, path, empty: true, ..seen }));
        assert_eq!(alpha.disks.len(), proposals);
    }
}

/// Without a primary, a new disk of the other node would not be filled.
#[test]
fn after_a_boot_the_only_recorded_replica_is_told_that_it_is_up_to_date() {
    for (in_sync, told) in
        [(set(&["alpha"]), 1), (set(&["alpha", "delta"]), 0), (set(&["delta"]), 0)]
    {
        let mut state = state_with_disks();
        state.apply(disk_report("alpha", "d1", false));
        state.apply(record(2, in_sync));
        let mut alpha = Alpha::new(&state);
        let Event::Volume(seen) = booted(&[]) else { panic!() };
        alpha.happens(Event::Volume(VolumeSeen { disk: Some("d1".to_owned()), ..seen }));
        assert_eq!(alpha.holds, told);
    }
}

/// The data plane cannot know whether gamma went on as primary before it lost its data.
#[test]
fn an_idle_replica_fills_a_peer_when_it_sees_all_that_are_in_the_record() {
    for (in_sync, away, idle, told) in [
        (set(&["alpha", "delta"]), set(&[]), true, 1),
        (set(&["alpha"]), set(&["delta"]), true, 1),
        (set(&["alpha", "delta"]), set(&[]), false, 0),
        (set(&["alpha", "delta"]), set(&["delta"]), true, 0),
        (set(&["alpha", "gamma"]), set(&[]), true, 0),
        (set(&["delta"]), set(&[]), true, 0),
    ] {
        let case = format!("in sync {in_sync:?}, away {away:?}, idle {idle}");
        let mut state = state_with_disks_on(&["alpha", "delta", "gamma"]);
        state.apply(disk_report("alpha", "d1", false));
        state.apply(record(2, in_sync));
        let mut alpha = Alpha::new(&state);
        let Event::Volume(seen) = seen(&[], false) else { panic!() };
        let disk = Some("d1".to_owned());
        let without_data = set(&["gamma"]);
        alpha.happens(Event::Volume(VolumeSeen { away, without_data, idle, disk, ..seen }));
        assert_eq!(alpha.holds, told, "{case}");
    }
}

/// Writes wait for the peer, which this node must not leave behind. The processes that write could
/// not be stopped, and a failed stop keeps the service down even after the link works again.
#[test]
fn a_node_that_stops_for_lack_of_quorum_fails_writes_that_wait() {
    for (policy, fails) in [("stop", 1), ("freeze", 0)] {
        let mut state = managed(&["alpha", "delta", "gamma"]);
        let mut cib = Cib::clone(&state.cib);
        cib.properties.set("no-quorum-policy", policy);
        let (author, message) = ("test".to_owned(), "policy".to_owned());
        let (base, cib) = (state.version, Box::new(cib));
        state.apply(Command::CommitCib { base, cib, author, message, when_ms: 0 });
        let mut alpha = Alpha::new(&state);
        alpha.happens(seen(&[], true));
        alpha.happens(seen(&["delta"], true));
        alpha.happens(led(false));
        alpha.happens(lost(&["delta"]));
        alpha.happens(Event::Tick);
        assert_eq!(alpha.excluded, fails, "{policy}");
    }
}

/// The first report after the connection to the data plane was made again.
fn anew(primary: bool) -> Event {
    let Event::Volume(seen) = seen(&["delta"], primary) else { unreachable!() };
    Event::Volume(VolumeSeen { first: true, ..seen })
}

#[test]
fn an_exclusion_is_ordered_again_until_the_demotion() {
    let mut state = state(&["alpha", "delta"]);
    let mut alpha = Alpha::new(&state);
    alpha.happens(anew(true));
    state.apply(Command::VolumeInSync {
        volume: "r0".to_owned(),
        epoch: 2,
        in_sync: set(&["delta"]),
        day0: 0,
    });
    alpha.happens(Event::State(Arc::new(state)));
    alpha.happens(seen(&["delta"], true));
    assert_eq!(alpha.excluded, 1);
    alpha.happens(anew(true));
    assert_eq!(alpha.excluded, 2);
    alpha.happens(anew(false));
    assert_eq!(alpha.excluded, 2);
}

#[test]
fn an_exclusion_for_lack_of_quorum_is_not_ordered_again_with_a_quorum() {
    let mut alpha = Alpha::new(&managed(&["alpha", "delta", "gamma"]));
    alpha.happens(seen(&["delta"], true));
    alpha.happens(led(false));
    alpha.happens(lost(&["delta"]));
    alpha.happens(anew(true));
    assert_eq!(alpha.excluded, 2);
    alpha.happens(led(true));
    alpha.happens(anew(true));
    assert_eq!(alpha.excluded, 2);
}

#[test]
fn a_new_data_plane_gets_answers_only_to_its_own_questions() {
    let mut state = state(&["alpha", "delta"]);
    let mut alpha = Alpha::new(&state);
    alpha.happens(seen(&["delta"], true));
    alpha.happens(lost(&["delta"]));
    alpha.happens(anew(true));
    state.apply(Command::VolumeInSync {
        volume: "r0".to_owned(),
        epoch: 2,
        in_sync: set(&["alpha"]),
        day0: 0,
    });
    assert_eq!(alpha.happens(Event::State(Arc::new(state))), (vec![], vec![]));
    assert_eq!(alpha.happens(lost(&["delta"])).0, [set(&["delta"])]);
}

/// The disk of the primary has failed, and this node can no longer write that to the log, for
/// example because both are on one file system. The writes wait for the log, so the resources could
/// not stop.
#[test]
fn a_node_that_stops_fails_writes_that_wait_for_the_record_of_its_failed_disk() {
    let mut state = state_with_disks();
    state.apply(disk_report("alpha", "a1", false));
    let mut alpha = Alpha::new(&state);
    let on_disk = |disk: &str, empty| {
        let Event::Volume(seen) = on_disk(disk, empty) else { panic!() };
        Event::Volume(VolumeSeen { away: set(&[]), ..seen })
    };
    alpha.happens(on_disk("a1", false));
    alpha.happens(on_disk("a2", true));
    assert_eq!(alpha.excluded, 0);
    alpha.happens(Event::Expelled("the log cannot be written".to_owned()));
    alpha.happens(Event::Tick);
    assert_eq!(alpha.excluded, 1);
}

/// The writes that waited have failed, and the volume takes no more until it is demoted.
#[test]
fn a_primary_that_failed_writes_without_a_quorum_is_reported_when_it_is_back() {
    let mut alpha = Alpha::new(&managed(&["alpha", "delta", "gamma"]));
    let alive = Peer { alive: true, session: 1 };
    let peers = ["delta", "gamma"].map(|node| (node.to_owned(), alive));
    alpha.happens(Event::Peers(peers.into()));
    alpha.happens(seen(&[], false));
    assert_eq!(promote(&mut alpha), vec![]);
    let result = OpResult {
        resource: "drbd".to_owned(),
        op: "promote".to_owned(),
        interval_ms: 0,
        rc: 0,
        expected_rc: 0,
        status: ExecStatus::Complete,
        reason: String::new(),
        digest: 0,
        call_id: 1,
        when_ms: 0,
        exec_ms: 0,
        reloadable: None,
        peer: None,
    };
    alpha.happens(Event::OpEnded { call_id: 1, result: Box::new(result) });
    alpha.happens(seen(&["delta"], true));
    alpha.happens(led(false));
    alpha.happens(lost(&["delta"]));
    assert_eq!((alpha.excluded, alpha.failures.len()), (1, 0));
    alpha.happens(led(true));
    alpha.happens(Event::Tick);
    assert_eq!(alpha.failures, ["volume r0 failed writes while there was no quorum"]);
}
