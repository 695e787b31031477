//! Reads commands from a terminal with line editing, a file or standard input.

use crate::fail::Fail;
use crate::files::decode::{BYTE_ORDER_MARK, read_text};
use anyhow::Context;
use crm_host::input::Bounded;
use rustyline::completion::{Completer, Pair};
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::DefaultHistory;
use rustyline::validate::Validator;
use rustyline::{CompletionType, Config, Context as LineContext, Editor, Helper};
use std::fmt;
use std::io::{BufRead, BufReader, IsTerminal};
use std::path::Path;

/// Longer lists of candidates have no lines of help. They would not fit on a screen, and each agent
/// has to be run for its line.
const EXPLAINED_MAX: usize = 60;

/// A line of input, or the reason why there is none.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Input {
    /// A line without its line feed.
    Line(String),
    /// Ctrl-C: the unfinished line or statement is dropped.
    Interrupted,
    /// End of the input.
    End,
}

/// Knows the words that can continue a line.
pub(crate) trait Completion: fmt::Debug {
    /// Returns the candidates for the word that is being typed. `before` has the words before it.
    /// Candidates that do not begin with `word` are ignored.
    fn candidates(&self, before: &[&str], word: &str) -> Vec<String>;

    /// Returns a line of help for a candidate.
    fn about(&self, before: &[&str], candidate: &str) -> Option<String>;
}

/// A source of lines.
pub(crate) struct Source {
    /// Name for diagnostics.
    pub(crate) name: String,
    /// Lines read so far.
    pub(crate) lines: usize,
    from: From,
}

enum From {
    Terminal(Box<Editor<Words, DefaultHistory>>),
    Reader(Box<dyn BufRead>),
}

impl Source {
    /// Opens standard input, with line editing if both standard input and output are terminals.
    pub(crate) fn stdin() -> Result<Self, Fail> {
        let from = if std::io::stdin().is_terminal() && std::io::stdout().is_terminal() {
            let config = Config::builder().completion_type(CompletionType::List).build();
            let mut editor = Editor::with_config(config).context("open the terminal")?;
            editor.set_helper(Some(Words::default()));
            From::Terminal(Box::new(editor))
        } else {
            From::Reader(Box::new(BufReader::new(Bounded::new(std::io::stdin()))))
        };
        Ok(Self { name: "<stdin>".to_owned(), lines: 0, from })
    }

    /// Opens a file; `-` is standard input.
    pub(crate) fn file(ui: &mut crate::ui::Ui, path: &Path) -> Result<Self, Fail> {
        if path.as_os_str() == "-" {
            return Self::stdin();
        }
        let text = read_text(ui, path)?;
        crate::files::foreign::check(&path.display().to_string(), &text)?;
        Ok(Self::text(&path.display().to_string(), text))
    }

    /// Reads from a text in memory.
    pub(crate) fn text(name: &str, text: String) -> Self {
        let reader = BufReader::new(std::io::Cursor::new(text));
        Self { name: name.to_owned(), lines: 0, from: From::Reader(Box::new(reader)) }
    }

    /// Returns whether the input is a terminal.
    pub(crate) const fn interactive(&self) -> bool {
        matches!(self.from, From::Terminal(_))
    }

    /// Sets what TAB completes from now on.
    pub(crate) fn completes(&mut self, completion: Box<dyn Completion>) {
        if let From::Terminal(editor) = &mut self.from
            && let Some(words) = editor.helper_mut()
        {
            words.0 = Some(completion);
        }
    }

    /// Returns the next line. `prompt` is shown on a terminal.
    pub(crate) fn next(&mut self, prompt: &str) -> Result<Input, Fail> {
        let input = match &mut self.from {
            From::Reader(reader) => {
                let mut line = String::new();
                let name = &self.name;
                let count = reader.read_line(&mut line).with_context(|| format!("read {name}"))?;
                if count == 0 {
                    Input::End
                } else {
                    let line = line.strip_suffix('\n').unwrap_or(&line);
                    let first = self.lines == 0;
                    let line = line.strip_prefix(BYTE_ORDER_MARK).filter(|_| first).unwrap_or(line);
                    Input::Line(line.strip_suffix('\r').unwrap_or(line).to_owned())
                }
            }
            From::Terminal(editor) => match editor.readline(prompt) {
                Ok(line) => {
                    if !line.trim().is_empty() {
                        editor.add_history_entry(&line).context("keep the history")?;
                    }
                    Input::Line(line)
                }
                Err(ReadlineError::Interrupted) => Input::Interrupted,
                Err(ReadlineError::Eof) => Input::End,
                Err(error) => {
                    return Err(anyhow::Error::new(error).context("read the terminal").into());
                }
            },
        };
        if matches!(input, Input::Line(_)) {
            self.lines += 1;
        }
        Ok(input)
    }
}

