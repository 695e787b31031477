//! Merges the two sides of a diverged cluster (ADR-0016). The sides talk over the `Parley` call,
//! the only one that is served between them. The side that gives up stores this decision first
//! (`merge.json`) and completes it even after failures: it stops its resources, saves a copy of its
//! history, gets a new raft id from the other side, and starts again with an empty log
//! ([`settle`]).

use super::departure;
use crate::consensus::{Peer, Raft};
use crate::identity::tls::DATA_KEY;
use crate::lifecycle::admission::Admission;
use crate::lifecycle::bootstrap::chain_of;
use crate::lifecycle::first_start::{self, Birth};
use crate::settings::{Addresses, Seat, Settings, SettingsError};
use crate::surrender::{NOTE, Surrender, note, noted};
use crate::transport::node_context::NodeContext;
use crate::transport::raft_calls::MESSAGE_MAX;
use crm_core::merge::Mark;
use crm_core::store::{Member, MemberRole};
use crm_core::text::show;
use crm_host::durable;
use crm_proto::{pb, peer};
use crm_quorum::lineage::{GenerationId, RaftId};
use crm_quorum::takeover::{Call, Order, Refused};
use openraft::async_runtime::WatchReceiver;
use peer::{Branch, DivergedSide, Parley, ParleyAnswer};
use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use thiserror::Error;

/// Directory in the data directory for copies of histories that were given up.
const KEPT: &str = "given-up";
/// How long the other side may take to answer. It may have to commit a log entry first.
const LIMIT: Duration = Duration::from_secs(15);

/// Why the two sides were not merged or cannot be shown.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum MergeError {
    /// The cluster is not in a state that allows it.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// The other side cannot be reached.
    #[error("{node} cannot be reached: {why}")]
    Unreachable {
        /// The other side.
        node: String,
        /// Why.
        why: String,
    },
    /// The other side refuses.
    #[error("{node} refuses: {why}")]
    There {
        /// The other side.
        node: String,
        /// Why.
        why: String,
    },
}

/// Why the files of a history that was given up could not be moved.
#[derive(Debug, Error)]
pub enum SettleError {
    /// The settings cannot be read or written.
    #[error(transparent)]
    Settings(#[from] SettingsError),
    /// A file cannot be read, moved or written.
    #[error("cannot archive the discarded history in `{dir}`")]
    Files {
        /// The data directory.
        dir: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
}

/// Returns a time as a directory name, such as `2026-11-22T06-48-19Z`.
fn stamp(ms: u64) -> String {
    let seconds = ms / 1000;
    let (mut days, of_day) = (seconds / 86_400, seconds % 86_400);
    let leap = |year: u64| {
        year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400))
    };
    let mut year = 1970;
    while days >= 365 + u64::from(leap(year)) {
        days -= 365 + u64::from(leap(year));
        year += 1;
    }
    let lengths = [31, 28 + u64::from(leap(year)), 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
    let mut month = 1;
    for length in lengths {
        if days < length {
            break;
        }
        days -= length;
        month += 1;
    }
    let (hour, minute, second) = (of_day / 3600, of_day / 60 % 60, of_day % 60);
    format!("{year}-{month:02}-{:02}T{hour:02}-{minute:02}-{second:02}Z", days + 1)
}

fn place(data: &Path, surrender: &Surrender) -> PathBuf {
    data.join(KEPT).join(stamp(surrender.at_ms))
}

/// Saves a readable copy of this node's history. The original files are moved there later, when
/// they are no longer in use.
fn keep(context: &NodeContext, surrender: &Surrender) -> io::Result<()> {
    let dir = place(&context.settings.data_dir, surrender);
    fs::DirBuilder::new().recursive(true).mode(0o700).create(&dir)?;
    let state = context.machine.states().borrow().clone();
    let mut generations = context.succession.standing(|id| context.called(id)).told;
    generations.push(format!("given up for {} by {}\n", surrender.winner, surrender.by));
    let files = [
        ("configuration.crm", show(&state.cib).into_bytes()),
        ("state.json", serde_json::to_vec(&*state)?),
        ("generations", generations.join("\n").into_bytes()),
    ];
    for (name, bytes) in files {
        durable::replace(&dir.join(name), &bytes, 0o600)?;
    }
    context.settings.save(&dir.join("node.yaml")).map_err(io::Error::other)
}

/// Moves the log and its related files to the saved copy, if this node has given up its history and
/// has a membership in the cluster that is kept. Otherwise does nothing. Call it before the daemon
/// starts. If it is interrupted, the next call completes it.
///
/// # Errors
/// When a file cannot be read, moved or written.
pub fn settle(path: &Path) -> Result<(), SettleError> {
    let mut settings = Settings::load(path)?;
    let data = settings.data_dir.clone();
    let failed = |source| SettleError::Files { dir: data.clone(), source };
    let Some(surrender) = noted(&data).map_err(failed)? else { return Ok(()) };
    let dir = place(&data, &surrender);
    let Some((raft_id, seats)) = surrender.seat else { return Ok(()) };
    // The keys belong to the cluster and stay valid.
    for name in departure::OWN.iter().filter(|name| **name != DATA_KEY) {
        match fs::rename(data.join(name), dir.join(name)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed(error)),
            Ok(()) | Err(_) => {}
        }
    }
    first_start::note(&data, Birth::Joined).map_err(failed)?;
    (settings.raft_id, settings.seats) = (raft_id, seats);
    settings.save(path)?;
    durable::remove(&data.join(NOTE)).map_err(failed)
}

