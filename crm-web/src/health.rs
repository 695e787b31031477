//! The listener that needs no login: the metrics, and the health URLs for load balancers.

use crate::app::Shared;
use crate::metrics;
use axum::Router;
use axum::extract::{Path, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use crm_operations::health::Serving;
use crm_operations::problem::check::verdict;
use crm_operations::status::picture::Picture;

type Answer = (StatusCode, String);

pub(crate) fn routes() -> Router<Shared> {
    // The default check of HAProxy is OPTIONS.
    let runs = |app, id| resource(app, id, false);
    let promoted = |app, id| resource(app, id, true);
    Router::new()
        .route("/metrics", get(scrape))
        .route("/health", get(cluster).options(cluster))
        .route("/health/cluster", get(cluster).options(cluster))
        .route("/health/resource/{id}", get(runs).options(runs))
        .route("/health/resource/{id}/promoted", get(promoted).options(promoted))
        .fallback(async || {
            (StatusCode::NOT_FOUND, "see /metrics, /health/cluster and /health/resource/ID\n")
        })
}

fn answer(well: bool, line: &str) -> Answer {
    (if well { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }, format!("{line}\n"))
}

async fn scrape(State(app): State<Shared>) -> Response {
    let text = metrics::render(app.feed.current().await.ok().as_deref(), &app.traffic.known());
    ([(header::CONTENT_TYPE, metrics::CONTENT_TYPE)], text).into_response()
}

async fn cluster(State(app): State<Shared>) -> Answer {
    match app.feed.patient().await {
        Ok(snapshot) => {
            let (code, line) = verdict(&Picture::new(&snapshot.status), snapshot.zone());
            answer(code < 2, &line)
        }
        Err(problem) => answer(false, &format!("CLUSTER UNKNOWN: {}", problem.refusal.why)),
    }
}

async fn resource(State(app): State<Shared>, Path(id): Path<String>, promoted: bool) -> Answer {
    let snapshot = match app.feed.patient().await {
        Ok(snapshot) => snapshot,
        Err(problem) => return answer(false, &problem.refusal.why),
    };
    match snapshot.serving.get_or_init(|| Serving::here(&snapshot.status)).check(&id, promoted) {
        Some(Ok(())) => answer(true, "it serves here"),
        Some(Err(why)) => answer(false, why),
        None => (StatusCode::NOT_FOUND, "there is no such resource\n".to_owned()),
    }
}
