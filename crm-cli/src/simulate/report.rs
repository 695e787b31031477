//! The data that all output formats of a simulation use.

use crate::scene::Scene;
use crm_policy::simulate::{Run, Settled};
use std::collections::BTreeMap;

/// A simulation and what is printed with it.
pub(super) struct SimulationReport<'a> {
    pub(super) run: &'a Run,
    /// With `--settle`: how the cluster comes to rest. The end of `run` has that state.
    pub(super) settled: Option<Settled>,
    pub(super) scene: &'a Scene,
    /// The assumptions, as text.
    pub(super) assumed: &'a [String],
    /// Why a resource changes, by the resource's label.
    pub(super) causes: BTreeMap<String, String>,
    /// Resources that should run and cannot run on any node.
    pub(super) placeless: Vec<String>,
}
