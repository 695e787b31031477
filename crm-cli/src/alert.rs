//! `crm alert`: the channels through which the cluster tells of its problems.

use crate::args::{AlertCmd, ChannelArgs, ChannelCmd, Format};
use crate::clock::sortable;
use crate::fail::{Fail, version_of};
use crate::shell::Shell;
use crate::ui::table;
use anyhow::Context;
use crm_core::alarm::{Alerts, Channel, Destination, Medium};
use crm_core::secret::Content;
use crm_core::store::{Command, State, plain_name};
use crm_proto::local::Request;
use serde_json::json;
use std::os::unix::fs::PermissionsExt;

/// The longest silence, in milliseconds. One that is forgotten must end.
const SILENCE_MAX_MS: u64 = 7 * 86_400_000;

/// Carries out one command.
pub(crate) fn run(shell: &mut Shell<'_>, command: AlertCmd) -> Result<(), Fail> {
    let status = shell.daemon.status()?;
    let alerts = &status.state.alerts;
    match command {
        AlertCmd::Add(channel) => add(shell, &status.state, channel),
        AlertCmd::List { output: Format::Text } => {
            let text = list(shell, alerts, status.now_ms);
            shell.ui.data(&text);
            Ok(())
        }
        AlertCmd::List { output: Format::Json } => shell.json(&json!({
            "layout": 1,
            "channels": alerts.channels,
            "silence": alerts.silence_at(status.now_ms),
            "open": alerts.ledger.open,
            "undelivered": alerts.ledger.outbox,
        })),
        AlertCmd::Test { name } => test(shell, alerts, name),
        AlertCmd::Silence { span, .. } => {
            if span.is_some_and(|ms| ms > SILENCE_MAX_MS) {
                return Err(Fail::with_remedy(
                    "a silence lasts up to 168h",
                    "give a time such as 2h",
                ));
            }
            version_of(shell.daemon.change(&Request::Silence { for_ms: span })?)?;
            let until = span.map(|ms| sortable(status.now_ms + ms, &shell.zone));
            shell.ui.say(&until.map_or_else(
                || "problems are told again".to_owned(),
                |until| format!("no new problem is told until {until}"),
            ));
            Ok(())
        }
        AlertCmd::Remove { name } => {
            let secret = !matches!(known(alerts, &name)?.medium, Medium::Handler(_));
            version_of(
                shell.daemon.change(&Request::SetChannel { name: name.clone(), channel: None })?,
            )?;
            if secret && !status.state.is_witness(&status.me) {
                store(shell, &name, &Destination::default())?;
            }
            shell.ui.say(&format!("{name} is removed"));
            Ok(())
        }
    }
}

fn known<'a>(alerts: &'a Alerts, name: &str) -> Result<&'a Channel, Fail> {
    let unknown = || Fail::with_remedy(format!("there is no channel `{name}`"), "crm alert list");
    alerts.channels.get(name).ok_or_else(unknown)
}

fn store(shell: &mut Shell<'_>, name: &str, to: &Destination) -> Result<(), Fail> {
    let content = Content(serde_json::to_string(to).context("write the destination")?);
    shell.daemon.done(&Request::SetSecret { file: Channel::file(name), content }).map(drop)
}

/// Returns the first word of a command line, without the quotes of the shell.
fn first_word(command: &str) -> String {
    let (mut word, mut quote, mut chars) = (String::new(), None, command.trim_start().chars());
    while let Some(c) = chars.next() {
        match (quote, c) {
            (None, '\'' | '"') => quote = Some(c),
            (None, '\\') => word.extend(chars.next()),
            (None, _) if c.is_whitespace() || ";&|<>".contains(c) => break,
            _ if quote == Some(c) => quote = None,
            _ => word.push(c),
        }
    }
    word
}

