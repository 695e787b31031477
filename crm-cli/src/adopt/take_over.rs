//! `crm adopt take-over`.

use super::old::{Old, STEP_LIMIT, ended, until};
use super::ours::{self, words};
use super::record::{Record, Stage};
use super::survey::survey;
use crate::fail::{Fail, version_of};
use crate::files::source;
use crate::shell::Shell;
use crate::status::replica_reports;
use crm_core::cib::{Cib, Constraint, Location, LocationTarget, Role, Score};
use crm_core::store::Decision;
use crm_core::xml::Document;
use crm_policy::adopt::{Running, after_demotion, is_volume, running};
use crm_policy::simulate::Policy;
use crm_proto::local::Request;
use std::time::Duration;

/// Begins the id of a location that keeps a primary on its node during the takeover.
const KEEP: &str = "adoption-keep-";
/// How long new volumes may take to connect, while the services are down.
const CONNECT_MS: u64 = 60_000;

struct Takeover {
    old: Old,
    record: Record,
    /// The old cluster before the takeover.
    document: Document,
    /// Our configuration after it.
    cib: Cib,
    /// What runs before it.
    before: Running,
    /// What keeps running.
    stays: Running,
}

pub(super) fn run(shell: &mut Shell<'_>, dry_run: bool, yes: bool) -> Result<(), Fail> {
    let (old, mut record) = (Old::all(shell)?, Record::new(shell)?);
    let (document, cib) = survey(shell, &old, &mut record)?;
    let before = running(&document, Policy::Pacemaker);
    let mut stays = &after_demotion(&document) & &before;
    stays.retain(|(id, ..)| !cib.primitive(id).is_some_and(is_volume));
    shell.ui.data(&crm_core::text::show(&cib));
    shell.ui.say(&format!(
        "keeps running: {}\nstops once: {}",
        words(&stays),
        words(&(&before - &stays))
    ));
    if dry_run {
        return old.in_sync(&record).map(|()| shell.ui.say("nothing was changed (--dry-run)"));
    }
    if !yes && !source::confirmed("Take over now?", "--yes")? {
        return Err(Fail::refused("nothing was changed"));
    }
    if let Err(why) = old.in_sync(&record) {
        shell.ui.say(&format!("waiting for DRBD: {why}"));
        until(STEP_LIMIT, || old.in_sync(&record))?;
    }
    record.enter(Stage::Drbd)?;
    Takeover { old, record, document, cib, before, stays }.carry_out(shell).map_err(|fail| {
        Fail::with_remedy(
            format!("the takeover has stopped: {fail}"),
            "`crm adopt hand-back` gives everything back to Pacemaker",
        )
    })
}

impl Takeover {
    fn carry_out(&mut self, shell: &mut Shell<'_>) -> Result<(), Fail> {
        shell.ui.say("1/5 crm looks at the running services");
        self.look(shell)?;
        shell.ui.say("2/5 Pacemaker stops the services on DRBD");
        self.release()?;
        shell.ui.say("3/5 the disks become volumes");
        self.attach(shell)?;
        shell.ui.say("4/5 crm starts the services");
        ours::change(shell, "manage the services", |cib| {
            cib.properties.unset("maintenance-mode");
        })?;
        let now = ours::settled(shell)?;
        let mut missing = self.before.clone();
        missing.retain(|(id, _, promoted)| {
            !now.iter().any(|(other, _, role)| other == id && role == promoted)
        });
        shell.ui.say("5/5 Pacemaker and Corosync are switched off");
        // If somebody starts Pacemaker again, it is in maintenance mode and leaves the disks alone.
        self.record.clones.keys().try_for_each(|id| self.old.target_role(id, "Stopped"))?;
        self.old.on_all(|node| {
            format!(
                "systemctl stop pacemaker && systemctl -q disable pacemaker{}",
                self.record.units[node]
            )
        })?;
        self.old.on_all(|_| "systemctl stop corosync".to_owned())?;
        ours::change(shell, "release the primaries", |cib| {
            cib.constraints.retain(|c| !c.id().starts_with(KEEP));
        })?;
        self.record.enter(Stage::Adopted)?;
        if !missing.is_empty() {
            return Err(Fail::refused(format!(
                "these have not started, and `crm why ID` tells why: {}",
                words(&missing)
            )));
        }
        shell.ui.say("crm runs the services. `crm adopt hand-back` goes back, until you run `crm adopt finish`");
        Ok(())
    }

