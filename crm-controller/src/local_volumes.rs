//! Decides from the replicated state which volumes the data plane of a node must have, and how.

use crm_core::alarm::{Hook, Medium};
use crm_core::check::VERIFY_SCHEDULES;
use crm_core::cib::{Primitive, Role, Volume, parse_links, parse_size, volume_of};
use crm_core::lease::{Attachment, Share};
use crm_core::operation::{Job, JobId, Task};
use crm_core::report::replicas::{former_disk, report};
use crm_core::report::{DiskState, ReplicaReport};
use crm_core::status::split_key;
use crm_core::storage::{Made, PoolDisk};
use crm_core::store::{LEVEL_OF_CHECKPOINTS, LEVEL_OF_SESSIONS, Retired, State};
use crm_core::volume_spec::{Encryption, Members, ReplicaSpec, VolumeSpec};
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;
use std::path::Path;

/// The volumes that the data plane of one node must have.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LocalVolumes {
    /// Their definitions. A volume is missing here while one of its peers has not joined yet, or
    /// its pool has not made its disk.
    pub specs: Vec<VolumeSpec>,
    /// Volumes that no resource starts. They are always up.
    pub unmanaged: BTreeSet<String>,
    /// Volumes with leases whose resource runs here. It may have started without a replica, as a
    /// client, and is not started again when it gets one.
    pub started: BTreeSet<String>,
    /// Deleted resources that still run here. Their stop may take down a volume that is unmanaged
    /// by then.
    pub orphans: BTreeSet<String>,
    /// Volumes whose data on this node must be discarded.
    pub given_up: BTreeSet<String>,
    /// Volumes whose disk here may have writes that no other one has. A snapshot keeps those.
    pub ahead: BTreeSet<String>,
    /// Volumes that still run on a disk which they are to leave, and which nobody counts on.
    pub leaving: BTreeSet<String>,
    /// The open jobs that replace a disk here. A refused definition is tried again when anything in
    /// this value changes, so each of them has the node look at its disk anew.
    pub replacements: BTreeSet<JobId>,
    /// Volumes with a replica on this node; all others are removed. `None` while the configuration
    /// is not known.
    pub keep: Option<BTreeSet<String>>,
    /// The first generation of each volume, also of those that have no replica here.
    pub day0: BTreeMap<String, u64>,
    /// The checkpoint that the disk here should have, by the name and the first generation of a
    /// deleted volume. A copied definition shares the generation.
    pub last_checkpoints: BTreeMap<(String, u64), u64>,
    /// That of the definitions in `specs`. A volume with another one is not the log's to delete.
    pub membership: Option<NonZeroU64>,
    /// Volumes that wait for a pool to make or grow a disk. An earlier volume of such a name is
    /// removed at once: after a rollback, its disk is a snapshot.
    pub unmade: BTreeSet<String>,
    /// Who may connect to the data plane. `None` while the configuration is not known.
    pub members: Option<Members>,
    /// The volumes with leases that this node may use. `None` while the configuration is not known.
    pub attachments: Option<BTreeMap<String, Attachment>>,
    /// The log has caught up since the daemon's start. Until then, all this may be older than what
    /// the data plane has.
    pub is_current: bool,
}

