//! `edit` and `filter` in `configure`: an editor or another program changes the statements. The
//! result is checked like typed statements.

use crate::change::commit::check;
use crate::fail::Fail;
use crate::files::random;
use crate::files::text_file::{fill_in_for, rebuild, refuse};
use crate::shell::Shell;
use crm_core::check::{Diagnostic, Severity};
use crm_core::text::{Session, StatementKind, listed, parse, show_object};
use std::collections::BTreeSet;
use std::fs::{File, OpenOptions};
use std::io::{self, IsTerminal, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The objects to change, and their statements.
#[derive(Debug)]
struct Chosen {
    ids: BTreeSet<String>,
    text: String,
}

impl Chosen {
    fn new(session: &Session, words: &[&str]) -> Result<Self, Fail> {
        let all = crate::configure::select::objects(session.base(), session.cib(), words)?;
        Ok(Self {
            text: all.iter().map(ToString::to_string).collect(),
            ids: all.into_iter().map(|o| o.key).collect(),
        })
    }
}

/// `edit [ID..]`: opens statements in the editor. Objects that are deleted there are deleted.
pub(crate) fn edit(shell: &mut Shell<'_>, session: &mut Session, ids: &[&str]) -> Result<(), Fail> {
    let editor = shell.options.editor.clone();
    if editor.is_empty() {
        return Err(Fail::with_remedy("no editor is set", "EDITOR=vi crm configure edit"));
    }
    if ids.first() == Some(&"xml") && show_object(session.cib(), "xml").is_none() {
        return Err(Fail::with_remedy(
            "`edit xml` is not supported",
            "`save xml FILE`, then `load replace FILE`",
        ));
    }
    let chosen = Chosen::new(session, ids)?;
    if ids == ["changed"] && chosen.ids.is_empty() {
        return Err(Fail::refused("no object has changed"));
    }
    let draft = Draft::new(&chosen.text)?;
    let edited = run_editor(&editor, &draft.0).and_then(|()| draft.text());
    let text = match edited {
        Ok(text) if text != chosen.text => text,
        other => {
            draft.delete(shell);
            return other.map(|_| ());
        }
    };
    match replace(shell, session, &chosen, &draft.name(), &text) {
        Ok(()) => {
            draft.delete(shell);
            Ok(())
        }
        Err(Fail::Refused { why, .. }) => {
            let method = if ids.is_empty() { "replace" } else { "update" };
            let name = draft.name();
            Err(Fail::with_remedy(
                why,
                format!(
                    "the text was kept: correct {name}, then `crm configure load {method} {name}`"
                ),
            ))
        }
        Err(fail @ (Fail::Said | Fail::Detached | Fail::Broken(_))) => Err(fail),
    }
}

/// `filter PROGRAM [ID..]`: passes statements through a program, each on one line.
pub(crate) fn filter(
    shell: &mut Shell<'_>,
    session: &mut Session,
    words: &[&str],
) -> Result<(), Fail> {
    let Some((program, ids)) = words.split_first() else {
        return Err(Fail::with_remedy("`filter` needs a program", "filter PROGRAM [ID..]"));
    };
    let chosen = Chosen::new(session, ids)?;
    let text = chosen.text.replace(" \\\n\t", " ");
    let draft = Draft::new(&text)?;
    let filtered = run_filter(program, &draft.0);
    draft.delete(shell);
    let filtered = filtered?;
    if filtered == text {
        return Ok(());
    }
    replace(shell, session, &chosen, "<filtered text>", &filtered)
}

/// A private file for the editor. It can contain passwords.
#[derive(Debug)]
struct Draft(PathBuf);

impl Draft {
    fn new(text: &str) -> Result<Self, Fail> {
        let path = std::env::temp_dir().join(format!("crm-edit-{:016x}.crm", random::nonzero()?));
        let wrong =
            |error: io::Error| Fail::refused(format!("cannot write {}: {error}", path.display()));
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path);
        file.and_then(|mut file| file.write_all(text.as_bytes())).map_err(wrong)?;
        Ok(Self(path))
    }

    fn name(&self) -> String {
        self.0.display().to_string()
    }

    fn text(&self) -> Result<String, Fail> {
        let wrong =
            |error: io::Error| Fail::refused(format!("cannot read {}: {error}", self.name()));
        crm_host::input::read_to_string(&self.0).map_err(wrong)
    }

    fn delete(self, shell: &mut Shell<'_>) {
        if let Err(error) = std::fs::remove_file(&self.0) {
            shell.ui.say(&format!("cannot delete {}: {error}", self.name()));
        }
    }
}

/// Returns a command of the shell in which `$1` is the file.
#[expect(
    clippy::disallowed_methods,
    reason = "an editor needs the terminal, and neither it nor a filter has a time limit"
)]
fn shell_command(line: &str, file: &Path) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", line, "sh"]).arg(file);
    command
}

fn run_editor(editor: &str, file: &Path) -> Result<(), Fail> {
    let mut command = shell_command(&format!("{editor} \"$1\""), file);
    // The rest of a script is not for the editor.
    if !io::stdin().is_terminal() {
        command.stdin(Stdio::null());
    }
    match command.status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(Fail::refused(format!(
            "nothing was changed: the editor `{editor}` ended with {status}"
        ))),
        Err(error) => Err(Fail::refused(format!("cannot start the editor `{editor}`: {error}"))),
    }
}

