//! `crm volume`: replicated volumes, with DRBD's terms.

use crate::args::{Format, VolumeCmd, VolumeCreate};
use crate::clock;
use crate::fail::Fail;
use crate::named::{self, known_node};
use crate::shell::Shell;
use crate::status::replica_reports;
use crate::status::wait::settled;
use crate::storage::placing;
use crate::ui::table;
use crm_core::cib::show_size;
use crm_core::cib::{Cib, Ports, Replica, Volume};
use crm_core::operation::{Operation, Service};
use crm_core::store::{Decision, LEVEL_OF_CHECKPOINTS};
use crm_operations::job::before_discard;
use crm_operations::named::{carrier, manager};
use crm_operations::status::replicas::{self, is_far};
use crm_operations::status::volume_troubles;
use crm_proto::block::{self, Connection, DiskState, MetadataPlace, VolumeStatus};
use crm_proto::local::{Request, StatusReply};
use std::collections::BTreeSet;
use std::time::Duration;
use words::{bytes, verified};

mod change;
mod clients;
pub(crate) mod last_copy;
mod majority;
pub(crate) use change::{check_change, follow, moving};
#[cfg(test)]
mod disks_test;
mod far;
mod receive;
mod recover;
mod resize;
mod room;
pub(crate) use room::Disks;
pub(crate) mod words;

/// Time between two requests for the state of the volumes.
const LOOK: Duration = Duration::from_millis(500);

/// Carries out one command.
pub(crate) fn run(shell: &mut Shell<'_>, command: VolumeCmd) -> Result<(), Fail> {
    match command {
        VolumeCmd::Create(args) => create(shell, &args),
        VolumeCmd::Status { name, output } => status(shell, name.as_deref(), output),
        VolumeCmd::Set { name, options } => placing::set(shell, &name, &options),
        VolumeCmd::Move(args) => placing::relocate(shell, args),
        VolumeCmd::Send(args) => crate::storage::send::run(shell, &args),
        VolumeCmd::Receive(args) => receive::run(shell, &args),
        VolumeCmd::List => list(shell),
        VolumeCmd::Delete { name, yes } => change::delete(shell, &name, yes),
        VolumeCmd::Resize(args) => resize::run(shell, &args),
        VolumeCmd::Migrate { name } => room::migrate(shell, &name),
        VolumeCmd::Recover(args) => recover::run(shell, &args),
        VolumeCmd::AddReplica { name, replica, far, force, wait } => {
            let replica = placing::named_pool(shell, &name, replica)?;
            change::add_replica(shell, &name, replica, far, force, wait)
        }
        VolumeCmd::Far(args) => far::set(shell, &args.name, &args.node, true, args.wait),
        VolumeCmd::Near(args) => far::set(shell, &args.name, &args.node, false, args.wait),
        VolumeCmd::RemoveReplica { name, node } => change::remove_replica(shell, &name, &node),
        VolumeCmd::Replace { name, node, with, force, wait } => {
            let with = with.map(|new| placing::named_pool(shell, &name, new)).transpose()?;
            change::replace(shell, &name, &node, with, force, wait)
        }
        VolumeCmd::Verify { name, wait } => change::verify(shell, &name, wait),
        VolumeCmd::Invalidate { name, wait } => change::invalidate(shell, &name, wait),
        VolumeCmd::Promote { name, force } => change::promote(shell, &name, force),
        VolumeCmd::Demote { name } => change::demote(shell, &name),
        VolumeCmd::Expect { name, cancel } => clients::expect(shell, &name, !cancel),
        VolumeCmd::Events => events(shell),
        VolumeCmd::Resolve { name, discard, from_here } => {
            resolve(shell, &name, &discard, from_here)
        }
    }
}

