//! Commands for the cluster itself: remove a node, leave, renew certificates, disarm and arm.

use crate::args::DisarmArgs;
use crate::fail::{Fail, version_of};
use crate::shell::Shell;
use crm_core::cib::Cib;
use crm_core::store::forget_node;
use crm_operations::status::picture::disarmed_words;
use crm_proto::local::Request;

/// `crm cluster remove`.
pub(crate) fn remove(shell: &mut Shell<'_>, node: String, force: bool) -> Result<(), Fail> {
    let status = shell.daemon.status()?;
    let state = &status.state;
    if state.cib.node(&node).is_some() && !state.needs_node(&node) {
        let dropped = forget_node(&mut Cib::clone(&state.cib), &node);
        shell.daemon.amend(format!("crm cluster remove {node}"), |cib| {
            forget_node(cib, &node);
            Ok(())
        })?;
        shell.ui.say(&format!("{node} was not a member; it is deleted from the configuration"));
        if !dropped.is_empty() {
            shell.ui.say(&format!("so is what named it: {}", dropped.join(", ")));
        }
        return Ok(());
    }
    let needed = crm_operations::safety::overview::after_removal(&status, &node);
    let only = state.only_on(&node).join(", ");
    let left = (!only.is_empty())
        .then(|| format!("warning: only {node} had {only}; that is still on its disks"));
    let words = shell.daemon.done(&Request::RemoveNode { node, force })?;
    shell.ui.say(&words);
    shell.ui.say(&left.unwrap_or_default());
    shell.ui.say(&needed.map(|words| format!("warning: from now on, {words}")).unwrap_or_default());
    Ok(())
}

/// `crm cluster leave`.
pub(crate) fn leave(shell: &mut Shell<'_>) -> Result<(), Fail> {
    let words = shell.daemon.done(&Request::Leave)?;
    shell.ui.say(&words);
    Ok(())
}

/// `crm cluster rotate`.
pub(crate) fn rotate(shell: &mut Shell<'_>, node: Option<String>) -> Result<(), Fail> {
    let nodes: Vec<String> = match node {
        Some(node) => vec![node],
        None => shell.daemon.status()?.state.members.keys().cloned().collect(),
    };
    let mut failed = Vec::new();
    for node in nodes {
        match shell.daemon.done(&Request::Renew { node: node.clone() }) {
            Ok(words) => shell.ui.say(&words),
            Err(fail) => {
                shell.ui.say(&fail.words());
                failed.push(node);
            }
        }
    }
    if failed.is_empty() {
        return Ok(());
    }
    let remedy = format!("crm cluster rotate {}", failed.join(" && crm cluster rotate "));
    let why = format!("the certificates of these members were not replaced: {}", failed.join(", "));
    Err(Fail::with_remedy(why, remedy))
}

/// `crm disarm`.
pub(crate) fn disarm(shell: &mut Shell<'_>, args: DisarmArgs) -> Result<(), Fail> {
    let reason = args.reason.unwrap_or_default();
    let request = Request::Disarm { for_ms: Some(args.span), reason };
    version_of(shell.daemon.change(&request)?)?;
    let status = shell.daemon.status()?;
    match status.state.disarmed_at(status.now_ms) {
        Some(disarmed) => shell.ui.say(&disarmed_words(disarmed, &shell.zone)),
        None => shell.ui.say("not disarmed: the given time has already ended"),
    }
    Ok(())
}

/// `crm arm`.
pub(crate) fn arm(shell: &mut Shell<'_>) -> Result<(), Fail> {
    let was = {
        let status = shell.daemon.status()?;
        status.state.disarmed_at(status.now_ms).is_some()
    };
    version_of(shell.daemon.change(&Request::Disarm { for_ms: None, reason: String::new() })?)?;
    shell.ui.say(if was {
        "armed: fencing and recovery resume"
    } else {
        "nothing to do: it was not disarmed"
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::test_bed::Bed;

    #[test]
    fn a_disarmed_cluster_says_so_at_the_top_of_its_status_until_it_is_armed() {
        let mut bed = Bed::new();
        let (code, _, words) = bed.crm(&["disarm", "--for", "1h", "--reason", "new switch"]);
        assert_eq!(code, 0, "{words}");
        let told = "DISARMED until 2018-12-10 14:40:23 by root@alpha (new switch)";
        assert!(words.contains(told), "{words}");
        let (_, status, _) = bed.crm(&["status"]);
        assert!(status.contains(told), "{status}");
        let (_, json, _) = bed.crm(&["status", "-o", "json"]);
        assert!(json.contains("DISARMED until"), "{json}");
        assert_eq!(bed.crm(&["arm"]).0, 0);
        let (_, status, _) = bed.crm(&["status"]);
        assert!(!status.contains("DISARMED"), "{status}");
    }

    #[test]
    fn a_span_is_needed_and_has_to_be_one() {
        let mut bed = Bed::new();
        let (code, _, words) = bed.crm(&["disarm"]);
        assert!(code == 1 && words.contains("--for"), "{words}");
        let (code, _, words) = bed.crm(&["disarm", "--for", "soon"]);
        assert!(code == 1 && words.contains("not a duration"), "{words}");
        assert!(bed.state.disarmed.is_none());
    }
}
