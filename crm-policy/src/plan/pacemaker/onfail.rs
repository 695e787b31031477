//! The consequences of a failure (`on-fail`), mildest first.

use crate::plan::model::{Model, RscIx};
use crm_core::cib::{Op, Role, parse_bool};
use crm_core::lrm::OpRecord;

/// The consequences in order of severity. Of several failures, the most severe consequence counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum OnFail {
    /// None.
    Ignore,
    /// The resource continues unpromoted.
    Demote,
    /// The resource restarts, here or elsewhere.
    Restart,
    /// The connection restarts, and the node that it led to is fenced.
    ResetRemote,
    /// The container of the resource is recovered.
    RestartContainer,
    /// The resource is banned from the node.
    Ban,
    /// The resource is not touched until its failure is cleaned up.
    Block,
    /// The resource stays stopped.
    Stop,
    /// All resources leave the node.
    Standby,
    /// The node is fenced.
    Fence,
}

/// Returns the configured operation with this name and interval; an enabled one takes precedence.
fn configured<'o>(ops: &'o [Op], name: &str, interval_ms: u64) -> Option<&'o Op> {
    let mut same = ops.iter().filter(|op| op.name == name && op.interval_ms() == interval_ms);
    let first = same.clone().next();
    same.find(|op| enabled(op)).or(first)
}

pub(crate) fn enabled(op: &Op) -> bool {
    op.attrs.get("enabled").and_then(parse_bool).unwrap_or(true)
}

fn promoted(op: &Op) -> bool {
    crate::plan::observe::history::op_role(op) == Some(Role::Promoted)
}

impl Model<'_> {
    /// Returns the consequence of an operation's failure, and the role that the resource may have
    /// after it.
    pub(crate) fn on_fail(&self, r: RscIx, record: &OpRecord) -> (OnFail, Role) {
        let asked = self.asked(r, record);
        let default = if record.op == "promote" { Role::Unpromoted } else { Role::Started };
        let down = asked == OnFail::Stop
            || (asked == OnFail::ResetRemote && self.rscs[r].reconnect_ms > 0);
        (asked, if down { Role::Stopped } else { default })
    }

    fn asked(&self, r: RscIx, record: &OpRecord) -> OnFail {
        let rsc = &self.rscs[r];
        let word = self.on_fail_word(r, record);
        let parsed = word.and_then(|word| match word {
            "ignore" | "nothing" => Some(OnFail::Ignore),
            "demote" => Some(OnFail::Demote),
            "restart" => Some(OnFail::Restart),
            "restart-container" => rsc.container.map(|_| OnFail::RestartContainer),
            "migrate" => Some(OnFail::Ban),
            "block" => Some(OnFail::Block),
            // Without fencing, a stop is the next best consequence.
            "fence" if !self.props.fencing => Some(OnFail::Stop),
            "stop" => Some(OnFail::Stop),
            "standby" => Some(OnFail::Standby),
            "fence" => Some(OnFail::Fence),
            _ => None,
        });
        if parsed.is_none() && rsc.container.is_some() {
            return OnFail::RestartContainer;
        }
        let probe = record.op == "monitor" && record.interval_ms == 0;
        let managed = rsc.meta.is_managed;
        let remote = rsc.connection_of.is_some_and(|n| self.nodes[n].kind.container().is_none());
        if (parsed.is_none() || !managed) && remote && !probe && record.op != "start" {
            // Without the connection it is unknown what the remote node runs.
            return if managed { OnFail::ResetRemote } else { OnFail::Stop };
        }
        match parsed {
            Some(parsed) => parsed,
            None if record.op == "stop" && self.props.fencing => OnFail::Fence,
            None if record.op == "stop" => OnFail::Block,
            None => OnFail::Restart,
        }
    }

    fn on_fail_word(&self, r: RscIx, record: &OpRecord) -> Option<&str> {
        let ops = self.rscs[r].prim.map_or(&[][..], |p| &p.ops);
        let op = configured(ops, &record.op, record.interval_ms);
        let own = op.and_then(|op| op.attrs.get("on-fail"));
        let word = own.or_else(|| self.cib.op_defaults.get("on-fail"));
        // Only a promoted resource can be demoted.
        let fits = record.op == "promote"
            || (record.op == "monitor" && record.interval_ms > 0 && op.is_some_and(promoted));
        let word = word.filter(|w| *w != "demote" || fits);
        // These cannot apply to a failed stop, because the resource still runs.
        let word = word.filter(|w| record.op != "stop" || !matches!(*w, "stop" | "standby"));
        if word.is_some() || record.op != "demote" {
            return word;
        }
        // A failed demote has the same consequence as a failed monitor of the promoted role.
        let monitor =
            |op: &&Op| op.name == "monitor" && op.interval_ms() > 0 && enabled(op) && promoted(op);
        let words = ops.iter().filter(monitor).filter_map(|op| op.attrs.get("on-fail"));
        words.into_iter().find(|word| *word != "demote")
    }
}
