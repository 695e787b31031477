//! Sessions over real connections: encryption, members, and links that fail.

use super::*;
use crm_proto::block::{Encryption, LinkStatus, Members};
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};

const NAMES: [&str; 2] = ["alpha", "beta"];
/// What the tests write.
const BYTE: u8 = 0x5a;

/// A link on the way from alpha to beta.
#[derive(Default)]
struct Cable {
    /// All bytes that have passed towards beta.
    seen: Mutex<Vec<u8>>,
    calls: AtomicUsize,
    /// It loses everything, also the end of a connection.
    cut: AtomicBool,
    /// It changes one byte of the next large packet.
    flips: AtomicBool,
}

impl Cable {
    /// Returns a cable to beta on `host`, beta's own address, and the one that alpha has to call.
    fn lay(host: &str) -> (Arc<Self>, String, String) {
        let [door, far] = [(); 2].map(|()| TcpListener::bind((host, 0)).unwrap());
        let [near, far] = [&door, &far].map(|socket| socket.local_addr().unwrap().to_string());
        let (cable, target) = (Arc::new(Self::default()), far.clone());
        let own = Arc::clone(&cable);
        std::thread::spawn(move || {
            for near in door.incoming().flatten() {
                let Ok(far) = TcpStream::connect(&target) else { continue };
                own.calls.fetch_add(1, Ordering::SeqCst);
                for (from, to, there) in [(&near, &far, true), (&far, &near, false)] {
                    let (from, to, own) =
                        (from.try_clone().unwrap(), to.try_clone().unwrap(), Arc::clone(&own));
                    std::thread::spawn(move || own.carry(from, to, there));
                }
            }
        });
        (cable, far, near)
    }

    fn carry(&self, mut from: TcpStream, mut to: TcpStream, there: bool) -> io::Result<()> {
        let mut bytes = vec![0; 1 << 16];
        to.set_nodelay(true)?;
        while let Ok(count @ 1..) = from.read(&mut bytes) {
            if self.cut.load(Ordering::SeqCst) {
                return io::copy(&mut from, &mut io::sink()).map(drop);
            }
            if there {
                self.seen.lock().unwrap_or_else(PoisonError::into_inner).extend(&bytes[..count]);
                bytes[count / 2] ^=
                    u8::from(count > 4000 && self.flips.swap(false, Ordering::SeqCst));
            }
            to.write_all(&bytes[..count])?;
        }
        to.shutdown(Shutdown::Write)
    }

    /// Returns how many bytes have passed since the last call, and whether data was readable.
    fn take(&self) -> (usize, bool) {
        let seen = std::mem::take(&mut *self.seen.lock().unwrap());
        (seen.len(), seen.chunks(32).any(|part| part == [BYTE; 32]))
    }
}

/// Alpha is primary, and has two cables to beta.
struct Pair {
    dir: tempfile::TempDir,
    nodes: [Node; 2],
    cables: [Arc<Cable>; 2],
    /// Beta's address on each cable, as alpha and as beta know it.
    addresses: [[String; 2]; 2],
    certificates: BTreeMap<String, String>,
}

