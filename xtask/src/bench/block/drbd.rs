//! Volumes beside kernel DRBD 8.4, in one pair of virtual machines.

use super::lab::{Bench, MIB, VOLUME, tls_dir};
use super::load::{self, DEEP, Load, READ, SINGLE, STREAM, Sample};
use super::report::{Goal, Report, ratios};
use super::volume::{Daemons, Volume, privacy};
use crate::bench::daemon::at;
use crate::blockd::request;
use crate::vm::{self, MACHINES, Play, Spare};
use std::cell::RefCell;
use std::fs;
use std::path::Path;

/// A slow disk is filled in a few seconds.
const SIZE: u64 = 12 * MIB;
const FAST: Spare = Spare { size: "64M", speed: None, requests: None };
/// An emulated processor can write at least twice as much.
const SLOW: Spare = Spare { size: "64M", speed: Some(3 * MIB), requests: Some(30) };
/// For each limit: the disks of DRBD, of ublk and of NBD.
const SPARES: [Spare; 6] = [FAST, FAST, FAST, SLOW, SLOW, SLOW];
const LOADS: [Load; 4] = [SINGLE, DEEP, STREAM, READ];

/// One of the two comparisons.
struct Limit {
    name: &'static str,
    /// The names of the three disks in the machines.
    disks: [&'static str; 3],
    /// The ports of ublk and of NBD.
    ports: [u16; 2],
    encrypted: bool,
    /// The least share of DRBD's rate for each of [`LOADS`].
    goals: [f64; 4],
}

const LIMITS: [Limit; 2] = [
    Limit {
        name: "processor",
        disks: ["vdd", "vde", "vdf"],
        ports: [7700, 7701],
        encrypted: false,
        goals: [1.0, 1.1, 0.9, 0.55],
    },
    Limit {
        name: "disk",
        disks: ["vdg", "vdh", "vdi"],
        ports: [7702, 7703],
        encrypted: true,
        goals: [0.95; 4],
    },
];

/// Runs both comparisons.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<(), String> {
    let mut play = vm::pair_for(&bench.new, &SPARES)?;
    for (name, _) in MACHINES {
        let dir = tls_dir(name);
        for file in ["node.pem", "node.key"] {
            let path = format!("{dir}/{file}");
            let text = fs::read_to_string(&path).map_err(at(Path::new(&path)))?;
            play.quiet(name, &format!("mkdir -p {dir} && cat >{path} <<END\n{text}END"))?;
        }
    }
    play.everywhere("modprobe -a drbd ublk_drv nbd")?;
    let play = RefCell::new(play);
    LIMITS.iter().try_for_each(|limit| compare(bench, report, &play, limit))
}

fn compare(
    bench: &Bench,
    report: &mut Report,
    play: &RefCell<Play>,
    limit: &Limit,
) -> Result<(), String> {
    let on_primary = |line: &str| play.borrow_mut().quiet(MACHINES[0].0, line);
    let [theirs, ublk, nbd] = limit.disks;
    start_drbd(&mut play.borrow_mut(), theirs)?;
    let (mut names, mut devices) = (vec!["DRBD".to_owned()], vec!["/dev/drbd0".to_owned()]);
    let ours = [("ublk", ublk, limit.ports[0]), ("nbd", nbd, limit.ports[1])];
    let ours = ours.map(|(front, disk, port)| Guests { play, front, disk, port });
    for guests in &ours {
        let (device, encrypted) = guests.start(bench, limit.encrypted)?;
        if limit.encrypted {
            report.demand_encryption(&format!("beside DRBD, {}", guests.front), encrypted);
        }
        names.push(format!("{} ({})", guests.front, privacy(encrypted)));
        devices.push(device);
    }
    for device in &devices {
        on_primary(&format!("{} </dev/null", load::fill(device, SIZE)))?;
    }
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    for (load, least) in LOADS.iter().zip(limit.goals) {
        let name = format!("{} is the limit, {}", limit.name, load.name);
        let all = report.compare(&name, &names, |i| {
            let line = load.line(&devices[i], SIZE, bench.seconds);
            load.sample(&on_primary(&format!("{line} </dev/null"))?)
        })?;
        for (side, samples) in names.iter().zip(&all).skip(1) {
            let share = ratios(samples, &all[0], Sample::rate);
            report.goal(&format!("{name}, {side}, rate to DRBD's"), &share, Goal::AtLeast(least));
        }
    }
    // DRBD goes on alone when it loses its peer, and is much faster then.
    on_primary("cat /proc/drbd && grep -q 'cs:Connected .* ds:UpToDate/UpToDate' /proc/drbd")?;
    play.borrow_mut().everywhere("drbdadm down r0 </dev/null")?;
    ours.iter().try_for_each(Guests::stop)
}

