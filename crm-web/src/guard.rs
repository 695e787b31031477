//! Checks each request to the page and the API: where it comes from, how large it is, and who sends
//! it.

use crate::app::Shared;
use crate::crmd;
use crate::problem::Problem;
use axum::body::{Body, Bytes};
use axum::extract::{ConnectInfo, FromRequestParts, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use crm_core::access::Role;
use crm_core::refusal::Code;
use crm_proto::local::Reply;
use crm_proto::web::Settings;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The largest body, in bytes: of a configuration, and of anything else.
pub(crate) const BODY_MAX: [usize; 2] = [4 << 20, 16 << 10];
/// How long a client may take to send a body.
const BODY_LIMIT: Duration = Duration::from_secs(20);
/// An address may show this many wrong secrets in [`WINDOW`]. A right one always works.
const FAILURES_MAX: u32 = 20;
const WINDOW: Duration = Duration::from_secs(60);
/// This many addresses are remembered.
const ADDRESSES_MAX: usize = 4_096;
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

fn text(headers: &HeaderMap, name: header::HeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}

/// Returns whether a `Host` names this machine. Another name may be that of a site which has
/// pointed it here, to pass for the same origin.
fn is_own(host: &str, settings: &Settings) -> bool {
    let Ok(authority) = host.parse::<axum::http::uri::Authority>() else { return false };
    let (name, own) = (authority.host().to_ascii_lowercase(), crate::tls::host_name());
    name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        || [&own, own.split('.').next().unwrap_or_default(), "localhost"].contains(&name.as_str())
        || settings.names.contains(&name)
}

fn origin(request: &Request, settings: &Settings) -> Result<(), Problem> {
    let host = text(request.headers(), header::HOST).unwrap_or_default();
    if !is_own(host, settings) {
        let wrong = Problem::with_status(
            StatusCode::MISDIRECTED_REQUEST,
            "this server does not have that name",
        );
        return Err(wrong.remedy("use its IP address, or add the name: crm web enable --name HOST"));
    }
    let origin =
        request.headers().get(header::ORIGIN).map(|value| value.to_str().unwrap_or_default());
    // A proxy in front may have ended the TLS.
    let same = |origin: &str| {
        ["http://", "https://"].iter().any(|scheme| origin.strip_prefix(scheme) == Some(host))
    };
    if origin.is_some_and(|origin| !same(origin)) {
        return Err(Problem::new(Code::Forbidden, "this request comes from another site"));
    }
    let length =
        text(request.headers(), header::CONTENT_LENGTH).and_then(|text| text.parse::<usize>().ok());
    if length.is_some_and(|length| length > BODY_MAX[0]) {
        return Err(too_large(BODY_MAX[0]));
    }
    Ok(())
}

fn too_large(most: usize) -> Problem {
    Problem::with_status(
        StatusCode::PAYLOAD_TOO_LARGE,
        format!("the body has more than {most} bytes"),
    )
}

/// Refuses what comes from elsewhere, and tells browsers to trust nothing else.
pub(crate) async fn check(State(app): State<Shared>, request: Request, next: Next) -> Response {
    let mut response = match origin(&request, &app.settings) {
        Ok(()) => next.run(request).await,
        Err(problem) => problem.into_response(),
    };
    for (name, value) in [
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "same-origin"),
        (header::CACHE_CONTROL, "no-store"),
    ] {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    response
}

/// Reads a body of at most `most` bytes.
pub(crate) async fn read(body: Body, most: usize) -> Result<Bytes, Problem> {
    let late = |_| Problem::with_status(StatusCode::REQUEST_TIMEOUT, "the body has not arrived");
    let read =
        tokio::time::timeout(BODY_LIMIT, axum::body::to_bytes(body, most)).await.map_err(late)?;
    read.map_err(|_| too_large(most))
}

/// Counts a wrong secret. Returns the error for it.
pub(crate) fn failed(parts: &Parts, problem: Problem) -> Problem {
    static FAILURES: Mutex<BTreeMap<IpAddr, (Instant, u32)>> = Mutex::new(BTreeMap::new());
    let from = parts.extensions.get::<ConnectInfo<SocketAddr>>().map(|info| info.0.ip());
    let Some(from) = from.filter(|_| problem.status == StatusCode::UNAUTHORIZED) else {
        return problem;
    };
    let mut failures = FAILURES.lock().unwrap_or_else(PoisonError::into_inner);
    failures.retain(|_, (since, _)| since.elapsed() < WINDOW);
    if failures.len() >= ADDRESSES_MAX {
        failures.pop_first();
    }
    let (_, count) = failures.entry(from).or_insert_with(|| (Instant::now(), 0));
    *count = count.saturating_add(1);
    if *count == FAILURES_MAX {
        tracing::warn!(%from, "many wrong tokens come from this address");
    }
    let status = if *count > FAILURES_MAX { StatusCode::TOO_MANY_REQUESTS } else { problem.status };
    Problem { status, ..problem }
}

/// Who sends a request.
#[derive(Debug, Clone)]
pub(crate) struct Caller {
    pub(crate) name: String,
    pub(crate) role: Role,
    pub(crate) token: String,
}

/// Returns the name of the cookie. Browsers share cookies among the ports of a host, and tunnels to
/// several nodes end on one host.
pub(crate) fn cookie_name(parts: &Parts) -> String {
    let port = text(&parts.headers, header::HOST)
        .and_then(|host| host.rsplit_once(':')?.1.parse::<u16>().ok());
    format!("crm{}", port.unwrap_or(0))
}

impl Caller {
    /// Asks crmd whom a token stands for.
    pub(crate) async fn of(token: &str) -> Result<Self, Problem> {
        let fits = |rest: &str| rest.len() == 64 && rest.chars().all(|c| c.is_ascii_hexdigit());
        if !token.strip_prefix("crm_").is_some_and(fits) {
            let wrong = Problem::new(Code::Unauthorized, "this is not a token of crm");
            return Err(wrong.remedy(
                "get a link with `crm web login`, or a token with `crm api-token create`",
            ));
        }
        let Reply::Caller { name, role } = crmd::ask(&[crmd::login(token)]).await? else {
            return Err(crmd::unexpected());
        };
        Ok(Self { name, role, token: token.to_owned() })
    }

    /// Returns the caller by the header `Authorization`, or by the cookie if that may count.
    pub(crate) async fn identify(parts: &Parts, by_cookie: bool) -> Result<Self, Problem> {
        let bearer =
            text(&parts.headers, header::AUTHORIZATION).and_then(|text| text.split_once(' '));
        let bearer = bearer
            .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"))
            .map(|(_, token)| token.trim());
        let name = cookie_name(parts);
        let cookies = text(&parts.headers, header::COOKIE).unwrap_or_default().split(';');
        let cookie =
            cookies.filter_map(|pair| pair.trim().split_once('=')).find(|(own, _)| *own == name);
        let Some(token) = bearer.or_else(|| cookie.filter(|_| by_cookie).map(|(_, token)| token))
        else {
            let none = Problem::new(Code::Unauthorized, "this needs a token");
            return Err(none.remedy("send the header `Authorization: Bearer TOKEN`"));
        };
        Self::of(token).await.map_err(|problem| failed(parts, problem))
    }

    /// Refuses if the role is too low. crmd checks that again.
    pub(crate) fn needs(&self, needed: Role) -> Result<(), Problem> {
        if self.role >= needed {
            return Ok(());
        }
        Err(Problem::new(
            Code::Forbidden,
            format!("{} has the role {}; this needs {needed}", self.name, self.role),
        ))
    }

    /// Returns the value by which a form shows that it is from one of our pages.
    pub(crate) fn form_token(&self) -> String {
        let key = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, self.token.as_bytes());
        let bytes =
            ring::hmac::sign(&key, b"form").as_ref().first_chunk().copied().unwrap_or_default();
        format!("{:032x}", u128::from_be_bytes(bytes))
    }
}

/// For the API. A browser sends its cookie by itself, so that only counts for reading.
impl<S: Sync> FromRequestParts<S> for Caller {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Problem> {
        Self::identify(parts, parts.method == Method::GET).await
    }
}
