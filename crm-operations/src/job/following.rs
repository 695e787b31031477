//! Lets the resource of a volume follow when a job changes its replicas or clients.

use super::definition::with_volume;
use crate::barred::{bans, runner};
use crate::named;
use crate::record::{At, Next, active_on};
use crm_core::cib::{Cib, Constraint, Location, LocationTarget, Resource, Score, Volume};
use crm_core::operation::End;
use crm_core::store::State;

/// How long the instance of a removed replica may take to stop, in milliseconds.
const STOP_MS: u64 = 60_000;

/// Returns the volumes that are primary only where this one is, as those of two NFS shares are.
pub(super) fn companions<'a>(cib: &'a Cib, volume: &'a str) -> impl Iterator<Item = &'a Volume> {
    let own = runner(cib, volume);
    let tied = cib.constraints.iter().filter_map(move |constraint| match constraint {
        Constraint::Colocation(c) if c.score == Score::INF && own == Some(&c.rsc) => Some(&c.with),
        Constraint::Colocation(c) if c.score == Score::INF && own == Some(&c.with) => Some(&c.rsc),
        _ => None,
    });
    let disks = tied.filter(|id| matches!(cib.resource(id), Some(Resource::Clone(_))));
    disks.filter_map(|id| cib.volumes.iter().find(|other| runner(cib, &other.name) == Some(id)))
}

/// Returns the configuration with a volume whose clients have changed, and its resource fitted.
#[must_use]
pub fn with_clients(state: &State, base: &Cib, volume: &Volume) -> Cib {
    let count = base.places(volume);
    let mut cib = for_old_members(state, following(base, volume), volume);
    if let Some(id) = runner(base, &volume.name)
        && running(state, id) <= Some(count)
    {
        cib.set_instances(volume, id, count);
    }
    cib
}

/// Returns on how many nodes a clone runs.
fn running(state: &State, id: &str) -> Option<usize> {
    named::primitives(&state.cib, id).iter().map(|id| active_on(state, id).len()).max()
}

/// Returns the configuration with this volume, whose resource may run on its replicas and clients.
fn following(base: &Cib, volume: &Volume) -> Cib {
    let count = base.places(volume);
    let mut cib = with_volume(base, volume.clone());
    let Some(id) = runner(base, &volume.name) else { return cib };
    for ban in bans(base, id).filter(|ban| ban.follows_replicas() && volume.is_on(&ban.node)) {
        cib.constraints.retain(|constraint| constraint.id() != ban.id);
    }
    if cib.instances(id).is_some_and(|most| most < count) {
        cib.set_instances(volume, id, count);
    }
    cib
}

/// Returns the present configuration with this volume, and its resource fitted.
pub(super) fn followed(state: &State, volume: &Volume) -> Cib {
    for_old_members(state, following(&state.cib, volume), volume)
}

/// Bans the resource of a volume from the nodes without it, as long as an older member may lead.
/// Its planner does not know where the replicas are.
pub(super) fn for_old_members(state: &State, mut cib: Cib, volume: &Volume) -> Cib {
    let Some(id) = runner(&cib, &volume.name).filter(|_| !state.has_ids()) else { return cib };
    let stem = id.strip_suffix("-disks").unwrap_or(id);
    let ids = cib.ids();
    let open = |node: &&String| !volume.is_on(node) && bans(&cib, id).all(|ban| ban.node != **node);
    let ban = |node: &String| Location {
        id: format!("{stem}-not-on-{node}"),
        target: LocationTarget::Resource(id.to_owned()),
        score: Score::NEG_INF,
        node: node.clone(),
        ..Location::default()
    };
    let new = cib.nodes.iter().map(|node| &node.name).filter(open).map(ban);
    let new = Vec::from_iter(new.filter(|ban| !ids.contains(&ban.id)).map(Constraint::Location));
    cib.constraints.extend(new);
    cib
}

/// Returns whether the resource of a volume has more instances than places.
pub(super) fn has_spare_instance(cib: &Cib, name: &str) -> bool {
    let most = runner(cib, name).and_then(|id| cib.instances(id));
    cib.volume(name).is_some_and(|volume| most > Some(cib.places(volume)))
}

/// Ends a job that has removed a replica. It lowers `clone-max` when the instance of that replica
/// has stopped. Any earlier, the planner might take that of a good replica for the one too many.
pub(super) fn trim(at: At<'_>, name: &str) -> Next {
    let now = &at.state().cib;
    let end = at.end(if at.job.progress.trouble.is_some() { End::Undone } else { End::Finished });
    let both = runner(now, name).zip(now.volume(name)).filter(|_| has_spare_instance(now, name));
    let Some((id, volume)) = both else { return Next::Go(end) };
    let count = now.places(volume);
    let mut cib = Cib::clone(now);
    if running(at.state(), id) > Some(count) {
        return if at.age_ms() <= STOP_MS { Next::Wait } else { Next::Go(end) };
    }
    cib.set_instances(volume, id, count);
    Next::Go(end.with([at.commit(cib, "one instance less")]))
}

#[cfg(test)]
mod tests {
    use super::following;
    use crm_core::cib::{Cib, Replica};
    use crm_core::text::{Session, read, show};

    /// Returns a configuration with one replica of a volume, after it has got a second.
    fn with_second_replica(option: &str) -> String {
        let text = format!(
            "node 1: a\nnode 2: b\nvolume r0 size=1G replica=a:/dev/x {option}
            primitive disk ocf:crm:volume params volume=r0\nprimitive files Dummy
            ms disks disk meta master-max=1 clone-max=1\nclone mounts files meta clone-max=1
            colocation with inf: mounts disks:Master\n"
        );
        let mut session = Session::new(Cib::default(), 0);
        read("t", &text, &mut session).unwrap();
        let mut volume = session.cib().volumes[0].clone();
        volume.replicas.push(Replica { node: "b".to_owned(), disk: "/dev/x".to_owned() });
        show(&following(session.cib(), &volume))
    }

    #[test]
    fn volumes_that_are_primary_together_are_companions() {
        let disks = ["a", "b", "c"].map(|name| {
            format!(
                "volume {name} size=1G replica=n:/dev/{name}
                primitive p{name} ocf:crm:volume params volume={name}\nms m{name} p{name}\n"
            )
        });
        let text =
            format!("node 1: n\n{}colocation with inf: mb:Master ma:Master\n", disks.concat());
        let mut session = Session::new(Cib::default(), 0);
        read("t", &text, &mut session).unwrap();
        let of =
            |name| super::companions(session.cib(), name).map(|v| &*v.name).collect::<String>();
        assert_eq!(["a", "b", "c"].map(of), ["b", "a", ""]);
    }

    #[test]
    fn a_new_replica_is_promoted_and_used_only_with_several_writers() {
        let shared = with_second_replica("allow-two-primaries=true");
        assert!(shared.contains("master-max=2") && !shared.contains("-max=1"), "{shared}");
        let alone = with_second_replica("");
        assert!(alone.contains("master-max=1 clone-max=2"), "{alone}");
        assert!(alone.contains("meta clone-max=1"), "{alone}");
    }
}
