//! Installs the Debian packages that a command needs. The names are those of Debian 12 and 13.

use crate::debian::Debian;
use crate::exec::{self, command, is_root, root, say};
use std::fs;

/// The demo: namespaces, ext4 and an NFS server.
const DEMO: &[&str] = &[
    "e2fsprogs",
    "iproute2",
    "kmod",
    "mount",
    "netbase",
    "nfs-ganesha",
    "nfs-ganesha-vfs",
    "procps",
    "rpcbind",
    "util-linux",
];
/// `crm demo --debian-agents`.
const AGENTS: &[&str] = &["psmisc", "resource-agents"];
/// What the tests run in the lab, the programs that they compare with, and the checks of scripts.
const TESTS: &[&str] = &[
    "ansible-core",
    "btrfs-progs",
    "bzip2",
    "chromium",
    "chromium-driver",
    "crmsh",
    "curl",
    "eslint",
    "fio",
    "flake8",
    "fuse2fs",
    "haproxy",
    "libfaketime",
    "libjson-perl",
    "libperl-critic-perl",
    "mypy",
    "nftables",
    "pacemaker-cli-utils",
    "pacemaker-resource-agents",
    "postgresql",
    "prometheus",
    "python3",
    "python3-jsonschema",
    "shellcheck",
    "strace",
    "xfsprogs",
    "xz-utils",
];
/// The fence agents that the tests run. In Debian 13, `fence-agents` also brings those for clouds,
/// with more than 1 GB of libraries.
const FENCE_AGENTS_13: &[&str] = &[
    "fence-agents-apc",
    "fence-agents-dummy",
    "fence-agents-ipmilan",
    "fence-agents-scsi",
    "fence-agents-virsh",
];
/// The cluster that the failover benchmark compares with.
const PEER: &[&str] = &["corosync", "crmsh", "pacemaker", "pacemaker-cli-utils"];
/// What the benchmark of the data path runs.
const BLOCK: &[&str] =
    &["e2fsprogs", "fio", "iproute2", "kmod", "mount", "openssl", "postgresql", "procps", "socat"];
/// What builds the images of the virtual machines.
const IMAGES: &[&str] =
    &["binutils", "busybox-static", "cpio", "debootstrap", "e2fsprogs", "xz-utils"];
/// What builds and boots the containers of `cargo xtask machines`.
const CONTAINERS: &[&str] = &["debootstrap", "iproute2", "procps", "systemd-container"];
/// What runs the virtual machines, and the tools for their disks.
pub(crate) const EMULATOR: &[&str] = &["ipxe-qemu", "qemu-system-x86", "qemu-utils", "seabios"];

/// Installs packages, and leaves none of their services running or enabled.
const INSTALL: &str = "xtask/scripts/install-packages.sh";

