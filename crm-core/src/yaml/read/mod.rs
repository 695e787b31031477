//! Converts YAML to a CIB. Serde checks the structure, and this module checks the values.

mod bounds;
mod constraints;
mod definitions;
mod resources;
mod sets;

use super::comments::{self, Starts};
use super::placed::{Blocks, Spanned};
use super::raw::{self, Word};
use crate::catalog::AgentCatalog;
use crate::cib::{
    Cib, Node, Notation, Options, Pool, Replica, Site, Volume, VolumeOptions, parse_size,
};
use crate::diagnostic::{Diagnostic, Place, Severity, Spans};
use crate::known::FENCING;
use crate::nearest::nearest;
use crate::text::parser::is_id;
use std::sync::Arc;

/// Reads a YAML document.
///
/// # Errors
/// Returns all problems. Values are checked only if the structure is valid.
pub fn from_yaml(file: &str, text: &str) -> Result<Cib, Vec<Diagnostic>> {
    read(file, text, None).map(|(cib, _)| cib)
}

/// Reads a YAML document with the places of its parts. Agent types without a provider are looked up
/// in `catalog`.
///
/// # Errors
/// Returns all problems.
pub fn read(
    file: &str,
    text: &str,
    catalog: Option<&dyn AgentCatalog>,
) -> Result<(Cib, Spans), Vec<Diagnostic>> {
    placed(file, text, catalog).map(|(cib, spans, _)| (cib, spans))
}

/// Same as [`read`], with the lines in which the objects begin.
pub(super) fn placed(
    file: &str,
    text: &str,
    catalog: Option<&dyn AgentCatalog>,
) -> Result<(Cib, Spans, Starts), Vec<Diagnostic>> {
    let mut reader = Reader {
        starts: Starts::new(),
        file: Arc::from(file),
        lines: text.lines().map(Arc::from).collect(),
        catalog,
        spans: Spans::new(),
        wrong: Vec::new(),
    };
    let document: raw::Document =
        serde_saphyr::from_str(text).map_err(|error| vec![reader.shape(&error)])?;
    let mut cib = reader.document(document);
    comments::collect(&Vec::from_iter(text.lines()), &reader.starts, &mut cib);
    cib.link();
    if reader.wrong.is_empty() { Ok((cib, reader.spans, reader.starts)) } else { Err(reader.wrong) }
}

struct Reader<'a> {
    file: Arc<str>,
    /// All places in a line share it.
    lines: Vec<Arc<str>>,
    catalog: Option<&'a dyn AgentCatalog>,
    spans: Spans,
    starts: Starts,
    wrong: Vec<Diagnostic>,
}

