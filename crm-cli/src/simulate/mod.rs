//! `crm simulate`: runs the policy engine on the live cluster's state or on a file, with optional
//! assumptions. It changes nothing.

mod graph;
mod json;
mod layers;
mod pacemaker;
mod plain;
mod report;
mod scores;
mod steps;
mod summary;
mod svg;
#[cfg(test)]
mod tests;

use crate::args::{Format, SimulateArgs, Style};
use crate::fail::Fail;
use crate::scene::{Extent, load, not_a_result};
use crate::shell::Shell;
use crm_policy::audit::without_a_place;
use crm_policy::simulate::{Ask, Outcome, PLANS_MAX, Run, parse_outcome, run_as, settle};
use crm_policy::why::Facts;
use report::SimulationReport;
use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::path::Path;

/// Returns a simulation in the format of `crm_simulate -S`.
pub(crate) fn pacemaker_style(run: &Run) -> String {
    pacemaker::render_run(run)
}

/// Returns a table with the score of each node for each instance.
pub(crate) fn score_table(rows: &[crm_policy::plan::ScoreRow]) -> String {
    scores::ours(rows)
}

/// Runs the command.
pub(crate) fn run(shell: &mut Shell<'_>, args: &SimulateArgs) -> Result<(), Fail> {
    let outcomes: Vec<Outcome> = args
        .op_result
        .iter()
        .map(|text| parse_outcome(text).ok_or_else(|| not_a_result(text, "--op-result")))
        .collect::<Result<_, _>>()?;
    let told = args.output == Format::Json || args.style == Style::Plain;
    let bare = args.plan_only && !told;
    let scene = load(shell, &args.scene, if bare { Extent::Plan } else { Extent::All })?;
    let ask = Ask {
        policy: scene.policy,
        scores: args.scores || told,
        plan_only: args.plan_only,
        ..Ask::default()
    };
    let mut run = run_as(&scene.document, ask, &outcomes);
    if let Some(path) = &args.graph {
        let note = |error: std::io::Error| unwritable(path, &error);
        let mut file = BufWriter::new(File::create(path).map_err(note)?);
        graph::xml(&mut file, &run.plan, &scene.document).map_err(note)?;
        file.flush().map_err(note)?;
    }
    if let Some(path) = &args.dot {
        write(path, &graph::dot(&run.plan))?;
    }
    if let Some(path) = &args.svg {
        write(path, &svg::render(&steps::steps(&run)))?;
    }
    let facts = told.then(|| Facts::of(&scene.document, scene.policy, &run));
    let placeless = facts.as_ref().map(without_a_place).unwrap_or_default();
    let causes = facts.map(|facts| facts.causes()).unwrap_or_default();
    let settled = args.settle.then(|| settle(&scene.document, ask, &outcomes));
    if let Some((settled, end)) = settled.as_ref().zip(run.end.as_mut()) {
        end.after.clone_from(&settled.after);
        if !settled.at_rest {
            shell.ui.say(&format!("warning: the cluster is not at rest after {PLANS_MAX} plans"));
        }
    }
    let assumed = &scene.assumed;
    let told = SimulationReport { run: &run, settled, scene: &scene, assumed, causes, placeless };
    if args.output == Format::Json {
        return shell.json(&json::render(&told, args.scores));
    }
    let text = match args.style {
        Style::Pacemaker => pacemaker::render(&told, args.scores),
        Style::Plain => {
            let mut text = plain::render(&told);
            if args.scores {
                text.push_str(&scores::ours(&run.scores));
            }
            text
        }
    };
    shell.ui.data(&text);
    Ok(())
}

fn write(path: &Path, text: &str) -> Result<(), Fail> {
    std::fs::write(path, text).map_err(|error| unwritable(path, &error))
}

fn unwritable(path: &Path, error: &std::io::Error) -> Fail {
    let remedy = "name a file in a folder that is there and that you may write to";
    Fail::with_remedy(format!("cannot write {}: {error}", path.display()), remedy)
}
