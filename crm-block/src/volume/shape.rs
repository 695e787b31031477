//! Changes of the definition while the volume is up, and the moves of the metadata that they need.

use super::links::Link;
use super::{Volume, set_limits};
use crate::area::{self, DiskArea, place_to_move};
use crate::data::Data;
use crate::ledger::{Home, Next};
use crate::pins::PinFile;
use crate::refusal::Refused;
use crate::sums::AT_ONCE;
use crate::{attach, files, store};
use crm_proto::block::{self as proto, VolumeSpec};
use crm_replica::area::Area;
use crm_replica::bitmap::index;
use crm_replica::meta::Layout;
use crm_replica::{Disk, Event, Shape, checksums};
use std::fs::File;
use std::io;
use std::sync::{Arc, PoisonError};

impl Volume {
    /// Applies a new definition that changes nothing that is stored with the data.
    pub(crate) fn set_spec(&self, spec: VolumeSpec) {
        set_limits(&mut self.lock().engine, &spec);
        self.tune_disk(&spec);
        *self.spec.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(spec);
        self.expire_proof();
    }

    fn tune_disk(&self, spec: &VolumeSpec) {
        if let Ok(data) = self.data() {
            data.disk.skip_flushes(spec.skip_flushes);
            data.disk.set_thin(spec.thin);
        }
    }

    /// Applies a changed definition. `renewed` is the mask of replicas that belong to other nodes
    /// than before. If it is refused, the definition has not changed.
    pub(crate) fn reshape(&self, spec: VolumeSpec, renewed: u8) -> Result<(), Refused> {
        let size = spec.size_bytes;
        let former = self.lock().area;
        // A disk that has failed is prepared when it is attached again.
        if self.lock().engine.disk() != Disk::Diskless {
            self.make_room(&spec)?;
        }
        let area = self.lock().area;
        if let Some(former) = former.filter(|former| spec.thin && Some(*former) != area) {
            self.clear(former);
        }
        self.apply(spec, renewed, area)?;
        // A disk that has grown only a little cannot hold the old and the new area at once.
        let move_back = || match area::place(self.data()?.disk.length()?, size) {
            Some(_) => self.migrate(),
            None => Ok(()),
        };
        if former.is_some()
            && area.is_none()
            && let Err(Refused { why, .. }) = move_back()
        {
            tracing::warn!(volume = self.name, why, "the metadata stays in files");
        }
        self.describe();
        Ok(())
    }

    /// Zeroes an area that the metadata has left, before it becomes a part of the volume. So an
    /// empty volume is still empty when it has grown.
    fn clear(&self, Area { room, end }: Area) {
        let zero = |data: Arc<Data>| data.disk.zero(room..end, &|| {});
        if let Err(error) = self.data().and_then(zero) {
            tracing::warn!(volume = self.name, %error, "former metadata stays in the added space");
        }
    }

    fn apply(&self, spec: VolumeSpec, renewed: u8, area: Option<Area>) -> io::Result<()> {
        let shape = Shape {
            size: spec.size_bytes,
            replicas: u8::try_from(spec.replicas.len()).map_err(io::Error::other)?,
            free: store::mask(&spec, |r| r.node.is_empty()),
            far: store::mask(&spec, |r| spec.far.contains(&r.node)),
            renewed,
            assume_clean: spec.assume_clean,
            room: area.map(|area| area.room),
        };
        self.tune_disk(&spec);
        let mut core = self.lock();
        set_limits(&mut core.engine, &spec);
        core.links.resize_with(spec.replicas.len(), Link::default);
        *self.spec.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(spec);
        self.expire_proof();
        self.drive(core, Some(Event::Reshape(shape)));
        Ok(())
    }

