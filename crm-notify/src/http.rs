//! Webhooks, ntfy and heartbeats. A redirect is a failure: it could lead the secret elsewhere.

use anyhow::{Context, anyhow, ensure};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use crm_core::alarm::{Destination, Message, Tone};
use http_body_util::Full;
use hyper::body::Bytes;
use hyper::http::request::Builder;
use hyper::{Method, header};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use ring::hmac;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;
use url::Url;

/// How long a server may take.
const LIMIT: Duration = Duration::from_secs(15);

type Request = hyper::Request<Full<Bytes>>;

pub(crate) fn address(text: &str) -> anyhow::Result<Url> {
    let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    url.context("that is not a URL: it has to begin with https:// or http://")
}

/// Begins a request. A user and a password in the URL become a header.
fn begin(method: Method, to: &Destination) -> anyhow::Result<Builder> {
    let mut url = address(&to.url)?;
    let agent = concat!("crm/", env!("CARGO_PKG_VERSION"));
    let mut request = hyper::Request::builder().method(method).header(header::USER_AGENT, agent);
    if let Some(password) = url.password() {
        let login = format!("{}:{password}", url.username());
        let login: Vec<u8> = percent_encoding::percent_decode_str(&login).collect();
        request = request
            .header(header::AUTHORIZATION, format!("Basic {}", BASE64_STANDARD.encode(login)));
    }
    url.set_username("")
        .and_then(|()| url.set_password(None))
        .map_err(|()| anyhow!("the URL has no host"))?;
    Ok(request.uri(url.as_str()))
}

pub(crate) fn heartbeat(to: &Destination) -> anyhow::Result<Request> {
    Ok(begin(Method::GET, to)?.body(Full::default())?)
}

pub(crate) fn webhook(to: &Destination, message: &Message) -> anyhow::Result<Request> {
    let mut json = serde_json::to_value(message)?;
    // Slack and Mattermost show only this field.
    json["text"] = format!("{}\n{}", message.title, message.text).into();
    json["link"] = crate::link(to, message).into();
    let body = serde_json::to_vec(&json)?;
    let key =
        hmac::Key::new(hmac::HMAC_SHA256, to.secret.as_deref().unwrap_or_default().as_bytes());
    let mut signature = "sha256=".to_owned();
    hmac::sign(&key, &body).as_ref().iter().try_for_each(|byte| write!(signature, "{byte:02x}"))?;
    let request = begin(Method::POST, to)?.header(header::CONTENT_TYPE, "application/json");
    Ok(request
        .header("X-Crm-Id", &message.id)
        .header("X-Crm-Signature", signature)
        .body(body.into())?)
}

pub(crate) fn ntfy(to: &Destination, message: &Message) -> anyhow::Result<Request> {
    let (priority, tag) = match message.tone {
        Tone::Critical => ("5", "rotating_light"),
        Tone::Warning => ("4", "warning"),
        Tone::Resolved | Tone::Test => ("3", "white_check_mark"),
    };
    let title = match &message.title {
        plain if plain.chars().all(|c| c.is_ascii_graphic() || c == ' ') => plain.clone(),
        other => format!("=?UTF-8?B?{}?=", BASE64_STANDARD.encode(other)),
    };
    let mut request =
        begin(Method::POST, to)?.header("X-Title", title).header("X-Priority", priority);
    request = request.header("X-Tags", tag).header("X-Crm-Id", &message.id);
    if let Some(link) = crate::link(to, message) {
        request = request.header("X-Click", address(&link)?.as_str());
    }
    if let Some(token) = &to.secret {
        request = request.header(header::AUTHORIZATION, format!("Bearer {token}"));
    }
    // ntfy makes an attachment of more than 4,096 bytes.
    let text = message.text.get(..message.text.floor_char_boundary(4_000)).unwrap_or_default();
    Ok(request.body(text.to_owned().into())?)
}

pub(crate) fn send(request: Request) -> anyhow::Result<()> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = hyper_rustls::HttpsConnectorBuilder::new();
    let builder = if request.uri().scheme_str() == Some("https") {
        let roots = builder.with_provider_and_native_roots(provider);
        roots.context("read the root certificates (apt install ca-certificates)")?
    } else {
        let config = rustls::ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?;
        builder.with_tls_config(
            config.with_root_certificates(rustls::RootCertStore::empty()).with_no_client_auth(),
        )
    };
    let client =
        Client::builder(TokioExecutor::new()).build(builder.https_or_http().enable_http1().build());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let answer =
        runtime.block_on(async { tokio::time::timeout(LIMIT, client.request(request)).await });
    // A name server that hangs must not keep the process.
    runtime.shutdown_background();
    let answer = answer.map_err(|_| anyhow!("no answer within {} s", LIMIT.as_secs()))?;
    let status = answer.map_err(|e| anyhow!("{}", anyhow::Error::new(e).root_cause()))?.status();
    ensure!(!status.is_redirection(), "the server answers {status}: use the final URL");
    ensure!(status.is_success(), "the server answers {status}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(title: &str) -> Message {
        Message {
            id: "c-1".to_owned(),
            tone: Tone::Critical,
            title: title.to_owned(),
            text: "ä".repeat(3_000),
            codes: [].into(),
            topics: Vec::new(),
            incident: Some(4),
            time_ms: 0,
        }
    }

    #[test]
    fn a_title_stays_one_header_and_a_password_leaves_the_url() {
        let (url, page) =
            ("https://me:a%40b@host/topic".to_owned(), Some("https://nas:7640/".to_owned()));
        let to = Destination { url, page, ..Destination::default() };
        let request = ntfy(&to, &message("größe\r\nX-Priority: 1")).unwrap();
        let header = |name: &str| request.headers()[name].to_str().unwrap();
        assert_eq!(request.uri(), "https://host/topic");
        assert_eq!(header("authorization"), format!("Basic {}", BASE64_STANDARD.encode("me:a@b")));
        assert_eq!(
            (header("x-priority"), header("x-click")),
            ("5", "https://nas:7640/incidents/4")
        );
        assert!(header("x-title").starts_with("=?UTF-8?B?"));
        assert_eq!(crate::check(crm_core::alarm::Medium::Ntfy, &to).unwrap(), "https://host/..");
    }
}
