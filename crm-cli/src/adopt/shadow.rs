//! `crm adopt shadow`: compares each transition of Pacemaker with what crm would have done. It
//! only reads. Pacemaker saves the input of each transition, and its own `crm_simulate` repeats it.

use super::old::{Old, document};
use crate::clock;
use crate::fail::Fail;
use crate::files::decode::read_text;
use crate::shell::Shell;
use anyhow::Context;
use crm_core::xml::Document;
use crm_policy::adopt::{VISIBLE, is_device, our_actions};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::inotify;
use std::collections::{BTreeMap, BTreeSet};
use std::mem::MaybeUninit;
use std::path::Path;
use std::time::{Duration, Instant, UNIX_EPOCH};

const WEEK: Duration = Duration::from_secs(7 * 86_400);

#[derive(Default)]
struct Tally {
    same: usize,
    different: usize,
    unread: usize,
    /// How often each difference was seen.
    differences: BTreeMap<String, usize>,
}

pub(super) fn run(shell: &mut Shell<'_>, inputs: &Path, follow: bool) -> Result<(), Fail> {
    let (old, mut tally) = (Old::here(shell), Tally::default());
    let read = || format!("read {} (does Pacemaker run here, and are you root?)", inputs.display());
    let events = inotify::init(inotify::CreateFlags::CLOEXEC).context("watch files")?;
    inotify::add_watch(&events, inputs, inotify::WatchFlags::CLOSE_WRITE).with_context(read)?;
    let mut saved = Vec::new();
    for entry in std::fs::read_dir(inputs).with_context(read)?.filter(|_| !follow) {
        saved.push(
            entry
                .and_then(|entry| Ok((entry.metadata()?.modified()?, entry.path())))
                .with_context(read)?,
        );
    }
    saved.sort();
    for (time, path) in saved.iter().filter(|(time, _)| time.elapsed().unwrap_or_default() <= WEEK)
    {
        tally.file(
            shell,
            path,
            time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs() * 1000,
        );
    }
    tally.compare(shell, "now", old.cib().map(|(now, _)| now), &["--live-check"]);
    let (end, mut buffer) = (Instant::now() + WEEK, [MaybeUninit::uninit(); 4096]);
    let mut reader = inotify::Reader::new(&events, &mut buffer);
    while let Some(left) =
        end.checked_duration_since(Instant::now()).filter(|_| follow && !shell.ui.closed())
    {
        let left = Timespec::try_from(left).context("compute the time")?;
        if !reader.is_buffer_empty()
            || poll(&mut [PollFd::new(&events, PollFlags::IN)], Some(&left)).with_context(read)? > 0
        {
            let event = reader.next().with_context(read)?;
            tally.file(
                shell,
                &inputs.join(&*event.file_name().unwrap_or_default().to_string_lossy()),
                crm_host::wall_ms(),
            );
        }
    }
    let Tally { same, different, unread, differences } = tally;
    shell.ui.data(&format!("Summary of the week: {same} decided the same, {different} differently, {unread} not compared"));
    differences
        .iter()
        .for_each(|(what, times)| shell.ui.data(&format!("  {times} time(s) {what}")));
    if same + different == 0 { Err(Fail::Said) } else { Ok(()) }
}

impl Tally {
    fn file(&mut self, shell: &mut Shell<'_>, path: &Path, when_ms: u64) {
        if path.extension().is_some_and(|end| end == "bz2") {
            let name = format!(
                "{} {}",
                clock::sortable(when_ms, &shell.zone),
                path.file_name().unwrap_or_default().display()
            );
            let input = read_text(shell.ui, path).and_then(|text| document(&text, when_ms));
            self.compare(shell, &name, input, &["--xml-file", &path.to_string_lossy()]);
        }
    }

    fn compare(
        &mut self,
        shell: &mut Shell<'_>,
        name: &str,
        input: Result<Document, Fail>,
        source: &[&str],
    ) {
        let both = input.and_then(|document| {
            let text =
                Old::here(shell).call("crm_simulate", &[source, &["--simulate"]].concat())?;
            Ok((our_actions(&document), their_actions(&document, &text)))
        });
        let (ours, theirs) = match both {
            Ok(both) => both,
            Err(why) => {
                self.unread += 1;
                return shell.ui.data(&format!("{name}: not compared: {why}"));
            }
        };
        let (count, verdict) = if ours == theirs {
            (&mut self.same, "the same")
        } else {
            (&mut self.different, "DIFFERENT")
        };
        *count += 1;
        let actions = if ours.is_empty() {
            "do nothing".to_owned()
        } else {
            Vec::from_iter(ours.clone()).join(", ")
        };
        shell.ui.data(&format!("{name}: {verdict}; crm would {actions}"));
        for (who, only) in [("crm", &ours - &theirs), ("Pacemaker", &theirs - &ours)] {
            for line in only.iter().map(|action| format!("only {who}: {action}")) {
                shell.ui.data(&format!("  {line}"));
                *self.differences.entry(line).or_default() += 1;
            }
        }
    }
}

/// Reads the actions from the output of `crm_simulate`.
fn their_actions(document: &Document, text: &str) -> BTreeSet<String> {
    let action = |line: &str| match *Vec::from_iter(line.split_whitespace()) {
        ["*", "Resource", "action:", id, op, "on", node] if VISIBLE.contains(&op) => {
            let id = crm_core::status::split_key(id).0;
            (!is_device(document, id)).then(|| format!("{op} {id} on {node}"))
        }
        ["*", "Fencing", node, "(reboot)" | "(off)"] => Some(format!("fence {node}")),
        _ => None,
    };
    text.lines().filter_map(action).collect()
}
