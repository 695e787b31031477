//! Turns a series of statuses into incidents (ADR-0043).
//!
//! An incident begins with a fault. It ends when every service that ran before runs again, and
//! nothing else has failed for a moment. What people ask for, such as a drain, is no fault.

mod account;
pub(crate) mod faults;
pub mod lapses;
#[cfg(test)]
mod tests;
pub mod text;

use crate::problem::serving::{self, Serving};
use crate::problem::{Code, Problem, Subject};
use crate::status::picture::Picture;
use crate::timeline;
use account::{Account, Known, TOGETHER_MS};
use crm_core::incident::{Incident, Moment};
use crm_core::report::{Change, ChangeKind, Mode, StatusReply};
use faults::{Fault, Kind, Signs};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// An incident ends after this time without news.
const QUIET_MS: u64 = 2_000;
/// An incident is set aside when the cluster has had nothing left to try for this long.
const GIVEN_UP_MS: u64 = 4_000;
/// A service that was down for this long before a fault is not its victim.
const RECENT_MS: u64 = 120_000;
/// A fault is noticed within this time, so its steps are no older than that.
const NOTICED_MS: u64 = 15_000;
/// How long a follower waits for the leader's account of an incident.
const DEFERENCE_MS: u64 = 5_000;
/// How long a daemon that has started waits for the others, before it says that all were down.
const ROLL_CALL_MS: u64 = 5_000;
/// How many incidents wait for the log at most.
const UNFILED_MAX: usize = 16;

/// What has to outlast a restart of the daemon.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Memory {
    services: BTreeMap<String, Known>,
    open: Option<Account>,
    /// The incidents that only wait for a repair of their services. New faults are not theirs.
    aside: Vec<Account>,
    /// The incidents that have ended, and that the log does not have yet.
    unfiled: Vec<Incident>,
}

/// Writes the incidents that one node sees.
#[derive(Debug, Default)]
pub struct Recorder {
    memory: Memory,
    /// When the last daemon on this node is last known to have run.
    stopped_ms: Option<u64>,
    /// Since when it waits for other nodes to be online, which may have run meanwhile.
    waits_since_ms: Option<u64>,
    /// `None` before the first status that can be trusted.
    signs: Option<Signs>,
    /// When each replica was first seen to be left out of its volume's writes.
    dropped: BTreeMap<(String, String), u64>,
    /// The latest changes, which may turn out to be steps of an incident.
    lately: Vec<Moment>,
    /// A lapse that began before this time belongs to an earlier incident, or to an earlier daemon.
    told_ms: u64,
}

impl Recorder {
    /// Goes on with the memory of a daemon that ran until `stopped_ms`.
    #[must_use]
    pub fn resume(memory: Memory, stopped_ms: Option<u64>) -> Self {
        Self { memory, stopped_ms, ..Self::default() }
    }

    /// Returns what has to be stored.
    #[must_use]
    pub const fn memory(&self) -> &Memory {
        &self.memory
    }

    /// Returns whether time alone may change something.
    #[must_use]
    pub const fn is_busy(&self) -> bool {
        let waits = self.signs.is_none() && self.waits_since_ms.is_some();
        waits || self.memory.open.is_some() || !self.memory.unfiled.is_empty()
    }

    /// Returns the incidents that the log does not have yet. The last one may be open.
    #[must_use]
    pub fn unstored(&self, me: &str) -> Vec<Incident> {
        let aside = self.memory.aside.iter().map(|account| account.incident(me, None));
        aside.chain(self.recent(me)).collect()
    }

    /// The same without those that wait for a repair, whose end is not worth waiting for.
    #[must_use]
    pub fn recent(&self, me: &str) -> Vec<Incident> {
        let open = self.memory.open.iter().map(|account| account.incident(me, None));
        self.memory.unfiled.iter().cloned().chain(open).collect()
    }

    /// Returns the incident that this node is to write to the log now.
    #[must_use]
    pub fn due(&self, reply: &StatusReply) -> Option<&Incident> {
        let first = self.memory.unfiled.first().filter(|_| reply.quorate)?;
        let waited = reply.now_ms.abs_diff(first.ended_ms?) >= QUIET_MS + DEFERENCE_MS;
        (reply.mode == Mode::Leader || waited).then_some(first)
    }

