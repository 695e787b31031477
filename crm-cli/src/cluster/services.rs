//! The systemd units of this node: `crm cluster start`, `stop`, `restart`, `enable`, `disable` and
//! `wait_for_startup`. Before the daemons stop, all services leave the node.

use crate::args::{Members, StopArgs, WaitArgs};
use crate::clock;
use crate::cluster::remote_run;
use crate::fail::Fail;
use crate::inspect::safe;
use crate::shell::Shell;
use crate::status::picture::{Picture, Tree};
use crate::volume::last_copy;
use crm_core::plan::{Action, ActionKind};
use crm_operations::safety::Way;
use crm_operations::safety::last_copy::copying;
use crm_proto::connection::CallError;
use crm_proto::local::{Mode, Reply, Request, StatusReply};
use std::io::ErrorKind;
use std::time::{Duration, Instant};

/// How long a node may take to become a member after its start, in milliseconds.
const START_MS: u64 = 60_000;
/// How long the services may take to leave unless the operator sets a time, in milliseconds.
const LEAVE_MS: u64 = 300_000;
/// How long a node may take to decide whether it has a quorum. Longer than the times in which
/// `crm_quorum::mode` waits for the other nodes.
const DECISION: Duration = Duration::from_secs(10);
/// Time between two attempts to reach crmd while it starts.
const PAUSE: Duration = Duration::from_millis(100);

/// Starts the daemons of this node.
fn start(shell: &mut Shell<'_>) -> Result<(), Fail> {
    if (shell.hooks.node_settings)()?.is_none() {
        return Err(Fail::with_remedy(
            "this machine is in no cluster",
            "crm cluster init, or crm cluster join",
        ));
    }
    systemctl(shell, "start", &units(shell)?)?;
    let status = joined(shell, START_MS)?;
    if status.state.transient_standby(&status.me) == Some(true) {
        hold(shell, None)?;
        shell.ui.say(&format!("{} runs services again", status.me));
        return Ok(());
    }
    say_joined(shell, &status);
    Ok(())
}

/// After `init` or `join`: starts the daemons if that was asked for, or says how.
pub(crate) fn first_start(shell: &mut Shell<'_>, asked: bool) -> Result<(), Fail> {
    if !asked {
        shell.ui.say("start it:    crm cluster enable && crm cluster start");
        return Ok(());
    }
    at_boot(shell, true)?;
    start(shell)
}

/// Kills crmd, and waits until systemd has started it again and it is a member.
pub(crate) fn kill_crmd(shell: &mut Shell<'_>) -> Result<(), Fail> {
    units(shell)?;
    (shell.hooks.run_program)("systemctl", &["kill", "--kill-who=main", "--signal=KILL", "crmd"])
        .map_err(|error| Fail::refused(error.to_string()))?;
    wait_for_startup(shell, START_MS)
}

/// `crm cluster wait_for_startup`.
pub(crate) fn wait_for_startup(shell: &mut Shell<'_>, limit_ms: u64) -> Result<(), Fail> {
    let status = joined(shell, limit_ms)?;
    say_joined(shell, &status);
    Ok(())
}

/// Drains this node, and stops its daemons.
fn stop(shell: &mut Shell<'_>, args: StopArgs) -> Result<(), Fail> {
    if args.keep_daemons {
        return drain(shell, args);
    }
    let mut units = units(shell)?;
    units.reverse();
    drain(shell, args)?;
    systemctl(shell, "stop", &units)?;
    shell.ui.say(&format!("stopped: {}", units.join(", ")));
    Ok(())
}

/// `crm cluster start`.
pub(crate) fn start_on(shell: &mut Shell<'_>, members: &Members) -> Result<(), Fail> {
    if !members.all && members.nodes.is_empty() {
        return start(shell);
    }
    if shell.daemon.status().is_err() {
        // Only the daemon knows the addresses of the members.
        systemctl(shell, "start", &units(shell)?)?;
        watch_start(shell, START_MS, |status| !status.state.members.is_empty())?;
    }
    remote_run::run(shell, "/usr/bin/crm cluster start", &members.nodes)
}

