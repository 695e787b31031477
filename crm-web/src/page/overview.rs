//! The first view: whether all is well, and what runs where.

use super::chart::Chart;
use super::frame::{Tab, View, Visitor};
use super::parts::{self, bytes, class, link, offer, pill};
use crate::crmd;
use axum::extract::RawQuery;
use crm_core::access::Role;
use crm_operations::action::Action;
use crm_operations::overview::{Health, Member, Service, Volume};
use crm_operations::problem::{Code, Problem, Subject};
use maud::{Markup, html};

/// Without `?all`, the view has this many services, and this many volumes. The worst come first.
const SHOWN: (usize, usize) = (40, 12);
/// It has this many problems.
const PROBLEMS: usize = 5;
/// With more nodes than this, the services are a list and no longer a grid.
const COLUMNS_MAX: usize = 5;

pub(super) async fn page(visitor: Visitor, RawQuery(query): RawQuery) -> View {
    let (overview, incidents) = (visitor.overview(), crmd::incidents().await?);
    let whole = query.as_deref() == Some("all");
    let most = if whole { (usize::MAX, usize::MAX) } else { SHOWN };
    let content = html! {
        section.verdict.(class(overview.health)) {
            span.sign aria-hidden="true" {}
            div {
                h1 { (overview.verdict) }
                p {
                    (overview.safety().unwrap_or_default())
                    @if !visitor.snapshot.status.state.cib.fencing_enabled() { " Fencing is off." }
                    @if visitor.snapshot.status.state.alerts.channels.is_empty() {
                        " " a href="/settings" { "No alerts are set up." }
                    }
                }
            }
        }
        (problems(&visitor, whole))
        section { h2 { "Members" } ul.members { @for one in &overview.nodes { (member(&visitor, one)) } } }
        section {
            div.line {
                h2 { "Services" }
                @if visitor.caller.role == Role::Admin { a.button href="/new" { "New service" } }
            }
            (services(&visitor, most.0))
        }
        @if !overview.volumes.is_empty() { section { h2 { "Volumes" } (volumes(&visitor, most.1)) } }
        @if !overview.pools.is_empty() { section { h2 { "Pools" } (super::storage::summary(&overview.pools)) } }
        @if !incidents.is_empty() {
            section { h2 { "Last incidents" } div.card { (parts::incidents(&visitor, &incidents[..incidents.len().min(3)])) } }
        }
    };
    Ok(visitor.live(Tab::Overview, &overview.verdict, &content))
}

/// Returns the problems. Unless all are wanted, a service has one of each kind, so that an outage
/// does not push the members and the services off the screen.
fn problems(visitor: &Visitor, whole: bool) -> Markup {
    let overview = visitor.overview();
    // The line about the next failure says what the missing fencing means.
    let all = Vec::from_iter(overview.problems.iter().filter(|p| p.code != Code::FencingOff));
    let mut seen = Vec::new();
    let is_new = |problem: &&Problem| {
        let Subject::Resource(id) = &problem.subject else { return true };
        let Ok(service) = overview.service(id) else { return true };
        let known = seen.contains(&(problem.code, &service.id));
        seen.extend((!known).then_some((problem.code, &service.id)));
        !known
    };
    let shown: Vec<&Problem> = if whole {
        all.clone()
    } else {
        all.iter().copied().filter(is_new).take(PROBLEMS).collect()
    };
    html! {
        @if !all.is_empty() {
            section { (parts::problems(visitor, shown.iter().copied())) (more(shown.len(), all.len(), "problems")) }
        }
    }
}

/// Returns what can be done with a member.
pub(super) fn member_action(visitor: &Visitor, member: &Member) -> Markup {
    let node = member.name.clone();
    match member.state {
        _ if member.kind == "witness" || !visitor.overview().quorate => html! {},
        _ if visitor.snapshot.status.state.in_standby(&node) => {
            offer(visitor, "Bring back", &Action::Online { node })
        }
        "online" => offer(visitor, "Drain", &Action::Standby { node }),
        _ => html! {},
    }
}

