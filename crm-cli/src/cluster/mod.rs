//! `crm cluster`: creates and joins clusters (through functions of the daemon's package), creates
//! tokens and shows members.

pub(crate) mod admin;
pub(crate) mod crash;
pub(crate) mod health;
pub(crate) mod merge;
pub(crate) mod own_address;
pub(crate) mod remote_run;
pub(crate) mod services;

use crate::args::{ClusterCmd, Format, HereArgs, StopArgs};
use crate::clock::sortable;
use crate::fail::{Fail, version_of};
use crate::shell::{InitArgs, JoinArgs, Shell};
use crate::ui::table;
use anyhow::Context;
use crm_core::store::State;
use crm_proto::local::{Mode, Request, StatusReply};
use jiff::tz::TimeZone;

/// Carries out one command.
pub(crate) fn run(shell: &mut Shell<'_>, command: ClusterCmd) -> Result<(), Fail> {
    match command {
        ClusterCmd::Init { name, here } => {
            let HereArgs { node, address, links, start } = here;
            let node = this_node(node)?;
            let address = own_address::or_own(shell, address, &node, None)?;
            let words = (shell.hooks.cluster_init)(InitArgs { name, node, address, links })?;
            shell.ui.say(&words);
            services::first_start(shell, start)?;
            shell.ui.say("then join:   crm cluster token");
            Ok(())
        }
        ClusterCmd::Join { peer, token, witness, here } => {
            let HereArgs { node, address, links, start } = here;
            let node = this_node(node)?;
            let address = own_address::or_own(shell, address, &node, Some(&peer))?;
            let join = JoinArgs { peer, token, node, address, links, witness };
            let words = (shell.hooks.cluster_join)(join)?;
            shell.ui.say(&words);
            services::first_start(shell, start)
        }
        ClusterCmd::Start(members) => services::start_on(shell, &members),
        ClusterCmd::Stop { args, members } => services::stop_on(shell, args, &members),
        ClusterCmd::Restart { timeout, members } => {
            services::stop_on(shell, StopArgs { keep_daemons: false, timeout }, &members)?;
            services::start_on(shell, &members)
        }
        ClusterCmd::Enable => services::at_boot(shell, true),
        ClusterCmd::Disable => services::at_boot(shell, false),
        ClusterCmd::WaitForStartup { timeout } => services::wait_for_startup(shell, timeout),
        ClusterCmd::Rename { name } => rename(shell, &name),
        ClusterCmd::CrashTest(args) => crash::run(shell, args),
        ClusterCmd::Health => health::run(shell),
        ClusterCmd::Run { command, nodes } => remote_run::run(shell, &command, &nodes),
        ClusterCmd::Copy { file, nodes } => remote_run::copy(shell, &file, &nodes),
        ClusterCmd::Remove { node, force } => admin::remove(shell, node, force),
        ClusterCmd::Leave => admin::leave(shell),
        ClusterCmd::Rotate { node, all: _ } => admin::rotate(shell, node),
        ClusterCmd::Address { node, address, links } => {
            let words = shell.daemon.done(&Request::Relocate { node, address, links })?;
            shell.ui.say(&words);
            Ok(())
        }
        ClusterCmd::Token { ttl } => {
            let token = shell.daemon.token(ttl.div_ceil(1000).max(1))?;
            shell.ui.data(&token);
            Ok(())
        }
        ClusterCmd::Force { accept_divergence } => {
            let standing = shell.daemon.done(&Request::Force { accept_divergence })?;
            shell.ui.say(&standing);
            if accept_divergence {
                shell.ui.say(
                    "warning: services start on the data of this node, which may lack the last \
                     writes. The other nodes may have them: keep their disks, and do not start \
                     them as they are if they have gone on without this node",
                );
            }
            Ok(())
        }
        ClusterCmd::Unblock => {
            let words = shell.daemon.done(&Request::CancelWait)?;
            shell.ui.say(&words);
            Ok(())
        }
        ClusterCmd::Merge(args) => merge::run(shell, &args),
        ClusterCmd::Status { output } => show(shell, output),
    }
}

fn show(shell: &mut Shell<'_>, output: Format) -> Result<(), Fail> {
    let status = shell.daemon.status()?;
    match output {
        Format::Json => shell.json(&json(&status))?,
        Format::Text => shell.ui.data(&text(&status, &shell.zone)),
    }
    Ok(())
}

fn rename(shell: &mut Shell<'_>, name: &str) -> Result<(), Fail> {
    version_of(shell.daemon.change(&Request::Rename { name: name.to_owned() })?)?;
    shell.ui.say(&format!("the cluster is called {name} now"));
    Ok(())
}

