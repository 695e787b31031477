//! Pools under services: many volumes on five nodes, and a database under load.

use crate::bed::{Bed, SOON};
use anyhow::{Context, Result, ensure};
use crm_integration::say;
use crm_lab::client::{self, Question};
use crm_lab::{node, wait};
use std::collections::BTreeSet;
use std::time::Duration;

const DOMAINS: [(&str, &str); 5] =
    [("alpha", "a"), ("delta", "b"), ("gamma", "c"), ("omega", "a"), ("sigma", "b")];
const SHARE: &str = "crm create nfs /srv 128M --ip 192.168.7.200/24 --yes";

/// Checks that the client of the share has lost nothing.
fn nothing_lost(bed: &Bed) -> Result<()> {
    let tally = client::ask(bed.lab(), Question::Finish)?;
    say(&tally.line());
    ensure!(tally.acknowledged > 0 && tally.found == tally.acknowledged, "{tally:?}");
    Ok(())
}

#[test]
fn a_share_needs_no_disks_and_follows_its_replica() -> Result<()> {
    let Some(bed) = Bed::new("pools-share", 3, 1 << 30)? else { return Ok(()) };
    bed.sh("gamma", SHARE)?;
    let runs = || {
        let shown = bed.sh("alpha", "crm resource status nfs")?;
        bed.nodes("nfs-data")?
            .into_iter()
            .find(|name| shown.contains(name))
            .context("it does not run")
    };
    bed.sh(
        &runs()?,
        "echo old >/srv/file && sync /srv/file && crm snapshot create nfs-data --name s",
    )?;
    bed.sh(&runs()?, "echo new >/srv/file && crm snapshot rollback nfs-data@s --yes")?;
    ensure!(bed.sh(&runs()?, "cat /srv/file")?.trim() == "old");
    client::start(bed.lab(), "/srv")?;
    bed.sh("alpha", &format!("crm node evacuate {}", runs()?))?;
    let said = bed.sh("alpha", "crm snapshot create nfs-data --name busy")?;
    ensure!(bed.copies("nfs-data@busy")? == 2, "{said}");
    nothing_lost(&bed)?;
    let text = bed.sh("alpha", "crm configure show")?;
    ensure!(text.contains("clone-max=2") && !text.contains("cli-"), "{text}");
    bed.sh("alpha", "crm delete nfs --force --wipe")?;
    bed.is_whole()
}

#[test]
#[ignore = "cargo xtask accept"]
fn the_volumes_of_two_shares_stay_on_the_same_nodes() -> Result<()> {
    let Some(bed) = Bed::new("pools-shares", 4, 1 << 30)? else { return Ok(()) };
    bed.sh("alpha", &format!("{SHARE} --node alpha --node gamma"))?;
    bed.sh("alpha", "crm create nfs /run/more 64M --name more --ip 192.168.7.201/24 --yes")?;
    ensure!(bed.nodes("more-data")? == ["alpha", "gamma"]);
    bed.is_whole()?;
    let said = bed.sh("alpha", "crm volume move nfs-data gamma omega")?;
    ensure!(said.contains("crm volume move more-data gamma omega"), "{said}");
    bed.sh("alpha", "crm volume move more-data gamma")?;
    ensure!(bed.nodes("more-data")? == ["alpha", "omega"]);
    bed.soon("alpha", "crm resource move nfs omega").map(drop)
}

#[test]
#[ignore = "cargo xtask accept"]
fn a_hundred_volumes_outlive_an_evacuation_and_a_dead_node() -> Result<()> {
    let Some(bed) = Bed::new("pools-five", 5, 8 << 30)? else { return Ok(()) };
    for (name, domain) in DOMAINS {
        bed.sh("alpha", &format!("crm node attribute {name} set failure-domain {domain}"))?;
    }
    bed.sh("sigma", &format!("{SHARE} --node sigma --node omega"))?;
    client::start(bed.lab(), "/srv")?;
    bed.sh("alpha", "crm volume create five 16M --replicas 5 --option spread=none")?;
    bed.write("omega", "five", "five")?;
    bed.sh("alpha", "crm snapshot create five --name s")?;
    ensure!(bed.copies("five@s")? == 5 && bed.read("gamma", "five")? == "five");
    bed.sh("alpha", "crm volume delete -y five")?;
    let names = Vec::from_iter((0..100).map(|number| format!("v{number}")));
    for name in &names {
        bed.sh("alpha", &format!("crm volume create {name} 64M --replicas 2"))?;
        bed.write(&bed.nodes(name)?[0], name, name)?;
    }
    bed.sh("alpha", "crm node evacuate sigma")?;
    bed.sh("alpha", "crm node standby sigma --wait && crm cluster remove sigma")?;
    node::kill(bed.lab(), "sigma")?;
    bed.sh("alpha", "crm configure property rebuild-after=5s")?;
    node::kill(bed.lab(), "omega")?;
    wait::until("the rebuilt replicas", Duration::from_secs(900), || {
        let state = bed.state()?;
        let mut replicas = state.cib.volumes.iter().flat_map(|volume| &volume.replicas);
        Ok((replicas.all(|r| r.node != "omega") && state.jobs.open().count() == 0).then_some(()))
    })?;
    let on = &bed.nodes("nfs-data")?[0];
    bed.sh(on, "crm snapshot create nfs-data --name s && crm snapshot mount nfs-data@s /run/s")?;
    bed.sh(on, "ls /run/s | grep -v lost+found && crm snapshot umount /run/s")?;
    bed.restart("omega")?;
    bed.is_whole()?;
    for name in &names {
        let nodes = bed.nodes(name)?;
        let domains = DOMAINS.iter().filter(|(node, _)| nodes.iter().any(|n| n == node));
        ensure!(BTreeSet::from_iter(domains.map(|(_, d)| d)).len() == 2, "{name}: {nodes:?}");
        ensure!(bed.read(&nodes[1], name)? == *name, "{name} has lost its data");
    }
    nothing_lost(&bed)
}

