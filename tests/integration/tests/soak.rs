//! Runs clusters with a fence agent through many failures: power, network, daemons, and the fence
//! device. The service must recover wherever that is allowed, and must never run twice.
//!
//! The service locks a file that all nodes share. If the lock is already taken when the service
//! starts, two nodes were active at the same time, and the service records this. `CRM_SOAK_ROUNDS`
//! sets the number of rounds (default: one). `cargo xtask soak` runs twenty rounds of the release
//! build.

use anyhow::{Context, Result, bail, ensure};
use crm_core::store::LEVEL;
use crm_integration::{Stage, Wish, say};
use crm_lab::{Plan, cluster, net, node, power, wait};
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Time limit for the recovery from a fault. Some recoveries wait until a fence device is tried
/// again.
const LIMIT: Duration = Duration::from_secs(90);

struct Soak {
    stage: Stage,
    /// The nodes that can run services.
    nodes: Vec<String>,
    witness: Option<String>,
}

/// Causes a fault and checks the cluster's reaction to it.
type Act = fn(&Soak) -> Result<()>;

/// A lock on a whole file. It belongs to the open file, so a child can take it for its parent.
fn whole_file() -> Result<libc::flock> {
    let l_type = libc::F_WRLCK.try_into()?;
    Ok(libc::flock { l_type, l_whence: 0, l_start: 0, l_len: 0, l_pid: 0 })
}

/// The shell command that takes that lock on descriptor 9, or fails at once.
const TAKE_LOCK: &str = "/usr/bin/python3 -ISc 'import fcntl, struct; \
    fcntl.fcntl(9, fcntl.F_OFD_SETLK, struct.pack(\"h30x\", fcntl.F_WRLCK))'";

fn take_lock(path: &Path) -> Result<File> {
    let file = File::options().append(true).create(true).open(path)?;
    fcntl(&file, FcntlArg::F_OFD_SETLK(&whole_file()?))?;
    Ok(file)
}

/// Returns whether a process holds the lock. Trying to take it would disturb a service that starts
/// at that moment, and `/proc/locks` leaves out locks while others change.
fn is_locked(file: &Path) -> Result<bool> {
    let mut lock = whole_file()?;
    fcntl(File::open(file)?, FcntlArg::F_OFD_GETLK(&mut lock)).context("ask for the lock")?;
    Ok(i32::from(lock.l_type) != libc::F_UNLCK)
}

#[test]
#[expect(clippy::disallowed_methods, reason = "a test runs a line of the service's script")]
fn the_service_cannot_take_a_lock_that_is_held() -> Result<()> {
    let file = std::env::temp_dir().join(format!("crm-lock-held-{}", std::process::id()));
    let line = format!("{TAKE_LOCK} 9>>{}", file.display());
    let takes = || Command::new("sh").args(["-c", &line]).output().map(|it| it.status.success());
    let held = take_lock(&file)?;
    let beside = takes();
    drop(held);
    let alone = takes();
    fs::remove_file(&file)?;
    ensure!((beside?, alone?) == (false, true));
    Ok(())
}

#[test]
fn who_looks_at_the_lock_is_not_in_the_way_of_whoever_takes_it() -> Result<()> {
    let file = std::env::temp_dir().join(format!("crm-lock-{}", std::process::id()));
    fs::write(&file, "")?;
    let looking = AtomicBool::new(true);
    let was_held = AtomicBool::new(false);
    let seen = std::thread::scope(|scope| -> Result<usize> {
        let looks = scope.spawn(|| -> Result<usize> {
            let mut held = 0;
            while looking.load(Ordering::Relaxed) {
                held += usize::from(is_locked(&file)?);
                was_held.store(held > 0, Ordering::Relaxed);
            }
            Ok(held)
        });
        let take = |_| take_lock(&file).map(drop);
        // On a busy machine the two threads may not run at the same time at first.
        let goes_on = |round: &u32| *round < 20_000 || !was_held.load(Ordering::Relaxed);
        let taken = (0..5_000_000).take_while(goes_on).try_for_each(take);
        looking.store(false, Ordering::Relaxed);
        let held = looks.join().ok().context("the looks panicked")??;
        taken.context("somebody was in the way")?;
        Ok(held)
    });
    let left = is_locked(&file);
    fs::remove_file(&file)?;
    ensure!(seen? > 0, "it was never seen locked");
    ensure!(!left?);
    Ok(())
}