/// Refuses a handler that cannot start. Nobody would notice that before the fault that it is for.
fn check_program(command: &str) -> Result<(), Fail> {
    let program = first_word(command);
    let absolute = "begin the command with the whole path of its program, such as /usr/bin/logger";
    if program.is_empty() {
        return Err(Fail::with_remedy("the handler has no command", absolute));
    }
    if !program.starts_with('/') {
        return Err(Fail::with_remedy(format!("`{program}` is not an absolute path"), absolute));
    }
    let why = match std::fs::metadata(&program) {
        Ok(file) if file.is_file() && file.permissions().mode() & 0o111 != 0 => return Ok(()),
        Ok(_) => format!("{program} on this node is not an executable file"),
        Err(error) => format!("{program} on this node: {error}"),
    };
    Err(Fail::with_remedy(why, "correct the path, or install the program on every node"))
}

fn add(shell: &mut Shell<'_>, state: &State, command: ChannelCmd) -> Result<(), Fail> {
    let at = |url| Destination { url, ..Destination::default() };
    let named = |name| ChannelArgs { name: Some(name), ..ChannelArgs::default() };
    let (medium, mut to, common) = match command {
        ChannelCmd::Mail { to, server, from, common } => {
            (Medium::Mail, Destination { to, from, ..at(server) }, common)
        }
        ChannelCmd::Webhook { url, common } => (Medium::Webhook, at(url), common),
        ChannelCmd::Ntfy { url, common } => (Medium::Ntfy, at(url), common),
        ChannelCmd::Heartbeat { url, name } => (Medium::Heartbeat, at(url), named(name)),
        ChannelCmd::Handler { when, command, name } => {
            check_program(&command)?;
            (Medium::Handler(when), at(command), named(name.unwrap_or_else(|| when.to_string())))
        }
    };
    // A second channel of a kind must not replace the first by accident.
    let (name, meant) =
        common.name.map_or_else(|| (medium.to_string(), false), |name| (name, true));
    plain_name(&name).map_err(Fail::refused)?;
    if !meant && state.alerts.channels.contains_key(&name) {
        let remedy = format!("give this one another --name, or replace it with --name {name}");
        return Err(Fail::with_remedy(format!("there is a channel `{name}` already"), remedy));
    }
    if let Some(file) = &common.secret_file {
        let text = crm_host::input::read_to_string(file);
        let text = text.map_err(|error| Fail::refused(format!("{}: {error}", file.display())))?;
        let secret = text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']);
        if secret.is_empty() || secret.contains(char::is_control) {
            return Err(Fail::refused(format!(
                "{} must have one line: the secret",
                file.display()
            )));
        }
        to.secret = Some(secret.to_owned());
    }
    to.page = common.page;
    let is_handler = matches!(medium, Medium::Handler(_));
    let shown =
        if is_handler { Ok(to.url.clone()) } else { (shell.hooks.check_destination)(medium, &to) };
    let channel = Channel {
        medium,
        shown: shown.map_err(|e| Fail::refused(format!("{e:#}")))?,
        failing: None,
    };
    let entry =
        crm_core::alarm::AlertEntry::Channel { name: name.clone(), channel: Some(channel.clone()) };
    state.may_propose(&Command::Alert(entry)).map_err(Fail::refused)?;
    let mut key = None;
    if medium == Medium::Webhook && to.secret.is_none() {
        let parts = [crate::files::random::nonzero()?, crate::files::random::nonzero()?];
        key = Some(to.secret.insert(format!("{:016x}{:016x}", parts[0], parts[1])).clone());
    }
    if !is_handler {
        store(shell, &name, &to)?;
    }
    let words = format!("{name} is added: {}", channel.shown);
    version_of(
        shell.daemon.change(&Request::SetChannel { name: name.clone(), channel: Some(channel) })?,
    )?;
    shell.ui.say(&if is_handler {
        words
    } else {
        format!("{words}\ntry it: crm alert test {name}")
    });
    if let Some(key) = key {
        shell.ui.say("the key of its signatures, shown this once:");
        shell.ui.data(&key);
    }
    Ok(())
}

