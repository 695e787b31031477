//! Disks, cables, power and whole machines fail at random and are repaired as an administrator
//! would repair them, while a client writes.
//!
//! The lab has two nodes with two volumes, a witness and a spare machine, but no fence device. At
//! most a minute after the last repair, the service must answer, all flushed data must be there,
//! and both replicas must be up to date. Two nodes must never write to a volume at the same time.
//!
//! The seed of a round determines its faults. `CRM_REPAIR_SEED=7` runs the round of that seed.
//! `cargo xtask soak repairs` runs rounds for an hour.

use anyhow::{Context, Result, bail, ensure};
use crm_integration::{Stage, Wish, say, two_writers};
use crm_lab::client::{self, Question};
use crm_lab::{VOLUME, check, cluster, disk, net, node, wait};
use crm_proto::block::{self, Connection, DiskState, VolumeStatus};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Time limit for the cluster to recover completely after the last repair.
const LIMIT: Duration = Duration::from_secs(60);
/// Number of records that must be acknowledged to the client after the last repair.
const RECORDS: u64 = 50;
/// Interval at which the nodes are asked whether two of them write.
const LOOK: Duration = Duration::from_millis(50);
/// The volumes: name, size in MiB, size of their disks in MiB, device. The service uses the first
/// one.
const VOLUMES: [(&str, u64, u64, &str); 2] =
    [(VOLUME, 96, 100, "/dev/drbd0"), ("r1", 16, 20, "/dev/drbd1")];
const WITNESS: &str = "gamma";
/// Resources for the second volume, so that it has a primary too.
const SECOND: &str = "primitive drbd_r1 ocf:linbit:drbd params drbd_resource=r1 op monitor interval=15s\n\
    ms ms_r1 drbd_r1 meta master-max=1 clone-max=2 notify=true\n";
/// Seeds of the normal test run. Together their rounds contain each kind of fault.
const FIXED: [u64; 4] = [20, 23, 31, 40];

/// A fault. One of the two nodes is the victim of each round. Only the victim's disks fail, so that
/// the other node always has good data.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Fault {
    Power(String),
    Cable(String),
    /// The victim is switched off and gets a blank disk.
    Blank,
    /// The victim's disk fails while it is in use.
    Broken,
    /// The victim is switched off and its two disks are swapped.
    Swapped,
    /// The victim is lost for good and has to be replaced.
    Machine,
}

/// Random numbers from a seed (splitmix64).
struct Dice(u64);

impl Dice {
    fn below(&mut self, limit: usize) -> Result<usize> {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut word = self.0;
        word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        Ok(usize::try_from((word ^ (word >> 31)) % u64::try_from(limit)?)?)
    }

    fn shuffle<T>(&mut self, all: &mut [T]) -> Result<()> {
        for last in (1..all.len()).rev() {
            all.swap(last, self.below(last + 1)?);
        }
        Ok(())
    }
}

/// Draws one to three faults. At most one of them affects the victim's disks.
fn draw(dice: &mut Dice, victim: &str, other: &str) -> Result<Vec<Fault>> {
    let disks = [Fault::Blank, Fault::Broken, Fault::Swapped, Fault::Machine];
    let mut faults = Vec::new();
    if dice.below(3)? > 0 {
        faults.push(disks[dice.below(disks.len())?].clone());
    }
    let names = [victim, other, WITNESS].map(str::to_owned);
    let mut more: Vec<Fault> = names
        .iter()
        .cloned()
        .map(Fault::Power)
        .chain(names.iter().cloned().map(Fault::Cable))
        .collect();
    dice.shuffle(&mut more)?;
    more.truncate(dice.below(3)?.max(usize::from(faults.is_empty())));
    faults.append(&mut more);
    dice.shuffle(&mut faults)?;
    // While the other node is away, only the victim has the new writes, so its disks must not fail
    // then. Faults of the other node therefore come last.
    let of_other = |fault: &Fault| match fault {
        Fault::Power(name) | Fault::Cable(name) => name == other,
        _ => false,
    };
    faults.sort_by_key(of_other);
    Ok(faults)
}

