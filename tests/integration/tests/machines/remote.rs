//! Remote nodes and bundles, as their page of the manual sets them up, through faults and repairs.

use crate::reader::Reader;
use anyhow::{Result, ensure};
use crm_integration::machines::Machines;

/// Follows the page until the key is on all machines.
fn with_key<'a>(machines: &'a Machines, others: &[&str], engine: &str) -> Result<Reader<'a>> {
    machines.form(&["delta"])?;
    let mut page = Reader::open(machines, "tasks/remote-nodes.md", &[("podman", engine)])?;
    page.next()?;
    machines.run("alpha", "cp /etc/pacemaker/authkey /lab")?;
    for node in others {
        machines.run(node, "install -D -m 600 /lab/authkey /etc/pacemaker/authkey")?;
    }
    Ok(page)
}

#[test]
#[ignore = "cargo xtask machines"]
fn a_remote_node_outlives_its_member_and_is_fenced_when_it_is_lost() -> Result<()> {
    let machines = Machines::boot("remote", &["alpha", "delta", "gamma"])?;
    machines.install(&["gamma"])?;
    let mut page = with_key(&machines, &["delta", "gamma"], "podman")?;
    page.up_to("cleanup")?;
    let process = || machines.run("gamma", "pgrep -o nginx");
    let first = process()?;
    machines.run("gamma", "attrd_updater -n site -U cellar; crm_node -n | grep -x gamma")?;
    machines.run("delta", "attrd_updater -Q -N gamma -n site | grep cellar")?;

    let daemon = || machines.run("gamma", "systemctl show -p MainPID crm-remote");
    let old = daemon()?;
    machines.run("gamma", "dpkg -i /lab/crm.deb")?;
    ensure!(daemon()? != old, "the upgrade has left the old daemon");
    machines.until("gamma", "crm_node -n")?;
    machines.run("alpha", "crm resource cleanup --wait")?;
    ensure!(process()? == first, "the upgrade has restarted the service");

    let holder = machines.place("alpha", "gamma")?;
    let other = if holder == "alpha" { "delta" } else { "alpha" };
    machines.control(&["off", &holder])?;
    machines.until(other, &format!("crm resource status gamma | grep {other}"))?;
    machines.control(&["on", &holder])?;
    machines.healthy(&holder)?;
    ensure!(process()? == first, "the loss of the member has restarted the service");

    machines.control(&["unplug", "gamma"])?;
    machines.until("alpha", "crm resource status web | grep -E 'alpha|delta'")?;
    ensure!(machines.run("gamma", "true").is_err(), "gamma was not fenced");
    machines.control(&["on", "gamma"])?;
    page.next()?;
    machines.healthy("alpha")?;
    process()?;

    machines.run("alpha", "crm node standby gamma --wait")?;
    machines.run("gamma", "! pgrep nginx")?;
    machines.run("alpha", "crm node online gamma --wait")?;
    process()?;
    machines.run(
        "alpha",
        "crm status | grep 'RemoteOnline: . gamma'; crm why web | grep 'runs on gamma'",
    )?;
    page.next()?;
    machines.run("gamma", "! pgrep nginx")?;
    machines
        .run("alpha", "crm -w configure delete web-on-gamma gamma; crm resource restart web")?;
    machines.healthy("alpha")
}

#[test]
#[ignore = "cargo xtask machines"]
fn a_bundle_promotes_the_other_container_and_replaces_a_lost_one() -> Result<()> {
    bundle("podman", "docker")
}

#[test]
#[ignore = "cargo xtask machines"]
fn a_bundle_with_docker_does_the_same() -> Result<()> {
    bundle("docker", "podman")
}

