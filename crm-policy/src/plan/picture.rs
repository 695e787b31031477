//! The resource tree with states as read from the histories, for `status` and simulations.

use super::model::{BundleIx, Kind, Model, NodeKind, ReplicaIx, RscIx};
use super::observe::implicit::Implicit;
use super::observe::observed::alive;
use super::{Input, Rule, read};
use crm_core::cib::{Resource, Role};

/// The state of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Picture {
    /// Nodes in natural order.
    pub nodes: Vec<NodePicture>,
    /// Top-level resources in document order, then those that are no longer configured.
    pub resources: Vec<RscPicture>,
    /// The whole cluster is in maintenance.
    pub maintenance: bool,
}

/// A node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is one independent fact about a node")]
pub struct NodePicture {
    /// Name.
    pub name: String,
    /// It is a running cluster member.
    pub online: bool,
    /// It is known what runs there, or that nothing does.
    pub clean: bool,
    /// It is joining or leaving.
    pub pending: bool,
    /// It is in standby: no resources may run there.
    pub standby: bool,
    /// It is in maintenance: its resources are left as they are.
    pub maintenance: bool,
    /// How it belongs to the cluster.
    pub place: NodePlace,
    /// `RED` or `YELLOW`, if it is not healthy.
    pub health: Option<&'static str>,
}

/// How a node belongs to the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum NodePlace {
    /// A full cluster member.
    #[default]
    Member,
    /// A remote node, reached over a connection.
    Remote,
    /// A remote node that runs inside a resource.
    Guest,
}

/// The kind of a resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Made {
    /// A primitive with its agent.
    Primitive {
        /// `class:provider:type`.
        agent: String,
    },
    /// A group.
    Group,
    /// A clone.
    Clone {
        /// Some instances are promoted.
        promotable: bool,
        /// The instances are distinct (`globally-unique`).
        unique: bool,
        /// Id of the cloned resource.
        of: String,
    },
    /// A bundle; its children are its replicas.
    Bundle {
        /// Several replicas may run on one node.
        unique: bool,
        /// Image of the containers.
        image: String,
    },
}

/// A resource or an instance.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each is one independent fact about a resource")]
pub struct RscPicture {
    /// Id, with the instance number in globally unique clones.
    pub label: String,
    /// Its kind.
    pub made: Made,
    /// Members or instances.
    pub children: Vec<Self>,
    /// Nodes it is active on, with role.
    pub active: Vec<(String, Role)>,
    /// It failed and has not recovered.
    pub failed: bool,
    /// No action may touch it.
    pub blocked: bool,
    /// It is managed: actions on it are allowed.
    pub managed: bool,
    /// It is in maintenance.
    pub maintenance: bool,
    /// Its `target-role` is Stopped.
    pub disabled: bool,
    /// A failure was ignored (`on-fail=ignore`).
    pub failure_ignored: bool,
    /// It is no longer configured.
    pub removed: bool,
    /// An operation in progress, and its node.
    pub pending: Option<(String, String)>,
    /// It is active on an offline node that is not confirmed to run nothing.
    pub unclean: bool,
    /// It was active only on nodes that are off, so it counts as stopped.
    pub gone: bool,
    /// [`Rule::HidesUntouched`] applies: it is unmanaged and active only on offline nodes.
    pub hidden: bool,
}

impl RscPicture {
    /// Returns whether `test` holds for it or for anything below it.
    #[must_use]
    pub fn any(&self, test: &dyn Fn(&Self) -> bool) -> bool {
        test(self) || self.children.iter().any(|c| c.any(test))
    }

    /// Returns the primitives at or below it.
    #[must_use]
    pub fn leaves(&self) -> Vec<&Self> {
        if self.children.is_empty() {
            return vec![self];
        }
        self.children.iter().flat_map(Self::leaves).collect()
    }
}

/// Returns the observed state as the planner reads it.
#[must_use]
pub fn picture(input: &Input<'_>) -> Picture {
    let input = &Input { cib: &input.evaluated(), ..*input };
    let implicit = Implicit::of(input);
    of(&read::read(input, &implicit))
}

/// Returns the same for a model that was read but not planned on.
pub(crate) fn of(model: &Model<'_>) -> Picture {
    let nodes = model
        .nodes
        .iter()
        .enumerate()
        .map(|(index, n)| NodePicture {
            health: crate::plan::place::health::worst(model, index),
            name: n.name.to_owned(),
            online: n.online,
            clean: n.clean,
            pending: n.pending,
            standby: n.standby,
            maintenance: n.maintenance,
            place: match n.kind {
                NodeKind::Cluster => NodePlace::Member,
                NodeKind::Remote { .. } => NodePlace::Remote,
                NodeKind::Guest { .. } => NodePlace::Guest,
            },
        })
        .collect();
    // The connection of a guest is shown as part of the guest. An inactive resource that is no
    // longer configured is not shown.
    let shown = |r: &RscIx| {
        let rsc = &model.rscs[*r];
        let implied = rsc.connection_of.is_some() && rsc.container.is_some();
        let left_over = rsc.removed && !alive(model, *r);
        !(implied || left_over)
    };
    let tops = model.tops.iter().filter(|r| shown(r));
    let resources = tops.map(|r| resource(model, *r)).collect();
    Picture { nodes, resources, maintenance: model.props.maintenance_mode }
}

