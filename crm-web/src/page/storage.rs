//! The view of pools and snapshots, and the parts of it that other views show.

use super::frame::{Tab, Visitor};
use super::parts::{self, bytes, class, link, offer, pill, prose};
use axum::extract::RawQuery;
use axum::response::Response;
use crm_operations::action::{Action, NewVolume};
use crm_operations::explain::Whereabouts;
use crm_operations::overview::{Health, Pool, Site};
use crm_operations::problem::{Code, Subject};
use crm_operations::storage::view::{self, SnapshotView};
use maud::{Markup, html};

/// Without `?all`, the view has this many volumes, and this many snapshots of each.
const SHOWN: (usize, usize) = (20, 5);

pub(super) async fn page(visitor: Visitor, RawQuery(query): RawQuery) -> Response {
    let (overview, all) = (visitor.overview(), view::snapshots(&visitor.snapshot.status));
    let most = if query.as_deref() == Some("all") { (usize::MAX, usize::MAX) } else { SHOWN };
    let problems = overview.problems.iter();
    let problems =
        problems.filter(|p| matches!(p.subject, Subject::Pool(_)) || p.code == Code::SnapshotLate);
    let volumes = Vec::from_iter(all.chunk_by(|a, b| a.volume == b.volume).take(most.0));
    let shown: usize = volumes.iter().map(|own| own.len().min(most.1)).sum();
    let blank = NewVolume { name: String::new(), size: String::new(), replicas: None, pool: None };
    let content = html! {
        div.heading {
            h1 { "Storage" }
            @if !overview.pools.is_empty() { div.actions { (offer(&visitor, "New volume", &Action::CreateVolume(blank))) } }
        }
        (parts::problems(&visitor, problems))
        @if overview.pools.is_empty() { div.card.empty {
            p { "This cluster has no pool yet. With one, it makes the disks of volumes itself, and can take snapshots." }
            code { "crm pool create --help" }
        } }
        @for one in &overview.pools { section { h2 { "Pool " (one.name) } (pool(one)) } }
        @for own in &volumes { @if let Some(SnapshotView { volume, .. }) = own.first() { section {
            div.line {
                h2 { "Snapshots of " @if overview.volume(volume).is_ok() { (link("volumes", volume)) } @else { (volume) span.muted { " · the volume is deleted" } } }
                (take(&visitor, volume))
            }
            (snapshots(&visitor, &own[own.len().saturating_sub(most.1)..]))
        } } }
        @if all.len() > shown { p.more { a href="/storage?all" { "Show all " (all.len()) " snapshots" } } }
        @if all.is_empty() && !overview.pools.is_empty() { section {
            h2 { "Snapshots" }
            div.card.empty { p { "There is none yet. Take one in the view of a volume." } }
        } }
    };
    visitor.live(Tab::Storage, "Storage", &content)
}

/// Returns the bar that shows how full a pool is on a node.
fn gauge(site: &Site) -> Markup {
    let view = &site.view;
    html! { progress.gauge.(class(site.health)) value=(view.used_percent) max="100" aria-label={ "Used of " (view.pool) " on " (view.node) } {} }
}

fn pool(pool: &Pool) -> Markup {
    html! { div.card.table { table.sites {
        thead { tr { th { "Node" } th { "State" } th { "Space" } th { "Promised" } th { "Source" } } }
        tbody { @for site in &pool.nodes { @let view = &site.view; tr {
            td { (link("nodes", &view.node)) }
            td { (pill(site.health, &site.state())) }
            @if let Some(why) = &view.problem { td colspan="2" { (prose(why)) } } @else {
                td { div.resync {
                    (gauge(site))
                    span {
                        (bytes(view.free_bytes)) " free of " (bytes(view.total_bytes))
                        @if let Some(percent) = site.metadata_percent { ", metadata " (percent) " % full" }
                    }
                } }
                td.muted { (bytes(view.promised_bytes)) ", room for " (bytes(view.room_bytes)) }
            }
            td { code { (view.source) } @if view.problem.is_none() && !view.snapshots { span.muted { " · no snapshots" } } }
        } } }
    } } }
}