#[test]
fn a_lock_is_seen_while_others_come_and_go() -> Result<()> {
    let dir = std::env::temp_dir().join(format!("crm-locks-{}", std::process::id()));
    fs::create_dir(&dir)?;
    let lock = |name: &str| take_lock(&dir.join(name));
    let missed = std::thread::scope(|scope| -> Result<usize> {
        let _held = lock("held")?;
        let looks = scope.spawn(|| -> Result<usize> {
            (0..50_000).map(|_| Ok(usize::from(!is_locked(&dir.join("held"))?))).sum()
        });
        while !looks.is_finished() {
            drop([lock("a")?, lock("b")?, lock("c")?]);
        }
        looks.join().ok().context("the looks panicked")?
    });
    fs::remove_dir_all(&dir)?;
    let missed = missed?;
    ensure!(missed == 0, "the lock was missed {missed} times");
    Ok(())
}

impl Soak {
    /// Forms a cluster, optionally with a witness, and waits until the service runs.
    fn new(name: &str, nodes: usize, witness: bool) -> Result<Option<Self>> {
        let members = nodes + usize::from(witness);
        let Some(stage) = Stage::bare(name, Wish { nodes: members, debian_agents: false })? else {
            return Ok(None);
        };
        Self::on(stage, witness).map(Some)
    }

    /// Forms a cluster of all nodes of the stage.
    fn on(stage: Stage, witness: bool) -> Result<Self> {
        let mut names = stage.lab.nodes()?;
        let witness = if witness { names.pop() } else { None };
        cluster::form(&stage.lab, &names)?;
        let soak = Self { stage, nodes: names, witness };
        if let Some(witness) = &soak.witness {
            cluster::join(&soak.stage.lab, &soak.nodes[0], witness, &["--witness"])?;
        }
        soak.configure()?;
        soak.whole()?;
        Ok(soak)
    }

    fn file(&self, name: &str) -> PathBuf {
        self.stage.lab.dir().join(name)
    }

