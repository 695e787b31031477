//! `crm upgrade` on three machines, while a client writes to a replicated disk.

use anyhow::{Context, Result, ensure};
use crm_integration::machines::Machines;
use crm_integration::say;

const NODES: [&str; 3] = ["alpha", "delta", "gamma"];
const VERSION: &str = "dpkg-query -W -f '${Version}' crm";

/// Writes one sector after the other, and notes those that were acknowledged.
const WRITER: &str = "n=0; while :; do
    timeout 2 qemu-io -f raw -c \"write -P $((n % 255 + 1)) $((n * 512)) 512\" $1 | grep -q wrote &&
        { echo $n >>/lab/written; n=$((n + 1)); }
    sleep 0.1
done";

/// Makes `/lab/NAME.deb`: the package with a higher version, and one more line in its postinst.
fn repack(machines: &Machines, name: &str, line: &str) -> Result<()> {
    let script = format!(
        "cd /root; dpkg-deb -R /lab/crm.deb {name}
        sed -i 's/^Version: .*/&+{name}/' {name}/DEBIAN/control
        sed -i '1a {line}' {name}/DEBIAN/postinst
        dpkg-deb -Znone -b {name} /lab/{name}.deb"
    );
    machines.run("client", &script).map(drop)
}

fn writes_go_on(machines: &Machines) -> Result<()> {
    let before = machines.until("client", "wc -l </lab/written")?;
    machines.until("client", &format!("[ $(wc -l </lab/written) -gt $(({before} + 5)) ]")).map(drop)
}

fn a_broken_package_stops_at_the_first_node(machines: &Machines) -> Result<()> {
    let old = machines.run("alpha", VERSION)?;
    repack(machines, "broken", "exit 1")?;
    let said = machines.run("alpha", "! crm upgrade --package /lab/broken.deb 2>&1")?;
    say(&said);
    let versions = NODES.iter().map(|node| Ok((*node, machines.run(node, VERSION)?)));
    let mut touched = versions.collect::<Result<Vec<_>>>()?;
    touched.retain(|(_, version)| *version != old);
    let [(first, _)] = touched.as_slice() else { anyhow::bail!("changed: {touched:?}") };
    ensure!(said.contains(&format!("crm node online {first}")), "{said}");
    writes_go_on(machines)?;
    machines.run(first, &format!("dpkg -i /lab/crm.deb; crm node online {first}"))?;
    machines.healthy("alpha")
}

#[test]
#[ignore = "cargo xtask machines"]
fn an_upgrade_and_a_drill_lose_no_write() -> Result<()> {
    let machines = Machines::boot("upgrade", &[&NODES[..], &["client"]].concat())?;
    for node in NODES {
        machines.run(node, "systemctl enable --now tgt")?;
    }
    machines.form(&NODES[1..])?;
    let create =
        "crm create iscsi 64M --ip 192.168.7.200 --disk alpha:/dev/sdb --disk delta:/dev/sdb --yes";
    let usage = machines.run("alpha", create)?;
    let target = usage.split(' ').rfind(|word| word.starts_with("iqn.")).context("no target")?;
    let disk = format!("iscsi://service/{target}/1");
    machines.healthy("alpha")?;
    std::fs::write(machines.shared("writer.sh"), WRITER)?;
    machines.run("client", &format!("systemd-run -u writer bash /lab/writer.sh {disk}"))?;
    writes_go_on(&machines)?;

    a_broken_package_stops_at_the_first_node(&machines)?;

    repack(&machines, "new", "# new")?;
    machines.run("alpha", "crm --detach upgrade --package /lab/new.deb; crm upgrade pause")?;
    machines.run("delta", "crm job list | grep -i paused; crm upgrade resume")?;
    machines.until("delta", "! crm job list -o json | grep '\"end\": *null'")?;
    for node in NODES {
        machines.until(node, &format!("{VERSION} | grep +new"))?;
    }
    machines.healthy("alpha")?;

    // A container does not come back from a reboot by itself.
    let active = machines.place("gamma", "iscsi")?;
    machines.run("gamma", &format!("crm --detach upgrade --reboot-only --node {active}"))?;
    machines.until("gamma", &format!("crm status | grep '{active}: OFFLINE'"))?;
    for action in ["await-off", "off", "on"] {
        machines.control(&[action, &active])?;
    }
    machines.until("gamma", "! crm job list -o json | grep '\"end\": *null'")?;
    machines.healthy("gamma")?;
    let incidents = machines.run("gamma", "crm incident list -o json")?;
    ensure!(incidents == "[]", "planned work counts as an incident: {incidents}");

    say(&machines
        .run("gamma", "crm drill iscsi --tcp 3260 --yes; crm incident last; crm audit || true")?);
    writes_go_on(&machines)?;
    let check = format!(
        "systemctl stop writer
        while read n; do echo \"read -P $((n % 255 + 1)) $((n * 512)) 512\"; done </lab/written |
            qemu-io -f raw {disk} >/root/read
        if grep failed /root/read; then exit 1; fi
        [ $(grep -c 'read 512/512' /root/read) = $(wc -l </lab/written) ]"
    );
    machines.run("client", &check).map(drop)
}
