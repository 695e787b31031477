//! Brings a deleted volume back with its newest data.
//!
//! A deletion removes the metadata, so the disks no longer say which of them is up to date. The log
//! remembers that, and each node remembers a fingerprint of its disk. A disk that had every
//! write and is untouched becomes the source. Without one, `source.rs` guards the other disks.

use super::source::{
    earlier, is_away, is_plain, is_unmade, is_whole, keep_data, may_hold, untouched,
};
use super::{Consent, Inspect, unknown};
use crate::barred::rank_as_source;
use crate::status::replicas::on_no_member;
use crm_core::cib::{Cib, Replica, Volume};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::replicas::report;
use crm_core::report::{FoundReplica, NoReport};
use crm_core::storage::Purpose;
use crm_core::store::{Command, Decision, Retired, State};
use std::collections::BTreeSet;

/// How a deleted volume comes back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restored {
    /// The node whose data all others get.
    pub source: String,
    /// The nodes whose disk is untouched.
    pub untouched: Vec<String>,
    /// The others whose disk is in a pool, and so certainly that of the volume. It was missing at
    /// the deletion.
    pub unreleased: Vec<String>,
}

/// Returns whether a node that is online has yet to release its disk of a deleted volume.
#[must_use]
pub fn is_being_released(state: &State, old: &Volume) -> bool {
    let holds = |node: &String| !is_away(state, node) && report(state, &old.name, node).is_some();
    old.replicas.iter().any(|replica| holds(&replica.node))
}

/// Refuses the name of a deleted volume that is still in use. Its requests would fail.
pub(super) fn is_closed(state: &State, name: &str) -> Result<(), Refusal> {
    let uses = |node: &&String| {
        !is_away(state, node) && report(state, name, node).is_some_and(|said| said.primary)
    };
    state.status.nodes.keys().find(uses).map_or(Ok(()), |node| {
        let why =
            format!("nothing was changed: the deleted volume {name} is still in use on {node}");
        let remedy = "try again when its device is no longer mounted or open there";
        Err(Refusal::new(Code::Unavailable, why).about(name).about(node).remedy(remedy))
    })
}

/// Looks whether a volume can come back with the data that it had when it was deleted. `cib` has
/// the resources that it is to have then.
///
/// # Errors
/// A node is away or silent, or no disk with all of the data is untouched.
pub fn check(
    state: &State,
    cib: &Cib,
    new: &Volume,
    inspect: Inspect<'_>,
) -> Result<Restored, Refusal> {
    let name = &new.name;
    let no = |code, why: String| {
        Refusal::new(code, format!("the deleted volume {name} cannot be restored: {why}"))
            .about(name)
    };
    let Some(Retired { volume: old, complete, was_split, .. }) = earlier(state, new) else {
        return Err(no(Code::DataLoss, "it is not known which disk has its data".to_owned()));
    };
    is_closed(state, name)?;
    // It would wait for that node, and by then a path may lead to another disk than is seen now.
    let had_plain = new.replicas.iter().any(|r| old.replicas.contains(r) && is_plain(state, r));
    if let Some(node) = on_no_member(state, new).filter(|_| had_plain) {
        let remedy = format!("let {node} join first, or apply a file without its replica");
        return Err(no(Code::Unavailable, format!("{node} is no member")).remedy(remedy));
    }
    let mut complete = complete.clone();
    let mut untouched = Vec::new();
    let mut unreleased = Vec::new();
    let mut remedy = String::new();
    for replica in new.replicas.iter().filter(|replica| old.replicas.contains(replica)) {
        let node = &replica.node;
        let later = |why: String, when: &str| {
            let otherwise = if complete.iter().all(|other| other == node) {
                "only it has all of the data"
            } else {
                "if it is lost, apply a file without its replica"
            };
            let remedy = format!("try again when {node} {when}; {otherwise}");
            Err(no(Code::Unavailable, why).remedy(remedy))
        };
        if may_hold(state, old, node) {
            let when = match is_away(state, node) {
                true => "is online",
                false => "has done so, or see the log of crmd there",
            };
            return later(format!("{node} may not have released its disk yet"), when);
        }
        if state.storage.disk(node, &replica.disk).is_some_and(|d| d.purpose == Purpose::Doomed) {
            continue;
        }
        let disk = match inspect(replica) {
            Ok(disk) => disk,
            Err(NoReport::Silent(why)) if old.day0 == new.day0 => {
                return later(why, "runs crmd and crm-blockd");
            }
            // The path of a disk in a pool never leads to another one, so it is taken later.
            Err(_) => {
                unreleased.extend(state.storage.disk(node, &replica.disk).map(|_| node.clone()));
                continue;
            }
        };
        // The record may name a stopped replica that has got a blank disk.
        if disk.lacks_data {
            complete.remove(node);
        }
        let is_own = |found: &FoundReplica| (found.day0, &found.node) == (old.day0, node);
        if disk.untouched == Some(old.day0) {
            untouched.push(node.clone());
        } else if disk.replica.as_ref().is_some_and(is_own) && !is_plain(state, replica) {
            unreleased.push(node.clone());
        } else if disk.replica.as_ref().is_some_and(is_own) && complete.contains(node) {
            remedy = recover_or_force(replica);
        }
    }
    let whole = |node: &&String| complete.contains(*node) && !new.far.contains(*node);
    // The others wait until the source starts. After a split brain their data may differ, so the
    // order in the definition decides alone.
    let rank = |node: &&String| (!was_split).then(|| rank_as_source(state, cib, name, node));
    let best = untouched.iter().filter(whole).min_by_key(rank);
    let Some(source) = best.cloned() else {
        let why = "no disk with all of its data is unchanged".to_owned();
        return Err(no(Code::DataLoss, why).remedy(remedy));
    };
    Ok(Restored { source, untouched, unreleased })
}

