//! Lets a service address fail on an interface without a carrier, so that it moves (ADR-0037).
//!
//! A failed start bans the node until a cleanup. crmd makes that cleanup when the carrier is back,
//! and finds the interface in the reason of the failure.

use super::context::{Context, Failure};
use super::interfaces::{link_name, links, netlink};
use crm_core::status::{OpResult, rc};
use crm_proto::connection::DaemonConnection;
use crm_proto::local::{self, Mode, Reply, Request};
use rtnetlink::packet_route::link::{InfoKind, LinkAttribute, LinkFlags, LinkInfo, LinkMessage};
use std::time::{Duration, Instant};

/// A shorter loss moves nothing. A card needs a few seconds to agree on a speed again.
pub(super) const FLAP: Duration = Duration::from_secs(5);
/// Time between two looks at the interface and the cluster.
const PAUSE: Duration = Duration::from_millis(500);
/// Time limit for the question to crmd.
const CALL_LIMIT: Duration = Duration::from_secs(1);
/// The reason of the failure. The name of the interface follows.
const REASON: &str = "no carrier on ";

/// Fails if the interface has no carrier for `patience`, and the address could go elsewhere.
pub(super) async fn require(
    context: &Context,
    handle: &rtnetlink::Handle,
    index: u32,
    patience: Duration,
) -> Result<(), Failure> {
    let until = Instant::now() + patience.min(context.left().saturating_sub(CALL_LIMIT + PAUSE));
    loop {
        let all = links(handle).await?;
        let dead = all.iter().find(|link| link.header.index == index && !connected(link, &all));
        let Some(link) = dead.filter(|_| can_move()) else { return Ok(()) };
        if Instant::now() >= until {
            let name = link_name(link).unwrap_or_default();
            return Err(Failure::new(rc::ERR_GENERIC, format!("{REASON}{name}")));
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Returns the interface, if its lack of a carrier is why the operation has failed.
#[must_use]
pub fn lost(failure: &OpResult) -> Option<&str> {
    failure.reason.strip_prefix(REASON)
}

/// Returns the names of the interfaces that have a carrier.
///
/// # Errors
/// The interfaces cannot be read.
pub async fn present() -> Result<Vec<String>, String> {
    let read = async { links(&netlink()?).await };
    let all = read.await.map_err(|failure| failure.why)?;
    Ok(all.iter().filter(|link| connected(link, &all)).filter_map(link_name).collect())
}

/// Returns whether another node could take the address, and this node's crmd could end the ban. If
/// not, the address is best left here, where it works again as soon as the carrier is back.
fn can_move() -> bool {
    let reply = DaemonConnection::call(&local::socket_path(), Some(CALL_LIMIT), &Request::Status);
    let Ok(Reply::Status(status)) = reply else { return false };
    // On a remote node, a member answers.
    let member = std::env::var("CRM_NODE").is_ok_and(|node| node == status.me);
    let mut others = status.nodes.iter().filter(|(name, _)| **name != status.me);
    member
        && matches!(status.mode, Mode::Leader | Mode::Follower)
        && others.any(|(_, node)| node.alive && node.online && !node.standby)
}

/// Returns whether an interface reaches its network. The kernel knows that for cards and bonds. A
/// bridge also has a carrier from its guests alone, so its other ports decide. Without any, it is a
/// network inside this machine.
fn connected(link: &LinkMessage, all: &[LinkMessage]) -> bool {
    let has_carrier = |link: &LinkMessage| link.header.flags.contains(LinkFlags::LowerUp);
    if kind(link) != Some(&InfoKind::Bridge) {
        return has_carrier(link);
    }
    let is_uplink = |port: &&LinkMessage| {
        port.attributes.contains(&LinkAttribute::Controller(link.header.index))
            && !matches!(kind(port), Some(InfoKind::Tun | InfoKind::Veth))
    };
    let mut uplinks = all.iter().filter(is_uplink).peekable();
    link.header.flags.contains(LinkFlags::Up)
        && (uplinks.peek().is_none() || uplinks.any(has_carrier))
}

fn kind(link: &LinkMessage) -> Option<&InfoKind> {
    let infos = link.attributes.iter().find_map(|attribute| match attribute {
        LinkAttribute::LinkInfo(infos) => Some(infos),
        _ => None,
    });
    infos?.iter().find_map(|info| match info {
        LinkInfo::Kind(kind) => Some(kind),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const BRIDGE: u32 = 7;

    fn link(kind: Option<InfoKind>, flags: LinkFlags) -> LinkMessage {
        let mut link = LinkMessage::default();
        link.header.flags = LinkFlags::Up | flags;
        link.attributes
            .extend(kind.map(|kind| LinkAttribute::LinkInfo(vec![LinkInfo::Kind(kind)])));
        link
    }

    #[test]
    fn guests_neither_connect_a_bridge_nor_disconnect_it() {
        let (on, off) = (LinkFlags::LowerUp, LinkFlags::empty());
        let with = |own: LinkFlags, ports: &[(Option<InfoKind>, LinkFlags)]| {
            let mut bridge = link(Some(InfoKind::Bridge), own);
            bridge.header.index = BRIDGE;
            let mut all: Vec<_> = ports.iter().map(|(kind, on)| link(kind.clone(), *on)).collect();
            all.iter_mut().for_each(|port| port.attributes.push(LinkAttribute::Controller(BRIDGE)));
            // A card of another network.
            all.push(link(None, on));
            connected(&bridge, &all)
        };
        assert!(!with(on, &[(None, off), (Some(InfoKind::Tun), on), (Some(InfoKind::Veth), on)]));
        assert!(with(on, &[(None, off), (Some(InfoKind::Bond), on)]));
        assert!(with(off, &[(Some(InfoKind::Tun), off)]));
        assert!(with(off, &[]));
        assert!(!connected(&link(Some(InfoKind::Bond), off), &[]));
    }
}
