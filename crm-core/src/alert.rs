//! Decides which alert programs are run for what happens, and with which environment. The names of
//! the variables are Pacemaker's, so its alert agents work.

use crate::cib::{AlertPart, Cib, NvSet, parse_duration_ms};
use crate::fencing::Verdict;
use crate::status::{ExecStatus, OpResult};
use crate::store::State;
use std::collections::{BTreeMap, BTreeSet};

/// Something that has happened: variables without their prefix `CRM_alert_`.
pub type Occasion = BTreeMap<&'static str, String>;

fn occasion(pairs: &[(&'static str, &dyn ToString)]) -> Occasion {
    pairs.iter().map(|(name, value)| (*name, value.to_string())).collect()
}

/// Remembers what one node has seen, so that only changes are reported.
#[derive(Debug, Default)]
pub struct Observer {
    alive: BTreeSet<String>,
    /// The last result of each recurring monitor.
    monitors: BTreeMap<(String, u64), i32>,
}

impl Observer {
    /// Takes the result of an operation that this node has run.
    pub fn operation(&mut self, node: &str, result: &OpResult) -> Option<Occasion> {
        let OpResult { resource, op, interval_ms, rc, expected_rc, .. } = result;
        if *interval_ms == 0 {
            self.monitors.retain(|(id, _), _| id != resource || op != "stop");
        } else if self
            .monitors
            .insert((resource.clone(), *interval_ms), *rc)
            .unwrap_or(*expected_rc)
            == *rc
        {
            return None;
        }
        // Probes and notifications matter only if they fail.
        if *interval_ms == 0 && matches!(op.as_str(), "monitor" | "notify") && !result.failed() {
            return None;
        }
        let (status, about) = match (result.status == ExecStatus::Complete, rc) {
            _ if result.status == ExecStatus::Timeout => (2, "Timed Out"),
            (true, 0) => (0, "ok"),
            (true, 7) => (0, "not running"),
            (true, 8) => (0, "promoted"),
            (true, _) => (0, "error"),
            (false, _) => (4, "Error"),
        };
        Some(occasion(&[
            ("kind", &"resource"),
            ("node", &node),
            ("rsc", resource),
            ("task", op),
            ("interval", interval_ms),
            ("rc", rc),
            ("target_rc", expected_rc),
            ("status", &status),
            ("desc", &about),
            ("exec_time", &result.exec_ms),
        ]))
    }

    /// Takes the names of the nodes that are alive.
    pub fn nodes(&mut self, cib: &Cib, alive: BTreeSet<String>) -> Vec<Occasion> {
        let before = std::mem::replace(&mut self.alive, alive);
        let one = |node: &String| {
            let about = if before.contains(node) { "lost" } else { "member" };
            let id = cib.node(node).map_or(0, |node| node.id);
            occasion(&[("kind", &"node"), ("node", node), ("nodeid", &id), ("desc", &about)])
        };
        before.symmetric_difference(&self.alive).map(one).collect()
    }
}

/// Returns the fencings that have ended after `since_ms` and between two states, and the changes of
/// the transient attributes of the node `me`.
#[must_use]
pub fn changes(me: &str, since_ms: u64, old: &State, new: &State) -> Vec<Occasion> {
    let mut out = Vec::new();
    let recent = new.fencing.history.records().filter(|record| record.ended_ms >= since_ms);
    for record in
        recent.filter(|record| !old.fencing.history.records().any(|known| known == *record))
    {
        let (rc, result) = match &record.verdict {
            Verdict::Confirmed(_) => (0, "OK"),
            Verdict::Failed { why } => (1, why.as_str()),
        };
        let about = format!(
            "Operation {} of {} for {}: {result}",
            format!("{:?}", record.action).to_lowercase(),
            record.target,
            record.origin
        );
        out.push(occasion(&[
            ("kind", &"fencing"),
            ("node", &record.target),
            ("task", &"st_notify_fence"),
            ("rc", &rc),
            ("desc", &about),
        ]));
    }
    if let [Some(old), Some(new)] =
        [old, new].map(|state| state.status.nodes.get(me).map(|node| &node.attrs))
    {
        let names: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
        for name in
            names.into_iter().filter(|n| old.get(*n) != new.get(*n) && !crate::xml::is_internal(n))
        {
            let value = new.get(name).cloned().unwrap_or_default();
            out.push(occasion(&[
                ("kind", &"attribute"),
                ("node", &me),
                ("attribute_name", name),
                ("attribute_value", &value),
            ]));
        }
    }
    out
}

/// One run of an alert's program.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Call {
    /// The id of the alert.
    pub alert: String,
    /// The program.
    pub program: String,
    /// Its environment, without the time.
    pub env: BTreeMap<String, String>,
    /// How long it may run.
    pub timeout_ms: u64,
    /// The format of `CRM_alert_timestamp`, as for `date`.
    pub time_format: String,
}

/// Returns the runs for an occasion.
#[must_use]
pub fn calls(cib: &Cib, occasion: &Occasion) -> Vec<Call> {
    let (kind, attribute) =
        (occasion.get("kind").map_or("", String::as_str), occasion.get("attribute_name"));
    // Pacemaker's syntax has no words for our own kinds.
    let selector = match kind {
        "quorum" => "node",
        "volume" => "resource",
        other => other,
    };
    let (mut out, nobody) = (Vec::new(), [AlertPart::default()]);
    for alert in cib.alerts() {
        let selected = alert.select.iter().any(|word| word.starts_with(selector))
            || (alert.select.is_empty() && attribute.is_none());
        let watched =
            alert.watched.is_empty() || attribute.is_none_or(|name| alert.watched.contains(name));
        let recipients = if alert.recipients.is_empty() { &nobody[..] } else { &alert.recipients };
        for recipient in recipients.iter().filter(|_| selected && watched) {
            let meta: NvSet =
                [recipient, &alert.agent].iter().flat_map(|part| part.meta.pairs.clone()).collect();
            let own = [&alert.agent, recipient]
                .into_iter()
                .flat_map(|part| part.attributes.pairs.clone());
            let mut env: BTreeMap<_, _> =
                own.map(|nv| (nv.name, nv.value.unwrap_or_default())).collect();
            let all = occasion.iter().chain([(&"recipient", &recipient.value)]);
            env.extend(all.map(|(name, value)| (format!("CRM_alert_{name}"), value.clone())));
            out.extend((meta.flag("enabled") != Some(false)).then(|| {
                Call {
                    alert: alert.id.clone(),
                    program: alert.agent.value.clone(),
                    env,
                    timeout_ms: meta
                        .get("timeout")
                        .and_then(parse_duration_ms)
                        .filter(|ms| *ms > 0)
                        .unwrap_or(30_000),
                    time_format: meta.get("timestamp-format").unwrap_or("%H:%M:%S.%06N").to_owned(),
                }
            }));
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_enabled_recipient_hears_once_of_what_its_alert_selects() {
        let cib = crate::text::tests::cib(
            "alert all /a attributes x=1 to one attributes x=2 to off meta enabled=false to two\n\
             alert some /b select fencing attributes { pingd }",
        );
        let heard = |occasion: &Occasion| -> Vec<String> {
            let words = |call: Call| {
                format!(
                    "{} {} {:?}",
                    call.program,
                    call.env["CRM_alert_recipient"],
                    call.env.get("x")
                )
            };
            calls(&cib, occasion).into_iter().map(words).collect()
        };
        let mut observer = Observer::default();
        let joined = observer.nodes(&cib, ["delta".to_owned()].into());
        assert_eq!(heard(&joined[0]), ["/a one Some(\"2\")", "/a two Some(\"1\")"]);
        assert!(observer.nodes(&cib, ["delta".to_owned()].into()).is_empty());
        assert_eq!(observer.nodes(&cib, BTreeSet::new())[0]["desc"], "lost");
        let set =
            |name: &str| heard(&occasion(&[("kind", &"attribute"), ("attribute_name", &name)]));
        assert_eq!((set("pingd"), set("other")), (vec!["/b  None".to_owned()], Vec::new()));
    }
}
