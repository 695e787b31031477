//! The views of one service, one member and one volume.

use super::chart::Chart;
use super::frame::{Tab, View, Visitor};
use super::overview::member_action;
use super::parts::{self, bytes, heading, link, offer, pill};
use super::storage;
use crate::traffic::Known;
use axum::extract::Path;
use crm_operations::action::Action;
use crm_operations::explain::{self, Dependence};
use crm_operations::overview::{Health, Service, Volume};
use crm_operations::problem::Subject;
use crm_operations::safety::Answer;
use crm_operations::status::picture::Picture;
use crm_operations::status::words::failure_words;
use crm_operations::storage::view;
use crm_operations::time::measured;
use crm_policy::why::{self, Standing};
use maud::{Markup, html};

pub(super) async fn service(visitor: Visitor, Path(id): Path<String>) -> View {
    let (overview, status) = (visitor.overview(), &visitor.snapshot.status);
    let (service, answer) = (overview.service(&id)?, explain::why(status, &id)?);
    let own = |id: &String| service.parts.iter().any(|part| part.id == *id);
    let problems = overview.problems.iter().filter(|problem| match &problem.subject {
        Subject::Resource(id) => own(id),
        Subject::Volume(name) => service.volumes.contains(name),
        _ => false,
    });
    let failures: Vec<_> =
        Picture::new(status).failures.into_iter().filter(|(_, f)| own(&f.resource)).collect();
    let content = html! {
        (heading("Service", &service.id, &pill(service.health, service.state), &service_actions(&visitor, service)))
        @if let Some(text) = &service.description { p.lead { (text) } }
        (parts::problems(&visitor, problems))
        section { h2 { "Why" @if id != service.id { " " (id) } } (reasons(&visitor, service, &answer)) }
        section { h2 { "Parts" } div.card.table { table {
            thead { tr { th { "Resource" } th { "Agent" } th { "State" } } }
            tbody { @for part in &service.parts { tr {
                td { (link("services", &part.id)) }
                td.muted { (part.agent) }
                td {
                    @for (node, state) in &part.states {
                        @let well = !matches!(*state, "FAILED" | "UNCLEAN" | "UNKNOWN");
                        (pill(if well { Health::Good } else { Health::Critical }, &format!("{} on {node}", state.to_lowercase()))) " "
                    }
                    @if part.states.is_empty() { (pill(Health::Idle, "stopped")) }
                }
            } } }
        } } }
        @if !failures.is_empty() { section { h2 { "Failures" } div.card { ul.rows {
            @for (node, failure) in failures { li { span { (failure_words(node, failure, visitor.snapshot.zone())) } } }
        } } } }
        @for name in &service.volumes { section {
            h2 { "Volume " (link("volumes", name)) }
            (traffic(&visitor, &visitor.app.traffic.known(), name))
        } }
    };
    Ok(visitor.live(Tab::Overview, &service.id, &content))
}

fn service_actions(visitor: &Visitor, service: &Service) -> Markup {
    let resource = || service.id.clone();
    html! {
        @if service.state == "stopped" {
            (offer(visitor, "Start", &Action::Start { resource: resource() }))
        } @else {
            (offer(visitor, "Restart", &Action::Restart { resource: resource() }))
            (offer(visitor, "Stop", &Action::Stop { resource: resource() }))
        }
        (offer(visitor, "Clean up", &Action::Cleanup { resource: resource() }))
    }
}

fn reasons(visitor: &Visitor, service: &Service, answer: &why::Answer) -> Markup {
    html! {
        div.card.table {
            p.answer { (parts::prose(&answer.answer)) }
            table { tbody { @for verdict in &answer.nodes {
                @let (health, word) = match verdict.standing {
                    Standing::Runs => (Health::Good, "runs here"),
                    Standing::Leaves => (Health::Warning, "leaves"),
                    Standing::Chosen => (Health::Good, "chosen"),
                    Standing::Possible => (Health::Idle, "possible"),
                    Standing::Cannot => (Health::Idle, "cannot"),
                };
                tr {
                    th scope="row" { (link("nodes", &verdict.node)) }
                    td { (pill(health, word)) }
                    td.wide {
                        (parts::prose(&verdict.text))
                        @if let Some(score) = verdict.score.filter(|_| !verdict.text.starts_with("score")) {
                            span.muted { " · score " (score.to_string()) }
                        }
                    }
                    td.end { @if service.nodes.len() == 1 && !service.nodes.contains(&verdict.node) {
                        (offer(visitor, "Move here", &Action::Move { resource: service.id.clone(), node: Some(verdict.node.clone()) }))
                    } }
                }
            } } }
            @if !answer.waits.is_empty() || !answer.remedies.is_empty() { ul.rows {
                @for cause in &answer.waits { li { span { (cause.resource) " waits: " (cause.text) } } }
                @for remedy in &answer.remedies {
                    li { span { @if !remedy.command.is_empty() { code { (remedy.command) } " " } (parts::prose(&remedy.effect)) } }
                }
            } }
        }
    }
}

