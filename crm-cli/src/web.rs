//! `crm web enable`, `disable` and `login`, and `crm api-token`.

use crate::args::{EnableArgs, Format, TokenCmd, WebCmd};
use crate::clock::sortable;
use crate::fail::{Fail, version_of};
use crate::shell::Shell;
use crate::ui::table;
use anyhow::Context;
use crm_proto::client::ClientError;
use crm_proto::local::{Reply, Request};
use crm_proto::web::{SETTINGS_FILE, Settings};
use serde_json::json;
use std::io::ErrorKind;

const UNIT: &str = "crm-web";

/// Carries out one command of `crm web`.
pub(crate) fn run(shell: &mut Shell<'_>, command: WebCmd) -> Result<(), Fail> {
    match command {
        WebCmd::Enable(args) => enable(shell, args),
        WebCmd::Disable => {
            if has_unit(shell) {
                systemctl(shell, &["disable", "--now", UNIT])?;
            } else {
                shell.ui.say("systemd does not have the unit crm-web: end `crm web` yourself");
            }
            let path = shell.options.settings.join(SETTINGS_FILE);
            crm_host::durable::remove(&path)
                .with_context(|| format!("remove {}", path.display()))?;
            shell.ui.say("the page, the API and the metrics are off on this node");
            Ok(())
        }
        WebCmd::Login => {
            let (me, secret) = (shell.daemon.status()?.me, secret(shell, &Request::LoginLink)?);
            let base = match settings(shell)? {
                Some(settings) => settings.url(&me),
                None => {
                    shell.ui.say(
                        "note: you may not read the settings, so correct the address if needed",
                    );
                    format!("https://{me}:7640")
                }
            };
            // A browser does not send the fragment, so no log has it.
            shell.ui.data(&format!("{base}/login#{secret}"));
            Ok(())
        }
    }
}

/// Returns the settings; `None` if the user may not read them.
fn settings(shell: &Shell<'_>) -> Result<Option<Settings>, Fail> {
    let path = shell.options.settings.join(SETTINGS_FILE);
    match std::fs::read(&path) {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(None),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            Err(Fail::with_remedy("the web page is off on this node", "crm web enable"))
        }
        read => {
            let read = read.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
            Ok(Some(read.with_context(|| format!("read {}", path.display()))?))
        }
    }
}

fn secret(shell: &mut Shell<'_>, request: &Request) -> Result<String, Fail> {
    if let Reply::Token(secret) = shell.daemon.ask(request)? {
        Ok(secret)
    } else {
        Err(Fail::unexpected())
    }
}

fn has_unit(shell: &Shell<'_>) -> bool {
    let said = (shell.hooks.run_program)("systemctl", &["show", "--property=LoadState", UNIT]);
    said.is_ok_and(|said| !said.contains("not-found"))
}

fn systemctl(shell: &Shell<'_>, args: &[&str]) -> Result<(), Fail> {
    let failed =
        |error: std::io::Error| Fail::with_remedy(error.to_string(), "see `journalctl -u crm-web`");
    (shell.hooks.run_program)("systemctl", args).map(drop).map_err(failed)
}

fn enable(shell: &mut Shell<'_>, args: EnableArgs) -> Result<(), Fail> {
    let EnableArgs { listen, metrics, certificate, key, names, user } = args;
    if (shell.hooks.node_settings)()?.is_none() {
        return Err(Fail::with_remedy(
            "this machine is in no cluster",
            "crm cluster init, or crm cluster join",
        ));
    }
    if listen.port() == metrics.port() {
        return Err(Fail::refused("--listen and --metrics need different ports"));
    }
    let absolute = |path| std::path::absolute(path).context("find the current directory");
    let certificate = certificate.map(absolute).transpose()?.zip(key.map(absolute).transpose()?);
    let settings = Settings { listen, metrics, user, certificate, names };
    let note = (shell.hooks.prepare_web)(&settings)
        .map_err(|error| Fail::refused(format!("{error:#}")))?;
    let (path, text) =
        (shell.options.settings.join(SETTINGS_FILE), serde_json::to_vec_pretty(&settings));
    crm_host::durable::replace(&path, &text.context("write JSON")?, 0o644)
        .with_context(|| format!("write {}", path.display()))?;
    if has_unit(shell) {
        systemctl(shell, &["enable", UNIT])?;
        systemctl(shell, &["restart", UNIT])?;
    } else {
        shell.ui.say("systemd does not have the unit crm-web: start `crm web` yourself, as root");
    }
    let host = nix::unistd::gethostname().context("read the host name")?;
    shell.ui.say(&format!(
        "page and API:  {}\nmetrics:       http://{metrics}/metrics\n{note}log in:        crm web login",
        settings.url(&host.to_string_lossy())
    ));
    Ok(())
}

/// Carries out one command of `crm api-token`.
pub(crate) fn tokens(shell: &mut Shell<'_>, command: TokenCmd) -> Result<(), Fail> {
    match command {
        TokenCmd::Create { name, role, span } => {
            let words = format!(
                "the token {name} has the role {role} until {}. It is shown this once:",
                sortable(crm_host::wall_ms() + span, &shell.zone)
            );
            let secret = secret(shell, &Request::CreateApiToken { name, role, for_ms: span })?;
            shell.ui.say(&words);
            shell.ui.data(&secret);
        }
        TokenCmd::Revoke { name } => {
            version_of(shell.daemon.change(&Request::RevokeApiToken { name: name.clone() })?)?;
            shell.ui.say(&format!("the token {name} is revoked"));
        }
        TokenCmd::List { output } => {
            let status = shell.daemon.status()?;
            let tokens = status.state.tokens.iter();
            if output == Format::Json {
                let one = |(name, grant): (_, &crm_core::access::Grant)| json!({ "name": name, "role": grant.role, "by": grant.by, "until_ms": grant.until_ms });
                return shell.json(&tokens.map(one).collect());
            }
            let mut rows =
                vec![["NAME", "ROLE", "CREATED BY", "EXPIRES"].map(str::to_owned).to_vec()];
            rows.extend(tokens.map(|(name, grant)| {
                let over = if grant.until_ms <= status.now_ms { " (expired)" } else { "" };
                let until = sortable(grant.until_ms, &shell.zone) + over;
                vec![name.clone(), grant.role.to_string(), grant.by.clone(), until]
            }));
            shell.ui.data(&table(&rows, ""));
        }
    }
    Ok(())
}
