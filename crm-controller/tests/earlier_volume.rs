//! A node has missed a rollback, and boots with the replica of the earlier volume.

mod stage;

use crm_controller::{Event, VolumeSeen};
use stage::Actor;

const TEXT: &str = "volume r0 size=4MiB replica=alpha:/dev/x
    primitive disk ocf:crm:volume params volume=r0\nms disks disk\n";

fn earlier(up: bool) -> Event {
    Event::Volume(VolumeSeen { name: "r0".to_owned(), up, earlier: true, ..VolumeSeen::default() })
}

/// Returns a node whose probe has found the earlier replica.
fn probed() -> Result<Actor, String> {
    let mut alpha = Actor::new("alpha", stage::cluster(&["alpha"], TEXT)?, &["disk"]);
    alpha.happens(earlier(true));
    alpha.leads(true, &["alpha"]);
    alpha.passes(2_000);
    assert_eq!(alpha.ran, [""; 0]);
    Ok(alpha)
}

#[test]
fn the_new_replica_starts_without_a_monitor() -> Result<(), String> {
    let mut alpha = probed()?;
    alpha.active.clear();
    alpha.happens(earlier(false));
    alpha.passes(2_000);
    assert_eq!(alpha.ran, ["start disk"]);
    let history = alpha.logged("alpha").and_then(|node| node.resources.get("disk"));
    assert_eq!(history.map(|disk| disk.fail_count), Some(0));
    Ok(())
}