/// Prints a line for each volume.
fn list(shell: &mut Shell<'_>) -> Result<(), Fail> {
    let (_, cib) = shell.daemon.cib()?;
    let mut rows = vec![["NAME", "SIZE", "DEVICE", "REPLICAS"].map(str::to_owned).to_vec()];
    for v in &cib.volumes {
        let nodes: Vec<&str> = v.replicas.iter().map(|r| r.node.as_str()).collect();
        let size = show_size(v.size_bytes);
        rows.push(vec![v.name.clone(), size, v.device.clone(), nodes.join(" ")]);
    }
    shell.ui.data(&table(&rows, ""));
    Ok(())
}

/// Prints the state of all volumes on this node after every change.
fn events(shell: &mut Shell<'_>) -> Result<(), Fail> {
    let mut last = None;
    loop {
        let now = shell.daemon.volumes()?;
        let counted = |v: &VolumeStatus| VolumeStatus {
            counters: Default::default(),
            checkpoint: 0,
            confirmed_checkpoint: 0,
            peers: v.peers.iter().map(|p| block::PeerStatus { lag: None, ..p.clone() }).collect(),
            ..v.clone()
        };
        let seen: Vec<VolumeStatus> = now.iter().map(counted).collect();
        if last.as_ref() != Some(&seen) {
            shell.ui.data(&serde_json::json!(now).to_string());
            last = Some(seen);
        }
        clock::pause(LOOK);
    }
}

fn create(shell: &mut Shell<'_>, args: &VolumeCreate) -> Result<(), Fail> {
    // Mistakes in the arguments are named before those in the disks.
    let (_, cib) = shell.daemon.cib()?;
    let mut volume = definition(&cib, shell.ports(), args)?;
    let disks = Disks::inspect(shell, &args.replicas, args.size)?;
    volume.size_bytes = disks.bytes(args.size)?;
    if args.replicas.is_empty() {
        placing::place(shell, &mut volume, &args.placing, false)?;
    } else {
        placing::beside_disks(&mut volume, &args.placing)?;
    }
    args.far.iter().try_for_each(|node| crm_operations::named::replica(&volume, node).map(drop))?;
    let name = &args.name;
    let replicas: Vec<&str> = volume.replicas.iter().map(|r| r.node.as_str()).collect();
    let (size, device, port) = (volume.size_bytes, &volume.device, volume.port);
    let done = format!(
        "volume {name}: {} on {}, device {device}, port {port}",
        show_size(size),
        replicas.join(" and ")
    );
    let service = Service {
        name: name.clone(),
        statements: String::new(),
        volume: Some(volume),
        files: None,
    };
    let command = format!("crm volume create {name}");
    let job = crate::job::begin(shell, Operation::Create(Box::new(service)), &command, args.force)?;
    disks.note_room(shell, size);
    job.finish(shell, change::JOB_MS)?;
    let (version, _) = shell.daemon.cib()?;
    settled(shell, version, args.wait, &done)
}

/// Returns the definition of a new volume, with the defaults filled in and without a size.
fn definition(cib: &Cib, ports: Ports, args: &VolumeCreate) -> Result<Volume, Fail> {
    let name = &args.name;
    check_names(name, args.device.as_deref())?;
    args.replicas.iter().try_for_each(|replica| known_node(cib, &replica.node))?;
    let usual = plain_volume(cib, ports, name, 0, args.replicas.clone())?;
    let device = args.device.clone().unwrap_or(usual.device);
    let VolumeCreate { assume_clean, small_sectors, .. } = *args;
    let port = args.port.unwrap_or(usual.port);
    let far = args.far.iter().cloned().collect();
    Ok(Volume { device, port, assume_clean, small_sectors, far, ..usual })
}

/// Checks the name and the device of a new volume.
pub(crate) fn check_names(name: &str, device: Option<&str>) -> Result<(), Fail> {
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.');
    if !name.starts_with(|c: char| c.is_ascii_alphanumeric()) || !name.chars().all(plain) {
        return Err(Fail::with_remedy(
            format!("`{name}` is not a valid name for a volume"),
            "use letters, digits, `_`, `-` and `.`",
        ));
    }
    match device.filter(|device| !device.starts_with("/dev/")) {
        Some(device) => Err(Fail::refused(format!("`{device}` is not a path under /dev"))),
        None => Ok(()),
    }
}

