//! Real services under Debian's agents, on three nodes. While a client writes, the active node is
//! drained, loses its power and loses its cable, and comes back each time. No acknowledged write
//! may be lost, and no two nodes may be active at a time.
//!
//! With `CRM_PEER=1` Pacemaker runs the same configuration, for a comparison of the interruptions.

use anyhow::{Context, Result, ensure};
use crm_integration::machines::{LIMIT, Machines};
use crm_integration::say;
use crm_lab::wait;
use std::collections::BTreeSet;
use std::time::Duration;

const NODES: [&str; 3] = ["alpha", "delta", "gamma"];
/// Number of new acknowledgements that show that the service works.
const PROGRESS: usize = 40;

/// A service on its machines.
struct Service {
    name: &'static str,
    machines: Machines,
    /// The units of the cluster manager.
    units: &'static str,
}

impl Service {
    fn start(name: &'static str, pacemaker: bool) -> Result<Self> {
        let (manager, units) =
            if pacemaker { ("pacemaker", "pacemaker") } else { ("crm", "crm-blockd crmd") };
        let machines =
            Machines::boot(&format!("{name}-{manager}"), &[&NODES[..], &["client"]].concat())?;
        let service = Self { name, machines, units };
        let machines = &service.machines;
        for node in NODES {
            machines.run(node, &service.step("prepare"))?;
        }
        if !pacemaker {
            machines.form(&NODES[1..])?;
        }
        for node in NODES {
            // A node that was lost is repaired before its daemons start.
            machines.run(
                node,
                if pacemaker { "bash /lab/pacemaker.sh" } else { "crm cluster disable" },
            )?;
            service.join(node)?;
        }
        service.client("client", "write")?;
        machines.until("alpha", ALL_ONLINE)?;
        let defaults = "echo rsc_defaults resource-stickiness=1; echo op_defaults timeout=200s";
        let text = format!("cat /lab/fencing.crm; {defaults}; {}", service.step("configuration"));
        machines.run(
            "alpha",
            &format!("({text}) >/root/all.crm; crm -F configure load update /root/all.crm"),
        )?;
        Ok(service)
    }

    fn step(&self, step: &str) -> String {
        format!("bash /lab/service.sh {} {step}", self.name)
    }

    /// Starts `client.py`. Its output goes to a file with the name of the machine.
    fn client(&self, machine: &str, mode: &str) -> Result<()> {
        let output =
            format!("-p StandardOutput=append:/lab/{machine}.out -p StandardError=journal");
        let line =
            format!("systemd-run -u client {output} python3 /lab/client.py {} {mode}", self.name);
        self.machines.run(machine, &line).map(drop)
    }

    fn join(&self, node: &str) -> Result<()> {
        self.client(node, "watch")?;
        self.machines.run(node, &format!("systemctl start {}", self.units)).map(drop)
    }

    /// Returns the lines that `client.py` has printed on a machine.
    fn output(&self, machine: &str) -> Result<Vec<(f64, f64)>> {
        let text = std::fs::read_to_string(self.machines.shared(&format!("{machine}.out")))?;
        let pairs =
            text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')?.split_once(' '));
        pairs.map(|(a, b)| Ok((a.parse()?, b.parse()?))).collect()
    }

    fn progress(&self) -> Result<()> {
        let wanted = self.output("client")?.len() + PROGRESS;
        wait::until("the client to write", LIMIT, || {
            wait::pause(Duration::from_millis(200));
            Ok((self.output("client")?.len() >= wanted).then_some(()))
        })
    }

    /// Waits until all nodes take part in the service, and returns the active one.
    fn whole(&self) -> Result<String> {
        self.machines.until("alpha", ALL_ONLINE)?;
        self.progress()?;
        self.machines.until("alpha", "crm_resource --wait")?;
        let active = self.machines.place("alpha", "service")?;
        self.machines.until(&active, &self.step("whole"))?;
        self.machines.until("alpha", "crm_resource --wait")?;
        self.progress()?;
        Ok(active)
    }

    /// Returns the longest time between two acknowledgements, from the one with this index on.
    fn gap(&self, from: usize) -> Result<f64> {
        let all = self.output("client")?;
        Ok(all.windows(2).skip(from - 1).map(|pair| pair[1].0 - pair[0].0).fold(0.0, f64::max))
    }

