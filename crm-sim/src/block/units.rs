//! What all parts of the simulation count in.

use crm_replica::ReplicaId;

/// Payload of a write: one value for each block.
pub(super) type Data = Vec<u64>;
pub(super) const BLOCK: u64 = 4096;
pub(super) const EXTENT_BLOCKS: u64 = crm_replica::activity::EXTENT_BLOCKS;

pub(super) fn replica(n: usize) -> ReplicaId {
    ReplicaId(u8::try_from(n).unwrap_or(u8::MAX))
}

pub(super) fn bit(n: usize) -> u32 {
    1 << n
}

/// Bytes of answered writes that a far replica may lack. Clients often reach this bound.
pub(super) const MOST_LAG: u64 = 5 * BLOCK;
