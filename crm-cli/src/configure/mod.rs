//! `crm configure`: a session on a copy of the configuration. Its input is a terminal, a file,
//! standard input or the command line.
//!
//! In a script, any error makes `commit` refuse: all of the text is applied, or none.

pub(crate) mod edit;
pub(crate) mod graph;
pub(crate) mod select;

use crate::args::ConfigureArgs;
use crate::change::commit::{NewConfiguration, commit};
use crate::change::running;
use crate::completion::Statements;
use crate::fail::Fail;
use crate::files::source::{Input, Source};
use crate::files::text_file;
use crate::help::properties;
use crate::shell::Shell;
use crate::status::wait::wait_if_asked;
use crate::{help, ra, verbs, volume};
use crm_core::check::{Spans, validate};
use crm_core::cib::Cib;
use crm_core::temporary;
use crm_core::text::{Event, Session, Verb, objects};
use crm_proto::local::{Reply, Request};
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::Path;

/// What happens after a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Next {
    /// Continue with the next line.
    Stay,
    /// Return to the level above.
    Up,
    /// Exit the program.
    Quit,
}

/// One `crm configure` session.
pub(crate) struct Level {
    session: Session,
    /// Names of the configuration and of this node, for the prompt.
    place: String,
    /// The input is a terminal: an error is shown, and does not prevent a later commit.
    interactive: bool,
    /// Number of refused commands. The session counts only errors in its text.
    refused: usize,
    /// Number of lines that were passed to the session under the source's name (0 after another
    /// file was read).
    fed: usize,
    /// Message for the configuration's history.
    message: String,
    /// Allow deleting what is in use.
    force: bool,
    /// `erase --force` was given. It lets the commit delete what is in use, and nothing more.
    may_erase: bool,
    /// Objects that a loaded file does not contain. The file is the whole configuration, so these
    /// may be deleted while they run.
    left_out: BTreeSet<String>,
}

/// Carries out `crm configure ...`.
pub(crate) fn run(shell: &mut Shell<'_>, args: &ConfigureArgs) -> Result<(), Fail> {
    let before = shell.force;
    shell.force |= args.force;
    let done = carry_out(shell, args);
    shell.force = before;
    done
}

fn carry_out(shell: &mut Shell<'_>, args: &ConfigureArgs) -> Result<(), Fail> {
    if args.words.iter().any(|word| help::asks(word)) {
        return explain(shell, args.words.first().filter(|word| !help::asks(word)));
    }
    if args.words.first().is_some_and(|w| w == "show") && args.file.is_none() {
        // Older daemons, remote nodes and shadows refuse this request.
        if args.words.len() == 1
            && let Reply::Said(text) = shell.daemon.call(&Request::Text)?
        {
            shell.ui.data(&text);
            return Ok(());
        }
        let (_, cib) = shell.daemon.cib()?;
        let words: Vec<&str> = args.words.iter().skip(1).map(String::as_str).collect();
        return select::text(&cib, &cib, &words).map(|text| shell.ui.data(&text));
    }
    if !args.words.is_empty() {
        return one_shot(shell, &args.words);
    }
    let mut source = match &args.file {
        Some(path) => Source::file(shell.ui, path)?,
        None => Source::stdin()?,
    };
    level(shell, &mut source).map(|_| ())
}

/// Reads statements and commands from `source` until it ends or the session is left.
pub(crate) fn level(shell: &mut Shell<'_>, source: &mut Source) -> Result<Next, Fail> {
    let mut level = Level::open(shell, source.interactive(), "crm configure")?;
    let next = loop {
        let prompt = level.prompt();
        if level.interactive {
            source.completes(Box::new(Statements::new(shell, level.session.cib().clone())));
        }
        match source.next(&prompt)? {
            Input::Line(line) => match level.line(shell, source, &line)? {
                Next::Stay => {}
                next => {
                    if level.may_leave(shell, source)? {
                        break next;
                    }
                }
            },
            Input::Interrupted => level.drop_begun_line(),
            Input::End => {
                level.end(shell)?;
                if level.may_leave(shell, source)? {
                    break Next::Quit;
                }
            }
        }
    };
    level.verdict()?;
    Ok(next)
}