    /// Causes a fault on the active node and repairs it. Returns the interruption by each of the
    /// two, and the new active node.
    fn survive(&self, active: &str, fault: &str) -> Result<(f64, f64, String)> {
        let machines = &self.machines;
        let other = NODES.into_iter().find(|node| *node != active).context("no other node")?;
        let from = self.output("client")?.len();
        match fault {
            "drain" => machines.run(other, &format!("crm node standby {active}"))?,
            _ => machines.control(&[fault, active])?,
        };
        machines.until(
            other,
            &format!("crm_resource -W -r service | grep 'running on' | grep -v {active}"),
        )?;
        machines.until(other, "crm_resource --wait")?;
        self.progress()?;
        let (interruption, from) = (self.gap(from)?, self.output("client")?.len());
        if fault == "drain" {
            machines.run(active, &self.step("undrain"))?;
            machines.run(other, &format!("crm node online {active}"))?;
        } else {
            ensure!(machines.run(active, "true").is_err(), "{active} was not fenced");
            machines.control(&["on", active])?;
            machines.run(active, &self.step("rejoin"))?;
            self.join(active)?;
        }
        let next = self.whole()?;
        say(&format!("{}: {fault} {active}: {interruption:.2} s", self.name));
        Ok((interruption, self.gap(from)?, next))
    }

    fn check_data(&self) -> Result<()> {
        self.machines.run("client", "systemctl stop client")?;
        let written: Vec<f64> = self.output("client")?.into_iter().map(|line| line.1).collect();
        ensure!(written.is_sorted_by(|a, b| a < b), "a number was acknowledged twice");
        let found =
            self.machines.run("client", &format!("python3 /lab/client.py {} read", self.name))?;
        let found: BTreeSet<&str> = found.split(' ').collect();
        let lost: Vec<&f64> =
            written.iter().filter(|n| !found.contains(n.to_string().as_str())).collect();
        ensure!(lost.is_empty(), "acknowledged and lost: {lost:?}");
        let spans = NODES.iter().map(|node| self.output(node)).collect::<Result<Vec<_>>>()?;
        ensure!(spans.iter().filter(|own| !own.is_empty()).count() > 1, "no failover was watched");
        let mut spans = spans.concat();
        spans.sort_by(|a, b| a.0.total_cmp(&b.0));
        let twice = spans.windows(2).find(|pair| pair[1].0 < pair[0].1);
        ensure!(twice.is_none(), "two nodes were active at a time: {twice:?}");
        Ok(())
    }
}

const ALL_ONLINE: &str = "crm_mon -1 | grep 'Online: . alpha delta gamma'";

fn play(name: &'static str) -> Result<Service> {
    let pacemaker = std::env::var_os("CRM_PEER").is_some();
    let service = Service::start(name, pacemaker)?;
    let (mut active, mut row, mut returns) = (service.whole()?, String::new(), 0.0_f64);
    for fault in ["drain", "off", "unplug"] {
        let (interruption, at_return, next) = service.survive(&active, fault)?;
        row += &format!("{fault} {interruption:.2} s, ");
        (active, returns) = (next, returns.max(at_return));
    }
    say(&format!("interruptions of {name}: {row}return {returns:.2} s"));
    if !pacemaker {
        // Some faults of a repair show only when a time limit is up.
        wait::pause(Duration::from_secs(60));
        ensure!(service.whole()? == active, "the service has moved by itself");
    }
    service.check_data()?;
    Ok(service)
}

macro_rules! services {
    ($($name:ident)*) => {$(
        #[test]
        #[ignore = "cargo xtask machines"]
        fn $name() -> Result<()> {
            play(stringify!($name)).map(drop)
        }
    )*};
}

services!(pgsql paf galera mariadb redis rabbitmq samba haproxy nginx);

#[test]
#[ignore = "cargo xtask machines"]
fn guest() -> Result<()> {
    let boots = play("guest")?.machines.run("client", "od -An -tu4 -j516 -N4 /lab/guest.img")?;
    ensure!(boots == "3", "{boots} boots: only the start and two lost nodes need one");
    Ok(())
}
