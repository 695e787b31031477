//! `crm cluster health`: lists what needs attention, a line each.

use crate::fail::Fail;
use crate::shell::Shell;
use crate::status::patience::ask;
use crate::status::picture::Picture;
use crm_operations::problem::{self, Code, Problem, Subject};

/// Prints the problems. Refuses (exit code 1) if there is any.
pub(crate) fn run(shell: &mut Shell<'_>) -> Result<(), Fail> {
    let status = ask(shell)?;
    let mut problems = problem::all(&Picture::new(&status), &shell.zone);
    problems.retain(|problem| !problem.code.is_chosen());
    if status.state.cib.fencing_enabled() {
        // Only the daemon knows which nodes the devices have listed.
        let (coverage, ..) = shell.daemon.fencing()?;
        problems.extend(coverage.findings.iter().map(|finding| {
            Problem::new(Code::FencingGap, Subject::Cluster, format!("fencing: {finding}"))
                .remedy("crm fence status")
        }));
    }
    if problems.is_empty() {
        shell.ui.data("no problems");
        return Ok(());
    }
    shell.ui.data(&problems.iter().map(Problem::line).collect::<Vec<_>>().join("\n"));
    Err(Fail::Said)
}

#[cfg(test)]
mod tests {
    use crate::test_bed::{Bed, Scratch};
    use crm_core::cib::Role;
    use crm_core::report::{DiskState, ReplicaReport};
    use crm_core::store::Command;

    const TEXT: &str = "\
property stonith-enabled=true
primitive power stonith:fence_x params ip=1 pcmk_host_list=\"alpha delta\"
volume r0 size=1GiB replica=alpha:/a replica=delta:/d
primitive disk ocf:linbit:drbd params drbd_resource=r0
ms disks disk
primitive web Dummy
commit
";

    /// Returns a cluster without any problem.
    fn bed() -> Bed {
        let mut bed = Bed::new();
        let file = Scratch::new("health.crm", TEXT);
        let (code, _, said) = bed.crm(&["configure", "-f", &file.path()]);
        assert_eq!(code, 0, "{said}");
        let in_sync = ["alpha", "delta"].map(str::to_owned).into();
        bed.state.apply(Command::VolumeInSync {
            volume: "r0".to_owned(),
            epoch: 2,
            in_sync,
            day0: 0,
        });
        bed.runs("alpha", "power", Role::Started);
        bed.runs("alpha", "disk", Role::Promoted);
        bed.runs("delta", "disk", Role::Started);
        bed.runs("alpha", "web", Role::Started);
        bed
    }

    fn health(bed: &mut Bed) -> (u8, String) {
        let (code, out, said) = bed.crm(&["cluster", "health"]);
        assert_eq!(said, "");
        (code, out)
    }

    #[test]
    fn a_healthy_cluster_has_no_problems() {
        assert_eq!(health(&mut bed()), (0, "no problems\n".to_owned()));
    }

    #[test]
    fn a_replica_that_has_not_met_the_primary_is_a_problem() {
        let mut bed = bed();
        let day0 = bed.state.cib.volume("r0").unwrap().day0;
        let mut report = |node: &str, disk, primary| {
            let report = ReplicaReport { primary, ..ReplicaReport::new(disk, day0) };
            let attrs = &mut bed.state.status.nodes.get_mut(node).unwrap().attrs;
            attrs.insert(ReplicaReport::attribute("r0"), serde_json::to_string(&report).unwrap());
            health(&mut bed).1
        };
        report("alpha", DiskState::UpToDate, false);
        assert_eq!(report("delta", DiskState::Consistent, false), "no problems\n");
        let said = report("alpha", DiskState::UpToDate, true);
        assert!(said.contains("delta has not connected to the primary"), "{said}");
        assert_eq!(report("delta", DiskState::UpToDate, false), "no problems\n");
    }

    #[test]
    fn each_problem_is_a_line_and_the_exit_code_is_1() {
        let mut bed = bed();
        bed.away = Some("delta".to_owned());
        bed.runs("alpha", "disk", Role::Started);
        bed.runs("alpha", "web", Role::Stopped);
        let in_sync = ["alpha".to_owned()].into();
        bed.state.apply(Command::VolumeInSync {
            volume: "r0".to_owned(),
            epoch: 3,
            in_sync,
            day0: 0,
        });
        let want = "\
resource disk: promoted nowhere; do this: crm why disk
resource web: not running; do this: crm why web
node delta: OFFLINE
volume r0: delta is not up to date; do this: crm volume status r0
";
        assert_eq!(health(&mut bed), (1, want.to_owned()));
    }

    #[test]
    fn a_stopped_resource_is_no_problem_and_missing_fencing_is_one() {
        let mut bed = bed();
        assert_eq!(bed.crm(&["resource", "stop", "web"]).0, 0);
        bed.runs("alpha", "web", Role::Stopped);
        assert_eq!(health(&mut bed).0, 0);
        let off = ["configure", "property", "stonith-enabled=false"];
        let (code, _, said) = bed.crm(&off);
        assert_eq!(code, 0, "{said}");
        let want = "fencing is off (stonith-enabled=false)\n";
        assert_eq!(health(&mut bed), (1, want.to_owned()));
    }
}