#[test]
fn the_only_copy_is_never_taken_away_and_every_fault_is_drawn() -> Result<()> {
    let mut seen = Vec::new();
    for seed in 0..500 {
        let faults = draw(&mut Dice(seed), "alpha", "delta")?;
        ensure!((1..=3).contains(&faults.len()), "{faults:?}");
        let own = |f: &Fault| !matches!(f, Fault::Power(_) | Fault::Cable(_));
        let of_delta = |f: &Fault| matches!(f, Fault::Power(n) | Fault::Cable(n) if n == "delta");
        if let Some(away) = faults.iter().position(of_delta) {
            ensure!(!faults[away..].iter().any(own), "{faults:?}");
        }
        seen.extend(faults.into_iter().filter(|f| !seen.contains(f)).collect::<Vec<_>>());
    }
    ensure!(seen.len() == 10, "{seen:?}");
    Ok(())
}

struct Yard {
    stage: Stage,
    /// The nodes with the replicas.
    pair: [String; 2],
    spare: String,
}

impl Yard {
    fn new() -> Result<Option<Self>> {
        let wish = Wish { nodes: 4, debian_agents: false };
        let Some(stage) = Stage::bare("repairs", wish)? else { return Ok(None) };
        let [first, second, spare] = ["alpha", "delta", "omega"].map(str::to_owned);
        let yard = Self { stage, pair: [first, second], spare };
        let lab = &yard.stage.lab;
        for name in yard.pair.iter().chain([&yard.spare]) {
            node::kill(lab, name)?;
            yard.new_disks(name)?;
            node::start(lab, name)?;
        }
        cluster::form(lab, &yard.pair)?;
        cluster::join(lab, &yard.pair[0], WITNESS, &["--witness"])?;
        for (name, size, _, device) in VOLUMES {
            let [one, other] =
                yard.pair.each_ref().map(|n| format!("--replica {n}:/dev/vg/{name}"));
            yard.crm(&format!(
                "volume create {name} {size}M {one} {other} --device {device} --assume-clean --wait"
            ))?;
        }
        yard.make_file_systems()?;
        let text = format!(
            "{}{}{SECOND}monitor fs_nfs 5s\nproperty no-quorum-policy=stop\n\
            rsc_defaults resource-stickiness=200\ncommit\nquit\n",
            cluster::NFS_EXAMPLE,
            cluster::NFS_ADDRESS
        );
        cluster::configure(lab, &text)?;
        client::start(lab, "/srv")?;
        yard.whole()?;
        Ok(Some(yard))
    }

    fn new_disks(&self, on: &str) -> Result<()> {
        let mut disks = VOLUMES.into_iter();
        disks.try_for_each(|(name, _, size, _)| disk::fit(&self.stage.lab, on, name, size << 20))
    }

    /// Creates file systems on both volumes. The first one gets the directory that the service
    /// needs.
    fn make_file_systems(&self) -> Result<()> {
        for (volume, _, _, device) in VOLUMES {
            self.crm(&format!("volume promote {volume}"))?;
            let steps = format!(
                "mkfs.ext4 -q {device} && mount {device} /srv && mkdir /srv/nfs_shared && umount /srv"
            );
            node::exec(&self.stage.lab, &self.pair[0], &["sh", "-c", &steps])?;
            self.crm(&format!("volume demote {volume}"))?;
        }
        Ok(())
    }

    /// Runs a `crm` command on one of the two nodes that is on.
    fn crm(&self, words: &str) -> Result<String> {
        let lab = &self.stage.lab;
        let on =
            self.pair.iter().find(|name| node::is_on(lab, name)).context("a node that is on")?;
        let words: Vec<&str> = std::iter::once("crm").chain(words.split(' ')).collect();
        node::exec(lab, on, &words)
    }

    /// Switches the node off, runs `act`, and restores the node's power and cable to their earlier
    /// state.
    fn while_off(&self, name: &str, act: impl FnOnce() -> Result<()>) -> Result<()> {
        let lab = &self.stage.lab;
        let (on, plugged) = (node::is_on(lab, name), net::is_plugged(lab, name));
        node::kill(lab, name)?;
        act()?;
        if on {
            node::start(lab, name)?;
        }
        if on && !plugged { net::cut(lab, name) } else { Ok(()) }
    }

