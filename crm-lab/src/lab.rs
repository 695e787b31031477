//! The lab's directory, which holds all its files, and the constants of its network.
//!
//! ```text
//! DIR/lab.json          what was built
//! DIR/bin/crm           copy of the executable that runs in all nodes
//! DIR/bin/crm-NODE      executable of one node's daemons, if it differs
//! DIR/hosts             bound over /etc/hosts everywhere
//! DIR/run/NAME.pid      pid and start time of each namespace's first process
//! DIR/NODE/etc-crm, DIR/NODE/lib-crm, DIR/NODE/lib-nfs, DIR/NODE/log   the node's persistent state
//! DIR/NODE/run          its sockets, if the nodes are on loopback addresses
//! DIR/NODE/vg/NAME      its disks `/dev/vg/NAME`, if it has any
//! DIR/by-hand           while this file exists, nodes do not start their daemons
//! DIR/fence/            fence agents, ours for the power strip (`power.sock`) and the machine's
//! DIR/client/           the client's log of acknowledged records, its socket and its result
//! ```

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};
use std::fs;
use std::path::{Path, PathBuf};

/// Service address of the NFS export, `nfs.mydomain.com` in the NFS example.
pub const VIP: &str = "192.168.7.200";
/// Name of [`VIP`] in the lab's hosts file.
pub const VIP_NAME: &str = "nfs.mydomain.com";
/// Address of the client.
pub const CLIENT_ADDRESS: &str = "192.168.7.9";
/// Port of crmd.
pub const PORT: u16 = 7631;
/// The volume of the NFS example.
pub const VOLUME: &str = "r0";
/// Its device on every node.
pub const DEVICE: &str = "/dev/drbd0";
/// Its backing file on every node.
pub const DISK: &str = "/var/lib/crm/disks/r0";
/// Nodes that a lab can have, in order, with their addresses.
pub const NODES: [(&str, &str); 5] = [
    ("alpha", "192.168.7.123"),
    ("delta", "192.168.7.140"),
    ("gamma", "192.168.7.150"),
    ("omega", "192.168.7.160"),
    ("sigma", "192.168.7.170"),
];

/// Directories of the host over which nodes mount their own. Missing ones are created, and `down`
/// removes those if they are still empty.
pub(crate) const MOUNT_POINTS: [&str; 4] = ["/etc/crm", "/var/lib/crm", "/var/lib/nfs", "/srv"];

/// Persistent directories of a node, besides its disks.
pub(crate) const PARTS: [&str; 4] = ["etc-crm", "lib-crm/disks", "lib-nfs", "log/ganesha"];

/// What was built, as stored in `lab.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Built {
    /// Names of the nodes that run services.
    pub(crate) nodes: Vec<String>,
    /// Name of the witness, a node that only votes.
    #[serde(default)]
    pub(crate) witness: Option<String>,
    /// The nodes use Debian's agents instead of ours.
    pub(crate) debian_agents: bool,
    /// The nodes are on loopback addresses, without namespaces.
    #[serde(default)]
    pub(crate) loopback: bool,
    /// Directories of the host that the lab has created.
    pub(crate) made: Vec<PathBuf>,
}

/// A lab's directory.
#[derive(Debug, Clone)]
pub struct Lab {
    dir: PathBuf,
}

impl Lab {
    /// Opens the lab in `dir`, or in the default directory.
    ///
    /// # Errors
    /// When the nodes would mount something over that directory.
    pub fn new(dir: Option<PathBuf>) -> Result<Self> {
        let dir = match dir {
            Some(dir) => std::path::absolute(&dir).context("make the lab's path absolute")?,
            None if nix::unistd::geteuid().is_root() => PathBuf::from("/var/tmp/crm-demo"),
            None => {
                let home = std::env::var_os("HOME").context("find HOME")?;
                PathBuf::from(home).join(".crm-demo")
            }
        };
        let covered = ["/run", "/var/run", "/dev", "/proc", "/sys"];
        let hidden = covered.into_iter().chain(MOUNT_POINTS).find(|p| dir.starts_with(p));
        if let Some(place) = hidden {
            bail!("the lab cannot live in {}: its nodes cover {place}", dir.display());
        }
        Ok(Self { dir })
    }

    /// Returns the lab's directory.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the executable that runs in the nodes.
    #[must_use]
    pub fn executable(&self) -> PathBuf {
        self.dir.join("bin/crm")
    }

    /// Returns the executable of a node's daemons: its own after [`crate::node::install`], else the
    /// one that all nodes share.
    #[must_use]
    pub fn executable_of(&self, node: &str) -> PathBuf {
        let own = self.own_executable(node);
        if own.exists() { own } else { self.executable() }
    }

    pub(crate) fn own_executable(&self, node: &str) -> PathBuf {
        self.dir.join(format!("bin/crm-{node}"))
    }

    pub(crate) fn hosts(&self) -> PathBuf {
        self.dir.join("hosts")
    }

    pub(crate) fn pid_file(&self, name: &str) -> PathBuf {
        self.dir.join("run").join(format!("{name}.pid"))
    }