/// Returns each pool in one line.
pub(super) fn summary(pools: &[Pool]) -> Markup {
    html! { div.card { ul.volumes { @for pool in pools { li {
        div { strong { a href="/storage" { (pool.name) } } }
        div { @for site in &pool.nodes { (pill(site.health, &format!("{}: {}", site.view.node, site.state()))) " " } }
    } } } } }
}

/// Returns whether a volume has a replica in a pool that can take snapshots.
fn has_snapshots(visitor: &Visitor, volume: &str) -> bool {
    let state = &visitor.snapshot.status.state;
    state.cib.volume(volume).into_iter().flat_map(|volume| &volume.replicas).any(|replica| {
        let pool = crm_core::cib::pool_of(&state.cib.pools, &replica.node, &replica.disk);
        let report = pool.and_then(|(pool, _)| state.pool_report(&pool.name, &replica.node));
        report.is_some_and(|report| report.snapshots)
    })
}

/// Returns the link that takes a snapshot of a volume, if it can have one.
pub(super) fn take(visitor: &Visitor, volume: &str) -> Markup {
    let action = Action::Snapshot { volume: volume.to_owned(), name: None, keep: None };
    html! { @if has_snapshots(visitor, volume) { (offer(visitor, "Take a snapshot", &action)) } }
}

fn cause(word: &str) -> &str {
    match word {
        "person" => "on request",
        "schedule" => "by the schedule",
        "resync" => "before a resync",
        "split-brain" => "before the end of a split brain",
        "rollback" => "before a rollback",
        "receive" => "from a stream",
        other => other,
    }
}

/// Returns snapshots with their actions. They are given the oldest first, and shown the other way.
pub(super) fn snapshots(visitor: &Visitor, all: &[SnapshotView]) -> Markup {
    html! { div.card.table { table.snapshots {
        thead { tr { th { "Name" } th { "Taken" } th { "Copies" } td {} } }
        tbody { @for one in all.iter().rev() { @let snapshot = || one.snapshot.clone(); tr {
            th scope="row" { (one.snapshot.split_once('@').map_or("", |(_, name)| name)) }
            td { time { (visitor.time(one.when_ms)) } p.remedy { (cause(&one.cause)) } }
            td {
                (one.nodes.join(", ")) span.muted { " · " (bytes(one.size_bytes)) }
                @if let Some(ms) = one.expires_ms { p.remedy { "until " (visitor.time(ms)) } }
            }
            td.end {
                @if visitor.overview().volume(&one.volume).is_ok() { (offer(visitor, "Roll back", &Action::Rollback { snapshot: snapshot() })) " " }
                (offer(visitor, "Clone", &Action::Clone { snapshot: snapshot(), name: String::new() })) " "
                (offer(visitor, "Delete", &Action::DeleteSnapshot { snapshot: snapshot() }))
            }
        } } }
    } } }
}

/// Returns why each node has a replica of a volume or not.
pub(super) fn reasons(visitor: &Visitor, found: &Whereabouts) -> Markup {
    let (overview, volume) = (visitor.overview(), &found.volume);
    let has = |node: &str| overview.replica(volume, node).is_some();
    // A move frees the failure domain that it leaves, so it may work without a next node.
    let sites = || overview.pools.iter().flat_map(|pool| &pool.nodes);
    let movable = sites().any(|site| !has(&site.view.node));
    html! { div.card.table {
        p.answer { (prose(&found.answer)) }
        table { tbody { @for one in &found.nodes { tr {
            th scope="row" { (link("nodes", &one.node)) }
            td { (pill(if has(&one.node) { Health::Good } else { Health::Idle }, one.standing)) }
            td.wide { (prose(&one.text)) }
            td.end { @if movable && has(&one.node) {
                (offer(visitor, "Move away", &Action::MoveReplica { volume: volume.clone(), from: one.node.clone(), to: None, pool: None }))
            } }
        } } } }
    } }
}