impl Reader<'_> {
    fn place(&self, at: serde_saphyr::Location, length: usize) -> Place {
        let number = |n: u64| usize::try_from(n).unwrap_or(usize::MAX);
        let line = number(at.line());
        let source = line.checked_sub(1).and_then(|i| self.lines.get(i)).cloned();
        Place {
            file: Arc::clone(&self.file),
            line,
            column: number(at.column()),
            length: length.max(1),
            source: source.unwrap_or_default(),
        }
    }

    fn at<T>(&self, spanned: &Spanned<T>, length: usize) -> Place {
        self.place(spanned.at, length)
    }

    fn word(&self, spanned: &Word) -> Place {
        self.at(spanned, spanned.value.chars().count())
    }

    fn shape(&self, error: &serde_saphyr::Error) -> Diagnostic {
        let error = error.without_snippet();
        let mut out = Diagnostic::new(Severity::Error, "CRM0040", None, String::new());
        let mut length = 1;
        if let serde_saphyr::Error::SerdeUnknownField { field: word, expected, .. }
        | serde_saphyr::Error::SerdeUnknownVariant { variant: word, expected, .. } = error
        {
            length = word.chars().count();
            out.message = format!("there is no field `{word}` here");
            out.expected = Some(expected.join(", "));
            let near = nearest(word, expected.iter().copied());
            out.help = near.map(|near| format!("did you mean `{near}`?"));
        } else if let Some((message, help)) = bounds::exceeded(error) {
            (out.message, out.help) = (message, Some(help.to_owned()));
        } else {
            // The place is shown on a separate line.
            let text = error.to_string();
            let text = text.rsplit_once(" at line ").map_or(text.as_str(), |(text, _)| text);
            text.clone_into(&mut out.message);
        }
        match error.location() {
            Some(at) => out.placed(&self.place(at, length)),
            None => out,
        }
    }

    fn bad(&mut self, code: &str, place: &Place, message: String, expected: &str) {
        self.wrong.push(*Diagnostic::error(code, place, message).expecting(expected));
    }

    /// Keeps the error of a result.
    fn checked<T>(&mut self, result: Result<T, Box<Diagnostic>>) -> Option<T> {
        result.map_err(|error| self.wrong.push(*error)).ok()
    }

    /// Records where an object begins.
    fn begins(&mut self, key: &str, place: Place) {
        self.starts.entry(place.line).or_insert_with(|| key.to_owned());
        self.spans.note(key.to_owned(), place);
    }

    fn document(&mut self, mut document: raw::Document) -> Cib {
        let mut cib = Cib {
            definitions: self.definitions(&mut document),
            properties: self.options(Options::Property, document.cluster),
            rsc_defaults: self.options(Options::RscDefaults, document.defaults.resources),
            op_defaults: self.options(Options::OpDefaults, document.defaults.operations),
            nodes: document
                .nodes
                .0
                .into_iter()
                .map(|(name, sets)| self.node(&name, sets))
                .collect(),
            pools: document.pools.0.iter().map(|(name, raw)| self.pool(name, &raw.0)).collect(),
            volumes: document.volumes.0.iter().map(|(name, raw)| self.volume(name, raw)).collect(),
            resources: document
                .resources
                .into_iter()
                .filter_map(|raw| self.resource(raw))
                .collect(),
            ..Cib::default()
        };
        for (name, capacity) in document.capacities.0 {
            let utilization = self.set(&format!("node:{}", name.value), "utilization", capacity);
            match cib.node_mut(&name.value) {
                Some(node) => node.utilization = utilization,
                None => {
                    let message =
                        format!("`{}` has a capacity and is not among the nodes", name.value);
                    self.bad(
                        "CRM0013",
                        &self.word(&name),
                        message,
                        "a node that stands under `nodes:`",
                    );
                }
            }
        }
        document.constraints.into_iter().for_each(|raw| self.constraint(raw, &mut cib));
        if let Some(first) = document.fencing.first() {
            self.begins(FENCING, self.at(first, 1));
        }
        cib.fencing = document.fencing.into_iter().filter_map(|raw| self.fencing(raw)).collect();
        for (key, raw::Notation { new_roles, implied, sections }) in document.notation.0 {
            cib.note(&key.value, Notation { comments: Vec::new(), new_roles, implied, sections });
        }
        cib
    }

    fn node(&mut self, name: &Word, mut sets: Blocks) -> Node {
        let object = format!("node:{}", name.value);
        self.begins(&object, self.word(name));
        let [id, kind, about] = ["$id", "$type", "$description"].map(|key| {
            let first = &mut sets.0.first_mut()?.0;
            first.remove(first.iter().position(|(name, _)| name.value == key)?).1.value
        });
        if sets.0.first().is_some_and(|first| first.0.is_empty()) {
            sets.0.remove(0);
        }
        let node = Node::written(&name.value, id.as_deref(), kind.as_deref(), about.as_deref());
        Node { attributes: self.set(&object, "attributes", sets), ..node }
    }

    fn pool(&mut self, name: &Word, raw: &[(Word, Word)]) -> Pool {
        self.begins(&format!("pool:{}", name.value), self.word(name));
        let sites = raw.iter().filter_map(|(node, source)| {
            let site = Site::parse(&source.value);
            if site.is_none() {
                let message = format!("`{}` is not a source", source.value);
                self.bad("CRM0025", &self.word(source), message, Site::FORMS);
            }
            Some((node.value.clone(), site?))
        });
        Pool { name: name.value.clone(), sites: sites.collect() }
    }

    fn volume(&mut self, name: &Word, raw: &raw::Volume) -> Volume {
        let place = self.word(name);
        self.begins(&format!("volume:{}", name.value), place.clone());
        let name = name.value.clone();
        let auto = (raw.size.value == "auto").then_some(0);
        let size_bytes = parse_size(&raw.size.value).or(auto).unwrap_or_else(|| {
            let message = format!("`{}` is not a size", raw.size.value);
            let place = self.word(&raw.size);
            self.bad("CRM0025", &place, message, "a multiple of 4096 bytes: 256MiB, 1GiB");
            0
        });
        let day0 = raw.day0.as_ref().map_or(0, |text| {
            u64::from_str_radix(&text.value, 16).unwrap_or_else(|_| {
                let message = format!("`{}` is not a generation", text.value);
                let place = self.word(text);
                self.bad("CRM0025", &place, message, "16 hexadecimal digits, not zero");
                0
            })
        });
        let replica = |(node, disk): &(Word, String)| Replica {
            node: node.value.clone(),
            disk: disk.clone(),
        };
        let mut replicas = raw.replicas.0.iter().map(replica).collect();
        let pool = raw.pool.as_ref().map(|pool| pool.value.as_str());
        if let Err((why, expected)) = Replica::fill_up(&mut replicas, raw.replica_count, pool) {
            self.bad("CRM0025", &place, why.to_owned(), expected);
        } else if replicas.is_empty() {
            let message = format!("the volume `{name}` has no replica");
            self.bad("CRM0025", &place, message, "`replicas`, or `replica-count` and `pool`");
        }
        Volume {
            device: raw.device.clone().unwrap_or_else(|| format!("/dev/crm/by-name/{name}")),
            name,
            size_bytes,
            replicas,
            port: raw.port.unwrap_or(0),
            day0,
            assume_clean: raw.assume_clean,
            small_sectors: raw.small_sectors,
            far: raw.far.iter().map(|node| node.value.clone()).collect(),
            options: VolumeOptions(
                raw.options
                    .0
                    .iter()
                    .map(|(name, text)| (name.value.clone(), text.clone()))
                    .collect(),
            ),
        }
    }

    fn id(&mut self, id: &Word) -> String {
        let place = self.word(id);
        if !is_id(&id.value) {
            let message = format!("`{}` is not an id", id.value);
            self.bad(
                "CRM0024",
                &place,
                message,
                "a letter or `_`, then letters, digits, `_`, `-`, `.`",
            );
        }
        self.spans.note(id.value.clone(), place);
        id.value.clone()
    }
}
