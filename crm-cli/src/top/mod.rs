//! `crm top`: the overview in a terminal. Keys explain what is selected, and act on it after a
//! preview.

mod draw;
mod model;

use crate::fail::Fail;
use crate::shell::Shell;
use crate::status::patience::ask;
use crate::ui::Ui;
use anyhow::Context;
use model::{Screen, Wish};
use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event, KeyCode, KeyEventKind, KeyModifiers};
use std::io::IsTerminal;
use std::time::{Duration, Instant};

/// Time between two statuses, unless they take long.
const PACE: Duration = Duration::from_millis(500);

/// Runs the command.
pub(crate) fn run(shell: &mut Shell<'_>) -> Result<(), Fail> {
    if !shell.ui.out_is_terminal() || !std::io::stdin().is_terminal() {
        return Err(Fail::with_remedy("`crm top` needs a terminal", "crm status, or crm monitor"));
    }
    let screen = Screen::new(*ask(shell)?, shell.zone.clone());
    let mut terminal = ratatui::try_init().context("take the terminal")?;
    let result = watch(shell, &mut terminal, screen);
    ratatui::try_restore().context("restore the terminal")?;
    Ok(result.context("use the terminal")?)
}

fn watch(
    shell: &mut Shell<'_>,
    terminal: &mut DefaultTerminal,
    mut screen: Screen,
) -> std::io::Result<()> {
    let mut due = Instant::now() + PACE;
    loop {
        terminal.draw(|frame| draw::draw(frame, &screen))?;
        if !event::poll(due.saturating_duration_since(Instant::now()))? {
            let began = Instant::now();
            screen.update(ask(shell).map(|status| *status).map_err(|fail| fail.to_string()));
            due = Instant::now() + PACE.max(began.elapsed() * 4).min(PACE * 6);
            continue;
        }
        let Event::Key(key) = event::read()? else { continue };
        if key.code == KeyCode::Char('c') && key.modifiers.contains(KeyModifiers::CONTROL) {
            return Ok(());
        }
        match Some(key)
            .filter(|key| key.kind == KeyEventKind::Press)
            .and_then(|key| screen.press(key.code))
        {
            Some(Wish::Quit) => return Ok(()),
            Some(Wish::Run { title, words }) => screen.show(title, &captured(shell, words)),
            None => {}
        }
    }
}

/// Runs a command, and returns all that it has printed. A job goes on in the background.
fn captured(shell: &mut Shell<'_>, words: Vec<String>) -> String {
    // These give their answer in the exit code.
    let judges = matches!(words.first().map(String::as_str), Some("cluster" | "safe"));
    let args = ["crm".to_owned(), "--detach".to_owned()].into_iter().chain(words);
    let (mut ui, options, zone) = (Ui::memory(), shell.options.clone(), shell.zone.clone());
    let mut inner = Shell {
        daemon: &mut *shell.daemon,
        ui: &mut ui,
        hooks: shell.hooks,
        zone,
        force: false,
        options,
    };
    let Some(runner) = inner.options.runner else {
        return "crm top cannot run commands here".to_owned();
    };
    let code = runner(&mut inner, args.map(Into::into).collect());
    let (data, messages) = ui.taken();
    format!(
        "{data}{messages}{}",
        if code == 0 || judges { "" } else { "\nThe command has failed." }
    )
}
