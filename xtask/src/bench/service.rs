//! The service that both clusters run while they are measured.

use super::probe::{Probe, now};
use super::side::Side;
use std::time::Duration;

/// Time limit for the address to answer.
pub(crate) const LIMIT: Duration = Duration::from_secs(90);

/// Configuration of both clusters: an address behind a dummy service. The peer's own measurements
/// use the same one with a disk.
const CONFIGURATION: &str = "\
property stonith-enabled=false
property no-quorum-policy=ignore
primitive nfs ocf:heartbeat:Dummy \\
\top monitor interval=5s
primitive vip ocf:heartbeat:IPaddr2 \\
\tparams ip=192.168.7.200 cidr_netmask=24 nic=eth0 \\
\top monitor interval=5s
group HA nfs vip
rsc_defaults resource-stickiness=200
commit
quit
";

/// Configures a running cluster, and waits until its address answers and the cluster is idle.
pub(crate) fn settled(side: &Side) -> Result<Probe, String> {
    let (began, probe) = (now()?, Probe::start(side.client()?)?);
    side.configure(CONFIGURATION)?;
    probe.wait(began, "", LIMIT)?;
    side.settle()?;
    Ok(probe)
}
