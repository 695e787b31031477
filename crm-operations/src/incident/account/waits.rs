//! Counts the lapses that the nodes have measured as outages of an incident.

use super::{Account, KEPT, Known, is_stall};
use crate::incident::faults::{Kind, primary, unanswered};
use crate::incident::lapses::{Lapse, What};
use crm_core::incident::{Interruption, Outage};
use crm_core::report::StatusReply;
use std::collections::BTreeMap;

/// An incident waits this long for the end of a lapse. By then other signs tell of the fault.
const AWAITED_MS: u64 = 15_000;
/// A busy node sees this much later that a replica was given up, which has ended a wait.
const SEEN_MS: u64 = 4_000;
/// The status shows a failed write for at most this long.
const SHOWN_MS: u64 = 15_000;

fn overlaps(outage: &Outage, from_ms: u64, until_ms: u64) -> bool {
    outage.from_ms <= until_ms && outage.until_ms.is_none_or(|ms| from_ms <= ms)
}

impl Account {
    /// Takes the lapses that have not ended before this incident.
    pub(in crate::incident) fn note_lapses(
        &mut self,
        lapses: Vec<(String, Lapse)>,
        reply: &StatusReply,
    ) {
        let symptom = self.faults.first().is_some_and(|fault| fault.kind == Kind::Symptom);
        let began_ms = self.began_ms().saturating_sub(if symptom { SEEN_MS } else { 0 });
        for told in lapses {
            let (node, lapse) = &told;
            let Some(until_ms) = lapse.until_ms else {
                if reply.now_ms.abs_diff(lapse.from_ms) < AWAITED_MS {
                    self.news_ms = reply.now_ms;
                }
                continue;
            };
            if until_ms < began_ms || self.lapses.len() >= KEPT || self.lapses.contains(&told) {
                continue;
            }
            self.add_new(Vec::from_iter(lapse.fault(node)), reply);
            let volumes = reply.state.cib.volumes.iter().map(|volume| &volume.name);
            let held = volumes.filter(|name| match &lapse.what {
                What::Waited { volume } => volume == *name,
                what => *what == What::Blockd,
            });
            // What a former primary has held back, no client has waited for.
            for volume in held.filter(|volume| primary(reply, volume) == Some(node)) {
                self.wait(volume, node, lapse.from_ms, until_ms);
            }
            self.lapses.insert(told);
        }
    }

    fn wait(&mut self, volume: &str, node: &String, from_ms: u64, until_ms: u64) {
        let left = |o: &Outage| {
            let moved = !o.after.is_empty() && !o.after.contains(node);
            moved && o.before.contains(node) && overlaps(o, from_ms, until_ms)
        };
        if self.outages.iter().any(left) {
            return;
        }
        let same = |wait: &&mut Outage| wait.name == volume && overlaps(wait, from_ms, until_ms);
        let until_ms = Some(until_ms);
        if let Some(wait) = self.waits.iter_mut().find(same) {
            (wait.from_ms, wait.until_ms) =
                (wait.from_ms.min(from_ms), wait.until_ms.max(until_ms));
        } else if self.waits.len() < KEPT {
            let (name, how) = (volume.to_owned(), Interruption::Stalled);
            let (before, after) = (Vec::new(), Vec::new());
            self.waits.push(Outage { name, how, from_ms, until_ms, before, after });
        }
    }

    /// Adds an outage for each service that has stayed on nodes which were all paused.
    pub(in crate::incident) fn note_pauses(&mut self, services: &BTreeMap<String, Known>) {
        let pauses = self.lapses.iter().filter(|(_, lapse)| lapse.what == What::Machine);
        let pauses = Vec::from_iter(pauses);
        if pauses.is_empty() {
            return;
        }
        for (name, known) in services {
            let pause = |node: &String| pauses.iter().rfind(|(paused, _)| paused == node);
            let each: Option<Vec<_>> = known.last.nodes.iter().map(pause).collect();
            let each = each.unwrap_or_default();
            let from_ms = each.iter().map(|(_, lapse)| lapse.from_ms).max();
            let until_ms = each.iter().filter_map(|(_, lapse)| lapse.until_ms).min();
            let Some((from_ms, end_ms)) = from_ms.zip(until_ms) else { continue };
            let same = |o: &Outage| o.name == *name && !is_stall(o) && overlaps(o, from_ms, end_ms);
            let stayed = known.last.started_ms <= from_ms && from_ms < end_ms;
            if stayed && !self.outages.iter().any(same) && self.outages.len() < KEPT {
                let (name, how) = (name.clone(), Interruption::Down);
                let (before, after) = (known.last.nodes.clone(), Vec::new());
                self.outages.push(Outage { name, how, from_ms, until_ms, before, after });
            }
        }
    }

    /// Names the replicas that were given up after a wait, while their nodes answered.
    pub(in crate::incident) fn note_unanswered(
        &mut self,
        dropped: &BTreeMap<(String, String), u64>,
        reply: &StatusReply,
    ) {
        let mut faults = Vec::new();
        for (replica, when_ms) in dropped {
            let (volume, node) = replica;
            let explained = self.faults.iter().any(|fault| {
                let topic = fault.topic.strip_prefix("volume:");
                fault.node.as_ref() == Some(node)
                    || (fault.kind == Kind::Damage && topic == Some(volume))
            });
            let around = (when_ms.saturating_sub(SEEN_MS), *when_ms);
            let waits = self.waits.iter().filter(|wait| wait.name == *volume && !explained);
            let waits = waits.filter(|wait| overlaps(wait, around.0, around.1));
            faults.extend(waits.filter_map(|wait| unanswered(reply, replica, wait.from_ms)));
        }
        self.add_new(faults, reply);
    }

    /// Returns the nodes and times of the failed writes of a volume.
    fn failures<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (&'a String, u64, u64)> {
        self.lapses.iter().filter_map(move |(node, lapse)| match &lapse.what {
            What::Failed { volume } if volume == name => {
                Some((node, lapse.from_ms, lapse.until_ms?))
            }
            _ => None,
        })
    }

    /// Returns the true times of a stall that the status has shown until now, if writes have
    /// failed in it. A file system refuses writes after such a failure until it is mounted again.
    pub(super) fn failed(&self, stall: &Outage, now_ms: u64) -> Option<(u64, u64)> {
        let last = self.failures(&stall.name).max_by_key(|(_, _, until_ms)| *until_ms);
        let (node, from_ms, until_ms) = last.filter(|last| now_ms.abs_diff(last.2) < SHOWN_MS)?;
        let restarts = self.outages.iter().filter(|outage| outage.before.contains(node));
        let ends = restarts.map(|outage| outage.until_ms.unwrap_or(now_ms));
        Some((from_ms.min(stall.from_ms), ends.fold(until_ms, u64::max)))
    }

    /// Returns all outages. A wait that was measured replaces its estimate.
    pub(super) fn all_outages(&self) -> Vec<Outage> {
        let measured = |outage: &Outage| {
            let Some(until_ms) = outage.until_ms.filter(|_| is_stall(outage)) else { return false };
            let same = |w: &Outage| w.name == outage.name && overlaps(w, outage.from_ms, until_ms);
            self.waits.iter().any(same) && self.failures(&outage.name).next().is_none()
        };
        self.outages.iter().filter(|outage| !measured(outage)).chain(&self.waits).cloned().collect()
    }
}
