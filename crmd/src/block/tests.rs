//! What the data plane and the controller get after an order has failed. A scripted data plane
//! fails the orders, because the real one cannot be made to fail exactly one.

use super::*;
use std::io::{BufRead, Write};
use std::os::unix::net::UnixListener;

/// The daemon's side, with a data plane that has the volume r0, primary and waiting for delta.
struct Bed {
    link: Link,
    wanted: watch::Sender<LocalVolumes>,
    events: mpsc::UnboundedReceiver<Input>,
    unheard: watch::Sender<Vec<String>>,
    /// The nodes that the data plane was told are unheard.
    told: mpsc::UnboundedReceiver<Vec<String>>,
    /// All other requests but those for the status.
    orders: mpsc::UnboundedReceiver<Request>,
    /// The connections on which the data plane sends its events.
    watchers: mpsc::UnboundedReceiver<std::os::unix::net::UnixStream>,
    _dir: tempfile::TempDir,
}

fn status(disk: DiskState) -> String {
    let source = serde_json::json!({
        "node": "delta", "connection": Connection::SyncTarget, "primary": false,
        "disk": DiskState::UpToDate, "out_of_sync_bytes": 1, "resynced_bytes": 0,
    });
    let peers = Vec::from_iter((disk == DiskState::Inconsistent).then_some(source));
    let status = serde_json::json!({"Status": [{
        "name": "r0", "up": true, "primary": disk == DiskState::UpToDate, "disk": disk,
        "generation": "1", "epoch": 1, "peers": peers,
        "counters": {"written": 0, "read": 0, "sent": 0, "received": 0},
    }]});
    status.to_string()
}

impl Bed {
    /// `reply` gives the reply to each order; `None` closes the connection.
    fn new(disk: DiskState, reply: fn(&Request) -> Option<Reply>) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let link = Link { socket: dir.path().join("sock"), ..Link::new() };
        let listener = UnixListener::bind(&link.socket).unwrap();
        let (heard, orders) = mpsc::unbounded_channel();
        let (tell, told) = mpsc::unbounded_channel();
        let (watching, watchers) = mpsc::unbounded_channel();
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let mut line = String::new();
                std::io::BufReader::new(&stream).read_line(&mut line)?;
                match serde_json::from_str(&line)? {
                    Request::Watch => {
                        let (volume, peers) = ("r0".to_owned(), vec!["delta".to_owned()]);
                        let asks = BlockEvent::MayIDrop { volume, peers, epoch: 1 };
                        writeln!(stream, "{}\n{}", status(disk), serde_json::json!(asks))?;
                        watching.send(stream)?;
                    }
                    Request::Status { .. } => writeln!(stream, "{}", status(disk))?,
                    Request::Usage { .. } => writeln!(stream, "{}", serde_json::json!(unknown()))?,
                    Request::Unheard { nodes } => {
                        writeln!(stream, "{}", serde_json::json!(unknown()))?;
                        tell.send(nodes)?;
                    }
                    order => {
                        if let Some(reply) = reply(&order) {
                            writeln!(stream, "{}", serde_json::json!(reply))?;
                        }
                        heard.send(order)?;
                    }
                }
            }
            anyhow::Ok(())
        });
        let (wanted, volumes) = watch::channel(LocalVolumes::default());
        let (sender, events) = mpsc::unbounded_channel();
        let (unheard, nodes) = watch::channel(Vec::new());
        tokio::spawn(run(link.clone(), volumes, nodes, sender));
        Self { link, wanted, events, unheard, told, orders, watchers, _dir: dir }
    }

    async fn order(&mut self) -> Request {
        within(self.orders.recv()).await.unwrap()
    }

    /// Waits for a first report and the question that follows it.
    async fn reported_anew(&mut self) {
        let mut first = false;
        loop {
            match within(self.events.recv()).await.unwrap() {
                Input::Volume(seen, _) => first = seen.first,
                Input::Event(Event::MayDrop { .. }) => return assert!(first),
                _ => {}
            }
        }
    }
}

async fn within<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(20), work).await.unwrap()
}

fn busy() -> Reply {
    Reply::Refused { code: "busy".to_owned(), why: "not now".to_owned() }
}

/// The reply of an older build to a request that it does not know.
fn unknown() -> Reply {
    Reply::Refused { code: "invalid".to_owned(), why: "unknown request".to_owned() }
}