impl LocalVolumes {
    /// Returns the volumes that node `me` needs according to `state`. While the log is replayed
    /// after a start, older states may describe an earlier member with the same name; they are
    /// ignored. `heard` has the peers whose heartbeats arrive, once the log is
    /// [current](Self::is_current). `sessions` are those that the log has had of this boot.
    #[must_use]
    pub fn of(
        state: &State,
        me: &str,
        raft_id: u64,
        tls_dir: &Path,
        heard: Option<&BTreeSet<String>>,
        sessions: &[u64],
    ) -> Self {
        if state.members.get(me).is_none_or(|member| member.raft_id != raft_id) {
            return Self::default();
        }
        let here = |v: &&Volume| v.replicas.iter().any(|r| r.node == me);
        let mine: Vec<&Volume> = state.cib.volumes.iter().filter(here).collect();
        let names = |wanted: &dyn Fn(&Volume) -> bool| {
            mine.iter().filter(|v| wanted(v)).map(|v| v.name.clone()).collect::<BTreeSet<_>>()
        };
        let given_up = |v: &Volume| {
            state.replicas.get(&v.name).is_some_and(|replicas| replicas.given_up.contains(me))
                && may_reset(state, v, me, heard, false)
        };
        let definition = |v: &&Volume| {
            let spec = spec(state, v, me);
            let force = spec.force && is_meant(state, v, me, sessions);
            let resets = force && may_reset(state, v, me, heard, true);
            let chosen = state.replicas.get(&v.name).and_then(|known| known.untouched.get(me));
            let is_overridden = force && spec.force_number > chosen.copied();
            VolumeSpec {
                force: resets,
                force_if_refused: force && !resets,
                must_be_untouched: spec.must_be_untouched && !is_overridden,
                ..spec
            }
        };
        let joined = |v: &&&Volume| {
            let mut peers = v.replicas.iter().filter(|r| !is_left_out(state, &v.name, me, &r.node));
            peers.all(|r| state.members.contains_key(&r.node))
        };
        let made = |v: &&&Volume| match own_disk(state, v, me) {
            Some(disk) => matches!(disk.made, Made::For(_)),
            None => !waits_for_size(state, v, me),
        };
        let primitives = if mine.is_empty() { Vec::new() } else { state.cib.primitives() };
        let configured = BTreeSet::from_iter(primitives.iter().map(|p| p.id.as_str()));
        let own = state.status.nodes.get(me).filter(|_| !mine.is_empty());
        let running = own.into_iter().flat_map(|node| node.resources.iter());
        let running = running.filter(|(_, seen)| seen.role.is_some_and(|r| r != Role::Stopped));
        let is_of_this_boot = own.is_some_and(|node| sessions.contains(&node.session));
        let healthy = running.clone().filter(|(_, seen)| is_of_this_boot && seen.failure.is_none());
        let healthy = BTreeSet::from_iter(healthy.map(|(key, _)| split_key(key).0));
        let orphans = running.map(|(id, _)| id).filter(|id| !configured.contains(id.as_str()));
        let managed = volumes_of(primitives.iter().copied());
        let started = primitives.iter().copied().filter(|p| healthy.contains(p.id.as_str()));
        let started = volumes_of(started.filter(|_| heard.is_some()));
        let replaces = |job: &&Job| matches!(&job.task, Task::Replace { node, .. } if node == me);
        Self {
            specs: mine.iter().filter(joined).filter(made).map(definition).collect(),
            unmanaged: names(&|v| !managed.contains(v.name.as_str())),
            started: names(&|v| v.options.has_leases() && started.contains(v.name.as_str())),
            orphans: orphans.cloned().collect(),
            given_up: names(&given_up),
            ahead: names(&|v| own_disk(state, v, me).is_some_and(|disk| disk.ahead)),
            leaving: names(&|v| former_disk(state, v, me).is_some()),
            replacements: state.jobs.open().filter(replaces).map(|job| job.id).collect(),
            keep: (state.version > 0).then(|| names(&|_| true)),
            day0: state.cib.volumes.iter().map(|v| (v.name.clone(), v.day0)).collect(),
            last_checkpoints: last_checkpoints(state, me),
            membership: state.membership(me),
            unmade: mine.iter().filter(|v| !made(v)).map(|v| v.name.clone()).collect(),
            members: (state.version > 0).then(|| members(state, tls_dir)),
            attachments: (state.version > 0).then(|| attachments(state, me)),
            is_current: heard.is_some(),
        }
    }
}