fn test(shell: &mut Shell<'_>, alerts: &Alerts, name: Option<String>) -> Result<(), Fail> {
    let all = alerts.channels.iter().filter(|(_, c)| !matches!(c.medium, Medium::Handler(_)));
    let names = name.map_or_else(|| all.map(|(name, _)| name.clone()).collect(), |name| vec![name]);
    if names.is_empty() {
        return Err(Fail::with_remedy("there is no channel", "crm alert add --help"));
    }
    let mut failed = false;
    for name in names {
        let result = shell.daemon.done(&Request::TestChannel { name });
        failed |= result.is_err();
        shell.ui.say(&result.unwrap_or_else(|fail| fail.words()));
    }
    if failed { Err(Fail::Said) } else { Ok(()) }
}

fn list(shell: &Shell<'_>, alerts: &Alerts, now_ms: u64) -> String {
    if alerts.channels.is_empty() {
        return "No channel: nobody is told of problems. See `crm alert add --help`.".to_owned();
    }
    let mut rows = vec![["NAME", "KIND", "TO", "STATE"].map(str::to_owned).to_vec()];
    for (name, channel) in &alerts.channels {
        let waiting = alerts.ledger.outbox.iter().filter(|l| l.channels.contains(name)).count();
        let state = match &channel.failing {
            Some(why) => format!("FAILING, {waiting} waiting: {why}"),
            None => "no failure".to_owned(),
        };
        rows.push(vec![name.clone(), channel.medium.to_string(), channel.shown.clone(), state]);
    }
    let mut text = table(&rows, "");
    if let Some(silence) = alerts.silence_at(now_ms) {
        text += &format!(
            "Silenced until {} by {}\n",
            sortable(silence.until_ms, &shell.zone),
            silence.by
        );
    }
    let open = alerts.ledger.open.values();
    let open: Vec<_> =
        open.map(|a| vec![sortable(a.since_ms, &shell.zone), a.text.clone()]).collect();
    if !open.is_empty() {
        text += &format!("Told, and not ended:\n{}", table(&open, "  "));
    }
    text
}

#[cfg(test)]
mod tests {
    use crate::test_bed::{Bed, Scratch};

    #[test]
    fn a_channel_is_not_replaced_by_accident_and_needs_the_feature_level() {
        let mut bed = Bed::new();
        let add = ["alert", "add", "webhook", "https://hooks.example.org/T0/secret"];
        let (code, _, words) = bed.crm(&add);
        assert!(code == 1 && words.contains("needs feature level"), "{words}");
        bed.state.level = crm_core::store::LEVEL;
        let (code, key, words) = bed.crm(&add);
        assert!(code == 0 && key.trim().len() == 32, "{words}");
        assert!(bed.crm(&add).2.contains("--name webhook"));
        assert!(bed.crm(&["alert", "list"]).1.contains("webhook  webhook"));
        assert!(bed.crm(&["alert", "remove", "webhok"]).2.contains("no channel `webhok`"));
        assert_eq!(bed.crm(&["alert", "remove", "webhook"]).0, 0);
        assert!(bed.crm(&["alert", "list"]).1.starts_with("No channel"));
    }

    #[test]
    fn a_handler_needs_the_absolute_path_of_a_program_of_this_node() {
        let mut bed = Bed::new();
        bed.state.level = crm_core::store::LEVEL;
        let plain = Scratch::new("handler", "");
        for (command, why) in [
            ("sh -c true", "`sh` is not an absolute path"),
            (" ", "the handler has no command"),
            ("/no/such/program root", "/no/such/program on this node: No such file"),
            ("/bin", "/bin on this node is not an executable file"),
            (&plain.path(), "is not an executable file"),
        ] {
            let (code, _, words) = bed.crm(&["alert", "add", "handler", "split-brain", command]);
            assert!(code == 1 && words.contains(why), "{command}: {words}");
        }
        assert!(bed.state.alerts.channels.is_empty());
        for command in ["/bin/sh", " /bin/sh -c true", "'/bin/sh' x", "\"/bin/sh\"", "/bin/sh;x"] {
            let (code, _, words) = bed.crm(&["alert", "add", "handler", "split-brain", command]);
            assert_eq!(code, 0, "{command}: {words}");
        }
    }
}
