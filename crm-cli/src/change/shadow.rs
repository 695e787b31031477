//! `crm cib` and `crm -c SHADOW`: changes are prepared on a copy of the configuration and committed
//! later, as a whole.
//!
//! While a shadow is in use, commands talk to [`OnShadow`] instead of the daemon. It applies
//! commits to the copy, by the rules of the cluster, and refuses all other changes.

use crate::args::{CibCmd, NewWord};
use crate::change::commit::{NewConfiguration, commit};
use crate::change::running;
use crate::fail::Fail;
use crate::shell::{Options, Shell};
use crate::volume;
use anyhow::Context;
use crm_core::check::Spans;
use crm_core::cib::Cib;
use crm_core::diff::{diff, render};
use crm_core::store::{Command, Outcome};
use crm_core::xml;
use crm_proto::client::Daemon;
use crm_proto::connection::CallError;
use crm_proto::local::{Reply, Request, StatusReply};
use serde::{Deserialize, Serialize};
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

/// A copy of the configuration.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Shadow {
    /// Version of the cluster's configuration that was copied.
    copied: u64,
    /// Version of this copy; increases with each change.
    version: u64,
    cib: Cib,
}

impl Shadow {
    /// Copies the cluster's configuration.
    fn of_cluster(shell: &mut Shell<'_>) -> Result<Self, Fail> {
        let (version, cib) = shell.daemon.cib()?;
        Ok(Self { copied: version, version, cib })
    }

    fn read(options: &Options, name: &str) -> Result<Self, Fail> {
        let path = path(options, name)?;
        let text =
            fs::read_to_string(&path).map_err(|error| failed("read", name, &path, &error))?;
        serde_json::from_str(&text).map_err(|error| {
            let why = format!("{} is damaged: {error}", path.display());
            Fail::with_remedy(why, format!("crm cib reset {name}"))
        })
    }

    fn write(&self, options: &Options, name: &str) -> Result<(), Fail> {
        let path = path(options, name)?;
        let text = serde_json::to_string(self).context("write a shadow")?;
        write_private(&path, &text).map_err(|error| failed("write", name, &path, &error))?;
        let Some(path) = xml_path(options, name) else { return Ok(()) };
        let xml = xml::write(&xml::Document { cib: self.cib.clone(), ..xml::Document::default() });
        write_private(&path, &xml.to_string()).map_err(|error| failed("write", name, &path, &error))
    }
}

/// Returns the file for a copy of a shadow in XML, which programs read where Pacemaker has it.
fn xml_path(options: &Options, name: &str) -> Option<PathBuf> {
    let ours = |folder: &&PathBuf| folder.is_dir() && !Path::new("/usr/sbin/crm_shadow").exists();
    Some(options.xml_shadows.as_ref().filter(ours)?.join(format!("shadow.{name}")))
}

/// Returns the error for a shadow that cannot be read or deleted.
fn failed(what: &str, name: &str, path: &Path, error: &io::Error) -> Fail {
    if error.kind() == ErrorKind::NotFound {
        let why = format!("there is no shadow `{name}`");
        return Fail::with_remedy(why, format!("crm cib new {name}, or `crm cib list`"));
    }
    Fail::refused(format!("cannot {what} {}: {error}", path.display()))
}

/// Returns the file of a shadow.
fn path(options: &Options, name: &str) -> Result<PathBuf, Fail> {
    let good = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    if name.is_empty() || name.starts_with('.') || name == "live" || !name.chars().all(good) {
        let why = format!("`{name}` cannot be the name of a shadow");
        return Err(Fail::with_remedy(why, "use letters, digits, `-`, `_` and `.`"));
    }
    Ok(options.shadows.join(format!("{name}.json")))
}

/// Replaces a file that only its owner may read: the configuration can contain passwords.
pub(crate) fn write_private(path: &Path, text: &str) -> io::Result<()> {
    if let Some(folder) = path.parent() {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    }
    crm_host::durable::replace(path, text.as_bytes(), 0o600)
}