/// Returns the advice for a disk that was not released, and so still has its metadata.
fn recover_or_force(Replica { node, disk }: &Replica) -> String {
    format!(
        "if its disk is only damaged: crm volume recover {node}:{disk}; --force takes the change back without the volume"
    )
}

fn only_older_disks(name: &str, complete: &BTreeSet<String>) -> Refusal {
    let nodes = Vec::from_iter(complete.iter().map(String::as_str)).join(" or ");
    let why = format!(
        "nothing was changed: the newest data of the deleted volume {name} is on {nodes}, and this definition has only disks with older data, or with half a copy: see `crm snapshot list`"
    );
    let remedy = format!("keep the replica on {nodes}; --force goes on without the newest data");
    Refusal::new(Code::DataLoss, why).about(name).remedy(remedy)
}

fn newest_is_gone(name: &str, Replica { node, disk }: &Replica) -> Refusal {
    let why = format!(
        "nothing was changed: the newest data of the deleted volume {name} was in {disk}, which the pool on {node} no longer has"
    );
    let remedy = "bring that disk back; --force goes on with another one, which may lack writes";
    Refusal::new(Code::DataLoss, why).about(name).about(node).remedy(remedy)
}

/// Refuses to guess the source of a volume whose deletion the log no longer has.
fn is_not_forgotten(state: &State, new: &Volume, inspect: Inspect<'_>) -> Result<(), Refusal> {
    let name = &new.name;
    let Some(first) = new.near().next().filter(|_| state.forgotten.contains(&new.day0)) else {
        return Ok(());
    };
    let mut others = new.replicas.iter().filter(|r| *r != first && is_plain(state, r));
    if others.all(|other| matches!(inspect(other), Err(NoReport::Unreadable(_)))) {
        return Ok(());
    }
    let why = format!(
        "nothing was changed: it is no longer known which disk has the newest data of the deleted volume {name}"
    );
    let remedy = format!(
        "look at them, and list that one first; --force copies the one on {} to the others",
        first.node
    );
    Err(Refusal::new(Code::DataLoss, why).about(name).remedy(remedy))
}

/// Refuses to overwrite a disk that may have writes which the volume has gone on without.
fn keep_ahead(state: &State, new: &Volume, replica: &Replica) -> Result<(), Refusal> {
    let name = &new.name;
    let Replica { node, disk } = replica;
    let old = earlier(state, new).filter(|old| old.volume.replicas.contains(replica));
    if old.is_some_and(|old| old.was_split) {
        let why = format!(
            "nothing was changed: {name} may have had a split brain, and the changes on {node} would be lost"
        );
        let remedy = "apply a file with only the replica that you choose; --force gives them up";
        return Err(Refusal::new(Code::DataLoss, why).about(name).about(node).remedy(remedy));
    }
    let was_equal = old.is_some_and(|old| old.complete.contains(node));
    if was_equal || !state.storage.disk(node, disk).is_some_and(|d| d.ahead && d.is_kept()) {
        return Ok(());
    }
    let why = format!("nothing was changed: {disk} on {node} may have data that {name} lacks");
    let remedy = format!(
        "apply a file without that replica, and save the disk with `crm pool recover {node}:{disk}`; --force overwrites it"
    );
    Err(Refusal::new(Code::DataLoss, why).about(name).about(node).remedy(remedy))
}

