//! The HTTP API. One table makes its routes and its `OpenAPI` document.

mod document;
mod reads;
mod stream;

use crate::actions::{self, Done};
use crate::app::Shared;
use crate::guard::{self, BODY_MAX, Caller};
use crate::problem::Problem;
use axum::extract::{FromRequestParts, RawPathParams, Request, State};
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get, post};
use axum::{Json, Router};
use crm_core::access::Role;
use crm_core::refusal::Code;
use crm_operations::action::{Action, NewService, NewVolume};
use reads::Read;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Deserialize;
use serde_json::{Map, Value};
use std::collections::BTreeMap;

pub(crate) const BASE: &str = "/api/v1";

type Shape = fn(&mut SchemaGenerator) -> Schema;

/// What a route does.
#[derive(Clone, Copy)]
enum Kind {
    /// A GET that returns JSON.
    Read(Read),
    /// A GET that returns server-sent events.
    Stream,
    /// A POST. Its parameters and its body are the fields of the [`Action`] with this name.
    Act(&'static str, Role, Option<Shape>),
}

/// The path, what it does, and that in words.
type Route = (&'static str, Kind, &'static str);

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[expect(dead_code, reason = "it only describes a body")]
struct Move {
    /// Where to. Default: any other node.
    node: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[expect(dead_code, reason = "it only describes a body")]
struct Resolve {
    /// The node whose changes are lost.
    discard: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[expect(dead_code, reason = "it only describes a body")]
struct Apply {
    /// The whole configuration, as crm text or YAML.
    text: String,
    /// Take the change back after this time, such as `5min`, unless it is confirmed.
    confirm: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[expect(dead_code, reason = "it only describes a body")]
struct Silence {
    /// How long, such as `2h`. `0` ends a silence.
    time: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[expect(dead_code, reason = "it only describes a body")]
struct MoveReplica {
    /// The node that the replica leaves.
    from: String,
    /// Its new node. Default: the cluster chooses.
    to: Option<String>,
    /// The pool there. Default: the one that the volume is in.
    pool: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[expect(dead_code, reason = "it only describes a body")]
struct NewSnapshot {
    /// Its name. Default: `snap-` and the time in UTC.
    name: Option<String>,
    /// Delete it after this time, such as `12h`.
    keep: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[expect(dead_code, reason = "it only describes a body")]
struct NewClone {
    /// The name of the new volume.
    name: String,
}

const fn shape<T: JsonSchema>() -> Shape {
    SchemaGenerator::subschema_for::<T>
}

const ROUTES: &[Route] = {
    use Kind::{Act, Read as Get};
    use Role::{Admin, Operator};
    &[
        ("/status", Get(Read::Status), "The whole cluster at one look"),
        ("/problems", Get(Read::Problems), "The problems, the worst first"),
        ("/nodes", Get(Read::Nodes), "The nodes and witnesses"),
        ("/nodes/{node}", Get(Read::Node), "One of them, with what depends on it"),
        ("/resources", Get(Read::Resources), "The top-level resources"),
        ("/resources/{resource}", Get(Read::Resource), "The one that contains a resource"),
        (
            "/resources/{resource}/why",
            Get(Read::Why),
            "Why it is where it is, as `crm why -o json`",
        ),
        ("/volumes", Get(Read::Volumes), "The volumes"),
        ("/volumes/{volume}", Get(Read::Volume), "One of them, with its resyncs and its last hour"),
        ("/volumes/{volume}/why", Get(Read::Whereabouts), "Why each node has a replica or not"),
        ("/volumes/{volume}/snapshots", Get(Read::Snapshots), "Its snapshots, the oldest first"),
        ("/pools", Get(Read::Pools), "The pools, the worst first"),
        ("/pools/{pool}", Get(Read::Pool), "One of them"),
        ("/snapshots", Get(Read::Snapshots), "The snapshots by volume, the oldest first"),
        ("/snapshots/{snapshot}", Get(Read::Snapshot), "One of them, by `VOLUME@NAME`"),
        ("/fencing", Get(Read::Fencing), "The past fencings, the newest first"),
        ("/configuration", Get(Read::Configuration), "The configuration. The ETag is its version"),
        ("/revisions", Get(Read::Revisions), "The last 20 changes of the configuration"),
        ("/incidents", Get(Read::Incidents), "The incidents, the newest first"),
        ("/timeline", Get(Read::Timeline), "Up to 2,000 events of this member's timeline"),
        (
            "/events",
            Kind::Stream,
            "`status` after each change, and each new `event` of the timeline",
        ),
        ("/jobs", Get(Read::Jobs), "The jobs, the newest first"),
        ("/jobs/{job}", Get(Read::Job), "One of them"),
        ("/nodes/{node}/standby", Act("standby", Operator, None), "Drain a node"),
        ("/nodes/{node}/online", Act("online", Operator, None), "Let a node run services again"),
        (
            "/resources/{resource}/move",
            Act("move", Operator, Some(shape::<Move>())),
            "Move a resource",
        ),
        ("/resources/{resource}/start", Act("start", Operator, None), "Start a resource"),
        ("/resources/{resource}/stop", Act("stop", Operator, None), "Stop a resource"),
        ("/resources/{resource}/restart", Act("restart", Operator, None), "Restart a resource"),
        ("/resources/{resource}/cleanup", Act("cleanup", Operator, None), "Forget its failures"),
        ("/services", Act("create", Admin, Some(shape::<NewService>())), "Create a service"),
        ("/nodes/{node}/evacuate", Act("evacuate", Admin, None), "Move all replicas off a node"),
        (
            "/volumes",
            Act("create-volume", Admin, Some(shape::<NewVolume>())),
            "Create a volume in a pool",
        ),
        (
            "/volumes/{volume}/move",
            Act("move-replica", Admin, Some(shape::<MoveReplica>())),
            "Move a replica to another node",
        ),
        (
            "/volumes/{volume}/snapshots",
            Act("snapshot", Admin, Some(shape::<NewSnapshot>())),
            "Take a snapshot",
        ),
        ("/snapshots/{snapshot}/delete", Act("delete-snapshot", Admin, None), "Delete a snapshot"),
        (
            "/snapshots/{snapshot}/rollback",
            Act("rollback", Admin, None),
            "Give its volume the data of a snapshot. The services on it restart",
        ),
        (
            "/snapshots/{snapshot}/clone",
            Act("clone", Admin, Some(shape::<NewClone>())),
            "Make a new volume with the data of a snapshot",
        ),
        ("/volumes/{volume}/verify", Act("verify", Admin, None), "Compare the replicas"),
        (
            "/volumes/{volume}/resolve",
            Act("resolve", Admin, Some(shape::<Resolve>())),
            "End a split brain",
        ),
        (
            "/configuration",
            Act("apply", Admin, Some(shape::<Apply>())),
            "Replace the configuration",
        ),
        ("/configuration/confirm", Act("confirm", Admin, None), "Keep the change that is on trial"),
        ("/revisions/{version}/undo", Act("undo", Admin, None), "Take one change back"),
        ("/jobs/{job}/cancel", Act("cancel", Admin, None), "Cancel a job"),
        ("/alerts/{channel}/test", Act("test", Operator, None), "Send a test message"),
        (
            "/silence",
            Act("silence", Operator, Some(shape::<Silence>())),
            "Tell no new problem for a time",
        ),
        ("/tokens/{token}/revoke", Act("revoke", Admin, None), "Revoke a token"),
    ]
};

pub(crate) fn routes() -> Router<Shared> {
    let mut router = Router::new()
        .route(&format!("{BASE}/openapi.json"), get(async || Json(document::openapi())));
    for (path, kind, _) in ROUTES.iter().copied() {
        let handler = match kind {
            Kind::Read(read) => {
                get(move |State(app), _: Caller, Inputs(inputs)| reads::answer(app, read, inputs))
            }
            Kind::Stream => get(stream::follow),
            Kind::Act(name, role, _) => {
                post(move |State(app), caller, request| act(app, (name, role), caller, request))
            }
        };
        router = router.route(&format!("{BASE}{path}"), handler);
    }
    let unknown = async || {
        Problem::new(Code::NotFound, "the API has no such path").remedy("see /api/v1/openapi.json")
    };
    router.route("/api/{*rest}", any(unknown))
}

/// The parameters in the path and in the query.
struct Inputs(BTreeMap<String, String>);

impl<S: Send + Sync> FromRequestParts<S> for Inputs {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        let path = RawPathParams::from_request_parts(parts, state).await;
        let path = path.map_err(|error| Problem::new(Code::Invalid, error.body_text()))?;
        let query = url::form_urlencoded::parse(parts.uri.query().unwrap_or_default().as_bytes());
        let mut all: BTreeMap<String, String> = query.into_owned().collect();
        all.extend(path.iter().map(|(name, value)| (name.to_owned(), value.to_owned())));
        Ok(Self(all))
    }
}

/// Makes an action from fields that are all text, and from those of a body.
pub(crate) fn action(
    texts: BTreeMap<String, String>,
    mut fields: Map<String, Value>,
) -> Result<Action, Problem> {
    for (name, text) in texts {
        let number = text
            .parse::<u64>()
            .ok()
            .filter(|_| matches!(name.as_str(), "version" | "job" | "replicas"));
        if fields.insert(name.clone(), number.map_or_else(|| text.into(), Value::from)).is_some() {
            return Err(Problem::new(Code::Invalid, format!("the body may not have `{name}`")));
        }
    }
    serde_json::from_value(fields.into())
        .map_err(|error| Problem::new(Code::Invalid, error.to_string()))
}

async fn act(
    app: Shared,
    (name, role): (&str, Role),
    caller: Caller,
    request: Request,
) -> Result<Response, Problem> {
    caller.needs(role)?;
    let (mut parts, body) = request.into_parts();
    let Inputs(mut texts) = Inputs::from_request_parts(&mut parts, &()).await?;
    let dry_run = match texts.remove("dry_run").as_deref() {
        None | Some("false") => false,
        Some("true" | "") => true,
        Some(_) => return Err(Problem::new(Code::Invalid, "`dry_run` is `true` or `false`")),
    };
    texts.insert("action".to_owned(), name.to_owned());
    let body = guard::read(body, BODY_MAX[usize::from(name != "apply")]).await?;
    if name == "apply" {
        let none = || {
            Problem::with_status(
                StatusCode::PRECONDITION_REQUIRED,
                "send the ETag of the configuration as `If-Match`",
            )
        };
        let tag = parts
            .headers
            .get(header::IF_MATCH)
            .and_then(|value| value.to_str().ok())
            .ok_or_else(none)?;
        texts.insert("version".to_owned(), tag.trim_matches('"').to_owned());
    }
    let wrong = |error| Problem::new(Code::Invalid, format!("the body is no JSON object: {error}"));
    let fields =
        if body.is_empty() { Map::new() } else { serde_json::from_slice(&body).map_err(wrong)? };
    let action = action(texts, fields)?;
    if dry_run {
        return Ok(Json(actions::preview(&app, &action, &caller).await?).into_response());
    }
    Ok(match actions::execute(&app, &action, &caller).await? {
        done @ Done { job: Some(id), .. } => {
            (StatusCode::ACCEPTED, [(header::LOCATION, format!("{BASE}/jobs/{id}"))], Json(done))
                .into_response()
        }
        done @ Done { finished: false, .. } => (StatusCode::ACCEPTED, Json(done)).into_response(),
        done => Json(done).into_response(),
    })
}
