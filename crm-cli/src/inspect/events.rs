//! `crm events`: the state of the cluster and its changes, or the timeline, as one JSON
//! object per line.

use crate::args::EventsArgs;
use crate::fail::Fail;
use crate::shell::Shell;
use crate::status::print::follow;
use crm_operations::timeline::{Observer, told};
use crm_proto::client::ClientError;
use crm_proto::local::{Cursor, Reply, Request, StatusReply};

/// How long one request waits for the next event, in milliseconds.
const WAIT_MS: u64 = 20_000;

/// Runs the command.
pub(crate) fn run(shell: &mut Shell<'_>, args: &EventsArgs) -> Result<(), Fail> {
    let since = args.since.map(|ms| Cursor::Since(crm_host::wall_ms().saturating_sub(ms)));
    match args.after.map(Cursor::After).or(since) {
        Some(from) => timeline(shell, from, args.follow),
        None => state(shell, args.follow),
    }
}

/// Prints the timeline. With `more`, waits for further events until it is interrupted.
fn timeline(shell: &mut Shell<'_>, mut from: Cursor, more: bool) -> Result<(), Fail> {
    let mut wait_ms = 0;
    while !shell.ui.closed() {
        let Reply::Events { events, kept } =
            shell.daemon.ask(&Request::Events { from, wait_ms })?
        else {
            return Err(Fail::unexpected());
        };
        match from {
            Cursor::After(id) if id > kept.1 => {
                let why = format!("the timeline of this member ends at {}, not at {id}", kept.1);
                return Err(Fail::with_remedy(
                    why,
                    "resume on the member that gave this id, or use --since",
                ));
            }
            Cursor::After(id) if id > 0 && id + 1 < kept.0 => {
                shell.ui.say(&format!("warning: the events before {} are no longer kept", kept.0));
            }
            _ => {}
        }
        let line = |event| {
            let mut value = serde_json::json!(event);
            value["text"] = told(event).into();
            format!("{value}\n")
        };
        shell.ui.data(&events.iter().map(line).collect::<String>());
        from = Cursor::After(events.last().map_or(kept.1, |event| event.id));
        if events.is_empty() && !more {
            break;
        }
        wait_ms = if more { WAIT_MS } else { 0 };
    }
    Ok(())
}

/// Prints the present state. With `more`, also prints each change until it is interrupted.
fn state(shell: &mut Shell<'_>, more: bool) -> Result<(), Fail> {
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