fn missing(packages: &[&'static str]) -> Result<Vec<&'static str>, String> {
    let mut query = command("dpkg-query");
    query.args(["-W", "-f=${Package} ${db:Status-Status}\n"]).args(packages);
    // It fails when a package is unknown, but still prints the known ones.
    let output = query.output().map_err(|e| format!("`dpkg-query`: {e}; this needs Debian"))?;
    let text = String::from_utf8_lossy(&output.stdout);
    let has = |name: &str| text.lines().any(|line| line == format!("{name} installed"));
    Ok(packages.iter().copied().filter(|name| !has(name)).collect())
}

/// Creates the link /etc/mtab as systemd does at boot. NFS-Ganesha reads it, and a machine made by
/// debootstrap lacks it.
fn link_mounts() -> Result<(), String> {
    const MTAB: &str = "/etc/mtab";
    if !is_root() || fs::symlink_metadata(MTAB).is_ok() {
        return Ok(());
    }
    std::os::unix::fs::symlink("../proc/self/mounts", MTAB).map_err(|e| format!("{MTAB}: {e}"))
}

/// Says which of the packages are missing, and installs them. Without root it only says so.
fn provide(purpose: &str, lists: &[&[&'static str]]) -> Result<(), String> {
    link_mounts()?;
    let missing = missing(&lists.concat())?;
    if missing.is_empty() {
        return Ok(());
    }
    let list = missing.join(" ");
    if !is_root() {
        say(&format!("setup: not root, so {purpose} must do without these packages: {list}"));
        return Ok(());
    }
    say(&format!("setup: installing these Debian packages for {purpose}: {list}"));
    say("setup: their services are not started, and are left disabled");
    exec::run(command(root().join(INSTALL)).args(missing))
}

/// `cargo xtask setup`: provides what the tests need.
pub(crate) fn run() -> Result<(), String> {
    let fence_agents =
        if Debian::host() == Ok(Debian::Trixie) { FENCE_AGENTS_13 } else { &["fence-agents"] };
    provide("the tests", &[DEMO, AGENTS, TESTS, fence_agents])
}

/// Provides what `crm demo` needs with these arguments.
pub(crate) fn demo(words: &[String]) -> Result<(), String> {
    let has = |option: &str| words.iter().any(|word| word == option);
    if has("--loopback") {
        return Ok(());
    }
    provide("the demo", &[DEMO, if has("--debian-agents") { AGENTS } else { &[] }])
}

/// Installs schemathesis, which Debian lacks, in the target directory. Returns a `PATH` with it.
pub(crate) fn schemathesis() -> Result<String, String> {
    provide("the API's test", &[&["python3-venv"]])?;
    let home = exec::target_dir().join("schemathesis");
    exec::run(command("/usr/bin/python3").args(["-m", "venv"]).arg(&home))?;
    exec::run(command(home.join("bin/pip")).args(["install", "--quiet", "schemathesis==4.32.5"]))?;
    let path = std::env::var("PATH").map_err(|error| format!("PATH: {error}"))?;
    Ok(format!("{path}:{}/bin", home.display()))
}

/// Provides what the failover benchmark needs.
pub(crate) fn failover() -> Result<(), String> {
    provide("the benchmark", &[DEMO, AGENTS, PEER])
}

/// Provides what the benchmark of the data path needs.
pub(crate) fn block() -> Result<(), String> {
    provide("the benchmark", &[BLOCK])
}

/// Provides what the images of the virtual machines are built with.
pub(crate) fn images() -> Result<(), String> {
    provide("the virtual machines", &[IMAGES])
}

/// Provides the emulator, where this machine's release has one that is new enough.
pub(crate) fn emulator() -> Result<(), String> {
    provide("the virtual machines", &[EMULATOR])
}

/// Provides what the machines in containers need.
pub(crate) fn machines() -> Result<(), String> {
    provide("the machines", &[CONTAINERS])
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::{PermissionsExt, symlink};

    /// Installs the package `new`, which enables its service, and fails after that.
    const APT: &str = r#"[ "$3" = install ] || exit 0
        cd "$DPKG_ROOT"
        usr/sbin/policy-rc.d; echo $? >may-start
        ln -s /lib/systemd/system/new.service etc/systemd/system/multi-user.target.wants/
        touch etc/rc2.d/S01new
        exit 100"#;
    const QUERY: &str = r#"if [ "$1" = -L ]; then
            shift
            for name; do printf '/usr/lib/systemd/system/%s.service\n/etc/init.d/%s\n' $name $name; done
        else
            echo installed old
            [ ! -e "$DPKG_ROOT/may-start" ] || echo half-configured new
        fi"#;
    const UPDATE_RC: &str = r#"echo "$@" >>"$DPKG_ROOT/update-rc""#;

    #[test]
    fn only_new_services_are_disabled_even_if_the_installation_fails() {
        let machine = tempfile::tempdir().unwrap();
        let at = |path: &str| machine.path().join(path);
        let wants = at("etc/systemd/system/multi-user.target.wants");
        for dir in [&wants, &at("etc/rc2.d"), &at("usr/sbin")] {
            fs::create_dir_all(dir).unwrap();
        }
        symlink("/lib/systemd/system/old.service", wants.join("old.service")).unwrap();
        fs::write(at("etc/rc2.d/S01old"), "").unwrap();
        for (name, text) in [("apt-get", APT), ("dpkg-query", QUERY), ("update-rc.d", UPDATE_RC)] {
            let path = at("usr/sbin").join(name);
            fs::write(&path, format!("#!/bin/sh\n{text}\n")).unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
        }
        let mut install = command(root().join(INSTALL));
        install.env("PATH", format!("{}:/usr/bin:/bin", at("usr/sbin").display()));
        let status = install.env("DPKG_ROOT", machine.path()).arg("new").status().unwrap();
        assert_eq!(status.code(), Some(100));
        assert_eq!(fs::read_to_string(at("may-start")).unwrap(), "101\n");
        assert!(!at("usr/sbin/policy-rc.d").exists());
        let enabled = fs::read_dir(wants).unwrap().map(|entry| entry.unwrap().file_name());
        assert_eq!(enabled.collect::<Vec<_>>(), ["old.service"]);
        assert_eq!(fs::read_to_string(at("update-rc")).unwrap(), "new disable\n");
    }
}