/// Returns the names of all shadows.
fn names(options: &Options) -> Result<Vec<String>, Fail> {
    let folder = &options.shadows;
    let entries = match fs::read_dir(folder) {
        Ok(entries) => entries,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => {
            return Err(Fail::refused(format!("cannot read {}: {error}", folder.display())));
        }
    };
    let mut names = Vec::new();
    for entry in entries {
        let name = entry.with_context(|| format!("read {}", folder.display()))?.file_name();
        names.extend(name.to_str().and_then(|name| name.strip_suffix(".json")).map(str::to_owned));
    }
    names.sort();
    Ok(names)
}

/// Carries out one command of `crm cib`. It works on the cluster, whatever shadow is in use.
pub(crate) fn run(shell: &mut Shell<'_>, command: CibCmd) -> Result<(), Fail> {
    let mut used = shell.options.shadow.take();
    let done = carry_out(shell, command, &mut used);
    shell.options.shadow = used;
    done
}

fn carry_out(
    shell: &mut Shell<'_>,
    command: CibCmd,
    used: &mut Option<String>,
) -> Result<(), Fail> {
    let current = used.clone();
    let given = |name: Option<String>| {
        let why = "no shadow is in use";
        name.or(current)
            .ok_or_else(|| Fail::with_remedy(why, "name one; `crm cib list` lists them"))
    };
    match command {
        CibCmd::New { shadow, force, words } => {
            let force = force || shell.force || words.contains(&NewWord::Force);
            new(shell, &shadow, force, words.contains(&NewWord::Empty))?;
            shell.ui.say(&format!("{shadow} shadow CIB created"));
            *used = Some(shadow);
            Ok(())
        }
        CibCmd::Use { shadow, status: _ } => {
            if shadow == "live" {
                *used = None;
                return Ok(());
            }
            Shadow::read(&shell.options, &shadow)?;
            *used = Some(shadow);
            Ok(())
        }
        CibCmd::Commit { shadow } => commit_shadow(shell, &given(shadow)?),
        CibCmd::Diff { shadow } => {
            let shadow = Shadow::read(&shell.options, &given(shadow)?)?;
            let (_, cib) = shell.daemon.cib()?;
            shell.ui.data(&render(&diff(&cib, &shadow.cib)));
            Ok(())
        }
        CibCmd::List => {
            let names = names(&shell.options)?;
            shell.ui.data(&names.join("\n"));
            Ok(())
        }
        CibCmd::Delete { shadow } => {
            if used.as_ref() == Some(&shadow) {
                return Err(Fail::with_remedy(
                    format!("the shadow {shadow} is in use"),
                    "cib use live",
                ));
            }
            let path = path(&shell.options, &shadow)?;
            fs::remove_file(&path).map_err(|error| failed("delete", &shadow, &path, &error))?;
            if let Some(copy) = xml_path(&shell.options, &shadow) {
                crm_host::durable::remove(&copy)
                    .map_err(|error| failed("delete", &shadow, &copy, &error))?;
            }
            shell.ui.say(&format!("{shadow} shadow CIB deleted"));
            Ok(())
        }
        CibCmd::Reset { shadow } => {
            let name = given(shadow)?;
            Shadow::of_cluster(shell)?.write(&shell.options, &name)?;
            shell.ui.say(&format!("copied live CIB to {name}"));
            Ok(())
        }
    }
}

fn new(shell: &mut Shell<'_>, name: &str, force: bool, empty: bool) -> Result<(), Fail> {
    if !force && path(&shell.options, name)?.exists() {
        let why = format!("there is a shadow `{name}` already");
        return Err(Fail::with_remedy(why, format!("crm cib new {name} --force replaces it")));
    }
    let mut shadow = Shadow::of_cluster(shell)?;
    if empty {
        // Nodes are members of the cluster, whatever the configuration says.
        shadow.cib = Cib { nodes: shadow.cib.nodes, ..Cib::default() };
    }
    shadow.write(&shell.options, name)
}

