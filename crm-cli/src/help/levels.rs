//! The levels of the prompt, as in crmsh: `resource` alone on a line enters a level in which
//! `status` is `resource status`.

use crate::fail::Fail;
use crate::help::abbreviations::{self, Fit, expand, fit};
use crate::ui::table;
use clap::{Arg, Command};
use std::ffi::OsString;

/// The command that is a level with a session of its own.
const SESSION: &str = "configure";

/// What a line at the prompt asks for.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Line {
    /// Exit the program.
    Quit,
    /// Nothing more: another level was entered.
    Entered,
    /// Start a session of `configure`.
    Configure,
    /// Print this text.
    Show(String),
    /// Carry out this command.
    Command(Vec<OsString>),
}

/// The level that the prompt is at; `None` is the top.
#[derive(Debug, Clone, Default)]
pub(crate) struct Levels {
    name: Option<String>,
}

impl Levels {
    /// Returns the prompt. `cib` is the name of the configuration in use, `me` that of this node.
    pub(crate) fn prompt(&self, cib: &str, me: &str) -> String {
        format!("crm({cib}/{me}){}# ", self.name.as_deref().unwrap_or_default())
    }

    /// Returns the command of the present level.
    pub(crate) fn command<'t>(&self, tree: &'t Command) -> &'t Command {
        self.name.as_deref().and_then(|name| tree.find_subcommand(name)).unwrap_or(tree)
    }

    /// Returns what a line asks for. Enters and leaves levels.
    pub(crate) fn read(&mut self, tree: &Command, words: &[String]) -> Result<Line, Fail> {
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        match words[..] {
            ["quit" | "bye" | "exit"] => Ok(Line::Quit),
            ["up" | "end" | "back" | "cd"] => {
                self.name = None;
                Ok(Line::Entered)
            }
            ["cd", path] => self.change(tree, path),
            ["ls"] => Ok(Line::Show(self.list(tree))),
            ["help", ref about @ ..] => {
                let mut line = self.line(tree, about)?;
                line.push(OsString::from("--help"));
                Ok(Line::Command(line))
            }
            _ => {
                let line = self.line(tree, &words)?;
                self.enter(tree, line)
            }
        }
    }

    /// Returns the whole command that a line stands for.
    pub(crate) fn line(&self, tree: &Command, words: &[&str]) -> Result<Vec<OsString>, Fail> {
        expand(tree, &self.full(tree, words))
    }

    /// Enters the level that a line names, if it names nothing else.
    fn enter(&mut self, tree: &Command, line: Vec<OsString>) -> Result<Line, Fail> {
        let [only] = line.as_slice() else { return Ok(Line::Command(line)) };
        let Some(found) = tree.find_subcommand(only) else { return Ok(Line::Command(line)) };
        if found.get_name() == SESSION {
            self.name = None;
            return Ok(Line::Configure);
        }
        if !is_level(found) {
            return Ok(Line::Command(line));
        }
        self.name = Some(found.get_name().to_owned());
        Ok(Line::Entered)
    }

    /// `cd PATH`: `..`, `/`, `resource`, `../node`, `/node`.
    fn change(&mut self, tree: &Command, path: &str) -> Result<Line, Fail> {
        let mut line = Line::Entered;
        for (index, part) in path.split('/').enumerate() {
            match part {
                "" if index > 0 => {}
                "" | ".." => self.name = None,
                "." => {}
                name => {
                    let command = expand(tree, &[OsString::from(name)])?;
                    line = self.enter(tree, command)?;
                    if !matches!(line, Line::Entered | Line::Configure) {
                        let why = format!("there is no level `{name}`");
                        return Err(Fail::with_remedy(why, "`ls` lists the levels and commands"));
                    }
                }
            }
        }
        Ok(line)
    }

    /// Returns a line with the name of the level before it, unless it begins with a command of the
    /// top. A command of the level comes first when both have one.
    fn full(&self, tree: &Command, words: &[&str]) -> Vec<OsString> {
        let level = self.name.as_deref().filter(|_| {
            let first = words.first().copied().unwrap_or_default();
            let (here, top) = (fit(self.command(tree), first), fit(tree, first));
            top == Fit::None || here >= top
        });
        level.into_iter().chain(words.iter().copied()).map(OsString::from).collect()
    }

    /// Lists the commands of the present level, and those that work in all levels.
    fn list(&self, tree: &Command) -> String {
        let level = self.command(tree);
        let about = |command: &Command| command.get_about().map(ToString::to_string);
        let mut rows: Vec<Vec<String>> = level
            .get_subcommands()
            .filter(|command| !command.is_hide_set())
            .map(|c| vec![c.get_name().to_owned(), about(c).unwrap_or_default()])
            .collect();
        rows.extend(abbreviations::words_of(level).into_iter().map(|word| vec![word]));
        let everywhere = [
            ("up", "Leave this level"),
            ("cd", "Go to another level: `cd ..`, `cd /`, `cd ../node`"),
            ("ls", "List the commands"),
            ("help", "Explain a command: `help COMMAND`"),
            ("quit", "Leave the program"),
        ];
        rows.extend(everywhere.map(|(name, about)| vec![name.to_owned(), about.to_owned()]));
        table(&rows, "")
    }
}

