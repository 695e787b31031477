//! What `crm top` shows, and what its keys do.

use crate::fail::Fail;
use crate::job::commands;
use crm_core::operation::JobId;
use crm_operations::action::{Action, Preview};
use crm_operations::overview::{Health, Overview};
use crm_operations::printable;
use crm_operations::time::measured;
use crm_proto::local::StatusReply;
use jiff::tz::TimeZone;
use ratatui::crossterm::event::KeyCode;

/// What a row is about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Item {
    Service(String),
    Node(String),
    Volume(String),
    Pool(String),
}

/// A row that can be selected.
#[derive(Debug)]
pub(super) struct Row {
    pub(super) item: Item,
    pub(super) health: Health,
    /// Its kind, name, state and details.
    pub(super) cells: [String; 4],
}

/// A text that covers the rows.
#[derive(Debug)]
pub(super) struct Popup {
    pub(super) title: String,
    pub(super) text: String,
    pub(super) scroll: u16,
    /// What `y` does.
    pub(super) action: Option<Action>,
    /// The job that the text follows, and what its command has said besides.
    job: Option<(JobId, String)>,
}

/// What the loop has to do after a key.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Wish {
    Quit,
    /// Run a command of `crm`, and show its output.
    Run {
        title: String,
        words: Vec<String>,
    },
}

/// The state of the screen.
#[derive(Debug)]
pub(super) struct Screen {
    status: StatusReply,
    zone: TimeZone,
    pub(super) overview: Overview,
    /// The worst first.
    pub(super) rows: Vec<Row>,
    /// It stays with its object when the order changes.
    selected: Option<Item>,
    /// Why the status is out of date.
    pub(super) stale: Option<String>,
    pub(super) popup: Option<Popup>,
}

fn rows(overview: &Overview) -> Vec<Row> {
    let row = |item, health, cells: [&str; 4]| Row {
        item,
        health,
        cells: cells.map(|c| printable::line(c).into_owned()),
    };
    let services = overview.services.iter().filter(|s| !s.auxiliary || s.health > Health::Good);
    let services = services.map(|s| {
        row(Item::Service(s.id.clone()), s.health, ["service", &s.id, s.state, &s.nodes.join(", ")])
    });
    let nodes = overview.nodes.iter().map(|node| {
        let safety = node.may_fail.map(|may| if may { "may fail" } else { "MUST NOT FAIL" });
        let details: Vec<&str> =
            safety.into_iter().chain(node.leader.then_some("leader")).collect();
        row(
            Item::Node(node.name.clone()),
            node.health,
            [node.kind, &node.name, node.state, &details.join(", ")],
        )
    });
    let volumes = overview.volumes.iter().map(|volume| {
        let copies = volume.replicas.iter().map(|r| format!("{}: {}", r.node, r.state));
        let used = volume.lease.as_ref().map(crm_operations::status::leases::Lease::words);
        let copies = used.into_iter().chain(copies);
        let good = volume.replicas.iter().filter(|r| r.health == Health::Good).count();
        let state = format!("{good} of {} good", volume.replicas.len());
        let cells = ["volume", &volume.name, &state, &copies.collect::<Vec<_>>().join(", ")];
        row(Item::Volume(volume.name.clone()), volume.health, cells)
    });
    let pools = overview.pools.iter().map(|pool| {
        let mut sites = Vec::from_iter(&pool.nodes);
        // The end of a long row is cut off.
        sites.sort_by_key(|site| std::cmp::Reverse((site.health, site.view.used_percent)));
        let state = sites.first().map(|site| site.state()).unwrap_or_default();
        let each = sites.iter().map(|site| format!("{}: {}", site.view.node, site.state()));
        let cells = ["pool", &pool.name, &state, &Vec::from_iter(each).join(", ")];
        row(Item::Pool(pool.name.clone()), pool.health, cells)
    });
    let mut all: Vec<Row> = services.chain(nodes).chain(pools).chain(volumes).collect();
    all.sort_by_key(|row| std::cmp::Reverse(row.health.max(Health::Good)));
    all
}

fn words(Preview { command, steps, downtime_ms, warnings }: Preview) -> String {
    let downtime = downtime_ms.into_iter().map(|(id, ms)| match ms {
        Some(ms) => format!("{id} is interrupted for about {}", measured(ms.max(100))),
        None => format!("{id} STOPS"),
    });
    let steps =
        if steps.is_empty() { vec!["Nothing starts, stops or moves".to_owned()] } else { steps };
    let lines = [format!("$ {command}"), String::new()].into_iter().chain(downtime).chain(warnings);
    lines.chain([String::new()]).chain(steps).collect::<Vec<_>>().join("\n")
}

/// Takes the line of `crm --detach` that names a job out of the output of a command.
fn begun(output: &str) -> Option<(JobId, String)> {
    let id = |line: &str| line.strip_prefix("job ")?.parse().ok().map(JobId);
    let rest: Vec<&str> = output.lines().filter(|line| id(line).is_none()).collect();
    Some((output.lines().find_map(id)?, rest.join("\n")))
}