/// Returns a new volume with the usual device and port.
pub(crate) fn plain_volume(
    cib: &Cib,
    ports: Ports,
    name: &str,
    size: u64,
    replicas: Vec<Replica>,
) -> Result<Volume, Fail> {
    let free = ports.defaults(&cib.volumes).next();
    Ok(Volume {
        name: name.to_owned(),
        size_bytes: size,
        device: format!("/dev/crm/by-name/{name}"),
        replicas,
        port: free.ok_or_else(|| Fail::refused("no TCP port is free for the volume"))?,
        day0: crate::files::random::nonzero()?,
        assume_clean: false,
        small_sectors: false,
        options: crm_core::cib::VolumeOptions::default(),
        far: BTreeSet::new(),
    })
}

/// How long to wait until a node no longer uses a volume whose changes are discarded, in
/// milliseconds.
const RESOLVE_PATIENCE_MS: u64 = 30_000;

fn is_busy(reply: &block::Reply) -> bool {
    matches!(reply, block::Reply::Refused { code, .. } if code == "busy")
}

fn resolve(shell: &mut Shell<'_>, name: &str, discard: &str, from_here: bool) -> Result<(), Fail> {
    let status = shell.daemon.status()?;
    let volume = named::volume(&status.state.cib, name)?;
    if !volume.replicas.iter().any(|r| r.node == discard) {
        let nodes: Vec<&str> = volume.replicas.iter().map(|r| r.node.as_str()).collect();
        return Err(Fail::with_remedy(
            format!("volume `{name}` has no replica on `{discard}`"),
            format!("its replicas are on: {}", nodes.join(", ")),
        ));
    }
    if discard != status.me && !from_here {
        return Err(Fail::with_remedy(
            format!("the changes of {discard} can only be discarded on {discard} itself"),
            format!("run there: crm volume resolve {name} --discard {discard}"),
        ));
    }
    let volume = name.to_owned();
    let request = if discard == status.me {
        Request::Block(block::Request::DiscardMyData { volume })
    } else {
        Request::OnDisk {
            node: discard.to_owned(),
            work: crm_proto::peer::DiskWork::Discard { volume },
        }
    };
    let mut reply = shell.daemon.block(&request)?;
    if is_busy(&reply) {
        // Both sides run the service, so the cluster is about to stop it here.
        shell.ui.say(&format!("{name} is in use on {discard}: waiting until the cluster is idle"));
        shell.daemon.wait_idle(status.state.version, RESOLVE_PATIENCE_MS)?;
        reply = shell.daemon.block(&request)?;
    }
    match reply {
        block::Reply::Refused { code, why } if code == "busy" => {
            let now = shell.daemon.status()?;
            let remedy = how_to_demote(&now, name, discard)?;
            Err(Fail::with_remedy(format!("{why} ({code})"), remedy))
        }
        block::Reply::Ok
        | block::Reply::Status(_)
        | block::Reply::Disk(_)
        | block::Reply::Held(_)
        | block::Reply::Usage(_) => {
            if status.state.feature_level() >= LEVEL_OF_CHECKPOINTS {
                change::decide(shell, name, discard, Decision::Discard)?;
            }
            shell.ui.say(&format!(
                "{name}: the changes of {discard} are discarded; the data of the peer is copied to it"
            ));
            Ok(())
        }
        block::Reply::Refused { code, why } => Err(Fail::refused(format!("{why} ({code})"))),
    }
}

