//! Says whether a resource serves on this node, for a load balancer that follows it.

use crate::status::picture::{Picture, Prim};
use crm_core::cib::{Resource, Role};
use crm_core::plan::ActionKind;
use crm_core::report::StatusReply;
use crm_core::status::split_key;
use std::collections::{BTreeMap, BTreeSet};

/// How far something serves here. The lower state of two parts is that of the whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Level {
    Absent,
    Failed,
    Leaving,
    Runs,
    Promoted,
}

/// What serves on the node that has answered.
#[derive(Debug)]
pub struct Serving(BTreeMap<String, Level>);

impl Serving {
    /// Reads a status. The quorum does not matter: a node that is alone may still serve.
    #[must_use]
    pub fn here(reply: &StatusReply) -> Self {
        let planned = |op: &str| -> BTreeSet<&str> {
            let specs = reply.plan.actions.iter().filter_map(|action| match &action.kind {
                ActionKind::Op(spec) if spec.node == reply.me && spec.op == op => Some(spec),
                _ => None,
            });
            specs.map(|spec| split_key(&spec.resource).0).collect()
        };
        let (stops, demotions) = (planned("stop"), planned("demote"));
        let level = |prim: &Prim<'_>| match prim.role_on(&reply.me) {
            None => Level::Absent,
            Some(_) if prim.failed.contains(&reply.me) => Level::Failed,
            Some(_) if stops.contains(&*prim.primitive.id) => Level::Leaving,
            Some(Role::Promoted) if !demotions.contains(&*prim.primitive.id) => Level::Promoted,
            Some(_) => Level::Runs,
        };
        let mut all = BTreeMap::new();
        for top in &Picture::new(reply).resources {
            all.extend(top.prims().map(|prim| (prim.primitive.id.clone(), level(prim))));
            all.insert(top.id().to_owned(), top.prims().map(level).min().unwrap_or(Level::Absent));
        }
        for resource in &reply.state.cib.resources {
            if let Resource::Clone(clone) = resource {
                all.extend(all.get(&clone.id).map(|level| (clone.child.id().to_owned(), *level)));
            }
        }
        Self(all)
    }

    /// Returns why a resource does not serve here, if so; `None` if there is no such resource.
    #[must_use]
    pub fn check(&self, id: &str, promoted: bool) -> Option<Result<(), &'static str>> {
        Some(match self.0.get(id)? {
            Level::Absent => Err("it does not run here"),
            Level::Failed => Err("it has failed here"),
            Level::Leaving => Err("it is about to stop here"),
            Level::Runs if promoted => Err("it is not promoted here"),
            Level::Runs | Level::Promoted => Ok(()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_cluster::Cluster;
    use crm_core::operation::Operation;

    #[test]
    fn a_resource_serves_on_its_node_until_its_stop_is_planned() {
        let mut cluster = Cluster::with_service();
        let (node, other) = if cluster.runs("db-server") == ["alpha"] {
            ("alpha", "delta")
        } else {
            ("delta", "alpha")
        };
        let on = |cluster: &Cluster, me: &str, id: &str, promoted| {
            Serving::here(&StatusReply { me: me.to_owned(), ..cluster.status() })
                .check(id, promoted)
        };
        assert_eq!(
            [on(&cluster, node, "db", false), on(&cluster, node, "db-disks", true)],
            [Some(Ok(())); 2]
        );
        assert_eq!(on(&cluster, other, "db", false), Some(Err("it does not run here")));
        assert_eq!(on(&cluster, other, "db-disk", true), Some(Err("it is not promoted here")));
        assert_eq!(on(&cluster, node, "bd", false), None);
        cluster.begin(Operation::Drain { nodes: vec![node.to_owned()] }, false).unwrap();
        assert_eq!(on(&cluster, node, "db", false), Some(Err("it is about to stop here")));
    }
}
