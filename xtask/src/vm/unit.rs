//! A systemd unit as a resource, on machines that run systemd.

use super::play::Play;

/// A unit that systemd would start again by itself.
const UNIT: &str = "printf '[Service]\\nExecStart=/bin/sleep infinity\\nRestart=always\\n' \
    >/etc/systemd/system/beat.service && systemctl daemon-reload";
const CONFIGURE: &str = "crm configure primitive beat systemd:beat meta resource-stickiness=100 \
     op monitor interval=2s op start timeout=60s op stop timeout=60s";

/// Lets the cluster run the unit: a mistyped name is refused, the unit runs on one node, a dead one
/// is started again by the cluster and not by systemd, and it moves. It stays, for the shutdown.
pub(super) fn run(play: &mut Play, nodes: [&'static str; 2]) -> Result<(), String> {
    play.scene("the cluster runs a systemd unit");
    let [one, other] = nodes;
    let typo = CONFIGURE.replace("systemd:beat", "systemd:baet");
    let refused = play.tell(one, &format!("{typo}; test $? = 1"))?;
    if !refused.contains("no node has `systemd:baet`") {
        return Err(format!("{one}: the mistyped unit was not refused:\n{refused}"));
    }
    for name in nodes {
        play.quiet(name, UNIT)?;
    }
    play.tell(one, CONFIGURE)?;
    play.until(one, "crm resource status beat | grep -q 'running on'")?;
    let here = place(play, nodes)?;
    let restart = play.tell(here, "systemctl show -p Restart beat")?;
    if restart != "Restart=no" {
        return Err(format!("{here}: systemd would restart the unit itself: {restart}"));
    }
    play.tell(here, "systemctl kill -s KILL beat")?;
    let failed = format!("crm resource failcount beat show {here} | grep -q 'value=[1-9]'");
    play.until(one, &failed)?;
    play.until(here, "systemctl is-active --quiet beat")?;
    let there = if here == one { other } else { one };
    play.tell(here, &format!("crm resource move beat {there}"))?;
    if place(play, nodes)? != there {
        return Err(format!("the unit does not run on {there}"));
    }
    let left = play.tell(here, "systemctl show -p Restart beat")?;
    if left != "Restart=always" {
        return Err(format!("{here}: the drop-in was left behind: {left}"));
    }
    play.find("systemd unit", "runs on one node, is monitored there, and moves");
    Ok(())
}

/// Moves the unit to a node, unless it runs there.
pub(super) fn bring(play: &mut Play, node: &'static str) -> Result<(), String> {
    let line = format!("systemctl is-active --quiet beat || crm resource move beat {node}");
    play.tell(node, &line).map(drop)
}

/// Returns the only node on which the unit is active.
fn place(play: &mut Play, nodes: [&'static str; 2]) -> Result<&'static str, String> {
    let mut active = Vec::new();
    for name in nodes {
        if play.quiet(name, "systemctl is-active beat; true")?.trim() == "active" {
            active.push(name);
        }
    }
    match active[..] {
        [name] => Ok(name),
        _ => Err(format!("the unit is active on {} nodes", active.len())),
    }
}