pub(super) async fn node(visitor: Visitor, Path(name): Path<String>) -> View {
    let (overview, status) = (visitor.overview(), &visitor.snapshot.status);
    let member = overview.member(&name)?;
    let problems = overview.problems.iter().filter(|p| p.subject == Subject::Node(name.clone()));
    let runs: Vec<&Service> =
        overview.services.iter().filter(|s| s.nodes.contains(&name)).collect();
    let links = status.nodes.get(&name).map(|line| line.links.as_slice()).unwrap_or_default();
    let fencings: Vec<_> =
        status.state.fencing.history.records().rev().filter(|r| r.target == name).take(5).collect();
    let kind = format!("{}{}", member.kind, if member.leader { " · leader" } else { "" });
    let sites = overview.pools.iter().flat_map(|pool| &pool.nodes);
    let (own, others): (Vec<_>, Vec<_>) = sites.partition(|site| site.view.node == name);
    let stores = overview.volumes.iter().any(|v| overview.replica(&v.name, &name).is_some());
    let actions = html! {
        (member_action(&visitor, member))
        @if stores && !others.is_empty() { (offer(&visitor, "Evacuate", &Action::Evacuate { node: name.clone() })) }
    };
    let content = html! {
        (heading(&kind, &name, &pill(member.health, member.state), &actions))
        (parts::problems(&visitor, problems))
        @if let Some(Dependence { stop, loss, downtime_ms }) = explain::dependence(status, &name) {
            section { h2 { "Can the cluster do without it?" } div.columns {
                (without("If it stops in order", &stop, None))
                (without("If it fails", &loss, downtime_ms))
            } }
        }
        @if member.kind != "witness" { section { h2 { "What it has" } div.card { ul.rows {
            @for service in &runs { li { span { (link("services", &service.id)) } (pill(service.health, service.state)) } }
            @for volume in &overview.volumes { @if let Some(replica) = overview.replica(&volume.name, &name) {
                li { span { "A copy of " (link("volumes", &volume.name)) " on " code { (replica.disk) } } (pill(replica.health, replica.state)) }
            } }
            @for site in &own {
                li { span { "A part of the pool " a href="/storage" { (site.view.pool) } " in " code { (site.view.source) } } (pill(site.health, &site.state())) }
            }
            @if runs.is_empty() { li { span.muted { "No service runs here." } } }
        } } } }
        @if !links.is_empty() { section { h2 { "Links from " (status.me) } div.card { ul.rows {
            @for one in links { li {
                span { code { (one.address) } @if let Some(us) = one.rtt_us.filter(|_| one.up) { span.muted { " · round trip " (super::chart::duration(us)) } } }
                @if one.up { (pill(Health::Good, "up")) } @else { (pill(Health::Warning, "down")) }
            } }
        } } } }
        @if !fencings.is_empty() { section { h2 { "Fencing" } div.card { ul.rows {
            @for record in fencings { li { time { (visitor.time(record.ended_ms)) } span { (record.sentence()) } } }
        } } } }
    };
    Ok(visitor.live(Tab::Overview, &name, &content))
}

fn without(title: &str, answer: &Answer, downtime_ms: Option<u64>) -> Markup {
    html! {
        div.card.padded {
            h3 { (title) }
            @if answer.is_safe() {
                p { (pill(Health::Good, "All services go on")) }
                @if let Some(ms) = downtime_ms { p.muted { "Those that move are down for about " (measured(ms)) "." } }
            } @else {
                p { (pill(Health::Warning, &format!("This stops {}", answer.stops.join(", ")))) }
                @for reason in &answer.reasons { p.muted { (reason.text) } }
            }
        }
    }
}

fn traffic(visitor: &Visitor, known: &Known, volume: &str) -> Markup {
    html! {
        @for resync in known.resyncs(volume) { div.card.padded { (parts::resync(&resync)) } }
        @match known.history.get(volume) {
            Some(samples) => (Chart { samples, now_ms: visitor.now_ms() }.figures()),
            None => div.card.empty { p { "The first measurement takes ten seconds." } },
        }
    }
}