/// Carries out one statement or command from the command line. A change is committed at once.
fn one_shot(shell: &mut Shell<'_>, words: &[String]) -> Result<(), Fail> {
    let message = words.iter().take(2).map(String::as_str).collect::<Vec<_>>().join(" ");
    let mut level = Level::open(shell, false, &format!("crm configure {message}"))?;
    let line = match words {
        [single] => single.clone(),
        _ => words.iter().map(|w| quoted(w)).collect::<Vec<_>>().join(" "),
    };
    let line = match line.strip_prefix("delete ") {
        Some(ids) if shell.force => format!("delete --force {ids}"),
        _ => line,
    };
    let mut source = Source::text("<command line>", String::new());
    source.lines = 1;
    level.line(shell, &source, &line)?;
    level.end(shell)?;
    level.verdict()?;
    if level.session.dirty() {
        level.commit(shell)?;
    }
    level.verdict()
}

/// Quotes a word so that the text reader reads it back unchanged: values with blanks, quotes or
/// backslashes need that.
pub(crate) fn quoted(word: &str) -> String {
    let plain = |c: char| !c.is_whitespace() && !matches!(c, '"' | '\'' | '\\');
    if !word.is_empty() && word.chars().all(plain) {
        return word.to_owned();
    }
    let escape = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"");
    match word.split_once('=') {
        Some((name, value)) if !name.is_empty() && name.chars().all(plain) => {
            format!("{name}=\"{}\"", escape(value))
        }
        _ => format!("\"{}\"", escape(word)),
    }
}

impl Level {
    fn open(shell: &mut Shell<'_>, interactive: bool, message: &str) -> Result<Self, Fail> {
        let place = match interactive {
            true => format!("{}/{}", shell.options.cib(), shell.daemon.status()?.me),
            false => String::new(),
        };
        let (version, cib) = shell.daemon.cib()?;
        let session = Session::new(cib, version)
            .with_open_ports()
            .with_catalog((shell.hooks.agent_catalog)());
        Ok(Self {
            session,
            place,
            interactive,
            refused: 0,
            fed: 0,
            message: message.to_owned(),
            force: shell.force,
            may_erase: false,
            left_out: BTreeSet::new(),
        })
    }

    fn prompt(&self) -> String {
        if self.session.incomplete() {
            return "   > ".to_owned();
        }
        let dirty = if self.session.dirty() { "*" } else { "" };
        format!("crm({})configure{dirty}# ", self.place)
    }

    /// Carries out one line.
    fn line(&mut self, shell: &mut Shell<'_>, source: &Source, line: &str) -> Result<Next, Fail> {
        // Empty lines keep the line numbers equal to the source's, also when another file was read
        // in between.
        let missing = source.lines.saturating_sub(1).saturating_sub(self.fed);
        self.session.feed(&source.name, &"\n".repeat(missing));
        self.session.feed(&source.name, &format!("{line}\n"));
        self.fed = source.lines.max(1);
        while let Some(event) = self.session.next_event() {
            let next = self.event(shell, event)?;
            if next != Next::Stay {
                return Ok(next);
            }
        }
        // At a terminal, a group of primitives that do not exist is an error at once.
        if self.interactive && !self.session.incomplete() {
            self.end(shell)?;
        }
        Ok(Next::Stay)
    }

    /// Handles the end of the input: a statement that still waited for its next line is carried
    /// out.
    fn end(&mut self, shell: &mut Shell<'_>) -> Result<(), Fail> {
        while let Some(event) = self.session.end() {
            self.event(shell, event)?;
        }
        Ok(())
    }

    fn drop_begun_line(&mut self) {
        if self.session.incomplete() {
            // Input under another name makes the session drop the unfinished statement. The next
            // line restores the source's name.
            self.session.feed("<dropped>", "\n");
            self.fed = 0;
        }
    }

