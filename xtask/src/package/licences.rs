//! Collects the licences of all crates in the executable. Most of them demand that their text comes
//! with it.

use super::failed;
use crate::exec::{cargo, read};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

const HEAD: &str = "\
crm is licensed under the Apache License 2.0: see /usr/share/common-licenses/Apache-2.0.

The program contains the Rust crates that are listed here. Those that offer the Apache License 2.0
are used under it. The licences of the others, and all notices, follow the list.
";

/// A crate from the registry.
#[derive(Debug, PartialEq, Eq)]
struct Crate {
    name: String,
    version: String,
    /// Its licence as an SPDX expression.
    licence: String,
}

impl Crate {
    /// Reads a line of `cargo tree --format '{p}|{l}'`. Returns `None` for crates of this project,
    /// which have a path.
    fn read(line: &str) -> Option<Self> {
        let (package, licence) = line.split_once('|')?;
        let mut words = package.split(' ');
        let (name, version) = (words.next()?, words.next()?.strip_prefix('v')?);
        if words.next().is_some_and(|path| path.starts_with("(/")) {
            return None;
        }
        let licence = licence.trim_end_matches(" (*)").to_owned();
        Some(Self { name: name.to_owned(), version: version.to_owned(), licence })
    }

    /// Returns whether a file of the crate belongs to the package.
    fn needs(&self, file: &str) -> bool {
        let file = file.to_uppercase();
        let apache = self.licence.contains("Apache-2.0") && !self.licence.contains(" AND ");
        let begins = |names: &[&str]| names.iter().any(|name| file.starts_with(name));
        begins(&["NOTICE"])
            || (!apache && begins(&["LICENSE", "LICENCE", "COPYING", "COPYRIGHT", "UNLICENSE"]))
    }

    /// Reads the files with its licence and notices.
    fn texts(&self, sources: &[PathBuf]) -> Result<Vec<String>, String> {
        let folder = format!("{}-{}", self.name, self.version);
        let mut found = sources.iter().map(|source| source.join(&folder));
        let folder = found.find(|path| path.is_dir());
        let folder = folder.ok_or_else(|| format!("package: no source of {}", self.name))?;
        let files = inside(&folder)?.into_iter().filter(|path| {
            let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            path.is_file() && self.needs(name)
        });
        let text = |path: PathBuf| match fs::read(&path) {
            Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
            Err(error) => Err(failed(&path, &error)),
        };
        files.map(text).collect()
    }
}

/// Returns the licences of the crates that are part of the executable for this target.
pub(super) fn collect(target: &str) -> Result<String, String> {
    let tree = ["tree", "--locked", "--package", "crm", "--edges", "normal", "--prefix", "none"];
    let listed = read(cargo(&tree).args(["--target", target, "--format", "{p}|{l}"]))?;
    let sources = inside(&cargo_home()?.join("registry/src"))?;
    let mut crates = BTreeSet::new();
    let mut texts: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for found in listed.lines().filter_map(Crate::read) {
        let title = format!("{} {}", found.name, found.version);
        for text in found.texts(&sources)? {
            texts.entry(shortened(text.trim())).or_default().insert(title.clone());
        }
        crates.insert(format!("{title}: {}", found.licence));
    }
    Ok(page(&crates, &texts))
}

/// Replaces the terms of the Apache License by a reference to Debian's copy, as its policy demands.
fn shortened(text: &str) -> String {
    let around = text.split_once("TERMS AND CONDITIONS FOR USE, REPRODUCTION, AND DISTRIBUTION");
    let around = around.and_then(|(head, rest)| {
        let (_, tail) = rest.split_once("END OF TERMS AND CONDITIONS")?;
        head.contains("Apache License").then_some((head, tail))
    });
    around.map_or_else(
        || text.to_owned(),
        |(head, tail)| format!("{head}See /usr/share/common-licenses/Apache-2.0.{tail}"),
    )
}