    /// Notes that the log has the incident of [`Self::due`].
    pub fn filed(&mut self) {
        self.memory.unfiled.drain(..self.memory.unfiled.len().min(1));
    }

    /// Takes a status, its problems, and the changes since the last one.
    pub fn look(&mut self, picture: &Picture<'_>, problems: &[Problem], changes: &[Change]) {
        let reply = picture.reply;
        self.note(changes, reply.now_ms);
        // A daemon that starts passes through old states, and one without a leader waits for one.
        let current = reply.nodes.get(&reply.me).is_some_and(|line| line.online);
        if reply.mode == Mode::Joining || reply.state.is_witness(&reply.me) {
            return;
        }
        if self.signs.is_none() && (!current || self.awaits_others(reply)) {
            return;
        }
        if self.signs.is_none() {
            self.told_ms = reply.now_ms;
        }
        let (faults, services) = (self.faults(picture, problems), serving::all(picture, problems));
        if !faults.is_empty() {
            self.memory.open.get_or_insert_default().add(faults, reply);
        }
        self.note_lapses(reply);
        if let Some(account) = &mut self.memory.open {
            account.note_steps(reply, &self.lately);
            account.note_services(&self.memory.services, &services, reply);
            account.note_stalls(stalls(reply, problems), reply.now_ms);
            account.note_dropped(&self.dropped);
            account.note_pauses(&self.memory.services);
            account.note_unanswered(&self.dropped, reply);
        }
        self.follow_repairs(reply, &services);
        self.close(picture);
        self.remember(services, reply.now_ms);
    }

    fn note(&mut self, changes: &[Change], now_ms: u64) {
        self.lately.retain(|moment| now_ms.abs_diff(moment.time_ms) < NOTICED_MS);
        let told = |change: &&Change| matches!(change.kind, ChangeKind::Node | ChangeKind::Cluster);
        for change in changes.iter().filter(told).filter(|change| change.name != "quorum") {
            let text = timeline::sentence(change);
            self.lately.extend(text.map(|text| Moment { time_ms: change.time_ms, text }));
        }
    }

    fn faults(&mut self, picture: &Picture<'_>, problems: &[Problem]) -> Vec<Fault> {
        let reply = picture.reply;
        let Some(signs) = &mut self.signs else {
            self.signs.insert(Signs::default()).update(picture, problems);
            return self.after_start(reply);
        };
        let before = signs.mirrors.clone();
        let faults = signs.update(picture, problems);
        self.dropped.retain(|_, when_ms| reply.now_ms.abs_diff(*when_ms) < NOTICED_MS);
        self.dropped.extend(before.difference(&signs.mirrors).map(|at| (at.clone(), reply.now_ms)));
        faults
    }

    fn note_lapses(&mut self, reply: &StatusReply) {
        if self.told_ms > reply.now_ms + TOGETHER_MS {
            // The clock was set back.
            self.told_ms = reply.now_ms;
        }
        let mut lapses = lapses::all(reply);
        lapses.retain(|(_, lapse)| (self.told_ms..=reply.now_ms).contains(&lapse.from_ms));
        let begins = lapses.iter().filter(|(_, lapse)| lapse.is_fault());
        let faults = Vec::from_iter(begins.filter_map(|(node, lapse)| lapse.fault(node)));
        if !faults.is_empty() {
            self.memory.open.get_or_insert_default().add_new(faults, reply);
        }
        if let Some(account) = &mut self.memory.open {
            account.note_lapses(lapses, reply);
        }
    }

    /// Returns whether it is too early to say that all nodes were down. One that went on without a
    /// quorum may be online a moment later than this one.
    fn awaits_others(&mut self, reply: &StatusReply) -> bool {
        self.blackout_ms(reply).is_some()
            && reply.nodes.values().any(|line| !line.online)
            && reply.now_ms.abs_diff(*self.waits_since_ms.get_or_insert(reply.now_ms))
                < ROLL_CALL_MS
    }

