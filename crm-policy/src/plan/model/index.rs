//! The indices by which a plan refers to nodes, resources and colocations.

/// Index of a node; nodes are in natural order of their names.
pub(crate) type NodeIx = usize;

/// Index of a resource; parents come before their children.
pub(crate) type RscIx = usize;

/// Index of a colocation.
pub(crate) type ColocIx = usize;
