//! The small pieces that several views show.

use super::frame::{Visitor, encoded};
use crate::traffic::Resync;
use crm_core::incident::Incident;
use crm_operations::action::Action;
use crm_operations::incident::text::{headline, title};
use crm_operations::overview::{Health, Replica};
use crm_operations::problem::{Code, Problem, Subject};
use crm_operations::time::measured;
use maud::{Markup, html};
use serde_json::Value;

/// Returns a link to a service, a node or a volume.
pub(super) fn link(kind: &str, name: &str) -> Markup {
    html! { a href={ "/" (kind) "/" (encoded(name)) } { (name) } }
}

pub(super) const fn class(health: Health) -> &'static str {
    match health {
        Health::Idle => "idle",
        Health::Good => "good",
        Health::Warning => "warning",
        Health::Critical => "critical",
    }
}

/// Returns a word in the colour of its health, with a sign for those who do not see colours.
pub(super) fn pill(health: Health, text: &str) -> Markup {
    html! { span.pill.(class(health)) { (text) } }
}

/// Returns a message of the command line, with its quoted names and commands set as code.
pub(super) fn prose(text: &str) -> Markup {
    html! {
        @if text.matches('`').count().is_multiple_of(2) {
            @for (index, part) in text.split('`').enumerate() {
                @if index.is_multiple_of(2) { (part) } @else { code { (part) } }
            }
        } @else { (text) }
    }
}

/// Returns a remedy. Many end in a command without quotes, which a remark may follow.
pub(super) fn remedy(text: &str) -> Markup {
    let start =
        if text.starts_with("crm ") { Some(0) } else { text.find(": crm ").map(|at| at + 2) };
    let Some(start) = start.filter(|_| !text.contains('`')) else { return prose(text) };
    let (before, rest) = text.split_at(start);
    let end = [" (", ", ", "; "].iter().filter_map(|mark| rest.find(mark)).min();
    let (command, after) = rest.split_at(end.unwrap_or(rest.len()));
    html! { (before) code { (command) } (after) }
}

/// Formats a size: `1.5 MiB`.
pub(super) fn bytes(count: u64) -> String {
    let unit = (count.checked_ilog2().unwrap_or(0) / 10).min(5);
    let tenths = (u128::from(count) * 10) >> (10 * unit);
    let name = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"][unit as usize];
    if tenths >= 1_000 || tenths.is_multiple_of(10) {
        return format!("{} {name}", tenths / 10);
    }
    format!("{}.{} {name}", tenths / 10, tenths % 10)
}

/// Returns the fields of an action, as a form has them.
pub(super) fn fields(action: &Action) -> Vec<(String, String)> {
    let Ok(Value::Object(all)) = serde_json::to_value(action) else { return Vec::new() };
    let text = |(name, value): (String, Value)| match value {
        Value::Null => None,
        Value::String(text) => Some((name, text)),
        Value::Array(all) => {
            Some((name, all.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(" ")))
        }
        other => Some((name, other.to_string())),
    };
    all.into_iter().filter_map(text).collect()
}

/// Returns the link to the form of an action, or else to its preview; nothing if the visitor's role
/// is too low.
pub(super) fn offer(visitor: &Visitor, label: &str, action: &Action) -> Markup {
    let query =
        url::form_urlencoded::Serializer::new(String::new()).extend_pairs(fields(action)).finish();
    // The title of a new volume has its name, which is not known yet.
    let name = (!matches!(action, Action::CreateVolume(_))).then(|| action.title());
    let path = if super::forms::asks(action) { "/form?" } else { "/do?" };
    html! {
        @if visitor.caller.role >= action.role() {
            a.button href={ (path) (query) } aria-label=[name] { (label) }
        }
    }
}

/// Returns the title of a view, with its state and its actions.
pub(super) fn heading(kind: &str, name: &str, state: &Markup, actions: &Markup) -> Markup {
    html! {
        div.heading {
            div { p.kind { (kind) } h1 { (name) " " (state) } }
            div.actions { (actions) }
        }
    }
}