fn start_drbd(play: &mut Play, disk: &str) -> Result<(), String> {
    let hosts = MACHINES.map(|(name, host)| format!("on {name} {{ address {host}:7788; }}"));
    let device = format!("device /dev/drbd0; disk /dev/{disk}; meta-disk internal;");
    let resource = format!("resource r0 {{ {device} net {{ protocol C; }} {} }}", hosts.join(" "));
    play.everywhere(&format!("echo 'global {{ usage-count no; }} {resource}' >/etc/drbd.conf"))?;
    play.everywhere("drbdadm -- --force create-md r0 </dev/null && drbdadm up r0")?;
    play.everywhere("drbdadm wait-connect r0 </dev/null")?;
    let promote = "drbdadm new-current-uuid --clear-bitmap r0/0 && drbdadm primary r0";
    play.quiet(MACHINES[0].0, promote).map(drop)
}

/// A daemon in each machine, for one volume.
struct Guests<'a> {
    play: &'a RefCell<Play>,
    front: &'static str,
    disk: &'static str,
    port: u16,
}

impl Guests<'_> {
    /// Starts the daemons and their volume. Returns its device, and whether it is encrypted.
    fn start(&self, bench: &Bench, encrypt: bool) -> Result<(String, bool), String> {
        let Self { play, front, disk, .. } = self;
        let dir = format!("/run/{disk}");
        let places = format!("CRM_DATA_DIR={dir} CRM_RUN_DIR={dir} CRM_BLOCKD_SOCKET={dir}/sock");
        let blockd = format!("{places} CRM_BLOCK_FRONT={front} setsid crm blockd");
        for line in [
            format!("mkdir {dir} && printf 'ab%.0s' $(seq 32) >{dir}/data.key"),
            format!("({blockd} </dev/null >{dir}/log 2>&1 & echo $! >{dir}/pid)"),
            format!("until [ -S {dir}/sock ]; do sleep 0.2; done"),
        ] {
            play.borrow_mut().everywhere(&line)?;
        }
        let known = self.admit(&bench.members(if encrypt { "Required" } else { "Off" }))?;
        let (device, disks) = (format!("/dev/on-{disk}"), vec![format!("/dev/{disk}"); 2]);
        self.create(&Volume { name: VOLUME.into(), size: SIZE, device: device.clone(), disks })?;
        self.promote(VOLUME, encrypt && known)?;
        Ok((device, encrypt && known))
    }

    /// Takes the volume down, and ends the daemons.
    fn stop(&self) -> Result<(), String> {
        // The primary goes first, because its last flush needs the peer.
        (0..self.count()).try_for_each(|node| self.order(node, &request("Down", VOLUME)))?;
        self.play.borrow_mut().everywhere(&format!("kill $(cat /run/{}/pid)", self.disk)).map(drop)
    }
}

impl Daemons for Guests<'_> {
    fn count(&self) -> usize {
        MACHINES.len()
    }

    fn addresses(&self, node: usize) -> Vec<String> {
        vec![format!("{}:{}", MACHINES[node].1, self.port)]
    }

    fn ask(&self, node: usize, request: &str) -> Result<String, String> {
        let line = format!("echo '{request}' | nc -U -N /run/{}/sock", self.disk);
        self.play.borrow_mut().quiet(MACHINES[node].0, &line)
    }
}