    /// Loads the configuration without managing anything, and checks that the probes find what
    /// is to keep running.
    fn look(&self, shell: &mut Shell<'_>) -> Result<(), Fail> {
        for [node, name, value] in ours::attributes(&self.cib, &self.document.status) {
            let (node, name, value) = (node.clone(), name.clone(), Some(value.clone()));
            version_of(shell.daemon.change(&Request::SetNodeAttr { node, name, value })?)?;
        }
        ours::change(shell, "look at the services", |cib| {
            *cib = Cib { volumes: Vec::new(), ..self.cib.clone() };
            cib.properties.set("maintenance-mode", "true");
        })?;
        let seen = ours::settled(shell)?;
        let wrong = &(&self.stays - &seen) | &(&seen - &self.before);
        if !wrong.is_empty() {
            let remedy = "with `meta crm-native=false`, crm runs the same script as Pacemaker";
            return Err(Fail::refused(format!(
                "crm and Pacemaker disagree about {}: {remedy}",
                words(&wrong)
            )));
        }
        let (now, _) = self.old.cib()?;
        if now.cib.resources != self.document.cib.resources
            || running(&now, Policy::Pacemaker) != self.before
        {
            return Err(Fail::refused("Pacemaker's cluster has changed meanwhile"));
        }
        Ok(())
    }

    /// Ends all writes through DRBD, and takes it down while both disks are equal.
    fn release(&mut self) -> Result<(), Fail> {
        let Self { old, record, .. } = self;
        record.clones.keys().try_for_each(|id| old.target_role(id, "Slave"))?;
        let wanted = after_demotion(&self.document);
        // A failed stop ends the wait, too.
        until(STEP_LIMIT, || {
            // DRBD answers faster than Pacemaker, and asking it does not slow the stops down.
            let demoted = until(Duration::from_secs(10), || old.demoted(record));
            let (now, _) = old.cib()?;
            ended(&now, &["stop", "demote"])?;
            let left = &running(&now, Policy::Pacemaker) - &wanted;
            let busy = Fail::refused(format!("Pacemaker has not stopped {}", words(&left)));
            let stuck = || crm_policy::plan::plan(&crm_policy::simulate::input(&now)).is_empty();
            if left.is_empty() {
                demoted.map(Ok)
            } else if stuck() {
                Ok(Err(busy))
            } else {
                Err(busy)
            }
        })??;
        old.maintenance(true)?;
        old.in_sync(record)?;
        record.enter(Stage::Between)?;
        // Without its metadata, DRBD can never again take these disks for equal.
        let script = "drbdadm down \"$r\" && drbdadm -- --force wipe-md \"$r\"";
        old.on_all(|node| record.for_each(|disk| disk.is_on(node), script)).map(drop)
    }

    fn attach(&self, shell: &mut Shell<'_>) -> Result<(), Fail> {
        let primaries = (&self.before - &self.stays).into_iter().filter(|(.., promoted)| *promoted);
        let keep = primaries.filter_map(|(id, node, _)| {
            let target = LocationTarget::Resource(self.cib.top_of(&id)?.id().to_owned());
            let (id, role) = (format!("{KEEP}{id}-{node}"), Some(Role::Promoted));
            Some(Constraint::Location(Location {
                id,
                target,
                score: Score::INF,
                node,
                role,
                ..Location::default()
            }))
        });
        let keep: Vec<Constraint> = keep.collect();
        ours::change(shell, "take the disks", |cib| {
            cib.volumes.clone_from(&self.cib.volumes);
            cib.constraints.extend(keep.clone());
        })?;
        for volume in &self.cib.volumes {
            for replica in &volume.replicas {
                let (volume, node) = (volume.name.clone(), replica.node.clone());
                version_of(shell.daemon.change(&Request::DecideReplica {
                    volume,
                    node,
                    decision: Decision::Take,
                })?)?;
            }
        }
        for volume in &self.cib.volumes {
            let ready = |status: &crm_proto::local::StatusReply| {
                volume
                    .replicas
                    .iter()
                    .all(|r| replica_reports::of(status, &volume.name, &r.node).is_some())
                    && crm_operations::job::acceptance(status, volume).is_ok()
            };
            if replica_reports::until(shell, CONNECT_MS, |status| ready(status).then_some(()))?
                .is_none()
            {
                return Err(Fail::refused(format!(
                    "the nodes have not taken the disks: see `crm volume status {}`",
                    volume.name
                )));
            }
        }
        // The first probes found these running, or without their volume.
        let stopped = |id: &&String| {
            !self.stays.iter().any(|r| r.0 == **id)
                || (&self.before - &self.stays).iter().any(|r| r.0 == **id)
        };
        ours::forget(shell, self.record.primitives.iter().filter(stopped))
    }
}
