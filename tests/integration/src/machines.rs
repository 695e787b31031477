//! Machines that boot Debian with systemd and get the package, as those of users do.
//! `machines/machines.sh` makes them. `cargo xtask machines` runs the tests that use them.

use crate::say;
use anyhow::{Context, Result, ensure};
use crm_lab::wait;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

/// The directory with the scripts.
pub const FILES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/machines");
/// Time limit for a command, and for a condition to come true.
pub const LIMIT: Duration = Duration::from_secs(300);
/// Time between two checks of a condition. Each starts several processes.
const PAUSE: Duration = Duration::from_millis(500);

/// The image has Pacemaker for comparisons. Without its programs, the package links its own.
const INSTALL: &str = "rm -f /var/lib/man-db/auto-update /usr/sbin/policy-rc.d \
    $(dpkg -L pacemaker pacemaker-cli-utils corosync crmsh | grep ^/usr/sbin/) && \
    dpkg --force-unsafe-io -i /lab/crm.deb";

/// The machines of one test. They are removed when this is dropped.
#[derive(Debug)]
pub struct Machines {
    dir: PathBuf,
}

impl Machines {
    /// Boots machines. They find the package and the files of `machines/` in `/lab`.
    ///
    /// # Errors
    /// `CRM_DEB` names no package, or a machine does not boot.
    pub fn boot(test: &str, names: &[&str]) -> Result<Self> {
        let package = std::env::var("CRM_DEB").context("CRM_DEB: use `cargo xtask machines`")?;
        let machines = Self { dir: Path::new("/var/tmp/crm-machines").join(test) };
        machines.control(&["down"])?;
        machines.control(&[&["up"], names].concat())?;
        std::fs::copy(package, machines.shared("crm.deb")).context("copy the package")?;
        Ok(machines)
    }

    /// Returns the path of a file that all machines see in `/lab`.
    #[must_use]
    pub fn shared(&self, name: &str) -> PathBuf {
        self.dir.join("lab").join(name)
    }

    /// Runs an action of `machines.sh`, such as `off NAME`, and returns its output.
    ///
    /// # Errors
    /// It fails, or takes longer than [`LIMIT`].
    #[expect(clippy::disallowed_methods, reason = "tests drive system tools")]
    pub fn control(&self, words: &[&str]) -> Result<String> {
        let mut command = Command::new("timeout");
        command.arg(LIMIT.as_secs().to_string()).arg(format!("{FILES}/machines.sh")).arg(&self.dir);
        let output =
            command.args(words).stdin(Stdio::null()).output().context("run machines.sh")?;
        let [out, error] =
            [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
        ensure!(output.status.success(), "{}: {}\n{out}{error}", words.join(" "), output.status);
        Ok(out.trim().to_owned())
    }

    /// Runs a shell script on a machine, and returns its output.
    ///
    /// # Errors
    /// One of its commands fails.
    pub fn run(&self, name: &str, script: &str) -> Result<String> {
        self.control(&["run", name, "bash", "-ec", script])
    }

    /// Waits until a script succeeds on a machine, and returns its output.
    ///
    /// # Errors
    /// It still fails after [`LIMIT`].
    pub fn until(&self, name: &str, script: &str) -> Result<String> {
        wait::until(script, LIMIT, || {
            self.run(name, script).inspect_err(|_| wait::pause(PAUSE)).map(Some)
        })
    }

    /// Installs the package.
    ///
    /// # Errors
    /// dpkg fails.
    pub fn install(&self, names: &[&str]) -> Result<()> {
        names.iter().try_for_each(|name| self.run(name, INSTALL).map(drop))
    }

    /// Makes a cluster of alpha and `others`, with a fence device that leaves machines off.
    ///
    /// # Errors
    /// A command fails.
    pub fn form(&self, others: &[&str]) -> Result<()> {
        self.install(&[&["alpha"], others].concat())?;
        self.run("alpha", "crm cluster init --start")?;
        for name in others {
            let token = self.run("alpha", "crm cluster token")?;
            self.run(name, &format!("crm cluster join alpha:7631 --token {token} --start"))?;
            // The join waits only for the new node's own view. That of alpha may come later.
            self.until("alpha", &format!("crm status | grep -w 'Online:.*{name}'"))?;
        }
        self.run("alpha", "crm configure load update /lab/fencing.crm").map(drop)
    }

    /// Returns the node that runs a resource, as soon as `asked` knows one.
    ///
    /// # Errors
    /// It runs nowhere after [`LIMIT`].
    pub fn place(&self, asked: &str, resource: &str) -> Result<String> {
        self.until(
            asked,
            &format!("crm_resource -W -r {resource} | grep -Po 'running on: \\K\\S+'"),
        )
    }

    /// Waits until all services run, all nodes are online and all replicas are up to date.
    ///
    /// # Errors
    /// That is not so after [`LIMIT`].
    pub fn healthy(&self, asked: &str) -> Result<()> {
        self.until(asked, "crm status --check || { crm status; false; }").map(drop)
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        if std::env::var_os("CRM_KEEP").is_some_and(|keep| !keep.is_empty()) {
            say(&format!("CRM_KEEP: the machines stay in {}", self.dir.display()));
        } else if let Err(error) = self.control(&["down"]) {
            say(&format!("cannot remove the machines: {error:#}"));
        }
    }
}