pub(super) async fn volume(visitor: Visitor, Path(name): Path<String>) -> View {
    let (overview, known) = (visitor.overview(), visitor.app.traffic.known());
    let volume = overview.volume(&name)?;
    let problems = overview.problems.iter().filter(|p| p.subject == Subject::Volume(name.clone()));
    let good = volume.replicas.iter().filter(|replica| replica.health == Health::Good).count();
    let state = pill(volume.health, &format!("{good} of {} copies good", volume.replicas.len()));
    let here = overview.replica(&name, &overview.seen_by).filter(|_| volume.health == Health::Good);
    let actions = html! {
        (storage::take(&visitor, &name))
        @if here.is_some() { (offer(&visitor, "Verify", &Action::Verify { volume: name.clone() })) }
    };
    let whereabouts = explain::volume(&visitor.snapshot.status, &name)?;
    let mut snapshots = view::snapshots(&visitor.snapshot.status);
    snapshots.retain(|one| one.volume == name);
    let verified = |node: &str| {
        let peers = known
            .reports(&name)
            .flat_map(|(own, report)| report.peers.iter().map(move |peer| (own, peer)));
        peers
            .filter(|(own, peer)| *own == node || peer.node == node)
            .filter_map(|(_, peer)| peer.verified_ms)
            .max()
    };
    let content = html! {
        (heading(&format!("Volume · {}", bytes(volume.size_bytes)), &name, &state, &actions))
        @if volume.health == Health::Critical { (split_brain(&visitor, &known, volume)) } @else { (parts::problems(&visitor, problems)) }
        @if let Some(lease) = &volume.lease { section { h2 { "Use" } div.card { ul.rows {
            li { span { (lease.words()) } @if lease.auto_promote { span.muted { "auto-promote" } } }
            @if !lease.clients.is_empty() { li { span { "Clients:" @for node in &lease.clients { " " (link("nodes", node)) } } } }
        } } } }
        section { h2 { "Copies" } div.card.table { table {
            thead { tr { th { "Node" } th { "State" } th { "Disk" } th { "Comparison" } } }
            tbody { @for replica in &volume.replicas { tr {
                td { (link("nodes", &replica.node)) @if replica.primary { span.muted { " · in use" } } }
                td { (pill(replica.health, replica.state)) }
                td { code { (replica.disk) } }
                td.muted { (verified(&replica.node).map_or_else(|| "never verified".to_owned(), |ms| format!("verified {}", visitor.time(ms)))) }
            } } }
        } } }
        @for verify in known.reports(&name).filter_map(|(_, report)| report.verify.as_ref()).filter(|v| v.running) {
            div.card.padded.resync {
                progress value=(verify.done_bytes) max=(verify.total_bytes.max(1)) aria-label="Verification" {}
                span { "Verifying: " (bytes(verify.done_bytes)) " of " (bytes(verify.total_bytes)) }
            }
        }
        section { h2 { "Why" } (storage::reasons(&visitor, &whereabouts)) }
        section { h2 { "Traffic" } (traffic(&visitor, &known, &name)) }
        @if !snapshots.is_empty() { section { h2 { "Snapshots" } (storage::snapshots(&visitor, &snapshots)) } }
    };
    Ok(visitor.live(Tab::Overview, &name, &content))
}

fn split_brain(visitor: &Visitor, known: &Known, volume: &Volume) -> Markup {
    let own_bytes = |node: &str| {
        let (_, report) = known.reports(&volume.name).find(|(own, _)| *own == node)?;
        report
            .peers
            .iter()
            .filter(|peer| peer.is_split_brain() && !peer.is_split_by_restore())
            .map(|peer| peer.out_of_sync_bytes)
            .max()
    };
    html! {
        section {
            div.notice.critical {
                strong { "Split brain: both sides were written to while they were apart." }
                p { "One side has to give up its changes. Copy the files that you need from it first." }
            }
            div.columns { @for replica in volume.replicas.iter().filter(|r| r.health == Health::Critical) {
                div.card.padded {
                    h3 { (replica.node) @if replica.primary { " " (pill(Health::Good, "in use now")) } }
                    p { @match own_bytes(&replica.node) {
                        Some(count) => { "It has changed up to " strong { (bytes(count)) } " since the split." }
                        None => "It does not say how much it has changed.",
                    } }
                    (offer(visitor, &format!("Discard the changes of {}", replica.node), &Action::Resolve { volume: volume.name.clone(), discard: replica.node.clone() }))
                }
            } }
        }
    }
}