/// Returns this node's name: the given one, or the host name without its domain.
fn this_node(given: Option<String>) -> Result<String, Fail> {
    if let Some(node) = given {
        return Ok(node);
    }
    let host = nix::unistd::gethostname().context("read the host name")?;
    let host = host.to_string_lossy().into_owned();
    Ok(host.split('.').next().unwrap_or(&host).to_owned())
}

const fn mode_words(mode: Mode) -> &'static str {
    match mode {
        Mode::Joining => "joining",
        Mode::Leader => "leader",
        Mode::Follower => "follower",
        Mode::Alone => {
            "ALONE (its peer is lost; services keep running, the configuration is read-only)"
        }
        Mode::NoQuorum => "NO QUORUM (may not run resources)",
    }
}

/// Returns a text with the members and what this node may do.
pub(crate) fn text(status: &StatusReply, zone: &TimeZone) -> String {
    let state = &status.state;
    let mut out = format!(
        "cluster {}  {}\nthis node {}: {}\nleader {}  quorum {}\n",
        state.cluster_name,
        state.cluster_uuid,
        status.me,
        mode_words(status.mode),
        status.leader.as_deref().unwrap_or("NONE"),
        if status.quorate { "yes" } else { "NO" },
    );
    out.push_str(&format!("feature level {}{}\n", state.feature_level(), ahead(state)));
    if let Some(votes) = &status.votes {
        out.push_str(&format!(
            "votes: {}: {}{}\n",
            if votes.quorate { "quorate" } else { "NOT QUORATE" },
            votes.words,
            if votes.struck.is_empty() {
                String::new()
            } else {
                let struck: Vec<&str> = votes.struck.iter().map(String::as_str).collect();
                format!(" (not counted now: {})", struck.join(", "))
            }
        ));
    }
    let learns = |name: &&String| !status.voters.is_empty() && !status.voters.contains(*name);
    let with_reason = |name: &String| match state.gave_up_vote(name, &status.voters) {
        true => format!("{name} (gave it up when it stopped)"),
        false => name.clone(),
    };
    let learners: Vec<String> = state.members.keys().filter(learns).map(with_reason).collect();
    if !learners.is_empty() {
        out.push_str(&format!("members without a vote now: {}\n", learners.join(", ")));
    }
    if let Some(waiting) = &status.waiting {
        out.push_str(&format!("waiting: {waiting}\n"));
    }
    if !status.standing.is_empty() {
        out.push_str(&format!("standing: {}\n", status.standing));
    }
    for generation in &status.generations {
        out.push_str(&format!("  {generation}\n"));
    }
    out.push_str(&reversions(status, zone));
    let mut rows = vec![
        ["MEMBER", "ID", "ROLE", "ADDRESS", "HEARTBEAT", "ONLINE"].map(str::to_owned).to_vec(),
    ];
    for (name, member) in &state.members {
        let line = status.nodes.get(name);
        let witness = status.witnesses.get(name).copied();
        let yes = |flag: Option<bool>| if flag == Some(true) { "yes" } else { "NO" }.to_owned();
        rows.push(vec![
            name.clone(),
            member.raft_id.to_string(),
            if member.role.is_witness() { "witness" } else { "node" }.to_owned(),
            member.address.clone(),
            yes(witness.or_else(|| line.map(|l| l.alive))),
            if member.role.is_witness() { "-".to_owned() } else { yes(line.map(|l| l.online)) },
        ]);
    }
    out.push_str(&table(&rows, ""));
    out.push_str(&links(status));
    out
}

/// Returns a line for each member whose log has gone back.
fn reversions(status: &StatusReply, zone: &TimeZone) -> String {
    let mut out = String::new();
    for (name, line) in &status.reversions {
        let end = line.caught_up_ms.map_or_else(
            || "has NOT caught up".to_owned(),
            |at| format!("caught up after its start at {}", sortable(at, zone)),
        );
        out.push_str(&format!("the log of {name} went back and {end}\n"));
    }
    out
}

/// Returns which nodes support a higher feature level than the cluster uses, and which nodes hold
/// it back.
fn ahead(state: &State) -> String {
    let level = state.feature_level();
    let able: Vec<&str> =
        state.members.keys().filter(|n| state.level_of(n) > level).map(String::as_str).collect();
    let old: Vec<&str> =
        state.members.keys().filter(|n| state.level_of(n) == level).map(String::as_str).collect();
    if able.is_empty() {
        return String::new();
    }
    format!(" ({} could use a higher level: upgrade {})", able.join(", "), old.join(", "))
}