    fn configure(&self) -> Result<()> {
        let program = self.file("hold-the-lock");
        let dir = self.stage.lab.dir().display();
        let script = format!(
            "#!/bin/sh\nme=$(sed -n 's/^name: //p' /etc/crm/node.yaml)\nexec 9>>{dir}/lock\n\
            {TAKE_LOCK} || {{ echo \"$me found it held by $(cat {dir}/holder)\" >>{dir}/violations; exit 1; }}\n\
            echo $me >{dir}/holder\nexec sleep infinity\n"
        );
        fs::write(&program, script).context("write the service")?;
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755))?;
        fs::write(self.file("lock"), "")?;
        let text = format!(
            "primitive power stonith:fence_lab params pcmk_host_list=\"{}\" op monitor interval=30s\n\
            primitive svc ocf:heartbeat:anything params binfile={} op monitor interval=1s timeout=20s\n\
            property stonith-enabled=true no-quorum-policy=stop dc-deadtime=4s\n\
            rsc_defaults resource-stickiness=100 migration-threshold=0\ncommit\nquit\n",
            self.nodes.join(" "),
            program.display()
        );
        cluster::configure(&self.stage.lab, &text)?;
        Ok(())
    }

    /// Returns the node that runs the service, found by its lock.
    fn holder(&self) -> Result<Option<String>> {
        if is_locked(&self.file("lock"))? {
            return Ok(Some(fs::read_to_string(self.file("holder"))?.trim().to_owned()));
        }
        Ok(None)
    }

    fn single(&self) -> Result<()> {
        match fs::read_to_string(self.file("violations")) {
            Ok(told) => bail!("TWO SIDES WERE ACTIVE: {told}"),
            Err(_) => Ok(()),
        }
    }

    /// Waits until the service runs on one of these nodes.
    fn serves(&self, among: &[String]) -> Result<String> {
        wait::until("the service", LIMIT, || {
            self.single()?;
            let holder = self.holder()?;
            Ok(holder.filter(|node| among.contains(node) && node::is_on(&self.stage.lab, node)))
        })
    }

    fn nobody_serves(&self) -> Result<()> {
        wait::until("the service to be stopped", LIMIT, || {
            Ok(self.holder()?.is_none().then_some(()))
        })
    }

    fn others(&self, than: &str) -> Vec<String> {
        self.nodes.iter().filter(|n| *n != than).cloned().collect()
    }

    fn members(&self) -> Vec<String> {
        self.nodes.iter().chain(&self.witness).cloned().collect()
    }

    fn leader(&self) -> Result<String> {
        // There is a moment without a leader when a node that was fenced gets its vote back.
        let asked = self.serves(&self.nodes)?;
        wait::until("a leader", LIMIT, || Ok(node::status(&self.stage.lab, &asked)?.leader))
    }

    fn break_the_strip(&self) -> Result<()> {
        fs::write(power::broken(&self.stage.lab), "").context("break the strip")
    }

    fn mend_the_strip(&self) -> Result<()> {
        match fs::remove_file(power::broken(&self.stage.lab)) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Returns how often the power strip was told to reboot or switch off a node.
    fn shots(&self) -> Result<usize> {
        let log = fs::read_to_string(power::log(&self.stage.lab))?;
        let shot = |line: &&str| line.starts_with("reboot ") || line.starts_with("off ");
        Ok(log.lines().filter(shot).count())
    }

    fn shot_since(&self, before: usize) -> Result<()> {
        wait::until("somebody to be fenced", LIMIT, || Ok((self.shots()? > before).then_some(())))
    }

    fn kill(&self, name: &str) -> Result<()> {
        node::kill(&self.stage.lab, name)
    }

    /// Switches a node on and reconnects it. Retries, because a fence device may switch the node at
    /// the same time.
    fn mend(&self, name: &str) -> Result<()> {
        wait::until("its wire", LIMIT, || {
            self.switch_on(name)?;
            // If the node is on but its network link was never set up, start it again.
            let lab = &self.stage.lab;
            net::mend(lab, name).or_else(|_| node::start(lab, name)).map(Some)
        })
    }

    /// Repairs everything, and waits until all members are back and the service runs exactly once.
    fn whole(&self) -> Result<String> {
        let lab = &self.stage.lab;
        self.mend_the_strip()?;
        for name in self.members() {
            self.mend(&name)?;
        }
        self.members_again()?;
        let holder = self.serves(&self.nodes)?;
        cluster::wait_idle(lab, &holder)?;
        self.single()?;
        Ok(holder)
    }

    fn switch_on(&self, name: &str) -> Result<()> {
        if node::is_on(&self.stage.lab, name) { Ok(()) } else { node::start(&self.stage.lab, name) }
    }

    fn members_again(&self) -> Result<()> {
        let lab = &self.stage.lab;
        wait::until("all to be members", LIMIT, || {
            // A node that had to be fenced repeatedly is switched off, not rebooted. It must then
            // be switched on by hand.
            for name in self.members() {
                self.switch_on(&name)?;
            }
            for name in self.members() {
                let picture = node::status(lab, &name)?;
                let online = |n: &String| picture.nodes.get(n).is_some_and(|l| l.alive && l.online);
                let witnesses = picture.witnesses.values().all(|alive| *alive);
                let all = self.nodes.iter().all(online) && witnesses;
                ensure!(
                    all && picture.quorate && picture.leader.is_some(),
                    "{name}: {:?}, leader {:?}, {:?}, {:?}, {:?}",
                    picture.mode,
                    picture.leader,
                    picture.nodes,
                    picture.witnesses,
                    picture.waiting
                );
                ensure!(picture.leader != self.witness, "the witness leads");
                // One of two that is still the only voter would not wait for the other one.
                ensure!(picture.voters.len() != 1, "the only voter is {:?}", picture.voters);
            }
            Ok(Some(()))
        })
    }

    fn rounds(&self, acts: &[(&str, Act)]) -> Result<()> {
        let rounds = std::env::var("CRM_SOAK_ROUNDS").map_or(Ok(1), |text| text.parse::<u32>())?;
        for round in 1..=rounds {
            for (name, act) in acts {
                let begun = Instant::now();
                let what = || format!("round {round}: {name}");
                act(self).with_context(what)?;
                let seconds = begun.elapsed().as_secs_f64();
                self.whole().with_context(|| format!("after {}", what()))?;
                say(&format!(
                    "{}: {} ({seconds:.1} s, whole again after {:.1} s)",
                    self.stage.lab.dir().display(),
                    what(),
                    begun.elapsed().as_secs_f64()
                ));
            }
        }
        Ok(())
    }
}