/// Continues to give up this node's history, if that was decided before the restart.
pub(crate) fn take_up(context: &NodeContext, surrender: Surrender) {
    let known = context.succession.foreign();
    let winner = known.filter(|f| f.lineage.iter().any(|id| id.to_string() == surrender.winner));
    let newest = winner.and_then(|f| f.lineage.last().copied());
    let ordered = newest.map(|winner| context.succession.order(Order::Merge { winner }));
    match ordered {
        Some(Ok(())) => tracing::warn!("continuing a merge: this node gives up its state"),
        Some(Err(why)) => tracing::error!(%why, "cannot continue the merge"),
        None => tracing::error!("cannot continue the merge: the other side is not known here"),
    }
    context.surrender.send_replace(Some(surrender));
}

/// Saves the copy and gets a new membership from the side that is kept. Called when all resources
/// are stopped.
pub(crate) async fn surrender(context: &NodeContext) -> Result<(), String> {
    let known = context.surrender.borrow().clone();
    let Some(mut surrender) = known.filter(|s| !s.is_over()) else { return Ok(()) };
    let words = |e: io::Error| e.to_string();
    keep(context, &surrender).map_err(words)?;
    let question = Parley::Readmit { winner: surrender.winner.clone() };
    let (raft_id, seats) = match parley(context, surrender.to, &question).await {
        Ok(ParleyAnswer::Seat { raft_id, seats }) => (raft_id, seats),
        Ok(ParleyAnswer::Refused { why }) => return Err(why),
        Ok(ParleyAnswer::Line(_) | ParleyAnswer::GivingUp) => {
            return Err("an answer to another question".to_owned());
        }
        Err(error) => return Err(error.to_string()),
    };
    let seat = |s: peer::Seat| Seat {
        name: s.name,
        raft_id: s.raft_id,
        address: s.address,
        links: s.links,
    };
    surrender.seat = Some((raft_id, seats.into_iter().map(seat).collect()));
    note(&context.settings.data_dir, &surrender).map_err(words)?;
    let kept = place(&context.settings.data_dir, &surrender);
    tracing::warn!(raft_id, kept = %kept.display(), "this node has given up its state, kept a copy, and joins again");
    context.surrender.send_replace(Some(surrender));
    Ok(())
}

