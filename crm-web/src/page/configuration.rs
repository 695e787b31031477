//! The forms that change the configuration: its text, and a new service.

use super::forms::{self, choice};
use super::frame::{Tab, View, Visitor, refusal};
use super::parts::{prose, remedy};
use crate::problem::Problem;
use axum::http::StatusCode;
use axum::response::Response;
use crm_core::access::Role;
use maud::html;
use std::collections::BTreeMap;

/// What a person has typed into a form, by the names of the fields.
pub(super) type Typed = BTreeMap<String, String>;

pub(super) fn status(problem: Option<&Problem>) -> StatusCode {
    problem.map_or(StatusCode::OK, |problem| problem.status)
}

pub(super) async fn page(mut visitor: Visitor) -> View {
    // What is typed into an old text would be refused.
    visitor.app.feed.catch_up().await;
    visitor.snapshot = visitor.app.feed.current().await?;
    Ok(editor(&visitor, &Typed::new(), None))
}

/// Returns the configuration, or the text that a person has made of it.
pub(super) fn editor(visitor: &Visitor, typed: &Typed, problem: Option<&Problem>) -> Response {
    let state = &visitor.snapshot.status.state;
    let text = typed.get("text").cloned().unwrap_or_else(|| crm_core::text::show(&state.cib));
    let version = typed.get("version").cloned().unwrap_or_else(|| state.version.to_string());
    let confirm = typed.get("confirm").map(String::as_str).unwrap_or_default();
    let findings = crm_core::lint::lint(&state.cib);
    let content = html! {
        div.heading {
            div { p.kind { "Version " (version) } h1 { "Configuration" } }
            div.actions { a.button href={ "/revisions/" (state.version) } { "Last change" } a.button href="/history#changes" { "All changes" } }
        }
        @if let Some(problem) = problem { (refusal(&problem.refusal)) }
        @if visitor.caller.role == Role::Admin {
            form method="post" action="/do" {
                (visitor.form_token())
                input type="hidden" name="action" value="apply";
                input type="hidden" name="version" value=(version);
                textarea name="text" rows="26" spellcheck="false" wrap="off" aria-label="The configuration" { (text) }
                div.submit {
                    button.primary name="step" value="preview" { "Show the plan" }
                    label { "Take it back " select name="confirm" {
                        option value="" { "never" }
                        @for time in ["2min", "10min", "1h"] { option value=(time) selected[time == confirm] { "after " (time) ", unless I confirm" } }
                    } }
                    span.muted { "Hidden passwords keep their values." }
                }
            }
        } @else {
            div.card.padded { pre.diff { (text) } }
        }
        @if !findings.is_empty() { section { h2 { "Valid, but unwise" } div.card { ul.rows {
            @for finding in findings.iter().take(30) { li {
                span {
                    strong { (finding.object) } ": " (prose(&finding.text))
                    p.remedy { "Do this: " (remedy(&finding.remedy)) }
                }
                small { (finding.code) }
            } }
        } } } }
    };
    visitor.still(status(problem), Tab::Configuration, "Configuration", &content)
}

pub(super) async fn new_service(visitor: Visitor) -> View {
    visitor.caller.needs(Role::Admin)?;
    Ok(recipe(&visitor, &Typed::new(), None))
}

/// Returns the form for a new service.
pub(super) fn recipe(visitor: &Visitor, typed: &Typed, problem: Option<&Problem>) -> Response {
    let field = |name: &str, label: &str, example: &str, hint: &str| {
        forms::field(typed, name, label, example, hint)
    };
    let pools = forms::pools(visitor);
    let nodes = visitor.overview().nodes.iter().filter(|member| member.kind == "node").take(2);
    let disks = Vec::from_iter(nodes.map(|member| format!("{}:/dev/sdb", member.name))).join(" ");
    let recipes = [
        ("nfs", "NFS share", "Files for other machines"),
        ("postgres", "PostgreSQL", "A database server"),
        ("iscsi", "iSCSI disk", "A disk for another machine"),
        ("haproxy", "Load balancer", "HAProxy with an address"),
        ("vip", "Address", "An address that moves"),
    ];
    let chosen = typed.get("recipe").map_or("nfs", String::as_str);
    let content = html! {
        h1 { "New service" }
        p.lead { "You see what it creates before anything is changed. A virtual machine needs " code { "crm create vm" } "." }
        @if let Some(problem) = problem { (refusal(&problem.refusal)) }
        form.recipe method="post" action="/do" {
            (visitor.form_token())
            input type="hidden" name="action" value="create";
            fieldset.choices {
                legend { "What" }
                @for (word, name, about) in recipes {
                    label.card { input type="radio" name="recipe" value=(word) checked[word == chosen]; span { strong { (name) } small { (about) } } }
                }
            }
            div.card.padded.fields {
                (field("ip", "Address", "192.168.7.200/24", "A free address in the network of the nodes. Clients use it."))
                (field("name", "Name", "", "Optional. Without it, the service is named after its kind."))
                (field("directory", "Directory", "/srv", "It must be empty or missing on all nodes."))
                @if pools.is_empty() {
                    (field("size", "Size", "200G", "Without it, the volume fills the smallest disk."))
                    (field("disks", "Disks", &disks, "One unused disk on each node, with blanks between them. Leave it empty to get proposals."))
                } @else {
                    (field("size", "Size", "200G", "A volume in a pool needs one."))
                    (choice(typed, "pool", "Pool", "the usual one", &pools))
                    (field("disks", "Disks", &disks, "Leave it empty, and the cluster makes them in the pool."))
                }
            }
            div.submit { button.primary name="step" value="preview" { "Show the plan" } }
        }
    };
    visitor.still(status(problem), Tab::Overview, "New service", &content)
}