fn power_of_the_holder(soak: &Soak) -> Result<()> {
    let holder = soak.serves(&soak.nodes)?;
    soak.kill(&holder)?;
    soak.serves(&soak.others(&holder)).map(drop)
}

fn power_of_another(soak: &Soak) -> Result<()> {
    let holder = soak.serves(&soak.nodes)?;
    // Choose the leader, unless it runs the service.
    let leader = soak.leader()?;
    let first = soak.others(&holder).into_iter().next().context("a second node")?;
    let before = soak.shots()?;
    soak.kill(if leader == holder { &first } else { &leader })?;
    soak.shot_since(before)?;
    ensure!(soak.serves(&soak.nodes)? == holder, "the service moved");
    Ok(())
}

fn power_of_the_witness(soak: &Soak) -> Result<()> {
    let holder = soak.serves(&soak.nodes)?;
    let witness = soak.witness.clone().context("a witness")?;
    soak.kill(&witness)?;
    wait::until("the witness to be missed", LIMIT, || {
        Ok(node::status(&soak.stage.lab, &holder)?
            .witnesses
            .get(&witness)
            .filter(|a| !**a)
            .map(drop))
    })?;
    ensure!(soak.holder()? == Some(holder), "the service moved");
    Ok(())
}

fn daemon_of(soak: &Soak, name: &str) -> Result<()> {
    node::signal(&soak.stage.lab, name, "daemon", "KILL")
}

fn daemon_of_the_holder(soak: &Soak) -> Result<()> {
    daemon_of(soak, &soak.serves(&soak.nodes)?)
}

fn daemon_of_the_leader(soak: &Soak) -> Result<()> {
    daemon_of(soak, &soak.leader()?)
}

fn daemon_of_the_witness(soak: &Soak) -> Result<()> {
    daemon_of(soak, soak.witness.as_ref().context("a witness")?)
}

fn cut_of_the_holder(soak: &Soak) -> Result<()> {
    let holder = soak.serves(&soak.nodes)?;
    net::cut(&soak.stage.lab, &holder)?;
    soak.serves(&soak.others(&holder)).map(drop)
}

/// Two nodes lose each other and both try to fence: the faster one continues.
fn both_fence(soak: &Soak) -> Result<()> {
    let holder = soak.serves(&soak.nodes)?;
    let before = soak.shots()?;
    net::cut(&soak.stage.lab, &holder)?;
    soak.shot_since(before)
}

fn cut_of_another(soak: &Soak) -> Result<()> {
    let holder = soak.serves(&soak.nodes)?;
    let other = soak.others(&holder).pop().context("a second node")?;
    net::cut(&soak.stage.lab, &other)?;
    wait::until("it to be missed", LIMIT, || {
        let picture = node::status(&soak.stage.lab, &holder)?;
        Ok(picture.nodes.get(&other).filter(|line| !line.alive).map(drop))
    })?;
    ensure!(soak.serves(&soak.nodes)? == holder, "the service moved");
    Ok(())
}

