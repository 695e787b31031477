//! Membership in the simulated cluster: who leads, who has a quorum, and who is heard.

use super::{DATA_DEAD_MS, Happening, World};
use crate::cluster::Port;
use crm_controller::{Event, Leadership, Peer};
use crm_quorum::takeover::Service;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A node counts as dead after this many milliseconds without heartbeats.
const DEAD_MS: u64 = 1_000;
/// Duration of an election in milliseconds.
const ELECTION_MS: u64 = 350;

impl World {
    fn component(&self, node: &str) -> Vec<String> {
        let all = self.machines.keys();
        all.filter(|n| self.runs(n) && self.linked(node, n)).cloned().collect()
    }

    pub(super) fn quorate(&self, node: &str) -> bool {
        let Some(leader) = &self.leader else { return false };
        self.runs(node)
            && self.linked(leader, node)
            && self.component(leader).len() * 2 > self.machines.len()
            && self.now_ms >= self.leader_since + ELECTION_MS
    }

    fn has_majority(&self, node: &str) -> bool {
        self.runs(node) && self.component(node).len() * 2 > self.machines.len()
    }

    /// Makes a follower the leader, without the pause of an election.
    pub(super) fn hand_over(&mut self, to: &str) {
        if self.quorate(to) && self.has_majority(to) {
            self.leader = Some(to.to_owned());
            self.term += 1;
            self.at(self.now_ms, Happening::Look);
        }
    }

    /// Tells every daemon what has changed in the membership.
    pub(super) fn look(&mut self) {
        if !self.leader.as_ref().is_some_and(|leader| self.has_majority(leader)) {
            // A witness would hand the lead over to a node at once.
            let next = self.nodes().into_iter().find(|n| self.has_majority(n));
            if next.is_some() {
                self.term += 1;
                self.leader_since = self.now_ms;
                self.at(self.now_ms + ELECTION_MS, Happening::Look);
            }
            self.leader = next;
        }
        let nodes: Vec<String> = self.machines.keys().cloned().collect();
        for node in &nodes {
            let quorate = self.quorate(node);
            let leader = self.leader.clone().filter(|_| quorate);
            let me_leader = leader.as_ref() == Some(node);
            let two = self.machines.len() == 2;
            let Some(machine) = self.machines.get_mut(node) else { continue };
            machine.current |= quorate;
            let since_boot = machine.current;
            let service = match quorate {
                true => Service::Full,
                false if two && since_boot => Service::Hold,
                false => Service::Denied,
            };
            let leadership = Leadership {
                leader,
                term: self.term,
                quorate,
                me_leader,
                voters: self.machines.keys().cloned().collect(),
                stale: false,
                service,
                since_boot,
            };
            if quorate {
                let state = Arc::new(self.state.clone());
                self.event(node, Event::State(state));
            }
            self.event(node, Event::Leadership(leadership));
            self.show_peers(node, &nodes);
            if self.machines.get(node).is_some_and(|m| m.away != self.away(node)) {
                self.report_volume(node);
            }
        }
    }

    fn show_peers(&mut self, node: &str, nodes: &[String]) {
        let (mut peers, mut data) = (BTreeMap::new(), BTreeSet::new());
        for other in nodes.iter().filter(|n| *n != node) {
            let beats = self.machines.get(other).is_some_and(|m| m.heard_from <= self.now_ms);
            // A heartbeat counts only if its sender has heard the present run of the receiver.
            let pair = (node.to_owned(), other.clone());
            if self.net.carries(node, other, Port::Heartbeats) {
                self.introduced.insert(pair.clone());
            }
            let arrives =
                self.net.carries(other, node, Port::Heartbeats) && self.introduced.contains(&pair);
            let heard = arrives && self.runs(other) && beats;
            let silent = self.silence((node.to_owned(), other.clone()), heard);
            if silent > 0 && silent <= DEAD_MS {
                self.at(self.now_ms + DEAD_MS + 1 - silent, Happening::Look);
            }
            let session = self.machines.get(other).map_or(0, |m| m.announced);
            if heard {
                self.known_sessions.insert(pair.clone(), session);
            }
            let session = self.known_sessions.get(&pair).copied().unwrap_or_default();
            let alive = silent <= DEAD_MS && session > 0;
            peers.insert(other.clone(), Peer { alive, session });
            let connected = self.connected(node, other);
            let silent = self.silence((format!("{node}/data"), other.clone()), connected);
            if silent > 0 && silent <= DATA_DEAD_MS {
                self.at(self.now_ms + DATA_DEAD_MS + 1 - silent, Happening::Look);
            }
            if connected || (silent <= DATA_DEAD_MS && silent > 0) {
                data.insert(other.clone());
            }
        }
        self.event(node, Event::Peers(peers));
        self.event(node, Event::DataPeers(data));
    }

    fn silence(&mut self, key: (String, String), heard: bool) -> u64 {
        if heard {
            self.cut_since.remove(&key);
            return 0;
        }
        let now_ms = self.now_ms;
        let first = key.0.ends_with("/data");
        let since = self.cut_since.entry(key).or_insert(now_ms);
        if first { now_ms - *since } else { now_ms - *since + 1 }
    }
}