/// Returns the volumes that these resources start.
fn volumes_of<'a>(primitives: impl Iterator<Item = &'a Primitive>) -> BTreeSet<&'a str> {
    primitives.filter_map(|p| volume_of(&p.agent.to_string(), |key| p.params.get(key))).collect()
}

/// Returns whether a `--force` is still for the disk that its owner meant. Outside a pool, the path
/// may lead to another disk after a boot. The data plane may not have heard of it before that.
fn is_meant(state: &State, volume: &Volume, me: &str, sessions: &[u64]) -> bool {
    let then = state.replicas.get(&volume.name).and_then(|known| known.taken_in.get(me));
    own_disk(state, volume, me).is_some() || then.is_none_or(|then| sessions.contains(then))
}

/// Returns whether a plain disk brings the first data of a volume whose other disks still grow. The
/// metadata goes behind the size that they allow, and the data may reach further.
fn waits_for_size(state: &State, volume: &Volume, me: &str) -> bool {
    let known = state.replicas.get(&volume.name);
    known.is_some_and(|known| known.first.contains(me) && !known.disks.contains_key(me))
        && state.storage.usable_size(volume) < volume.size_bytes
}

fn last_checkpoints(state: &State, me: &str) -> BTreeMap<(String, u64), u64> {
    let key = |old: &Retired| (old.volume.name.clone(), old.volume.day0);
    let mut last = BTreeMap::from_iter(state.retired.iter().map(|old| (key(old), old)));
    last.retain(|(name, day0), old| {
        let is_back = state.cib.volume(name).is_some_and(|now| now.day0 == *day0);
        !is_back && old.complete.contains(me)
    });
    let number = |old: &Retired| old.checkpoint.filter(|number| *number > 0);
    last.into_iter().filter_map(|(key, old)| Some((key, number(old)?))).collect()
}

/// Returns whether a decision to reset the replica here is carried out now. It was made while other
/// replicas had the data. While none of these is in reach, this may be the last copy, so the reset
/// waits. `--force` then takes only a disk on which the replica cannot start. The data plane
/// decides that, because a report may be about another disk.
///
/// A stopped replica says nothing about its disk. It counts only for a reset `while_stopped`, which
/// could not be made later.
fn may_reset(
    state: &State,
    volume: &Volume,
    me: &str,
    heard: Option<&BTreeSet<String>>,
    while_stopped: bool,
) -> bool {
    let name = &volume.name;
    let started = state.replicas.get(name).is_some_and(|known| known.disks.contains_key(me));
    let is_sound = |said: ReplicaReport| {
        let is_stopped = said.disk == DiskState::Diskless && said.problem.is_none();
        said.disk > DiskState::Inconsistent || while_stopped && is_stopped
    };
    let has_data = |node: &String| {
        heard.is_some_and(|heard| heard.contains(node))
            && own_disk(state, volume, node).is_none_or(PoolDisk::exists)
            && report(state, name, node).is_some_and(is_sound)
    };
    !started || state.up_to_date(name).iter().filter(|node| *node != me).any(has_data)
}

fn attachments(state: &State, me: &str) -> BTreeMap<String, Attachment> {
    let attached = |volume: &&Volume| volume.is_attached(me) && !state.is_witness(me);
    let attached = Vec::from_iter(state.cib.volumes.iter().filter(attached));
    let primitives = if attached.is_empty() { Vec::new() } else { state.cib.primitives() };
    let guests = primitives.into_iter().filter(|p| p.disks().next().is_some());
    let arriving = guests.filter(|guest| state.is_arriving(&guest.id, me));
    let expected = BTreeSet::from_iter(arriving.flat_map(Primitive::disks));
    let one = |volume: &Volume| {
        let share = match volume.options.several_writers() {
            true => Share::Many,
            false if expected.contains(volume.name.as_str()) => Share::Heir,
            false => Share::Alone,
        };
        let addresses = |node: &String| {
            let all = hosts(state, node).into_iter().map(|host| format!("{host}:{}", volume.port));
            (node.clone(), all.collect())
        };
        let attachment = Attachment {
            volume: volume.name.clone(),
            day0: volume.day0,
            me: me.to_owned(),
            size_bytes: state.storage.usable_size(volume),
            device: volume.device.clone(),
            small_sectors: volume.small_sectors,
            auto_promote: volume.options.auto_promote(),
            share,
            replicas: volume.replicas.iter().map(|replica| addresses(&replica.node)).collect(),
            lease: state.leases.get(&volume.name).cloned().unwrap_or_default(),
        };
        (volume.name.clone(), attachment)
    };
    attached.into_iter().map(one).collect()
}