fn run_filter(program: &str, input: &Path) -> Result<String, Fail> {
    let wrong = |error: io::Error| Fail::refused(format!("cannot run `{program}`: {error}"));
    let input = File::open(input).map_err(wrong)?;
    let output = shell_command(program, Path::new("")).stdin(input).output().map_err(wrong)?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let said = String::from_utf8_lossy(&output.stderr);
    let why = format!("nothing was changed: `{program}` ended with {}", output.status);
    Err(Fail::refused(format!("{why}\n{}", said.trim()).trim_end()))
}

/// Replaces the chosen objects by the statements of a text, which has a name for diagnostics. What
/// is wrong leaves the session as it was.
fn replace(
    shell: &mut Shell<'_>,
    session: &mut Session,
    chosen: &Chosen,
    name: &str,
    text: &str,
) -> Result<(), Fail> {
    let (mut all, mut wrong) = parse(name, text);
    for statement in &all {
        if let StatementKind::Verb(verb) = &statement.kind {
            let why = format!("the command `{}` cannot stand in this text", verb.name);
            wrong.push(Diagnostic::new(Severity::Error, "CRM0002", Some(&verb.place), why));
        }
    }
    let others =
        listed(session.cib()).into_iter().filter(|object| !chosen.ids.contains(&object.key));
    let others: String = others.map(|object| object.to_string()).collect();
    let (others, unreadable) = parse("<configuration>", &others);
    all.extend(others);
    wrong.extend(unreadable);
    let (mut cib, spans) = rebuild(all, wrong, session.cib(), (shell.hooks.agent_catalog)())?;
    // Nodes that the session has deleted return with the commit.
    fill_in_for(
        shell,
        &crm_core::cib::Cib { nodes: session.cib().nodes.clone(), ..session.base().clone() },
        &mut cib,
    )?;
    // Errors that the session had before are left to `commit`.
    let errors = check(shell, session.cib(), &cib, &spans).errors;
    if !errors.is_empty() {
        return Err(refuse(&errors));
    }
    session.replace(cib, spans);
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::test_bed::{Bed, shown};

    /// Edits the seeded cluster with `sed`. Returns the bed, the exit code and all output.
    fn edited(script: &str, ids: &[&str]) -> (Bed, u8, String) {
        let mut bed = Bed::seeded();
        bed.options.editor = format!("sed -i '{script}'");
        let (code, out, said) = bed.crm(&[&["configure", "edit"], ids].concat());
        (bed, code, out + &said)
    }

    #[test]
    fn the_editor_changes_adds_and_deletes_objects() {
        let (bed, code, said) = edited("s/100: alpha/50: delta/; /^order fs-nfs/d", &[]);
        assert_eq!(code, 0, "{said}");
        let text = shown(&bed.state.cib);
        assert!(text.contains("location loc ms_drbd_nfs 50: delta"), "{text}");
        assert!(!text.contains("order fs-nfs-before-nfs"), "{text}");
        assert!(said.contains("50: delta") && said.contains("committed"), "{said}");

        let (bed, code, said) = edited("s/^location.*/primitive d Dummy/", &["loc"]);
        assert_eq!(code, 0, "{said}");
        let cib = &bed.state.cib;
        assert!(cib.primitive("d").is_some() && cib.constraints.len() == 3, "{}", shown(cib));
        assert_eq!(cib.top_of("nfs").unwrap().id(), "HA");
    }

    #[test]
    fn nothing_is_committed_without_a_change_or_after_the_editor_failed() {
        let (bed, code, said) = edited("s/not there//", &[]);
        assert!(code == 0 && !said.contains("committed"), "{said}");
        assert_eq!(bed.state.version, Bed::seeded().state.version);
        let (_, code, said) = edited("s/a", &[]);
        assert!(code == 1 && said.contains("nothing was changed"), "{said}");
    }

    #[test]
    fn a_text_with_errors_is_kept() {
        let (bed, code, said) = edited("s/fstype=/fstyp=/", &["fs_nfs"]);
        assert_eq!(code, 1, "{said}");
        assert_eq!(shown(&bed.state.cib), shown(&Bed::seeded().state.cib));
        assert!(said.contains("`fstype`") && said.contains("load update"), "{said}");
        let file = said.split("correct ").nth(1).and_then(|rest| rest.split(',').next()).unwrap();
        assert!(std::fs::read_to_string(file).unwrap().contains("fstyp=ext4"));
        std::fs::remove_file(file).unwrap();
    }

    #[test]
    fn a_filter_gets_each_object_on_one_line() {
        let mut bed = Bed::seeded();
        let program = "sed '/^group HA/s/target-role=Started/target-role=Stopped/'";
        let (code, _, said) = bed.crm(&["configure", "filter", program]);
        assert_eq!(code, 0, "{said}");
        let role = bed.state.cib.resource("HA").unwrap().meta().get("target-role");
        assert_eq!(role, Some("Stopped"));
        let version = bed.state.version;
        let (code, _, said) = bed.crm(&["configure", "filter", "seq 41 42 >&2; false", "HA"]);
        assert!(code == 1 && said.contains("41\n42"), "{said}");
        assert_eq!(bed.state.version, version);
    }
}
