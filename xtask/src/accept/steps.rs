//! The steps of `cargo xtask accept`, in their order. Those about data come first.

use crate::debian;
use crate::nextest::{Ignored, Selection};

/// One row of the table.
#[derive(Debug, Clone, Copy)]
pub(super) struct Step {
    pub(super) name: &'static str,
    pub(super) about: &'static str,
    pub(super) work: Work,
    /// Variables that its programs get.
    pub(super) env: &'static [(&'static str, &'static str)],
}

/// What a step does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Work {
    /// Builds the package that all other steps test.
    Package,
    /// Runs a program of `tests/integration/walk`.
    Walk(&'static str),
    /// Starts the executable on what released builds have stored.
    Opens,
    /// Compares its interfaces with those of the last release.
    OldPrograms,
    Tests(Selection, Needs),
    /// Runs tests of the simulator's library in an optimised build.
    Sweep(Selection),
    /// Runs another command of xtask.
    Xtask(&'static str),
    /// The same, for a command that runs these tests in a virtual machine.
    Guest(&'static str, Selection),
    /// Runs the long forms of `fuzz-scheduler`.
    Fuzz,
}

/// What tests need besides `cargo xtask setup`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Needs {
    Nothing,
    Machines,
    Qemu,
    Schemathesis,
}

/// What may run while a step does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Company {
    /// Two other steps. It mostly waits, and measures no time.
    Any,
    /// One other step, because it has two clusters itself.
    OneOther,
    /// No other step of this kind. They build programs, share the lab, or measure times.
    InTurn,
    /// Nothing. Emulated machines need a core each, or they miss their heartbeats.
    Alone,
}

impl Step {
    /// Returns the Rust tests that the step runs.
    pub(super) const fn tests(&self) -> Option<Selection> {
        match self.work {
            Work::Tests(tests, _) | Work::Sweep(tests) | Work::Guest(_, tests) => Some(tests),
            Work::Package
            | Work::Walk(_)
            | Work::Opens
            | Work::OldPrograms
            | Work::Xtask(_)
            | Work::Fuzz => None,
        }
    }

    pub(super) fn company(&self) -> Company {
        match self.work {
            Work::Walk(line) if line.contains("--clusters") => Company::OneOther,
            Work::Walk(_) | Work::Opens | Work::OldPrograms => Company::Any,
            Work::Xtask(command) if command.starts_with("vm-") => Company::Alone,
            _ => Company::InTurn,
        }
    }

    const fn with(self, env: &'static [(&'static str, &'static str)]) -> Self {
        Self { env, ..self }
    }
}

pub(super) const fn step(name: &'static str, about: &'static str, work: Work) -> Step {
    Step { name, about, work, env: &[] }
}

/// A step that runs the command of xtask that has its name.
const fn xtask(name: &'static str, about: &'static str) -> Step {
    step(name, about, Work::Xtask(name))
}

const fn tests(filter: &'static str, needs: Needs) -> Work {
    Work::Tests(Selection { filter, ignored: Ignored::Too }, needs)
}

const fn ignored(filter: &'static str, needs: Needs) -> Work {
    Work::Tests(Selection { filter, ignored: Ignored::Only }, needs)
}

const fn sweep(filter: &'static str) -> Work {
    Work::Sweep(Selection { filter, ignored: Ignored::Only })
}

/// Tests that CI runs too, but with fewer cases or with the debug build.
const fn again(filter: &'static str) -> Work {
    Work::Tests(Selection { filter, ignored: Ignored::No }, Needs::Nothing)
}

const DEBIAN_13: &[(&str, &str)] = &[(debian::VARIABLE, "13")];

