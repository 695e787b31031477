//! The routes that only read.

use crate::app::Shared;
use crate::crmd;
use crate::feed::Snapshot;
use crate::problem::Problem;
use crate::traffic::{Resync, Sample};
use axum::Json;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use crm_core::incident::Incident;
use crm_core::refusal::Code;
use crm_core::report::Event;
use crm_operations::explain::{self, Dependence, Whereabouts};
use crm_operations::overview::{JobState, Member, Overview, Pool, Service, Volume};
use crm_operations::storage::view::{self, SnapshotView};
use crm_proto::local::Cursor;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// How many revisions are listed.
const REVISIONS: usize = 20;

/// What can be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Read {
    Status,
    Problems,
    Nodes,
    Node,
    Resources,
    Resource,
    Why,
    Volumes,
    Volume,
    Whereabouts,
    Pools,
    Pool,
    Snapshots,
    Snapshot,
    Fencing,
    Configuration,
    Revisions,
    Incidents,
    Timeline,
    Jobs,
    Job,
}

#[derive(Serialize, JsonSchema)]
struct NodeDetails {
    #[serde(flatten)]
    member: Member,
    /// Null without a quorum.
    dependence: Option<Dependence>,
}

#[derive(Serialize, JsonSchema)]
struct VolumeDetails {
    #[serde(flatten)]
    volume: Volume,
    resyncs: Vec<Resync>,
    /// The oldest first.
    traffic: Vec<Sample>,
}

#[derive(Serialize, JsonSchema)]
struct Fencing {
    /// The node.
    target: String,
    /// When it ended, in milliseconds since the epoch.
    ended_ms: u64,
    /// It has succeeded.
    confirmed: bool,
    /// What was done, and why.
    text: String,
}

#[derive(Serialize, JsonSchema)]
struct Configuration {
    version: u64,
    /// As crm text. Passwords are hidden, and keep their values if they are sent back so.
    text: String,
}