    /// Returns the directory of a node's persistent files.
    #[must_use]
    pub fn node_dir(&self, node: &str) -> PathBuf {
        self.dir.join(node)
    }

    /// Returns the directory of the client's files.
    #[must_use]
    pub fn client_dir(&self) -> PathBuf {
        self.dir.join("client")
    }

    /// Returns the path of the `by-hand` file. While it exists, nodes do not start their daemons,
    /// so that a person can start them.
    #[must_use]
    pub fn by_hand(&self) -> PathBuf {
        self.dir.join("by-hand")
    }

    /// Returns the file behind a node's `/dev/vg/NAME`.
    pub(crate) fn device(&self, node: &str, name: &str) -> PathBuf {
        self.node_dir(node).join("vg").join(name)
    }

    /// Returns the file, on the host, that holds a node's replica of the volume.
    #[must_use]
    pub fn disk(&self, node: &str) -> PathBuf {
        let device = self.device(node, VOLUME);
        if device.exists() {
            return device;
        }
        self.node_dir(node).join("lib-crm/disks").join(VOLUME)
    }

    pub(crate) fn built(&self) -> Result<Built> {
        let path = self.dir.join("lab.json");
        let text = fs::read_to_string(&path).with_context(|| {
            format!("no lab in {} (build one with `crm demo up`)", self.dir.display())
        })?;
        serde_json::from_str(&text).with_context(|| format!("read {}", path.display()))
    }

    pub(crate) fn note_built(&self, built: &Built) -> Result<()> {
        let path = self.dir.join("lab.json");
        let text = serde_json::to_string_pretty(built).context("write lab.json")?;
        fs::write(&path, text).with_context(|| format!("write {}", path.display()))
    }

    /// Returns whether the lab in this directory is on loopback addresses.
    #[must_use]
    pub fn is_loopback(&self) -> bool {
        self.built().is_ok_and(|built| built.loopback)
    }

    /// Returns the nodes that run services.
    ///
    /// # Errors
    /// When there is no lab here.
    pub fn nodes(&self) -> Result<Vec<String>> {
        Ok(self.built()?.nodes)
    }

    /// Returns the nodes and the witness.
    ///
    /// # Errors
    /// When there is no lab here.
    pub fn members(&self) -> Result<Vec<String>> {
        let built = self.built()?;
        Ok(built.nodes.into_iter().chain(built.witness).collect())
    }

    /// Returns an error if the lab has no member with this name.
    pub(crate) fn check_node(&self, node: &str) -> Result<()> {
        let nodes = self.members()?;
        if nodes.iter().any(|n| n == node) {
            return Ok(());
        }
        bail!("no node `{node}` in this lab; it has {}", nodes.join(", "));
    }

    /// Creates the directories and the hosts file.
    pub(crate) fn lay_out(&self, nodes: &[String]) -> Result<()> {
        let mut dirs = vec![self.dir.join("bin"), self.dir.join("run"), self.client_dir()];
        for node in nodes {
            dirs.extend(PARTS.map(|part| self.node_dir(node).join(part)));
        }
        for dir in dirs {
            fs::create_dir_all(&dir).with_context(|| format!("make {}", dir.display()))?;
        }
        let mut hosts = String::from("127.0.0.1 localhost\n::1 localhost ip6-localhost\n");
        for (name, address) in NODES {
            hosts.push_str(&format!("{address} {name}\n"));
        }
        hosts.push_str(&format!("{CLIENT_ADDRESS} client\n{VIP} {VIP_NAME}\n"));
        fs::write(self.hosts(), hosts).context("write the hosts file")
    }
}

/// Returns the address of a node.
///
/// # Errors
/// When no lab has such a node.
pub fn address(node: &str) -> Result<&'static str> {
    let known = NODES.iter().find(|(name, _)| *name == node);
    known.map(|(_, address)| *address).with_context(|| format!("no node is called `{node}`"))
}

/// Returns whether this process is root in a user namespace only.
pub(crate) fn is_rootless() -> bool {
    let map = fs::read_to_string("/proc/self/uid_map").unwrap_or_default();
    let words: Vec<&str> = map.split_whitespace().collect();
    !words.is_empty() && words != ["0", "0", "4294967295"]
}

/// Returns the directory with the fence agents that the lab's daemons use: ours and those of the
/// machine.
pub(crate) fn fence_agents(lab: &Lab) -> PathBuf {
    lab.dir().join("fence")
}

/// What to build.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    /// The `crm` executable that runs in the nodes.
    pub executable: PathBuf,
    /// Number of nodes: 2 or 3, or up to 5 without the NFS example's service ([`crate::bare`]).
    pub nodes: usize,
    /// Add a witness, a node that only votes.
    pub witness: bool,
    /// Use Debian's `IPaddr2`, `Filesystem` and `Stateful` agents instead of ours.
    pub debian_agents: bool,
    /// Put the nodes on loopback addresses, without namespaces.
    pub loopback: bool,
}
