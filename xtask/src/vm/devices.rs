//! Open devices on ublk and NBD, on one machine: the scenes of `devices.sh`.

use super::Front;
use super::pair::{PATIENT, START};
use super::play::Play;

/// The machine.
pub(super) const MACHINES: [(&str, &str); 1] = [("alpha", "192.168.7.123")];

const SCENES: [(&str, &str); 5] = [
    ("create", "two volumes"),
    ("openers", "a use lasts as long as any opener"),
    ("demotion", "a device that is open is not removed"),
    ("growth", "a device that is opened while it grows gives no error"),
    ("stale", "no node is left of a device that has gone"),
];

pub(super) fn run(play: &mut Play, front: Front) -> Result<(), String> {
    let [(node, address)] = MACHINES;
    play.install(node)?;
    play.quiet(node, "/lib/systemd/systemd-udevd --daemon && modprobe -a loop dm-mod")?;
    play.quiet(
        node,
        &format!("crm cluster init --name vm --node {node} --address {address}:7631"),
    )?;
    play.quiet(node, &format!("{PATIENT}; {START}"))?;
    play.until(node, "crm status 2>/dev/null | grep -q 'Online: \\[ alpha \\]'")?;
    play.tell(node, "crm configure property stonith-enabled=false")?;
    for (scene, title) in SCENES {
        play.scene(title);
        play.tell(node, &format!("bash /opt/crm/devices.sh {scene} {} </dev/null", front.name()))?;
    }
    Ok(())
}
