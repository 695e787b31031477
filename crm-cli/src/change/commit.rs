//! Commits a new configuration: completes it, checks it, and applies all of it or nothing.

use crate::change::running::Consent;
use crate::change::{missing_agents, running};
use crate::fail::{Fail, version_of};
use crate::files::text_file::{fill_in_for, refuse};
use crate::shell::Shell;
use crate::volume;
use crm_core::check::{Findings, Spans, findings};
use crm_core::cib::Cib;
use crm_core::diff;
use crm_core::lint::lint;
use crm_core::merge::{Choices, merge};
use crm_core::store::Outcome;
use crm_core::temporary;
use crm_proto::local::Request;

/// A configuration to commit.
pub(crate) struct NewConfiguration<'a> {
    /// The configuration on which it is based.
    pub(crate) base: &'a Cib,
    /// The version of `base`.
    pub(crate) version: u64,
    /// The new configuration.
    pub(crate) cib: Cib,
    /// Where each part was written, for diagnostics.
    pub(crate) spans: &'a Spans,
    /// Message for the history: the command that was used.
    pub(crate) message: String,
    /// It may delete a volume in use.
    pub(crate) force: bool,
}

/// Checks and commits a configuration. Returns what was committed and its version. The caller then
/// calls [`volume::follow`].
pub(crate) fn commit(
    shell: &mut Shell<'_>,
    wanted: NewConfiguration<'_>,
) -> Result<(Cib, u64), Fail> {
    let NewConfiguration { base, version, mut cib, spans, message, force } = wanted;
    let names = base.nodes.iter().map(|node| &node.name);
    let deleted: Vec<&String> = names.filter(|name| cib.node(name).is_none()).collect();
    fill_in_for(shell, base, &mut cib)?;
    if !deleted.is_empty() && shell.options.shadow.is_none() {
        let state = shell.daemon.status()?.state;
        cib.nodes.retain(|node| !deleted.contains(&&node.name) || state.needs_node(&node.name));
    }
    temporary::keep_nodes(base, &mut cib);
    let Findings { errors, warnings } = check(shell, base, &cib, spans);
    for warning in &warnings {
        shell.ui.say(&warning.render());
    }
    if !errors.is_empty() {
        return Err(refuse(&errors));
    }
    volume::check_change(shell, base, &cib)?;
    brief_lint(shell, base, &cib);
    fits_members(shell, &cib)?;
    let (sent, words) = (cib.clone(), message.clone());
    let outcome = match shell.options.trial_ms {
        Some(for_ms) => shell.daemon.change(&Request::CommitOnTrial {
            base: version,
            cib: Box::new(sent),
            message: words,
            for_ms,
        })?,
        None => shell.daemon.commit(version, sent, words, force || shell.force)?,
    };
    match outcome {
        Outcome::Outdated { version: now } => {
            let (newest, current) = shell.daemon.cib()?;
            // Two new volumes may have the same port or disk.
            let apart =
                newest > version && (cib.has_volumes_of(base) || current.has_volumes_of(base));
            let Some(merged) =
                merge(Some(base), &current, &cib, &Choices::default()).ok().filter(|_| apart)
            else {
                return Err(outdated(base, version, &current, now, &cib));
            };
            // The other change may have put a volume to use that this one deletes.
            let consent = |loss: &_| Consent::of(loss, force, true);
            running::warn(shell, &current, &merged, &consent)?;
            shell.ui.say(&format!("merged with version {newest}, which has changed other objects"));
            commit(
                shell,
                NewConfiguration {
                    base: &current,
                    version: newest,
                    cib: merged,
                    spans,
                    message,
                    force,
                },
            )
        }
        outcome @ (Outcome::Done { .. } | Outcome::Refused { .. } | Outcome::Stale) => {
            let made = version_of(outcome)?;
            shell.ui.say(&format!("committed: version {made}"));
            if let Some(ms) = shell.options.trial_ms {
                shell.ui.say(&format!(
                    "it is taken back in {}, unless you run `crm confirm`",
                    crate::clock::span(ms)
                ));
            }
            missing_agents::warn(shell, base, &cib);
            Ok((cib, made))
        }
    }
}

/// Refuses what an older daemon would leave out, because it does not know it.
fn fits_members(shell: &mut Shell<'_>, cib: &Cib) -> Result<(), Fail> {
    if let Err(part) = cib.fits_level_3()
        && shell.options.shadow.is_none()
        && shell.daemon.status()?.state.builds.values().any(|build| build.level < 4)
    {
        return Err(Fail::with_remedy(
            format!("{part} needs feature level 4"),
            "upgrade crm on all members first",
        ));
    }
    Ok(())
}

/// Returns the problems of a new configuration that the present one does not have.
pub(crate) fn check(shell: &Shell<'_>, base: &Cib, cib: &Cib, spans: &Spans) -> Findings {
    findings(base, cib, spans, (shell.hooks.agent_catalog)().as_ref())
}

/// Prints a line for each lint finding that this change adds.
fn brief_lint(shell: &mut Shell<'_>, base: &Cib, cib: &Cib) {
    let before = lint(base);
    let new: Vec<_> = lint(cib).into_iter().filter(|f| !before.contains(f)).collect();
    for finding in &new {
        shell.ui.say(&format!("warning[{}]: {}: {}", finding.code, finding.object, finding.text));
    }
    if !new.is_empty() {
        shell.ui.say("(`crm lint` shows the remedies)");
    }
}

/// Returns the error for a commit that is based on an old version. It shows what has changed since.
fn outdated(base: &Cib, version: u64, current: &Cib, now: u64, mine: &Cib) -> Fail {
    let theirs = diff::render(&diff::diff(base, current));
    let mine = diff::render(&diff::diff(base, mine));
    Fail::with_remedy(
        format!(
            "not committed: the change is based on version {version}, but the configuration is now at version {now}\n\
             changed meanwhile:\n{}\nyour change:\n{}",
            indented(&theirs),
            indented(&mine)
        ),
        "make the change again, based on the current version (in a session: `refresh` first)",
    )
}

fn indented(text: &str) -> String {
    if text.is_empty() {
        return "  (no difference)".to_owned();
    }
    text.lines().map(|line| format!("  {line}")).collect::<Vec<_>>().join("\n")
}