fn page(crates: &BTreeSet<String>, texts: &BTreeMap<String, BTreeSet<String>>) -> String {
    let mut page = format!("{HEAD}\n");
    for line in crates {
        page = page + line + "\n";
    }
    for (text, titles) in texts {
        let titles: Vec<&str> = titles.iter().map(String::as_str).collect();
        page = page + "\n---- " + &titles.join(", ") + "\n\n" + text + "\n";
    }
    page
}

/// Returns the directory with cargo's downloads.
pub(super) fn cargo_home() -> Result<PathBuf, String> {
    let usual = || std::env::var_os("HOME").map(|home| Path::new(&home).join(".cargo"));
    let given = std::env::var_os("CARGO_HOME").map(PathBuf::from);
    given.or_else(usual).ok_or_else(|| "package: neither CARGO_HOME nor HOME is set".to_owned())
}

/// Returns what is in a directory, in a fixed order.
fn inside(dir: &Path) -> Result<Vec<PathBuf>, String> {
    let entries = fs::read_dir(dir).map_err(|error| failed(dir, &error))?;
    let paths = entries.map(|entry| entry.map(|entry| entry.path()));
    let mut paths = paths.collect::<io::Result<Vec<_>>>().map_err(|error| failed(dir, &error))?;
    paths.sort();
    Ok(paths)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(name: &str, licence: &str) -> Crate {
        Crate { name: name.to_owned(), version: "1.2.0".to_owned(), licence: licence.to_owned() }
    }

    #[test]
    fn crates_of_the_registry_are_read_and_those_of_the_project_are_not() {
        let read = |line| Crate::read(line);
        assert_eq!(read("redb v1.2.0|MIT (*)"), Some(named("redb", "MIT")));
        assert_eq!(
            read("serde_derive v1.2.0 (proc-macro)|MIT OR Apache-2.0"),
            Some(named("serde_derive", "MIT OR Apache-2.0"))
        );
        assert_eq!(read("crm-core v0.1.0 (/home/me/crm/crm-core)|Apache-2.0"), None);
        assert_eq!(read(""), None);
    }

    #[test]
    fn licences_are_included_unless_the_apache_license_is_offered_and_notices_always() {
        let needs = |licence: &str| {
            let all = ["LICENSE-MIT", "license.txt", "COPYING", "NOTICE", "README.md", "src"];
            all.into_iter().filter(|file| named("a", licence).needs(file)).collect::<Vec<_>>()
        };
        assert_eq!(needs("MIT"), ["LICENSE-MIT", "license.txt", "COPYING", "NOTICE"]);
        assert_eq!(needs("Apache-2.0 AND ISC"), needs("MIT"));
        assert_eq!(needs("MIT OR Apache-2.0"), ["NOTICE"]);
    }

    #[test]
    fn only_the_terms_of_the_apache_license_are_left_out() {
        let text = "Apache License\nTERMS AND CONDITIONS FOR USE, REPRODUCTION, AND DISTRIBUTION\n\
            1. Definitions.\nEND OF TERMS AND CONDITIONS\nNotices";
        let short = "Apache License\nSee /usr/share/common-licenses/Apache-2.0.\nNotices";
        assert_eq!(shortened(text), short);
        let other = text.replace("Apache", "Another");
        assert_eq!(shortened(&other), other);
    }

    #[test]
    fn equal_texts_appear_once() {
        let set = |names: &[&str]| names.iter().map(|n| (*n).to_owned()).collect::<BTreeSet<_>>();
        let texts = BTreeMap::from([("Permission".to_owned(), set(&["a 1", "b 2"]))]);
        let page = page(&set(&["a 1: MIT", "b 2: MIT"]), &texts);
        assert!(page.ends_with("\na 1: MIT\nb 2: MIT\n\n---- a 1, b 2\n\nPermission\n"), "{page}");
    }
}