/// Returns what to do about a replica that is in use. A drain would not do: it stops the replica,
/// and only one that runs can discard its changes.
///
/// # Errors
/// The demotion would stop a service in vain.
fn how_to_demote(status: &StatusReply, name: &str, node: &str) -> Result<String, Fail> {
    let cib = &status.state.cib;
    let volume = named::volume(cib, name)?;
    let own = replicas::of(status, name, node);
    let rivals = Vec::from_iter(own.iter().flat_map(|own| &own.split_brain).map(String::as_str));
    if rivals.is_empty() && status.state.up_to_date(name).len() == volume.replicas.len() {
        let why = format!("{name} is in use on {node}, and has no split brain there");
        return Err(Fail::with_remedy(why, format!("crm volume status {name}")));
    }
    let passes = before_discard(status, (name, node), &rivals)?.is_some();
    let again = format!("crm volume resolve {name} --discard {node}");
    let Some(id) = manager(cib, name).map(|id| carrier(cib, id)) else {
        return Ok(match volume.options.auto_promote() {
            true => format!("close {name} on each node that uses it; then on {node}: {again}"),
            false => format!("on {node}: crm volume demote {name} && {again}"),
        });
    };
    // A promotion of this replica before the copy would cancel the discard. That cannot happen if
    // the discard passes the in-sync record to the other side.
    let then = match passes {
        true => " &&".to_owned(),
        false => format!("; when {node} is up to date again:"),
    };
    Ok(format!("crm resource demote {id} --wait && {again}{then} crm resource promote {id}"))
}

fn status(shell: &mut Shell<'_>, only: Option<&str>, output: Format) -> Result<(), Fail> {
    let status = shell.daemon.status()?;
    if let Some(name) = only {
        named::volume(&status.state.cib, name)?;
    }
    // The configuration is still useful if blockd does not respond.
    let seen = match shell.daemon.volumes() {
        Ok(seen) => seen,
        Err(fail @ Fail::Refused { .. }) => {
            shell.ui.say(&fail.words());
            Vec::new()
        }
        Err(fail @ (Fail::Said | Fail::Detached | Fail::Broken(_))) => return Err(fail),
    };
    let defined = status.state.cib.volumes.iter().filter(|v| only.is_none_or(|o| o == v.name));
    match output {
        Format::Json => {
            let all: Vec<_> = defined.map(|v| json(&status, v, &seen)).collect();
            shell.json(&serde_json::Value::Array(all))
        }
        Format::Text => {
            let all: Vec<String> = defined.map(|v| text(&status, v, &seen)).collect();
            if all.is_empty() {
                shell.ui.say("no volumes are configured");
            }
            shell.ui.data(&all.join("\n"));
            Ok(())
        }
    }
}

fn json(status: &StatusReply, volume: &Volume, seen: &[VolumeStatus]) -> serde_json::Value {
    let record = status.state.volumes.get(&volume.name);
    let mut all = serde_json::json!({
        "name": volume.name,
        "size_bytes": volume.size_bytes,
        "device": volume.device,
        "port": volume.port,
        "replicas": volume.replicas,
        "far": volume.far,
        "in_sync": record.map(|r| &r.in_sync),
        "epoch": record.map(|r| r.epoch),
        "checkpoint": status.state.checkpoint(&volume.name),
        "behind": volume_troubles::behind(status, volume).collect::<Vec<_>>(),
        "seen_from": status.me,
        "status": seen.iter().find(|s| s.name == volume.name),
    });
    if volume.options.has_leases() {
        let lease = status.state.leases.get(&volume.name).cloned().unwrap_or_default();
        all["lease"] = serde_json::json!(lease);
    }
    all
}

