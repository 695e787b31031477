//! Installs the Debian packages that the demo and the tests need.

use crate::exec::{self, command, is_root, read, say};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// Packages for the lab, for Debian's own agents and a database in it, and for the parity tests,
/// which compare with crmsh and `crm_simulate`.
const PACKAGES: [&str; 24] = [
    "strace",
    "ansible-core",
    "bzip2",
    "python3-jsonschema",
    "netbase",
    "nfs-ganesha",
    "nfs-ganesha-vfs",
    "rpcbind",
    "resource-agents",
    "pacemaker-resource-agents",
    "e2fsprogs",
    "xfsprogs",
    "fuse2fs",
    "iproute2",
    "fio",
    "psmisc",
    "procps",
    "util-linux",
    "xz-utils",
    "kmod",
    "fence-agents",
    "crmsh",
    "postgresql",
    "pacemaker-cli-utils",
];
/// invoke-rc.d asks this program whether a package may start its service. The answer is no during
/// the installation, because the lab starts its own services in its own namespaces.
const POLICY: &str = "/usr/sbin/policy-rc.d";

fn missing() -> Result<Vec<&'static str>, String> {
    let mut query = command("dpkg-query");
    query.args(["-W", "-f=${Package} ${db:Status-Status}\n"]).args(PACKAGES);
    // It fails when a package is unknown, but still prints the known ones.
    let output = query.output().map_err(|e| format!("`dpkg-query`: {e}; this needs Debian 12"))?;
    let text = String::from_utf8_lossy(&output.stdout);
    let has = |name: &str| text.lines().any(|line| line == format!("{name} installed"));
    Ok(PACKAGES.into_iter().filter(|name| !has(name)).collect())
}

fn install(packages: &[&str]) -> Result<(), String> {
    let apt = |words: &[&str]| {
        let mut apt = command("apt-get");
        apt.env("DEBIAN_FRONTEND", "noninteractive").args(["-q", "-y"]).args(words);
        apt
    };
    exec::run(&mut apt(&["update"]))?;
    exec::run(apt(&["install", "--no-install-recommends"]).args(packages))
}

fn quietly(packages: &[&str]) -> Result<(), String> {
    if Path::new(POLICY).exists() {
        return install(packages);
    }
    let note = |e: std::io::Error| format!("{POLICY}: {e}");
    fs::write(POLICY, "#!/bin/sh\nexit 101\n").map_err(note)?;
    fs::set_permissions(POLICY, fs::Permissions::from_mode(0o755)).map_err(note)?;
    let result = install(packages);
    fs::remove_file(POLICY).map_err(note)?;
    result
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

/// `cargo xtask setup`.
pub(crate) fn run() -> Result<(), String> {
    link_mounts()?;
    let missing = missing()?;
    if missing.is_empty() {
        return Ok(());
    }
    if !is_root() {
        let list = missing.join(" ");
        say(&format!("setup: not root, {list} are missing: tests that need them are skipped"));
        return Ok(());
    }
    say(&format!("setup: install {}", missing.join(" ")));
    quietly(&missing)?;
    read(command("dpkg-query").args(["-W", "-f=${Package} ${Version}\n"]).args(PACKAGES))
        .map(|text| say(text.trim()))
}
