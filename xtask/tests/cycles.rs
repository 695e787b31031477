//! Checks that no file of these packages imports a file that imports it, directly or through
//! others. A reader can then read each file after those that it names.
#![expect(clippy::unwrap_used, clippy::string_slice, reason = "tests fail by panicking")]

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

const PACKAGES: &[&str] = &[
    "crm-agents",
    "crm-block",
    "crm-cli",
    "crm-controller",
    "crm-core",
    "crm-fuzz",
    "crm-host",
    "crm-import",
    "crm-lab",
    "crm-membership",
    "crm-operations",
    "crm-policy",
    "crm-proto",
    "crm-quorum",
    "crm-remote",
    "crm-replica",
    "crm-sim",
    "crm-tools",
    "crmd",
    "xtask",
];

/// The path of a module in its package.
type Module = Vec<String>;

/// The files of a package by module path, without tests.
struct Package(BTreeMap<Module, String>);

impl Package {
    fn read(src: &Path) -> Self {
        let mut files = BTreeMap::new();
        let mut todo = vec![src.to_path_buf()];
        while let Some(dir) = todo.pop() {
            for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
                if path.is_dir() {
                    todo.push(path);
                } else if path.extension().is_some_and(|e| e == "rs") {
                    files.insert(module(src, &path), without_comments(&path));
                }
            }
        }
        let tests: Vec<Module> = files.iter().flat_map(|(m, text)| test_modules(m, text)).collect();
        files.retain(|m, _| !tests.iter().any(|test| m.starts_with(test)));
        Self(files)
    }

    /// Returns the file that a path leads to. Follows names that modules re-export.
    fn target(&self, path: &[String]) -> Option<Module> {
        let length = (0..=path.len()).rev().find(|n| self.0.contains_key(&path[..*n]))?;
        let (found, rest) = path.split_at(length);
        let name = rest.first();
        let passed_on = name.and_then(|name| {
            let all = imports(&self.0[found], "pub");
            let one = all.into_iter().find(|p| p.last() == Some(name))?;
            let next = absolute(found, &one)?;
            // A name that leads back to itself would be followed for ever.
            (next != path && next.len() > found.len()).then(|| self.target(&next))?
        });
        Some(passed_on.unwrap_or_else(|| found.to_vec()))
    }

    fn graph(&self) -> BTreeMap<Module, BTreeSet<Module>> {
        let edges = |(from, text): (&Module, &String)| {
            let paths = imports(text, "").into_iter().chain(inline_paths(text));
            let targets = paths.filter_map(|path| {
                let inside = matches!(path.first()?.as_str(), "crate" | "super");
                let path = absolute(from, &path)?;
                // Paths into other packages do not start with a module of this one.
                let ours = inside || path.is_empty() || self.0.contains_key(&path[..1]);
                self.target(&path).filter(|to| ours && to != from)
            });
            (from.clone(), targets.collect())
        };
        self.0.iter().map(edges).collect()
    }

    /// Returns the same graph between top-level folders. A file outside of them counts as a folder.
    fn folders(&self) -> BTreeMap<Module, BTreeSet<Module>> {
        let folder = |module: &Module| module.iter().take(1).cloned().collect::<Module>();
        let mut folders: BTreeMap<Module, BTreeSet<Module>> = BTreeMap::new();
        for (from, targets) in self.graph() {
            let from = folder(&from);
            let others = targets.iter().map(folder).filter(|to| *to != from);
            folders.entry(from.clone()).or_default().extend(others);
        }
        folders
    }
}

/// Returns the modules of a cycle, if there is one.
fn cycle(graph: &BTreeMap<Module, BTreeSet<Module>>) -> Option<BTreeSet<Module>> {
    let reach = |from: &Module| {
        let (mut seen, mut todo) = (BTreeSet::new(), vec![from]);
        while let Some(module) = todo.pop() {
            todo.extend(graph[module].iter().filter(|to| seen.insert((*to).clone())));
        }
        seen
    };
    let reached: BTreeMap<&Module, BTreeSet<Module>> =
        graph.keys().map(|m| (m, reach(m))).collect();
    let of = |m: &&Module| reached[*m].contains(*m);
    let first = graph.keys().find(of)?;
    Some(reached[first].iter().filter(|m| reached[*m].contains(first)).cloned().collect())
}

fn module(src: &Path, file: &Path) -> Module {
    let path = file.strip_prefix(src).unwrap().with_extension("");
    let names: Module = path.iter().map(|n| n.to_string_lossy().into_owned()).collect();
    match names.as_slice() {
        [root] if root == "lib" || root == "main" => Vec::new(),
        [above @ .., last] if last == "mod" => above.to_vec(),
        _ => names,
    }
}

/// Returns the text of a file without comments and without the tests at its end.
fn without_comments(path: &Path) -> String {
    let text = fs::read_to_string(path).unwrap();
    let body = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let code = body.lines().map(|line| line.split("//").next().unwrap());
    code.collect::<Vec<_>>().join("\n")
}

fn test_modules(module: &Module, text: &str) -> Vec<Module> {
    let text = text.replace("#[cfg(test)]\npub(crate) mod ", "#[cfg(test)]\nmod ");
    let marked = text.split("#[cfg(test)]\nmod ").skip(1);
    let names = marked.filter_map(|rest| rest.split_once(';').map(|(name, _)| name.to_owned()));
    names.map(|name| [module.as_slice(), &[name]].concat()).collect()
}

