//! Mail through an SMTP server.

use anyhow::{Context, bail, ensure};
use crm_core::alarm::{Destination, Message, Tone};
use lettre::address::Envelope;
use lettre::message::Mailbox;
use lettre::message::header::ContentType;
use lettre::transport::smtp::authentication::Credentials;
use lettre::transport::smtp::client::{Tls, TlsParameters};
use lettre::transport::smtp::extension::ClientId;
use lettre::{SmtpTransport, Transport};
use percent_encoding::percent_decode_str;
use std::time::Duration;
use url::Url;

/// How long the server may take for one step.
const LIMIT: Duration = Duration::from_secs(10);

/// How the connection is protected.
#[derive(Debug, PartialEq, Eq)]
enum Protection {
    None,
    StartTls,
    Tls,
}

/// A mail server.
struct Server {
    host: String,
    port: u16,
    protection: Protection,
    login: Option<(String, String)>,
}

impl Server {
    /// A password never travels in clear text.
    fn of(to: &Destination) -> anyhow::Result<Self> {
        let wrong = "the server is not `smtp://HOST[:PORT]` or `smtps://HOST[:PORT]`";
        let url = Url::parse(&to.url).ok().context(wrong)?;
        let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let password = to.secret.clone().or_else(|| url.password().map(decoded));
        let login = match (url.username(), password) {
            ("", None) => None,
            ("", Some(_)) => bail!("a password needs a user: write smtp://USER@HOST"),
            (_, None) => bail!("the user needs a password: give --secret-file FILE"),
            (user, Some(password)) => Some((decoded(user), password)),
        };
        let (protection, port) = match url.scheme() {
            "smtps" => (Protection::Tls, 465),
            "smtp" if login.is_some() || url.port() == Some(587) => (Protection::StartTls, 587),
            "smtp" => (Protection::None, 25),
            _ => bail!(wrong),
        };
        let host = url.host_str().context(wrong)?.trim_matches(['[', ']']).to_owned();
        Ok(Self { host, port: url.port().unwrap_or(port), protection, login })
    }
}

fn mailbox(text: &str) -> anyhow::Result<Mailbox> {
    text.parse()
        .ok()
        .with_context(|| format!("`{text}` is not a mail address such as ops@example.org"))
}

pub(crate) fn check(to: &Destination) -> anyhow::Result<String> {
    ensure!(!to.to.is_empty(), "name an address");
    to.to.iter().chain(&to.from).try_for_each(|address| mailbox(address).map(drop))?;
    let Server { host, port, .. } = Server::of(to)?;
    Ok(format!("{} through {host}:{port}", to.to.join(", ")))
}

pub(crate) fn send(to: &Destination, message: &Message) -> anyhow::Result<()> {
    let Server { host, port, protection, login } = Server::of(to)?;
    let own = std::fs::read_to_string("/proc/sys/kernel/hostname").context("read the host name")?;
    let from = to.from.clone().unwrap_or_else(|| format!("crm@{}", own.trim()));
    let mut mail = lettre::Message::builder().from(mailbox(&from)?).subject(&message.title);
    for address in &to.to {
        mail = mail.to(mailbox(address)?);
    }
    let link = crate::link(to, message).map(|link| format!("\n{link}")).unwrap_or_default();
    let mail =
        mail.message_id(Some(format!("<{}@crm>", message.id))).header(ContentType::TEXT_PLAIN);
    let mail = mail.body(format!("{}{link}\n", message.text))?;
    let tls = match protection {
        Protection::None => Tls::None,
        Protection::StartTls => Tls::Required(TlsParameters::new(host.clone())?),
        Protection::Tls => Tls::Wrapper(TlsParameters::new(host.clone())?),
    };
    let mut transport =
        SmtpTransport::builder_dangerous(&host).port(port).tls(tls).timeout(Some(LIMIT));
    transport = transport.hello_name(ClientId::Domain(own.trim().to_owned()));
    if let Some((user, password)) = login {
        transport = transport.credentials(Credentials::new(user, password));
    }
    // One envelope each, so that an address that no longer exists keeps no mail from the others.
    let (transport, mut refusals) = (transport.build(), Vec::new());
    for address in mail.envelope().to() {
        let envelope = Envelope::new(mail.envelope().from().cloned(), vec![address.clone()])?;
        match transport.send_raw(&envelope, &mail.formatted()) {
            Ok(_) => {}
            Err(error) if error.is_permanent() => refusals.push(format!("{address}: {error}")),
            Err(error) => bail!("{host}:{port}: {error}"),
        }
    }
    let enough = refusals.len() < to.to.len() && message.tone != Tone::Test;
    ensure!(refusals.is_empty() || enough, "{host}:{port} refuses {}", refusals.join("; "));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;

    /// Takes two connections, refuses `gone@`, and returns how many mails it has taken.
    fn server(listener: &TcpListener) -> usize {
        let mut taken = 0;
        for mut stream in listener.incoming().take(2).map(Result::unwrap) {
            stream.write_all(b"220 ready\r\n").unwrap();
            let mut in_data = false;
            for line in BufReader::new(&stream).lines().map_while(Result::ok) {
                let answer = match line.as_str() {
                    "." => {
                        (in_data, taken) = (false, taken + 1);
                        "250 taken"
                    }
                    _ if in_data => continue,
                    "DATA" => {
                        in_data = true;
                        "354 go on"
                    }
                    "QUIT" => break,
                    line if line.contains("gone@") => "550 no such user",
                    _ => "250 ok",
                };
                write!(&stream, "{answer}\r\n").unwrap();
            }
        }
        taken
    }

    #[test]
    fn a_refused_address_fails_a_test_and_keeps_no_alert_from_the_others() {
        for tone in ["critical", "test"] {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let url = format!("smtp://{}", listener.local_addr().unwrap());
            let to = ["gone@example.org", "ops@example.org"].map(str::to_owned).to_vec();
            let message = serde_json::json!({
                "id": "1", "tone": tone, "title": "t", "text": "t", "codes": [], "topics": [], "time_ms": 0,
            });
            let taken = std::thread::spawn(move || server(&listener));
            let to = Destination { url, to, ..Destination::default() };
            let sent = send(&to, &serde_json::from_value(message).unwrap());
            let named = sent.err().map(|error| error.to_string().contains("gone@example.org"));
            assert_eq!((named, taken.join().unwrap()), ((tone == "test").then_some(true), 1));
        }
    }

    #[test]
    fn a_password_needs_tls_and_a_wrong_server_is_refused() {
        let of = |url: &str| {
            let server = Server::of(&Destination { url: url.to_owned(), ..Destination::default() });
            server.map(|server| (server.protection, server.port)).ok()
        };
        assert_eq!(of("smtp://localhost"), Some((Protection::None, 25)));
        assert_eq!(of("smtp://me:secret@host:25"), Some((Protection::StartTls, 25)));
        assert_eq!(of("smtps://me:secret@host"), Some((Protection::Tls, 465)));
        for wrong in ["host:25", "https://host", "smtp://me@host", "smtp://"] {
            assert_eq!(of(wrong), None, "{wrong}");
        }
    }
}
