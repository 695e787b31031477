//! `crm events`: the state of the cluster and its changes, as one JSON object per line.

use crate::fail::Fail;
use crate::shell::Shell;
use crate::status::picture::{NodeState, Picture, Tree};
use crate::status::print::follow;
use crate::status::replica_reports;
use crm_proto::local::StatusReply;
use std::collections::BTreeMap;

/// What an event is about: its kind, a name, and a node.
type Subject = (&'static str, String, Option<String>);

/// Prints the present state. With `more`, also prints each change until it is interrupted.
pub(crate) fn run(shell: &mut Shell<'_>, more: bool) -> Result<(), Fail> {
    let mut known = BTreeMap::new();
    let mut news = |reply: &StatusReply| {
        let before = std::mem::replace(&mut known, states(reply));
        changes(&before, &known, reply.now_ms)
    };
    if more {
        return follow(shell, |ui, reply| ui.data(&news(reply)));
    }
    let text = news(&*shell.daemon.status()?);
    shell.ui.data(&text);
    Ok(())
}

/// Returns a line for each subject whose state differs. One that no longer exists has none.
fn changes(before: &BTreeMap<Subject, String>, now: &BTreeMap<Subject, String>, ms: u64) -> String {
    let gone = before.keys().filter(|subject| !now.contains_key(subject));
    let changed = now.keys().filter(|subject| now.get(subject) != before.get(subject));
    let line = |subject: &Subject| {
        let event = serde_json::json!({
            "time_ms": ms, "kind": subject.0, "name": subject.1, "node": subject.2,
            "state": now.get(subject), "before": before.get(subject),
        });
        format!("{event}\n")
    };
    gone.chain(changed).map(line).collect()
}

fn states(reply: &StatusReply) -> BTreeMap<Subject, String> {
    let (picture, state) = (Picture::new(reply), &reply.state);
    let mut all = BTreeMap::new();
    let mut put = |kind, name: &str, node: Option<&str>, value: &str| {
        all.insert((kind, name.to_owned(), node.map(str::to_owned)), value.to_owned());
    };
    put("cluster", "quorum", None, if reply.may_run() { "yes" } else { "no" });
    put("cluster", "version", None, &state.version.to_string());
    if let Some(leader) = &reply.leader {
        put("cluster", "leader", None, leader);
    }
    for node in &picture.nodes {
        let word = match node.state {
            NodeState::Online if node.maintenance => "maintenance",
            NodeState::Online if node.standby => "standby",
            NodeState::Online => "online",
            NodeState::Pending => "pending",
            NodeState::Unclean => "unclean",
            NodeState::Offline => "offline",
        };
        put("node", &node.name, None, word);
    }
    for (witness, alive) in &reply.witnesses {
        put("node", witness, None, if *alive { "online" } else { "offline" });
    }
    for prim in picture.resources.iter().flat_map(Tree::prims) {
        for (node, role) in &prim.active {
            put("resource", &prim.primitive.id, Some(node), prim.state_word(node, *role));
        }
    }
    for count in &picture.counts {
        put("failures", count.resource, Some(count.node), &count.count.to_string());
    }
    for volume in &state.cib.volumes {
        for node in volume.replicas.iter().map(|replica| replica.node.as_str()) {
            let good = replica_reports::up_to_date(reply, &volume.name, node);
            put("replica", &volume.name, Some(node), if good { "up-to-date" } else { "behind" });
        }
    }
    for record in state.fencing.history.records() {
        put("fencing", &record.ended_ms.to_string(), Some(&record.target), &record.sentence());
    }
    all
}

#[cfg(test)]
mod tests {
    use crate::test_bed::Bed;
    use crm_core::cib::Role;
    use crm_core::store::Command;
    use serde_json::{Value, json};

    #[test]
    fn the_state_comes_first_and_then_only_what_changes() {
        let mut bed = Bed::seeded();
        bed.runs("alpha", "nfs", Role::Started);
        let (code, state, _) = bed.crm(&["events"]);
        assert!(code == 0 && state.contains(r#""state":"Started""#), "{state}");
        let attrs = vec![("standby".to_owned(), Some("on".to_owned()))];
        let standby = Command::SetAttrs { node: "delta".to_owned(), session: None, attrs };
        let gone = Command::Cleanup { resource: Some("nfs".to_owned()), node: None };
        bed.later = vec![standby.clone(), standby, gone];
        let (code, out, _) = bed.crm(&["events", "-f"]);
        assert_eq!(code, 2, "the daemon has ended the stream");
        let brief = |line: &str| {
            let event: Value = serde_json::from_str(line).unwrap();
            json!(["name", "node", "before", "state"].map(|field| &event[field]))
        };
        let changes: Vec<Value> = out.strip_prefix(&state).unwrap().lines().map(brief).collect();
        let wanted =
            [json!(["delta", null, "online", "standby"]), json!(["nfs", "alpha", "Started", null])];
        assert_eq!(changes, wanted);
    }
}