    fn event(&mut self, shell: &mut Shell<'_>, event: Event) -> Result<Next, Fail> {
        match event {
            Event::Changed => Ok(Next::Stay),
            Event::Refused(error) => {
                shell.ui.say(&error.render());
                if self.interactive {
                    self.session.forgive();
                }
                Ok(Next::Stay)
            }
            Event::Verb(verb) => match self.verb(shell, &verb) {
                Ok(next) => Ok(next),
                Err(fail @ (Fail::Refused { .. } | Fail::Said)) => {
                    shell.ui.say(&fail.words());
                    if !self.interactive {
                        self.refused += 1;
                    }
                    Ok(Next::Stay)
                }
                Err(Fail::Detached) => Ok(Next::Stay),
                Err(fail @ Fail::Broken(_)) => Err(fail),
            },
        }
    }

    /// Carries out a command of the session.
    fn verb(&mut self, shell: &mut Shell<'_>, verb: &Verb) -> Result<Next, Fail> {
        let words: Vec<&str> = verb.args.iter().map(String::as_str).collect();
        match verb.name.as_str() {
            "quit" | "bye" | "exit" => return Ok(Next::Quit),
            "end" | "up" | "back" | "cd" => return Ok(Next::Up),
            "show" => {
                shell.ui.data(&select::text(self.session.base(), self.session.cib(), &words)?);
            }
            "commit" => self.commit_verb(shell, &words)?,
            "verify" | "validate-all" => self.verify(shell)?,
            "lint" => crate::change::offline::print_lint(shell, self.session.cib()),
            "diff" => self.difference(shell),
            "plan" | "ptest" | "simulate" => {
                self.difference(shell);
                crate::change::preview::say(shell, self.session.cib())?;
            }
            "refresh" => self.refresh(shell)?,
            "erase" => self.erase(&words)?,
            "edit" | "filter" => {
                let change = if verb.name == "edit" { edit::edit } else { edit::filter };
                change(shell, &mut self.session, &words)?;
                if self.interactive || verb.name == "edit" {
                    self.difference(shell);
                }
            }
            "graph" => graph::run(shell, self.session.cib(), &words)?,
            "get_property" => properties::get(shell, self.session.cib(), &words)?,
            "ra" => {
                ra::line(shell, &words.iter().map(OsString::from).collect::<Vec<_>>())?;
            }
            "cib" => {
                let why = "`cib` would change which configuration this session works on";
                return Err(Fail::with_remedy(why, "leave the session first: `up`"));
            }
            "load" => self.load(shell, &words)?,
            "save" => self.save(shell, &words)?,
            "export" => crate::change::offline::export_of(shell, self.session.cib()),
            "status" => crate::status::print::print(shell)?,
            "help" | "ls" => explain(shell, verb.args.first())?,
            "configure" => {}
            name => {
                return Err(Fail::with_remedy(
                    format!("{}: `{name}` is not supported", verb.place),
                    verbs::instead(name).unwrap_or("`help` lists the commands"),
                ));
            }
        }
        Ok(Next::Stay)
    }

    fn erase(&mut self, words: &[&str]) -> Result<(), Fail> {
        self.may_erase |= match words {
            [] => false,
            ["--force" | "-f"] => true,
            ["nodes"] => {
                return Err(Fail::with_remedy(
                    "nodes are members of the cluster: `erase` cannot remove them",
                    "crm cluster remove NODE",
                ));
            }
            _ => {
                let why = format!("`erase {}` is not understood", words.join(" "));
                return Err(Fail::with_remedy(why, "erase [--force]"));
            }
        };
        let nodes = self.session.cib().nodes.clone();
        self.session.replace(Cib { nodes, ..Cib::default() }, Spans::new());
        Ok(())
    }

