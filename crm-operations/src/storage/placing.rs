//! Turns a wish for replicas into disks in a pool, or into a refusal that names each node.

use crate::named;
use crm_core::cib::{Cib, Pool, Replica, Volume, pool_of};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::StatusReply;
use crm_core::storage::Purpose;
use crm_core::store::State;
use crm_policy::replicas::{Placement, Reason, Wish, needed, place, usage};
use std::collections::BTreeMap;

/// New replicas of a volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Placed {
    /// The name of their pool.
    pub pool: String,
    /// Their disks.
    pub replicas: Vec<Replica>,
    /// All of them read as zeroes when they are new.
    pub thin: bool,
    /// Why each other node was not taken.
    pub left_out: BTreeMap<String, Reason>,
}

/// What a person has asked for.
#[derive(Debug, Clone, Default)]
pub struct Request<'a> {
    /// The number of new replicas.
    pub count: usize,
    /// The pool; `None` = that of the volume, the only one, or the one called `default`.
    pub pool: Option<&'a str>,
    /// Only these nodes, if there are any.
    pub nodes: Vec<String>,
    /// The node whose replica the new one takes the place of.
    pub leaving: Option<&'a str>,
    /// The nodes that are ruled out, with the reason.
    pub barred: BTreeMap<String, String>,
}

fn choose_pool<'a>(cib: &'a Cib, volume: &Volume, name: Option<&str>) -> Result<&'a Pool, Refusal> {
    if let Some(name) = name {
        return named::pool(cib, name);
    }
    let own = volume.replicas.iter().find_map(|r| pool_of(&cib.pools, &r.node, &r.disk));
    let only = cib.pools.first().filter(|_| cib.pools.len() == 1);
    own.map(|(pool, _)| pool).or(only).or_else(|| cib.pool("default")).ok_or_else(|| {
        let names = Vec::from_iter(cib.pools.iter().map(|pool| pool.name.as_str())).join(", ");
        if names.is_empty() {
            return Refusal::new(Code::NotFound, "there is no pool to take the disks from")
                .remedy("make one with `crm pool create`, or name a disk on each node");
        }
        Refusal::new(Code::Invalid, format!("there are several pools: {names}"))
            .remedy("choose one with --pool")
    })
}

/// Chooses the disks for more replicas of a volume, which may be new and have none yet.
///
/// # Errors
/// Too few nodes are fit.
pub fn replicas(
    status: &StatusReply,
    volume: &Volume,
    ask: Request<'_>,
) -> Result<Placed, Refusal> {
    let (state, Request { count, pool, nodes, leaving, mut barred }) = (&status.state, ask);
    let pool = choose_pool(&state.cib, volume, pool)?;
    nodes.iter().try_for_each(|node| named::node(&state.cib, node))?;
    for node in pool.sites.keys() {
        let why = if Some(node.as_str()) == leaving {
            "the replica leaves it"
        } else if !nodes.is_empty() && !nodes.contains(node) {
            "it was not asked for"
        } else if !status.nodes.get(node).is_some_and(|line| line.online) {
            "it is not online"
        } else {
            continue;
        };
        barred.insert(node.clone(), why.to_owned());
    }
    let present = volume.replicas.iter().map(|replica| replica.node.as_str());
    let staying = &Vec::from_iter(present.filter(|node| Some(*node) != leaving));
    let (size_bytes, options) = (volume.size_bytes, &volume.options);
    let wish = Wish { pool, size_bytes, options, count, staying, barred: &barred };
    let Placement { nodes, left_out } = place(state, &wish);
    if nodes.len() < count {
        return Err(too_few(&volume.name, &wish, &nodes, &left_out));
    }
    let sites = Vec::from_iter(nodes.iter().filter_map(|node| pool.sites.get_key_value(node)));
    let replicas = sites.iter().map(|(node, site)| Replica {
        node: (*node).clone(),
        disk: site.new_disk(node, &volume.name, [volume.day0, state.version]),
    });
    let thin = sites.iter().all(|(_, site)| site.kind.is_thin());
    Ok(Placed { pool: pool.name.clone(), replicas: replicas.collect(), thin, left_out })
}

