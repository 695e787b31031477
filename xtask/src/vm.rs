//! `cargo xtask vm-..`: tests that need a machine with its own kernel.
//!
//! The virtual machines are built from Debian packages by `xtask/scripts/build-image.sh`. They run
//! Debian 12 or 13. A volume is a ublk device with kernel 6.12, and an NBD device with 6.1.
//!
//! The drain runs the NFS example with the kernel's nfsd as the server, on two nodes and a client
//! machine. Two clients write to the service address all the time: our own (NFS 3, every record
//! counted) and the kernel's (NFS 4.2, holding a lock).
//!
//! The writes: 32 requests are in flight to a replicated volume while the peer is slow, does not
//! answer, is killed, and finally is the only one left.
//!
//! The watchdog test has three nodes with softdog. When a daemon hangs, its node must reset itself
//! before another node starts the service.
//!
//! The installation test has machines with systemd. They get the Debian package and the commands of
//! docs/start.md, and a power strip for fencing.
//!
//! Each of these runs writes a transcript of its commands and their output to `target/runs/`.
//! The tests of disks and of power cuts only print theirs.

mod adopt;
mod devices;
mod disks;
mod image;
mod install;
mod machine;
mod nfs;
mod nfsd;
mod ocfs2;
mod pair;
mod play;
mod power;
mod records;
mod scenes;
mod strip;
mod unit;
mod watchdog;
mod writes;

use crate::exec::{command, read, root, say, target_dir};
use crate::setup;
use image::{Images, Kernel};
use machine::Reset;
use play::Cast;
use std::fmt::Write as _;
use std::fs;
use std::num::NonZeroU32;
use std::path::Path;
use std::time::Instant;

pub(crate) use image::{Spare, install_qemu};
pub(crate) use pair::MACHINES;
pub(crate) use play::Play;
pub(crate) use records::run as records;

/// The kind of block device for the volume. blockd uses the best one that its kernel has, so this
/// selects the kernel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Front {
    /// Needs kernel 6.12.
    Ublk,
    /// Used where the kernel has no ublk.
    Nbd,
}

impl Front {
    /// Returns the name that `crm volume status` shows.
    const fn name(self) -> &'static str {
        match self {
            Self::Ublk => "ublk",
            Self::Nbd => "nbd",
        }
    }

    const fn kernel(self) -> Kernel {
        match self {
            Self::Ublk => Kernel::WithUblk,
            Self::Nbd => Kernel::WithoutUblk,
        }
    }

    /// Parses the argument of `vm-drain` or `vm-writes`.
    pub(crate) fn parse(word: Option<&str>) -> Result<Self, String> {
        match word {
            None | Some("ublk") => Ok(Self::Ublk),
            Some("nbd") => Ok(Self::Nbd),
            Some(other) => Err(format!("vm: `{other}` is neither `ublk` nor `nbd`")),
        }
    }
}

/// The transcript of a run.
struct Page {
    title: String,
    /// The arguments of `cargo xtask`.
    words: String,
    /// File name in `target/runs`.
    file: &'static str,
    kernel: Kernel,
}

/// `cargo xtask vm-drain [ublk|nbd]`.
pub(crate) fn drain(front: Front) -> Result<(), String> {
    let page = Page {
        title: format!("The drain in virtual machines: {}", front.name()),
        words: format!("vm-drain {}", front.name()),
        file: match front {
            Front::Ublk => "vm-drain.md",
            Front::Nbd => "vm-drain-nbd.md",
        },
        kernel: front.kernel(),
    };
    perform(&page, &scenes::MACHINES, Reset::Ends, |play, images| scenes::run(play, front, images))
}

/// `cargo xtask vm-writes [ublk|nbd]`.
pub(crate) fn writes(front: Front) -> Result<(), String> {
    let page = Page {
        title: format!("Writes in flight in virtual machines: {}", front.name()),
        words: format!("vm-writes {}", front.name()),
        file: match front {
            Front::Ublk => "vm-writes.md",
            Front::Nbd => "vm-writes-nbd.md",
        },
        kernel: front.kernel(),
    };
    perform(&page, &writes::MACHINES, Reset::Ends, |play, images| writes::run(play, front, images))
}

/// `cargo xtask vm-devices`.
pub(crate) fn devices() -> Result<(), String> {
    let on = |front: Front, file| {
        let title = format!("Open devices in a virtual machine: {}", front.name());
        let page = Page { title, words: "vm-devices".to_owned(), file, kernel: front.kernel() };
        perform(&page, &devices::MACHINES, Reset::Ends, |play, _| devices::run(play, front))
    };
    let ublk = on(Front::Ublk, "vm-devices.md");
    let nbd = on(Front::Nbd, "vm-devices-nbd.md");
    ublk.and(nbd)
}

