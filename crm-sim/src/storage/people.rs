//! What people ask for.

use super::deeds::{Deed, Meaning, entry};
use super::promises::id;
use super::world::{POOLS, Plant, World};
use crm_core::cib::{Cib, FIRST_VOLUME_PORT, Replica, Volume, VolumeOptions};
use crm_core::operation::{Operation, Resize, Service};
use crm_core::refusal::{Code, Refusal};
use crm_core::storage::{Cause, DiskId, Snapshot, StorageEntry};
use crm_core::store::{Command, Decision, JobEntry};
use crm_operations::drafts::whole;
use crm_operations::job::{deletion, may_cancel, may_decide};
use crm_operations::storage::kept;
use crm_operations::storage::placing::{Request, replicas};
use crm_policy::replicas::EVACUATED;
use std::collections::BTreeSet;

pub(super) const SIZE: u64 = 1 << 26;
/// Volumes have one of so many names, so that a name is often used again.
const NAMES: u64 = 3;

/// What a wish is called, and what the guards say to it.
type Wish = (&'static str, Deed);

fn nothing(why: &str) -> Refusal {
    Refusal::new(Code::NotFound, why)
}

/// Returns the definition of a new volume on these disks.
pub(super) fn plain(name: &str, day0: u64, replicas: Vec<Replica>) -> Volume {
    Volume {
        name: name.to_owned(),
        size_bytes: SIZE,
        device: format!("/dev/crm/by-name/{name}"),
        replicas,
        port: FIRST_VOLUME_PORT,
        day0,
        assume_clean: false,
        small_sectors: false,
        options: VolumeOptions::default(),
        far: BTreeSet::new(),
    }
}

impl World {
    /// Lets a person give a command. Sometimes the guards judge a second one on the same status.
    pub(super) fn wish(&mut self) -> Result<(), String> {
        let name = format!("r{}", self.dice(NAMES));
        if self.dice(5) == 0 && whole(self.state(), &name).is_ok() {
            self.snapshot("snapshot", &name, Cause::Person);
        }
        let (what, deed) = self.any_wish(&name);
        let second = (deed.is_ok() && self.dice(4) == 0).then(|| self.any_wish(&name));
        self.perform(what, deed)?;
        if let Some((what, deed)) = second
            && self.perform(what, deed)?
        {
            self.count("two at once");
        }
        Ok(())
    }

    fn any_wish(&mut self, name: &str) -> Wish {
        let complete = self.state().storage.snapshots.values().filter(|one| one.complete);
        let snapshot = self.pick(complete.cloned().collect());
        let volume = self.state().cib.volume(name).cloned();
        let node = self.pick(self.names()).unwrap_or_default();
        match (self.dice(32), volume, snapshot) {
            (0..4, _, Some(one)) => ("rollback", self.roll_back(&one)),
            (4, _, Some(one)) => ("snapshot deleted", delete_snapshot(&one)),
            (5, ..) => ("evacuate", self.operate(Operation::Evacuate { node })),
            (6, ..) => ("cancel", self.cancel()),
            (7, ..) => ("reopen", self.reopen()),
            (8 | 9, ..) => self.tidy(name),
            (10..14, ..) | (14..20, None, _) => self.old_file(name),
            (20..24, None, Some(one)) => {
                self.names().iter().for_each(|node| self.survey(node));
                let snapshot = one.key();
                let volume = name.to_owned();
                ("clone", self.operate(Operation::Clone { snapshot, volume }))
            }
            (24, None, _) => ("create on used disks", self.create_on_used(name, &node)),
            (choice, None, _) => match self.new_volume(name) {
                Ok(volume) if choice == 25 => self.receive(volume),
                new => ("create", new.and_then(|volume| self.create(volume))),
            },
            (14, Some(volume), _) => ("delete", self.delete(&volume)),
            (15 | 16, Some(_), _) => ("left out", self.apply_file(self.edited(name, None))),
            (17, Some(Volume { name: volume, size_bytes, .. }), _) => {
                let resize = Resize { volume, size_bytes: size_bytes + SIZE, grow: None };
                ("resize", self.operate(Operation::Resize(resize)))
            }
            (18..21, Some(volume), _) => self.receive(volume),
            (_, Some(volume), _) => self.change_replica(volume, &node),
        }
    }

    fn change_replica(&mut self, old: Volume, other: &str) -> Wish {
        let node = self.pick(old.replicas).map(|replica| replica.node).unwrap_or_default();
        let volume = old.name;
        let pool = POOLS[usize::from(self.dice(8) == 0)].0;
        let choice = self.dice(12);
        let rare = self.dice(6) == 0;
        let on = if choice < 2 { &node } else { other };
        let used = self.used_disk(on).filter(|_| rare);
        let new = used.unwrap_or_else(|| self.new_disk(&volume, on, pool));
        let (what, operation) = match choice {
            0 | 1 => ("replace here", Operation::Replace { volume, node, with: Some(new) }),
            2 => ("replace elsewhere", Operation::Replace { volume, node, with: Some(new) }),
            3..6 => {
                let far = self.dice(6) == 0;
                ("add-replica", Operation::AddReplica { volume, replica: new, far })
            }
            6 => ("remove-replica", Operation::RemoveReplica { volume, node }),
            7 if rare => return ("invalidate", self.give_up(&volume, &node)),
            7 => ("invalidate", Operation::Invalidate { volume, node }),
            _ => {
                let pool = rare.then(|| pool.to_owned());
                ("move", Operation::MoveReplica { volume, from: node, to: None, pool })
            }
        };
        (what, self.operate(operation))
    }

    /// Gives up a replica by a decision, which needs no job.
    pub(super) fn give_up(&self, name: &str, node: &str) -> Deed {
        let decision = Decision::GiveUp;
        self.judge(false, |facts| may_decide(&self.status, (name, node), decision, facts))?;
        let volume = name.to_owned();
        let node = node.to_owned();
        Ok((Command::DecideReplica { volume, node, decision }, Meaning::Plain))
    }

    /// Returns what `NODE:@POOL` stands for.
    pub(super) fn new_disk(&mut self, volume: &str, node: &str, pool: &str) -> Replica {
        let unique = [self.dice(u64::MAX), 0];
        let site = self.state().cib.site(pool, node);
        let disk = site.map(|site| site.new_disk(node, volume, unique)).unwrap_or_default();
        Replica { node: node.to_owned(), disk }
    }

    /// Returns a disk of a node that is kept, or that the cluster does not know.
    fn used_disk(&mut self, node: &str) -> Option<Replica> {
        let idle =
            |path: &&String| self.state().storage.disk(node, path).is_none_or(|d| d.is_kept());
        let disk = self.pick(self.nodes[node].objects.keys().filter(idle).cloned().collect())?;
        Some(Replica { node: node.to_owned(), disk })
    }

    fn new_volume(&mut self, name: &str) -> Result<Volume, Refusal> {
        let mut volume = plain(name, self.new_data(), Vec::new());
        if self.dice(4) == 0 {
            let schedule = [("snapshot-every", "30s"), ("snapshot-keep", "2")];
            volume.options.0 = schedule.map(|(k, value)| (k.to_owned(), value.to_owned())).into();
        }
        let count = self.pick(vec![1, 2, 2, 2, 3]).unwrap_or(2);
        let pool = Some(POOLS[usize::from(self.dice(8) == 0)].0);
        let placed =
            replicas(&self.status, &volume, Request { count, pool, ..Request::default() })?;
        Ok(Volume { replicas: placed.replicas, assume_clean: placed.thin, ..volume })
    }

    pub(super) fn create(&self, volume: Volume) -> Deed {
        let name = volume.name.clone();
        let volume = Some(volume);
        let service = Service { name, statements: String::new(), volume, files: None };
        self.operate(Operation::Create(Box::new(service)))
    }

    fn create_on_used(&mut self, name: &str, node: &str) -> Deed {
        let used = self.used_disk(node).ok_or_else(|| nothing("no disk is kept"))?;
        let day0 = self.new_data();
        self.create(plain(name, day0, vec![used]))
    }

    pub(super) fn delete(&self, volume: &Volume) -> Deed {
        let command = self.admit(deletion(self.state(), self.asker(), &volume.name)?)?;
        Ok((command, Meaning::Deletes(Box::new(volume.clone()))))
    }

    pub(super) fn roll_back(&mut self, snapshot: &Snapshot) -> Deed {
        snapshot.copies.keys().for_each(|node| self.survey(node));
        self.operate(Operation::RollBack { snapshot: snapshot.key() })
    }

    fn cancel(&mut self) -> Deed {
        let open = self.state().jobs.open().filter(|job| may_cancel(job).is_ok());
        let id = self.pick(open.map(|job| job.id).collect()).ok_or_else(|| nothing("no job"))?;
        Ok((Command::Job(JobEntry::Cancel(id)), Meaning::Plain))
    }

    /// Opens the evacuated nodes again.
    fn reopen(&mut self) -> Deed {
        let mut cib = Cib::clone(&self.state().cib);
        for node in &mut cib.nodes {
            node.attributes.unset(EVACUATED);
        }
        self.apply_file(cib)
    }

    /// Does something about the disks that are kept.
    fn tidy(&mut self, name: &str) -> Wish {
        let one = self.pick(kept::select(self.state(), |_, _, disk| disk.is_kept()));
        match (self.dice(5), one) {
            (0, Some(one)) => ("discard", discard(vec![one])),
            (1, _) => ("discard", kept::of_deleted(self.state(), name).and_then(discard)),
            (2, Some((node, disk))) => ("recover", self.recover(&Replica { node, disk })),
            _ => ("reclaim", self.reclaim()),
        }
    }

    fn recover(&self, disk: &Replica) -> Deed {
        let made =
            self.judge(false, |facts| kept::recover(&self.status, disk, &mut *facts.inspect))?;
        entry(StorageEntry::Begin(Box::new(made)), Meaning::Recovers(id(disk)))
    }

    fn reclaim(&self) -> Deed {
        let all = kept::select(self.state(), |_, _, disk| disk.is_kept());
        let removal = match self.plant {
            Plant::HastyReclaim => Some(StorageEntry::Free(all)),
            _ => kept::reclaim(&self.status, all),
        };
        entry(removal.ok_or_else(|| nothing("no disk is spare"))?, Meaning::Plain)
    }
}

pub(super) fn discard(disks: Vec<DiskId>) -> Deed {
    entry(StorageEntry::Free(disks.clone()), Meaning::Names(disks))
}

pub(super) fn delete_snapshot(one: &Snapshot) -> Deed {
    let copies = Meaning::Names(one.copies.clone().into_iter().collect());
    entry(StorageEntry::Delete { snapshot: one.key(), id: one.id, expired: false }, copies)
}