/// The steps of every run.
pub(super) const USUAL: &[Step] = &[
    step("package", "`./x package` in a clean clone", Work::Package),
    step("disks", "commands that could destroy data", Work::Walk("cases.py --clusters 2")),
    step("walk-scenes", "what walks have found", Work::Walk("walk.py --scene all")),
    step("walk-planted", "each law notices its planted fault", Work::Walk("walk.py --planted")),
    step(
        "walk",
        "300 random commands and faults",
        Work::Walk("walk.py --seed 1 --steps 300 --laws data"),
    ),
    step(
        "upgrade",
        "rolling upgrades from the last release and from the first",
        tests("binary(=upgrade) | binary(=soak) & test(nodes_of_two_versions)", Needs::Nothing),
    ),
    step("opens", "what released builds have stored is whole", Work::Opens),
    step("old-programs", "commands, exit codes and JSON of the last release", Work::OldPrograms),
    step(
        "pools",
        "pools, snapshots, backups, clients and Proxmox",
        tests("binary(=pools) - test(/^(linstor|pacemaker_nfs)::/)", Needs::Qemu),
    ),
    step("jobs", "jobs without their leader", ignored("binary(=jobs)", Needs::Nothing)),
    step(
        "manual",
        "the manual on machines",
        ignored(
            "binary(=machines) & test(/^(manual|own_data|recipes|upgrade)::/) \
             - test(a_container_on_three_nodes)",
            Needs::Machines,
        ),
    ),
    step(
        "setup-nfs-container",
        "NFS from a container",
        ignored("binary(=machines) & test(a_container_on_three_nodes)", Needs::Machines),
    ),
    step(
        "setup-live-migration",
        "guests without a SAN",
        ignored("binary(=machines) & test(/^migration::/)", Needs::Machines),
    ),
    step(
        "setup-pacemaker-nfs",
        "Pacemaker and NFS",
        tests("binary(=pools) & test(/^pacemaker_nfs::/)", Needs::Nothing),
    ),
    step("setup-linstor", "LINSTOR", tests("binary(=pools) & test(/^linstor::/)", Needs::Nothing)),
    step("left-out", "what the default filter leaves out of CI", again("not default()")),
    step("api", "generated requests to the API", ignored("binary(=web)", Needs::Schemathesis)),
    step("setup-shared-fs", "OCFS2, in virtual machines", Work::Xtask("vm-ocfs2")),
];

