//! The view of the alerts and the tokens. Both are created on the command line, because that takes
//! or gives out secrets.

use super::frame::{Tab, Visitor};
use super::parts::{offer, pill};
use axum::response::Response;
use crm_core::alarm::Medium;
use crm_operations::action::Action;
use crm_operations::overview::Health;
use maud::{Markup, html};

pub(super) async fn page(visitor: Visitor) -> Response {
    let tokens = &visitor.snapshot.status.state.tokens;
    let content = html! {
        h1 { "Settings" }
        section { h2 { "Alerts" } (alerts(&visitor)) }
        section {
            h2 { "Tokens for programs" }
            @if !tokens.is_empty() { div.card { ul.rows { @for (name, grant) in tokens { li {
                span {
                    strong { (name) } " " (grant.role.to_string())
                    span.muted { " · by " (grant.by) " · " @if grant.until_ms > visitor.now_ms() { "until " } @else { "expired " } (visitor.time(grant.until_ms)) }
                }
                (offer(&visitor, "Revoke", &Action::Revoke { token: name.clone() }))
            } } } } }
            p.muted { "Create one on a node. The " a href="/api/v1/openapi.json" { "OpenAPI document" } " describes the API." }
            pre.command { "crm api-token create NAME --role operator --for 90d" }
        }
    };
    visitor.live(Tab::Settings, "Settings", &content)
}

fn alerts(visitor: &Visitor) -> Markup {
    let alerts = &visitor.snapshot.status.state.alerts;
    let silence =
        |label, time: &str| offer(visitor, label, &Action::Silence { time: time.to_owned() });
    html! {
        @if alerts.channels.is_empty() {
            div.notice.warning { strong { "Nobody is told when something fails." } }
        } @else {
            div.card { ul.rows {
                @for (name, channel) in &alerts.channels { li {
                    span {
                        strong { (name) } " " span.muted { (channel.medium.to_string()) " · " (channel.shown) }
                        @if let Some(why) = &channel.failing { " " (pill(Health::Warning, "failing")) p.remedy { (why) } }
                    }
                    @if !matches!(channel.medium, Medium::Handler(_)) { (offer(visitor, "Test", &Action::Test { channel: name.clone() })) }
                } }
                li { @match alerts.silence_at(visitor.now_ms()) {
                    Some(quiet) => {
                        span { (pill(Health::Warning, "silenced")) " until " (visitor.time(quiet.until_ms)) " by " (quiet.by) }
                        (silence("End the silence", "0"))
                    }
                    None => {
                        span.muted { "A drain needs no silence. Other planned work may." }
                        div.actions { (silence("Silence for 1 h", "1h")) (silence("8 h", "8h")) }
                    }
                } }
            } }
        }
        p.muted { "Add a channel on a node: mail, webhook or ntfy." }
        pre.command { "crm alert add mail ops@example.org" }
    }
}
