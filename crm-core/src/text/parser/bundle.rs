//! `bundle ID ENGINE ... [network ... [port-mapping ...]...] [storage storage-mapping ...]
//! [primitive RSC] [meta ...]`.

use super::cursor::{Cursor, Parsed, is_id, none_of, unexpected};
use super::sets::{self, Section};
use crate::cib::{Bundle, Container, Engine, Network, NvSet, PortMapping, StorageMapping};
use crate::diagnostic::Diagnostic;
use crate::nearest::nearest;
use crate::text::lexer::Token;
use crate::text::statement::{BundleStatement, StatementKind};

const ENDS: &[&str] = &[
    "docker",
    "podman",
    "rkt",
    "network",
    "port-mapping",
    "storage",
    "storage-mapping",
    "primitive",
    "meta",
];

pub(crate) fn bundle(cursor: &mut Cursor<'_>) -> Parsed<StatementKind> {
    let id = cursor.id("bundle")?;
    let mut container = None;
    let mut description = None;
    let mut out = BundleStatement {
        bundle: Bundle {
            id: id.clone(),
            description: None,
            container: Container { engine: Engine::Podman, attrs: NvSet::default() },
            network: None,
            storage: Vec::new(),
            child: None,
            meta: NvSet::default(),
        },
        child: None,
    };
    while let Some(token) = cursor.next() {
        let word = token.text.to_ascii_lowercase();
        cursor.notation.section(&word);
        if let Some(engine) = Engine::ALL.into_iter().find(|e| e.name() == word) {
            if container.is_some() {
                return Err(unexpected(token, "one of `docker`, `podman` and `rkt`, once"));
            }
            let attrs = section(cursor, &id, engine.name())?;
            container = Some(Container { engine, attrs });
        } else if let Some(text) = token.text.strip_prefix("description=") {
            description = Some(text.to_owned());
        } else {
            part(cursor, &mut out, &word, token)?;
        }
    }
    let Some(container) = container else {
        let text = format!("the bundle `{id}` does not define its containers");
        return Err(Diagnostic::error("CRM0025", &cursor.end_place(), text)
            .expecting("`docker image=...` or `podman image=...`"));
    };
    if container.attrs.get("image").is_none() {
        let text = format!("the containers of `{id}` have no image");
        return Err(Diagnostic::error("CRM0025", &cursor.end_place(), text).expecting("image=NAME"));
    }
    out.bundle.container = container;
    out.bundle.description = description;
    if out.child.is_some() && !out.bundle.reachable() {
        let text = format!("the resource in `{id}` cannot be reached");
        return Err(Diagnostic::error("CRM0025", &cursor.end_place(), text)
            .expecting("`network control-port=...` or `network ip-range-start=...`"));
    }
    Ok(StatementKind::Bundle(Box::new(out)))
}

fn section(cursor: &mut Cursor<'_>, object: &str, part: &str) -> Parsed<NvSet> {
    let from = cursor.at;
    let set = sets::plain(cursor, &Section { object, part, ends: ENDS })?;
    let named = |token: &&Token| token.text.split_once('=').is_some_and(|(name, _)| is_id(name));
    let wrong = cursor.tokens[from..cursor.at].iter().find(|token| !named(token));
    wrong.map_or(Ok(set), |token| Err(none_of(token, ENDS)))
}

fn part(
    cursor: &mut Cursor<'_>,
    out: &mut BundleStatement,
    word: &str,
    token: &Token,
) -> Parsed<()> {
    let id = out.bundle.id.clone();
    let ports = out.bundle.network.iter().flat_map(|network| &network.ports).map(|port| &port.id);
    let taken: Vec<_> = ports.chain(out.bundle.storage.iter().map(|mapping| &mapping.id)).collect();
    let number = (0..).find(|n| !taken.contains(&&format!("{id}-{n}"))).unwrap_or_default();
    match word {
        "network" if out.bundle.network.as_ref().is_some_and(|n| !n.attrs.pairs.is_empty()) => {
            return Err(unexpected(token, "all values of the network after one `network`"));
        }
        "network" => {
            let attrs = section(cursor, &id, "network")?;
            out.bundle.network.get_or_insert_default().attrs = attrs;
        }
        "port-mapping" => {
            let network: &mut Network = out.bundle.network.get_or_insert_default();
            let (id, attrs) = mapping(cursor, &id, word, number)?;
            network.ports.push(PortMapping { id, attrs });
        }
        "storage" => {}
        "storage-mapping" => {
            let (id, attrs) = mapping(cursor, &id, word, number)?;
            out.bundle.storage.push(StorageMapping { id, attrs });
        }
        "primitive" => {
            let (child, place) = cursor.reference("the resource inside")?;
            cursor.mark(&id, format!("ref/{child}"), place);
            out.child = Some(child);
        }
        "meta" => sets::add(
            cursor,
            &mut out.bundle.meta,
            &Section { object: &id, part: word, ends: ENDS },
        )?,
        other => {
            return Err(unexpected(
                token,
                "`docker`, `podman`, `network`, `storage`, `primitive`, `meta`",
            )
            .suggesting(nearest(other, ENDS.iter().copied())));
        }
    }
    Ok(())
}

/// Returns the id and the other pairs of a mapping.
fn mapping(
    cursor: &mut Cursor<'_>,
    object: &str,
    word: &str,
    index: usize,
) -> Parsed<(String, NvSet)> {
    let mut attrs = section(cursor, object, &format!("{word}/{index}"))?;
    let default = || format!("{object}-{index}");
    let id = attrs.get("id").map_or_else(default, str::to_owned);
    attrs.unset("id");
    Ok((id, attrs))
}