/// `cargo xtask vm-watchdog`.
pub(crate) fn watchdog() -> Result<(), String> {
    let page = Page {
        title: "A daemon that hangs, and its node's watchdog, in virtual machines".to_owned(),
        words: "vm-watchdog".to_owned(),
        file: "vm-watchdog.md",
        kernel: Kernel::WithUblk,
    };
    perform(&page, &watchdog::MACHINES, Reset::Boots, |play, _| watchdog::run(play))
}

/// `cargo xtask vm-install`.
pub(crate) fn install() -> Result<(), String> {
    let page = Page {
        title: "The Debian package on two fresh machines".to_owned(),
        words: "vm-install".to_owned(),
        file: "vm-install.md",
        kernel: Kernel::Own,
    };
    perform(&page, &install::MACHINES, Reset::Strip, |play, _| install::run(play))
}

/// `cargo xtask vm-nfs`.
pub(crate) fn nfs() -> Result<(), String> {
    let title = "Clients of NFS when the node with the share loses power".to_owned();
    let page = Page { title, words: "vm-nfs".to_owned(), file: "vm-nfs.md", kernel: Kernel::Own };
    perform(&page, &nfs::MACHINES, Reset::Strip, |play, _| nfs::run(play))
}

/// `cargo xtask vm-nfsd`.
pub(crate) fn nfsd() -> Result<(), String> {
    let (title, words) = ("The kernel's NFS server".to_owned(), "vm-nfsd".to_owned());
    let page = Page { title, words, file: "vm-nfsd.md", kernel: Kernel::Own };
    setup::images()?;
    let images = image::prepare_package("lxc")?;
    perform_on(&images, &page, &install::MACHINES, Reset::Strip, |play, _| nfsd::run(play))
}

/// `cargo xtask vm-ocfs2`.
pub(crate) fn ocfs2() -> Result<(), String> {
    let (title, words) = ("OCFS2 on two nodes".to_owned(), "vm-ocfs2".to_owned());
    let page = Page { title, words, file: "vm-ocfs2.md", kernel: Kernel::Own };
    setup::images()?;
    let mut images = image::prepare_with("ocfs2-tools")?;
    images.spares = &ocfs2::SPARES;
    perform_on(&images, &page, &MACHINES, Reset::Strip, |play, _| ocfs2::run(play))
}

/// `cargo xtask vm-adopt`.
pub(crate) fn adopt() -> Result<(), String> {
    let title = "A cluster of Pacemaker and DRBD is adopted and handed back".to_owned();
    let page =
        Page { title, words: "vm-adopt".to_owned(), file: "vm-adopt.md", kernel: Kernel::Own };
    perform(&page, &install::MACHINES, Reset::Strip, |play, _| adopt::run(play))
}

/// `cargo xtask vm-agents`.
pub(crate) fn agents() -> Result<(), String> {
    let title = "Built-in agents beside those of Debian".to_owned();
    let page = Page {
        title,
        words: "vm-agents".to_owned(),
        file: "vm-agents.md",
        kernel: Kernel::WithUblk,
    };
    perform(&page, &[("alpha", "192.168.7.123")], Reset::Strip, |play, _| {
        play.quiet("alpha", "systemctl is-system-running --wait; mount -o ro /dev/vdc /opt")?;
        play.quiet("alpha", "dpkg-deb -x /opt/*.deb /root && modprobe -a loop dm-mod")?;
        play.quiet("alpha", "sh /opt/nfsdcld.sh")?;
        play.tell(
            "alpha",
            "bash /opt/differential.sh /root/usr/bin/crm nfs volumes iscsi </dev/null",
        )
        .map(drop)
    })
}

/// `cargo xtask vm-disks [SCENE..]`.
pub(crate) fn disks(words: &[String]) -> Result<(), String> {
    let scenes = disks::select(words)?;
    setup::images()?;
    let mut images = image::prepare_with("lvm2")?;
    images.spares = &disks::SPARES;
    on_pair("Volumes on the kernel's disks", &images, |play| disks::run(play, &scenes))
}

/// `cargo xtask vm-pools`.
pub(crate) fn pools() -> Result<(), String> {
    let tests = root().join("crm-pool/tests");
    let files = target_dir().join("pools-guest");
    fs::create_dir_all(&files).map_err(|error| format!("{}: {error}", files.display()))?;
    let program = crate::exec::under_test()?;
    crate::exec::run(command("strip").arg("-o").arg(files.join("crm")).arg(program))?;
    for zfs in ["", "1"] {
        let guest = || {
            let mut guest = command(tests.join("guest.sh"));
            guest.env("CRM_GUEST_ZFS", zfs).env("CRM_GUEST_FILES", &files);
            guest
        };
        crate::exec::run(&mut guest())?;
        crate::exec::run(guest().arg(tests.join("cluster.sh")))?;
    }
    Ok(())
}

