//! What `crm volume` does and shows for a volume with clients or `auto-promote`.

use crate::fail::Fail;
use crate::named;
use crate::shell::Shell;
use crate::status::replica_reports;
use crm_core::cib::Volume;
use crm_core::lease::Right;
use crm_core::store::LEVEL_OF_SHARING;
use crm_operations::named::managers;
use crm_operations::status::leases::Lease;
use crm_proto::block;
use crm_proto::local::{Request, StatusReply};

/// How long the log may take to hear of the end of a use, in milliseconds.
const NEWS_MS: u64 = 3000;

/// Returns a volume if it has leases, and this node may get one.
pub(super) fn attached(shell: &mut Shell<'_>, name: &str) -> Result<Option<Volume>, Fail> {
    let status = shell.daemon.status()?;
    let volume = named::volume(&status.state.cib, name)?;
    Ok(volume.is_attached(&status.me).then(|| volume.clone()))
}

/// `crm volume promote`.
pub(super) fn promote(shell: &mut Shell<'_>, volume: &Volume) -> Result<(), Fail> {
    let (status, Volume { name, device, .. }) = (shell.daemon.status()?, volume);
    if managers(&status.state.cib).iter().any(|(of, _)| of == name) {
        shell.ui.say("the cluster promotes it on the node that runs its resources");
        return Ok(());
    }
    if volume.options.auto_promote() {
        shell.ui.say(&format!("{name} is promoted by its use: just mount or open {device}"));
        return Ok(());
    }
    let request = Request::Block(block::Request::Promote { volume: name.clone(), lost: vec![] });
    if let block::Reply::Refused { code, why } = shell.daemon.block(&request)? {
        let remedy = match code.as_str() {
            "in-use" => format!("unmount it there, then run there: crm volume demote {name}"),
            _ => format!("see `crm volume status {name}`"),
        };
        return Err(Fail::with_remedy(format!("{why} ({code})"), remedy));
    }
    shell.ui.say(&format!("{name} is promoted on {}: {device}", status.me));
    Ok(())
}

/// `crm volume demote`.
pub(super) fn demote(shell: &mut Shell<'_>, volume: &Volume) -> Result<(), Fail> {
    let Volume { name, device, .. } = volume;
    shell.daemon.order(block::Request::Demote { volume: name.clone() })?;
    // The next command may need a volume that is not in use, and looks at the reports.
    let free = replica_reports::until(shell, NEWS_MS, |status| {
        let lease = status.state.leases.get(name).cloned().unwrap_or_default();
        let primary = |node| replica_reports::of(status, name, node).is_some_and(|r| r.primary);
        let idle = || !replica_reports::living(status, volume).into_iter().any(primary);
        let others = !lease.users.is_empty();
        (!lease.users.contains_key(&status.me) && (others || idle())).then_some(())
    })?;
    if free.is_none() && volume.options.auto_promote() {
        let remedy = format!("unmount or close {device}: that frees it");
        return Err(Fail::with_remedy(format!("{name} is in use here"), remedy));
    }
    shell.ui.say(&format!("{name} is not in use on this node"));
    Ok(())
}

/// `crm volume expect`.
pub(super) fn expect(shell: &mut Shell<'_>, name: &str, expected: bool) -> Result<(), Fail> {
    let status = shell.daemon.status()?;
    let (volume, me) = (named::volume(&status.state.cib, name)?, &status.me);
    if !volume.options.auto_promote() || !volume.is_attached(me) {
        return Err(Fail::with_remedy(
            format!("{me} has no device of {name} that its use promotes"),
            format!("crm volume set {name} auto-promote=true clients=all"),
        ));
    }
    if expected && status.state.feature_level() < LEVEL_OF_SHARING {
        let why = format!("a migration needs feature level {LEVEL_OF_SHARING}");
        return Err(Fail::with_remedy(why, "upgrade crm on all members"));
    }
    shell.daemon.order(block::Request::Expect { volume: name.to_owned(), expected })?;
    shell.ui.say(&match expected {
        true => format!(
            "the next write on {me} takes {name} from the node that has it; \
             after {} s, only if the device stays open",
            block::EXPECTATION_S
        ),
        false => format!("{me} expects no guest on {name}"),
    });
    Ok(())
}

/// Returns the lines of the status on who may use a volume, and who does.
pub(super) fn lines(status: &StatusReply, volume: &Volume) -> String {
    Lease::of(status, volume).map_or_else(String::new, |lease| {
        let automatic = if lease.auto_promote { "  auto-promote" } else { "" };
        let clients = lease.clients.join(" ");
        let heirs = heirs(status, &volume.name);
        format!("  clients: [ {clients} ]{automatic}  {}\n{heirs}", lease.words())
    })
}

/// Returns a line for each node whose next write takes the volume from its writer.
fn heirs(status: &StatusReply, volume: &str) -> String {
    let Some(lease) = status.state.leases.get(volume) else { return String::new() };
    let line = |node: &String| {
        let until = if lease.grants(node, Right::Heir) {
            "until the device is closed there".to_owned()
        } else if lease.expecting.contains(node) {
            format!("to end that, run there: crm volume expect {volume} --cancel")
        } else {
            return None;
        };
        Some(format!("  {node} expects a guest: its next write takes the volume ({until})\n"))
    };
    status.nodes.iter().filter(|(_, seen)| seen.alive).filter_map(|(node, _)| line(node)).collect()
}