/// Returns the decisions that restore a volume; none for a volume that starts anew.
pub(super) fn decisions(
    state: &State,
    cib: &Cib,
    new: &Volume,
    consent: &mut Consent,
    inspect: Inspect<'_>,
) -> Result<Vec<Command>, Refusal> {
    let all = consent.decide(|force| choose(state, cib, new, force, inspect))?;
    let chosen = all.iter().find_map(|command| match command {
        Command::DecideReplica { node, decision: Decision::Source, .. } => Some(node),
        _ => None,
    });
    let source = chosen.or_else(|| new.near().next().map(|first| &first.node));
    for copy in new.replicas.iter().filter(|replica| Some(&replica.node) != source) {
        consent.check(|| keep_ahead(state, new, copy));
    }
    let sources = new.near().filter(|replica| chosen.is_none_or(|node| replica.node == *node));
    let sources = Vec::from_iter(sources.take(if new.assume_clean { usize::MAX } else { 1 }));
    for source in &sources {
        consent.check(|| {
            keep_data(state, new, source, inspect)?;
            unknown::keep_raw_data(state, new, source, inspect)
        });
    }
    let checks = checks_on_the_nodes(state, new, (&sources, &all), inspect);
    Ok([all, unknown::decisions(state, new, &sources, inspect), checks].concat())
}

/// Returns the decisions that have each node look at its untouched disk again. It may open the disk
/// much later, and by then a plain path may lead to another one. That one would be overwritten if
/// it is among the `decided`, and would overwrite the others if it is one of the `sources`.
fn checks_on_the_nodes(
    state: &State,
    new: &Volume,
    (sources, decided): (&[&Replica], &[Command]),
    inspect: Inspect<'_>,
) -> Vec<Command> {
    let decide = |own: &Replica, decision| Command::DecideReplica {
        volume: new.name.clone(),
        node: own.node.clone(),
        decision,
    };
    let matters = |own: &&Replica| {
        decided.contains(&decide(own, Decision::Take))
            || sources.contains(own) && new.replicas.len() > 1
    };
    let plain = new.replicas.iter().filter(|own| state.has_ids() && is_plain(state, own));
    let unchanged = |own: &&Replica| inspect(own).is_ok_and(|disk| disk.untouched.is_some());
    plain.filter(matters).filter(unchanged).map(|own| decide(own, Decision::Untouched)).collect()
}

fn choose(
    state: &State,
    cib: &Cib,
    new: &Volume,
    force: bool,
    inspect: Inspect<'_>,
) -> Result<Vec<Command>, Refusal> {
    let decide =
        |node, decision| Command::DecideReplica { volume: new.name.clone(), node, decision };
    let Some(deleted @ Retired { volume: old, complete, .. }) = earlier(state, new) else {
        if !force {
            is_not_forgotten(state, new, inspect)?;
        }
        // No node had accepted it. After a rollback, only its first disks have the data.
        let known =
            |r: &&Replica| new.assume_clean && state.storage.disk(&r.node, &r.disk).is_some();
        let source = new.near().find(known);
        return Ok(Vec::from_iter(source.map(|r| decide(r.node.clone(), Decision::Source))));
    };
    match check(state, cib, new, inspect) {
        Ok(Restored { source, untouched, unreleased }) => {
            let taken = untouched.into_iter().chain(unreleased);
            let taken = taken.map(|node| decide(node, Decision::Take));
            Ok(std::iter::once(decide(source, Decision::Source)).chain(taken).collect())
        }
        // A file without `day0` means that volume too. Only `--force` makes it another one.
        Err(no) if no.code == Code::Unavailable && (old.day0 == new.day0 || !force) => Err(no),
        // No disk is taken without a person, and no data is given up for a disk that has changed.
        // But if a person takes one, an older disk must not be the source.
        Err(_) => {
            let newest = |r: &&Replica| old.replicas.contains(r) && complete.contains(&r.node);
            let mut usable = Vec::from_iter(new.near());
            usable.retain(|r| !inspect(r).is_ok_and(|disk| disk.lacks_data));
            let (unmade, made): (Vec<_>, Vec<_>) =
                usable.iter().copied().partition(|r| is_unmade(state, r, inspect));
            // If all disks are gone, the volume starts anew.
            if !made.is_empty() {
                usable = made;
            }
            let whole = new.near().find(|r| is_whole(deleted, r, inspect));
            let source = whole.or_else(|| usable.iter().copied().find(newest));
            if source.is_none() && !complete.is_empty() && !force {
                return Err(match unmade.into_iter().find(newest) {
                    Some(lost) => newest_is_gone(&new.name, lost),
                    None => only_older_disks(&new.name, complete),
                });
            }
            // Older data is better than none.
            let is_its =
                |r: &&Replica| old.replicas.contains(r) && untouched(r, inspect) == Some(old.day0);
            let other = usable.first().copied().filter(|r| new.near().next() != Some(r));
            // Disks that all lack data are not equal.
            let any = || new.near().min_by_key(|r| !newest(r)).filter(|_| usable.is_empty());
            let instead = usable.iter().copied().find(is_its).or(other).or_else(any);
            let source =
                source.or(instead).filter(|r| new.assume_clean || new.near().next() != Some(r));
            Ok(Vec::from_iter(source.map(|r| decide(r.node.clone(), Decision::Source))))
        }
    }
}