    fn commit_verb(&mut self, shell: &mut Shell<'_>, words: &[&str]) -> Result<(), Fail> {
        match words {
            [] => self.commit(shell),
            ["--confirm", time, rest @ ..] | [rest @ .., "--confirm", time] => {
                shell.options.trial_ms = Some(crate::args::trial_ms(time).map_err(Fail::refused)?);
                let done = self.commit_verb(shell, rest);
                shell.options.trial_ms = None;
                done
            }
            ["--force" | "-F" | "force"] => {
                let before = std::mem::replace(&mut self.force, true);
                let done = self.commit(shell);
                self.force = before && done.is_err();
                done
            }
            _ => Err(Fail::with_remedy(
                format!("`commit {}` is not supported", words.join(" ")),
                "commit [--force] [--confirm TIME]",
            )),
        }
    }

    fn commit(&mut self, shell: &mut Shell<'_>) -> Result<(), Fail> {
        let errors = self.session.errors().len() + self.refused;
        if errors > 0 {
            let plural = if errors == 1 { "" } else { "s" };
            return Err(Fail::with_remedy(
                format!("not committed: {errors} error{plural} above; nothing was changed"),
                "correct the text and run it again as a whole",
            ));
        }
        if !self.session.dirty() {
            shell.ui.say("nothing to commit");
            return Ok(());
        }
        let is_named = |id: &String| self.may_erase || self.session.forced().contains(id);
        running::check(shell, self.session.base(), self.session.cib(), &|loss| {
            let id = &loss.object;
            running::Consent::of(loss, self.force || is_named(id), self.left_out.contains(id))
        })?;
        let volumes = self.session.base().volumes.iter();
        let names_volume = volumes.map(|volume| &volume.name).any(is_named);
        // A `delete --force` that is not needed must not pass to the rest of the change.
        let force = self.force
            || names_volume
                && shell.options.shadow.is_none()
                && crm_operations::admission::deletes_in_use(
                    &shell.daemon.status()?.state,
                    self.session.cib(),
                );
        let wanted = NewConfiguration {
            base: self.session.base(),
            version: self.session.version(),
            cib: self.session.cib().clone(),
            spans: self.session.spans(),
            message: self.message.clone(),
            force,
        };
        let before = self.session.base().clone();
        let (cib, version) = commit(shell, wanted)?;
        self.session.committed(cib, version);
        self.permit_nothing(shell);
        if let Some(name) = &shell.options.shadow {
            shell.ui.say(&format!(
                "only in the shadow {name}: `crm cib commit {name}` changes the cluster"
            ));
        }
        volume::follow(shell, &before, self.session.cib())?;
        wait_if_asked(shell, version)
    }

    /// Ends the permission to delete what is in use: it holds for one commit.
    fn permit_nothing(&mut self, shell: &Shell<'_>) {
        self.force = shell.force;
        self.may_erase = false;
        self.left_out.clear();
    }

    fn verify(&mut self, shell: &mut Shell<'_>) -> Result<(), Fail> {
        if self.session.poisoned() || self.refused > 0 {
            return Err(Fail::refused("the session has errors (above)"));
        }
        let catalog = (shell.hooks.agent_catalog)();
        let found = validate(self.session.cib(), self.session.spans(), catalog.as_ref());
        for finding in &found {
            shell.ui.say(&finding.render());
        }
        let errors = found.iter().filter(|f| f.is_error()).count();
        if errors > 0 {
            return Err(Fail::refused(format!("{errors} error(s): it cannot be committed")));
        }
        shell.ui.say("the configuration is valid");
        Ok(())
    }

    fn difference(&self, shell: &mut Shell<'_>) {
        let changes = crm_core::diff::diff(self.session.base(), self.session.cib());
        if changes.is_empty() {
            shell.ui.say("no changes");
        }
        shell.ui.data(&crm_core::diff::render(&changes));
    }

    /// Drops the changes and loads the cluster's current configuration.
    fn refresh(&mut self, shell: &mut Shell<'_>) -> Result<(), Fail> {
        let (version, cib) = shell.daemon.cib()?;
        self.session.refresh();
        self.session.committed(cib, version);
        self.permit_nothing(shell);
        self.refused = 0;
        Ok(())
    }

