//! The requests about volumes with leases (ADR-0048).

use super::{Daemon, lock};
use crate::attachment::{Attachment, Note, Surroundings};
use crate::peers::line::{Bell, Frame, Line};
use crate::refusal::Refused;
use crm_proto::block::{self as proto, Usage};
use std::io;
use std::sync::Arc;

impl Daemon {
    fn surroundings(&self) -> Surroundings {
        let (places, peers) = (self.places.clone(), Arc::clone(&self.peers));
        Surroundings { places, peers, keeper: self.keeper.clone(), bus: self.bus() }
    }

    /// Returns the attachment of the volume that has this name now.
    pub(super) fn attachment(&self, name: &str) -> Option<Arc<Attachment>> {
        self.any_attachment(name).filter(|own| !own.is_left_over())
    }

    /// Also returns one that is left over, because a program still has its device open.
    pub(super) fn any_attachment(&self, name: &str) -> Option<Arc<Attachment>> {
        lock(&self.attachments).get(name).cloned()
    }

    pub(super) fn all_attachments(&self) -> Vec<Arc<Attachment>> {
        lock(&self.attachments).values().cloned().collect()
    }

    fn attached(&self, name: &str) -> Result<Arc<Attachment>, Refused> {
        let unknown =
            || Refused::new("unknown-volume", format!("volume `{name}` has no leases here"));
        self.refuse_left_over(name)?;
        self.attachment(name).ok_or_else(unknown)
    }

    /// Refuses while an old device has the name. That passes when the device is closed.
    pub(super) fn refuse_left_over(&self, name: &str) -> Result<(), Refused> {
        match self.any_attachment(name).is_some_and(|own| own.is_left_over()) {
            true => {
                Err(Refused::new("busy", "a program still has the old device of this name open"))
            }
            false => Ok(()),
        }
    }

    /// Loads what the last worker had attached, and takes the calls of users from now on.
    pub(super) fn load_attachments(self: &Arc<Self>, notes: Vec<Note>) -> io::Result<()> {
        for note in notes {
            self.add(Attachment::resume(note, self.surroundings())?)?;
        }
        let daemon = Arc::downgrade(self);
        self.peers
            .on_user(move |node, line| daemon.upgrade().map_or(Ok(()), |d| d.greet(node, line)));
        Ok(())
    }

    fn add(&self, own: Arc<Attachment>) -> io::Result<()> {
        let name = own.name().to_owned();
        lock(&self.attachments).insert(name.clone(), own);
        self.peers.expect_users(&name, true)
    }

    /// Restores the devices of the last worker.
    pub(super) fn show_attachments(&self) {
        for own in self.all_attachments() {
            if let Err(Refused { why, .. }) = own.show_again().and_then(|()| own.fit_device(None)) {
                tracing::error!(volume = own.name(), why, "cannot restore the device");
            }
        }
    }

    fn greet(&self, node: &str, mut line: Line) -> io::Result<()> {
        let bell = Bell::new()?;
        let Frame::Hello(hello) = line.first(&bell)? else {
            return Err(io::ErrorKind::InvalidData.into());
        };
        let own = self.attached(&hello.volume).map_err(|no| io::Error::other(no.why))?;
        own.serve(node, &hello, line)
    }

    pub(crate) fn attach(&self, spec: proto::Attachment) -> Result<(), Refused> {
        let _attaching = lock(&self.attaching);
        let name = spec.volume.clone();
        if let Some(own) = self.any_attachment(&name) {
            let old = own.spec();
            // The log takes that change only while nobody has a lease, and grants none from before.
            let is_switched = old.auto_promote != spec.auto_promote && !own.has_lease();
            if old.day0 != spec.day0 || is_switched {
                own.give_up();
            }
            let kind = |one: &proto::Attachment| (one.day0, one.auto_promote, one.device.clone());
            // A device that is in use under its old name still needs its leases.
            let renamed_in_use = || (old.day0, old.auto_promote) == (spec.day0, spec.auto_promote);
            let replaced = (kind(&old) != kind(&spec)).then(|| self.remove(&own));
            match replaced {
                None => {
                    return own
                        .update(spec)
                        .map_err(Refused::from)
                        .and_then(|()| own.fit_device(Some(&old)));
                }
                Some(Err(no)) if renamed_in_use() => {
                    own.update(proto::Attachment { device: old.device.clone(), ..spec })?;
                    return Err(no);
                }
                Some(removed) => removed?,
            }
        }
        // A promotion that is under way must not end with a device beside this one.
        let entry = self.entry(&name).ok();
        let _serial = entry.as_ref().map(|entry| lock(&entry.serial));
        if entry.as_ref().is_some_and(|entry| lock(&entry.front).is_some()) {
            return Err(Refused::new("busy", "the volume is promoted here without a lease"));
        }
        let own = Attachment::new(spec, self.surroundings())?;
        self.add(Arc::clone(&own))?;
        own.fit_device(None)
    }

    pub(crate) fn detach(&self, name: &str) -> Result<(), Refused> {
        let _attaching = lock(&self.attaching);
        let Some(own) = self.any_attachment(name) else { return Ok(()) };
        own.give_up();
        self.remove(&own)
    }

    fn remove(&self, own: &Attachment) -> Result<(), Refused> {
        own.detach()?;
        if let Ok((entry, volume)) = self.live(own.name()) {
            let _serial = lock(&entry.serial);
            volume.demote()?;
        }
        lock(&self.attachments).remove(own.name());
        Ok(self.peers.expect_users(own.name(), false)?)
    }

    pub(crate) fn seize(&self, name: &str) -> Result<(), Refused> {
        self.attached(name)?.promote(true)
    }

    pub(crate) fn announce(&self, name: &str, expected: bool) -> Result<(), Refused> {
        self.attached(name)?.set_expects(expected)
    }

    pub(crate) fn serve(&self, name: &str, lost: &[String], epoch: u64) -> Result<(), Refused> {
        let (entry, volume) = self.live(name)?;
        let _serial = lock(&entry.serial);
        let own = self.attached(name)?;
        let spec = own.spec();
        if spec.lease.epoch != epoch || spec.day0 != volume.spec().day0 {
            return Err(Refused::new("invalid", "there is a newer lease"));
        }
        entry.promote(&volume, lost)?;
        own.call_again();
        Ok(())
    }

    pub(crate) fn resign(&self, name: &str) -> Result<(), Refused> {
        let (entry, volume) = self.live(name)?;
        let _serial = lock(&entry.serial);
        let spec = self.attached(name)?.spec();
        if spec.lease.is_server(&spec.me) { Ok(()) } else { Ok(volume.demote()?) }
    }

    pub(crate) fn usage(&self, name: Option<&str>) -> Vec<Usage> {
        let all = name
            .map_or_else(|| self.all_attachments(), |name| Vec::from_iter(self.attachment(name)));
        all.iter().map(|own| own.usage()).collect()
    }
}
