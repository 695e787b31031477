//! Draws the screen of `crm top`. It fits 80 by 24, and every colour has a sign beside it.

use super::model::{Item, Screen};
use crm_operations::overview::Health;
use crm_operations::printable;
use ratatui::Frame;
use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::Layout;
use ratatui::style::{Color, Style, Stylize};
use ratatui::text::Line;
use ratatui::widgets::{Block, Clear, Paragraph, Row, Table, TableState, Wrap};

/// This many problems and jobs are shown above the rows.
const NOTES: usize = 5;

const fn look(health: Health) -> (&'static str, Color) {
    match health {
        Health::Idle => ("--", Color::Reset),
        Health::Good => ("ok", Color::Green),
        Health::Warning => ("! ", Color::Yellow),
        Health::Critical => ("!!", Color::Red),
    }
}

fn head(screen: &Screen) -> Vec<Line<'static>> {
    let overview = &screen.overview;
    let plain = |text: &str| Line::from(printable::line(text).into_owned());
    let first = match &screen.stale {
        Some(why) => plain(&format!("OUT OF DATE: {why}")).reversed(),
        None => plain(&format!("{}: {}", overview.cluster, overview.verdict))
            .fg(look(overview.health).1),
    };
    let mut lines = vec![first.bold(), plain(&overview.safety().unwrap_or_default())];
    let problems = overview.problems.iter().take(NOTES).map(|problem| {
        let (sign, colour) = look(problem.severity.into());
        plain(&format!("{sign} {}", problem.text)).fg(colour)
    });
    lines.extend(problems);
    let more = overview.problems.len().saturating_sub(NOTES);
    lines.extend((more > 0).then(|| plain(&format!("   and {more} more: press p"))));
    lines.push(Line::default());
    lines
}

fn keys(screen: &Screen) -> &'static str {
    match (&screen.popup, screen.item()) {
        (Some(popup), _) if popup.action.is_some() => "y do it   any other key: leave it",
        (Some(_), _) => "up, down scroll   any other key: back",
        (None, Some(Item::Service(_))) => {
            "Enter why  m move  r restart  s start  x stop  c clean up  i incident  q quit"
        }
        (None, Some(Item::Node(_))) => {
            "Enter safe?  d drain  o online  e evacuate  p problems  i incident  q quit"
        }
        (None, Some(Item::Volume(_))) => {
            "Enter status  w why  t snapshot  v verify  p problems  i incident  q quit"
        }
        (None, _) => "Enter status  p problems  i incident  q quit",
    }
}

pub(super) fn draw(frame: &mut Frame<'_>, screen: &Screen) {
    let head = head(screen);
    let height = u16::try_from(head.len()).unwrap_or(u16::MAX);
    let [top, middle, bottom] =
        Layout::vertical([Length(height), Fill(1), Length(1)]).areas(frame.area());
    frame.render_widget(Paragraph::new(head), top);
    let rows = screen.rows.iter().map(|row| {
        let (sign, colour) = look(row.health);
        let calm = screen.stale.is_some() || row.health == Health::Good;
        let style = if calm { Style::new() } else { Style::new().fg(colour) };
        Row::new([sign.to_owned()].into_iter().chain(row.cells.clone())).style(style)
    });
    let names = screen.rows.iter().map(|row| row.cells[1].chars().count()).max().unwrap_or(0);
    let names = u16::try_from(names.clamp(4, 28)).unwrap_or(28);
    let table = Table::new(rows, [Length(2), Length(7), Length(names), Length(11), Fill(1)])
        .column_spacing(2);
    let table = table.header(Row::new(["", "KIND", "NAME", "STATE", "WHERE"]).bold());
    let table = table.row_highlight_style(Style::new().reversed());
    let table = if screen.stale.is_some() { table.dim() } else { table };
    frame.render_stateful_widget(
        table,
        middle,
        &mut TableState::new().with_selected(screen.index()),
    );
    frame.render_widget(Line::from(keys(screen)).reversed(), bottom);
    if let Some(popup) = &screen.popup {
        let area = top.union(middle);
        let border = Block::bordered().title(format!(" {} ", printable::line(&popup.title)));
        let text = Paragraph::new(popup.text.as_str()).wrap(Wrap { trim: false });
        frame.render_widget(Clear, area);
        frame.render_widget(text.scroll((popup.scroll, 0)).block(border), area);
    }
}