fn cut_of_the_witness(soak: &Soak) -> Result<()> {
    let holder = soak.serves(&soak.nodes)?;
    let witness = soak.witness.clone().context("a witness")?;
    net::cut(&soak.stage.lab, &witness)?;
    wait::until("the witness to be missed", LIMIT, || {
        Ok(node::status(&soak.stage.lab, &holder)?
            .witnesses
            .get(&witness)
            .filter(|a| !**a)
            .map(drop))
    })?;
    ensure!(soak.holder()? == Some(holder), "the service moved");
    Ok(())
}

/// Disconnects two nodes, one of them with the service: a minority.
fn cut_of_two(soak: &Soak) -> Result<()> {
    let holder = soak.serves(&soak.nodes)?;
    let mut others = soak.others(&holder);
    let second = others.pop().context("a second node")?;
    for name in [&holder, &second] {
        net::cut(&soak.stage.lab, name)?;
    }
    soak.serves(&others).map(drop)
}

fn cut_of_all(soak: &Soak) -> Result<()> {
    soak.serves(&soak.nodes)?;
    for name in soak.members() {
        net::cut(&soak.stage.lab, &name)?;
    }
    soak.nobody_serves()
}

fn cold_start_of_all(soak: &Soak) -> Result<()> {
    soak.break_the_strip()?;
    for name in soak.members() {
        soak.kill(&name)?;
    }
    soak.mend_the_strip()?;
    for name in soak.members() {
        node::start(&soak.stage.lab, &name)?;
    }
    soak.serves(&soak.nodes).map(drop)
}

/// Starts a majority, which has the device fence the missing node.
fn cold_start_of_a_majority(soak: &Soak) -> Result<()> {
    let absent = soak.serves(&soak.nodes)?;
    soak.break_the_strip()?;
    for name in soak.members() {
        soak.kill(&name)?;
    }
    soak.mend_the_strip()?;
    for name in soak.members().iter().filter(|name| **name != absent) {
        node::start(&soak.stage.lab, name)?;
    }
    soak.serves(&soak.nodes).map(drop)
}

/// Starts one of two nodes: it waits until an operator confirms that the other one is off.
fn cold_start_of_one(soak: &Soak) -> Result<()> {
    let first = soak.serves(&soak.nodes)?;
    let other = soak.others(&first).pop().context("a second node")?;
    soak.break_the_strip()?;
    for name in [&other, &first] {
        soak.kill(name)?;
    }
    node::start(&soak.stage.lab, &first)?;
    waits(soak, &first, &other)?;
    ensure!(soak.holder()?.is_none(), "it serves without knowing of the other one");
    let lab = &soak.stage.lab;
    node::exec(lab, &first, &["crm", "node", "fence", &other, "--confirm"])?;
    node::exec(lab, &first, &["crm", "cluster", "force"])?;
    soak.serves(&[first]).map(drop)
}

/// Waits until a node that has just started reports that it waits for the other one.
fn waits(soak: &Soak, name: &str, other: &str) -> Result<()> {
    wait::until("it to wait", LIMIT, || {
        let picture = node::status(&soak.stage.lab, name)?;
        let waiting = picture.waiting.unwrap_or_default();
        ensure!(waiting.contains(&format!("waiting for {other}")), "{waiting}");
        // Wait also until the other node is considered dead, so that no later event can end the
        // waiting.
        Ok(picture.nodes.get(other).filter(|line| !line.alive).map(drop))
    })
}

/// Starts first that one of two nodes that missed the latest changes. It must not run the service
/// before it has reached the other node.
fn cold_start_of_a_stale_one(soak: &Soak) -> Result<()> {
    let (lab, newer) = (&soak.stage.lab, soak.serves(&soak.nodes)?);
    let stale = soak.others(&newer).pop().context("a second node")?;
    soak.break_the_strip()?;
    soak.kill(&stale)?;
    wait::until("its death to be taken from a person", LIMIT, || {
        node::exec(lab, &newer, &["crm", "node", "fence", &stale, "--confirm"]).map(Some)
    })?;
    wait::until("the takeover", LIMIT, || {
        let told = node::exec(lab, &newer, &["crm", "cluster", "status"])?;
        Ok(told.contains("the only voter since generation").then_some(()))
    })?;
    ensure!(soak.holder()?.as_ref() == Some(&newer), "the service moved");
    soak.kill(&newer)?;
    node::start(lab, &stale)?;
    waits(soak, &stale, &newer)?;
    ensure!(soak.holder()?.is_none(), "a stale node serves");
    soak.mend_the_strip()?;
    node::start(lab, &newer)?;
    soak.serves(&soak.nodes).map(drop)
}

