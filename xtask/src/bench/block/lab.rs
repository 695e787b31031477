//! Disks in memory, and daemons in network namespaces of their own.

use super::volume::{Daemons, NODES, Volume, privacy};
use crate::bench::cost;
use crate::bench::daemon::{Daemon, at};
use crate::exec::{self, command, read, works};
use std::cell::Cell;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

/// The released build that is compared with.
pub(super) const RELEASED: &str = "8f64f37";
/// The mount point of a tmpfs for all files. It is short enough for sockets, and PostgreSQL's user
/// can reach it.
pub(super) const DIR: &str = "/var/tmp/crm-bench-block";
/// The name of the volume of a [`Side`].
pub(super) const VOLUME: &str = "v";
pub(super) const MIB: u64 = 1 << 20;
pub(super) const GIB: u64 = 1 << 30;

/// What all parts share.
pub(super) struct Bench {
    pub(super) new: PathBuf,
    pub(super) old: Option<PathBuf>,
    /// The length of one run.
    pub(super) seconds: u32,
    /// The front ends of this kernel, best first. There is at least one.
    pub(super) fronts: Vec<&'static str>,
    /// The digests of the certificates, as members of a JSON object.
    digests: String,
    /// The directory for the logs of the daemons.
    logs: PathBuf,
    /// The number of names that [`Self::fresh`] has given out.
    names: Cell<u32>,
}

/// The daemons that a comparison needs.
#[derive(Clone, Copy)]
pub(super) struct Shape {
    /// They run the released build.
    pub(super) old: bool,
    pub(super) front: &'static str,
    pub(super) nodes: usize,
    pub(super) links: usize,
    /// The replica of the last node is far.
    pub(super) far: bool,
}

/// Returns the directory with a node's certificate and key.
pub(super) fn tls_dir(node: &str) -> String {
    format!("{DIR}/tls-{node}")
}

