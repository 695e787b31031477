//! The rules for who writes to a volume: guests, and several nodes at once (ADR-0049).

use super::{Check, Finding};
use crate::cib::{Primitive, Resource, Volume, volume_of};
use crate::diagnostic::Severity;
use crate::nearest::nearest;
use std::collections::BTreeMap;

impl Check<'_> {
    pub(super) fn writers(&mut self) {
        let cib = self.cib;
        let mut guests = BTreeMap::new();
        for guest in cib.primitives() {
            for name in guest.disks() {
                let other = guests.insert(name, guest.id.as_str());
                self.disk(guest, name, other);
            }
        }
        cib.resources.iter().for_each(|resource| self.promotions(resource));
        for volume in cib.volumes.iter().filter(|volume| volume.options.several_writers()) {
            self.several_writers(volume);
        }
    }

    /// Checks a disk of a guest. `other` is an earlier guest with the same disk.
    fn disk(&mut self, guest: &Primitive, name: &str, other: Option<&str>) {
        let id = &guest.id;
        let Some(volume) = self.cib.volume(name) else {
            let near = nearest(name, self.cib.volumes.iter().map(|volume| volume.name.as_str()));
            let message = format!("there is no volume `{name}` yet (for `{id}`)");
            let finding = Finding::new("CRM0032", id, "params/disks", message).near(near);
            return self.add(Severity::Warning, finding);
        };
        let (why, help) = if let Some(other) = other {
            (
                format!("it is a disk of `{other}`, and again of `{id}`"),
                "give each disk to one guest",
            )
        } else if matches!(self.cib.top_of(id), Some(Resource::Clone(_))) {
            (format!("it is a disk of `{id}`, which is cloned"), "give each disk to one guest")
        } else if !volume.options.auto_promote() {
            (format!("it is a disk of `{id}`, and lacks `auto-promote`"), "set auto-promote=true")
        } else if volume.options.several_writers() {
            let help = "remove that option: a guest migrates without it, and is safer";
            (format!("it is a disk of `{id}`, and has `allow-two-primaries`"), help)
        } else {
            return;
        };
        self.wrong(volume, "", &why, help);
    }

    /// Refuses several promoted instances of a volume that has one writer.
    fn promotions(&mut self, resource: &Resource) {
        let Resource::Clone(clone) = resource else { return };
        let most = ["promoted-max", "master-max"].into_iter().find_map(|key| {
            Some((key, clone.meta.get(key)?.parse::<u32>().ok().filter(|most| *most > 1)?))
        });
        let Some((key, most)) = most.filter(|_| clone.promotable()) else { return };
        let mut inside = Vec::new();
        resource.collect_primitives(&mut inside);
        for p in inside {
            let name = volume_of(&p.agent.to_string(), |name| p.params.get(name));
            let volume = name.and_then(|name| self.cib.volume(name));
            if let Some(volume) = volume.filter(|volume| !volume.options.several_writers()) {
                let why = format!("it has one writer, and `{}` has {key}={most}", clone.id);
                let help = format!(
                    "write {key}=1; for OCFS2, give the volume allow-two-primaries=true. A guest \
                     migrates without either"
                );
                self.wrong(volume, "", &why, &help);
            }
        }
    }

    fn several_writers(&mut self, volume: &Volume) {
        const PART: &str = "allow-two-primaries";
        if !self.cib.fencing_enabled() {
            let help = "a node that is lost may hold locks and still write: `crm fence setup`";
            self.wrong(volume, PART, "it has `allow-two-primaries`, and fencing is off", help);
        }
        let is_its = |device: &str| volume.has_device(device);
        for p in self.cib.primitives() {
            if p.agent.kind != "Filesystem" || !p.params.get("device").is_some_and(is_its) {
                continue;
            }
            let (id, kind) = (&p.id, p.params.get("fstype").unwrap_or("a file system"));
            let help = match kind {
                "ocfs2" => continue,
                "gfs2" => "GFS2 needs the lock manager of Corosync. Use OCFS2, which has its own",
                _ => "two nodes that mount it destroy it. Use OCFS2, or remove the option",
            };
            let why = format!("it has `allow-two-primaries`, and `{id}` mounts {kind} from it");
            self.wrong(volume, PART, &why, help);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::catalog::ListedAgents;
    use crate::check::{Spans, validate};
    use crate::cib::Cib;
    use crate::text::{Session, read};

    /// Returns what is wrong with the volume `r0` that has these options, beside these resources.
    fn errors(options: &str, resources: &str) -> String {
        let text = format!(
            "node 1: a\nnode 2: b\nvolume r0 size=1G replica=a:/dev/x replica=b:/dev/x {options}\n\
             {resources}\n"
        );
        let mut session = Session::new(Cib::default(), 0);
        read("t", &text, &mut session).unwrap();
        let found = validate(session.cib(), &Spans::new(), &ListedAgents::default());
        found.iter().filter(|one| one.code == "CRM0025").map(|one| one.render()).collect()
    }

    #[test]
    fn two_writers_need_the_option_fencing_and_a_file_system_that_locks() {
        const TWO: &str = "allow-two-primaries=yes";
        let both = "primitive d ocf:crm:volume params volume=r0\nms m d meta master-max=2";
        let files = |kind| {
            format!("primitive f Filesystem params device=/dev/crm/by-name/r0 fstype={kind}")
        };
        assert!(errors("", both).contains("`m` has master-max=2"));
        assert_eq!(errors(TWO, both), "");
        assert!(errors(TWO, "property stonith-enabled=false").contains("fencing is off"));
        assert_eq!(errors(TWO, &files("ocfs2")), "");
        assert_eq!(errors("", &files("xfs")), "");
        for (kind, words) in [("ext4", "destroy"), ("xfs", "destroy"), ("gfs2", "Corosync")] {
            assert!(errors(TWO, &files(kind)).contains(words), "{kind}");
        }
    }

    #[test]
    fn the_disk_of_a_guest_has_one_guest_and_one_writer() {
        const AUTO: &str = "auto-promote=true";
        let guest = "primitive g ocf:crm:guest params disks=r0";
        assert_eq!(errors(AUTO, guest), "");
        assert!(errors("", guest).contains("lacks `auto-promote`"));
        assert!(errors(&format!("{AUTO} allow-two-primaries=true"), guest).contains("safer"));
        assert!(errors(AUTO, &format!("{guest}\nclone c g")).contains("is cloned"));
        let second = guest.replace(" g ", " h ");
        assert!(errors(AUTO, &format!("{guest}\n{second}")).contains("and again of `h`"));
    }
}
