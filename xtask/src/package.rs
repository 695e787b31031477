//! `cargo xtask package`: builds the Debian package `target/package/crm_RELEASE_ARCHITECTURE.deb`,
//! and that of the plug-in for Proxmox VE beside it. The same commit gives the same bytes. The
//! version in a package also names the commit.

mod licences;
mod proxmox;
mod version;

use crate::exec::{self, cargo, command, failed, read, root, say};
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use version::{RELEASE, Source};

/// The files that are copied: the name in `packaging/`, and the path on the machine.
const FILES: [(&str, &str); 16] = [
    ("needrestart/crm.conf", "etc/needrestart/conf.d/crm.conf"),
    ("systemd/container.conf", "usr/lib/systemd/system/docker-.scope.d/50-crm.conf"),
    ("systemd/container.conf", "usr/lib/systemd/system/libpod-.scope.d/50-crm.conf"),
    ("systemd/crm-remote.service", "usr/lib/systemd/system/crm-remote.service"),
    ("systemd/crmd.service", "usr/lib/systemd/system/crmd.service"),
    ("systemd/crm-blockd.service", "usr/lib/systemd/system/crm-blockd.service"),
    ("systemd/crm-drain.service", "usr/lib/systemd/system/crm-drain.service"),
    ("systemd/crm-initramfs.service", "usr/lib/systemd/system/crm-initramfs.service"),
    ("systemd/crm-web.service", "usr/lib/systemd/system/crm-web.service"),
    ("monitoring/dashboard.json", "usr/share/crm/monitoring/dashboard.json"),
    ("monitoring/rules.yaml", "usr/share/crm/monitoring/rules.yaml"),
    ("udev/64-20-crm.rules", "usr/lib/udev/rules.d/64-20-crm.rules"),
    ("ansible/crm_config.py", "usr/share/ansible/plugins/modules/crm_config.py"),
    ("completion/crm.bash", "usr/share/bash-completion/completions/crm.bash"),
    ("completion/_crm", "usr/share/zsh/vendor-completions/_crm"),
    ("completion/crm.fish", "usr/share/fish/vendor_completions.d/crm.fish"),
];

/// The second name of the program, which works beside Debian's crmsh (ADR-0023).
const LINKS: [(&str, &str); 4] = [
    ("crm", "usr/bin/crmx"),
    ("crm.1.gz", "usr/share/man/man1/crmx.1.gz"),
    ("crm.bash", "usr/share/bash-completion/completions/crmx.bash"),
    ("crm.fish", "usr/share/fish/vendor_completions.d/crmx.fish"),
];

/// The manual, with everything that it links to.
const PAGES: [&str; 4] = ["README.md", "CONTRIBUTING.md", "docs", "config/examples"];

const SCRIPTS: [&str; 3] = ["postinst", "prerm", "postrm"];

/// A kind of machine that the package can be built for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Architecture {
    /// Rust's name.
    target: &'static str,
    /// Debian's name.
    debian: &'static str,
    /// How the names of its linker and its `strip` begin.
    tools: &'static str,
}

const ARCHITECTURES: [Architecture; 2] = [
    Architecture {
        target: "x86_64-unknown-linux-gnu",
        debian: "amd64",
        tools: "x86_64-linux-gnu-",
    },
    Architecture {
        target: "aarch64-unknown-linux-gnu",
        debian: "arm64",
        tools: "aarch64-linux-gnu-",
    },
];

impl Architecture {
    /// Returns the architecture that `--target TARGET` names, else that of this machine.
    fn wanted(words: &[String]) -> Result<Self, String> {
        let target = match words {
            [] => format!("{}-unknown-linux-gnu", std::env::consts::ARCH),
            [option, target] if option == "--target" => target.clone(),
            _ => return Err("package: it takes only `--target TARGET`".to_owned()),
        };
        let known = ARCHITECTURES.map(|known| known.target).join(", ");
        let found = ARCHITECTURES.into_iter().find(|known| known.target == target);
        found.ok_or_else(|| format!("package: no target `{target}`; there are {known}"))
    }

    fn is_here(self) -> bool {
        self.target.starts_with(std::env::consts::ARCH)
    }
}

/// What is made for a package. Its other files are copied.
#[derive(Debug)]
struct Made<'a> {
    architecture: Architecture,
    executable: &'a [u8],
    manual: &'a str,
    licences: &'a str,
}

