//! Writes the `OpenAPI` document from the table of routes.

use super::reads::Read;
use super::{BASE, Kind, ROUTES};
use crate::actions::Done;
use crm_core::access::Role;
use crm_core::refusal::Refusal;
use crm_operations::action::Preview;
use schemars::SchemaGenerator;
use schemars::generate::SchemaSettings;
use serde_json::{Value, json};

fn content(schema: impl serde::Serialize) -> Value {
    json!({ "application/json": { "schema": schema } })
}

fn parameter(name: &str, place: &str, kind: &str, about: &str) -> Value {
    let schema = if kind == "integer" {
        json!({ "type": kind, "minimum": 0 })
    } else {
        json!({ "type": kind })
    };
    let required = place == "path" || name == "If-Match";
    json!({ "name": name, "in": place, "required": required, "description": about, "schema": schema })
}

fn operation(path: &str, kind: Kind, schemas: &mut SchemaGenerator) -> Value {
    let names = path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    let in_path = |name| {
        parameter(
            name,
            "path",
            if matches!(name, "job" | "version") { "integer" } else { "string" },
            "",
        )
    };
    let mut parameters: Vec<Value> = names.map(in_path).collect();
    let refusal = json!({ "description": "A refusal", "content": content(schemas.subschema_for::<Refusal>()) });
    let mut operation = json!({ "responses": { "default": refusal } });
    let (role, reply) = match kind {
        Kind::Read(read) => {
            let about = "The id of the last known event. Default: the last 200 events.";
            parameters.extend(
                (read == Read::Timeline).then(|| parameter("after", "query", "integer", about)),
            );
            (Role::ReadOnly, content(read.shape(schemas)))
        }
        Kind::Stream => {
            parameters.push(parameter("Last-Event-ID", "header", "string", "Where to resume."));
            (Role::ReadOnly, json!({ "text/event-stream": { "schema": { "type": "string" } } }))
        }
        Kind::Act(name, role, body) => {
            parameters.push(parameter("dry_run", "query", "boolean", "Only return the preview."));
            let about = "The ETag of the configuration that the text was made from.";
            parameters.extend(
                (name == "apply").then(|| parameter("If-Match", "header", "string", about)),
            );
            if let Some(body) = body {
                let required = !matches!(name, "move" | "snapshot");
                operation["requestBody"] =
                    json!({ "required": required, "content": content(body(schemas)) });
            }
            let (done, preview) =
                (schemas.subschema_for::<Done>(), schemas.subschema_for::<Preview>());
            let about = "The work goes on. `Location` names its job, if it has one.";
            operation["responses"]["202"] =
                json!({ "description": about, "content": content(&done) });
            (role, content(json!({ "anyOf": [done, preview] })))
        }
    };
    operation["responses"]["200"] = json!({ "description": "Done", "content": reply });
    operation["parameters"] = parameters.into();
    operation["x-role"] = json!(role);
    operation
}

pub(super) fn openapi() -> Value {
    let settings =
        SchemaSettings::draft2020_12().with(|s| s.definitions_path = "/components/schemas".into());
    let (mut schemas, mut paths) = (settings.into_generator(), json!({}));
    for (path, kind, summary) in ROUTES.iter().copied() {
        let method = if matches!(kind, Kind::Act(..)) { "post" } else { "get" };
        let mut operation = operation(path, kind, &mut schemas);
        operation["summary"] = summary.into();
        operation["operationId"] =
            format!("{method}{}", path.replace(['{', '}'], "").replace('/', "_")).into();
        paths[path][method] = operation;
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "crm",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "`x-role` is the lowest role that may use an operation. Later versions may add fields and values.",
        },
        "servers": [{ "url": BASE }],
        "security": [{ "token": [] }],
        "paths": paths,
        "components": {
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
            "schemas": schemas.take_definitions(true),
        },
    })
}