/// Gives a node a new certificate, and returns its fingerprint.
fn certify(dir: &Path, node: &str) -> String {
    let made = rcgen::generate_simple_self_signed([node.to_owned()]).unwrap();
    fs::create_dir_all(dir.join(node)).unwrap();
    fs::write(dir.join(node).join("node.pem"), made.cert.pem()).unwrap();
    fs::write(dir.join(node).join("node.key"), made.signing_key.serialize_pem()).unwrap();
    let digest = ring::digest::digest(&ring::digest::SHA256, made.cert.der());
    digest.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

impl Pair {
    fn new(encryption: Encryption, links: &[usize]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let [(one, far1, near1), (two, far2, near2)] = ["127.0.0.2", "127.0.0.3"].map(Cable::lay);
        // Neither knows the other's address yet.
        let specs = specs(dir.path(), &NAMES, 64 << 20, true).into_iter().enumerate().map(
            |(me, mut spec)| {
                spec.replicas[1 - me].address = "127.0.0.1:0".to_owned();
                spec
            },
        );
        let nodes: Vec<Node> = specs.map(|spec| Node::start(dir.path(), &spec)).collect();
        let certificates = NAMES.map(|node| (node.to_owned(), certify(dir.path(), node))).into();
        let (nodes, addresses) = (nodes.try_into().ok().unwrap(), [[near1, near2], [far1, far2]]);
        let pair = Self { dir, nodes, cables: [one, two], addresses, certificates };
        pair.name_members(encryption);
        pair.use_links(links);
        pair.nodes.iter().for_each(Node::wait_in_sync);
        pair.wait_for(&vec![(true, encryption != Encryption::Off); links.len()]);
        pair.nodes[0].volume.promote(&[]).unwrap();
        pair
    }

    fn members(&self, node: &Node, encryption: Encryption) -> Members {
        let tls_dir = self.dir.path().join(&node.spec.me);
        Members { tls_dir, certificates: self.certificates.clone(), encryption }
    }

    fn name_members(&self, encryption: Encryption) {
        self.nodes
            .iter()
            .for_each(|node| node.peers.set_members(self.members(node, encryption)).unwrap());
    }

    fn use_links(&self, links: &[usize]) {
        for (node, addresses) in self.nodes.iter().zip(&self.addresses).rev() {
            let mut spec = node.spec.clone();
            spec.replicas[1].links = links.iter().map(|link| addresses[*link].clone()).collect();
            spec.replicas[1].address = spec.replicas[1].links.remove(0);
            node.volume.reshape(spec, 0).unwrap();
            node.peers.join(&node.volume).unwrap();
        }
    }

    /// Waits until both nodes show whether each link is up, and encrypted.
    fn wait_for(&self, links: &[(bool, bool)]) {
        let state = |link: &LinkStatus| (link.up, link.encrypted);
        for node in &self.nodes {
            node.wait("the links", |s| {
                s.peers[0].links.iter().map(state).eq(links.iter().copied())
            });
        }
    }

    /// Writes 2 MiB, and checks that both replicas have them.
    fn write(&self, round: u64) {
        let writes = (0..32).map(|i| self.nodes[0].write((round * 32 + i) << 16, BYTE, 1 << 16));
        writes.collect::<Vec<_>>().iter().for_each(ok);
        self.nodes.iter().for_each(Node::wait_in_sync);
        let [a, b] =
            NAMES.map(|name| fs::read(self.dir.path().join(format!("{name}.img"))).unwrap());
        assert!(a == b && a[usize::try_from(round).unwrap() << 21] == BYTE);
    }

    /// Checks that the state machine has never lost its peer.
    fn never_parted(&self) {
        let node = &self.nodes[0];
        assert_eq!(node.volume.lock().links[1].number, 1);
        assert_eq!(node.volume.status().peers[0].resynced_bytes, 0);
    }
}

#[test]
fn encryption_is_turned_on_and_off_and_renewed_under_a_running_volume() {
    let mut pair = Pair::new(Encryption::Off, &[0]);
    pair.write(0);
    assert!(pair.cables[0].take().1, "the test sees data that is not encrypted");
    pair.name_members(Encryption::Required);
    pair.wait_for(&[(true, true)]);
    pair.write(1);
    assert!(matches!(pair.cables[0].take(), (2_000_000.., false)));

    let calls = pair.cables[0].calls.load(Ordering::SeqCst);
    pair.certificates.insert("beta".to_owned(), certify(pair.dir.path(), "beta"));
    pair.name_members(Encryption::Required);
    pair.nodes[0].wait("a new connection", |_| pair.cables[0].calls.load(Ordering::SeqCst) > calls);
    pair.write(2);
    pair.name_members(Encryption::Off);
    pair.wait_for(&[(true, false)]);
    pair.write(3);
    pair.never_parted();
}

#[test]
fn a_changed_byte_ends_the_connection_and_damages_nothing() {
    for encryption in [Encryption::Required, Encryption::Off] {
        let pair = Pair::new(encryption, &[0]);
        let calls = pair.cables[0].calls.load(Ordering::SeqCst);
        pair.cables[0].flips.store(true, Ordering::SeqCst);
        pair.write(0);
        assert!(pair.cables[0].calls.load(Ordering::SeqCst) > calls);
    }
}

#[test]
fn a_node_that_is_removed_or_has_another_certificate_stays_out() {
    for (judge, other) in [(0, "beta"), (1, "alpha")] {
        let pair = Pair::new(Encryption::Required, &[0]);
        let (judge, calls) = (&pair.nodes[judge], || pair.cables[0].calls.load(Ordering::SeqCst));
        let mut members = pair.members(judge, Encryption::Required);
        members.certificates.remove(other);
        judge.peers.set_members(members.clone()).unwrap();
        pair.wait_for(&[]);
        // The same name with another key, as after a removal and a new join.
        members.certificates.insert(other.to_owned(), "00".repeat(32));
        judge.peers.set_members(members).unwrap();
        let before = calls();
        judge.wait("three more calls", |_| calls() > before + 2);
        pair.never_parted();
        pair.name_members(Encryption::Required);
        pair.write(0);
    }
}

#[test]
fn two_links_share_the_data_and_either_can_fail() {
    let pair = Pair::new(Encryption::Required, &[0, 1]);
    pair.write(0);
    assert!(pair.cables.iter().all(|cable| cable.take().0 > 1 << 17));
    for (round, cable) in (1..).zip(&pair.cables) {
        cable.cut.store(true, Ordering::SeqCst);
        pair.write(round);
        pair.wait_for(&[(round != 1, round != 1), (round != 2, round != 2)]);
        cable.cut.store(false, Ordering::SeqCst);
        pair.wait_for(&[(true, true); 2]);
    }
    pair.never_parted();
}

#[test]
fn a_move_to_another_link_copies_nothing() {
    let pair = Pair::new(Encryption::Required, &[0]);
    pair.write(0);
    pair.use_links(&[1]);
    pair.wait_for(&[(true, true)]);
    pair.cables[0].cut.store(true, Ordering::SeqCst);
    pair.write(1);
    assert!(pair.cables[1].take().0 > 2 << 20);
    pair.never_parted();
}

#[test]
fn the_members_are_known_after_a_restart() {
    let pair = Pair::new(Encryption::Required, &[0]);
    let [a, b] = &pair.nodes;
    let spec = VolumeSpec::clone(&b.volume.spec());
    b.stop();
    a.wait_question();
    // This ends its connections, as the end of its process would.
    let stored = fs::read(b.places.members()).unwrap();
    b.peers.set_members(Members::default()).unwrap();
    fs::write(b.places.members(), stored).unwrap();
    let again = Node::start(pair.dir.path(), &spec);
    again.wait_in_sync();
    assert!(again.volume.status().peers[0].links[0].encrypted);
}
