//! Tests of the placement of replicas: failure domains, labels, room, and the reasons.
#![expect(clippy::unwrap_used, reason = "tests fail by panicking")]

use crm_core::cib::{Node, Pool, Site, VolumeOptions};
use crm_core::storage::{Made, PoolDisk, PoolReport, Purpose};
use crm_core::store::State;
use crm_policy::replicas::{DOMAIN, EVACUATED, Placement, Reason, Wish, needed, place, usage};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const GIB: u64 = 1 << 30;
const THICK: &str = "lvm:vg";
const THIN: &str = "lvm-thin:vg/thin";

/// Nodes with a pool of 100 GiB each.
struct Scene {
    state: State,
    pool: Pool,
    options: VolumeOptions,
    barred: BTreeMap<String, String>,
}

impl Scene {
    fn new(source: &str, nodes: &[&str]) -> Self {
        let sites = nodes.iter().map(|node| ((*node).to_owned(), Site::parse(source).unwrap()));
        let pool = Pool { name: "p".to_owned(), sites: sites.collect() };
        let (state, options, barred) = Default::default();
        let mut scene = Self { state, pool, options, barred };
        for name in nodes {
            let node = Node { name: (*name).to_owned(), ..Node::default() };
            Arc::make_mut(&mut scene.state.cib).nodes.push(node);
            scene.report(name, |_| {});
        }
        scene
    }

    fn report(&mut self, node: &str, change: impl FnOnce(&mut PoolReport)) {
        let mut report =
            PoolReport { total_bytes: 100 * GIB, free_bytes: 100 * GIB, ..PoolReport::default() };
        change(&mut report);
        let attrs = &mut self.state.status.nodes.entry(node.to_owned()).or_default().attrs;
        attrs.insert(PoolReport::attribute("p"), serde_json::to_string(&report).unwrap());
    }

    fn set(&mut self, node: &str, name: &str, value: &str) {
        Arc::make_mut(&mut self.state.cib).node_mut(node).unwrap().attributes.set(name, value);
    }

    fn option(&mut self, name: &str, value: &str) {
        self.options.0.insert(name.to_owned(), value.to_owned());
    }

    fn disk(&mut self, node: &str, gib: u64, purpose: Purpose, made: Made) {
        let (site, volume, size_bytes) = (self.pool.sites[node].clone(), String::new(), gib * GIB);
        let disks =
            Arc::make_mut(&mut self.state.storage).disks.entry(node.to_owned()).or_default();
        let disk = PoolDisk { made, ..PoolDisk::new(site, &volume, purpose, size_bytes) };
        disks.insert(disks.len().to_string(), disk);
    }

    fn place(&self, gib: u64, count: usize, staying: &[&str]) -> Placement {
        let Self { state, pool, options, barred } = self;
        place(state, &Wish { pool, size_bytes: gib * GIB, options, count, staying, barred })
    }

    fn room(&self, node: &str) -> u64 {
        usage(&self.state, "p", node, &self.pool.sites[node]).unwrap().room_bytes
    }
}

#[test]
fn each_node_that_is_left_out_has_its_reason() {
    let names = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l", "m"];
    let mut scene = Scene::new(THIN, &names);
    scene.option("labels", "ssd=true");
    names.iter().for_each(|node| scene.set(node, "ssd", "true"));
    scene.pool.sites.remove("b");
    scene.barred.insert("c".to_owned(), "it is not online".to_owned());
    scene.set("d", EVACUATED, "true");
    scene.set("e", "standby", "on");
    scene.set("f", "ssd", "false");
    scene.state.status.nodes.remove("g");
    scene.report("h", |report| report.problem = Some("lvs is missing".to_owned()));
    scene.report("i", |report| report.metadata_percent = Some(90));
    scene.disk("j", 995, Purpose::Replica, Made::No);
    ["a", "k"].iter().for_each(|node| scene.set(node, DOMAIN, "rack1"));
    scene.disk("l", 1, Purpose::Replica, Made::No);
    let Placement { nodes, left_out } = scene.place(10, 1, &["a"]);
    assert_eq!(nodes, ["m"]);
    let said = Vec::from_iter(left_out.iter().map(|(node, why)| format!("{node}: {why}")));
    assert!(said[9].starts_with("j: its pool has room for ") && said[9].contains("overcommit"));
    assert_eq!(
        [&said[..9], &said[10..]].concat(),
        [
            "a: it has a replica already",
            "b: the pool is not on it",
            "c: it is not online",
            "d: it has the attribute evacuated=true",
            "e: it is in standby",
            "f: it lacks the attribute ssd=true",
            "g: it has not reported the pool",
            "h: lvs is missing",
            "i: its pool is 90 % full",
            "k: it is in the failure domain of a",
            "l: others have more room",
        ]
    );
}

#[test]
fn a_volume_may_name_its_own_failure_domain_or_none() {
    let mut scene = Scene::new(THIN, &["a", "b", "c", "d"]);
    for (node, room) in [("a", "east"), ("b", "east"), ("c", "west")] {
        scene.set(node, DOMAIN, "rack1");
        scene.set(node, "room", room);
    }
    assert_eq!(scene.place(1, 4, &[]).nodes, ["a", "d"]);
    scene.option("spread", "room");
    let placed = scene.place(1, 4, &[]);
    assert_eq!(placed.nodes, ["a", "c"]);
    assert_eq!(placed.left_out["d"], Reason::Lacks("room".to_owned()));
    scene.option("spread", "none");
    assert_eq!(scene.place(1, 4, &[]).nodes.len(), 4);
}

