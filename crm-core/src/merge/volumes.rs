//! What a merge means for the data of volumes.

use crate::cib::{Cib, Volume};
use crate::in_sync::VolumeRecord;
use std::collections::BTreeMap;

/// Returns the up-to-date replicas on the nodes of one side that the merged configuration no longer
/// uses, each as its volume and node. The other side did not know what was written there.
#[must_use]
pub fn left_behind<'a>(
    is_of_side: impl Fn(&str) -> bool,
    cib: &'a Cib,
    records: &BTreeMap<String, VolumeRecord>,
    merged: &Cib,
) -> Vec<(&'a Volume, &'a str)> {
    let all = cib.volumes.iter().flat_map(|old| old.replicas.iter().map(move |own| (old, own)));
    let left = all.filter(|(old, own)| {
        let new = merged.volume(&old.name).filter(|new| new.day0 == old.day0);
        is_of_side(&own.node)
            && records.get(&old.name).is_some_and(|record| record.in_sync.contains(&own.node))
            && new.is_none_or(|new| !new.replicas.contains(own))
    });
    left.map(|(old, own)| (old, own.node.as_str())).collect()
}

/// Returns the in-sync records of the volumes that the merged configuration takes from the other
/// side. Records of volumes that this side knows stay as they are.
#[must_use]
pub fn volumes_of_theirs(
    ours: &Cib,
    theirs: &BTreeMap<String, VolumeRecord>,
    merged: &Cib,
) -> Vec<(String, VolumeRecord)> {
    let new = merged.volumes.iter().map(|v| &v.name).filter(|name| ours.volume(name).is_none());
    new.filter_map(|name| Some((name.clone(), theirs.get(name)?.clone()))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::{Session, read};
    use std::collections::BTreeSet;

    fn configuration(text: &str) -> Cib {
        let mut session = Session::new(Cib::default(), 1);
        read("t", text, &mut session).unwrap();
        session.cib().clone()
    }

    #[test]
    fn a_volume_of_the_other_side_comes_with_its_record_and_ours_keeps_its_own() {
        let r0 = "volume r0 size=1GiB replica=alpha:/dev/a replica=delta:/dev/a\n";
        let both = format!("{r0}volume r1 size=1GiB replica=alpha:/dev/b replica=delta:/dev/b\n");
        let (ours, merged) = (configuration(r0), configuration(&both));
        let record = VolumeRecord { epoch: 4, in_sync: BTreeSet::from(["delta".to_owned()]) };
        let theirs = BTreeMap::from(["r0", "r1"].map(|name| (name.to_owned(), record.clone())));
        let new = volumes_of_theirs(&ours, &theirs, &merged);
        assert_eq!(new, [("r1".to_owned(), record)]);
        assert_eq!(volumes_of_theirs(&ours, &theirs, &ours), [], "r1 is not taken");
    }
}