    fn load(&mut self, shell: &mut Shell<'_>, words: &[&str]) -> Result<(), Fail> {
        let (method, file) = match words.strip_prefix(&["xml"]).unwrap_or(words) {
            [method @ ("update" | "replace" | "push"), file] => (*method, *file),
            _ => {
                return Err(Fail::with_remedy(
                    format!("`load {}` is not understood", words.join(" ")),
                    "load update|replace FILE (`push` is `replace`)",
                ));
            }
        };
        let (files, before) = (text_file::texts(shell, &[file.into()])?, self.session.cib());
        // A volume that the session has deleted is still the same volume.
        let mut known = before.clone();
        let deleted =
            self.session.base().volumes.iter().filter(|v| before.volume(&v.name).is_none());
        known.volumes.extend(deleted.cloned());
        let (cib, spans) =
            text_file::whole(shell, &files, &known, (method == "update").then_some(before))?;
        // A file without any resource is treated like `erase`: what runs is protected.
        if !cib.resources.is_empty() {
            let names = |cib| BTreeSet::from_iter(objects(cib).into_iter().map(|(name, _)| name));
            self.left_out.extend(&names(before) - &names(&cib));
        }
        self.session.replace(cib, spans);
        Ok(())
    }

    fn save(&self, shell: &mut Shell<'_>, words: &[&str]) -> Result<(), Fail> {
        let Some((file, ids)) = words.split_last() else {
            return Err(Fail::with_remedy("`save` needs a file", "save [ID..] FILE"));
        };
        let (cib, left_out) = temporary::without(self.session.cib());
        shell.ui.say(&left_out);
        let yaml = Path::new(file).extension().is_some_and(|e| e == "yaml" || e == "yml");
        let text = match (ids, yaml) {
            ([], true) => crm_core::yaml::to_yaml(&cib),
            (ids, _) => select::text(self.session.base(), &cib, ids)?,
        };
        if *file == "-" {
            shell.ui.data(&text);
            return Ok(());
        }
        std::fs::write(file, text)
            .map_err(|error| Fail::refused(format!("cannot write {file}: {error}")))
    }

    /// Returns whether the session may be left. Uncommitted changes are first offered for a commit,
    /// or reported as lost in a script.
    fn may_leave(&mut self, shell: &mut Shell<'_>, source: &mut Source) -> Result<bool, Fail> {
        let bad = self.session.poisoned() || self.refused > 0;
        if !self.session.dirty() || bad {
            return Ok(true);
        }
        if self.interactive && shell.options.no {
            shell.ui.say("the changes were not committed (--no)");
            return Ok(true);
        }
        if !self.interactive {
            self.refused += 1;
            shell.ui.say("crm: the changes were not committed and are lost\n  do this: end the text with `commit`");
            return Ok(true);
        }
        self.difference(shell);
        match source.next("commit these changes? (y/n/c) ")? {
            Input::Line(answer) if answer.trim().eq_ignore_ascii_case("y") => {
                match self.commit(shell) {
                    Ok(()) | Err(Fail::Detached) => Ok(true),
                    Err(fail @ Fail::Broken(_)) => Err(fail),
                    Err(fail) => {
                        shell.ui.say(&fail.words());
                        Ok(false)
                    }
                }
            }
            Input::Line(answer) => Ok(answer.trim().eq_ignore_ascii_case("n")),
            Input::Interrupted => Ok(false),
            Input::End => Ok(true),
        }
    }

    /// Returns an error if anything was refused in this session.
    fn verdict(&self) -> Result<(), Fail> {
        if self.session.poisoned() || self.refused > 0 { Err(Fail::Said) } else { Ok(()) }
    }
}

/// Prints the text of `help [WORD]` and of `--help` after a statement or command.
fn explain(shell: &mut Shell<'_>, word: Option<&String>) -> Result<(), Fail> {
    let text = match word {
        None => verbs::overview(),
        Some(word) => verbs::explain(word).ok_or_else(|| {
            let why = format!("there is no statement or command `{word}`");
            Fail::with_remedy(why, "crm configure help")
        })?,
    };
    shell.ui.data(&text);
    Ok(())
}