/// `crm cluster stop`.
pub(crate) fn stop_on(
    shell: &mut Shell<'_>,
    args: StopArgs,
    members: &Members,
) -> Result<(), Fail> {
    if !members.all && members.nodes.is_empty() {
        return stop(shell, args);
    }
    if !members.all {
        // There is no terminal on the other side.
        let status = shell.daemon.confirmed_status()?;
        let names: Vec<&str> = members.nodes.iter().map(String::as_str).collect();
        safe::consent(shell, &status, &names, Way::Stop, shell.force)?;
    }
    let force = if shell.force || members.all { "--force " } else { "" };
    let limit = args.timeout.map_or_else(String::new, |ms| format!(" --timeout {ms}ms"));
    let command = format!("/usr/bin/crm {force}cluster stop{limit}");
    if members.all || args.keep_daemons {
        // Services need the quorum until the last one has stopped.
        remote_run::run(shell, &format!("{command} --keep-daemons"), &members.nodes)?;
    }
    if args.keep_daemons { Ok(()) } else { remote_run::run(shell, &command, &members.nodes) }
}

/// `crm cluster enable` and `disable`.
pub(crate) fn at_boot(shell: &mut Shell<'_>, on: bool) -> Result<(), Fail> {
    let units = units(shell)?;
    let (verb, effect) =
        if on { ("enable", "start with") } else { ("disable", "no longer start with") };
    systemctl(shell, verb, &units)?;
    shell.ui.say(&format!("{} {effect} this machine", units.join(", ")));
    Ok(())
}

