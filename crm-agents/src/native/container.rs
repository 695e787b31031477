//! The `container` agent: boots a directory with LXC or systemd-nspawn.

use super::container_init::Init;
use super::container_network::Network;
use super::context::{Context, Failure, note};
use super::transient::Transient;
use super::{Action, Agent, nfsd_holds, param, rpc};
use crate::exec;
use crm_core::status::rc;
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use std::io;
use std::path::Path;
use std::time::Duration;

/// How long a container that reboots may be without an init.
const REBOOT: Duration = Duration::from_secs(10);
/// The part of a stop's time limit that is kept for what follows the shutdown.
const RESERVE: Duration = Duration::from_secs(20);

/// How long the shutdown may take when it can save nothing. Without its disk it would not end.
const WITHOUT_DISK: Duration = Duration::from_secs(5);

/// The agent.
pub(super) static AGENT: Agent = Agent {
    name: "container",
    replaces: &[],
    about: "Boots a container with LXC or systemd-nspawn. A frozen one has failed. A stop kills what does not shut down in time. Needs systemd",
    promotable: false,
    migratable: false,
    params: &[
        param("name", true, "Name of the container; it runs as the unit crm-container-NAME"),
        param("engine", true, "lxc or nspawn"),
        param("root", true, "Its root directory"),
        param("bridge", false, "The bridge for its eth0; default: no network"),
        param("mac", false, "Ethernet address of eth0; default: a new one at each start"),
        param("ip", false, "Address of eth0; default: the container sets one itself"),
        param("cidr_netmask", false, "Length of the prefix of `ip`, which needs it"),
        param("gateway", false, "Its default route"),
        param(
            "nfs_server",
            false,
            "true: it may run an NFS server. Its root can then reach the files of the node",
        ),
        param("options", false, "Further arguments of lxc-start or systemd-nspawn"),
    ],
    run,
};

fn run(context: &Context, action: Action) -> Result<i32, Failure> {
    let name = context.need("name")?;
    let (unit, network) = (Transient::new("container", &name)?, Network::of(&name));
    match action {
        Action::Start => start(context, &unit, &network),
        Action::Stop => stop(context, &unit, &network).map(|()| rc::OK),
        Action::Monitor | Action::Notify | Action::Promote | Action::Demote => {
            monitor(context, &unit, &network)
        }
    }
}

/// Returns the command that runs the container until it ends.
fn command(context: &Context, network: &Network) -> Result<Vec<String>, Failure> {
    let (name, root) = (context.need("name")?, context.need("root")?);
    let (space, nfs) = (network.path(), context.flag("nfs_server", false));
    let (package, mut words) = match context.need("engine")?.as_str() {
        "lxc" => {
            let mut settings = vec![
                format!("lxc.rootfs.path=dir:{root}"),
                format!("lxc.uts.name={name}"),
                format!("lxc.namespace.share.net={space}"),
                // Otherwise it leaves the control group of the unit.
                "lxc.cgroup.relative=1".to_owned(),
            ];
            // The kernel's server mounts nfsd, and NFS-Ganesha calls `open_by_handle_at`.
            let open = ["lxc.apparmor.profile=unconfined", "lxc.seccomp.profile="];
            settings.extend(open.into_iter().filter(|_| nfs).map(str::to_owned));
            let mut words = vec![
                "/usr/bin/lxc-start".to_owned(),
                "--foreground".to_owned(),
                format!("--name={name}"),
                "--rcfile=/usr/share/lxc/config/common.conf".to_owned(),
            ];
            words.extend(settings.iter().map(|setting| format!("--define={setting}")));
            ("lxc", words)
        }
        "nspawn" => {
            let fixed = ["/usr/bin/systemd-nspawn", "--boot", "--keep-unit", "--link-journal=no"];
            let mut words = Vec::from(fixed.map(str::to_owned));
            words.extend([
                format!("--machine={name}"),
                format!("--directory={root}"),
                format!("--network-namespace-path={space}"),
            ]);
            words.extend(nfs.then(|| "--system-call-filter=open_by_handle_at".to_owned()));
            ("systemd-container", words)
        }
        other => {
            let why = format!("engine is lxc or nspawn, not `{other}`");
            return Err(Failure::new(rc::ERR_CONFIGURED, why));
        }
    };
    if let Some(program) = words.first().filter(|program| !Path::new(program).exists()) {
        let why = format!("{program} is not here (apt-get install {package})");
        return Err(Failure::new(rc::ERR_INSTALLED, why));
    }
    words.extend(context.words("options"));
    Ok(words)
}

fn start(context: &Context, unit: &Transient, network: &Network) -> Result<i32, Failure> {
    let command = command(context, network)?;
    if unit.main_process(context)?.is_some() {
        return monitor(context, unit, network);
    }
    stop(context, unit, network)?;
    // A container cannot load modules.
    if context.flag("nfs_server", false)
        && !nfsd_holds::in_kernel()
        && let Err(error) = exec::call("modprobe", &["nfsd"])
    {
        note(&format!("the container cannot use the kernel's NFS server: {error}"));
    }
    network.make(context)?;
    // systemd-nspawn ends with 133 when the container reboots.
    let properties = [
        "Delegate=yes",
        "RestartForceExitStatus=133",
        "SuccessExitStatus=133",
        "RestartSec=0",
        "TimeoutStopSec=5s",
    ];
    unit.start(&properties, &command)?;
    match init(context, unit, context.left())? {
        Some(_) => Ok(rc::OK),
        None => Err(unit.failure("the container has ended at once")),
    }
}

/// Waits up to `limit` until the engine has started the init. `None` if the engine has ended.
fn init(context: &Context, unit: &Transient, limit: Duration) -> Result<Option<Init>, Failure> {
    let look = || match unit.main_process(context) {
        Ok(Some(engine)) => Init::below(engine).map(|init| Ok(Some(init))),
        other => Some(other.map(|_| None)),
    };
    rpc::repeat(limit, || look().ok_or_else(|| io::ErrorKind::TimedOut.into()))
        .map_err(|_| unit.failure("the container has no init"))?
}

fn monitor(context: &Context, unit: &Transient, network: &Network) -> Result<i32, Failure> {
    match init(context, unit, REBOOT.min(context.left()))? {
        Some(init) if init.is_frozen() => {
            Err(Failure::new(rc::ERR_GENERIC, "the container is frozen"))
        }
        Some(_) => Ok(rc::OK),
        // Its address still answers, and its NFS server may still run. So it needs a stop.
        None if network.exists() => Err(unit.failure("the container has ended")),
        None => Ok(rc::NOT_RUNNING),
    }
}

/// Returns whether the file system of a directory has failed, or is read-only.
fn takes_no_writes(directory: &str) -> bool {
    let made = rustix::fs::open(directory, OFlags::TMPFILE | OFlags::WRONLY, Mode::empty());
    matches!(made, Err(Errno::IO | Errno::ROFS))
}

fn stop(context: &Context, unit: &Transient, network: &Network) -> Result<(), Failure> {
    if let Some(init) = unit.main_process(context)?.and_then(Init::below) {
        init.thaw(unit.name())?;
        let left = context.left();
        let limit = left.saturating_sub(RESERVE).max(left / 2);
        // A file system learns of a lost disk only when it writes, so this is asked again.
        let has_disk = || !context.get("root").is_some_and(|root| takes_no_writes(&root));
        if !init.shut_down(|waited| waited < limit && (waited < WITHOUT_DISK || has_disk())) {
            note("the container has not shut down in time, and is killed");
            init.kill(context.left() / 2);
        }
    }
    unit.stop()?;
    network.remove()
}
