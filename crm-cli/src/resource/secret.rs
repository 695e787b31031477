//! `crm resource secret`: keeps a password in a file of the nodes, to which the configuration only
//! refers (ADR-0024).

use super::lookup::{known, primitives};
use super::values::{Kind, change, effective, own, own_mut};
use crate::args::{SecretArgs, SecretVerb};
use crate::change::shadow::write_private;
use crate::fail::Fail;
use crate::files::decode::read_text;
use crate::shell::Shell;
use crate::status::wait::settled;
use anyhow::Context;
use crm_core::check::Spans;
use crm_core::cib::{Cib, Role};
use crm_core::secret::{Content, Reference, is_reference, shared_name};
use crm_core::store::LEVEL_OF_SECRETS;
use crm_proto::local::{Request, StatusReply};
use nix::sys::termios::{LocalFlags, SetArg, SpecialCharacterIndices, tcgetattr, tcsetattr};
use std::io::{IsTerminal, Read};
use std::path::{Path, PathBuf};

/// Carries out one of the commands.
pub(super) fn run(shell: &mut Shell<'_>, args: &SecretArgs) -> Result<(), Fail> {
    let (id, param) = (args.resource.as_str(), args.param.as_str());
    let (_, cib) = shell.daemon.cib()?;
    known(&cib, id)?;
    if args.verb != SecretVerb::Set && args.value.is_some() {
        let remedy = format!("crm resource secret {id} set {param}");
        return Err(Fail::with_remedy("only `set` takes a value", remedy));
    }
    match args.verb {
        SecretVerb::Set => set(shell, args),
        SecretVerb::Delete => {
            let old = reference(&cib, id, param)?;
            delete(shell, args, old)
        }
        SecretVerb::Show => {
            shell.ui.data(reference(&cib, id, param)?);
            Ok(())
        }
        SecretVerb::Check => {
            (shell.hooks.secret_check)(id, param, reference(&cib, id, param)?)
                .map_err(|error| Fail::refused(format!("{error:#}")))?;
            shell.ui.say(&format!("this node can read the secret `{param}` of `{id}`"));
            Ok(())
        }
    }
}

/// Returns the reference that a parameter holds.
fn reference<'a>(cib: &'a Cib, id: &str, param: &str) -> Result<&'a str, Fail> {
    let why = match effective(cib, id, Kind::Param, param) {
        Some(value) if is_reference(value) => return Ok(value),
        Some(_) => format!("`{param}` of `{id}` is in the configuration itself"),
        None => format!("`{id}` has no value for `{param}`"),
    };
    Err(Fail::with_remedy(why, format!("crm resource secret {id} set {param}")))
}

/// Stores the secret in a file and refers to the file. A parameter that refers to a file already
/// keeps it.
fn set(shell: &mut Shell<'_>, args: &SecretArgs) -> Result<(), Fail> {
    let (id, param) = (args.resource.as_str(), args.param.as_str());
    let status = shell.daemon.status()?;
    let cib: &Cib = &status.state.cib;
    let old = own(cib, id, Kind::Param).and_then(|params| params.get(param));
    let file = match old.and_then(Reference::parse) {
        Some(Reference::File(file)) => PathBuf::from(file),
        Some(Reference::Command { .. }) | None => {
            shell.options.settings.join(format!("secret.{id}.{param}"))
        }
    };
    let file = file.display().to_string();
    let new = Reference::File(file.clone()).to_string();
    let edit = |cib: &mut Cib| -> Result<(), Fail> {
        own_mut(cib, id, Kind::Param)?.set(param, &new);
        Ok(())
    };
    // A resource that cannot have the parameter is refused before the file is written.
    let mut wanted = cib.clone();
    edit(&mut wanted)?;
    let errors = crate::change::commit::check(shell, cib, &wanted, &Spans::new()).errors;
    if !errors.is_empty() {
        return Err(crate::files::text_file::refuse(&errors));
    }
    let secret = match &args.value {
        Some(value) => value.clone(),
        None => ask(shell, id, param)?,
    };
    let content = Content(format!("{secret}\n"));
    content.check().map_err(|why| Fail::refused(format!("{why}; nothing was changed")))?;
    let holders = store(shell, &status, &file, content)?;
    if old == Some(new.as_str()) {
        shell.ui.say(&format!(
            "agents get the new secret from now on; to start the service with it: crm resource restart {id}"
        ));
        return Ok(());
    }
    // The change restarts the resource.
    if let Some(node) = elsewhere(&status, id, &holders).filter(|_| !shell.force) {
        let is_member = status.state.members.contains_key(&node);
        let copy = if is_member {
            format!("crm cluster copy {file}")
        } else {
            format!("scp -p {file} {node}:{file}")
        };
        return Err(Fail::with_remedy(
            format!(
                "the configuration was not changed: `{id}` runs on {node}, which could not start it again without the file"
            ),
            format!("{copy} && crm resource param {id} set {param} {new}"),
        ));
    }
    let version = change(shell, &format!("secret {id} set {param}"), edit)?;
    settled(shell, version, args.wait, &format!("{id}: {param}={new}"))
}

