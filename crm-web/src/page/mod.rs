//! The web page. The server renders it, and `maud` escapes all text. It works without its script,
//! which only keeps it up to date.

mod acting;
mod chart;
mod configuration;
mod details;
mod forms;
mod frame;
mod history;
mod login;
mod overview;
mod parts;
mod settings;
mod storage;

use crate::app::Shared;
use crate::problem::Problem;
use axum::Router;
use axum::http::header;
use axum::routing::{MethodRouter, get, post};
use crm_core::refusal::Code;
use frame::Failure;

fn file(kind: &'static str, content: &'static str) -> MethodRouter<Shared> {
    get(move || async move { ([(header::CONTENT_TYPE, kind)], content) })
}

pub(crate) fn routes() -> Router<Shared> {
    Router::new()
        .route("/", get(overview::page))
        .route("/services/{id}", get(details::service))
        .route("/nodes/{name}", get(details::node))
        .route("/volumes/{name}", get(details::volume))
        .route("/storage", get(storage::page))
        .route("/history", get(history::page))
        .route("/incidents/{which}", get(history::incident))
        .route("/revisions/{version}", get(history::revision))
        .route("/jobs/{id}", get(history::job))
        .route("/configuration", get(configuration::page))
        .route("/new", get(configuration::new_service))
        .route("/form", get(forms::page))
        .route("/settings", get(settings::page))
        .route("/do", get(acting::ask).post(acting::submit))
        .route("/login", get(login::page).post(login::submit))
        .route("/login/state", get(login::state))
        .route("/logout", post(login::logout))
        .route("/crm.css", file("text/css; charset=utf-8", include_str!("crm.css")))
        .route("/crm.js", file("text/javascript; charset=utf-8", include_str!("crm.js")))
        .route("/crm.svg", file("image/svg+xml", include_str!("crm.svg")))
        .fallback(async || Failure::from(Problem::new(Code::NotFound, "there is no such page")))
}