    fn blank(&self, victim: &str) -> Result<()> {
        let (name, _, size, _) = VOLUMES[0];
        self.while_off(victim, || disk::fit(&self.stage.lab, victim, name, size << 20))
    }

    fn swap(&self, victim: &str) -> Result<()> {
        let [one, other] = VOLUMES.map(|volume| volume.0);
        self.while_off(victim, || disk::swap(&self.stage.lab, victim, one, other))
    }

    fn strike(&self, victim: &str, fault: &Fault) -> Result<()> {
        let lab = &self.stage.lab;
        match fault {
            Fault::Power(name) => node::kill(lab, name),
            Fault::Cable(name) if node::is_on(lab, name) => net::cut(lab, name),
            Fault::Cable(_) => Ok(()),
            Fault::Blank => self.blank(victim),
            Fault::Broken => disk::fail(lab, victim, VOLUME),
            Fault::Swapped => self.swap(victim),
            Fault::Machine => node::kill(lab, victim),
        }
    }

    /// Repairs all faults, in random order. A lost machine stays off and the spare one replaces it.
    fn repair(&mut self, dice: &mut Dice, victim: &str, faults: &[Fault]) -> Result<()> {
        let mut names = [self.pair[0].clone(), self.pair[1].clone(), WITNESS.to_owned()];
        dice.shuffle(&mut names)?;
        let lost = faults.contains(&Fault::Machine);
        for name in names.iter().filter(|name| !lost || *name != victim) {
            if name == victim && faults.contains(&Fault::Broken) {
                self.blank(victim)?;
            }
            if name == victim && faults.contains(&Fault::Swapped) {
                self.swap(victim)?;
            }
            let lab = &self.stage.lab;
            if node::is_on(lab, name) { net::mend(lab, name)? } else { node::start(lab, name)? }
        }
        if lost { self.replace_machine(victim) } else { Ok(()) }
    }

    fn replace_machine(&mut self, lost: &str) -> Result<()> {
        let lab = self.stage.lab.clone();
        let kept = self.pair.iter().find(|name| *name != lost).context("the other node")?.clone();
        let spare = std::mem::replace(&mut self.spare, lost.to_owned());
        // The cluster must be quorate again before it can admit a member.
        cluster::wait_for_members(&lab, std::slice::from_ref(&kept))?;
        cluster::join(&lab, &kept, &spare, &[])?;
        self.pair = [kept, spare.clone()];
        for (volume, ..) in VOLUMES {
            self.crm(&format!("volume replace {volume} {lost} --with {spare}:/dev/vg/{volume}"))?;
        }
        self.crm(&format!("cluster remove {lost} --force"))?;
        // The lost machine is reinstalled and becomes the next spare.
        node::reinstall(&lab, lost)?;
        self.new_disks(lost)?;
        node::start(&lab, lost)
    }

    /// Waits until the service answers and all replicas are up to date.
    fn whole(&self) -> Result<()> {
        let lab = &self.stage.lab;
        let before = client::ask(lab, Question::Tally)?.acknowledged;
        let found = wait::until("the cluster to be whole", LIMIT, || {
            self.replicas()?;
            let tally = client::ask(lab, Question::Tally)?;
            let written = tally.acknowledged - before;
            ensure!(written >= RECORDS, "{written} records acknowledged; {}", tally.last_error);
            Ok(Some(()))
        });
        found.map_err(|error| {
            let told = ["status", "volume status", "cluster status"]
                .map(|words| self.crm(words).unwrap_or_else(|error| format!("{error:#}")));
            error.context(told.join("\n"))
        })
    }

    fn replicas(&self) -> Result<()> {
        let lab = &self.stage.lab;
        let good = |v: &VolumeStatus| {
            let peer = |p: &block::PeerStatus| {
                (p.connection, p.disk) == (Connection::Connected, DiskState::UpToDate)
            };
            v.up && v.disk == DiskState::UpToDate
                && v.suspended.is_none()
                && v.peers.iter().any(peer)
        };
        for name in &self.pair {
            match node::call_block(lab, name, &block::Request::Status { volume: None })? {
                block::Reply::Status(all) if all.len() == VOLUMES.len() && all.iter().all(good) => {
                }
                other => bail!("{name}: {other:?}"),
            }
            let records = node::status(lab, name)?.state.volumes;
            let behind =
                records.iter().find(|(_, r)| !self.pair.iter().all(|n| r.in_sync.contains(n)));
            ensure!(behind.is_none(), "{name}: {behind:?}");
        }
        Ok(())
    }