/// Starts a node that missed a change together with the rest of a majority. The service must run
/// with that change.
fn cold_start_of_a_stale_majority(soak: &Soak) -> Result<()> {
    let (lab, newer) = (&soak.stage.lab, soak.serves(&soak.nodes)?);
    let stale = soak.others(&newer).pop().context("a second node")?;
    soak.break_the_strip()?;
    soak.kill(&stale)?;
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH)?;
    let mark = format!("cluster-recheck-interval={}s", 600 + now.as_millis() % 1_000_000);
    let change = format!("property {mark}\ncommit\nquit\n");
    wait::until("a change without it", LIMIT, || {
        node::exec_with_input(lab, &newer, &["crm", "configure"], &change).map(Some)
    })?;
    soak.kill(&newer)?;
    node::start(lab, &stale)?;
    soak.mend_the_strip()?;
    soak.serves(&soak.nodes)?;
    let shown = node::exec(lab, &stale, &["crm", "configure", "show"])?;
    ensure!(shown.contains(&mark), "a change is lost: {shown}");
    Ok(())
}

#[test]
fn two_nodes_with_a_fence_device() -> Result<()> {
    let Some(soak) = Soak::new("soak-two", 2, false)? else { return Ok(()) };
    soak.rounds(&[
        ("power of the holder", power_of_the_holder),
        ("power of the other one", power_of_another),
        ("crmd of the holder", daemon_of_the_holder),
        ("crmd of the leader", daemon_of_the_leader),
        ("both fence each other", both_fence),
        ("cold start of both", cold_start_of_all),
        ("cold start of one", cold_start_of_one),
        ("cold start of the stale one first", cold_start_of_a_stale_one),
    ])
}

/// Checks the assumption behind these tests: without fencing both nodes run the service, and the
/// test detects it.
#[test]
fn a_service_on_two_sides_is_noticed() -> Result<()> {
    let Some(soak) = Soak::new("soak-unfenced", 2, false)? else { return Ok(()) };
    let text = "property stonith-enabled=false no-quorum-policy=ignore\ncommit\nquit\n";
    cluster::configure(&soak.stage.lab, text)?;
    let holder = soak.serves(&soak.nodes)?;
    net::cut(&soak.stage.lab, &holder)?;
    wait::until("the second side to find the lock held", LIMIT, || {
        Ok(soak.single().err().filter(|e| e.to_string().contains("TWO SIDES")).map(drop))
    })
}

/// Unpacks the first released build. Prints `SKIPPED` and returns `None` when the file is missing.
#[expect(clippy::disallowed_methods, reason = "unpacks a file for the test")]
fn released() -> Result<Option<PathBuf>> {
    let packed = PathBuf::from(std::env::var_os("CRM_RELEASED").unwrap_or_default());
    if !packed.exists() {
        say(&format!("SKIPPED: the released build is not in {} (CRM_RELEASED)", packed.display()));
        return Ok(None);
    }
    let to = Path::new(env!("CARGO_TARGET_TMPDIR")).join("crm-released");
    let unpacked = File::create(&to).context("store the released build")?;
    let done = Command::new("xz").arg("-dc").arg(&packed).stdout(unpacked).status();
    ensure!(done.context("start xz")?.success(), "{} cannot be unpacked", packed.display());
    fs::set_permissions(&to, fs::Permissions::from_mode(0o755))?;
    Ok(Some(to))
}

