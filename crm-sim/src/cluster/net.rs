//! The simulated network. Each direction of each port between two members can fail on its own.

use std::collections::BTreeSet;

/// What members send each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Port {
    /// Heartbeats. They are datagrams, so one direction works without the other.
    Heartbeats,
    /// The log, orders and requests to fence. A connection needs both directions.
    Calls,
    /// The data of the volume. A connection needs both directions.
    Data,
}

impl Port {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Heartbeats, Self::Calls, Self::Data];
}

/// One direction of one port.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Way {
    /// The sender.
    pub from: String,
    /// The receiver.
    pub to: String,
    /// The port.
    pub port: Port,
}

/// What is cut.
#[derive(Debug, Default)]
pub(super) struct Net {
    /// Nodes without any link.
    pub(super) isolated: BTreeSet<String>,
    /// Ways on which all packets are lost.
    pub(super) cuts: BTreeSet<Way>,
    /// Nodes whose answers to orders are lost.
    pub(super) unanswered: BTreeSet<String>,
}

impl Net {
    /// Checks whether packets arrive.
    pub(super) fn carries(&self, from: &str, to: &str, port: Port) -> bool {
        let cut = |way: &Way| way.port == port && way.from == from && way.to == to;
        let isolated = self.isolated.contains(from) || self.isolated.contains(to);
        from == to || !(isolated || self.cuts.iter().any(cut))
    }

    /// Checks whether packets arrive in both directions.
    pub(super) fn connects(&self, a: &str, b: &str, port: Port) -> bool {
        self.carries(a, b, port) && self.carries(b, a, port)
    }

    /// Checks whether some member misses the heartbeats of this node, and may take it for dead.
    pub(super) fn silences(&self, node: &str) -> bool {
        self.isolated.contains(node)
            || self.cuts.iter().any(|way| way.port == Port::Heartbeats && way.from == node)
    }
}
