//! The `iSCSITarget` agent: a target of the daemon tgt (tgtadm(8)). Its logical units are resources
//! of their own.

use super::context::{Context, Failure};
use super::{Action, Agent, Param, limited, param};
use crate::exec;
use crm_core::status::rc;

/// Exit code of tgtadm when the daemon does not run (`ENOTCONN`).
const NO_DAEMON: i32 = 107;

/// The agent.
pub(super) static AGENT: Agent = Agent {
    name: "iSCSITarget",
    replaces: &["ocf:heartbeat:iSCSITarget"],
    about: "An iSCSI target",
    promotable: false,
    migratable: false,
    params: &[
        Param { required: true, ..limited("implementation", &["tgt"], "The server") },
        param("iqn", true, "Name of the target"),
        param("tid", true, "Its number in tgt"),
        param(
            "allowed_initiators",
            false,
            "Addresses or networks of clients, or ALL; default: none",
        ),
        param("incoming_username", false, "User for CHAP"),
        param("incoming_password", false, "Password for CHAP"),
        param("additional_parameters", false, "Settings of the target: NAME=VALUE .."),
        param("portals", false, "No effect: tgt has the same portals for all targets"),
        param("iser_portals", false, "No effect with tgt"),
    ],
    run,
};

/// Runs tgtadm. Returns `None` if its daemon does not run. An error does not repeat the arguments,
/// which may have a password.
fn ask(mode: &str, op: &str, args: &[&str]) -> Result<Option<String>, Failure> {
    match exec::call_for_code(
        "tgtadm",
        &[&["--lld", "iscsi", "--mode", mode, "--op", op], args].concat(),
    ) {
        Ok((0, output)) => Ok(Some(output)),
        Ok((NO_DAEMON, _)) => Ok(None),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Ok((_, output)) => Err(Failure::io(&format!("{op} {mode}"), &output.trim())),
        Err(error) => Err(Failure::io("run tgtadm", &error)),
    }
}

fn admin(mode: &str, op: &str, args: &[&str]) -> Result<String, Failure> {
    ask(mode, op, args)?.ok_or_else(|| {
        Failure::new(rc::ERR_GENERIC, "tgt does not run: systemctl enable --now tgt")
    })
}

fn run(context: &Context, action: Action) -> Result<i32, Failure> {
    if context.get("implementation").as_deref() != Some("tgt") {
        let why = "servers other than implementation=tgt need the package resource-agents";
        return Err(Failure::new(rc::ERR_INSTALLED, why));
    }
    let (name, wanted) = (context.need("iqn")?, context.need("tid")?);
    let targets = ask("target", "show", &[])?.unwrap_or_default();
    let mut listed =
        targets.lines().filter_map(|line| line.strip_prefix("Target ")?.split_once(": "));
    match (action, listed.find(|(_, found)| *found == name)) {
        (Action::Start, None) => start(context, &name, &wanted)?,
        (Action::Stop, Some((number, _))) => stop(context, number)?,
        (Action::Stop, None) | (_, Some(_)) => {}
        (_, None) => return Ok(rc::NOT_RUNNING),
    }
    Ok(rc::OK)
}

fn lists(text: &str, user: &str) -> bool {
    text.lines().any(|line| line.trim() == user)
}

fn start(context: &Context, name: &str, number: &str) -> Result<(), Failure> {
    admin("target", "new", &["--tid", number, "--targetname", name])?;
    for setting in context.words("additional_parameters") {
        let wrong = || Failure::new(rc::ERR_CONFIGURED, format!("`{setting}` is not NAME=VALUE"));
        let (key, value) = setting.split_once('=').ok_or_else(wrong)?;
        admin("target", "update", &["--tid", number, "--name", key, "--value", value])?;
    }
    if let Some(user) = context.get("incoming_username") {
        let password = context.need("incoming_password")?;
        if !lists(&admin("account", "show", &[])?, &user) {
            admin("account", "new", &["--user", &user, "--password", &password])?;
        }
        admin("account", "bind", &["--tid", number, "--user", &user])?;
    }
    // Clients are let in last, when the target asks for the password.
    for client in context.words("allowed_initiators") {
        admin("target", "bind", &["--tid", number, "--initiator-address", &client])?;
    }
    Ok(())
}

fn stop(context: &Context, number: &str) -> Result<(), Failure> {
    // This also ends the sessions of its clients.
    admin("target", "delete", &["--force", "--tid", number])?;
    // Another target that uses the account would be left without a password.
    if let Some(user) = context.get("incoming_username")
        && lists(&admin("account", "show", &[])?, &user)
        && !lists(&admin("target", "show", &[])?, &user)
    {
        admin("account", "delete", &["--user", &user])?;
    }
    Ok(())
}
