//! `crm events`: the state of the cluster and its changes, as one JSON object per line.

use crate::fail::Fail;
use crate::shell::Shell;
use crate::status::print::follow;
use crm_operations::timeline::Observer;
use crm_proto::local::StatusReply;

/// Prints the present state. With `more`, also prints each change until it is interrupted.
pub(crate) fn run(shell: &mut Shell<'_>, more: bool) -> Result<(), Fail> {
    let mut observer = Observer::default();
    let mut news = |reply: &StatusReply| -> String {
        let changes = observer.look(reply);
        changes.iter().map(|change| format!("{}\n", serde_json::json!(change))).collect()
    };
    if more {
        return follow(shell, |ui, reply| ui.data(&news(reply)));
    }
    let text = news(&*shell.daemon.status()?);
    shell.ui.data(&text);
    Ok(())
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