fn forced() -> VolumeSpec {
    let spec = serde_json::json!({
        "name": "r0", "size_bytes": 4096, "device": "/dev/drbd0", "me": "alpha", "replicas": [],
        "day0": 1, "assume_clean": false, "force": true,
    });
    serde_json::from_value(spec).unwrap()
}

#[tokio::test]
async fn after_a_failed_order_the_controller_decides_again() {
    let rival =
        |_: &Request| Some(Reply::Refused { code: "peer-primary".into(), why: String::new() });
    for reply in [|_: &Request| None, |_: &Request| Some(busy()), rival] {
        let mut bed = Bed::new(DiskState::UpToDate, reply);
        bed.reported_anew().await;
        let exclude = Request::Exclude { volume: "r0".to_owned() };
        bed.link.order(exclude.clone());
        assert_eq!(bed.order().await, exclude);
        bed.reported_anew().await;
        assert!(bed.orders.is_empty(), "only the controller knows whether it still applies");
    }
}

#[tokio::test]
async fn all_is_reported_again_when_the_log_has_been_read() {
    let mut bed = Bed::new(DiskState::UpToDate, |_| Some(Reply::Ok));
    bed.reported_anew().await;
    bed.wanted.send_replace(LocalVolumes { is_current: true, ..Default::default() });
    bed.reported_anew().await;
}

#[tokio::test]
async fn a_replica_keeps_its_report_when_all_is_reported_again() {
    let mut bed = Bed::new(DiskState::UpToDate, |_| Some(Reply::Ok));
    bed.wanted.send_modify(|wanted| wanted.specs = vec![VolumeSpec { force: false, ..forced() }]);
    bed.reported_anew().await;
    bed.wanted.send_modify(|wanted| wanted.is_current = true);
    let report = loop {
        if let Input::Event(Event::SetAttr { value, .. }) = within(bed.events.recv()).await.unwrap()
        {
            break value.expect("the report is not withdrawn");
        }
    };
    assert!(serde_json::from_str::<ReplicaReport>(&report).unwrap().primary);
}

#[tokio::test]
async fn a_refused_change_is_tried_again_while_it_is_wanted() {
    let mut bed = Bed::new(DiskState::UpToDate, |_| Some(busy()));
    let (volume, given_up) = ("r0".to_owned(), ["r0".to_owned()].into());
    bed.wanted.send_replace(LocalVolumes { specs: vec![forced()], given_up, ..Default::default() });
    for _ in 0..2 {
        assert_eq!(bed.order().await, Request::Define(Box::new(forced())));
        assert_eq!(bed.order().await, Request::Invalidate { volume: volume.clone() });
    }
    bed.wanted.send_replace(LocalVolumes { keep: Some([].into()), ..Default::default() });
    for _ in 0..2 {
        assert_eq!(bed.order().await, Request::Down { volume: volume.clone() });
    }
}

#[tokio::test]
async fn a_secondary_without_its_disk_is_stopped_to_take_another_one() {
    let mut bed = Bed::new(DiskState::Diskless, |_| Some(Reply::Ok));
    bed.wanted.send_replace(LocalVolumes { specs: vec![forced()], ..Default::default() });
    assert_eq!(bed.order().await, Request::Down { volume: "r0".to_owned() });
    assert_eq!(bed.order().await, Request::Define(Box::new(forced())));
    assert_eq!(bed.order().await, Request::Up { volume: "r0".to_owned() });
}

#[tokio::test]
async fn a_spare_replica_that_no_resource_manages_is_stopped_for_a_new_definition() {
    let spec = VolumeSpec { force: false, ..forced() };
    let (define, down) =
        (Request::Define(Box::new(spec.clone())), Request::Down { volume: "r0".to_owned() });
    for (disk, orders) in [
        (DiskState::Inconsistent, vec![&define, &down, &define]),
        // A primary, and a secondary without a good peer.
        (DiskState::UpToDate, vec![&define, &define]),
        (DiskState::Consistent, vec![&define, &define]),
    ] {
        let reply = |order: &Request| {
            Some(if matches!(order, Request::Define(_)) { busy() } else { Reply::Ok })
        };
        let mut bed = Bed::new(disk, reply);
        let (specs, unmanaged) = (vec![spec.clone()], ["r0".to_owned()].into());
        bed.wanted.send_replace(LocalVolumes { specs, unmanaged, ..Default::default() });
        for order in orders {
            assert_eq!(&bed.order().await, order, "{disk:?}");
        }
    }
}