/// The further steps of `--all`.
pub(super) const MORE: &[Step] = &[
    step(
        "walk-four",
        "four nodes",
        Work::Walk("walk.py --shape four --seed 2 --steps 600 --laws data"),
    ),
    step(
        "walk-three",
        "three nodes",
        Work::Walk("walk.py --shape three --seed 3 --steps 600 --laws data"),
    ),
    step(
        "walk-two",
        "two nodes",
        Work::Walk("walk.py --shape two --seed 4 --steps 600 --laws data"),
    ),
    step(
        "walk-two-fenced",
        "two nodes with fencing",
        Work::Walk("walk.py --shape two-fenced --seed 5 --steps 600 --laws data"),
    ),
    step(
        "walk-witness",
        "two nodes and a witness",
        Work::Walk("walk.py --shape witness --seed 6 --steps 600 --laws data"),
    ),
    step(
        "sweep-storage",
        "simulated pools and their jobs",
        sweep("package(crm-sim) & test(/^storage::/)"),
    ),
    step(
        "vm-pools",
        "pools on LVM, LVM thin and ZFS",
        Work::Guest(
            "vm-pools",
            Selection {
                filter: "package(crm-pool) & (binary(=lvm) | binary(=zfs))",
                ignored: Ignored::Only,
            },
        ),
    ),
    step(
        "disks-lvm",
        "rollback, replace and deletion on LVM thin",
        Work::Walk(
            "cases.py --pools lvm-thin replace-after-rollback snapshot-of-blank \
             far-after-rollback refused-create both-disks-changed old-export file-again \
             rollback-namesake lost-snapshot-copy lost-copy-rollback remove-last-living \
             replace-last-living rebuild-drops-good-copy mounted-snapshot-takes-no-write",
        ),
    ),
    xtask("vm-devices", "open devices on ublk and NBD"),
    xtask("vm-writes", "writes in flight on ublk"),
    step("vm-writes-nbd", "the same on NBD", Work::Xtask("vm-writes nbd")),
    xtask("vm-power", "50 power cuts"),
    xtask("vm-disks", "slow, thin, stalled and failing disks"),
    step(
        "restores",
        "30 restores in a row",
        Work::Xtask("machines --rounds 30 manual::back_up_and_restore"),
    ),
    step(
        "sweep-volumes",
        "simulated replicas and leases",
        sweep("package(crm-sim) & test(/^(block|leases)::/)"),
    ),
    step(
        "lab",
        "the integration tests of CI",
        again("package(crm-integration) & default() - binary(=pools)"),
    ),
    step(
        "machines",
        "real services, remote nodes, examples and guides on machines",
        ignored(
            "binary(=machines) - test(/^(manual|migration|own_data|recipes|upgrade)::/)",
            Needs::Machines,
        ),
    ),
    xtask("vm-install", "the first hour on fresh machines"),
    xtask("vm-drain", "a drain with the kernel's NFS server, on ublk"),
    step("vm-drain-nbd", "the same on NBD", Work::Xtask("vm-drain nbd")),
    xtask("vm-watchdog", "a node that hangs resets itself"),
    xtask("vm-nfs", "the kernel's NFS clients in a power cut"),
    xtask("vm-nfsd", "the kernel's NFS server"),
    xtask("vm-adopt", "the adoption of Pacemaker and DRBD"),
    xtask("vm-agents", "built-in agents beside Debian's"),
    step(
        "manual-13",
        "the manual on Debian 13",
        ignored("binary(=machines) & test(/^manual::/)", Needs::Machines),
    )
    .with(DEBIAN_13),
    step("vm-writes-13", "writes in flight on Debian 13", Work::Xtask("vm-writes")).with(DEBIAN_13),
    step("vm-install-13", "the first hour on Debian 13", Work::Xtask("vm-install")).with(DEBIAN_13),
    step("flood", "a minute of silent connections", again("binary(=flood)"))
        .with(&[("CRM_FLOOD_SECONDS", "60")]),
    step("growth", "large configurations", Work::Xtask("bench growth")),
    step("large-volumes", "volumes of 16 and 64 TiB", Work::Xtask("bench volumes")),
    xtask("conformance", "Pacemaker's scheduler cases"),
    step("crmsh", "12,000 statements beside crmsh", ignored("binary(=crmsh)", Needs::Nothing)),
    step("fuzz-scheduler", "10,000 random clusters, and rare features", Work::Fuzz),
    step("sweep-planner", "the planner's laws", again("package(crm-fuzz)"))
        .with(&[("CRM_FUZZ_SEEDS", "20000")]),
    step(
        "sweep-clusters",
        "simulated clusters, and the wide model of the takeover",
        ignored(
            "package(crm-quorum) | package(crm-sim) - test(/^(block|leases|storage)::/)",
            Needs::Nothing,
        ),
    ),
    step(
        "sweep-consensus",
        "consensus under faults",
        again("package(crm-membership) & test(sim::no_seed)"),
    )
    .with(&[("CRM_SIM_SEEDS", "1000")]),
    step(
        "sweep-decoders",
        "decoders on random bytes",
        again(
            "kind(lib) & (package(crm-membership) | package(crm-block) | package(crm-replica)) \
             & test(/whatever_|nobody_meets|no_decoder|no_datagram/)",
        ),
    )
    .with(&[("PROPTEST_CASES", "20000")]),
];

/// Returns the steps of `--all`.
pub(super) fn all() -> impl Iterator<Item = &'static Step> {
    USUAL.iter().chain(MORE)
}

/// Returns the step with this name.
pub(super) fn named(name: &str) -> Result<&'static Step, String> {
    let found = all().find(|step| step.name == name);
    found.ok_or_else(|| format!("accept: there is no step `{name}`; `--list` shows them"))
}

#[cfg(test)]
mod tests {
    use super::all;
    use std::collections::BTreeSet;

    /// Results and logs are stored under these names.
    #[test]
    fn no_two_steps_have_one_name() {
        assert_eq!(all().map(|step| step.name).collect::<BTreeSet<_>>().len(), all().count());
    }
}
