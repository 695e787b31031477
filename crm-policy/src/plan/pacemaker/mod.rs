//! What only a prediction of Pacemaker needs: its histories, its fencing inside the plan, its
//! summary, and the rules of release 2.1.5.

pub(super) mod exact_summary;
pub(super) mod fence;
pub(super) mod instance_scores;
pub(super) mod instances;
pub(super) mod md5;
pub(super) mod migrations;
pub(super) mod old_rules;
pub(super) mod onfail;
pub(super) mod probe_order;
pub(super) mod records;
pub(super) mod remote_nodes;
pub(super) mod replay;
pub(super) mod unfence;
