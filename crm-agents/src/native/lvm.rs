//! The `LVM-activate` agent: activates a volume group, or one of its logical volumes, on one node.
//! The group is protected by its system id or by a tag (lvmsystemid(7), lvm.conf(5)).

use super::context::{Context, Failure, tool};
use super::{Action, Agent, Param, filesystem, limited, param, volume};
use crm_core::status::rc;

/// The agent.
pub(super) static AGENT: Agent = Agent {
    name: "LVM-activate",
    replaces: &["ocf:heartbeat:LVM-activate"],
    about: "Activates logical volumes on this node",
    promotable: false,
    migratable: false,
    params: &[
        param("vgname", true, "Volume group"),
        param("lvname", false, "Only this logical volume"),
        Param {
            required: true,
            ..limited(
                "vg_access_mode",
                &["system_id", "tagging"],
                "What keeps other nodes from the group",
            )
        },
        limited(
            "activation_mode",
            &["exclusive"],
            "Whether other nodes may use it at the same time",
        ),
        param("tag", false, "The tag for `tagging`; default pacemaker"),
        param("partial_activation", false, "Also activate a group that lacks a disk"),
    ],
    run,
};

/// Runs LVM's commands for one group.
#[derive(Debug)]
struct Lvm {
    /// The only devices that LVM may look at, with commas between them.
    devices: Option<String>,
}

impl Lvm {
    /// A group on replicated volumes is also visible on their disks, and LVM refuses to work with
    /// duplicates. So it gets only the devices of the volumes, if the whole group is on them.
    fn for_group(context: &Context, group: &str) -> Self {
        let devices = Some(volume::devices(context).join(",")).filter(|list| !list.is_empty());
        let limited = Self { devices };
        let missing = ["--foreign", "--noheadings", "-o", "vg_missing_pv_count", group];
        let whole = limited.devices.is_some()
            && limited.run("vgs", &missing).is_ok_and(|count| count.trim() == "0");
        if whole { limited } else { Self { devices: None } }
    }

    fn run(&self, program: &str, args: &[&str]) -> Result<String, Failure> {
        let list = self.devices.iter().flat_map(|list| ["--devices", list]);
        tool(program, &list.chain(args.iter().copied()).collect::<Vec<_>>())
    }
}

fn run(context: &Context, action: Action) -> Result<i32, Failure> {
    let (group, volume) = (context.need("vgname")?, context.get("lvname"));
    let target = volume.as_ref().map_or_else(|| group.clone(), |name| format!("{group}/{name}"));
    let tag = match context.need("vg_access_mode")?.as_str() {
        "tagging" => Some(context.get("tag").unwrap_or_else(|| "pacemaker".to_owned())),
        "system_id" => None,
        other => {
            let why = format!("vg_access_mode={other} needs the package resource-agents");
            return Err(Failure::new(rc::ERR_INSTALLED, why));
        }
    };
    let devices = active(&group, volume.as_deref())?;
    match (action, devices.first()) {
        (Action::Start, _) => start(context, &group, &target, tag.as_deref())?,
        (Action::Stop, None) => {}
        (Action::Stop, Some(_)) => {
            let lvm = Lvm::for_group(context, &group);
            lvm.run("lvchange", &["--activate", "n", &target])?;
            if let Some(tag) = tag
                && active(&group, None)?.is_empty()
            {
                lvm.run("vgchange", &["--deltag", &tag, &group])?;
            }
        }
        (_, None) => return Ok(rc::NOT_RUNNING),
        (_, Some(device)) if context.check_level() >= 10 => {
            filesystem::read_device(&format!("/dev/mapper/{device}"))?;
        }
        (_, Some(_)) => {}
    }
    Ok(rc::OK)
}

/// Returns the devices of the group or volume. LVM's own commands would read all disks for that.
fn active(group: &str, volume: Option<&str>) -> Result<Vec<String>, Failure> {
    let columns = ["info", "-c", "--noheadings", "--separator", "/", "-o", "vg_name,lv_name,name"];
    let device = |line: &str| {
        let (name, device) = line.strip_prefix(group)?.strip_prefix('/')?.split_once('/')?;
        (!name.is_empty() && volume.is_none_or(|volume| volume == name)).then(|| device.to_owned())
    };
    Ok(tool("dmsetup", &columns)?.lines().filter_map(device).collect())
}

fn start(context: &Context, group: &str, target: &str, tag: Option<&str>) -> Result<(), Failure> {
    let lvm = Lvm::for_group(context, group);
    if lvm.devices.is_none() {
        // The disk may have appeared since LVM has last looked.
        tool("pvscan", &["--cache"])?;
    }
    let report = [
        "--foreign",
        "--noheadings",
        "--separator",
        "/",
        "-o",
        "systemid,vg_missing_pv_count",
        group,
    ];
    let report = lvm.run("vgs", &report)?;
    let (owner, missing) = report.trim().split_once('/').unwrap_or_default();
    let partial = context.flag("partial_activation", false);
    if missing != "0" && !partial {
        let why = format!("{group} lacks a disk; partial_activation=true accepts that");
        return Err(Failure::new(rc::ERR_GENERIC, why));
    }
    let volumes = lvm
        .run("lvs", &["--foreign", "--noheadings", target])
        .map_err(|f| Failure::new(rc::ERR_CONFIGURED, f.why))?;
    if volumes.trim().is_empty() {
        return Err(Failure::new(rc::ERR_CONFIGURED, format!("{group} has no logical volume")));
    }
    let mut args = vec!["--activate", "y", target];
    args.extend(partial.then_some("--partial"));
    let allowed = format!("activation/volume_list=[\"{group}\"]");
    if let Some(tag) = tag {
        take_by_tag(&lvm, group, tag)?;
        args.extend(["--config", &allowed]);
    } else {
        take_by_id(&lvm, group, owner)?;
    }
    lvm.run("lvchange", &args).map(drop)
}

fn take_by_id(lvm: &Lvm, group: &str, owner: &str) -> Result<(), Failure> {
    if owner.is_empty() {
        let why = format!("{group} has no system id: set one with `vgchange --systemid`");
        return Err(Failure::new(rc::ERR_CONFIGURED, why));
    }
    let said = tool("lvm", &["systemid"])?;
    let own = said.split_once(':').map_or("", |(_, id)| id.trim());
    if own.is_empty() {
        return Err(Failure::new(rc::ERR_ARGS, "set global/system_id_source in lvm.conf"));
    }
    if own != owner {
        let access = format!("local/extra_system_ids=[\"{owner}\"]");
        lvm.run("vgchange", &["--yes", "--config", &access, "--systemid", own, group])?;
    }
    // Otherwise a node that owned the group when it died would activate it at boot.
    if lvm.run("vgs", &["--noheadings", "-o", "autoactivation", group])?.contains("enabled") {
        lvm.run("vgchange", &["--setautoactivation", "n", group])?;
    }
    Ok(())
}

fn take_by_tag(lvm: &Lvm, group: &str, tag: &str) -> Result<(), Failure> {
    // The command fails if there is no list, and then each node may activate each group.
    let names = |list: &str| {
        list.split('"').any(|word| word == group || word.strip_prefix('@') == Some(tag))
    };
    if !tool("lvmconfig", &["activation/volume_list"]).is_ok_and(|list| !names(&list)) {
        let why = format!("set activation/volume_list in lvm.conf, without {group} and @{tag}");
        return Err(Failure::new(rc::ERR_ARGS, why));
    }
    lvm.run("vgchange", &["--addtag", tag, group]).map(drop)
}
