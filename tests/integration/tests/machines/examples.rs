//! Runs the files of `config/examples`, and drains a node under each.

use anyhow::{Result, ensure};
use crm_integration::machines::Machines;
use std::fs;

/// The machines have no management boards or LINSTOR. The demo's files run in the demo.
const ELSEWHERE: [&str; 6] =
    ["base.crm", "controller.crm", "loopback.crm", "nfs.crm", "nfs-address.crm", "nfs.yaml"];

/// Applies `/lab/example` with small files as disks, as the page in that folder describes it.
const APPLY: &str = r#"set -e; cd /root
    sed 's/size=[0-9]*GiB/size=64MiB/; s,/dev/vg/,/var/lib/disk-,g; s/7.1 dampen/7.123 dampen/' /lab/example >example
    # The guests have no system that could shut down.
    sed -i 's/hypervisor=/force_stop=true &/' example
    printf 'property stonith-enabled=false\nrsc_defaults resource-stickiness=100\n' >base
    for name in $(awk '$1 == "volume" { print $2 }' example); do
        grep ^volume example | crm apply base - --wait
        crm volume promote $name; mkdir -p tree/sites tree/media
        mkfs.ext4 -q -d tree /dev/crm/by-name/$name; crm volume demote $name
    done
    crm apply base example --wait
    ! grep -q rsc_ticket example || crm -w site ticket grant production"#;

/// Describes the virtual machines of `guests.crm`.
const GUESTS: &str = r#"set -e; printf 'user = "root"\n' >>/etc/libvirt/qemu.conf; bash /lab/libvirt.sh
    for name in mail wiki; do
        echo "<domain type='qemu'><name>$name</name><memory unit='MiB'>16</memory>
            <os><type>hvm</type></os><devices><disk type='block'><target dev='vda'/>
            <source dev='/dev/crm/by-name/$name'/></disk></devices></domain>" |
            xmllint --format - >/etc/libvirt/qemu/$name.xml
    done"#;

#[test]
#[ignore = "cargo xtask machines"]
fn each_example_runs_and_survives_a_drain() -> Result<()> {
    let machines = Machines::boot("examples", &["alpha", "delta"])?;
    machines.form(&["delta"])?;
    let mut count = 0;
    for entry in fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../config/examples"))? {
        let path = entry?.path();
        if ELSEWHERE.iter().chain(&["README.md"]).any(|name| path.ends_with(name)) {
            continue;
        }
        fs::copy(&path, machines.shared("example"))?;
        if path.ends_with("guests.crm") {
            machines.run("alpha", GUESTS)?;
            machines.run("delta", GUESTS)?;
        }
        machines.run("alpha", APPLY)?;
        machines.until("alpha", "crm status --check; crm resource status | grep -q Started && ! crm status | grep -E 'Stopped|FAILED|Inconsistent|Sync'")?;
        machines.run("alpha", "crm -F node standby --wait && crm resource status | grep 'Started delta' && crm node online --wait && crm drift")?;
        if path.ends_with("access.crm") {
            let user = "runuser -u nobody -g staff -- crm";
            machines.run("alpha", &format!("{user} resource stop shop && ! {user} node standby && ! runuser -u nobody crm status"))?;
        }
        machines.run("alpha", "crm -w configure property stop-all-resources=true && crm apply --force --wait /root/base")?;
        count += 1;
    }
    ensure!(count >= 15, "only {count} examples have run");
    machines.run("delta", "grep \"'start'.*watched\" /var/log/cluster-events.log").map(drop)
}
