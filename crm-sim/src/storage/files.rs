//! The files that people keep, and `crm apply`.

use super::deeds::{Deed, Meaning};
use super::world::{POOLS, Plant, World};
use crate::dice::roll;
use crm_core::cib::{Cib, Replica, Volume, pool_of};
use crm_core::text::complete;

/// How a file gives the replicas of its volumes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    /// As an export does, with all state.
    Export,
    /// As `NODE:@POOL`.
    Pool,
    /// As `replica-count` and `pool`.
    Count(usize),
}

impl World {
    /// Returns a configuration as a file of this style has it.
    pub(super) fn styled(&self, mut file: Cib, style: Style) -> Cib {
        for volume in file.volumes.iter_mut().filter(|_| style != Style::Export) {
            for Replica { node, disk } in &mut volume.replicas {
                let pool = pool_of(&file.pools, node, disk).map_or(POOLS[0].0, |(p, _)| &p.name);
                *disk = format!("@{pool}");
            }
            if let (Style::Count(count), Some(first)) = (style, volume.replicas.first()) {
                let open = Replica { node: String::new(), disk: first.disk.clone() };
                (volume.replicas, volume.far) = (vec![open; count], [].into());
            }
            (volume.day0, volume.assume_clean) = (0, false);
            if self.state().cib.volume(&volume.name).is_some() {
                volume.size_bytes = 0;
            }
        }
        file
    }

    /// Returns the present configuration with another definition of a volume, or without one.
    pub(super) fn edited(&self, name: &str, new: Option<Volume>) -> Cib {
        let mut file = Cib::clone(&self.state().cib);
        file.volumes.retain(|volume| volume.name != name);
        file.volumes.extend(new);
        file
    }

    pub(super) fn apply_file(&mut self, mut file: Cib) -> Deed {
        let mut random = self.dice(u64::MAX);
        let state = self.state();
        let raw = self.plant == Plant::RawFile && file.volumes.iter().all(|v| v.day0 != 0);
        if !raw {
            state.revive(&mut file)?;
            complete(&state.cib, &mut file, state.ports(), &mut || roll(&mut random, u64::MAX));
        }
        let commit = self.asker().commit(state, file.clone());
        let unguarded = raw || self.plant == Plant::HastyFile;
        Ok((if unguarded { commit } else { self.admit(commit)? }, Meaning::File(Box::new(file))))
    }

    /// Applies a file of an earlier moment: all of it, or what it says about one volume.
    pub(super) fn old_file(&mut self, name: &str) -> (&'static str, Deed) {
        let old = self.dice(self.people.files.len().max(1) as u64);
        let count = self.dice(3);
        let count = usize::try_from(count + 1).unwrap_or(1);
        let style = self.pick(vec![Style::Export, Style::Export, Style::Pool, Style::Count(count)]);
        let whole = self.dice(4) == 0;
        let files = self.people.files.iter().rev();
        let mut files = files.clone().skip(usize::try_from(old).unwrap_or(0)).chain(files);
        let found =
            files.find(|file| file.volume(name).is_some()).unwrap_or_else(|| &self.state().cib);
        let mut file = self.styled(Cib::clone(found), style.unwrap_or(Style::Export));
        if !whole {
            file = self.edited(name, file.volume(name).cloned());
        }
        let back = self.promises.past.iter().any(|one| one.awaited && one.name == name);
        (if back { "brought back" } else { "old file" }, self.apply_file(file))
    }
}
