//! Plays `docs/setups/linstor.md`, with directories in place of LVM.

use crate::bed::Bed;
use crate::manual::follow;
use anyhow::{Result, ensure};
use crm_lab::client::{self, Question};
use crm_lab::{node, script};

const PAGE: &str = include_str!("../../../../docs/setups/linstor.md");
const NODES: [&str; 3] = ["alpha", "delta", "gamma"];

/// Returns the page with the names that the lab has.
fn page() -> String {
    let in_a_directory = PAGE.replace("lvm-thin:crm/thin", "directory:/data/pool");
    in_a_directory.replace("--disk ", "--node ").replace(":/dev/vdb", "").replace("/mnt", "/run/m")
}

/// Holds all `crmd` still for a moment, and writes meanwhile.
fn write_without_the_control_plane(bed: &Bed) -> Result<()> {
    bed.sh(
        "gamma",
        "mount /dev/crm/by-name/archive /run/m && touch /run/m/first && sync -f /run/m",
    )?;
    let signal =
        |signal| NODES.iter().try_for_each(|n| node::signal(bed.lab(), n, "daemon", signal));
    signal("STOP")?;
    let written = bed.sh("gamma", "echo kept | timeout 20 dd of=/run/m/later conv=fsync");
    signal("CONT")?;
    written.map(drop)
}

#[test]
#[ignore = "cargo xtask accept"]
fn volumes_are_placed_mounted_anywhere_and_back_after_a_cold_start() -> Result<()> {
    let Some(bed) = Bed::bare("linstor", 3, 50 << 30)? else { return Ok(()) };
    let (lab, page) = (bed.lab(), page());
    let mount_points = || NODES.iter().try_for_each(|name| bed.sh(name, "mkdir /run/m").map(drop));
    mount_points()?;
    follow(&bed, &page, "## Make a pool")?;
    follow(&bed, &page, "## Make a volume")?;
    ensure!(bed.nodes("archive")? == NODES[..2]);
    ensure!(follow(&bed, &page, "## Use it on any node")?.contains("hello"));
    follow(&bed, &page, "## Add a service")?;
    client::start(lab, "/srv")?;
    write_without_the_control_plane(&bed)?;
    script::calm(lab)?;

    // The power fails while gamma has one volume mounted, and a client writes to the other.
    NODES.iter().try_for_each(|name| node::kill(lab, name))?;
    ["gamma", "delta"].iter().try_for_each(|name| node::start(lab, name))?;
    script::calm(lab)?;
    bed.restart("alpha")?;
    mount_points()?;
    bed.soon("alpha", "crm resource status nfs --check")?;
    let said = follow(&bed, &page, "## After a power failure")?;
    ensure!(said.contains("hello") && said.contains("later"), "{said}");
    let tally = client::ask(lab, Question::Finish)?;
    ensure!(tally.is_clean() && tally.found == tally.acknowledged, "{tally:?}");
    bed.is_whole()?;
    bed.sh("gamma", "e2fsck -fn /dev/crm/by-name/archive").map(drop)
}