pub(super) fn copy(volume: &str, replica: &Replica) -> Markup {
    html! { a.copy.(class(replica.health)) href={ "/volumes/" (encoded(volume)) } { (volume) ": " (replica.state) } }
}

pub(super) fn resync(resync: &Resync) -> Markup {
    let total = resync.done_bytes + resync.left_bytes;
    html! {
        div.resync {
            progress value=(resync.done_bytes) max=(total.max(1)) aria-label={ "Resync to " (resync.to) } {}
            span {
                (resync.from) " → " (resync.to) ": " (bytes(resync.left_bytes)) " left"
                @if let Some(ms) = resync.left_bytes.saturating_mul(1_000).checked_div(resync.rate) {
                    ", " (bytes(resync.rate)) "/s, about " (measured(ms))
                }
            }
        }
    }
}

/// Returns what repairs a problem, if the page can do that.
fn repair(visitor: &Visitor, problem: &Problem) -> Markup {
    match (problem.code, problem.subject.clone()) {
        (Code::NodeStandby, Subject::Node(node)) => {
            offer(visitor, "Bring back", &Action::Online { node })
        }
        (Code::ResourceFailed | Code::ResourceCrashing, Subject::Resource(resource)) => {
            offer(visitor, "Clean up", &Action::Cleanup { resource })
        }
        (Code::Unconfirmed, _) => offer(visitor, "Keep the change", &Action::Confirm {}),
        (Code::SplitBrain, Subject::Volume(name)) => {
            html! { a.button href={ "/volumes/" (encoded(&name)) } { "Resolve" } }
        }
        (Code::JobOpen, _) => html! { a.button href="/history#jobs" { "Jobs" } },
        (Code::PoolFilling, _) => html! { a.button href="/storage" { "Storage" } },
        (_, Subject::Resource(id)) => {
            html! { a.button href={ "/services/" (encoded(&id)) } { "Why" } }
        }
        _ => html! {},
    }
}

/// Returns a list of problems; nothing if there is none.
pub(super) fn problems<'a>(visitor: &Visitor, all: impl Iterator<Item = &'a Problem>) -> Markup {
    const SHOWN: usize = 100;
    let all: Vec<&Problem> = all.collect();
    html! {
        @if !all.is_empty() {
            ul.problems aria-label="Problems" {
                @for problem in all.iter().take(SHOWN) {
                    li.(class(problem.severity.into())) {
                        div {
                            strong { (prose(&problem.text)) }
                            @if let Some(since) = problem.since_ms { span.muted { " · since " (visitor.time(since)) } }
                            @if !problem.remedy.is_empty() { p.remedy { (remedy(&problem.remedy)) } }
                        }
                        (repair(visitor, problem))
                    }
                }
                @if all.len() > SHOWN { li.idle { div { (all.len() - SHOWN) " more: see " code { "crm cluster health" } } } }
            }
        }
    }
}

/// Returns incidents as the rows of a list.
pub(super) fn incidents(visitor: &Visitor, all: &[Incident]) -> Markup {
    html! {
        ul.rows {
            @for incident in all {
                @let which = incident.number.map_or_else(|| "last".to_owned(), |number| number.to_string());
                li {
                    time { (visitor.time(incident.began_ms)) }
                    span { a href={ "/incidents/" (which) } { (title(incident)) } ": " (headline(incident, visitor.now_ms())) }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn commands_in_a_remedy_are_code_and_markup_in_it_is_text() {
        for (text, shown) in [
            ("crm node online a (soon)", "<code>crm node online a</code> (soon)"),
            ("on a: crm confirm", "on a: <code>crm confirm</code>"),
            ("remove `<b>` from <i>", "remove <code>&lt;b&gt;</code> from &lt;i&gt;"),
            ("one ` alone", "one ` alone"),
        ] {
            assert_eq!(super::remedy(text).into_string(), shown);
        }
    }

    #[test]
    fn sizes_have_at_most_three_digits_and_a_half() {
        let shown = [0, 1_023, 1_536, 200 << 30, u64::MAX].map(super::bytes);
        assert_eq!(shown, ["0 B", "1023 B", "1.5 KiB", "200 GiB", "16383 PiB"]);
    }
}
