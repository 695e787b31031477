//! A machine that runs systemd units for the cluster shuts down.

use anyhow::{Result, ensure};
use crm_integration::machines::Machines;

/// `app` is an ordinary unit. `found` runs before the cluster knows it. `early` stops after the
/// drain in any case, as `nfs-server` does.
const UNITS: &str = r"cd /etc/systemd/system
    for unit in app found early; do
        printf '[Service]\nExecStart=/bin/sleep infinity\nRestart=always\n' >$unit.service
    done
    printf '[Unit]\nBefore=crm-drain.service\n' >>early.service
    mkdir -p /var/log/journal; journalctl --flush; systemctl daemon-reload";

const CONFIGURE: &str = "systemctl start found; crm -w configure <<END
    rsc_defaults resource-stickiness=100
    primitive found systemd:found op monitor interval=5s
    primitive early systemd:early op monitor interval=5s
    primitive app systemd:app op monitor interval=5s
    group all found early app
    commit
END
    systemctl show -p Before found | grep crm-drain";

/// Processes in scopes with the names that podman and docker give to those of containers.
const CONTAINERS: &str = "for scope in libpod-1f libpod-conmon-1f docker-1f; do
        systemd-run --scope --unit $scope systemctl show -p Before $scope.scope | grep crm-drain
    done";

#[test]
#[ignore = "cargo xtask machines"]
fn units_move_away_from_a_leader_and_from_a_follower_that_shut_down() -> Result<()> {
    let nodes = ["alpha", "delta", "gamma"];
    let machines = Machines::boot("shutdown", &nodes)?;
    nodes.iter().try_for_each(|node| machines.run(node, UNITS).map(drop))?;
    machines.form(&["delta", "gamma"])?;
    nodes.iter().try_for_each(|node| machines.run(node, "crm cluster enable").map(drop))?;
    machines.run("alpha", CONFIGURE)?;
    machines.run("alpha", CONTAINERS)?;
    for leads in [true, false] {
        machines.healthy("alpha")?;
        let leader = machines.until("alpha", r"crm status | grep -Po 'Current DC: \K\w+'")?;
        let (mut fitting, mut others): (Vec<&str>, Vec<&str>) =
            nodes.iter().partition(|node| (**node == leader) == leads);
        let (victim, other) = (fitting.remove(0), others.remove(0));
        let bring = format!("systemctl is-active app || crm resource move all {victim}");
        machines.run(victim, &bring)?;
        machines.run(victim, "systemd-run --on-active=1 systemctl poweroff")?;
        machines.control(&["await-off", victim])?;
        machines.until(
            other,
            &format!("crm resource status app | grep 'running on' | grep -v {victim}"),
        )?;
        machines.control(&["off", victim])?;
        machines.control(&["on", victim])?;
        let log = machines.run(victim, "journalctl -u crmd -u crm-drain -u init.scope -o cat")?;
        ensure!(!log.contains("did not end in time"), "{log}");
        let switched = machines.control(&["switched"])?;
        ensure!(!switched.contains(": off "), "a node was fenced: {switched}\n{log}");
    }
    machines.healthy("alpha")
}
