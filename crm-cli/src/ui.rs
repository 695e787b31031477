//! All output of the command: data on standard output, messages on standard error.
//!
//! No control character reaches a terminal. Data for a file or a pipe is not changed here, so that
//! a saved configuration can be loaded again.

use crm_operations::printable;
use std::io::{ErrorKind, IsTerminal, Write};

/// Destination of the output.
#[derive(Debug)]
enum Sink {
    /// The process's own standard output and error.
    Process,
    /// Kept in memory.
    Memory { out: String, err: String, terminal: Option<bool> },
}

/// Output of the command.
#[derive(Debug)]
pub(crate) struct Ui {
    sink: Sink,
    /// First failure to write. A reader that has closed the pipe (`| head`) is none.
    broken: Option<std::io::Error>,
    /// The reader of standard output has closed it.
    closed: bool,
    /// A progress bar is on the terminal.
    bar: bool,
}

impl Ui {
    /// Writes to the process's standard output and error.
    pub(crate) const fn process() -> Self {
        Self { sink: Sink::Process, broken: None, closed: false, bar: false }
    }

    /// Keeps everything in memory.
    pub(crate) const fn memory() -> Self {
        Self::memory_with(None)
    }

    /// The same. With `terminal`, it stands for a terminal at which a person gives this answer.
    pub(crate) const fn memory_with(terminal: Option<bool>) -> Self {
        Self {
            sink: Sink::Memory { out: String::new(), err: String::new(), terminal },
            broken: None,
            closed: false,
            bar: false,
        }
    }

    /// Returns what was written to memory so far: data and messages.
    pub(crate) fn taken(&mut self) -> (String, String) {
        match &mut self.sink {
            Sink::Process => (String::new(), String::new()),
            Sink::Memory { out, err, .. } => (std::mem::take(out), std::mem::take(err)),
        }
    }

    /// Prints data, and adds a missing final newline.
    pub(crate) fn data(&mut self, text: &str) {
        if self.out_is_terminal() {
            self.write(&printable::text(text));
        } else {
            self.write(text);
        }
    }

    /// Replaces what a terminal shows.
    pub(crate) fn screen(&mut self, text: &str) {
        // Move the cursor home, print the text, then clear what is left below it.
        self.write(&format!("\x1b[H{}\x1b[J", printable::text(text).replace('\n', "\x1b[K\n")));
    }

    /// Returns whether a person sees a progress bar.
    pub(crate) fn shows_progress(&self) -> bool {
        let dumb = std::env::var_os("TERM").is_none_or(|name| name == "dumb");
        matches!(self.sink, Sink::Process) && std::io::stderr().is_terminal() && !dumb
    }

    /// Shows how many of how many parts are done. The next output takes its place.
    pub(crate) fn progress(&mut self, (done, all): (usize, usize), text: &str) {
        const WIDTH: usize = 24;
        if self.shows_progress() {
            let full = "#".repeat((done * WIDTH).checked_div(all).unwrap_or(0).min(WIDTH));
            self.redraw(&format!("[{full:.<WIDTH$}] {:.50}", printable::line(text)));
            self.bar = true;
        }
    }

    fn redraw(&mut self, line: &str) {
        if let Err(error) = write!(std::io::stderr(), "\r{line}\x1b[K") {
            self.broken.get_or_insert(error);
        }
    }

    fn clear_bar(&mut self) {
        if std::mem::take(&mut self.bar) {
            self.redraw("");
        }
    }

    fn write(&mut self, text: &str) {
        self.clear_bar();
        if text.is_empty() || self.closed {
            return;
        }
        let end = if text.ends_with('\n') { "" } else { "\n" };
        match &mut self.sink {
            Sink::Process => {
                let mut out = std::io::stdout().lock();
                let result = write!(out, "{text}{end}").and_then(|()| out.flush());
                if let Err(error) = result {
                    self.closed = true;
                    if error.kind() != ErrorKind::BrokenPipe {
                        self.broken = Some(error);
                    }
                }
            }
            Sink::Memory { out, .. } => {
                out.push_str(text);
                out.push_str(end);
            }
        }
    }

    /// Prints a message for the operator.
    pub(crate) fn say(&mut self, text: &str) {
        self.clear_bar();
        let text = &*printable::text(text);
        if text.is_empty() {
            return;
        }
        let end = if text.ends_with('\n') { "" } else { "\n" };
        match &mut self.sink {
            Sink::Process => {
                if let Err(error) = write!(std::io::stderr().lock(), "{text}{end}") {
                    self.broken.get_or_insert(error);
                }
            }
            Sink::Memory { err, .. } => {
                err.push_str(text);
                err.push_str(end);
            }
        }
    }

    /// Returns whether the reader of standard output has closed it, so that a stream can end.
    pub(crate) const fn closed(&self) -> bool {
        self.closed
    }

    /// Returns whether standard output is a terminal.
    pub(crate) fn out_is_terminal(&self) -> bool {
        match &self.sink {
            Sink::Process => std::io::stdout().is_terminal(),
            Sink::Memory { terminal, .. } => terminal.is_some(),
        }
    }

    /// Asks a question to which the answer is yes or no. Returns `None` if there is no terminal.
    pub(crate) fn ask(&mut self, question: &str) -> std::io::Result<Option<bool>> {
        match &self.sink {
            Sink::Process if std::io::stdin().is_terminal() && self.out_is_terminal() => {
                write!(std::io::stderr(), "{} (yes or no) ", printable::text(question))?;
                let mut answer = String::new();
                std::io::stdin().read_line(&mut answer)?;
                Ok(Some(matches!(answer.trim(), "y" | "yes")))
            }
            Sink::Process => Ok(None),
            Sink::Memory { terminal, .. } => Ok(*terminal),
        }
    }

    /// Returns the first failure to write, if there was one.
    pub(crate) fn finish(mut self) -> Result<(), std::io::Error> {
        self.clear_bar();
        self.broken.map_or(Ok(()), Err)
    }
}

/// Formats rows as columns separated by two blanks. The first row is the heading. Lines have no
/// trailing blanks, and no cell can begin a new one.
pub(crate) fn table(rows: &[Vec<String>], indent: &str) -> String {
    let rows: Vec<Vec<_>> =
        rows.iter().map(|row| row.iter().map(|cell| printable::line(cell)).collect()).collect();
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let width = |column: usize| {
        rows.iter().filter_map(|r| r.get(column)).map(|c| c.chars().count()).max().unwrap_or(0)
    };
    let widths: Vec<usize> = (0..columns).map(width).collect();
    let mut text = String::new();
    for row in &rows {
        let mut line = indent.to_owned();
        for (cell, width) in row.iter().zip(&widths) {
            line.push_str(cell);
            let fill = width.saturating_sub(cell.chars().count()) + 2;
            line.extend(std::iter::repeat_n(' ', fill));
        }
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text
}
