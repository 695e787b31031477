//! What surrounds every view: who looks at it, the navigation, and the page for an error.

use super::parts::{prose, remedy};
use crate::app::Shared;
use crate::feed::Snapshot;
use crate::guard::Caller;
use crate::problem::Problem;
use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{Html, IntoResponse, Redirect, Response};
use crm_core::refusal::Refusal;
use crm_operations::overview::Overview;
use crm_operations::time::sortable;
use maud::{DOCTYPE, Markup, html};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use std::sync::Arc;

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// Returns a text as one part of a path or a query.
pub(super) fn encoded(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

/// A person who has logged in, and the status that the answer is made from.
pub(super) struct Visitor {
    pub(super) app: Shared,
    pub(super) caller: Caller,
    pub(super) snapshot: Arc<Snapshot>,
}

/// Why a view cannot be shown.
pub(super) enum Failure {
    /// The person has to log in, and then goes to this path.
    Stranger(String),
    Problem(Problem),
}

/// What a view returns.
pub(super) type View = Result<Response, Failure>;

/// A place in the navigation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tab {
    Overview,
    Storage,
    History,
    Configuration,
    Settings,
}

impl<T: Into<Problem>> From<T> for Failure {
    fn from(problem: T) -> Self {
        Self::Problem(problem.into())
    }
}

impl FromRequestParts<Shared> for Visitor {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, app: &Shared) -> Result<Self, Failure> {
        let caller = match Caller::identify(parts, true).await {
            Err(problem) if problem.refusal.code == crm_core::refusal::Code::Unauthorized => {
                return Err(Failure::Stranger(parts.uri.path().to_owned()));
            }
            other => other?,
        };
        Ok(Self { snapshot: app.feed.renewed().await?, app: Arc::clone(app), caller })
    }
}

/// Returns a whole document.
pub(super) fn document(title: &str, body: &Markup) -> Html<String> {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) }
                link rel="icon" href="/crm.svg";
                link rel="stylesheet" href="/crm.css";
                script src="/crm.js" defer {}
            }
            body { (body) }
        }
    };
    Html(page.into_string())
}

/// Shows a refusal with its remedy.
pub(super) fn refusal(refusal: &Refusal) -> Markup {
    html! {
        div.notice.critical role="alert" {
            pre.why { (prose(&refusal.why)) }
            @if !refusal.remedy.is_empty() { p.remedy { "Do this: " (remedy(&refusal.remedy)) } }
        }
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let problem = match self {
            Self::Stranger(path) if ["/", "/do", "/form", "/logout"].contains(&path.as_str()) => {
                return Redirect::to("/login").into_response();
            }
            Self::Stranger(path) => {
                return Redirect::to(&format!("/login?next={}", encoded(&path))).into_response();
            }
            Self::Problem(problem) => problem,
        };
        let title = problem.status.canonical_reason().unwrap_or("Error");
        let body = html! {
            main.lone { h1 { (title) } (refusal(&problem.refusal)) p { a.button href="/" { "To the overview" } } }
        };
        (problem.status, document(title, &body)).into_response()
    }
}

impl Visitor {
    pub(super) fn overview(&self) -> &Overview {
        self.snapshot.overview()
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.snapshot.status.now_ms
    }

    pub(super) fn time(&self, when_ms: u64) -> String {
        sortable(when_ms, self.snapshot.zone())
    }

    /// Returns the field that each form needs.
    pub(super) fn form_token(&self) -> Markup {
        html! { input type="hidden" name="form" value=(self.caller.form_token()); }
    }

    /// Returns a view that the script keeps up to date.
    pub(super) fn live(&self, tab: Tab, title: &str, content: &Markup) -> Response {
        self.framed(tab, title, true, content).into_response()
    }

    /// Returns a view that stays as it is, because a person reads or fills it in.
    pub(super) fn still(
        &self,
        status: StatusCode,
        tab: Tab,
        title: &str,
        content: &Markup,
    ) -> Response {
        (status, self.framed(tab, title, false, content)).into_response()
    }

    fn framed(&self, tab: Tab, title: &str, live: bool, content: &Markup) -> Html<String> {
        let overview = self.overview();
        let tabs = [
            (Tab::Overview, "/", "Overview"),
            (Tab::Storage, "/storage", "Storage"),
            (Tab::History, "/history", "History"),
            (Tab::Configuration, "/configuration", "Configuration"),
            (Tab::Settings, "/settings", "Settings"),
        ];
        let body = html! {
            a.skip href="#main" { "Skip to the content" }
            header.bar {
                a.brand href="/" { img src="/crm.svg" alt="" width="22" height="22"; (overview.cluster) }
                nav aria-label="Main" {
                    @for (own, path, name) in tabs {
                        a href=(path) aria-current=[(own == tab).then_some("page")] { (name) }
                    }
                }
                form.who method="post" action="/logout" {
                    (self.form_token())
                    span { (self.caller.name) " · " (self.caller.role.to_string()) }
                    button.quiet { "Log out" }
                }
            }
            div #stale role="alert" hidden {}
            main #main tabindex="-1" data-live[live] { (content) }
            footer { "As seen by " (overview.seen_by) " · crm " (self.snapshot.status.version) }
        };
        document(&format!("{title} · {}", overview.cluster), &body)
    }
}