/// `cargo xtask package [--target TARGET]`. Returns the path of the package. `CRM_BIN` names an
/// executable to pack in place of the release build.
pub(crate) fn run(words: &[String]) -> Result<PathBuf, String> {
    let architecture = Architecture::wanted(words)?;
    let built = match std::env::var_os("CRM_BIN") {
        Some(given) => PathBuf::from(given),
        None => build(architecture)?,
    };
    let dir = exec::target_dir().join("package");
    fs::create_dir_all(&dir).map_err(|error| failed(&dir, &error))?;
    let stripped = dir.join("crm");
    let strip = format!("{}strip", architecture.tools);
    exec::run(command(strip).arg("-o").arg(&stripped).arg(&built))?;
    // The manual is the same for all architectures, and has to be printed by one that runs here.
    let runs_here = if architecture.is_here() { built } else { exec::build()? };
    let made = Made {
        architecture,
        executable: &fs::read(&stripped).map_err(|error| failed(&stripped, &error))?,
        manual: &read(command(runs_here).arg("__manual"))?,
        licences: &licences::collect(architecture.target)?,
    };
    let from = Source::here()?;
    say(&proxmox::pack(&dir, &from)?.display().to_string());
    let package = pack(&dir, &made, &from)?;
    let size = fs::metadata(&package).map_err(|error| failed(&package, &error))?.len();
    say(&format!("{}: {size} bytes", package.display()));
    Ok(package)
}

fn file_name(architecture: Architecture) -> String {
    format!("crm_{RELEASE}_{}.deb", architecture.debian)
}

/// Returns the name of the package for this machine.
pub(crate) fn file_name_here() -> Result<String, String> {
    Architecture::wanted(&[]).map(file_name)
}

/// Builds the executable with the same flags on every machine, and without the paths of this one.
fn build(architecture: Architecture) -> Result<PathBuf, String> {
    let target = exec::target_dir();
    // Of several that fit, the last one counts.
    let places =
        [(licences::cargo_home()?, "/cargo"), (root(), "/crm"), (target.clone(), "/target")];
    let flags = places.map(|(from, to)| format!("--remap-path-prefix={}={to}", from.display()));
    let mut build = cargo(&["build", "--release", "--locked", "--package", "crm"]);
    build.env("CARGO_ENCODED_RUSTFLAGS", flags.join("\u{1f}"));
    // The package is stripped, so tables of lines would only make the build longer.
    build.env("CARGO_PROFILE_RELEASE_DEBUG", "false");
    if architecture.is_here() {
        exec::run(&mut build)?;
        return Ok(target.join("release/crm"));
    }
    let name = architecture.target.to_uppercase().replace('-', "_");
    let linker = format!("{}gcc", architecture.tools);
    build.env(format!("CARGO_TARGET_{name}_LINKER"), linker);
    exec::run(build.args(["--target", architecture.target]))?;
    Ok(target.join(architecture.target).join("release/crm"))
}

/// Writes the package into `dir` and returns its path.
fn pack(dir: &Path, made: &Made<'_>, from: &Source) -> Result<PathBuf, String> {
    let tree = dir.join("tree");
    clear(&tree)?;
    lay_out(&tree, made, from)?;
    let package = dir.join(file_name(made.architecture));
    let packed = ["usr/share/man/man1/crm.1", "usr/share/doc/crm/changelog"];
    seal(&tree, &packed, &package, from).map(|()| package)
}

/// Removes the files of an earlier run.
fn clear(tree: &Path) -> Result<(), String> {
    match fs::remove_dir_all(tree) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed(tree, &error)),
        _ => Ok(()),
    }
}

/// Compresses the files `packed` of a tree, and makes a package of the tree.
fn seal(tree: &Path, packed: &[&str], package: &Path, from: &Source) -> Result<(), String> {
    exec::run(command("gzip").arg("-n9").args(packed.iter().map(|path| tree.join(path))))?;
    // Whatever the umask is: 755 for directories and programs, 644 for other files.
    exec::run(command("chmod").args(["-R", "u=rwX,go=rX"]).arg(tree))?;
    // dpkg-deb sorts the files. The output of xz depends on the number of threads.
    let fixed = ["--root-owner-group", "--threads-max=1", "-Zxz", "--build"];
    let mut dpkg = command("dpkg-deb");
    exec::run(dpkg.args(fixed).arg(tree).arg(package).env("SOURCE_DATE_EPOCH", &from.time))
}