/// Makes a shadow the configuration of the cluster.
fn commit_shadow(shell: &mut Shell<'_>, name: &str) -> Result<(), Fail> {
    let shadow = Shadow::read(&shell.options, name)?;
    let (version, base) = shell.daemon.cib()?;
    if version != shadow.copied && !shell.force {
        let more = running::data_at_risk(shell, &base, &shadow.cib)?;
        return Err(Fail::with_remedy(
            format!(
                "not committed: the shadow is a copy of version {}, but the configuration is now at version {version}{more}",
                shadow.copied
            ),
            format!(
                "`crm cib diff {name}` shows what a commit would change; `crm --force cib commit {name}` does it"
            ),
        ));
    }
    if base == shadow.cib {
        shell.ui.say("nothing to commit");
        return Ok(());
    }
    let force = shell.force;
    running::check(shell, &base, &shadow.cib, &|loss| running::Consent::of(loss, force, false))?;
    let (cib, spans) = (shadow.cib, Spans::new());
    let message = format!("crm cib commit {name}");
    let wanted = NewConfiguration { base: &base, version, cib, spans: &spans, message, force };
    let (cib, version) = commit(shell, wanted)?;
    Shadow { copied: version, version, cib: cib.clone() }.write(&shell.options, name)?;
    volume::follow(shell, &base, &cib)
}

/// Carries out `work` on a shadow instead of the cluster's configuration.
pub(crate) fn on<T>(
    shell: &mut Shell<'_>,
    name: &str,
    work: impl FnOnce(&mut Shell<'_>) -> Result<T, Fail>,
) -> Result<T, Fail> {
    let shadow = Shadow::read(&shell.options, name)?;
    let mut daemon = OnShadow {
        live: &mut *shell.daemon,
        name: name.to_owned(),
        options: shell.options.clone(),
        shadow,
    };
    let mut inner = Shell {
        daemon: &mut daemon,
        ui: &mut *shell.ui,
        hooks: shell.hooks,
        zone: shell.zone.clone(),
        force: shell.force,
        options: shell.options.clone(),
    };
    let done = work(&mut inner);
    let exit = inner.options.exit;
    shell.options.exit = exit;
    done
}

/// The daemon with a shadow in place of its configuration.
struct OnShadow<'a> {
    live: &'a mut dyn Daemon<Fail>,
    name: String,
    options: Options,
    shadow: Shadow,
}

impl OnShadow<'_> {
    /// Commits a new configuration to the shadow, as the cluster would.
    fn commit(&mut self, base: u64, cib: &Cib, message: &str) -> Result<Reply, CallError> {
        let mut state = match self.live.call(&Request::Status)? {
            Reply::Status(status) => status.state,
            other => return Ok(other),
        };
        state.cib = Arc::new(self.shadow.cib.clone());
        state.version = self.shadow.version;
        let outcome = state.apply(Command::CommitCib {
            base,
            cib: Box::new(cib.clone()),
            author: format!("shadow {}", self.name),
            message: message.to_owned(),
            when_ms: 0,
        });
        if let Outcome::Done { version } = outcome {
            self.shadow.version = version;
            self.shadow.cib = Cib::clone(&state.cib);
            if let Err(fail) = self.shadow.write(&self.options, &self.name) {
                return Ok(Reply::Refused { why: fail.to_string(), remedy: String::new() });
            }
        }
        Ok(Reply::Outcome(outcome))
    }

    /// Shows the shadow in the status of the cluster.
    fn put_in(&self, status: &mut StatusReply) {
        status.state.cib = Arc::new(self.shadow.cib.clone());
        status.state.version = self.shadow.version;
    }
}

impl Daemon<Fail> for OnShadow<'_> {
    fn call(&mut self, request: &Request) -> Result<Reply, CallError> {
        match request {
            Request::Cib => {
                let cib = Arc::new(self.shadow.cib.clone());
                Ok(Reply::Cib { version: self.shadow.version, cib })
            }
            Request::Status | Request::ConfirmedStatus => {
                let mut reply = self.live.call(request)?;
                if let Reply::Status(status) = &mut reply {
                    self.put_in(status);
                }
                Ok(reply)
            }
            Request::Commit { base, cib, message } => self.commit(*base, cib, message),
            Request::WaitIdle { .. } => Ok(Reply::Waited { idle: true }),
            Request::Revision { .. } | Request::Fencing | Request::MissingAgents { .. } => {
                self.live.call(request)
            }
            _ => Ok(Reply::Refused {
                why: format!("this cannot be done with the shadow {}", self.name),
                remedy: "work on the cluster".to_owned(),
            }),
        }
    }

    fn stream(
        &mut self,
        request: &Request,
        until: Option<Instant>,
        each: &mut dyn FnMut(Reply) -> bool,
    ) -> Result<(), CallError> {
        self.live.stream(request, until, each)
    }
}

#[cfg(test)]
mod tests {
    use crate::test_bed::{Bed, Scratch, shown};
    use std::path::PathBuf;