#[test]
fn a_thick_pool_counts_a_disk_before_its_report_does() {
    let mut scene = Scene::new(THICK, &["a", "b", "c"]);
    scene.disk("a", 60, Purpose::Replica, Made::No);
    scene.disk("b", 60, Purpose::Kept(0), Made::For(60 * GIB));
    // Somebody else uses half of this group, and a disk has yet to grow.
    scene.report("c", |report| report.free_bytes = 50 * GIB - needed(10 * GIB));
    scene.disk("c", 30, Purpose::Replica, Made::For(10 * GIB));
    let left = 100 * GIB - needed(60 * GIB);
    assert_eq!(["a", "b", "c"].map(|n| scene.room(n)), [left, left, 50 * GIB - needed(30 * GIB)]);
    assert_eq!(scene.place(39, 3, &[]).nodes, ["a", "b"]);
    assert_eq!(scene.place(40, 3, &[]).nodes, [""; 0], "the metadata needs room, too");
}

#[test]
fn a_thin_pool_promises_a_multiple_of_its_size_and_snapshots_do_not_count() {
    let mut scene = Scene::new(THIN, &["a"]);
    scene.disk("a", 150, Purpose::Replica, Made::For(150 * GIB));
    scene.disk("a", 150, Purpose::Snapshot, Made::For(150 * GIB));
    assert_eq!(scene.room("a"), 1000 * GIB - needed(150 * GIB));
    Arc::make_mut(&mut scene.state.cib).properties.set("pool-overcommit", "2");
    assert_eq!(scene.room("a"), 200 * GIB - needed(150 * GIB));
    for (free, count) in [(11, 1), (10, 0)] {
        scene.report("a", |report| report.free_bytes = free * GIB);
        assert_eq!(scene.place(1, 1, &[]).nodes.len(), count, "{free} GiB are free");
    }
}

/// A node of a random cluster.
#[derive(Debug, Clone)]
struct Drawn {
    name: String,
    rack: Option<u8>,
    ssd: bool,
    taken_gib: u64,
    stays: bool,
}

fn cluster() -> impl Strategy<Value = Vec<Drawn>> {
    let (often, seldom) = (prop::bool::weighted(0.8), prop::bool::weighted(0.15));
    let node = (prop::option::weighted(0.8, 0..4_u8), often, 1..95_u64, seldom);
    prop::collection::vec(node, 1..10).prop_map(|all| {
        let drawn = |(at, (rack, ssd, taken_gib, stays))| Drawn {
            name: format!("n{at}"),
            rack,
            ssd,
            taken_gib,
            stays,
        };
        all.into_iter().enumerate().map(drawn).collect()
    })
}

fn scene_of(all: &[Drawn]) -> Scene {
    let mut scene = Scene::new(THICK, &Vec::from_iter(all.iter().map(|node| node.name.as_str())));
    scene.option("labels", "ssd=true");
    for node in all {
        node.rack.iter().for_each(|rack| scene.set(&node.name, DOMAIN, &rack.to_string()));
        scene.set(&node.name, "ssd", &node.ssd.to_string());
        scene.disk(&node.name, node.taken_gib, Purpose::Replica, Made::No);
    }
    scene
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_emptiest_fit_nodes_of_different_domains_are_chosen(
        all in cluster(), gib in 1..60_u64, count in 0..5_usize,
    ) {
        let staying = Vec::from_iter(all.iter().filter(|n| n.stays).map(|n| n.name.as_str()));
        let placed = scene_of(&all).place(gib, count, &staying);
        let (chosen, others): (Vec<_>, Vec<_>) =
            all.iter().partition(|node| placed.nodes.contains(&node.name));
        prop_assert!(placed.left_out.keys().eq(others.iter().map(|node| &node.name)));
        let domain = |n: &Drawn| n.rack.map_or_else(|| n.name.clone(), |rack| rack.to_string());
        let used = BTreeSet::from_iter(all.iter().filter(|node| node.stays).map(domain));
        let mut emptiest = BTreeMap::new();
        let fits = |node: &Drawn| {
            node.ssd
                && !used.contains(&domain(node))
                && needed(node.taken_gib * GIB) + needed(gib * GIB) <= 100 * GIB
        };
        for node in all.iter().filter(|node| fits(node)) {
            let least = emptiest.entry(domain(node)).or_insert(node.taken_gib);
            *least = node.taken_gib.min(*least);
        }
        prop_assert!(chosen.iter().all(|node| fits(node)));
        prop_assert_eq!(BTreeSet::from_iter(chosen.iter().map(|n| domain(n))).len(), chosen.len());
        let mut best = Vec::from_iter(emptiest.into_values());
        best.sort_unstable();
        best.truncate(count);
        let taken = |name: &String| all.iter().find(|n| n.name == *name).unwrap().taken_gib;
        prop_assert_eq!(Vec::from_iter(placed.nodes.iter().map(taken)), best);
    }

    #[test]
    fn the_order_of_the_nodes_changes_nothing(mut all in cluster(), count in 1..4_usize) {
        let placed = scene_of(&all).place(5, count, &[]);
        all.reverse();
        prop_assert_eq!(scene_of(&all).place(5, count, &[]), placed);
    }
}