/// Adds the rows 1, 2, 3 and so on, and notes each that is acknowledged.
const LOAD: &str = r#"cd /; while :; do
    runuser -u postgres -- psql -h /var/run/postgresql -qAtc \
        'insert into t select coalesce(max(n), 0) + 1 from t returning n' >>/run/acknowledged
done >/dev/null 2>&1 &"#;

/// Starts PostgreSQL on a volume, and checks that it has the rows up to this one.
fn recovers(bed: &Bed, on: &str, volume: &str, rows: u64) -> Result<()> {
    // `pg_ctl stop` returns when the pid file is gone. The server ends a moment later.
    let script = format!(
        "mkdir -p /run/m && mount $D /run/m && cd / && d=$(dirname $(find /run/m -name postgresql.auto.conf)) &&
         rm -f $d/postmaster.pid && chown postgres /run/m/lost+found && ctl=$(ls /usr/lib/postgresql/*/bin/pg_ctl | tail -1) &&
         runuser -u postgres -- $ctl -s -w -D $d -l $d/recovery.log -o '-k /run/m/lost+found -h \"\"' start &&
         runuser -u postgres -- psql -h /run/m/lost+found -Atc 'select count(distinct n) from t where n <= {rows}' &&
         runuser -u postgres -- $ctl -s -w -D $d stop &&
         timeout 20 sh -c 'until umount /run/m 2>/dev/null; do sleep 0.1; done'"
    );
    let found = bed.using(on, volume, &script)?;
    ensure!(found == rows.to_string(), "{volume} has {found} of {rows} rows");
    bed.sh(on, &format!("crm volume delete -y {volume}")).map(drop)
}

#[test]
#[ignore = "cargo xtask accept"]
fn postgresql_recovers_from_each_snapshot_and_from_increments() -> Result<()> {
    let Some(bed) = Bed::new("pools-postgres", 3, 8 << 30)? else { return Ok(()) };
    for name in bed.lab().nodes()? {
        // The nodes share the directories of the machine, which may start its own server at boot.
        let cover = "mount -t tmpfs none";
        bed.sh(
            &name,
            &format!("{cover} /etc/systemd/system/multi-user.target.wants && {cover} /srv"),
        )?;
    }
    bed.sh(
        "alpha",
        "crm create postgres 300M --ip 192.168.7.202/24 --yes --node alpha --node delta",
    )?;
    bed.sh("alpha", "crm resource move postgres alpha")?;
    bed.sh("alpha", "cd / && runuser -u postgres -- psql -c 'create table t (n int primary key)'")?;
    for name in ["alpha", "delta"] {
        node::exec(bed.lab(), name, &["sh", "-c", LOAD])?;
    }
    let (mut rows, shared) = (vec![0], bed.lab().dir().display().to_string());
    for number in 1..=20 {
        let on = if number <= 17 { "alpha" } else { "delta" };
        bed.sh(on, &format!("crm resource move postgres {on}"))?;
        let newer = wait::until("another row", SOON, || {
            let last: u64 = bed.sh(on, "tail -1 /run/acknowledged")?.trim().parse()?;
            Ok((last > rows[number - 1]).then_some(last))
        })?;
        rows.push(newer);
        bed.sh("gamma", &format!("crm snapshot create postgres-data --name s{number}"))?;
        ensure!(bed.copies(&format!("postgres-data@s{number}"))? == 2);
        if number >= 15 {
            let base = if number > 15 { format!("--base s{}", number - 1) } else { String::new() };
            bed.sh(
                on,
                &format!("crm volume send postgres-data@s{number} {base} --to {shared}/s{number}"),
            )?;
            bed.sh(
                "gamma",
                &format!("crm volume receive backup --replicas 1 --from {shared}/s{number}"),
            )?;
        }
    }
    for (number, rows) in rows.iter().enumerate().skip(1) {
        bed.sh("alpha", &format!("crm snapshot clone postgres-data@s{number} c{number}"))?;
        recovers(&bed, ["alpha", "delta"][number % 2], &format!("c{number}"), *rows)?;
    }
    recovers(&bed, "gamma", "backup", rows[20])?;
    bed.is_whole()
}