/// Returns the status of one volume: a heading, a table of its replicas, and counters.
pub(crate) fn text(status: &StatusReply, volume: &Volume, seen: &[VolumeStatus]) -> String {
    let here = seen.iter().find(|s| s.name == volume.name);
    let record = status.state.volumes.get(&volume.name);
    let mut out = format!(
        "{}  {}  {}",
        volume.name,
        show_size(volume.size_bytes),
        here.and_then(|h| h.device.as_deref()).unwrap_or(&volume.device)
    );
    if let Some(front) = here.and_then(|h| h.front.as_deref()) {
        out.push_str(&format!(" ({front})"));
    }
    out.push('\n');
    if let Some(record) = record {
        let mut names = Vec::from_iter(status.state.up_to_date(&volume.name));
        // The record also names the target of the resync after a crash.
        names.retain(|node| {
            let report = replica_reports::of(status, &volume.name, node);
            report.is_none_or(|own| own.disk != DiskState::Inconsistent)
        });
        out.push_str(&format!("  in sync: [ {} ]  epoch {}\n", names.join(" "), record.epoch));
    }
    let head = ["NODE", "ROLE", "DISK", "CONNECTION", "OUT-OF-SYNC", "RESYNCED"];
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    for replica in &volume.replicas {
        // A node without a replica has only the reports of the others.
        let far_off = here.is_none() && volume.replicas.iter().all(|r| r.node != status.me);
        let alive = status.nodes.get(&replica.node).is_some_and(|line| line.alive);
        match replica_reports::of(status, &volume.name, &replica.node).filter(|_| far_off && alive)
        {
            Some(report) => {
                let cells = [&replica.node, role(report.primary), disk(report.disk), "-", "-", "-"];
                rows.push(cells.map(str::to_owned).to_vec());
            }
            None => rows.push(row(status, &replica.node, here)),
        }
    }
    out.push_str(&table(&rows, "  "));
    out.push_str(&clients::lines(status, volume));
    out.push_str(&far::lines(status, volume, here));
    out.push_str(&remarks(status, here));
    if let Err(part) = crm_operations::drafts::whole(&status.state, &volume.name) {
        out.push_str(&format!("  PROBLEM: {}\n    {}\n", part.why, part.remedy));
    }
    out.push_str(&metadata(status, volume));
    if let Some(why) = here.and_then(|here| here.unprotected.as_ref()) {
        let me = &status.me;
        out.push_str(&format!(
            "  WARNING on {me}: no protection against memory pressure ({why})\n"
        ));
    }
    // The data plane does not know a volume whose disk it has refused.
    for replica in volume.replicas.iter().filter(|r| r.node != status.me || here.is_none()) {
        let report = replica_reports::of(status, &volume.name, &replica.node);
        if let Some(problem) = report.and_then(|r| r.problem) {
            out.push_str(&format!("  PROBLEM on {}: {problem}\n", replica.node));
        }
    }
    for trouble in volume_troubles::of_data(status, volume) {
        out.push_str(&format!("  PROBLEM: {}\n    {}\n", trouble.what, trouble.remedy));
    }
    if record.is_some_and(|record| record.in_sync.is_empty()) {
        out.push_str(&format!(
            "  NO UP-TO-DATE REPLICA IS LEFT. To continue with the data of one node, run on that node: crm volume promote {} --force\n",
            volume.name
        ));
        if let Some(caution) = volume_troubles::caution(status, volume) {
            out.push_str(&format!("    {caution}\n"));
        }
    }
    out
}

/// Returns a line that says where the replicas keep their metadata, as far as they have reported.
fn metadata(status: &StatusReply, volume: &Volume) -> String {
    let [disk, files] = [MetadataPlace::Disk, MetadataPlace::Files]
        .map(|place| room::with_metadata(status, volume, place).join(", "));
    let mut parts = Vec::new();
    if !disk.is_empty() {
        parts.push(format!("on the disk of {disk}"));
    }
    if !files.is_empty() {
        parts
            .push(format!("under /var of {files} (`crm volume migrate {}` moves it)", volume.name));
    }
    if parts.is_empty() { String::new() } else { format!("  metadata: {}\n", parts.join("; ")) }
}

