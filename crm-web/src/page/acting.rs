//! Shows the preview of an action, and carries it out when a person agrees.

use super::configuration::{Typed, editor, recipe};
use super::forms;
use super::frame::{Tab, View, Visitor, refusal};
use super::history::difference;
use super::parts::{fields, pill, prose};
use crate::guard::{self, BODY_MAX};
use crate::problem::Problem;
use crate::{actions, api};
use axum::body::Body;
use axum::extract::RawQuery;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Redirect, Response};
use crm_core::access::Role;
use crm_core::refusal::Code;
use crm_operations::action::{Action, Preview};
use crm_operations::overview::Health;
use crm_operations::time::measured;
use maud::{Markup, html};
use serde_json::Map;

/// Reads the fields of a form. An empty one counts as left out.
pub(super) fn typed(form: &[u8]) -> Typed {
    let clean = |(name, value): (String, String)| {
        let value =
            if name == "text" { value.replace("\r\n", "\n") } else { value.trim().to_owned() };
        (!value.is_empty()).then_some((name, value))
    };
    url::form_urlencoded::parse(form).into_owned().filter_map(clean).collect()
}

/// Reads a form that was posted, and checks that it is from one of our pages.
pub(super) async fn posted(visitor: &Visitor, body: Body) -> Result<Typed, Problem> {
    let most = BODY_MAX[usize::from(visitor.caller.role < Role::Admin)];
    let mut typed = typed(&guard::read(body, most).await?);
    if typed.remove("form") != Some(visitor.caller.form_token()) {
        return Err(Problem::new(Code::Forbidden, "this form is from an earlier login")
            .remedy("load the page again"));
    }
    Ok(typed)
}

fn action(mut typed: Typed) -> Result<Action, Problem> {
    let mut lists = Map::new();
    if let Some(disks) = typed.remove("disks") {
        lists.insert(
            "disks".to_owned(),
            disks.split([' ', ',']).filter(|disk| !disk.is_empty()).collect(),
        );
    }
    api::action(typed, lists)
}

/// A link leads here, so it only shows.
pub(super) async fn ask(visitor: Visitor, RawQuery(query): RawQuery) -> Response {
    let typed = typed(query.unwrap_or_default().as_bytes());
    show(&visitor, &typed).await.unwrap_or_else(|problem| refused(&visitor, &typed, Some(&problem)))
}

pub(super) async fn submit(visitor: Visitor, body: Body) -> View {
    let mut typed = posted(&visitor, body).await?;
    let (step, victim) = (typed.remove("step"), typed.remove("victim"));
    let result = match step.as_deref() {
        Some("run") => run(&visitor, &typed, victim.as_deref()).await,
        Some("edit") => Ok(refused(&visitor, &typed, None)),
        _ => show(&visitor, &typed).await,
    };
    Ok(result.unwrap_or_else(|problem| refused(&visitor, &typed, Some(&problem))))
}

/// Returns the form that was filled in, with what was typed, or else just the problem.
fn refused(visitor: &Visitor, typed: &Typed, problem: Option<&Problem>) -> Response {
    if let Some(form) = forms::filled(visitor, typed, problem) {
        return form;
    }
    match (typed.get("action").map(String::as_str), problem) {
        (Some("apply"), _) => editor(visitor, typed, problem),
        (Some("create"), _) if visitor.caller.role == Role::Admin => {
            recipe(visitor, typed, problem)
        }
        (_, None) => Redirect::to("/").into_response(),
        (_, Some(problem)) => {
            let content = html! {
                h1 { "That is not possible" }
                (refusal(&problem.refusal))
                div.submit { a.button href="/" { "To the overview" } }
            };
            visitor.still(problem.status, Tab::Overview, "Not possible", &content)
        }
    }
}

/// Returns the steps of a preview. For a new service, the words come before the configuration.
fn plan(action: &Action, steps: &[String]) -> Markup {
    let (text, steps): (Vec<&str>, Vec<&str>) =
        steps.iter().map(String::as_str).partition(|line| match action {
            Action::Create(_) => line.starts_with('+'),
            _ => action.has_dry_run(),
        });
    let plain = |step: &str| {
        let step = step.trim_start_matches([' ', '*']);
        step.replace("( ", "(").replace(" )", ")").replace("->", "→")
    };
    html! {
        @if !steps.is_empty() || text.is_empty() { section { h2 { "What happens" } div.card.padded {
            @if steps.is_empty() { p.muted { "Nothing starts, stops or moves." } }
            @else { ul.steps { @for step in steps.iter().filter(|step| **step != "the cluster would:") { li { (plain(step)) } } } }
        } } }
        @if !text.is_empty() { section { h2 { "What changes" } div.card.padded { (difference(text.iter().copied())) } } }
    }
}

