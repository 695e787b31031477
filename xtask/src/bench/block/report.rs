//! Runs the sides of a comparison in turns, and collects the figures and the goals.

use super::load::Sample;
use crate::bench::figures::{Figures, median};
use crate::exec::say;

const HEAD: &str = "| load | side | per second | to the first side | processor, µs | p50, µs | \
    p99, µs |\n|---|---|---|---|---|---|---|";

/// The limit of a figure.
#[derive(Debug, Clone, Copy)]
pub(super) enum Goal {
    AtLeast(f64),
    AtMost(f64),
}

/// The results so far.
#[derive(Default)]
pub(super) struct Report {
    pub(super) rounds: u32,
    figures: Figures,
    rows: Vec<String>,
    /// The description of each goal, and whether it is met.
    goals: Vec<(String, bool)>,
}

/// Returns the ratio of a figure of two sides in each round.
pub(super) fn ratios(one: &[Sample], other: &[Sample], figure: fn(&Sample) -> f64) -> Vec<f64> {
    one.iter().zip(other).map(|(one, other)| figure(one) / figure(other)).collect()
}

impl Report {
    pub(super) fn new(rounds: u32) -> Self {
        Self { rounds, ..Self::default() }
    }

    /// Runs each side once in each round. Returns the samples of each side.
    pub(super) fn compare(
        &mut self,
        load: &str,
        sides: &[&str],
        mut run: impl FnMut(usize) -> Result<Sample, String>,
    ) -> Result<Vec<Vec<Sample>>, String> {
        let mut all = vec![Vec::new(); sides.len()];
        for round in 0..self.rounds as usize {
            // Each round begins with another side, so that none always has the same place.
            for side in (0..sides.len()).map(|turn| (turn + round) % sides.len()) {
                all[side].push(run(side).map_err(|why| format!("{}: {why}", sides[side]))?);
            }
        }
        for (side, samples) in sides.iter().zip(&all) {
            let each = |figure: fn(&Sample) -> f64| samples.iter().map(figure).collect();
            let columns: [(&str, usize, Vec<f64>); 5] = [
                ("per second", 0, each(Sample::rate)),
                ("ratio", 2, ratios(samples, &all[0], Sample::rate)),
                ("processor µs", 1, samples.iter().filter_map(Sample::processor_us).collect()),
                ("p50 µs", 0, each(|sample| sample.p50_us)),
                ("p99 µs", 0, each(|sample| sample.p99_us)),
            ];
            let cells = columns.map(|(what, digits, values)| {
                let middle = self.note(&format!("{load}: {side}"), what, &values);
                middle.map_or_else(String::new, |value| format!("{value:.digits$}"))
            });
            let row = format!("| {load} | {side} | {} |", cells.join(" | "));
            say(&row);
            self.rows.push(row);
        }
        Ok(all)
    }

    /// Stores samples and returns their median.
    pub(super) fn note(&mut self, group: &str, what: &str, values: &[f64]) -> Option<f64> {
        values.iter().for_each(|value| self.figures.note(group, what, *value));
        median(values)
    }

    /// Holds the median of the samples against a goal.
    pub(super) fn goal(&mut self, what: &str, values: &[f64], goal: Goal) {
        let value = self.note("goals", what, values).unwrap_or(f64::NAN);
        let (met, limit) = match goal {
            Goal::AtLeast(least) => (value >= least, format!("at least {least}")),
            Goal::AtMost(most) => (value <= most, format!("at most {most}")),
        };
        self.goals.push((format!("{what}: {value:.3}, {limit}"), met));
    }

    /// Records that a part could not measure what its goals ask for.
    pub(super) fn fail(&mut self, part: &str, why: &str) {
        say(&format!("FAILED {part}: {why}"));
        let line = why.lines().next().unwrap_or_default().replace(['"', '\\', '\t'], "'");
        self.goals.push((format!("{part}: {line:.200}"), false));
    }

    /// Fails a part whose goals hold for encrypted data, if the build does not encrypt.
    pub(super) fn demand_encryption(&mut self, part: &str, encrypted: bool) {
        if !encrypted {
            self.fail(part, "the goals are for encrypted data");
        }
    }

    fn verdicts(&self) -> impl Iterator<Item = String> {
        let word = |met: &bool| if *met { "met" } else { "MISSED" };
        self.goals.iter().map(move |(line, met)| format!("{}: {line}", word(met)))
    }

    /// Returns all samples and the verdicts as JSON.
    pub(super) fn json(&self, seconds: u32) -> String {
        let verdicts: Vec<String> = self.verdicts().map(|line| format!("\"{line}\"")).collect();
        let fields = [
            format!("\"rounds\": {}", self.rounds),
            format!("\"seconds\": {seconds}"),
            format!("\"samples\": {}", self.figures.json()),
            format!("\"verdicts\": [\n    {}\n  ]", verdicts.join(",\n    ")),
        ];
        format!("{{\n  {}}}", fields.join(",\n  "))
    }

    /// Prints the medians and the verdicts. Fails if a goal is missed.
    pub(super) fn conclude(&self) -> Result<(), String> {
        say(&format!("{HEAD}\n{}\n", self.rows.join("\n")));
        self.verdicts().for_each(|line| say(&line));
        match self.goals.iter().filter(|(_, met)| !met).count() {
            0 => Ok(()),
            missed => Err(format!("{missed} of {} goals are missed", self.goals.len())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sides_take_turns_and_are_compared_within_a_round() {
        let (mut report, mut order) = (Report::new(3), Vec::new());
        // The machine's speed changes between the rounds. The ratio of the medians would be 1.
        let mut seconds = [2.0, 1.0, 2.0, 4.0, 1.0, 8.0].into_iter();
        let all = report.compare("load", &["a", "b"], |side| {
            order.push(side);
            Sample::of(vec![1.0], seconds.next().unwrap())
        });
        let all = all.unwrap();
        assert_eq!(order, [0, 1, 1, 0, 0, 1]);
        report.goal("b to a", &ratios(&all[1], &all[0], Sample::rate), Goal::AtLeast(2.0));
        assert_eq!(report.conclude(), Ok(()));
        report.goal("not measured", &[], Goal::AtMost(1.0));
        assert_eq!(report.conclude(), Err("1 of 2 goals are missed".to_owned()));
    }
}