fn row(status: &StatusReply, node: &str, here: Option<&VolumeStatus>) -> Vec<String> {
    let own = node == status.me;
    let peer = here.and_then(|h| h.peers.iter().find(|p| p.node == node));
    // A sync ends a moment before the log records that. Until then the replica cannot take over.
    let recorded = here.map(|h| status.state.up_to_date(&h.name)).unwrap_or_default();
    let waits = !recorded.is_empty() && !recorded.contains(node);
    let disk = |state, primary: bool| match state {
        DiskState::UpToDate if waits && !primary => disk(DiskState::Consistent),
        _ => disk(state),
    };
    let cells: [String; 5] = match (own, here, peer) {
        (true, Some(h), _) => [
            role(h.primary).to_owned(),
            disk(h.disk, h.primary).to_owned(),
            if h.up { "(this node)" } else { "(this node, down)" }.to_owned(),
            "-".to_owned(),
            "-".to_owned(),
        ],
        (false, _, Some(p)) if p.resync_rate > 0 && p.out_of_sync_bytes > 0 => {
            let total = p.out_of_sync_bytes + p.resynced_bytes;
            let percent = p.resynced_bytes * 100 / total.max(1);
            let left = clock::span(p.out_of_sync_bytes / p.resync_rate * 1000);
            [
                role(p.primary).to_owned(),
                disk(p.disk, p.primary).to_owned(),
                format!(
                    "{} {percent} %, {}/s, {left} left",
                    connection(p.connection),
                    bytes(p.resync_rate)
                ),
                bytes(p.out_of_sync_bytes),
                bytes(p.resynced_bytes),
            ]
        }
        (false, _, Some(p)) => {
            let known = match p.connection {
                Connection::StandAlone | Connection::Connecting => "Unknown",
                Connection::Connected | Connection::SyncSource | Connection::SyncTarget => {
                    role(p.primary)
                }
            };
            // A secondary marks what may be on its way. Only a primary knows what has arrived.
            let guessed = here.is_some_and(|h| {
                let far = [node, &status.me].iter().any(|node| is_far(status, &h.name, node));
                far && !h.primary && !p.primary
            });
            [
                known.to_owned(),
                disk(p.disk, p.primary).to_owned(),
                connection(p.connection).to_owned(),
                if guessed { "-".to_owned() } else { bytes(p.out_of_sync_bytes) },
                bytes(p.resynced_bytes),
            ]
        }
        (true, None, _) | (false, _, None) => {
            let words = ["Unknown", "DUnknown", if own { "(not defined here yet)" } else { "-" }];
            [
                words[0].to_owned(),
                words[1].to_owned(),
                words[2].to_owned(),
                "-".to_owned(),
                "-".to_owned(),
            ]
        }
    };
    std::iter::once(node.to_owned()).chain(cells).collect()
}

fn remarks(status: &StatusReply, here: Option<&VolumeStatus>) -> String {
    let Some(here) = here else { return String::new() };
    let c = here.counters;
    let mut out = format!(
        "  written {}  read {}  sent {}  received {}  generation {}\n",
        bytes(c.written),
        bytes(c.read),
        bytes(c.sent),
        bytes(c.received),
        here.generation
    );
    if let Some(verify) = &here.verify {
        out.push_str(&format!("  {}\n", verified(verify)));
    }
    for peer in &here.peers {
        if !peer.links.is_empty() {
            out.push_str(&format!("  links to {}: {}\n", peer.node, words::links(&peer.links)));
        }
        if let Some(when) = peer.verified_ms {
            let ago = clock::span(status.now_ms.saturating_sub(when));
            out.push_str(&format!("  {} and {} were compared {ago} ago\n", status.me, peer.node));
        }
    }
    if let Some(problem) = &here.problem {
        out.push_str(&format!("  PROBLEM on {}: {problem}\n", status.me));
    }
    if let Some(why) = &here.suspended {
        out.push_str(&format!("  SUSPENDED: {why}\n"));
    }
    for peer in &here.peers {
        let Some(why) = &peer.why else { continue };
        if peer.has_other_definition() {
            out.push_str(&format!(
                "  {} is StandAlone: {why}\n    one of the two has not taken the present definition: is its disk large enough?\n",
                peer.node
            ));
        } else if peer.connection == Connection::StandAlone {
            out.push_str(&format!(
                "  {} is StandAlone: {why}\n    run this on the node whose changes are to be discarded: crm volume resolve {} --discard NODE ({} or {})\n",
                peer.node, here.name, status.me, peer.node
            ));
        } else {
            out.push_str(&format!("  {} is not connected: {why}\n", peer.node));
        }
    }
    out
}

