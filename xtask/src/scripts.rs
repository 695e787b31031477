//! Checks the scripts that build machines, judge results and install the package: shellcheck for
//! shell, flake8 and mypy for Python, perlcritic for Perl. Also checks the script of the web page,
//! with eslint.

use crate::exec::{self, Ran, command, root, say};
use std::fs;
use std::path::{Path, PathBuf};

/// The files, and the folders whose scripts are checked.
const PLACES: [&str; 11] = [
    "x",
    ".ci",
    "bench",
    "crm-pool/tests",
    "packaging/debian",
    "packaging/proxmox",
    "tests/integration/machines/image.sh",
    "tests/integration/proxmox",
    "tests/integration/walk",
    "tests/judges",
    "xtask/scripts",
];

#[derive(Debug, Default)]
struct Scripts {
    shell: Vec<PathBuf>,
    python: Vec<PathBuf>,
    perl: Vec<PathBuf>,
}

impl Scripts {
    fn collect(&mut self, path: &Path) -> std::io::Result<()> {
        if path.is_dir() {
            return fs::read_dir(path)?.try_for_each(|entry| self.collect(&entry?.path()));
        }
        if path.extension().is_some_and(|extension| extension == "py") {
            self.python.push(path.to_owned());
        } else if path.extension().is_some_and(|extension| extension == "pl" || extension == "pm") {
            self.perl.push(path.to_owned());
        } else if fs::read(path)?.starts_with(b"#!/bin/") {
            self.shell.push(path.to_owned());
        }
        Ok(())
    }
}

/// `cargo xtask scripts`.
pub(crate) fn check() -> Result<Ran, String> {
    let mut scripts = Scripts::default();
    for place in PLACES {
        scripts.collect(&root().join(place)).map_err(|error| format!("{place}: {error}"))?;
    }
    let cache = format!("--cache-dir={}", exec::target_dir().join("mypy").display());
    let page = vec![root().join("crm-web/src/page/crm.js")];
    let rules = format!("--config={}", root().join("crm-web/eslint.json").display());
    let profile = format!("--profile={}", root().join("xtask/perlcriticrc").display());
    let checks = [
        ("eslint", vec!["--no-eslintrc", "--format=unix", &rules], &page),
        ("shellcheck", vec!["--norc"], &scripts.shell),
        ("flake8", vec!["--isolated", "--max-line-length=100"], &scripts.python),
        ("mypy", vec!["--strict", &cache], &scripts.python),
        ("perlcritic", vec!["--quiet", &profile], &scripts.perl),
    ];
    let mut ran = Ran::Whole;
    for (name, options, files) in checks {
        // Debian's own version: another one in the path may have other rules.
        let program = Path::new("/usr/bin").join(name);
        if program.exists() {
            // A Node.js that is not Debian's does not look for Debian's modules by itself.
            let modules = "/usr/share/nodejs";
            exec::run(command(program).args(options).args(files).env("NODE_PATH", modules))?;
        } else {
            say(&format!("SKIPPED: {name} is not installed"));
            ran = Ran::Skipped;
        }
    }
    Ok(ran)
}