/// Returns the units of this node's daemons, in the order of their start. A witness has no volumes.
/// Refuses if systemd does not have them.
fn units(shell: &Shell<'_>) -> Result<Vec<&'static str>, Fail> {
    let witness = (shell.hooks.node_settings)()?.is_some_and(|settings| settings.witness);
    let units = if witness { vec!["crmd"] } else { vec!["crm-blockd", "crmd"] };
    let asked = [&["show", "--property=LoadState"][..], units.as_slice()].concat();
    let why = match (shell.hooks.run_program)("systemctl", &asked) {
        Ok(said) if !said.contains("not-found") => return Ok(units),
        Ok(_) => format!("this machine lacks the systemd units {}", units.join(" and ")),
        Err(error) => format!("systemd does not run on this machine ({error})"),
    };
    Err(Fail::with_remedy(
        why,
        "run the daemons yourself: `crm blockd` and `crm daemon`. `crm cluster stop --keep-daemons` moves the services away before you end them",
    ))
}

fn systemctl(shell: &Shell<'_>, verb: &str, units: &[&str]) -> Result<(), Fail> {
    match (shell.hooks.run_program)("systemctl", &[&[verb][..], units].concat()) {
        Ok(_) => Ok(()),
        Err(error) => {
            let remedy = format!("see `journalctl -u {}`", units.join(" -u "));
            Err(Fail::with_remedy(error.to_string(), remedy))
        }
    }
}

/// Waits until this node is a member that may run services.
fn joined(shell: &mut Shell<'_>, limit_ms: u64) -> Result<Box<StatusReply>, Fail> {
    watch_start(shell, limit_ms, is_member)
}

/// Waits until the daemon answers with a status that is `ready`.
fn watch_start(
    shell: &mut Shell<'_>,
    limit_ms: u64,
    ready: fn(&StatusReply) -> bool,
) -> Result<Box<StatusReply>, Fail> {
    let until = Instant::now() + Duration::from_millis(limit_ms);
    let (mut last, mut refused) = (None, None);
    loop {
        let watched = shell.daemon.stream(&Request::Watch, Some(until), &mut |reply| {
            if let Reply::Status(status) = reply {
                last = Some(status);
            } else if let Reply::Refused { why, remedy } = reply {
                refused = Some(Fail::Refused { why, remedy });
            }
            refused.is_none() && !last.as_deref().is_some_and(ready)
        });
        if let Some(refused) = refused {
            return Err(refused);
        }
        if let Some(status) = last.take_if(|status| ready(status)) {
            return Ok(status);
        }
        match watched {
            Err(CallError::Connect { ref source, .. })
                if source.kind() != ErrorKind::PermissionDenied => {}
            Ok(()) | Err(CallError::Closed | CallError::Io(_)) => {}
            Err(error) => return Err(error.into()),
        }
        if Instant::now() >= until {
            return Err(late(last.as_deref(), limit_ms));
        }
        clock::pause(PAUSE);
    }
}

fn is_member(status: &StatusReply) -> bool {
    let connected = matches!(status.mode, Mode::Leader | Mode::Follower | Mode::Alone);
    let known = status.state.members.contains_key(&status.me);
    // A witness is no node.
    connected && known && status.nodes.get(&status.me).is_none_or(|line| line.online)
}

/// Says why this node is no member after this time.
fn late(last: Option<&StatusReply>, limit_ms: u64) -> Fail {
    let limit = clock::span(limit_ms);
    match last {
        None => Fail::with_remedy(
            format!("crmd does not answer after {limit}"),
            "see `systemctl status crmd` and `journalctl -u crmd`",
        ),
        Some(status) => {
            let why = status.waiting.as_deref().unwrap_or("the others do not know its state yet");
            let why = format!("{} is not a member after {limit}: {why}", status.me);
            Fail::with_remedy(why, "see `crm cluster status`")
        }
    }
}

fn say_joined(shell: &mut Shell<'_>, status: &StatusReply) {
    let me = &status.me;
    shell.ui.say(&format!("{me} is a member of cluster {}", status.state.cluster_name));
    if status.state.in_standby(me) {
        shell.ui.say(&format!("it is in standby: `crm node online {me}` lets it run services"));
    }
}

/// Sets or removes the standby of this node that ends when crmd starts again. Unlike `crm node
/// standby` this works without a quorum.
fn hold(shell: &mut Shell<'_>, value: Option<&str>) -> Result<(), Fail> {
    let (name, value) = ("standby".to_owned(), value.map(str::to_owned));
    match shell.daemon.call(&Request::SetAttr { name, value })? {
        Reply::Refused { why, remedy } => Err(Fail::Refused { why, remedy }),
        _ => Ok(()),
    }
}

/// Moves all services off this node.
fn drain(shell: &mut Shell<'_>, args: StopArgs) -> Result<(), Fail> {
    if let Err(CallError::Connect { source, .. }) = shell.daemon.call(&Request::Status)
        && source.kind() != ErrorKind::PermissionDenied
    {
        shell.ui.say("crmd does not run on this machine: no service is moved");
        return Ok(());
    }
    let status = decided(shell)?;
    let me = status.me.clone();
    if let Some(why) = unmoved(&status) {
        // The others may need its vote.
        safe::consent(shell, &status, &[&me], Way::Stop, shell.force)?;
        shell.ui.say(&format!("no service is moved: {why}"));
        return Ok(());
    }
    if status.state.disarmed_at(status.now_ms).is_some() {
        if args.keep_daemons {
            shell.ui.say("no service is moved: the cluster is disarmed");
            return Ok(());
        }
        let left = running(&status, &me);
        if !left.is_empty() {
            // Once the cluster is armed again, other nodes would start them a second time.
            return Err(Fail::with_remedy(
                format!(
                    "{me} was not stopped: the cluster is disarmed, so these cannot leave it: {}",
                    left.join(", ")
                ),
                "crm arm, then stop the node",
            ));
        }
        return Ok(());
    }
    // A machine that shuts down goes anyway, so its other services should leave.
    if !shell.force
        && let Err(refusal) = crm_operations::job::unmanaged::may_drain(&status, &me)
        && !is_shutting_down(shell)
    {
        return Err(refusal.into());
    }
    spare_last_copy(shell, &status, args)?;
    // That may have taken long.
    let status = shell.daemon.status()?;
    safe::consent(shell, &status, &[&me], Way::Stop, shell.force)?;
    hold(shell, Some("on"))?;
    leave(shell, &me, args.timeout.unwrap_or(LEAVE_MS))
}

fn is_shutting_down(shell: &Shell<'_>) -> bool {
    let state = (shell.hooks.run_program)("systemctl", &["show", "--property=SystemState"]);
    state.is_ok_and(|said| said.trim() == "SystemState=stopping")
}

/// Returns the status as soon as this node has decided whether it has a quorum. For some seconds
/// after the loss of its leader, or after its start, it has not, and services may run here.
fn decided(shell: &mut Shell<'_>) -> Result<Box<StatusReply>, Fail> {
    let mut status = shell.daemon.confirmed_status()?;
    if status.mode == Mode::Joining {
        let until = Instant::now() + DECISION;
        shell.daemon.stream(&Request::Watch, Some(until), &mut |reply| {
            if let Reply::Status(new) = reply {
                status = new;
            }
            status.mode == Mode::Joining
        })?;
    }
    Ok(status)
}

/// Returns why nothing has to leave this node.
fn unmoved(status: &StatusReply) -> Option<String> {
    let me = &status.me;
    let picture = Picture::new(status);
    let node = picture.nodes.iter().find(|node| node.name == *me);
    if status.state.is_witness(me) {
        Some(format!("{me} is a witness"))
    } else if status.mode == Mode::Joining {
        Some(format!("{me} is not connected to the cluster"))
    } else if picture.flag("maintenance-mode", false) || node.is_some_and(|n| n.maintenance) {
        Some("in maintenance, services keep running without the daemons".to_owned())
    } else {
        None
    }
}

/// Refuses to take away the last up-to-date copy of a volume in use. A machine that shuts down goes
/// anyway: there it only waits, and only for a replica whose node is online.
fn spare_last_copy(
    shell: &mut Shell<'_>,
    status: &StatusReply,
    args: StopArgs,
) -> Result<(), Fail> {
    if shell.force {
        return Ok(());
    }
    let me = &status.me;
    let helps = !args.keep_daemons || copying(status, me);
    let wait = args.timeout.is_some() && helps;
    let wait = WaitArgs { wait, timeout: args.timeout.unwrap_or_default() };
    let Some(need) = last_copy::need(shell, me, wait)? else { return Ok(()) };
    if args.keep_daemons {
        shell.ui.say(&format!("services stop, because a volume in use still needs {me}:{need}"));
        return Ok(());
    }
    Err(Fail::with_remedy(
        format!("{me} was not stopped: a volume in use still needs it{need}"),
        "crm cluster stop --timeout 1h waits until it is safe; crm --force cluster stop stops what uses the volume",
    ))
}

/// Waits until no service runs on this node.
fn leave(shell: &mut Shell<'_>, me: &str, limit_ms: u64) -> Result<(), Fail> {
    shell.ui.say(&format!("the services leave {me}"));
    let until = Instant::now() + Duration::from_millis(limit_ms);
    let (mut left, mut done) = (Vec::new(), false);
    shell.daemon.stream(&Request::Watch, Some(until), &mut |reply| {
        if let Reply::Status(status) = reply {
            left = running(&status, me);
            // Before the standby, the cluster may still start something here. And the status shows
            // neither a start that is under way nor a resource that was not probed yet.
            let here = |a: &Action| matches!(&a.kind, ActionKind::Op(op) if op.node == me);
            let quiet = !status.busy && !status.plan.actions.iter().any(here);
            done = quiet && left.is_empty() && status.state.in_standby(me);
        }
        !done
    })?;
    if done {
        shell.ui.say(&format!("no service runs on {me}"));
        return Ok(());
    }
    let left = if left.is_empty() { "unknown services".to_owned() } else { left.join(", ") };
    Err(Fail::with_remedy(
        format!("after {} these still run on {me}: {left}", clock::span(limit_ms)),
        format!("see `crm status` and `crm why RESOURCE`; `crm node online {me}` ends the attempt"),
    ))
}

/// Returns the resources that run on a node and that the cluster may stop.
fn running(status: &StatusReply, node: &str) -> Vec<String> {
    let picture = Picture::new(status);
    let prims = picture.resources.iter().flat_map(Tree::prims);
    let managed = prims.filter(|prim| prim.flags.managed && !prim.flags.maintenance);
    let here = managed.filter(|prim| prim.role_on(node).is_some());
    here.map(|prim| prim.primitive.id.clone()).collect()
}

#[cfg(test)]
mod tests {
    use crate::shell::NodeSettings;
    use crate::test_bed::{Bed, Scratch};
    use crm_core::cib::Role;
    use crm_core::store::Command;
    use crm_proto::local::Mode;
    use std::cell::RefCell;

    const SHOW: &str = "systemctl show --property=LoadState crm-blockd crmd";

    thread_local! {
        /// The programs that were called, with their arguments.
        static CALLS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
    }

    fn systemctl(program: &str, args: &[&str]) -> std::io::Result<String> {
        CALLS.with_borrow_mut(|calls| calls.push(format!("{program} {}", args.join(" "))));
        Ok("LoadState=loaded\n".to_owned())
    }

    /// Returns a cluster in which web runs on alpha, and the promoted replica of a volume.
    fn bed() -> Bed {
        let text = "\
property stonith-enabled=false
volume r0 size=1GiB replica=alpha:/a replica=delta:/d
primitive disk ocf:linbit:drbd params drbd_resource=r0
ms disks disk
primitive web Dummy
commit
";
        let mut bed = Bed::new();
        let file = Scratch::new("services.crm", text);
        let (code, _, said) = bed.crm(&["configure", "-f", &file.path()]);
        assert_eq!(code, 0, "{said}");
        let in_sync = ["alpha", "delta"].map(str::to_owned).into();
        bed.state.apply(Command::VolumeInSync {
            volume: "r0".to_owned(),
            epoch: 2,
            in_sync,
            day0: 0,
        });
        bed.runs("alpha", "disk", Role::Promoted);
        bed.runs("delta", "disk", Role::Started);
        bed.runs("alpha", "web", Role::Started);
        bed.programs = systemctl;
        CALLS.take();
        bed
    }

    /// Returns the commands that show that nothing runs on alpha any more.
    fn all_left() -> Vec<Command> {
        let left = |id: &str| Command::Cleanup {
            resource: Some(id.to_owned()),
            node: Some("alpha".to_owned()),
        };
        vec![left("web"), left("disk")]
    }

    fn cluster(bed: &mut Bed, line: &str) -> (u8, String) {
        let words: Vec<&str> = ["cluster"].into_iter().chain(line.split(' ')).collect();
        let (code, _, said) = bed.crm(&words);
        (code, said)
    }

    #[test]
    fn the_services_leave_before_the_daemons_stop_and_a_start_lets_them_return() {
        let mut bed = bed();
        bed.later = all_left();
        let (code, said) = cluster(&mut bed, "stop");
        assert_eq!(code, 0, "{said}");
        assert!(said.contains("no service runs on alpha"), "{said}");
        assert!(bed.later.is_empty() && bed.state.in_standby("alpha"));
        assert_eq!(CALLS.take(), [SHOW, "systemctl stop crmd crm-blockd"]);
        let (code, said) = cluster(&mut bed, "start");
        assert_eq!((code, said.as_str()), (0, "alpha runs services again\n"));
        assert!(!bed.state.in_standby("alpha"));
        assert_eq!(CALLS.take(), [SHOW, "systemctl start crm-blockd crmd"]);
    }

    #[test]
    fn the_daemons_go_on_while_a_service_does_not_leave() {
        let mut bed = bed();
        let (code, said) = cluster(&mut bed, "stop --timeout 10s");
        assert!(
            code == 1 && said.contains("after 10s these still run on alpha: disk, web"),
            "{said}"
        );
        assert_eq!(CALLS.take(), [SHOW]);
    }

    #[test]
    fn the_last_copy_is_spared_unless_the_machine_shuts_down() {
        let mut bed = bed();
        let in_sync = ["alpha".to_owned()].into();
        bed.state.apply(Command::VolumeInSync {
            volume: "r0".to_owned(),
            epoch: 3,
            in_sync,
            day0: 0,
        });
        let (code, said) = cluster(&mut bed, "stop");
        assert!(code == 1 && said.contains("alpha was not stopped"), "{said}");
        assert!(said.contains("r0: delta is not up to date"), "{said}");
        assert!(!bed.state.in_standby("alpha"));
        assert_eq!(CALLS.take(), [SHOW]);
        for away in [None, Some("delta".to_owned())] {
            let waits = away.is_none();
            (bed.away, bed.later) = (away, Vec::new());
            let (_, said) = cluster(&mut bed, "stop --keep-daemons --timeout 10ms");
            assert_eq!(said.contains("waiting until no volume"), waits, "{said}");
            assert!(said.contains("services stop, because a volume in use still needs"), "{said}");
            assert!(bed.state.in_standby("alpha"));
            assert_eq!(cluster(&mut bed, "start").0, 0);
        }
    }

    #[test]
    fn the_volume_of_an_unmanaged_service_stays_unless_the_machine_shuts_down() {
        let mut bed = bed();
        for line in ["configure colocation near inf: web disks:Master", "resource unmanage web"] {
            let (code, _, said) = bed.crm(&Vec::from_iter(line.split(' ')));
            assert_eq!(code, 0, "{said}");
        }
        for line in ["stop", "stop --keep-daemons"] {
            let (code, said) = cluster(&mut bed, line);
            assert!(code == 1 && said.contains("crm resource manage web"), "{said}");
            assert!(!bed.state.in_standby("alpha"));
        }
        bed.programs = |_, _| Ok("SystemState=stopping\n".to_owned());
        bed.later = all_left();
        let (code, said) = cluster(&mut bed, "stop --keep-daemons");
        assert!(code == 0 && bed.state.in_standby("alpha"), "{said}");
    }

    #[test]
    fn without_crmd_and_in_maintenance_nothing_is_moved() {
        let mut bed = bed();
        assert_eq!(bed.crm(&["maintenance", "on"]).0, 0);
        for down in [false, true] {
            bed.down = down;
            let (code, said) = cluster(&mut bed, "stop");
            assert!(code == 0 && said.contains("no service is moved"), "{said}");
            assert_eq!(CALLS.take(), [SHOW, "systemctl stop crmd crm-blockd"]);
            assert!(!bed.state.in_standby("alpha"));
        }
        assert_eq!(cluster(&mut bed, "stop --keep-daemons").0, 0);
        assert_eq!(CALLS.take(), Vec::<String>::new());
    }

    #[test]
    fn services_leave_also_when_the_node_has_just_lost_its_leader() {
        let mut bed = bed();
        (bed.mode, bed.next_mode) = (Mode::Joining, Some(Mode::NoQuorum));
        let (code, said) = cluster(&mut bed, "stop");
        assert!(code == 1 && said.contains("these still run on alpha: disk, web"), "{said}");
        assert_eq!(CALLS.take(), [SHOW]);
        bed.mode = Mode::Joining;
        let (code, said) = cluster(&mut bed, "stop");
        assert!(code == 0 && said.contains("alpha is not connected to the cluster"), "{said}");
    }

    #[test]
    fn a_disarmed_node_stops_only_if_nothing_runs_there() {
        let mut bed = bed();
        assert_eq!(bed.crm(&["disarm", "--for", "1h"]).0, 0);
        for force in [false, true] {
            let words =
                if force { &["--force", "cluster", "stop"][..] } else { &["cluster", "stop"] };
            let (code, _, said) = bed.crm(words);
            assert!(code == 1 && said.contains("cannot leave it: disk, web"), "{said}");
            assert!(said.contains("do this: crm arm"), "{said}");
            assert_eq!(CALLS.take(), [SHOW]);
        }
        assert_eq!(cluster(&mut bed, "stop --keep-daemons").0, 0);
        all_left().into_iter().for_each(|command| drop(bed.state.apply(command)));
        assert_eq!(cluster(&mut bed, "stop").0, 0);
        assert_eq!(CALLS.take(), [SHOW, "systemctl stop crmd crm-blockd"]);
    }

    #[test]
    fn a_machine_without_the_units_is_told_the_commands() {
        let mut bed = bed();
        bed.programs = |_, _| Ok("LoadState=loaded\n\nLoadState=not-found\n".to_owned());
        let (code, said) = cluster(&mut bed, "start");
        assert!(code == 1 && said.contains("lacks the systemd units"), "{said}");
        assert!(said.contains("`crm blockd` and `crm daemon`"), "{said}");
        bed.programs = |_, _| Err(std::io::Error::other("not booted with systemd"));
        let (code, said) = cluster(&mut bed, "stop");
        assert!(code == 1 && said.contains("systemd does not run"), "{said}");
        bed.settings = || Ok(None);
        let (code, said) = cluster(&mut bed, "start");
        assert!(code == 1 && said.contains("in no cluster"), "{said}");
    }

    #[test]
    fn a_witness_has_one_unit() {
        let mut bed = bed();
        bed.settings = || Ok(Some(NodeSettings { witness: true, ..NodeSettings::default() }));
        assert_eq!(cluster(&mut bed, "enable").0, 0);
        let show = SHOW.replace("crm-blockd ", "");
        assert_eq!(CALLS.take(), [show.as_str(), "systemctl enable crmd"]);
    }

    #[test]
    fn a_script_can_wait_until_the_node_is_a_member() {
        let mut bed = bed();
        let (code, said) = cluster(&mut bed, "wait_for_startup");
        assert_eq!((code, said.as_str()), (0, "alpha is a member of cluster lab\n"));
        bed.mode = Mode::Joining;
        let (code, said) = cluster(&mut bed, "wait_for_startup 10ms");
        assert!(code == 1 && said.contains("alpha is not a member after 10ms"), "{said}");
        bed.down = true;
        let (code, said) = cluster(&mut bed, "wait_for_startup 10ms");
        assert!(code == 1 && said.contains("crmd does not answer after 10ms"), "{said}");
    }
}