/// Returns a table of the links to the other members.
fn links(status: &StatusReply) -> String {
    let titles = ["LINK TO", "NO", "ADDRESS", "STATE", "RTT", "LAST HEARD", ""];
    let mut rows = vec![titles.map(str::to_owned).to_vec()];
    for (name, line) in &status.nodes {
        for (number, link) in (1..).zip(&line.links) {
            let state = if link.up { "up" } else { "DOWN" };
            let rtt = link.rtt_us.filter(|_| link.up).map_or_else(|| "-".to_owned(), millis);
            let heard = link.heard_ms_ago.map_or_else(|| "never".to_owned(), ago);
            let note = if link.in_use && line.links.len() > 1 { "in use" } else { "" };
            rows.push(vec![
                name.clone(),
                number.to_string(),
                link.address.clone(),
                state.to_owned(),
                rtt,
                heard,
                note.to_owned(),
            ]);
        }
    }
    if rows.len() == 1 { String::new() } else { format!("\n{}", table(&rows, "")) }
}

/// Formats microseconds as milliseconds.
fn millis(us: u64) -> String {
    format!("{}.{:02} ms", us / 1000, us % 1000 / 10)
}

fn ago(ms: u64) -> String {
    format!("{}.{} s ago", ms / 1000, ms % 1000 / 100)
}

fn json(status: &StatusReply) -> serde_json::Value {
    serde_json::json!({
        "cluster_name": status.state.cluster_name,
        "cluster_uuid": status.state.cluster_uuid,
        "me": status.me,
        "mode": status.mode,
        "leader": status.leader,
        "quorate": status.quorate,
        "votes": status.votes,
        "waiting": status.waiting,
        "standing": status.standing,
        "generations": status.generations,
        "reversions": status.reversions,
        "feature_level": status.state.feature_level(),
        "members": status.state.members.iter().map(|(name, member)| {
            let line = status.nodes.get(name);
            let witness = status.witnesses.get(name).copied();
            serde_json::json!({
                "name": name,
                "raft_id": member.raft_id,
                "role": member.role,
                "votes": status.voters.contains(name),
                "gave_up_vote": status.state.gave_up_vote(name, &status.voters),
                "build": status.state.builds.get(name),
                "address": member.address,
                "links": member.links,
                "link_states": line.map(|l| &l.links),
                "alive": witness.unwrap_or_else(|| line.is_some_and(|l| l.alive)),
                "online": line.is_some_and(|l| l.online),
            })
        }).collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_bed::Bed;
    use crm_proto::local::LinkLine;

    #[test]
    fn a_link_that_is_down_is_an_alarm_while_its_node_lives() {
        let mut status = Bed::new().picture();
        let link = |number: u8, up: bool| LinkLine {
            address: format!("10.0.{number}.2:7631"),
            up,
            in_use: up,
            for_ms: 1,
            heard_ms_ago: None,
            rtt_us: None,
        };
        status.nodes.get_mut("delta").unwrap().links = vec![link(0, false), link(1, true)];
        let alarms = |status: &StatusReply| {
            crate::status::picture::Picture::new(status).alarms(&TimeZone::UTC)
        };
        assert_eq!(alarms(&status), ["LINK DOWN: alpha to delta at 10.0.0.2:7631"]);
        status.nodes.get_mut("delta").unwrap().alive = false;
        assert_eq!(alarms(&status), Vec::<String>::new());
    }

    #[test]
    fn links_are_shown_a_line_each_with_the_one_in_use() {
        let mut status = Bed::new().picture();
        assert!(!text(&status, &TimeZone::UTC).contains("LINK TO"), "nothing is known of links");
        let link = |number: u8, up: bool| LinkLine {
            address: format!("10.0.{number}.2:7631"),
            up,
            in_use: up,
            for_ms: 90_000,
            heard_ms_ago: up.then_some(140),
            rtt_us: Some(1_234),
        };
        status.nodes.get_mut("delta").unwrap().links = vec![link(0, false), link(1, true)];
        let shown = text(&status, &TimeZone::UTC);
        let (_, links) = shown.split_once("\n\n").unwrap();
        let want = "\
LINK TO  NO  ADDRESS        STATE  RTT      LAST HEARD
delta    1   10.0.0.2:7631  DOWN   -        never
delta    2   10.0.1.2:7631  up     1.23 ms  0.1 s ago   in use
";
        assert_eq!(links, want);
        let members = &json(&status)["members"];
        assert_eq!(members[1]["link_states"][1]["rtt_us"], 1_234);
        assert_eq!(members[1]["link_states"][0]["up"], false);
    }

    #[test]
    fn a_cluster_gets_another_name_and_keeps_its_identity() {
        let mut bed = Bed::new();
        assert_eq!(bed.crm(&["cluster", "rename", "files"]).0, 0);
        assert_eq!(bed.crm(&["cluster", "rename", "two words"]).0, 1);
        assert!(bed.crm(&["cluster", "status"]).1.starts_with("cluster files  u-1"));
    }
}
