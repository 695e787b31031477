//! Logging in and out. There are no passwords: a person brings a link from `crm web login`, or a
//! token.

use super::acting::{posted, typed};
use super::frame::{View, Visitor, document, refusal};
use crate::app::Shared;
use crate::crmd;
use crate::guard::{self, BODY_MAX, Caller, cookie_name};
use crate::problem::Problem;
use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};
use crm_core::secret::Content;
use crm_proto::local::{Reply, Request};
use maud::html;

fn form(problem: Option<&Problem>) -> Response {
    let body = html! {
        main.lone {
            img src="/crm.svg" alt="" width="44" height="44";
            h1 { "Log in" }
            @if let Some(problem) = problem { (refusal(&problem.refusal)) }
            p { "Run this on the node, and open the link that it prints:" }
            pre.command { "crm web login" }
            form #login method="post" action="/login" {
                label.field { span { "Or paste that link, or a token" } input name="secret" type="password" required autocomplete="off"; }
                div.submit { button.primary { "Log in" } }
            }
        }
    };
    (problem.map_or(StatusCode::OK, |problem| problem.status), document("Log in · crm", &body))
        .into_response()
}

pub(super) async fn page() -> Response {
    form(None)
}

/// A browser leaves the cookie out when it follows a link from a mail. The script asks here.
pub(super) async fn state(parts: Parts) -> Json<bool> {
    Json(Caller::identify(&parts, true).await.is_ok())
}

fn with_cookie(app: &Shared, parts: &Parts, value: &str, to: &str) -> Response {
    let secure = if app.settings.uses_tls() { "; Secure" } else { "" };
    let age = if value.is_empty() { "; Max-Age=0" } else { "" };
    let cookie =
        format!("{}={value}; Path=/; HttpOnly; SameSite=Strict{secure}{age}", cookie_name(parts));
    ([(header::SET_COOKIE, cookie)], Redirect::to(to)).into_response()
}

/// Returns the token that the cookie gets for the secret of a link, or for a token.
async fn token(body: Body) -> Result<String, Problem> {
    let typed = typed(&guard::read(body, BODY_MAX[1]).await?);
    let secret = typed.get("secret").and_then(|text| text.rsplit('#').next()).unwrap_or_default();
    let Err(problem) = Caller::of(secret).await else { return Ok(secret.to_owned()) };
    match crmd::ask(&[Request::Redeem(Content(secret.to_owned()))]).await {
        Ok(Reply::Token(session)) => Ok(session),
        Ok(_) | Err(_) => Err(problem),
    }
}

pub(super) async fn submit(State(app): State<Shared>, parts: Parts, body: Body) -> Response {
    match token(body).await {
        Ok(token) => with_cookie(&app, &parts, &token, "/"),
        Err(problem) => form(Some(&guard::failed(&parts, problem))),
    }
}

pub(super) async fn logout(visitor: Visitor, parts: Parts, body: Body) -> View {
    posted(&visitor, body).await?;
    crmd::ask(&[crmd::login(&visitor.caller.token), Request::Logout]).await?;
    Ok(with_cookie(&visitor.app, &parts, "", "/login"))
}