fn bundle(engine: &str, absent: &str) -> Result<()> {
    let machines = Machines::boot(engine, &["alpha", "delta"])?;
    for node in ["alpha", "delta"] {
        machines.run(node, &format!("rm /usr/bin/{absent}; bash /lab/containers.sh {engine}"))?;
    }
    let mut page = with_key(&machines, &["delta"], engine)?;
    page.leave_out_before("bundle");
    page.finish()?;
    machines.healthy("alpha")?;
    let state = &format!(
        "{engine} exec $({engine} ps -q) /bin/busybox cat /run/crm/rsctmp/native-app.state"
    );
    let roles = || {
        let mut all =
            [(machines.run("alpha", state)?, "alpha"), (machines.run("delta", state)?, "delta")];
        all.sort();
        ensure!(all[0].0 == "promoted" && all[1].0 == "unpromoted", "{all:?}");
        Ok(all.map(|(_, node)| node))
    };
    let [first, second] = roles()?;
    machines.control(&["off", first])?;
    machines.until(second, &format!("{state} | grep -x promoted"))?;
    machines.control(&["on", first])?;
    machines.healthy(first)?;
    roles()?;

    machines.run(first, &format!("{engine} kill $({engine} ps -q)"))?;
    machines.until(first, state)?;
    machines.run(first, "crm resource cleanup apps --wait")?;
    machines.healthy(first)?;
    roles()?;
    machines.run(
        first,
        &format!(
            "crm configure bundle other {absent} image=x 2>&1 | grep 'no node has `{absent}`'"
        ),
    )?;
    machines
        .run(first, &format!(r#"crm resource stop apps --wait; [ -z "$({engine} ps -q)" ]"#))
        .map(drop)
}

#[test]
#[ignore = "cargo xtask machines"]
fn a_reload_restarts_nothing_and_unique_instances_share_a_node() -> Result<()> {
    let machines = Machines::boot("instances", &["alpha", "delta"])?;
    machines.form(&["delta"])?;
    let script = r#"set -x
        count() { [ "$(journalctl --sync; journalctl -u crmd | grep -c "operation done.*$1")" = $2 ]; }
        crm -w configure <<END
            primitive part Dummy op monitor interval=10s
            clone parts part meta globally-unique=true clone-max=4 clone-node-max=4
            commit
END
        crm node standby delta --wait
        [ "$(ls /run/crm/rsctmp | grep -c 'part:[0-3]')" = 4 ]
        [ "$(crm status | grep -c 'part:[0-3].*Started alpha')" = 4 ]
        for native in true false; do
            crm -w configure primitive $native Dummy params state=/run/$native.1 meta crm-native=$native
            crm -w resource param $native set fake new
            count "$native.*reload" 1
            count "$native.*stop" 0
            crm -w resource param $native set state /run/$native.2
            [ "$(ls /run/$native.*)" = /run/$native.2 ]
        done"#;
    machines.run("alpha", script).map(drop)
}

#[test]
#[ignore = "cargo xtask machines"]
fn a_guest_node_whose_daemon_dies_is_restarted_with_its_service() -> Result<()> {
    let machines = Machines::boot("guestnode", &["alpha", "delta"])?;
    machines.run("alpha", "bash /lab/containers.sh podman")?;
    with_key(&machines, &["delta"], "podman")?;
    let script = r#"crm -w configure <<END
            primitive box podman params image=localhost/app run_cmd="/crm remote" monitor_cmd=/bin/true \
                run_opts="--net=host -v /usr/bin/crm:/crm -v /etc/pacemaker:/etc/pacemaker" \
                meta remote-node=inner remote-addr=192.168.7.123
            primitive app Dummy op monitor interval=2s
            location host box resource-discovery=exclusive inf: alpha
            location inside app rule -inf: #kind ne container
            commit
END"#;
    machines.run("alpha", script)?;
    let runs = "podman exec box /bin/busybox ls /run/crm/rsctmp/native-app.state && podman ps -q";
    let first = machines.until("alpha", runs)?;
    machines.run("alpha", "podman kill box")?;
    ensure!(machines.until("alpha", runs)? != first, "the guest was not restarted");
    machines.run("alpha", "crm resource cleanup --wait; sleep 60")?;
    machines.healthy("alpha")?;
    machines.run("alpha", r#"crm resource status app | grep inner; crm resource stop box --wait; [ -z "$(podman ps -q)" ]"#).map(drop)
}
