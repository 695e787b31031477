//! The forms for the actions on volumes and snapshots that need more than a click.

use super::acting::typed;
use super::configuration::{Typed, status};
use super::frame::{Tab, View, Visitor, refusal};
use crate::problem::Problem;
use axum::extract::RawQuery;
use axum::response::Response;
use crm_core::access::Role;
use crm_operations::action::Action;
use maud::{Markup, html};

/// Returns whether a form comes before the preview of an action.
pub(super) const fn asks(action: &Action) -> bool {
    matches!(
        action,
        Action::CreateVolume(_)
            | Action::MoveReplica { .. }
            | Action::Snapshot { .. }
            | Action::Clone { .. }
    )
}

fn value<'a>(typed: &'a Typed, name: &str) -> &'a str {
    typed.get(name).map(String::as_str).unwrap_or_default()
}

/// Returns a line of text to fill in.
pub(super) fn field(typed: &Typed, name: &str, label: &str, example: &str, hint: &str) -> Markup {
    let required = matches!(
        (value(typed, "action"), name),
        (_, "ip") | ("create-volume", "name" | "size") | ("clone", "name")
    );
    html! { label.field.(name) {
        span { (label) }
        input name=(name) value=(value(typed, name)) placeholder=(example) required[required] autocomplete="off" spellcheck="false";
        small { (hint) }
    } }
}

/// Returns a choice among names. `none` says what happens without one.
pub(super) fn choice(typed: &Typed, name: &str, label: &str, none: &str, all: &[&str]) -> Markup {
    html! { label.field.(name) {
        span { (label) }
        select name=(name) {
            option value="" { (none) }
            @for one in all { option selected[*one == value(typed, name)] { (one) } }
        }
    } }
}

/// Returns the names of the pools.
pub(super) fn pools(visitor: &Visitor) -> Vec<&str> {
    visitor.snapshot.status.state.cib.pools.iter().map(|pool| pool.name.as_str()).collect()
}

pub(super) async fn page(visitor: Visitor, RawQuery(query): RawQuery) -> View {
    visitor.caller.needs(Role::Admin)?;
    let typed = typed(query.unwrap_or_default().as_bytes());
    let unknown = || Problem::missing("form", value(&typed, "action"));
    Ok(filled(&visitor, &typed, None).ok_or_else(unknown)?)
}

/// Returns the form of an action with what was typed; `None` if it has none for this visitor.
pub(super) fn filled(
    visitor: &Visitor,
    typed: &Typed,
    problem: Option<&Problem>,
) -> Option<Response> {
    let [volume, snapshot, from] = ["volume", "snapshot", "from"].map(|name| value(typed, name));
    let (pools, overview) = (pools(visitor), visitor.overview());
    let (title, lead, inputs) = match value(typed, "action") {
        _ if visitor.caller.role < Role::Admin => return None,
        "create-volume" => (
            "New volume".to_owned(),
            "The cluster chooses the nodes by their room and their failure domains.",
            html! {
                (field(typed, "name", "Name", "data", "Its device is /dev/crm/by-name/NAME."))
                (field(typed, "size", "Size", "200G", "It can grow later."))
                (field(typed, "replicas", "Replicas", "2", "Optional. Each one is on another node."))
                (choice(typed, "pool", "Pool", "the usual one", &pools))
            },
        ),
        "move-replica" => {
            let nodes = overview.nodes.iter().filter(|member| member.kind == "node");
            let names = nodes.map(|member| member.name.as_str());
            let free = Vec::from_iter(names.filter(|n| overview.replica(volume, n).is_none()));
            (
                format!("Move {volume} off {from}"),
                "A good replica leaves only when the new one has all data.",
                html! {
                    (choice(typed, "to", "To", "the node with the most room", &free))
                    (choice(typed, "pool", "Pool", "the same one", &pools))
                },
            )
        }
        "snapshot" => (
            format!("Take a snapshot of {volume}"),
            "It is equal on all replicas that are up to date.",
            html! {
                (field(typed, "name", "Name", "before-upgrade", "Optional. Without it, the snapshot is named after the time."))
                (field(typed, "keep", "Delete it after", "12h", "Optional. Without it, the snapshot stays."))
            },
        ),
        "clone" => (
            format!("Clone {snapshot}"),
            "The new volume starts with the data of the snapshot, on the nodes that have a copy.",
            field(
                typed,
                "name",
                "Name of the new volume",
                "copy",
                "Its device is /dev/crm/by-name/NAME.",
            ),
        ),
        _ => return None,
    };
    let given = ["action", "volume", "snapshot", "from"].map(|name| (name, value(typed, name)));
    let content = html! {
        h1 { (title) }
        p.lead { (lead) }
        @if let Some(problem) = problem { (refusal(&problem.refusal)) }
        form method="post" action="/do" {
            (visitor.form_token())
            @for (name, text) in given { input type="hidden" name=(name) value=(text); }
            div.card.padded.fields { (inputs) }
            div.submit { button.primary name="step" value="preview" { "Show the plan" } }
        }
    };
    Some(visitor.still(status(problem), Tab::Storage, &title, &content))
}