impl Soak {
    /// Drains a node, installs this build on it, and brings the node back.
    fn upgrade(&self, name: &str, to: Option<&Path>) -> Result<()> {
        let lab = &self.stage.lab;
        node::exec(lab, name, &["crm", "node", "standby", name, "--wait"])?;
        node::install(lab, name, to)?;
        for daemon in ["daemon", "blockd"] {
            node::signal(lab, name, daemon, "TERM")?;
        }
        wait::until("the daemon to be another one", LIMIT, || {
            let pids = node::daemon_pids(lab, name, "daemon")?;
            let link = format!("/proc/{}/exe", pids.last().context("no daemon")?);
            let runs = node::exec(lab, name, &["readlink", &link])?;
            Ok((runs.trim() == lab.executable_of(name).to_string_lossy()).then_some(()))
        })?;
        self.members_again()?;
        node::exec(lab, name, &["crm", "node", "online", name, "--wait"])?;
        self.whole().map(drop)
    }

    /// Waits until `crm cluster status` on a node contains these words.
    fn told(&self, on: &str, words: &str) -> Result<()> {
        wait::until(words, LIMIT, || {
            let told = node::exec(&self.stage.lab, on, &["crm", "cluster", "status"])?;
            ensure!(told.contains(words), "{told}");
            Ok(Some(()))
        })
    }
}

/// Upgrades a cluster node by node. Old and new members, and the old `crm`, work together all the
/// time.
#[test]
fn nodes_of_two_versions_work_together_and_there_is_no_way_back() -> Result<()> {
    let Some(released) = released()? else { return Ok(()) };
    let Some(stage) = Stage::empty("upgrade")? else { return Ok(()) };
    let plan = stage.plan(Wish { nodes: 3, debian_agents: false })?;
    let next = plan.executable.clone();
    crm_lab::bare(&stage.lab, &Plan { executable: released, ..plan })?;
    let soak = Soak::on(stage, false)?;
    let (lab, first) = (&soak.stage.lab, soak.nodes[0].clone());
    let change = |seconds: u32| {
        let text = format!("property cluster-recheck-interval={seconds}s\ncommit\nquit\n");
        cluster::configure(lab, &text)
    };
    for (done, name) in (1..).zip(&soak.nodes) {
        soak.upgrade(name, Some(&next))?;
        // This must work with either build on the leader and on the node that gets the command.
        change(600 + done)?;
        power_of_the_holder(&soak)?;
        soak.whole()?;
        if done < 3 {
            soak.told(&first, "feature level 1 (")?;
        }
    }
    soak.told(&first, &format!("feature level {LEVEL}\n"))?;
    // The log now contains entries that only the new version understands. The old version reports
    // this and does not join. The others continue.
    let back = soak.nodes[1].clone();
    node::exec(lab, &back, &["crm", "node", "standby", &back, "--wait"])?;
    node::install(lab, &back, None)?;
    // After a kill, the node could be fenced while the old version repairs its log. That version
    // then takes the log for damaged.
    node::signal(lab, &back, "daemon", "TERM")?;
    wait::until("the old version to refuse", LIMIT, || {
        let log = fs::read_to_string(lab.node_dir(&back).join("log/crmd.log"))?;
        Ok(log.contains(&format!("feature level {LEVEL}, and this crm knows 1 only")).then_some(()))
    })?;
    soak.serves(&soak.others(&back))?;
    node::install(lab, &back, Some(&next))?;
    soak.members_again()?;
    node::exec(lab, &back, &["crm", "node", "online", &back, "--wait"])?;
    soak.whole().map(drop)
}

#[test]
fn two_nodes_and_a_witness() -> Result<()> {
    let Some(soak) = Soak::new("soak-witness", 2, true)? else { return Ok(()) };
    soak.rounds(&[
        ("power of the holder", power_of_the_holder),
        ("power of the other one", power_of_another),
        ("power of the witness", power_of_the_witness),
        ("crmd of the leader", daemon_of_the_leader),
        ("crmd of the witness", daemon_of_the_witness),
        ("the holder is cut off", cut_of_the_holder),
        ("the other one is cut off", cut_of_another),
        ("the witness is cut off", cut_of_the_witness),
        ("all are cut off", cut_of_all),
        ("cold start of all", cold_start_of_all),
        ("cold start of one and the witness", cold_start_of_a_majority),
        ("cold start of the stale one and the witness", cold_start_of_a_stale_majority),
    ])
}