#[derive(Serialize, JsonSchema)]
struct Revision {
    version: u64,
    author: String,
    message: String,
    /// In milliseconds since the epoch.
    when_ms: u64,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct ToldEvent {
    #[serde(flatten)]
    event: Event,
    /// It in words.
    text: Option<String>,
}

impl From<Event> for ToldEvent {
    fn from(event: Event) -> Self {
        Self { text: crm_operations::timeline::told(&event), event }
    }
}

impl Read {
    /// Returns the schema of the reply.
    pub(super) fn shape(self, schemas: &mut SchemaGenerator) -> Schema {
        match self {
            Self::Status => schemas.subschema_for::<Overview>(),
            Self::Problems => schemas.subschema_for::<Vec<crm_operations::problem::Problem>>(),
            Self::Nodes => schemas.subschema_for::<Vec<Member>>(),
            Self::Node => schemas.subschema_for::<NodeDetails>(),
            Self::Resources => schemas.subschema_for::<Vec<Service>>(),
            Self::Resource => schemas.subschema_for::<Service>(),
            Self::Why => schemas.subschema_for::<Map<String, Value>>(),
            Self::Volumes => schemas.subschema_for::<Vec<Volume>>(),
            Self::Volume => schemas.subschema_for::<VolumeDetails>(),
            Self::Whereabouts => schemas.subschema_for::<Whereabouts>(),
            Self::Pools => schemas.subschema_for::<Vec<Pool>>(),
            Self::Pool => schemas.subschema_for::<Pool>(),
            Self::Snapshots => schemas.subschema_for::<Vec<SnapshotView>>(),
            Self::Snapshot => schemas.subschema_for::<SnapshotView>(),
            Self::Fencing => schemas.subschema_for::<Vec<Fencing>>(),
            Self::Configuration => schemas.subschema_for::<Configuration>(),
            Self::Revisions => schemas.subschema_for::<Vec<Revision>>(),
            Self::Incidents => schemas.subschema_for::<Vec<Incident>>(),
            Self::Timeline => schemas.subschema_for::<Vec<ToldEvent>>(),
            Self::Jobs => schemas.subschema_for::<Vec<JobState>>(),
            Self::Job => schemas.subschema_for::<JobState>(),
        }
    }
}

fn json(value: impl Serialize) -> Response {
    Json(value).into_response()
}

pub(super) async fn answer(
    app: Shared,
    read: Read,
    inputs: BTreeMap<String, String>,
) -> Result<Response, Problem> {
    // A change starts from what these return, and is refused if that was old.
    if matches!(read, Read::Configuration | Read::Revisions) {
        app.feed.catch_up().await;
    }
    let snapshot = app.feed.current().await?;
    let (status, overview) = (&snapshot.status, snapshot.overview());
    let input = |name: &str| inputs.get(name).map(String::as_str).unwrap_or_default();
    Ok(match read {
        Read::Status => json(overview),
        Read::Problems => json(&overview.problems),
        Read::Nodes => json(&overview.nodes),
        Read::Node => {
            let member = overview.member(input("node"))?.clone();
            json(NodeDetails { dependence: explain::dependence(status, &member.name), member })
        }
        Read::Resources => json(&overview.services),
        Read::Resource => json(overview.service(input("resource"))?),
        Read::Why => json(explain::why(status, input("resource"))?),
        Read::Volumes => json(&overview.volumes),
        Read::Volume => {
            let (volume, known) = (overview.volume(input("volume"))?.clone(), app.traffic.known());
            let traffic = known.history.get(&volume.name).into_iter().flatten().copied().collect();
            json(VolumeDetails { resyncs: known.resyncs(&volume.name), traffic, volume })
        }
        Read::Whereabouts => json(explain::volume(status, input("volume"))?),
        Read::Pools => json(&overview.pools),
        Read::Pool => json(overview.pool(input("pool"))?),
        Read::Snapshots => json(snapshots(&snapshot, inputs.get("volume"))?),
        Read::Snapshot => {
            let key = input("snapshot");
            let found = view::snapshots(status).into_iter().find(|one| one.snapshot == key);
            json(found.ok_or_else(|| Problem::missing("snapshot", key))?)
        }
        Read::Fencing => json(fencings(&snapshot)),
        Read::Configuration => {
            let (version, text) = (status.state.version, crm_core::text::show(&status.state.cib));
            ([(header::ETAG, format!("\"{version}\""))], Json(Configuration { version, text }))
                .into_response()
        }
        Read::Revisions => {
            let all = crmd::revisions(status.state.version, REVISIONS).await?.into_iter();
            json(Vec::from_iter(all.map(|r| Revision {
                version: r.version,
                author: r.author,
                message: r.message,
                when_ms: r.when_ms,
            })))
        }
        Read::Incidents => json(crmd::incidents().await?),
        Read::Timeline => {
            let after = inputs.get("after").map(|id| id.parse().map(Cursor::After)).transpose();
            let after =
                after.map_err(|_| Problem::new(Code::Invalid, "`after` is the id of an event"))?;
            let (events, _) = crmd::events(after.unwrap_or(Cursor::Last(200))).await?;
            json(Vec::from_iter(events.into_iter().map(ToldEvent::from)))
        }
        Read::Jobs => json(Vec::from_iter(
            status.state.jobs.all.iter().rev().map(|job| JobState::from(&**job)),
        )),
        Read::Job => {
            let job = status.state.jobs.all.iter().find(|job| job.id.to_string() == input("job"));
            json(JobState::from(&**job.ok_or_else(|| Problem::missing("job", input("job")))?))
        }
    })
}

/// Returns all snapshots, or those of a volume. A volume that was deleted may still have some.
fn snapshots(snapshot: &Snapshot, volume: Option<&String>) -> Result<Vec<SnapshotView>, Problem> {
    let mut all = view::snapshots(&snapshot.status);
    all.retain(|one| volume.is_none_or(|name| *name == one.volume));
    if let Some(name) = volume.filter(|_| all.is_empty()) {
        snapshot.overview().volume(name)?;
    }
    Ok(all)
}

fn fencings(snapshot: &Snapshot) -> Vec<Fencing> {
    let records = snapshot.status.state.fencing.history.records().rev();
    let fencing = |r: &crm_core::fencing::Record| Fencing {
        target: r.target.clone(),
        ended_ms: r.ended_ms,
        confirmed: r.evidence().is_some(),
        text: r.sentence(),
    };
    records.map(fencing).collect()
}