/// Returns whether a command alone on a line enters a level: it has commands below it, or needs one
/// of a few words, as `maintenance` does.
fn is_level(command: &Command) -> bool {
    let required = command.get_positionals().next().is_some_and(Arg::is_required_set);
    command.has_subcommands() || (required && !abbreviations::words_of(command).is_empty())
}

#[cfg(test)]
mod tests {
    use super::{Levels, Line};
    use crate::args::PromptLine;
    use crate::test_bed::{Bed, Scratch};
    use clap::CommandFactory;

    /// Reads lines one after the other. Returns what each asks for, in short.
    fn asked(lines: &[&str]) -> Vec<String> {
        let tree = PromptLine::command();
        let mut levels = Levels::default();
        let read = |line: &&str| {
            let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
            match levels.read(&tree, &words) {
                Ok(Line::Command(words)) => {
                    let words = words.into_iter().map(|word| word.into_string().unwrap());
                    words.collect::<Vec<_>>().join(" ")
                }
                Ok(Line::Entered) => levels.prompt("live", "alpha"),
                Ok(other) => format!("{other:?}"),
                Err(fail) => fail.words(),
            }
        };
        lines.iter().map(read).collect()
    }

    #[test]
    fn a_level_is_entered_and_left_and_its_commands_come_first() {
        let cases = [
            ("resource", "crm(live/alpha)resource# "),
            ("status", "resource status"),
            ("stat web", "resource status web"),
            ("node show", "node show"),
            ("frobnicate", "resource frobnicate"),
            ("help stop", "resource stop --help"),
            ("help", "resource --help"),
            ("node", "crm(live/alpha)node# "),
            ("resource status", "resource status"),
            ("resource stat", "resource status"),
            ("status", "status"),
            ("cd ..", "crm(live/alpha)# "),
            ("status", "status"),
            ("maint", "crm(live/alpha)maintenance# "),
            ("on web", "maintenance on web"),
            ("cd /vol", "crm(live/alpha)volume# "),
            ("list", "volume list"),
            ("cd ../ra", "crm(live/alpha)ra# "),
            ("up", "crm(live/alpha)# "),
            ("export", "export"),
            ("conf", "Configure"),
            ("bye", "Quit"),
        ];
        let (lines, wanted): (Vec<&str>, Vec<&str>) = cases.into_iter().unzip();
        assert_eq!(asked(&lines), wanted);
    }

    #[test]
    fn ls_lists_the_level() {
        let lists = asked(&["ls", "resource", "ls"]);
        assert!(lists[0].contains("resource") && lists[0].contains("quit"), "{}", lists[0]);
        let has = |name: &str| lists[2].contains(&format!("\\n{name}"));
        assert!(has("restart ") && !has("simulate "), "{}", lists[2]);
    }

    #[test]
    fn a_script_uses_levels() {
        let mut bed = Bed::seeded();
        let text = "resource\nstop nfs\nup\nnode\nstandby delta\nresource status nfs\nquit\n";
        let script = Scratch::new("levels.crm", text);
        let (code, out, said) = bed.crm(&["-f", &script.path()]);
        assert_eq!((code, out.as_str()), (0, "resource nfs is NOT running\n"), "{said}");
        assert_eq!(bed.state.cib.node("delta").unwrap().attributes.get("standby"), Some("on"));
        let role = bed.state.cib.primitive("nfs").unwrap().meta.get("target-role");
        assert_eq!(role, Some("Stopped"));
    }
}