const fn role(primary: bool) -> &'static str {
    if primary { "Primary" } else { "Secondary" }
}

const fn disk(state: DiskState) -> &'static str {
    match state {
        DiskState::Diskless => "Diskless",
        DiskState::Inconsistent => "Inconsistent",
        DiskState::Outdated => "Outdated",
        DiskState::Unknown => "DUnknown",
        DiskState::Consistent => "Consistent",
        DiskState::UpToDate => "UpToDate",
    }
}

const fn connection(state: Connection) -> &'static str {
    match state {
        Connection::StandAlone => "StandAlone",
        Connection::Connecting => "Connecting",
        Connection::Connected => "Connected",
        Connection::SyncSource => "SyncSource",
        Connection::SyncTarget => "SyncTarget",
    }
}

#[cfg(test)]
mod tests {
    use super::text;
    use crate::test_bed::Bed;
    use crm_proto::block::{Connection, Counters, DiskState, PeerStatus, VolumeStatus};

    fn with_volume() -> Bed {
        let mut bed = Bed::new();
        let words =
            ["volume", "create", "r0", "1G", "--replica", "alpha:/a", "--replica", "delta:/d"];
        assert_eq!(bed.crm(&words).0, 0);
        bed
    }

    #[test]
    fn new_volumes_share_their_port_from_level_6() {
        for (level, ports) in [(5, [7789, 7790, 7791]), (6, [7789; 3])] {
            let mut bed = with_volume();
            bed.state.level = level;
            assert_eq!(bed.crm(&["volume", "create", "r1", "1G", "--replica", "alpha:/b"]).0, 0);
            let words = ["configure", "volume", "r2", "size=1G", "replica=alpha:/c"];
            assert_eq!(bed.crm(&words).0, 0);
            assert_eq!(Vec::from_iter(bed.state.cib.volumes.iter().map(|v| v.port)), ports);
        }
    }

    #[test]
    fn a_volume_that_a_node_refuses_is_not_created() {
        let mut bed = Bed::new();
        bed.refuses = Some("/a has 4096 bytes, and the volume needs 1073741824".to_owned());
        let words = ["volume", "create", "r0", "1G", "--replica", "alpha:/a", "--wait"];
        let (code, _, err) = bed.crm(&words);
        assert_eq!(code, 1, "{err}");
        assert!(err.contains("r0 is not created: alpha: /a has 4096 bytes"), "{err}");
        assert!(bed.state.cib.volumes.is_empty());
    }

    #[test]
    fn the_status_says_what_the_disks_say() {
        let mut bed = with_volume();
        let (_, out, _) = bed.crm(&["status"]);
        assert!(out.contains("UpToDate: [ alpha ]  not in sync: [ delta ]"), "{out}");
        bed.report("r0", "alpha", DiskState::Diskless, Some("the disk failed"));
        let (_, out, _) = bed.crm(&["status"]);
        assert!(out.contains("not in sync: [ alpha delta ]"), "{out}");
        assert!(out.contains("alpha: the disk failed"), "{out}");
    }

    #[test]
    fn a_volume_that_is_in_use_is_waited_for_before_its_changes_are_thrown_away() {
        let mut bed = with_volume();
        let me = bed.picture().me;
        let resolve = ["volume", "resolve", "r0", "--discard", &me];
        bed.busy = 1;
        let (code, _, err) = bed.crm(&resolve);
        assert_eq!(code, 0, "{err}");
        assert!(err.contains("waiting") && err.contains("are discarded"), "{err}");
        bed.busy = 2;
        let (code, _, err) = bed.crm(&resolve);
        assert_eq!(code, 1);
        assert!(
            err.contains(&format!("demote r0 && crm volume resolve r0 --discard {me}")),
            "{err}"
        );
    }