impl Screen {
    pub(super) fn new(status: StatusReply, zone: TimeZone) -> Self {
        let overview = Overview::new(&status, &zone);
        Self {
            rows: rows(&overview),
            overview,
            status,
            zone,
            selected: None,
            stale: None,
            popup: None,
        }
    }

    pub(super) fn update(&mut self, status: Result<StatusReply, String>) {
        match status {
            Ok(status) => {
                let (selected, popup) = (self.item(), self.popup.take());
                *self = Self { selected, popup, ..Self::new(status, self.zone.clone()) };
                self.follow_job();
            }
            Err(why) => self.stale = Some(why),
        }
    }

    /// Shows the job as the status has it. The last text stays if the status lacks the job.
    fn follow_job(&mut self) {
        if let Some(Popup { text, job: Some((id, said)), .. }) = &mut self.popup
            && let Some(job) = self.status.state.jobs.get(*id)
        {
            let hint = if job.is_open() { "The job goes on if you leave.\n" } else { "" };
            let all = format!("{}\n\n{hint}{said}", commands::text(&self.zone, job));
            *text = printable::text(&all).into_owned();
        }
    }

    /// Returns the index of the selected row.
    pub(super) fn index(&self) -> usize {
        self.rows.iter().position(|row| Some(&row.item) == self.selected.as_ref()).unwrap_or(0)
    }

    pub(super) fn item(&self) -> Option<Item> {
        self.rows.get(self.index()).map(|row| row.item.clone())
    }

    pub(super) fn show(&mut self, title: String, text: &str) {
        self.popup = Some(Popup {
            title,
            text: printable::text(text).into_owned(),
            scroll: 0,
            action: None,
            job: begun(text),
        });
    }

    pub(super) fn press(&mut self, key: KeyCode) -> Option<Wish> {
        if let Some(mut popup) = self.popup.take() {
            match (key, popup.action.as_ref()) {
                (KeyCode::Char('y'), Some(action)) => {
                    return Some(Wish::Run { title: action.title(), words: action.words().ok()? });
                }
                (KeyCode::Down | KeyCode::Char('j'), _) => {
                    popup.scroll = popup.scroll.saturating_add(1);
                }
                (KeyCode::Up | KeyCode::Char('k'), _) => {
                    popup.scroll = popup.scroll.saturating_sub(1);
                }
                _ => return None,
            }
            self.popup = Some(popup);
            return None;
        }
        let run = |words: &[&str]| {
            let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
            Some(Wish::Run { title: format!("crm {}", words.join(" ")), words })
        };
        match (key, self.item()) {
            (KeyCode::Char('q') | KeyCode::Esc, _) => return Some(Wish::Quit),
            (KeyCode::Down | KeyCode::Char('j'), _) => self.select(self.index() + 1),
            (KeyCode::Up | KeyCode::Char('k'), _) => self.select(self.index().saturating_sub(1)),
            (KeyCode::Char('i'), _) => return run(&["incident"]),
            (KeyCode::Char('p'), _) => return run(&["cluster", "health"]),
            (KeyCode::Enter, Some(Item::Service(id))) => return run(&["why", &id]),
            (KeyCode::Enter, Some(Item::Node(name))) => return run(&["safe", &name]),
            (KeyCode::Enter, Some(Item::Volume(name))) => return run(&["volume", "status", &name]),
            (KeyCode::Enter, Some(Item::Pool(name))) => return run(&["pool", "status", &name]),
            (KeyCode::Char('w'), Some(Item::Volume(name))) => return run(&["why", &name]),
            (KeyCode::Char(key), Some(item)) => self.offer(&action(key, item)?),
            _ => {}
        }
        None
    }

    fn select(&mut self, index: usize) {
        self.selected = self.rows.get(index).map(|row| row.item.clone()).or_else(|| self.item());
    }

    fn offer(&mut self, action: &Action) {
        let preview = action.preview(&self.status).map_err(|refusal| Fail::from(refusal).words());
        let possible = preview.is_ok();
        self.show(action.title(), &preview.map_or_else(|why| why, words));
        self.popup.iter_mut().for_each(|popup| popup.action = possible.then(|| action.clone()));
    }
}

fn action(key: char, item: Item) -> Option<Action> {
    Some(match (key, item) {
        ('d', Item::Node(node)) => Action::Standby { node },
        ('o', Item::Node(node)) => Action::Online { node },
        ('e', Item::Node(node)) => Action::Evacuate { node },
        ('m', Item::Service(resource)) => Action::Move { resource, node: None },
        ('r', Item::Service(resource)) => Action::Restart { resource },
        ('s', Item::Service(resource)) => Action::Start { resource },
        ('x', Item::Service(resource)) => Action::Stop { resource },
        ('c', Item::Service(resource)) => Action::Cleanup { resource },
        ('v', Item::Volume(volume)) => Action::Verify { volume },
        ('t', Item::Volume(volume)) => Action::Snapshot { volume, name: None, keep: None },
        _ => return None,
    })
}