fn too_few(
    name: &str,
    wish: &Wish<'_>,
    fit: &[String],
    others: &BTreeMap<String, Reason>,
) -> Refusal {
    let (count, pool) = (wish.count, &wish.pool.name);
    let needs = if count == 1 { "a node".to_owned() } else { format!("{count} nodes") };
    let found = if fit.is_empty() { "none".to_owned() } else { format!("only {}", fit.join(", ")) };
    let mut lines =
        vec![format!("{name} needs {needs} in the pool {pool}, and {found} can take it:")];
    lines.extend(others.iter().map(|(node, reason)| format!("  {node}: {reason}")));
    let shares = others.values().any(|reason| matches!(reason, Reason::SameDomain(_)));
    let remedy = match shares {
        true => "add a node in another failure domain, or give the volume the option spread=none",
        false => "mend one of these, or ask for less; `crm pool list` shows the room",
    };
    Refusal::new(Code::NoPlace, lines.join("\n")).about(name).remedy(remedy)
}

/// Returns why a node cannot use the pool in which a replica has its disk.
pub(crate) fn pool_problem(state: &State, Replica { node, disk }: &Replica) -> Option<String> {
    let (pool, _) = pool_of(&state.cib.pools, node, disk)?;
    state.pool_report(&pool.name, node)?.problem
}

/// Refuses a configuration whose new or larger disks do not fit into their pools.
pub(crate) fn room(state: &State, cib: &Cib) -> Result<(), Refusal> {
    let mut more = BTreeMap::new();
    for volume in cib.volumes.iter().filter(|_| !cib.pools.is_empty()) {
        for Replica { node, disk } in &volume.replicas {
            if disk.starts_with('@') {
                let why = format!("volume `{}`: `{disk}` on {node} has no path", volume.name);
                return Err(Refusal::new(Code::Invalid, why).remedy("send it with `crm apply`"));
            }
            let Some((pool, site)) = pool_of(&cib.pools, node, disk) else { continue };
            if state.storage.disk(node, disk).is_some_and(|d| d.purpose == Purpose::Snapshot) {
                let why = format!("volume `{}`: {disk} on {node} is a snapshot", volume.name);
                let remedy = "`crm undo VERSION` brings a deleted volume back with its newest data; or use `crm snapshot clone`; `@POOL` in its place gives a blank disk";
                return Err(Refusal::new(Code::Invalid, why).remedy(remedy));
            }
            // A rollback must not wait for a dead node or pool, which makes its disk when it
            // returns. A resize must: the volume grows only when all its disks have.
            let replaced = state.cib.volume(&volume.name).is_some_and(|v| v.day0 != volume.day0);
            if replaced && state.pool_report(&pool.name, node).is_none_or(|it| it.problem.is_some())
            {
                continue;
            }
            let known = state.storage.disk(node, disk).filter(|d| d.purpose != Purpose::Doomed);
            let has = known.map_or(0, |disk| needed(disk.size_bytes));
            // A pool that is new has no report yet. Its node says so if the disk does not fit.
            if needed(volume.size_bytes) > has && state.cib.site(&pool.name, node) == Some(site) {
                let (bytes, _) = more.entry((&pool.name, node, site)).or_insert((0, &volume.name));
                *bytes = (needed(volume.size_bytes) - has).saturating_add(*bytes);
            }
        }
    }
    more.into_iter().try_for_each(|((pool, node, site), (bytes, name))| {
        usage(state, pool, node, site).and_then(|usage| usage.takes(site, bytes)).map_err(|why| {
            let why = format!("nothing was changed: {node} cannot take {name}: {why}");
            let remedy = format!("crm pool status {pool}");
            Refusal::new(Code::NoPlace, why).about(name).about(node).remedy(remedy)
        })
    })
}