/// Has the cluster bring the file to all nodes (ADR-0036). Where it cannot, only this node gets the
/// file: the password of a fence device may have to change while there is no quorum. Returns the
/// nodes that have the file, or get it before they start anything.
fn store(
    shell: &mut Shell<'_>,
    status: &StatusReply,
    file: &str,
    content: Content,
) -> Result<Vec<String>, Fail> {
    let able = status.state.feature_level() >= LEVEL_OF_SECRETS
        && status.quorate
        && shell.options.shadow.is_none();
    let dir = shell.options.settings.display().to_string();
    let Some(name) = shared_name(&dir, file).filter(|_| able) else {
        write_private(Path::new(file), &content.0)
            .map_err(|error| Fail::refused(format!("cannot write {file}: {error}")))?;
        shell.ui.say(&format!(
            "the secret is in {file}; the other nodes need the file, too: crm cluster copy {file}"
        ));
        return Ok(vec![status.me.clone()]);
    };
    shell.ui.say(&shell.daemon.done(&Request::SetSecret { file: name.to_owned(), content })?);
    Ok(status.state.nodes().cloned().collect())
}

/// Returns a node other than `holders` on which the resource, or a part of it, runs.
fn elsewhere(status: &StatusReply, id: &str, holders: &[String]) -> Option<String> {
    let parts = primitives(&status.state.cib, id);
    // The instances of a globally unique clone have a number behind the id.
    let is_part = |key: &str| key.split(':').next().is_some_and(|id| parts.iter().any(|p| p == id));
    let mut others = status.state.status.nodes.iter().filter(|(name, _)| !holders.contains(name));
    let runs = others.find(|(_, node)| {
        let mut parts = node.resources.iter().filter(|(key, _)| is_part(key));
        parts.any(|(_, history)| history.role.is_some_and(|role| role != Role::Stopped))
    });
    runs.map(|(name, _)| name.clone())
}

/// Deletes the parameter. The file stays, because other resources or old versions of the
/// configuration may refer to it.
fn delete(shell: &mut Shell<'_>, args: &SecretArgs, old: &str) -> Result<(), Fail> {
    let (id, param) = (args.resource.as_str(), args.param.as_str());
    let version = change(shell, &format!("secret {id} delete {param}"), |cib| {
        own_mut(cib, id, Kind::Param)?.unset(param);
        Ok(())
    })?;
    if let Some(Reference::File(file)) = Reference::parse(old) {
        shell.ui.say(&format!(
            "{file} stays on the nodes; if nothing else needs it: crm cluster run 'rm {file}'"
        ));
    }
    settled(shell, version, args.wait, &format!("{id} does not set {param}"))
}

/// Reads a secret: a line from the terminal, which does not show it, or all of standard input.
fn ask(shell: &mut Shell<'_>, id: &str, param: &str) -> Result<String, Fail> {
    let text = if std::io::stdin().is_terminal() {
        let prompt = || shell.ui.say(&format!("type the `{param}` of `{id}`; it is not shown:"));
        hidden_line(prompt).context("read the terminal")?
    } else {
        read_text(shell.ui, Path::new("-"))?
    };
    let line = text.strip_suffix('\n').unwrap_or(&text);
    let secret = line.strip_suffix('\r').unwrap_or(line);
    if secret.contains('\u{3}') {
        return Err(Fail::refused("interrupted; nothing was changed"));
    }
    Ok(secret.to_owned())
}

/// Reads a line from the terminal without showing it. Ctrl-C becomes the end of the line, so that
/// the terminal always gets its settings back.
fn hidden_line(prompt: impl FnOnce()) -> std::io::Result<String> {
    let stdin = std::io::stdin();
    let usual = tcgetattr(&stdin)?;
    let mut silent = usual.clone();
    silent.local_flags.remove(LocalFlags::ECHO | LocalFlags::ISIG);
    silent.control_chars[SpecialCharacterIndices::VEOL as usize] = 3;
    tcsetattr(&stdin, SetArg::TCSAFLUSH, &silent)?;
    prompt();
    // A terminal hands over one line at a time, of at most this length.
    let mut line = vec![0; 4096];
    let read = stdin.lock().read(&mut line);
    tcsetattr(&stdin, SetArg::TCSANOW, &usual)?;
    line.truncate(read?);
    String::from_utf8(line).map_err(std::io::Error::other)
}

#[cfg(test)]
mod tests {
    use crate::test_bed::{Bed, Scratch};
    use crm_core::cib::Role;
    use std::os::unix::fs::PermissionsExt;
    use std::path::PathBuf;

    /// A cluster below feature level 5 with the resource `web`, and a directory for secrets that is
    /// deleted in the end.
    struct Site {
        bed: Bed,
        folder: PathBuf,
    }

