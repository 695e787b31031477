//! Dev: `crm-settled DIR [CASE..]` lets each CIB in DIR come to rest twice, by the daemon's rules
//! and by Pacemaker's. It prints the cases that end differently, and fails unless these are the
//! known ones. For a named CASE it prints all plans. See `cargo xtask conformance`.

use crm_fuzz::settled::{compare, known, told};
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;

fn run(out: &mut impl Write) -> Result<(), Box<dyn std::error::Error>> {
    let mut words = std::env::args().skip(1);
    let dir = words.next().ok_or("crm-settled DIR [CASE..]")?;
    let named: Vec<String> = words.collect();
    let mut files = Vec::new();
    for entry in std::fs::read_dir(&dir).map_err(|e| format!("{dir}: {e}"))? {
        files.push(entry?.path());
    }
    files.sort();
    let name = |path: &Path| path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
    files.retain(|path| named.is_empty() || named.contains(&name(path)));
    let (mut same, mut news) = (0, 0);
    for path in &files {
        let text = std::fs::read_to_string(path).map_err(|e| format!("{}: {e}", path.display()))?;
        let (case, difference) = (name(path), compare(&text)?);
        let cause = known().find(|(known, _)| *known == case).map(|(_, cause)| cause);
        same += usize::from(difference.is_none());
        news += usize::from(difference.is_some() != cause.is_some());
        match (difference, cause) {
            (None, None) => {}
            (None, Some(_)) => writeln!(out, "{case} no longer differs: update settled.txt")?,
            (Some(_), Some(cause)) => writeln!(out, "{case} differs on purpose: {cause}")?,
            (Some(difference), None) => writeln!(out, "{case} differs: {difference}")?,
        }
        if !named.is_empty() {
            writeln!(out, "{}", told(&text)?)?;
        }
    }
    writeln!(out, "the daemon's rules: {same} of {} cases end as with Pacemaker's", files.len())?;
    if news > 0 { Err(format!("{news} cases are not as recorded").into()) } else { Ok(()) }
}

fn main() -> ExitCode {
    match run(&mut std::io::stdout()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            drop(writeln!(std::io::stderr(), "crm-settled: {why}"));
            ExitCode::FAILURE
        }
    }
}