    fn filling_delta() -> VolumeStatus {
        let peer = PeerStatus {
            lag: None,
            links: Vec::new(),
            node: "delta".to_owned(),
            connection: Connection::SyncSource,
            primary: false,
            disk: DiskState::Inconsistent,
            out_of_sync_bytes: 3 << 20,
            written_alone_bytes: 0,
            promoted_again: false,
            resynced_bytes: 1 << 20,
            resync_rate: 1 << 20,
            verified_ms: None,
            why: None,
        };
        VolumeStatus {
            name: "r0".to_owned(),
            up: true,
            primary: true,
            disk: DiskState::UpToDate,
            device: Some("/dev/drbd0".to_owned()),
            front: Some("fuse+loop".to_owned()),
            suspended: None,
            generation: "00ff".to_owned(),
            epoch: 1,
            score: Some(10_000),
            disk_id: Some("2a".to_owned()),
            empty: false,
            disk_bytes: 1 << 30,
            verify: None,
            problem: None,
            checkpoint: 0,
            confirmed_checkpoint: 0,
            metadata: None,
            lost_blocks: Vec::new(),
            unprotected: None,
            write_error: None,
            disk_path: None,
            owner: None,
            replaced: false,
            day0: 0,
            promoted_ms: None,
            counters: Counters { written: 4096, read: 0, sent: 1 << 20, ..Counters::default() },
            peers: vec![peer],
        }
    }

    #[test]
    fn a_volume_is_told_in_drbds_words() {
        let bed = with_volume();
        let mut seen = filling_delta();
        let picture = bed.picture();
        let volume = &picture.state.cib.volumes[0];
        assert_eq!(
            text(&picture, volume, &[seen.clone()]),
            "\
r0  1GiB  /dev/drbd0 (fuse+loop)
  in sync: [ alpha ]  epoch 1
  NODE   ROLE       DISK          CONNECTION                           OUT-OF-SYNC  RESYNCED
  alpha  Primary    UpToDate      (this node)                          -            -
  delta  Secondary  Inconsistent  SyncSource 25 %, 1.0 MiB/s, 3s left  3.0 MiB      1.0 MiB
  written 4.0 KiB  read 0 B  sent 1.0 MiB  received 0 B  generation 00ff
"
        );
        let exposed = VolumeStatus { unprotected: Some("why".to_owned()), ..seen.clone() };
        let got = text(&picture, volume, &[exposed]);
        assert!(got.ends_with("WARNING on alpha: no protection against memory pressure (why)\n"));
        let mut copied = seen.clone();
        copied.peers[0].disk = DiskState::UpToDate;
        let got = text(&picture, volume, &[copied]);
        assert!(got.contains("delta  Secondary  Consistent"), "the log lacks it: {got}");
        seen.peers[0].connection = Connection::StandAlone;
        seen.peers[0].why = Some("both sides have changes".to_owned());
        let got = text(&picture, volume, &[seen.clone()]);
        assert!(got.contains("crm volume resolve r0 --discard NODE (alpha or delta)"), "{got}");
        seen.peers[0].why = Some("unrelated data: size, day-0 generation or order".to_owned());
        let got = text(&picture, volume, &[seen.clone()]);
        assert!(got.contains("disk large enough?") && !got.contains("--discard"), "{got}");
        seen.peers[0].connection = Connection::Connecting;
        seen.peers[0].why = Some("two replicas are primary".to_owned());
        let got = text(&picture, volume, &[seen]);
        assert!(got.ends_with("  delta is not connected: two replicas are primary\n"), "{got}");
    }
}