    /// Returns when this node stopped, if services ran then, and no online node has run since.
    fn blackout_ms(&self, reply: &StatusReply) -> Option<u64> {
        // A session is the time of a start.
        let restarted = |stopped_ms: &u64| {
            let alive = reply.nodes.iter().filter(|(_, line)| line.online);
            let mut sessions = alive.filter_map(|(name, _)| reply.state.status.nodes.get(name));
            sessions.all(|status| status.session >= *stopped_ms)
        };
        let ran = self.memory.services.values().any(|known| known.down_ms.is_none());
        self.stopped_ms.filter(|ms| ran && restarted(ms))
    }

    /// Returns the fault if all nodes were down.
    fn after_start(&mut self, reply: &StatusReply) -> Vec<Fault> {
        if let Some(account) = &mut self.memory.open {
            account.partial = true;
        }
        let Some(time_ms) = self.blackout_ms(reply) else {
            if self.memory.open.is_none() {
                // The others know what has happened meanwhile.
                self.memory.services.clear();
            }
            return Vec::new();
        };
        let text = "all nodes were down".to_owned();
        let evidence = format!(
            "{} ran until then, and crmd has started on every online node since; another node may have run longer",
            reply.me
        );
        let fault = Fault::new(time_ms, Kind::Blackout, "cluster".to_owned(), text);
        vec![Fault { evidence: Some(evidence), ..fault }]
    }

    fn follow_repairs(&mut self, reply: &StatusReply, services: &BTreeMap<String, Serving>) {
        let Memory { aside, unfiled, .. } = &mut self.memory;
        for account in &mut *aside {
            account.note_services(&BTreeMap::new(), services, reply);
        }
        for mut account in aside.extract_if(.., |account| account.is_over()) {
            account.note_data(reply);
            unfiled.push(account.incident(&reply.me, Some(account.last_ms())));
        }
    }

    fn close(&mut self, picture: &Picture<'_>) {
        let reply = picture.reply;
        let Some(account) = &mut self.memory.open else { return };
        account.note_data(reply);
        let recovers = reply.busy && !account.is_overtaken(reply);
        let settled = (reply.may_run() || reply.mode == Mode::Alone) && !recovers;
        if !settled || account.is_stalled() || !reply.plan.fences.is_empty() {
            account.news_ms = reply.now_ms;
        }
        let told_ms = self.told_ms.max(account.last_ms() + TOGETHER_MS);
        if !account.is_over() {
            let room = self.memory.aside.len() < UNFILED_MAX;
            if room && reply.now_ms.abs_diff(account.news_ms) >= GIVEN_UP_MS {
                self.memory.services.retain(|_, known| known.down_ms.is_none());
                self.told_ms = told_ms;
                self.memory.aside.extend(self.memory.open.take());
            }
            return;
        }
        let quiet = |account: &mut Account| {
            reply.now_ms.abs_diff(account.news_ms.max(account.last_ms())) >= QUIET_MS
        };
        let ended = self.memory.open.take_if(quiet).inspect(|_| self.told_ms = told_ms);
        let ended = ended.filter(Account::matters);
        let unfiled = &mut self.memory.unfiled;
        unfiled.extend(ended.map(|account| account.incident(&reply.me, Some(account.last_ms()))));
        unfiled.drain(..unfiled.len().saturating_sub(UNFILED_MAX));
    }

    fn remember(&mut self, services: BTreeMap<String, Serving>, now_ms: u64) {
        let known = &mut self.memory.services;
        let recent = |known: &Known| known.down_ms.is_none_or(|ms| now_ms.abs_diff(ms) < RECENT_MS);
        known.retain(|id, known| services.contains_key(id) && recent(known));
        for (id, mut last) in services {
            if last.up {
                last.stops_ms.clear();
                known.insert(id, Known { last, down_ms: None });
            } else if let Some(known) = known.get_mut(&id) {
                known.down_ms.get_or_insert(now_ms);
            }
        }
    }
}

/// Returns the volumes whose writes wait or fail now, and since when.
fn stalls(reply: &StatusReply, problems: &[Problem]) -> BTreeMap<String, u64> {
    let mut out = BTreeMap::new();
    for problem in problems {
        if let (Code::VolumeSuspended | Code::VolumeFailing, Subject::Volume(name)) =
            (problem.code, &problem.subject)
        {
            out.insert(name.clone(), problem.since_ms.unwrap_or(reply.now_ms));
        }
    }
    out
}