/// Returns the members that may have replicas. A member reports its certificate before its build,
/// so the log has all of them when the level requires encryption.
fn members(state: &State, tls_dir: &Path) -> Members {
    let certificate = |node: &String| {
        let fingerprint = state.certificates.get(node).map(|known| known.fingerprint.clone());
        (node.clone(), fingerprint.unwrap_or_default())
    };
    let encryption = if state.cib.properties.flag("encrypt-volumes") == Some(false) {
        Encryption::Off
    } else if state.feature_level() < LEVEL_OF_SESSIONS {
        Encryption::Preferred
    } else {
        Encryption::Required
    };
    let certificates = state.nodes().map(certificate).collect();
    Members { tls_dir: tls_dir.to_owned(), certificates, encryption }
}

/// Returns the hosts of a node that carry the data of volumes. They are in the order of the links,
/// so the links that two nodes both have are at the same places.
fn hosts<'a>(state: &'a State, node: &str) -> Vec<&'a str> {
    let Some(member) = state.members.get(node) else { return Vec::new() };
    let host = |address: &'a String| address.rsplit_once(':').map_or(&**address, |(host, _)| host);
    // An older member uses the first link, whatever the property says.
    let known = state.feature_level() >= LEVEL_OF_SESSIONS;
    let chosen = state.cib.properties.get("volume-links").filter(|_| known);
    let chosen = chosen.and_then(parse_links).unwrap_or_default();
    let numbered = (1..).zip(member.addresses()).filter(|(number, _)| chosen.contains(number));
    let hosts: Vec<&str> = numbered.map(|(_, address)| host(address)).collect();
    if hosts.is_empty() { vec![host(&member.address)] } else { hosts }
}

/// Returns the disk of a volume on node `me`, if it is in a pool.
fn own_disk<'a>(state: &'a State, volume: &Volume, me: &str) -> Option<&'a PoolDisk> {
    state.storage.disk(me, &volume.replicas.iter().find(|replica| replica.node == me)?.disk)
}

/// Returns whether the log has yet to accept the new disk of a replica, while its node may run
/// another one under this name: that of another cluster, or one on a disk that has a new use.
pub(crate) fn is_unjudged(state: &State, volume: &str, node: &str) -> bool {
    let added = state.replicas.get(volume).and_then(|known| known.added.get(node));
    added.is_some_and(|added| added.former_disk.is_none() || added.while_away)
}

/// Returns whether the replica on `node` is no peer in the data plane of `me`, so that it cannot
/// become the source of a sync. One whose data must be discarded is none until it has restarted
/// without that data. The reports of `me` do not name such a replica as away.
pub(crate) fn is_left_out(state: &State, volume: &str, me: &str, node: &str) -> bool {
    let is_given_up = state.replicas.get(volume).is_some_and(|known| known.given_up.contains(node));
    node != me && (is_given_up || is_unjudged(state, volume, node))
}

