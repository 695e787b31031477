//! Decides about pools and snapshots: where a volume goes, what a snapshot consists of, and what
//! the leader does by itself (ADR-0045, ADR-0046).

pub mod kept;
pub mod placing;
pub mod snapshots;
pub mod split_brain;
pub mod steward;
pub mod view;