/// Returns the paths of `use` declarations. With `before`, only of those that start with this word.
fn imports(text: &str, before: &str) -> Vec<Module> {
    let mut out = Vec::new();
    for (at, _) in text.match_indices("use ") {
        let line = text[..at].rsplit('\n').next().unwrap().trim();
        let declares = line.is_empty() || line.starts_with("pub");
        if declares && line.starts_with(before) {
            let tree = text[at + 4..].split(';').next().unwrap();
            expand(&[], tree, &mut out);
        }
    }
    out
}

/// Expands a `use` tree: `a::{b, c::{d, e as f}}` stands for `a::b`, `a::c::d` and `a::c::e`.
fn expand(above: &[String], tree: &str, out: &mut Vec<Module>) {
    let mut depth = 0;
    let parts = tree.split(|c| {
        depth += i32::from(c == '{') - i32::from(c == '}');
        c == ',' && depth == 0
    });
    for part in parts.map(str::trim).filter(|part| !part.is_empty()) {
        let (path, below) = part.split_once('{').map_or((part, None), |(p, b)| (p, Some(b)));
        let path = path.split(" as ").next().unwrap();
        let names = path.split("::").map(str::trim).filter(|n| !n.is_empty()).map(str::to_owned);
        let path: Module = above.iter().cloned().chain(names).collect();
        match below {
            Some(below) => expand(&path, below.trim_end().trim_end_matches('}'), out),
            None => out
                .push(path.into_iter().filter(|name| name != "self" || above.is_empty()).collect()),
        }
    }
}

/// Returns the paths that are written out in the code, without a `use` declaration.
fn inline_paths(text: &str) -> Vec<Module> {
    let mut out = Vec::new();
    for root in ["crate::", "super::"] {
        for (at, _) in text.match_indices(root).filter(|(at, _)| !text[..*at].ends_with("::")) {
            let end = text[at..].find(|c: char| !c.is_alphanumeric() && c != '_' && c != ':');
            let (path, rest) = text[at..].split_at(end.unwrap_or(text.len() - at));
            if path.ends_with("::") && rest.starts_with('{') {
                continue; // the start of a `use` tree, which `imports` expands
            }
            out.push(path.split("::").filter(|n| !n.is_empty()).map(str::to_owned).collect());
        }
    }
    out
}

/// Converts a path to one from the root of the package. Returns `None` if it leaves the package.
fn absolute(from: &[String], path: &[String]) -> Option<Module> {
    let supers = path.iter().take_while(|name| *name == "super").count();
    match path.first()?.as_str() {
        "crate" => Some(path[1..].to_vec()),
        "self" => Some([from, &path[1..]].concat()),
        "super" => Some([&from[..from.len().checked_sub(supers)?], &path[supers..]].concat()),
        _ => Some([from, path].concat()),
    }
}

fn named(cycle: &BTreeSet<Module>) -> String {
    cycle.iter().map(|module| module.join("/")).collect::<Vec<_>>().join(", ")
}

#[test]
fn no_file_imports_one_that_imports_it() {
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..");
    for package in PACKAGES {
        let read = Package::read(&root.join(package).join("src"));
        let (files, imports) =
            (read.0.len(), read.graph().values().map(BTreeSet::len).sum::<usize>());
        assert!(files > 3, "{package}: the files were not found");
        // The files of a small package may well be independent.
        // So are most formats in crm-proto.
        let least = if *package == "crm-proto" { files / 2 } else { 20 };
        assert!(files <= 10 || imports > least, "{package}: no imports");
        for (graph, what) in [(read.graph(), "files"), (read.folders(), "folders")] {
            if let Some(found) = cycle(&graph) {
                panic!("{package}: these {what} import each other: {}", named(&found));
            }
        }
    }
}

#[test]
fn planted_cycles_are_found() {
    let cases = [
        (vec![("a", "use crate::b::B;"), ("b", "use super::a::A;")], "a, b"),
        (
            vec![
                ("a", "fn f() { crate::c::g() }"),
                ("b", "use crate::a;"),
                ("c", "use crate::{x::Y, b};"),
            ],
            "a, b, c",
        ),
        (
            vec![
                ("a", "pub(crate) struct A;"),
                ("b", "use crate::a::A;"),
                ("c", "use crate::{a, b::B};"),
            ],
            "",
        ),
        // The root of a package is a file like any other. Its name is empty.
        (vec![("lib", "use a::A;\nstruct Root;"), ("a", "use crate::Root;")], ", a"),
        // A re-exported name leads to the file that defines it.
        (
            vec![
                ("d/mod", "mod e;\nmod f;\npub(crate) use e::E;"),
                ("d/e", "struct E;"),
                ("d/f", "use super::E;"),
            ],
            "",
        ),
        (vec![("d/mod", "use e::E;"), ("d/e", "use super::{f, g};"), ("d/f", ""), ("d/g", "")], ""),
        (
            vec![
                ("d/mod", "mod e;\npub(crate) use e::E;\npub(crate) struct D;"),
                ("d/e", "use super::D;"),
            ],
            "d, d/e",
        ),
    ];
    for (files, expected) in cases {
        let dir = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = dir.path().join(name).with_extension("rs");
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let found = cycle(&Package::read(dir.path()).graph()).map(|found| named(&found));
        assert_eq!(found.unwrap_or_default(), expected);
    }
}
