//! Gives the findings about a CIB in XML their places in the file.

use crm_core::check::{Diagnostic, LINE_MAX, Place, Severity, Spans};
use crm_core::xml;

/// Returns the places of the objects that begin at these bytes.
pub(crate) fn spans(name: &str, text: &str, starts: Vec<(String, usize)>) -> Spans {
    let lines: Vec<usize> =
        [0].into_iter().chain(text.match_indices('\n').map(|(at, _)| at + 1)).collect();
    let mut out = Spans::new();
    for (key, start) in starts {
        let line = lines.partition_point(|begins| *begins <= start);
        // In a long line, the element is shown from its own beginning.
        let from = Some(lines[line - 1]).filter(|from| start - from < LINE_MAX).unwrap_or(start);
        let rest = text.get(from..).unwrap_or_default().chars();
        let source: String = rest.take(LINE_MAX).take_while(|c| *c != '\n').collect();
        out.note(
            key,
            Place {
                file: name.into(),
                line,
                column: start - from + 1,
                length: 1,
                source: source.into(),
            },
        );
    }
    out
}

/// Converts a problem of the XML reader to the common format of diagnostics.
fn diagnostic(
    severity: Severity,
    name: &str,
    lines: &[&str],
    problem: &xml::Problem,
) -> Diagnostic {
    let number = usize::try_from(problem.line).unwrap_or(1).max(1);
    let line = lines.get(number - 1).copied().unwrap_or_default();
    let column = usize::try_from(problem.column).unwrap_or(1).max(1);
    let source = line.into();
    let place = Place { file: name.into(), line: number, column, length: 1, source };
    let mut out = Diagnostic::new(severity, problem.code, Some(&place), problem.text.clone());
    out.expected.clone_from(&problem.expected);
    out.help.clone_from(&problem.help);
    out
}

/// Maximum of findings that are shown. Later ones mostly result from the first ones.
const SHOWN: usize = 20;

pub(crate) fn findings(
    severity: Severity,
    name: &str,
    text: &str,
    problems: &[xml::Problem],
) -> Vec<Diagnostic> {
    let lines: Vec<&str> = text.lines().collect();
    problems.iter().take(SHOWN).map(|p| diagnostic(severity, name, &lines, p)).collect()
}