const fn tab(action: &Action) -> Tab {
    match action {
        Action::Apply { .. } | Action::Undo { .. } => Tab::Configuration,
        Action::Test { .. } | Action::Silence { .. } | Action::Revoke { .. } => Tab::Settings,
        Action::CreateVolume(_)
        | Action::MoveReplica { .. }
        | Action::Snapshot { .. }
        | Action::DeleteSnapshot { .. }
        | Action::Rollback { .. }
        | Action::Clone { .. } => Tab::Storage,
        _ => Tab::Overview,
    }
}

/// Returns the path and the label of the link that leads away from an action.
const fn home(action: &Action) -> (&'static str, &'static str) {
    match tab(action) {
        Tab::Storage => ("/storage", "To the storage"),
        _ => ("/", "To the overview"),
    }
}

async fn show(visitor: &Visitor, typed: &Typed) -> Result<Response, Problem> {
    let action = action(typed.clone())?;
    let Preview { command, steps, mut downtime_ms, warnings } =
        actions::preview(&visitor.app, &action, &visitor.caller).await?;
    // Clients do not use the resource that manages a volume, so the service on it says enough.
    let serves = |id: &String| visitor.overview().service(id).is_ok_and(|found| !found.auxiliary);
    if downtime_ms.keys().any(serves) {
        downtime_ms.retain(|id, _| serves(id));
    }
    let has_form =
        matches!(action, Action::Apply { .. } | Action::Create(_)) || forms::asks(&action);
    let harms = action.victim().is_some()
        || matches!(action, Action::Rollback { .. })
        || downtime_ms.values().any(Option::is_none);
    let content = html! {
        p.kind { "Preview · nothing has changed yet" }
        h1 { (action.title()) }
        @for warning in &warnings { div.notice.warning { pre.why { (prose(warning)) } } }
        @for (id, ms) in &downtime_ms { @match ms {
            Some(ms) => p.notice.downtime.warning { strong { (id) } " is down for about " strong { (measured(*ms.max(&100))) } "." },
            None => p.notice.downtime.critical { strong { (id) } " stops, and stays stopped." },
        } }
        (plan(&action, &steps))
        section { h2 { "The command" } pre.command { (command) } }
        form.submit method="post" action="/do" {
            (visitor.form_token())
            @for (name, value) in fields(&action) { input type="hidden" name=(name) value=(value); }
            @if let Some(victim) = action.victim() {
                label.field.victim { span { "This cannot be undone. Type " code { (victim) } " to go on." } input name="victim" required autocomplete="off"; }
            }
            button #run .primary[!harms].danger[harms] name="step" value="run" { (action.title()) }
            @if has_form { button name="step" value="edit" { "Back" } } @else { a.button href=(home(&action).0) { "Leave it" } }
        }
    };
    Ok(visitor.still(StatusCode::OK, tab(&action), &action.title(), &content))
}

async fn run(visitor: &Visitor, typed: &Typed, victim: Option<&str>) -> Result<Response, Problem> {
    let action = action(typed.clone())?;
    if let Some(name) = action.victim().filter(|name| Some(*name) != victim) {
        return Err(Problem::new(
            Code::Invalid,
            format!("nothing was changed, because you have not typed `{name}`"),
        ));
    }
    let done = actions::execute(&visitor.app, &action, &visitor.caller).await?;
    if let Some(job) = done.job {
        return Ok(Redirect::to(&format!("/jobs/{job}")).into_response());
    }
    let (path, label) = home(&action);
    let content = html! {
        h1 { (action.title()) " " @if done.finished { (pill(Health::Good, "done")) } @else { (pill(Health::Idle, "still running")) } }
        pre.command { (done.command) }
        @if !done.output.is_empty() { div.card.padded { (difference(done.output.lines())) } }
        div.submit { a.button.primary href=(path) { (label) } }
    };
    Ok(visitor.still(StatusCode::OK, tab(&action), &action.title(), &content))
}