/// Returns the definition of a volume for node `me`.
fn spec(state: &State, volume: &Volume, me: &str) -> VolumeSpec {
    let known = state.replicas.get(&volume.name).cloned().unwrap_or_default();
    let replica = |node: &String| {
        let node = if is_left_out(state, &volume.name, me, node) { "" } else { node.as_str() };
        let disk = volume.replicas.iter().find(|r| r.node == node).map(|r| r.disk.clone());
        let with_port = |host: &str| format!("{host}:{}", volume.port);
        let mut addresses = hosts(state, node).into_iter().map(with_port);
        ReplicaSpec {
            node: node.to_owned(),
            address: addresses.next().unwrap_or_else(|| with_port("")),
            links: addresses.collect(),
            disk: disk.unwrap_or_default(),
        }
    };
    let schedule = state.cib.properties.get("verify-volumes");
    let schedule = schedule.and_then(|word| VERIFY_SCHEDULES.iter().find(|(w, _)| *w == word));
    let thin = own_disk(state, volume, me).is_some_and(|disk| disk.site.kind.is_thin());
    let handler = Medium::Handler(Hook::BeforeResyncTarget);
    let handled = state.alerts.channels.values().any(|channel| channel.medium == handler);
    VolumeSpec {
        name: volume.name.clone(),
        size_bytes: state.storage.usable_size(volume),
        device: volume.device.clone(),
        me: me.to_owned(),
        replicas: state.numbers(volume).iter().map(replica).collect(),
        day0: volume.day0,
        first_generation: known.first_generation,
        owner: state.owner(&volume.name, me),
        membership: state.membership(me),
        added: known.added.get(me).cloned(),
        first_checkpoint: known.first_checkpoint,
        // After a replica was excluded once, a new disk in its place needs a full sync.
        assume_clean: volume.assume_clean
            && state.volumes.get(&volume.name).is_none_or(|record| record.epoch <= 1),
        small_sectors: volume.small_sectors,
        thin,
        asks_before_resync: handled || thin && volume.options.auto_snapshot(),
        recorded: state.feature_level() >= 2,
        // Only a pool makes a pool's disk.
        create: !known.disks.contains_key(me) && own_disk(state, volume, me).is_none(),
        verify_every_s: schedule.and_then(|(_, seconds)| *seconds),
        resync_rate: state.cib.properties.get("resync-rate").and_then(parse_size),
        force: known.taken.contains(me),
        force_if_refused: false,
        must_be_blank: known.unseen.contains(me),
        must_be_untouched: known.untouched.contains_key(me),
        force_number: known.takes.get(me).filter(|_| known.taken.contains(me)).copied(),
        cloned_from: own_disk(state, volume, me).and_then(|disk| disk.cloned_from),
        metadata_in_files: state.feature_level() < LEVEL_OF_CHECKPOINTS,
        skip_flushes: state.cib.properties.flag("skip-flushes") == Some(true),
        owes_proof: state.owes_proof(volume, me),
        far: volume.far.clone(),
        max_lag: state.cib.properties.get("max-lag").and_then(parse_size),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crm_core::cib::{PoolKind, Replica, Site};
    use crm_core::storage::Purpose;
    use crm_core::store::{Certificate, Command, Member, Replicas, VolumeRecord};
    use crm_core::volume_spec::Added;
    use std::num::NonZeroU64;
    use std::sync::Arc;

    fn of(state: &State, me: &str, raft_id: u64) -> LocalVolumes {
        LocalVolumes::of(state, me, raft_id, Path::new("/tls"), Some(&BTreeSet::new()), &[0])
    }

    /// Two members, and a volume with a replica on each.
    fn state() -> State {
        let mut state = State::default();
        state.apply(Command::Found { name: "c".to_owned(), uuid: "c".to_owned() });
        for (raft_id, name) in [(2, "alpha"), (3, "delta")] {
            let member = Member::new(raft_id, format!("10.0.0.{raft_id}:7631"));
            state.apply(Command::SetMember { name: name.to_owned(), member });
        }
        let replica = |node: &str| Replica { node: node.to_owned(), disk: "/dev/vg/r0".to_owned() };
        Arc::make_mut(&mut state.cib).volumes.push(Volume {
            name: "r0".to_owned(),
            size_bytes: 4096,
            device: "/dev/drbd0".to_owned(),
            replicas: vec![replica("alpha"), replica("delta")],
            port: 7789,
            day0: 7,
            assume_clean: true,
            small_sectors: false,
            options: crm_core::cib::VolumeOptions::default(),
            far: BTreeSet::new(),
        });
        state
    }

    #[test]
    fn a_node_that_joins_again_ignores_the_volumes_of_its_earlier_life() {
        assert_eq!(of(&state(), "alpha", 9), LocalVolumes::default());
        assert_eq!(of(&state(), "alpha", 2).specs.len(), 1);
    }

    #[test]
    fn a_force_holds_only_in_the_boot_of_its_session_whatever_the_clock_says() {
        let mut state = state();
        let taken_in = BTreeMap::from([("alpha".to_owned(), 50)]);
        state.replicas.insert("r0".to_owned(), Replicas { taken_in, ..Replicas::default() });
        let holds = |sessions| is_meant(&state, &state.cib.volumes[0], "alpha", sessions);
        assert!(holds(&[70, 50]));
        assert!(!holds(&[70]) && !holds(&[30]) && !holds(&[]));
    }

    #[test]
    fn only_the_target_of_a_migration_that_is_under_way_may_inherit_the_disk() {
        let mut state = state();
        let mut session = crm_core::text::Session::new((*state.cib).clone(), 0);
        crm_core::text::read("t", "primitive vm ocf:crm:guest params disks=r0", &mut session)
            .unwrap();
        let mut cib = session.cib().clone();
        cib.volumes[0].options.0.insert("auto-promote".to_owned(), "true".to_owned());
        state.cib = Arc::new(cib);
        let shares =
            |state: &State| ["alpha", "delta"].map(|me| attachments(state, me)["r0"].share);
        assert_eq!(shares(&state), [Share::Alone; 2]);
        state.status.nodes.entry("alpha".to_owned()).or_default().session = 5;
        let [node, resource, target] = ["alpha", "vm", "delta"].map(str::to_owned);
        state.apply(Command::MigrationBegins { node, session: 5, resource, target });
        assert_eq!(shares(&state), [Share::Alone, Share::Heir]);
        let source = state.status.nodes.get_mut("alpha").unwrap();
        source.resources.or_default("vm".to_owned()).pending = None;
        assert_eq!(shares(&state), [Share::Alone; 2]);
    }

    #[test]
    fn metadata_stays_in_files_while_a_node_may_go_back_to_an_older_build() {
        let mut state = state();
        for (level, in_files) in [(4, true), (5, false)] {
            state.level = level;
            assert_eq!(of(&state, "alpha", 2).specs[0].metadata_in_files, in_files);
        }
    }

    #[test]
    fn a_volume_waits_for_its_nodes_and_needs_no_resource() {
        let mut state = state();
        let volumes = of(&state, "alpha", 2);
        let address = &volumes.specs[0].replicas[1].address;
        assert_eq!((address.as_str(), volumes.unmanaged.len()), ("10.0.0.3:7789", 1));
        state.members.remove("delta");
        assert!(of(&state, "alpha", 2).specs.is_empty());
    }

    #[test]
    fn a_plain_disk_with_the_first_data_is_never_prepared_below_the_size_of_its_volume() {
        let mut state = state();
        let first = BTreeSet::from(["alpha".to_owned()]);
        state.replicas.insert("r0".to_owned(), Replicas { first, ..Replicas::default() });
        let sizes = [2048, 4096].map(|holds| {
            let site = Site { kind: PoolKind::Lvm, source: "vg".to_owned() };
            let new = PoolDisk::new(site, "r0", Purpose::Replica, 4096);
            let own = [("/dev/vg/r0".to_owned(), PoolDisk { made: Made::For(holds), ..new })];
            Arc::make_mut(&mut state.storage).disks.insert("delta".to_owned(), own.into());
            of(&state, "alpha", 2).specs.first().map(|spec| spec.size_bytes)
        });
        assert_eq!(sizes, [None, Some(4096)]);
    }

    #[test]
    fn discarded_data_does_not_count_and_disks_are_not_equal_after_a_change_of_the_record() {
        let mut state = state();
        assert!(of(&state, "alpha", 2).specs[0].assume_clean);
        let in_sync = BTreeSet::from(["alpha".to_owned()]);
        state.volumes.insert("r0".to_owned(), VolumeRecord { epoch: 2, in_sync });
        let numbers = vec!["alpha".to_owned(), "delta".to_owned()];
        let given_up = BTreeSet::from(["delta".to_owned()]);
        let replicas = Replicas { numbers, given_up, ..Replicas::default() };
        state.replicas.insert("r0".to_owned(), replicas);
        let alpha = of(&state, "alpha", 2);
        assert!(!alpha.specs[0].assume_clean && alpha.given_up.is_empty());
        assert_eq!(alpha.specs[0].replicas[1].node, "", "delta must not fill alpha");
        let delta = of(&state, "delta", 3);
        assert_eq!(delta.specs[0].replicas[1].node, "delta");
        assert!(delta.given_up.contains("r0"));
    }

    #[test]
    fn a_new_replica_is_no_peer_until_the_log_has_its_disk() {
        let mut state = state();
        for (former, while_away, peer) in
            [(None, false, ""), (Some("d1"), true, ""), (Some("d1"), false, "delta")]
        {
            let former_disk = former.map(str::to_owned);
            let added =
                Added { owner: NonZeroU64::MIN, former_owner: None, former_disk, while_away };
            let numbers = vec!["alpha".to_owned(), "delta".to_owned()];
            let added = [("delta".to_owned(), added)].into();
            let replicas = Replicas { numbers, added, ..Replicas::default() };
            state.replicas.insert("r0".to_owned(), replicas);
            assert_eq!(of(&state, "alpha", 2).specs[0].replicas[1].node, peer);
            assert_eq!(of(&state, "delta", 3).specs[0].replicas[1].node, "delta");
        }
    }

    #[test]
    fn the_data_uses_those_of_the_chosen_links_that_a_node_has() {
        let mut state = state();
        state.members.get_mut("alpha").unwrap().links = vec!["b:1".to_owned(), "c:1".to_owned()];
        for (level, chosen, alpha) in [
            (5, "2", "10.0.0.2:7789"),
            (6, "2", "b:7789"),
            (6, "3 1", "10.0.0.2:7789 c:7789"),
            (6, "2,3,4", "b:7789 c:7789"),
        ] {
            state.level = level;
            Arc::make_mut(&mut state.cib).properties.set("volume-links", chosen);
            let replicas = of(&state, "alpha", 2).specs.remove(0).replicas;
            let words = |r: &ReplicaSpec| Vec::from_iter(r.addresses().cloned()).join(" ");
            assert_eq!(Vec::from_iter(replicas.iter().map(words)), [alpha, "10.0.0.3:7789"]);
        }
    }

    #[test]
    fn encryption_is_required_when_all_members_can_do_it() {
        let mut state = state();
        let certificate = Certificate { fingerprint: "aa".to_owned(), signs: false };
        state.apply(Command::Certificate { node: "delta".to_owned(), raft_id: 3, certificate });
        let members = |state: &State| of(state, "alpha", 2).members.unwrap();
        assert_eq!(Vec::from_iter(members(&state).certificates.values()), ["", "aa"]);
        assert_eq!(members(&state).encryption, Encryption::Preferred);
        state.level = LEVEL_OF_SESSIONS;
        assert_eq!(members(&state).encryption, Encryption::Required);
        Arc::make_mut(&mut state.cib).properties.set("encrypt-volumes", "false");
        assert_eq!(members(&state).encryption, Encryption::Off);
    }
}