fn member(visitor: &Visitor, member: &Member) -> Markup {
    html! {
        li.card.member.(class(member.health)) {
            div.line { h3 { (link("nodes", &member.name)) } (pill(member.health, member.state)) }
            div.line {
                p.muted {
                    (member.kind) @if member.leader { " · leader" }
                    @match member.may_fail {
                        Some(true) => " · may fail",
                        Some(false) => { " · " strong.needed { "must not fail" } }
                        None => {}
                    }
                }
                (member_action(visitor, member))
            }
        }
    }
}

fn more(shown: usize, all: usize, what: &str) -> Markup {
    html! { @if all > shown { p.more { a href="/?all" { "Show all " (all) " " (what) } } } }
}

fn services(visitor: &Visitor, most: usize) -> Markup {
    let overview = visitor.overview();
    let all: Vec<&Service> =
        overview.services.iter().filter(|s| !s.auxiliary || s.health > Health::Good).collect();
    let nodes: Vec<&Member> =
        overview.nodes.iter().filter(|member| member.kind != "witness").collect();
    let grid = nodes.len() <= COLUMNS_MAX;
    html! {
        @if all.is_empty() {
            div.card.empty { p { "This cluster runs no service yet." } }
        } @else {
            div.card.table { table.grid.many[grid && nodes.len() > 2] {
                thead { tr {
                    th scope="col" { "Service" }
                    @if grid { @for node in &nodes {
                        th scope="col" { (node.name) @if node.health != Health::Good { " · " (node.state) } }
                    } } @else { th scope="col" { "Runs on" } }
                } }
                tbody { @for service in all.iter().take(most) { tr {
                    th scope="row" {
                        (link("services", &service.id))
                        @if service.health != Health::Good { " " (pill(service.health, service.state)) }
                        @if let Some(text) = &service.description { p.muted { (text) } }
                    }
                    @if grid {
                        @for node in &nodes { td { (cell(visitor, service, &node.name)) } }
                    } @else {
                        td { @for node in &service.nodes { (link("nodes", node)) " " } }
                    }
                } } }
            } }
            (more(most, all.len(), "services"))
        }
    }
}

/// Returns what a node has of a service: the service itself, and copies of its data.
fn cell(visitor: &Visitor, service: &Service, node: &str) -> Markup {
    let unsure = service
        .parts
        .iter()
        .any(|part| matches!(part.states.get(node), Some(&("UNCLEAN" | "UNKNOWN"))));
    html! {
        @if service.nodes.iter().any(|own| own == node) {
            @if service.health == Health::Critical { (pill(Health::Warning, "partly")) } @else { (pill(Health::Good, "running")) }
        } @else if unsure && service.health == Health::Critical {
            (pill(Health::Critical, "last seen"))
        }
        @for volume in &service.volumes {
            @if let Some(replica) = visitor.overview().replica(volume, node) { (parts::copy(volume, replica)) }
        }
    }
}

fn volumes(visitor: &Visitor, most: usize) -> Markup {
    let mut all: Vec<&Volume> = visitor.overview().volumes.iter().collect();
    all.sort_by_key(|volume| std::cmp::Reverse(volume.health));
    let known = visitor.app.traffic.known();
    html! {
        div.card { ul.volumes { @for volume in all.iter().take(most) { li {
            div { strong { (link("volumes", &volume.name)) } " " span.muted { (bytes(volume.size_bytes)) } }
            div {
                @for replica in &volume.replicas { (pill(replica.health, &format!("{}: {}", replica.node, replica.state))) " " }
                @if let Some(lease) = &volume.lease { span.muted { (lease.words()) } }
                @for resync in known.resyncs(&volume.name) { (parts::resync(&resync)) }
            }
            @if let Some(samples) = known.history.get(&volume.name) { (Chart { samples, now_ms: visitor.now_ms() }.spark()) }
        } } } }
        (more(most, all.len(), "volumes"))
    }
}