/// Sends a request to a node of the other side.
pub(crate) async fn parley(
    context: &NodeContext,
    to: RaftId,
    what: &Parley,
) -> Result<ParleyAnswer, MergeError> {
    let node = context.called(to);
    let lost = |why: String| MergeError::Unreachable { node: node.clone(), why };
    let other: Peer =
        context.members().remove(&to).ok_or_else(|| lost("it is no member".into()))?;
    let body = serde_json::to_vec(what).map_err(|e| lost(e.to_string()))?;
    let channel = context.channel(to, &other).map_err(|e| lost(e.to_string()))?;
    let mut client = pb::peer_client::PeerClient::new(channel)
        .max_decoding_message_size(MESSAGE_MAX)
        .max_encoding_message_size(MESSAGE_MAX);
    let said = |status: tonic::Status| match status.code() {
        tonic::Code::Unimplemented => lost("its crmd is older and knows no merge".to_owned()),
        _ => lost(status.message().to_owned()),
    };
    let call = client.parley(context.greet(to, pb::Parley { body }).map_err(said)?);
    let answer = match tokio::time::timeout(LIMIT, call).await {
        Ok(answer) => context.met(Call::Parley, to, answer).map_err(said)?,
        Err(_) => return Err(lost("no answer in time".to_owned())),
    };
    serde_json::from_slice(&answer.body).map_err(|e| lost(e.to_string()))
}

/// Answers a request from a node of the other side. A node of this side may call too: describing
/// this side does no harm.
pub(crate) async fn answer(admission: &Admission, caller: RaftId, what: Parley) -> ParleyAnswer {
    let proposer = &admission.proposer;
    let done = match what {
        Parley::Tell => Ok(ParleyAnswer::Line(Box::new(line(&proposer.context, &proposer.raft)))),
        Parley::GiveUp { winner, version, by, when_ms } => {
            let surrender = Surrender { winner, to: caller, by, at_ms: when_ms, seat: None };
            begin(&proposer.context, &proposer.raft, surrender, version)
        }
        Parley::Readmit { winner } => readmit(admission, caller, &winner).await,
    };
    done.unwrap_or_else(|why| {
        tracing::warn!(why, "refused a node that has continued separately");
        ParleyAnswer::Refused { why }
    })
}

/// Describes this side for the other one.
pub(crate) fn line(context: &NodeContext, raft: &Raft) -> DivergedSide {
    let state = context.machine.states().borrow().clone();
    let name = |id| context.called(id);
    let branch = |g: &crm_quorum::lineage::Generation| Branch {
        id: g.id.to_string(),
        words: g.words(name),
        at_ms: g.at_ms,
    };
    let metrics = raft.metrics().borrow_watched().clone();
    DivergedSide {
        node: context.settings.name.clone(),
        branch: context.succession.standing(name).generations.iter().map(branch).collect(),
        voters: metrics.membership_config.membership().voter_ids().map(name).collect(),
        version: state.version,
        cib: (*state.cib).clone(),
        revisions: state.revisions.iter().map(|r| Mark::of(r)).collect(),
        status: state.status.clone(),
        volumes: state.volumes.clone(),
        data: state.data_records().map(Box::new),
    }
}

/// Starts to give up this node's history: checks the order and stores the decision.
fn begin(
    context: &NodeContext,
    raft: &Raft,
    surrender: Surrender,
    version: u64,
) -> Result<ParleyAnswer, String> {
    if context.surrender.borrow().as_ref().is_some_and(|known| known.to == surrender.to) {
        return Ok(ParleyAnswer::GivingUp);
    }
    let foreign = context.succession.foreign().ok_or("the cluster has not diverged here")?;
    let winner = foreign.lineage.last().copied().filter(|id| id.to_string() == surrender.winner);
    let (Some(winner), true) = (winner, foreign.peer == surrender.to) else {
        return Err("it has met another line than that one".to_owned());
    };
    let own = line(context, raft);
    if own.version != version {
        return Err(format!(
            "its configuration has changed meanwhile (it is at version {} now)",
            own.version
        ));
    }
    let others: Vec<String> = own.voters.into_iter().filter(|v| *v != own.node).collect();
    if !others.is_empty() {
        let others = others.join(", ");
        return Err(format!("{others} votes with it: remove that there first"));
    }
    let data = &context.settings.data_dir;
    note(data, &surrender).map_err(|e| e.to_string())?;
    if let Err(refused) = context.succession.order(Order::Merge { winner }) {
        durable::remove(&data.join(NOTE)).map_err(|e| e.to_string())?;
        return Err(refused.to_string());
    }
    tracing::error!(
        by = surrender.by,
        "this side of the divergence is given up: this node stops its resources"
    );
    context.surrender.send_replace(Some(surrender));
    Ok(ParleyAnswer::GivingUp)
}