    impl Site {
        fn new(test: &str) -> Self {
            let mut bed = Bed::new();
            bed.state.level = 4;
            let text =
                "property stonith-enabled=false\nprimitive web Dummy params fake=geheim\ncommit\n";
            let file = Scratch::new("secret.crm", text);
            let (code, _, said) = bed.crm(&["configure", "-f", &file.path()]);
            assert_eq!(code, 0, "{said}");
            let name = format!("crm-cli-secrets-{}-{test}", std::process::id());
            let folder = std::env::temp_dir().join(name);
            std::fs::create_dir(&folder).unwrap();
            bed.options.settings.clone_from(&folder);
            Self { bed, folder }
        }

        fn crm(&mut self, line: &str) -> (u8, String, String) {
            let words: Vec<&str> = line.split(' ').collect();
            self.bed.crm(&words)
        }

        fn file(&self) -> String {
            self.folder.join("secret.web.fake").display().to_string()
        }

        fn param(&self) -> Option<String> {
            self.bed.state.cib.primitive("web")?.params.get("fake").map(str::to_owned)
        }
    }

    impl Drop for Site {
        fn drop(&mut self) {
            std::fs::remove_dir_all(&self.folder).unwrap();
        }
    }

    #[test]
    fn a_secret_is_in_a_private_file_and_the_configuration_refers_to_it() {
        let mut site = Site::new("set");
        site.bed.runs("alpha", "web", Role::Started);
        let (file, reference) = (site.file(), format!("secret:file:{}", site.file()));
        let (code, _, said) = site.crm("resource secret web show fake");
        assert!(code == 1 && said.contains("do this: crm resource secret web set fake"), "{said}");

        assert_eq!(site.crm("resource secret web set fkae neu").0, 1);
        assert_eq!(std::fs::read_dir(&site.folder).unwrap().count(), 0);

        let (code, out, said) = site.crm("resource secret web set fake neu");
        assert_eq!((code, out.as_str()), (0, ""), "{said}");
        assert!(said.contains(&format!("crm cluster copy {file}\n")), "{said}");
        assert!(!said.contains("neu\n"), "{said}");
        assert_eq!(std::fs::read_to_string(&file).unwrap(), "neu\n");
        assert_eq!(std::fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(site.param(), Some(reference.clone()));
        let message = site.bed.state.revisions.last().unwrap().message.clone();
        assert_eq!(message, "crm resource secret web set fake");
        assert_eq!(site.crm("resource secret web show fake").1, format!("{reference}\n"));

        // Another secret in the same file changes nothing in the configuration.
        let version = site.bed.state.version;
        let (code, _, said) = site.crm("resource secret web set fake newer");
        assert!(code == 0 && said.contains("crm resource restart web"), "{said}");
        assert_eq!(std::fs::read_to_string(&file).unwrap(), "newer\n");
        assert_eq!(site.bed.state.version, version);
    }

    #[test]
    fn a_resource_on_another_node_is_not_restarted_before_the_file_is_there() {
        let mut site = Site::new("elsewhere");
        site.bed.runs("delta", "web", Role::Started);
        let (code, _, said) = site.crm("resource secret web set fake neu");
        assert!(code == 1 && said.contains("`web` runs on delta"), "{said}");
        let file = site.file();
        let next = format!("copy {file} && crm resource param web set fake secret:file:{file}\n");
        assert!(said.contains(&next), "{said}");
        assert_eq!(site.param().as_deref(), Some("geheim"));
        assert_eq!(std::fs::read_to_string(&file).unwrap(), "neu\n");
        let (code, _, said) = site.crm("--force resource secret web set fake neu");
        assert_eq!(code, 0, "{said}");
        assert_eq!(site.param(), Some(format!("secret:file:{file}")));
    }

    #[test]
    fn a_secret_is_checked_on_this_node_and_deleted_without_its_file() {
        let mut site = Site::new("check");
        assert_eq!(site.crm("resource param web set fake secret:file:/etc/crm/db").0, 0);
        let (code, _, said) = site.crm("resource secret web check fake");
        assert_eq!((code, said.as_str()), (0, "this node can read the secret `fake` of `web`\n"));
        assert_eq!(site.crm("resource param web set fake secret:file:/gone").0, 0);
        let (code, _, said) = site.crm("resource secret web check fake");
        assert_eq!((code, said.as_str()), (1, "crm: cannot read the secret `fake`\n"));

        let (code, _, said) = site.crm("resource secret web delete fake");
        assert!(code == 0 && said.contains("crm cluster run 'rm /gone'"), "{said}");
        assert_eq!(site.param(), None);
        for line in ["delete fake", "check fake", "show fake x", "set fake "] {
            let (code, _, said) = site.crm(&format!("resource secret web {line}"));
            assert_eq!(code, 1, "{line}: {said}");
        }
    }
}
