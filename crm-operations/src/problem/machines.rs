//! The problems that nodes report about their machines.

use super::{Code, Problem, Subject, few};
use crate::status::node_report::{Finding, Kind, findings, missing_secrets};
use crate::status::picture::{Picture, Tree};
use crm_core::cib::{Role, volume_of};

pub(super) fn reported(picture: &Picture<'_>) -> Vec<Problem> {
    let reply = picture.reply;
    let nodes = reply.nodes.iter().map(|(name, line)| (name, line.alive));
    let members = nodes.chain(reply.witnesses.iter().map(|(name, alive)| (name, *alive)));
    let mut out = Vec::new();
    // The report of a silent node is out of date.
    for (node, _) in members.filter(|(_, alive)| *alive) {
        for finding in findings(&reply.state, node) {
            let critical = stops_a_service(picture, node, &finding);
            out.extend(of_finding(node, &finding).map(|problem| problem.critical_if(critical)));
        }
        let secrets: Vec<&str> = missing_secrets(&reply.state, node).collect();
        if !secrets.is_empty() {
            let text = format!(
                "{node} lacks secrets, so their resources cannot start there: {}",
                few(&secrets)
            );
            let problem = Problem::new(Code::SecretMissing, Subject::Node(node.clone()), text);
            out.push(problem.remedy(
                "crm resource secret RESOURCE set PARAMETER, or copy the file from another node",
            ));
        }
    }
    out
}

/// Returns whether a service depends on the daemon that does not answer.
fn stops_a_service(picture: &Picture<'_>, node: &str, finding: &Finding) -> bool {
    let mut prims = picture.resources.iter().flat_map(Tree::prims);
    if finding.kind == Kind::PeerSilent {
        return prims.any(|prim| prim.role_on(&finding.name).is_some());
    }
    finding.kind == Kind::BlockdSilent
        && prims.filter(|prim| prim.role_on(node) == Some(Role::Promoted)).any(|prim| {
            let primitive = &prim.primitive;
            volume_of(&primitive.agent.to_string(), |name| primitive.params.get(name)).is_some()
        })
}

/// Describes that a node lacks an address of its own.
#[must_use]
pub fn of_address(node: &str, address: &str) -> Problem {
    let text =
        format!("{node} does not have its address {address}, so the others cannot reach it there");
    Problem::new(Code::AddressMissing, Subject::Node(node.to_owned()), text).remedy(
        "give the machine this address again, or write its new one in /etc/crm/node.yaml and restart crmd",
    )
}

/// Describes a finding of a node; `None` for one that this version does not know.
#[must_use]
pub fn of_finding(node: &str, finding: &Finding) -> Option<Problem> {
    let Finding { kind, name, since_ms } = finding;
    let about = |code, text: String| Problem::new(code, Subject::Node(node.to_owned()), text);
    let full = matches!(kind, Kind::DataFull | Kind::MountFull);
    let space = || {
        let how = if full { "is full" } else { "has less than 10 % of free space" };
        about(Code::NoSpace, format!("{name} on {node} {how}")).critical_if(full)
    };
    let problem = match kind {
        Kind::DataFilling | Kind::DataFull => {
            space().remedy("make room there: a node that cannot write its state cannot take over")
        }
        Kind::MountFilling | Kind::MountFull => space()
            .remedy("delete files, or grow the file system (`crm volume resize` grows a volume)"),
        Kind::MountDamaged => {
            about(Code::FileSystemDamaged, format!("the file system at {name} on {node} has errors"))
                .remedy(
                    "see `dmesg` there, and check that the disk works and has room; then restart its \
                     Filesystem resource, which runs fsck. If the errors stay, stop it and run `fsck -f`",
                )
        }
        Kind::AddressMissing => of_address(node, name),
        Kind::AlertMissing => {
            about(Code::AlertMissing, format!("{node} cannot run {name}, the program of an alert"))
                .remedy("install it, make it executable, or correct the path in the alert")
        }
        Kind::BlockdSilent => {
            about(Code::DaemonSilent, format!("crm-blockd on {node} does not answer"))
                .remedy(format!("see `systemctl status crm-blockd` on {node}"))
        }
        Kind::PeerSilent => {
            let text = format!("crmd on {name} does not answer, although its heartbeats arrive");
            Problem::new(Code::DaemonSilent, Subject::Node(name.clone()), text).remedy(format!(
                "run `crm doctor` on {name}; if that hangs too: crm node fence {name}"
            ))
        }
        Kind::VolumeSuspended => {
            let text = format!("volume {name}: all writes wait on {node}");
            let problem = Problem::new(Code::VolumeSuspended, Subject::Volume(name.clone()), text);
            problem
                .critical_if(true)
                .remedy(format!("`crm volume status {name}` on {node} says why"))
        }
        Kind::VolumeFailing => {
            let text = format!("volume {name}: writes fail on {node}, which has the only good copy");
            let problem = Problem::new(Code::VolumeFailing, Subject::Volume(name.clone()), text);
            problem.critical_if(true).remedy(format!(
                "`crm volume status {name}` on {node} has the error; when it is mended, restart the service"
            ))
        }
        Kind::VolumeNotLoaded => {
            let text = format!("volume {name}: {node} has no device of it, and cannot use it");
            Problem::new(Code::ReplicaNotLoaded, Subject::Volume(name.clone()), text).remedy(format!(
                "close the old device if a program on {node} has it open; else see `journalctl -u crmd` there"
            ))
        }
        Kind::Unknown => return None,
    };
    Some(problem.since(*since_ms))
}