    /// A folder for shadows that is deleted in the end.
    struct Folder(PathBuf);

    impl Folder {
        fn of(bed: &mut Bed, test: &str) -> Self {
            let name = format!("crm-cli-shadows-{}-{test}", std::process::id());
            bed.options.shadows = std::env::temp_dir().join(name);
            Self(bed.options.shadows.clone())
        }
    }

    impl Drop for Folder {
        fn drop(&mut self) {
            std::fs::remove_dir_all(&self.0).unwrap();
        }
    }

    fn ok(bed: &mut Bed, line: &str) -> String {
        let (code, out, said) = bed.crm(&line.split(' ').collect::<Vec<_>>());
        assert_eq!(code, 0, "{line}: {said}");
        out
    }

    #[test]
    fn changes_of_a_shadow_reach_the_cluster_when_it_is_committed() {
        let mut bed = Bed::seeded();
        let _folder = Folder::of(&mut bed, "commit");
        let before = bed.state.clone();
        ok(&mut bed, "configure cib new test --force");
        ok(&mut bed, "-c test configure primitive d Dummy");
        ok(&mut bed, "-c test configure delete loc");
        assert!(ok(&mut bed, "-c test configure show d").starts_with("primitive d"));
        assert!(bed.state == before, "the cluster has changed");
        assert!(ok(&mut bed, "cib diff test").contains("+ primitive d Dummy"));
        assert_eq!(ok(&mut bed, "cib list"), "test\n");
        ok(&mut bed, "cib commit test");
        let text = shown(&bed.state.cib);
        assert!(text.contains("primitive d Dummy") && !text.contains("location loc"), "{text}");
        assert_eq!(bed.state.revisions.last().unwrap().message, "crm cib commit test");
        ok(&mut bed, "cib delete test");
        assert_eq!(ok(&mut bed, "cib list"), "");
    }

    #[test]
    fn a_shadow_of_an_older_version_is_committed_only_by_force() {
        let mut bed = Bed::seeded();
        let _folder = Folder::of(&mut bed, "older");
        ok(&mut bed, "cib new test");
        ok(&mut bed, "-c test configure primitive d Dummy");
        ok(&mut bed, "configure primitive e Dummy");
        let (code, _, said) = bed.crm(&["cib", "commit", "test"]);
        assert!(code == 1 && said.contains("not committed"), "{said}");
        assert!(bed.state.cib.primitive("d").is_none());
        ok(&mut bed, "--force cib commit test");
        assert!(bed.state.cib.primitive("d").is_some() && bed.state.cib.primitive("e").is_none());
    }

    #[test]
    fn commands_for_the_cluster_are_refused_while_a_shadow_is_in_use() {
        let mut bed = Bed::seeded();
        let _folder = Folder::of(&mut bed, "refused");
        let text = "cib\nnew test\nup\nnode fence delta --confirm\n";
        let script = Scratch::new("shadow.crm", text);
        let (code, _, said) = bed.crm(&["-f", &script.path()]);
        assert!(code == 1 && said.contains("works on the cluster only"), "{said}");
        assert!(bed.state.fencing.requests.is_empty());
        let (code, _, said) = bed.crm(&["-c", "other", "configure", "show"]);
        assert!(code == 1 && said.contains("there is no shadow `other`"), "{said}");
    }

    #[test]
    fn a_script_works_on_the_shadow_until_it_uses_the_cluster_again() {
        let mut bed = Bed::new();
        let _folder = Folder::of(&mut bed, "script");
        let text = "cib new test\nconfigure\nprimitive d Dummy\ncommit\nup\ncib use live\nconfigure\nprimitive e Dummy\ncommit\nup\n";
        let script = Scratch::new("shadow.crm", text);
        let (code, _, said) = bed.crm(&["-f", &script.path()]);
        assert_eq!(code, 0, "{said}");
        assert!(bed.state.cib.primitive("d").is_none() && bed.state.cib.primitive("e").is_some());
    }

    #[test]
    fn a_shadow_cannot_be_chosen_for_later_command_lines() {
        let (code, _, words) = Bed::new().crm(&["cib", "use", "test", "withstatus"]);
        assert!(code == 1 && words.contains("crm -c test COMMAND"), "{words}");
    }
}