/// Gives a new raft id to a node that has given up its history for this side. Its certificate stays
/// valid.
async fn readmit(
    admission: &Admission,
    caller: RaftId,
    winner: &str,
) -> Result<ParleyAnswer, String> {
    let context = &admission.proposer.context;
    let mine: Vec<GenerationId> = context.succession.generations();
    if !mine.iter().any(|id| id.to_string() == winner) {
        return Err("that generation is not of this line".to_owned());
    }
    let other = context.members().remove(&caller).ok_or("it is no member")?;
    disown(context).map_err(|e| e.to_string())?;
    let known = context.machine.states().borrow().members.get(&other.name).cloned();
    let joined_as = known.as_ref().map(Member::first_id);
    let role = known.map_or(MemberRole::Node, |member| member.role);
    let places = context.places(caller, &other);
    let added = admission.add_member(&other.name, places, role, joined_as).await;
    let raft_id = added.map_err(|e| chain_of(&e))?;
    let mut members = context.members();
    members.retain(|_, peer| peer.name != other.name);
    members.insert(raft_id, other);
    let seat = |(raft_id, p): (RaftId, Peer)| {
        let Addresses { address, links } = context.places(raft_id, &p);
        peer::Seat { name: p.name, raft_id, address, links }
    };
    Ok(ParleyAnswer::Seat { raft_id, seats: members.into_iter().map(seat).collect() })
}

/// Records that the other side gives up. Does nothing if that was recorded before.
pub(crate) fn disown(context: &NodeContext) -> Result<(), Refused> {
    let Some(winner) = context.succession.generations().last().copied() else { return Ok(()) };
    match context.succession.order(Order::Merge { winner }) {
        Ok(()) | Err(Refused::NotDiverged) => Ok(()),
        Err(other) => Err(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lifecycle::bootstrap::init;
    use crate::settings::Dirs;

    #[test]
    fn a_time_is_named_as_in_a_calendar() {
        assert_eq!(stamp(0), "1970-01-01T00-00-00Z");
        assert_eq!(stamp(951_782_400_000), "2000-02-29T00-00-00Z");
        assert_eq!(stamp(1_795_330_099_999), "2026-11-22T06-48-19Z");
    }

    #[test]
    fn a_line_is_put_away_only_with_a_place_elsewhere_and_an_interruption_changes_nothing() {
        let root = tempfile::tempdir().unwrap();
        let dirs = Dirs {
            settings: root.path().join("node.yaml"),
            data: root.path().join("data"),
            tls: root.path().join("tls"),
        };
        let before = init(&dirs, "lab", "n1", "127.0.0.1:7631").unwrap();
        let log = dirs.data.join("raft.redb");
        fs::write(&log, "votes").unwrap();
        settle(&dirs.settings).unwrap();
        let mut surrender = Surrender {
            winner: "w".to_owned(),
            to: 2,
            by: "root".to_owned(),
            at_ms: 0,
            seat: None,
        };
        note(&dirs.data, &surrender).unwrap();
        settle(&dirs.settings).unwrap();
        assert!(log.exists() && Settings::load(&dirs.settings).unwrap() == before);

        let kept = place(&dirs.data, &surrender);
        fs::create_dir_all(&kept).unwrap();
        let address = "127.0.0.2:7631".to_owned();
        let seats = vec![Seat { name: "n2".into(), raft_id: 2, address, links: Vec::new() }];
        surrender.seat = Some((31, seats.clone()));
        note(&dirs.data, &surrender).unwrap();
        settle(&dirs.settings).unwrap();
        let read = |name: &str| fs::read_to_string(kept.join(name)).unwrap();
        assert!(!log.exists() && read("raft.redb") == "votes" && read("birth") == "founded");
        // Simulates a crash before the last step.
        note(&dirs.data, &surrender).unwrap();
        settle(&dirs.settings).unwrap();
        assert_eq!(read("raft.redb"), "votes");
        let after = Settings::load(&dirs.settings).unwrap();
        assert_eq!((after.raft_id, after.seats), (31, seats));
        assert!(dirs.data.join(DATA_KEY).exists() && dirs.tls.join("ca.key").exists());
        assert_eq!(first_start::check(&dirs.data, true).unwrap(), Some(false));
        assert_eq!(noted(&dirs.data).unwrap(), None);
    }
}