/// `cargo xtask vm-power [CUTS]`.
pub(crate) fn power(cuts: Option<&String>) -> Result<(), String> {
    let word = cuts.map_or("50", String::as_str);
    let cuts = word.parse::<NonZeroU32>().map_err(|e| format!("vm-power: `{word}` cuts: {e}"))?;
    setup::images()?;
    let mut images = image::prepare()?;
    images.spares = &power::SPARES;
    on_pair("Power cuts of both nodes", &images, |play| power::run(play, &images, cuts.get()))
}

/// Boots two machines that have ublk, further disks, and an executable as the command `crm`.
pub(crate) fn pair_for(binary: &Path, spares: &'static [Spare]) -> Result<Play, String> {
    setup::images()?;
    let mut images = image::prepare_for(binary)?;
    images.spares = spares;
    let mut play = Play::new("Two virtual machines", &MACHINES);
    play.boot(&images, Reset::Ends, Kernel::WithUblk)?;
    MACHINES.iter().try_for_each(|(name, _)| play.install(name))?;
    Ok(play)
}

/// Runs a test on two nodes and prints its findings.
fn on_pair(
    title: &str,
    images: &Images,
    test: impl FnOnce(&mut Play) -> Result<(), String>,
) -> Result<(), String> {
    let mut play = Play::new(title, &MACHINES);
    let result = play.boot(images, Reset::Ends, Kernel::WithUblk).and_then(|()| test(&mut play));
    play.scene("the end");
    for (key, value) in &play.findings {
        say(&format!("{key:<20} {value}"));
    }
    result
}

fn perform(
    page: &Page,
    cast: Cast,
    reset: Reset,
    scenes: impl FnOnce(&mut Play, &Images) -> Result<(), String>,
) -> Result<(), String> {
    setup::images()?;
    let images = match reset {
        Reset::Ends | Reset::Boots => image::prepare()?,
        Reset::Strip => {
            image::prepare_package(if page.words == "vm-adopt" { "pacemaker" } else { "systemd" })?
        }
    };
    perform_on(&images, page, cast, reset, scenes)
}

/// Runs a test, and writes its transcript.
fn perform_on(
    images: &Images,
    page: &Page,
    cast: Cast,
    reset: Reset,
    scenes: impl FnOnce(&mut Play, &Images) -> Result<(), String>,
) -> Result<(), String> {
    let start = Instant::now();
    let mut play = Play::new(&page.title, cast);
    let result = play.boot(images, reset, page.kernel).and_then(|()| scenes(&mut play, images));
    let seconds = start.elapsed().as_secs();
    let verdict = match &result {
        Ok(()) => "passed".to_owned(),
        Err(why) => {
            play.postmortem();
            format!("FAILED: {}", why.lines().next().unwrap_or_default())
        }
    };
    fs::write(images.told(), play.story())
        .map_err(|e| format!("{}: {e}", images.told().display()))?;
    let commit = read(command("git").args(["describe", "--always", "--dirty"]))?;
    let date = read(command("date").args(["-u", "+%F %H:%M UTC"]))?;
    let mut text = format!(
        "# {}\n\nWritten by `cargo xtask {}`.\n\n| | |\n|---|---|\n",
        page.title, page.words,
    );
    let facts = [
        ("date", date.trim().to_owned()),
        ("commit", commit.trim().to_owned()),
        ("machines", format!("{}, emulated (QEMU, TCG), one CPU each", cast.len())),
        ("took", format!("{seconds} s")),
    ];
    let found = play.findings.iter().map(|(key, value)| (*key, value.clone()));
    for (key, value) in facts.into_iter().chain(found).chain([("result", verdict)]) {
        say(&format!("{key:<20} {value}"));
        writeln!(text, "| {key} | {value} |").map_err(|e| e.to_string())?;
    }
    write!(text, "\nWhat was typed, and the answers:\n\n```\n{}```\n", play.record)
        .map_err(|e| e.to_string())?;
    let runs = target_dir().join("runs");
    fs::create_dir_all(&runs).map_err(|e| format!("{}: {e}", runs.display()))?;
    let path = runs.join(page.file);
    fs::write(&path, text).map_err(|e| format!("{}: {e}", path.display()))?;
    say(&format!("written: {}", path.display()));
    result
}