/// Returns a bundle with one entry for each replica.
fn bundle(model: &Model<'_>, r: RscIx, parts: &BundleIx) -> RscPicture {
    let configured = model.cib.resources.iter().find_map(|c| match c {
        Resource::Bundle(b) if b.id == model.rscs[r].id => Some(b),
        Resource::Bundle(_) | Resource::Primitive(_) | Resource::Group(_) | Resource::Clone(_) => {
            None
        }
    });
    let image = configured.and_then(|b| b.container.attrs.get("image")).unwrap_or_default();
    let replica = |replica: &ReplicaIx| {
        let (shown, active) = model.replica_shown(replica);
        let named = replica.connection.unwrap_or(replica.container);
        let address = replica.ip.and_then(|ip| model.rscs[ip].prim?.params.get("ip"));
        let address = address.map(|ip| format!(" ({ip})")).unwrap_or_default();
        RscPicture {
            label: format!("{}{address}", model.rscs[named].id),
            active: active
                .iter()
                .map(|(n, role)| (model.nodes[*n].name.to_owned(), *role))
                .collect(),
            ..resource(model, shown)
        }
    };
    RscPicture {
        label: model.rscs[r].id.to_owned(),
        made: Made::Bundle {
            unique: configured.is_some_and(|b| b.replicas_per_host() > 1),
            image: image.to_owned(),
        },
        children: parts.replicas.iter().map(replica).collect(),
        active: Vec::new(),
        failed: false,
        blocked: false,
        managed: model.managed(r),
        maintenance: in_maintenance(model, r),
        failure_ignored: model.rscs[r].now.failures_ignored,
        disabled: model.rscs[r].meta.target_role == Some(Role::Stopped),
        removed: false,
        pending: None,
        unclean: false,
        gone: false,
        hidden: false,
    }
}

fn in_maintenance(model: &Model<'_>, r: RscIx) -> bool {
    let rsc = &model.rscs[r];
    model.props.maintenance_mode
        || rsc.meta.maintenance
        || rsc.active.iter().any(|a| model.nodes[a.node].maintenance)
}

fn resource(model: &Model<'_>, r: RscIx) -> RscPicture {
    let rsc = &model.rscs[r];
    if let Some(parts) = &rsc.bundle {
        return bundle(model, r, parts);
    }
    let made = match &rsc.kind {
        Kind::Primitive => {
            Made::Primitive { agent: rsc.agent.map_or_else(String::new, ToString::to_string) }
        }
        Kind::Group { .. } => Made::Group,
        Kind::Clone(info) => Made::Clone {
            promotable: info.promotable,
            unique: info.globally_unique,
            of: rsc.cloned.unwrap_or(rsc.id).to_owned(),
        },
    };
    let unique =
        rsc.clone.and_then(|c| model.rscs[c].clone_info()).is_some_and(|i| i.globally_unique);
    RscPicture {
        label: if unique { model.label(r) } else { rsc.id.to_owned() },
        made,
        children: rsc.children.iter().map(|c| resource(model, *c)).collect(),
        active: rsc
            .active
            .iter()
            .map(|a| {
                // In a promotable clone, started means unpromoted.
                let started = a.role == Role::Started && rsc.children.is_empty();
                let role = if started { model.active_role(r) } else { a.role };
                (model.nodes[a.node].name.to_owned(), role)
            })
            .collect(),
        failed: rsc.now.failed || rsc.active.iter().any(|a| a.failed),
        blocked: rsc.blocked(),
        managed: model.managed(r),
        maintenance: in_maintenance(model, r),
        failure_ignored: model.rscs[r].now.failures_ignored,
        disabled: model.rscs[r].meta.target_role == Some(Role::Stopped),
        removed: rsc.removed || rsc.surplus || rsc.parent.is_some_and(|p| model.rscs[p].surplus),
        pending: rsc
            .now
            .pending
            .as_ref()
            .map(|(op, node)| (op.clone(), model.nodes[*node].name.to_owned())),
        unclean: rsc.active.iter().any(|a| {
            let node = &model.nodes[a.node];
            !node.online && !node.clean
        }),
        gone: !rsc.active.is_empty() && !alive(model, r),
        hidden: model.follows(Rule::HidesUntouched)
            && crate::plan::pacemaker::old_rules::hidden(model, r),
    }
}