/// Reads a file of `packaging/`, and fills in the version.
fn template(name: &str, from: &Source) -> Result<String, String> {
    let text = String::from_utf8(source(name)?).map_err(|error| format!("{name}: {error}"))?;
    Ok(text.replace("{version}", &from.version()?))
}

/// Writes the changelog. Returns its size in bytes.
fn put_changelog(tree: &Path, path: &str, from: &Source) -> Result<usize, String> {
    let changelog = template("debian/changelog", from)?.replace("{date}", &from.date()?);
    put(tree, path, changelog.as_bytes(), 0o644)
}

/// Writes all files of the package below `tree`, and `DEBIAN/` with its description and scripts.
fn lay_out(tree: &Path, made: &Made<'_>, from: &Source) -> Result<(), String> {
    let mut bytes = put(tree, "usr/bin/crm", made.executable, 0o755)?;
    bytes += put(tree, "usr/share/man/man1/crm.1", made.manual.as_bytes(), 0o644)?;
    bytes += put(tree, "usr/share/doc/crm/copyright", made.licences.as_bytes(), 0o644)?;
    bytes += put_changelog(tree, "usr/share/doc/crm/changelog", from)?;
    for path in PAGES {
        bytes += put_pages(tree, path)?;
    }
    for (name, path) in FILES {
        bytes += put(tree, path, &source(name)?, 0o644)?;
    }
    let hook = source("udev/initramfs-hook")?;
    bytes += put(tree, "usr/share/initramfs-tools/hooks/crm", &hook, 0o755)?;
    for (to, path) in LINKS {
        let path = tree.join(path);
        symlink(to, &path).map_err(|error| failed(&path, &error))?;
    }
    for name in SCRIPTS {
        put(tree, &format!("DEBIAN/{name}"), &source(&format!("debian/{name}"))?, 0o755)?;
    }
    for name in ["triggers", "conffiles"] {
        put(tree, &format!("DEBIAN/{name}"), &source(&format!("debian/{name}"))?, 0o644)?;
    }
    let control = template("debian/control", from)?
        .replace("{architecture}", made.architecture.debian)
        .replace("{libc}", &newest_libc(made.executable)?)
        .replace("{size}", &bytes.div_ceil(1024).to_string());
    put(tree, "DEBIAN/control", control.as_bytes(), 0o644).map(drop)
}

/// Reads a file of `packaging/`.
fn source(name: &str) -> Result<Vec<u8>, String> {
    let path = root().join("packaging").join(name);
    fs::read(&path).map_err(|error| failed(&path, &error))
}

/// Copies a page of the manual, or a directory of pages. Returns their size in bytes.
fn put_pages(tree: &Path, path: &str) -> Result<usize, String> {
    let from = root().join(path);
    let wrong = |error| failed(&from, &error);
    if !from.is_dir() {
        let text = fs::read(&from).map_err(wrong)?;
        return put(tree, &format!("usr/share/doc/crm/{path}"), &text, 0o644);
    }
    let names = fs::read_dir(&from).map_err(wrong)?.map(|entry| entry.map(|e| e.file_name()));
    names.map(|name| put_pages(tree, &format!("{path}/{}", name.map_err(wrong)?.display()))).sum()
}

/// Writes a file with its directories. Returns its size in bytes.
fn put(tree: &Path, path: &str, bytes: &[u8], mode: u32) -> Result<usize, String> {
    let path = tree.join(path);
    let written = path
        .parent()
        .map_or(Ok(()), fs::create_dir_all)
        .and_then(|()| fs::write(&path, bytes))
        .and_then(|()| fs::set_permissions(&path, Permissions::from_mode(mode)));
    written.map(|()| bytes.len()).map_err(|error| failed(&path, &error))
}

/// Returns the newest version of the C library that the executable names in its symbols.
fn newest_libc(executable: &[u8]) -> Result<String, String> {
    const MARK: &[u8] = b"GLIBC_2.";
    let minor = |at: usize| -> Option<u32> {
        let rest = executable.get(at..)?.strip_prefix(MARK)?;
        let digits = rest.iter().take_while(|byte| byte.is_ascii_digit());
        digits.map(|byte| char::from(*byte)).collect::<String>().parse().ok()
    };
    let newest = (0..executable.len()).filter_map(minor).max();
    let newest = newest.ok_or("package: the executable names no version of glibc")?;
    Ok(format!("2.{newest}"))
}

#[cfg(test)]
mod tests;