/// Makes a node's certificate. Returns its name and digest as a member of a JSON object.
fn certify(node: &str) -> Result<String, String> {
    let dir = PathBuf::from(tls_dir(node));
    fs::create_dir(&dir).map_err(at(&dir))?;
    let openssl = |line: &str| read(command("openssl").current_dir(&dir).args(line.split(' ')));
    openssl("genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out node.key")?;
    // Only a certificate with an extension has version 3.
    let names = format!("-subj /CN={node} -addext subjectAltName=DNS:{node}");
    openssl(&format!("req -x509 -config /dev/null -key node.key -out node.pem {names}"))?;
    let said = openssl("x509 -in node.pem -noout -fingerprint -sha256")?;
    let (_, digest) = said.trim().split_once('=').ok_or_else(|| format!("openssl: {said}"))?;
    Ok(format!(r#""{node}":"{}""#, digest.replace(':', "").to_lowercase()))
}

fn fronts() -> Vec<&'static str> {
    let all = [
        ("ublk", "ublk_drv", "/dev/ublk-control"),
        ("nbd", "nbd", "/sys/module/nbd"),
        ("fuse+loop", "fuse", "/dev/fuse"),
    ];
    let has = |module, sign| {
        let there = || Path::new(sign).exists();
        there() || works("modprobe", &["-q", module]) && there()
    };
    all.into_iter().filter(|(_, module, sign)| has(*module, *sign)).map(|(name, ..)| name).collect()
}

impl Bench {
    /// Mounts [`DIR`] and makes the certificates.
    pub(super) fn new(new: PathBuf, old: Option<PathBuf>, seconds: u32) -> Result<Self, String> {
        let fronts = fronts();
        if fronts.is_empty() {
            return Err("this kernel has neither ublk nor NBD nor FUSE".to_owned());
        }
        exec::run(command("mount").args(["-t", "tmpfs", "-o", "mode=755", "tmpfs", DIR]))?;
        let digests = NODES.map(certify).into_iter().collect::<Result<Vec<_>, _>>()?.join(",");
        let logs = exec::target_dir().join("bench-block");
        fs::create_dir_all(&logs).map_err(at(&logs))?;
        Ok(Self { new, old, seconds, fronts, digests, logs, names: Cell::new(0) })
    }

    /// Returns the `Members` request of each node.
    pub(super) fn members(&self, encryption: &str) -> [String; 3] {
        let rest = format!(r#""certificates":{{{}}},"encryption":"{encryption}""#, self.digests);
        NODES.map(|node| format!(r#"{{"Members":{{"tls_dir":"{}",{rest}}}}}"#, tls_dir(node)))
    }

    /// Returns a name that was not used before.
    pub(super) fn fresh(&self, stem: &str) -> String {
        self.names.set(self.names.get() + 1);
        format!("{}-{stem}", self.names.get())
    }

    /// Returns the usual shape: two nodes with the new build, one link, the best front end.
    pub(super) fn pair(&self) -> Shape {
        Shape { old: false, front: self.fronts[0], nodes: 2, links: 1, far: false }
    }

    /// Starts daemons. Each pair of them has its own cables.
    pub(super) fn cluster(&self, shape: Shape) -> Result<Cluster, String> {
        let binary = if shape.old { self.old.as_ref().ok_or("no old build")? } else { &self.new };
        let mut cluster = Cluster { links: shape.links, far: shape.far, ..Cluster::default() };
        for (node, name) in NODES.iter().enumerate().take(shape.nodes) {
            let name = self.fresh(name);
            let (dir, log) = (Path::new(DIR).join(&name), self.logs.join(name + ".log"));
            fs::create_dir(&dir).map_err(at(&dir))?;
            let mut crm = command("unshare");
            crm.arg("--net").arg(binary).stderr(File::create(&log).map_err(at(&log))?);
            cluster.daemons.push(Daemon::start(&mut crm, dir, shape.front)?);
            cluster.on(node, "ip link set lo up")?;
            for link in 0..shape.links {
                // A single node has no cable, but it listens on its address too.
                cluster.on(node, &format!("ip address add {} dev lo", host(node, link)))?;
                (0..node).try_for_each(|peer| cluster.cable(node, peer, link))?;
            }
        }
        cluster.encrypted = !shape.old && cluster.admit(&self.members("Required"))?;
        Ok(cluster)
    }

    /// Returns a disk without a volume.
    pub(super) fn bare(&self, size: u64) -> Result<Side, String> {
        let disk = Disk::new(&self.fresh("disk"), size)?;
        let (name, device) = ("bare disk".to_owned(), disk.device.clone());
        Ok(Side { name, device, size, cluster: Cluster::default(), _disks: vec![disk] })
    }

    /// Returns a volume that is primary on the first node of its own cluster.
    pub(super) fn volume(&self, name: &str, shape: Shape, size: u64) -> Result<Side, String> {
        let disk = |_| Disk::new(&self.fresh("disk"), with_metadata(size));
        let disks = (0..shape.nodes).map(disk).collect::<Result<Vec<_>, _>>()?;
        let cluster = self.cluster(shape)?;
        let device = format!("{DIR}/{}", self.fresh("device"));
        let paths = disks.iter().map(|disk| disk.device.clone()).collect();
        cluster.create(&Volume {
            name: VOLUME.into(),
            size,
            device: device.clone(),
            disks: paths,
        })?;
        cluster.promote(VOLUME, cluster.encrypted)?;
        let label = privacy(cluster.encrypted);
        let name = if shape.nodes == 1 { name.to_owned() } else { format!("{name} ({label})") };
        Ok(Side { name, device, size, cluster, _disks: disks })
    }
}

/// Returns the size of a disk that has room for a volume and its metadata.
pub(super) const fn with_metadata(size: u64) -> u64 {
    size + (size / 500).next_multiple_of(MIB) + MIB
}

/// A loop device on a sparse file in memory.
struct Disk {
    device: String,
    _open: File,
}

impl Disk {
    fn new(name: &str, size: u64) -> Result<Self, String> {
        let path = Path::new(DIR).join(name);
        File::create_new(&path).and_then(|file| file.set_len(size)).map_err(at(&path))?;
        let said = read(command("losetup").args(["--find", "--show"]).arg(&path))?;
        let device = said.trim().to_owned();
        let open = File::open(&device).map_err(at(Path::new(&device)));
        // The kernel puts this off until the last close, so even a kill leaves nothing behind.
        exec::run(command("losetup").args(["--detach", &device]))?;
        fs::remove_file(&path).map_err(at(&path))?;
        Ok(Self { device, _open: open? })
    }
}

/// One of the devices that are compared. The daemons end before their disks.
pub(super) struct Side {
    pub(super) name: String,
    pub(super) device: String,
    pub(super) size: u64,
    /// It has no daemons for a bare disk.
    pub(super) cluster: Cluster,
    _disks: Vec<Disk>,
}

/// Daemons that can reach each other.
#[derive(Default)]
pub(super) struct Cluster {
    pub(super) daemons: Vec<Daemon>,
    links: usize,
    far: bool,
    /// The daemons have accepted that encryption is required.
    pub(super) encrypted: bool,
}

pub(super) fn host(node: usize, link: usize) -> String {
    format!("10.0.{link}.{}", node + 1)
}

/// Returns the name of the network interface that leads to a peer.
pub(super) fn interface(peer: usize, link: usize) -> String {
    format!("{}{link}", NODES[peer])
}

impl Cluster {
    /// Runs a command in a node's network namespace.
    pub(super) fn on(&self, node: usize, line: &str) -> Result<(), String> {
        let mut nsenter = command("nsenter");
        nsenter.args(["--net", "--target", &self.daemons[node].pid().to_string()]);
        exec::run(nsenter.args(line.split(' ')))
    }

    fn cable(&self, one: usize, other: usize, link: usize) -> Result<(), String> {
        let (near, far) = (interface(other, link), interface(one, link));
        let pid = self.daemons[other].pid();
        self.on(one, &format!("ip link add {near} type veth peer name {far} netns {pid}"))?;
        for (node, peer, name) in [(one, other, near), (other, one, far)] {
            let (here, there) = (host(node, link), host(peer, link));
            self.on(node, &format!("ip address add {here} peer {there} dev {name}"))?;
            self.on(node, &format!("ip link set {name} up"))?;
        }
        Ok(())
    }

    /// Returns the processor time of all daemons so far, in seconds.
    pub(super) fn processor_s(&self) -> Result<f64, String> {
        self.daemons.iter().map(|daemon| daemon.sum(cost::processor_s)).sum()
    }
}

impl Daemons for Cluster {
    fn count(&self) -> usize {
        self.daemons.len()
    }

    fn far(&self) -> usize {
        usize::from(self.far)
    }

    fn addresses(&self, node: usize) -> Vec<String> {
        (0..self.links).map(|link| format!("{}:7700", host(node, link))).collect()
    }

    fn ask(&self, node: usize, request: &str) -> Result<String, String> {
        self.daemons[node].ask(request)
    }
}