#[test]
fn three_nodes() -> Result<()> {
    let Some(soak) = Soak::new("soak-three", 3, false)? else { return Ok(()) };
    soak.rounds(&[
        ("power of the holder", power_of_the_holder),
        ("power of another", power_of_another),
        ("crmd of the holder", daemon_of_the_holder),
        ("crmd of the leader", daemon_of_the_leader),
        ("the holder is cut off", cut_of_the_holder),
        ("another is cut off", cut_of_another),
        ("all are cut off", cut_of_all),
        ("cold start of all", cold_start_of_all),
        ("cold start of two", cold_start_of_a_majority),
        ("cold start with a stale one", cold_start_of_a_stale_majority),
    ])
}

/// Tests the quorum options with whole daemons (ADR-0019). Two of three nodes are lost, one after
/// the other. The last one runs the service and accepts changes if it is the tie breaker, otherwise
/// it stops.
#[test]
fn of_three_the_last_one_standing_serves_where_it_breaks_the_tie() -> Result<()> {
    let Some(soak) = Soak::new("standing", 3, false)? else { return Ok(()) };
    let (lab, nodes) = (&soak.stage.lab, &soak.nodes);
    let refused = "property auto_tie_breaker=1 last_man_standing=1\ncommit\nquit\n";
    let refused = cluster::configure(lab, refused).err().map(|e| format!("{e:#}"));
    let words = "`auto_tie_breaker=1` does not go with `last_man_standing=1`";
    ensure!(refused.as_ref().is_some_and(|said| said.contains(words)), "{refused:?}");
    cluster::configure(
        lab,
        "property wait_for_all=1 last_man_standing=1 last_man_standing_window=2s auto_tie_breaker=1 stonith-action=off\n\
        commit\nquit\n",
    )?;
    let (first, second, third) = (&nodes[0], &nodes[1], &nodes[2]);
    for (last, lost) in [(first, [third, second]), (second, [third, first])] {
        for name in nodes {
            soak.told(name, "votes: quorate: 3 of 3 votes are here")?;
        }
        soak.kill(lost[0])?;
        soak.told(last, &format!("not counted now: {}", lost[0]))?;
        // One of the remaining two nodes may continue alone only once raft's membership has
        // followed.
        soak.told(last, &format!("members without a vote now: {}", lost[0]))?;
        let left: Vec<String> = soak.others(lost[0]);
        soak.serves(&left)?;
        soak.kill(lost[1])?;
        if last == first {
            soak.serves(std::slice::from_ref(last))?;
            wait::until("it to be configured", LIMIT, || {
                let change = "property cluster-recheck-interval=777s\ncommit\nquit\n";
                node::exec_with_input(lab, last, &["crm", "configure"], change).map(Some)
            })?;
        } else {
            // It waits for all nodes again, as in votequorum, and fences none.
            let words = "votes: NOT QUORATE: wait_for_all: 1 of 2 votes is here";
            soak.told(last, words)?;
            soak.nobody_serves()?;
            let log = fs::read_to_string(power::log(lab))?;
            let shot = log.lines().rfind(|line| line.starts_with("off ")).unwrap_or_default();
            ensure!(shot.contains(third.as_str()), "{last} fences without the votes: {log}");
        }
        soak.whole()?;
    }
    Ok(())
}

#[test]
fn five_nodes() -> Result<()> {
    let Some(soak) = Soak::new("soak-five", 5, false)? else { return Ok(()) };
    soak.rounds(&[
        ("power of the holder", power_of_the_holder),
        ("power of another", power_of_another),
        ("crmd of the leader", daemon_of_the_leader),
        ("two are cut off", cut_of_two),
        ("all are cut off", cut_of_all),
        ("cold start of all", cold_start_of_all),
        ("cold start of four", cold_start_of_a_majority),
    ])
}