    /// Prepares the disk and the metadata for a new definition, or says why they cannot hold it.
    fn make_room(&self, spec: &VolumeSpec) -> Result<(), Refused> {
        let (data, size, area) = (self.data()?, spec.size_bytes, self.lock().area);
        if area.is_some_and(|area| size <= area.room) {
            return Ok(());
        }
        let memory = self.places.memory(&self.name);
        if area.is_some() {
            match place_to_move(&data.disk, &memory, size, area) {
                Ok(place) => return self.move_to(place),
                Err(Refused { code: "no-space", .. }) => {}
                Err(no) => return Err(no),
            }
        }
        let fits = attach::need_length(&data.disk, &memory, size);
        fits.map_err(|no| Refused::new("io", format!("the disk here {no}")))?;
        if let Some(area) = area {
            return self.move_to_files(area, spec);
        }
        let old = self.spec();
        if data.sums.shelf().is_some() {
            files::open_sums(&self.places.sums(&self.name), size)?;
        }
        let layout = Layout::new(size, spec.replicas.len());
        if layout != Layout::new(old.size_bytes, old.replicas.len()) {
            let path = self.places.meta(&self.name);
            store::need_space(&File::open(&path)?, layout.length()).map_err(files::named(&path))?;
        }
        let id = self.lock().engine.disk_id();
        attach::relabel(&self.places, spec, &data.disk, id)
    }

    /// Moves the metadata from files to the end of the disk.
    pub(crate) fn migrate(&self) -> Result<(), Refused> {
        if self.lock().area.is_some() {
            return Ok(());
        }
        let (data, size) = (self.data()?, self.spec().size_bytes);
        self.move_to(place_to_move(&data.disk, &self.places.memory(&self.name), size, None)?)?;
        crate::identity::Label::remove(&data.disk, size, &self.name)?;
        (self.bus)(proto::Event::Changed(Box::new(self.status())));
        Ok(())
    }

    /// Moves the metadata to a new area.
    fn move_to(&self, area: Area) -> Result<(), Refused> {
        let (data, spec) = (self.data()?, self.spec());
        let next = DiskArea::new(&data.disk, area, &spec)?;
        self.begin_move(Next { shelf: next.shelf(), home: Home::Area(next) })?;
        self.finish_move(Some(area))?;
        Ok(attach::settle_in(&self.places, &spec, &data.disk, area.end)?)
    }

    /// Moves the metadata from its area to files, because the volume of `wanted` needs that space.
    fn move_to_files(&self, area: Area, wanted: &VolumeSpec) -> Result<(), Refused> {
        let (data, places, name) = (self.data()?, &self.places, &self.name);
        let move_it = || {
            places.remove_metadata(name)?;
            let path = places.sums(name);
            let shelf = files::open_sums(&path, wanted.size_bytes)?;
            let needed = Layout::new(wanted.size_bytes, wanted.replicas.len()).length();
            store::need_space(&File::open(&path)?, 2 * needed).map_err(files::named(&path))?;
            let pins = PinFile::open(&places.pins(name), self.lock().engine.disk_id(), None)?;
            self.begin_move(Next { home: Home::Files(places.meta(name)), shelf })?;
            // Until the switch, the last block of the disk leads to the area.
            let forgotten = places.remember(name, |memory| memory.area_end = None);
            if let Err(error) = forgotten {
                self.with_ledger(|ledger, _| Ok(ledger.end_move()))?;
                return Err(error.into());
            }
            self.finish_move(None).map(|()| data.set_pins(Some(pins)))
        };
        let moved = move_it();
        // If the disk has failed, the next attach finds out which place counts.
        if moved.is_err() && self.wait_for_metadata().is_ok() && self.lock().area.is_some() {
            attach::settle_in(places, &self.spec(), &data.disk, area.end)?;
        }
        moved
    }

    fn begin_move(&self, next: Next) -> io::Result<()> {
        self.wait_for_metadata()?;
        self.with_ledger(|ledger, _| ledger.begin_move(next))
    }

    /// Copies the checksums and then the metadata while the volume is in use. The size stays, so
    /// that nothing is written over an old area before the new place has taken over.
    fn finish_move(&self, area: Option<Area>) -> Result<(), Refused> {
        let spec = self.spec();
        let extents = checksums::extents(spec.size_bytes);
        let copied = (0..extents).step_by(index(u64::from(AT_ONCE))).try_for_each(|from| {
            let some = from..extents.min(from + AT_ONCE);
            self.with_ledger(|ledger, progress| ledger.copy_sums(some, progress))
        });
        let moved = copied.and_then(|()| self.apply(VolumeSpec::clone(&spec), 0, area));
        let ended = self.with_ledger(|ledger, _| Ok(ledger.end_move()));
        if moved.and(ended)? != area {
            return Err(Refused::new("io", "the disk failed while the metadata was being moved"));
        }
        tracing::info!(volume = self.name, ?area, "the metadata has moved");
        Ok(())
    }
}