    fn round(&mut self, seed: u64) -> Result<()> {
        let mut dice = Dice(seed);
        self.pair.sort_unstable();
        let which = dice.below(2)?;
        let (victim, other) = (self.pair[which].clone(), self.pair[1 - which].clone());
        let faults = draw(&mut dice, &victim, &other)?;
        let active = cluster::active(&self.stage.lab)?.context("no node has the service")?;
        let what = format!("seed {seed}: {faults:?}, victim {victim}, service on {active}");
        say(&what);
        let begun = Instant::now();
        let mut played = || -> Result<()> {
            for fault in &faults {
                self.strike(&victim, fault)?;
                // The next fault may come at any moment of the recovery from this one.
                wait::pause(Duration::from_millis(u64::try_from(dice.below(4000)?)?));
            }
            self.repair(&mut dice, &victim, &faults)?;
            let mended = Instant::now();
            self.whole()?;
            let tally = client::ask(&self.stage.lab, Question::Finish)?;
            ensure!(
                tally.lost.is_empty() && tally.found == tally.acknowledged,
                "flushed data are lost: {tally:?}"
            );
            say(&format!(
                "  whole {:.1} s after the repair, {:.1} s in all; {} records",
                mended.elapsed().as_secs_f64(),
                begun.elapsed().as_secs_f64(),
                tally.found
            ));
            client::start(&self.stage.lab, "/srv")
        };
        played().context(what)
    }
}

/// Returns the seeds to run, and the time at which to stop.
fn seeds() -> Result<(Box<dyn Iterator<Item = u64>>, Option<Instant>)> {
    let number = |name: &str| -> Result<Option<u64>> {
        let text = std::env::var(name).ok();
        text.map(|text| text.parse().with_context(|| format!("understand {name}={text}")))
            .transpose()
    };
    let minutes = number("CRM_REPAIR_MINUTES")?;
    let end = minutes.map(|minutes| Instant::now() + Duration::from_secs(60 * minutes));
    Ok(match (number("CRM_REPAIR_SEED")?, end) {
        (None, _) => (Box::new(FIXED.into_iter()), None),
        (Some(seed), None) => (Box::new(std::iter::once(seed)), None),
        (Some(seed), end) => (Box::new(seed..), end),
    })
}

#[test]
fn whatever_fails_and_is_repaired_loses_nothing() -> Result<()> {
    let Some(mut yard) = Yard::new()? else { return Ok(()) };
    let (seeds, end) = seeds()?;
    // If this round fails, the next run starts with the seed after it.
    let next = std::env::var_os("CRM_REPAIR_NEXT").map(PathBuf::from);
    let (lab, over) = (yard.stage.lab.clone(), AtomicBool::new(false));
    let writers = std::thread::scope(|scope| -> Result<Vec<String>> {
        let watch = scope.spawn(|| -> Result<Vec<String>> {
            let mut seen = Vec::new();
            while !over.load(Ordering::Relaxed) {
                seen.extend(two_writers(&lab)?);
                wait::pause(LOOK);
            }
            Ok(seen)
        });
        let play = || -> Result<()> {
            for seed in seeds.take_while(|_| end.is_none_or(|end| Instant::now() < end)) {
                if let Some(next) = &next {
                    std::fs::write(next, (seed + 1).to_string()).context("note the next seed")?;
                }
                yard.round(seed)?;
            }
            Ok(())
        };
        let played = play();
        over.store(true, Ordering::Relaxed);
        let writers = watch.join().ok().context("the watch panicked")??;
        played.map(|()| writers)
    })?;
    ensure!(writers.is_empty(), "two nodes wrote at the same time: {writers:?}");
    client::ask(&yard.stage.lab, Question::Finish)?;
    let proof = check::prove_on(&yard.stage.lab, yard.pair.to_vec())?;
    say(&format!("repairs: {} MiB equal, fsck clean", proof.bytes >> 20));
    Ok(())
}
