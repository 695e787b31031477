//! The commands `export`, `lint` and `verify`.

use crate::fail::Fail;
use crate::files::text_file::{refuse, texts, whole};
use crate::shell::Shell;
use crm_core::check::{Spans, validate};
use crm_core::cib::Cib;
use crm_core::temporary;
use std::path::PathBuf;

/// `crm export`.
pub(crate) fn export(shell: &mut Shell<'_>) -> Result<(), Fail> {
    let (_, cib) = shell.daemon.cib()?;
    export_of(shell, &cib);
    Ok(())
}

/// Prints a configuration as YAML, without temporary state.
pub(crate) fn export_of(shell: &mut Shell<'_>, cib: &Cib) {
    let (cib, left_out) = temporary::without(cib);
    shell.ui.data(&crm_core::yaml::to_yaml(&cib));
    shell.ui.say(&left_out);
}

/// Returns the configuration of the cluster, or of a file, which needs no cluster.
fn either(shell: &mut Shell<'_>, file: Option<PathBuf>) -> Result<(Cib, Spans), Fail> {
    match file {
        Some(file) => {
            let files = texts(shell, &[file])?;
            whole(shell, &files, &Cib::default(), None)
        }
        None => Ok((shell.daemon.cib()?.1, Spans::new())),
    }
}

/// `crm lint`.
pub(crate) fn lint(shell: &mut Shell<'_>, file: Option<PathBuf>) -> Result<(), Fail> {
    let (cib, _) = either(shell, file)?;
    print_lint(shell, &cib);
    Ok(())
}

/// Prints all findings.
pub(crate) fn print_lint(shell: &mut Shell<'_>, cib: &Cib) {
    let found = crm_core::lint::lint(cib);
    let text: String = found.iter().map(|f| format!("{f}\n")).collect();
    shell.ui.data(&text);
    shell.ui.say(&match found.len() {
        0 => "no findings".to_owned(),
        1 => "1 finding".to_owned(),
        n => format!("{n} findings"),
    });
}

/// `crm verify`.
pub(crate) fn verify(shell: &mut Shell<'_>, file: Option<PathBuf>) -> Result<(), Fail> {
    let (cib, spans) = either(shell, file)?;
    let catalog = (shell.hooks.agent_catalog)();
    let found = validate(&cib, &spans, catalog.as_ref());
    if found.iter().any(crm_core::check::Diagnostic::is_error) {
        return Err(refuse(&found));
    }
    for finding in &found {
        shell.ui.say(&finding.render());
    }
    shell.ui.say("the configuration is valid");
    Ok(())
}
