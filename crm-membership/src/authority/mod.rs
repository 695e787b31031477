//! Leadership and voting: the leader, the watchdog lease, the votes, the list of voters, and how a
//! change reaches the leader.

pub(crate) mod leadership;
pub(crate) mod lease;
pub(crate) mod membership_tasks;
pub(crate) mod proposer;
pub(crate) mod recovery;
pub(crate) mod resignation;
pub(crate) mod votes;
pub(crate) mod witness;