/// Asks for confirmation on a terminal. A script has to use `option` instead.
pub(crate) fn confirmed(question: &str, option: &str) -> Result<bool, Fail> {
    let mut source = Source::stdin()?;
    if !source.interactive() {
        return Err(Fail::with_remedy(
            "nothing was changed: there is no terminal to ask for confirmation",
            format!("run the command again with {option}"),
        ));
    }
    let answer = source.next(&format!("{question} (yes or no) "))?;
    Ok(matches!(answer, Input::Line(line) if matches!(line.trim(), "y" | "yes")))
}

/// Completes the word under the cursor.
#[derive(Debug, Default)]
struct Words(Option<Box<dyn Completion>>);

impl Words {
    /// Returns where the word under the cursor starts, and its possible completions.
    fn matching(&self, before: &str) -> (usize, Vec<Pair>) {
        let start = before.rfind(char::is_whitespace).map_or(0, |at| at + 1);
        let (head, word) = before.split_at_checked(start).unwrap_or((before, ""));
        let head: Vec<&str> = head.split_whitespace().collect();
        let found = self.0.as_ref().map(|known| known.candidates(&head, word)).unwrap_or_default();
        let mut found: Vec<String> = found.into_iter().filter(|w| w.starts_with(word)).collect();
        found.sort();
        found.dedup();
        let known = self.0.as_ref().filter(|_| (2..=EXPLAINED_MAX).contains(&found.len()));
        let width = found.iter().map(String::len).max().unwrap_or(0);
        let pair = |word: String| {
            let about = known.and_then(|known| known.about(&head, &word));
            let display =
                about.map_or_else(|| word.clone(), |text| format!("{word:<width$}  {text}"));
            // A value follows at once after these.
            let replacement = if word.ends_with(['=', ':']) { word } else { word + " " };
            Pair { display, replacement }
        };
        (start, found.into_iter().map(pair).collect())
    }
}

impl Completer for Words {
    type Candidate = Pair;

    fn complete(
        &self,
        line: &str,
        at: usize,
        _: &LineContext<'_>,
    ) -> rustyline::Result<(usize, Vec<Pair>)> {
        Ok(self.matching(line.get(..at).unwrap_or(line)))
    }
}

impl Hinter for Words {
    type Hint = String;
}
impl Highlighter for Words {}
impl Validator for Words {}
impl Helper for Words {}

#[cfg(test)]
mod tests {
    use super::{Completion, Input, Source, Words};

    /// Knows a command and the parameters that may follow it.
    #[derive(Debug)]
    struct Few;

    impl Completion for Few {
        fn candidates(&self, before: &[&str], _: &str) -> Vec<String> {
            let words: &[&str] =
                if before.is_empty() { &["property"] } else { &["ip=", "iflabel", "nic="] };
            words.iter().map(|word| (*word).to_owned()).collect()
        }

        fn about(&self, _: &[&str], candidate: &str) -> Option<String> {
            (candidate == "ip=").then(|| "The address".to_owned())
        }
    }

    #[test]
    fn the_word_under_the_cursor_is_completed() {
        let words = Words(Some(Box::new(Few)));
        let typed = |line: &str| {
            let (start, found) = words.matching(line);
            (start, found.into_iter().map(|pair| pair.replacement).collect::<Vec<_>>())
        };
        assert_eq!(typed("pro"), (0, vec!["property ".to_owned()]));
        assert_eq!(typed("property i"), (9, vec!["iflabel ".to_owned(), "ip=".to_owned()]));
        let shown = words.matching("property ").1.into_iter().map(|pair| pair.display);
        assert_eq!(shown.collect::<Vec<_>>(), ["iflabel", "ip=      The address", "nic="]);
        assert!(Words::default().matching("pro").1.is_empty());
    }

    #[test]
    fn a_byte_order_mark_is_no_part_of_the_first_line() {
        let mut source = Source::text("t", "\u{feff}node a\r\n\u{feff}b\n".to_owned());
        let lines = [source.next("").unwrap(), source.next("").unwrap()];
        assert_eq!(lines, ["node a", "\u{feff}b"].map(|line| Input::Line(line.to_owned())));
    }
}