#[tokio::test]
async fn each_connection_begins_with_the_members_and_the_unheard_nodes() {
    let mut bed = Bed::new(DiskState::UpToDate, |order| match order {
        Request::Members(_) => Some(unknown()),
        Request::Exclude { .. } => None,
        _ => Some(Reply::Ok),
    });
    assert_eq!(within(bed.told.recv()).await.unwrap(), [""; 0]);
    let (specs, members) = (vec![forced()], Some(Members::default()));
    bed.wanted.send_replace(LocalVolumes { specs, members, ..Default::default() });
    bed.unheard.send_replace(vec!["delta".to_owned()]);
    for last in [false, true] {
        assert_eq!(bed.order().await, Request::Members(Members::default()));
        assert_eq!(bed.order().await, Request::Define(Box::new(forced())));
        assert_eq!(within(bed.told.recv()).await.unwrap(), ["delta"]);
        if !last {
            // An order that fails ends the connection.
            bed.link.order(Request::Exclude { volume: "r0".to_owned() });
            bed.order().await;
        }
    }
}

#[tokio::test]
async fn members_that_could_not_be_stored_are_sent_again() {
    let mut bed = Bed::new(DiskState::UpToDate, |_| Some(busy()));
    let members = Some(Members::default());
    bed.wanted.send_replace(LocalVolumes { members, ..Default::default() });
    for _ in 0..2 {
        assert_eq!(bed.order().await, Request::Members(Members::default()));
    }
}

#[tokio::test]
async fn a_new_volume_is_the_only_one_to_be_defined() {
    let mut bed = Bed::new(DiskState::UpToDate, |_| Some(Reply::Ok));
    for number in 0..4 {
        let spec = VolumeSpec { name: format!("r{number}"), force: false, ..forced() };
        bed.wanted.send_modify(|wanted| wanted.specs.push(spec.clone()));
        assert_eq!(bed.order().await, Request::Define(Box::new(spec)));
    }
}

#[tokio::test]
async fn a_disk_whose_pool_is_not_there_yet_is_tried_again() {
    let missing = |_: &Request| Some(Reply::Refused { code: "disk".into(), why: "gone".into() });
    let mut bed = Bed::new(DiskState::UpToDate, missing);
    let spec = VolumeSpec { force: false, thin: true, ..forced() };
    bed.wanted.send_replace(LocalVolumes { specs: vec![spec.clone()], ..Default::default() });
    for _ in 0..2 {
        assert_eq!(bed.order().await, Request::Define(Box::new(spec.clone())));
    }
}

#[tokio::test]
async fn a_refused_volume_is_tried_again_when_another_one_has_released_its_disk() {
    let mut bed = Bed::new(DiskState::UpToDate, |order| match order {
        Request::Define(_) => Some(Reply::Refused { code: "invalid".into(), why: "used".into() }),
        _ => Some(Reply::Ok),
    });
    let spec = VolumeSpec { name: "r1".to_owned(), force: false, ..forced() };
    let keep = Some([spec.name.clone()].into());
    bed.wanted.send_replace(LocalVolumes { specs: vec![spec.clone()], keep, ..Default::default() });
    while bed.order().await
        != (Request::Undefine { volume: "r0".to_owned(), checkpoint: None, membership: None })
    {}
    assert_eq!(bed.order().await, Request::Define(Box::new(spec)));
}

#[tokio::test]
async fn a_refusal_outlasts_the_status_of_a_replica_that_has_stopped() {
    let used = |_: &Request| Some(Reply::Refused { code: "foreign-disk".into(), why: "no".into() });
    let mut bed = Bed::new(DiskState::UpToDate, used);
    bed.wanted.send_modify(|wanted| wanted.specs = vec![VolumeSpec { force: false, ..forced() }]);
    bed.order().await;
    let Ok(Reply::Status(mut all)) = serde_json::from_str(&status(DiskState::Consistent)) else {
        panic!("the status is not one");
    };
    let stopped = BlockEvent::Changed(Box::new(VolumeStatus { up: false, ..all.remove(0) }));
    let mut watcher = within(bed.watchers.recv()).await.unwrap();
    writeln!(watcher, "{}", serde_json::json!(stopped)).unwrap();
    let mut last = None;
    loop {
        match within(bed.events.recv()).await.unwrap() {
            Input::Event(Event::SetAttr { value, .. }) => last = value,
            Input::Volume(seen, _) if !seen.up => break,
            _ => {}
        }
    }
    let report: ReplicaReport = serde_json::from_str(&last.unwrap()).unwrap();
    assert_eq!(report.code.as_deref(), Some("foreign-disk"));
}