#[cfg(test)]
mod tests {
    use super::super::model::Wish;
    use super::*;
    use crate::fail::Fail;
    use crate::test_bed::Bed;
    use crm_core::operation::{End, Job, JobId, Progress, Step, Task};
    use crm_core::refusal::{Code, Refusal};
    use crm_core::storage::PoolReport;
    use crm_proto::client::Daemon;
    use ratatui::Terminal;
    use ratatui::backend::TestBackend;
    use ratatui::crossterm::event::KeyCode;

    fn shown(screen: &Screen) -> String {
        let mut terminal = Terminal::new(TestBackend::new(80, 24)).unwrap();
        terminal.draw(|frame| draw(frame, screen)).unwrap();
        terminal.backend().to_string()
    }

    #[test]
    fn the_worst_comes_first_and_an_action_needs_its_preview_and_a_yes() {
        let daemon: &mut dyn Daemon<Fail> = &mut Bed::seeded();
        let mut screen = Screen::new(*daemon.status().unwrap(), jiff::tz::TimeZone::UTC);
        let text = shown(&screen);
        assert!(text.find("service  HA").unwrap() < text.find("node     alpha").unwrap(), "{text}");
        while screen.item() != Some(Item::Node("alpha".to_owned())) {
            screen.press(KeyCode::Down);
        }
        assert_eq!(screen.press(KeyCode::Char('d')), None);
        assert!(shown(&screen).contains("$ crm node standby alpha"));
        assert_eq!([screen.press(KeyCode::Enter), screen.press(KeyCode::Char('y'))], [None, None]);
        screen.press(KeyCode::Char('d'));
        let Some(Wish::Run { words, .. }) = screen.press(KeyCode::Char('y')) else {
            panic!("nothing runs")
        };
        assert_eq!(words, ["node", "standby", "alpha"]);
        screen.update(Err("crmd is gone".to_owned()));
        assert!(shown(&screen).contains("OUT OF DATE: crmd is gone"));
    }

    #[test]
    fn a_pool_that_fills_is_the_first_row_and_names_its_fullest_node_first() {
        let mut bed = Bed::new();
        for pool in ["calm", "tight"] {
            let sites = ["alpha", "delta"].map(|node| format!("{node}=directory:/{pool}"));
            let (code, _, said) = bed.crm(&["configure", "pool", pool, &sites[0], &sites[1]]);
            assert_eq!(code, 0, "{said}");
        }
        for (pool, node, free_bytes) in
            [("calm", "alpha", 90), ("tight", "alpha", 70), ("tight", "delta", 15)]
        {
            let report = PoolReport { total_bytes: 100, free_bytes, ..PoolReport::default() };
            let attrs = &mut bed.state.status.nodes.entry(node.to_owned()).or_default().attrs;
            attrs.insert(PoolReport::attribute(pool), serde_json::to_string(&report).unwrap());
        }
        let mut screen = Screen::new(bed.picture(), jiff::tz::TimeZone::UTC);
        let text = shown(&screen);
        for row in ["delta: 85 % full, alpha: 30 % full", "alpha: 10 % full, delta: unknown"] {
            assert!(text.contains(row), "{text}");
        }
        let Some(Wish::Run { words, .. }) = screen.press(KeyCode::Enter) else { panic!("{text}") };
        assert_eq!(words, ["pool", "status", "tight"]);
    }

    #[test]
    fn the_job_of_an_action_is_followed_to_its_result() {
        let mut bed = Bed::seeded();
        let mut screen = Screen::new(bed.picture(), jiff::tz::TimeZone::UTC);
        screen.show("Drain alpha".to_owned(), "job 7\nalpha has the only copy\n");
        let mut job = Job {
            id: JobId(7),
            author: "root@alpha".to_owned(),
            command: "crm node standby alpha".to_owned(),
            began_ms: 0,
            task: Task::Drain { nodes: Vec::new(), served: Vec::new() },
            progress: Progress {
                step: Step::Move,
                since_ms: 0,
                attempts: 0,
                wrote: false,
                trouble: None,
                notes: Vec::new(),
                end: None,
            },
            turn: 0,
            cancelled: false,
            versions: Vec::new(),
        };
        let mut shows = |job: &Job, parts: [&str; 3]| {
            bed.state.jobs.all = vec![job.clone().into()];
            screen.update(Ok(bed.picture()));
            let text = shown(&screen);
            assert!(parts.iter().all(|part| text.contains(part)), "{text}");
        };
        shows(&job, ["job 7: crm node standby alpha", "moving resources", "goes on"]);
        job.progress.end = Some(End::Failed);
        job.progress.trouble = Some(Refusal::new(Code::Invalid, "HA has not started"));
        shows(&job, ["state: failed", "HA has not started", "alpha has the only copy"]);
    }
}
