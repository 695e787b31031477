//! Reads YAML into items. Documents and the entries of a list have the key `-`.
//!
//! This uses the parser's events, because they keep lines, tags and the spelling of numbers.

use std::collections::BTreeMap;

use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle, Span};

use super::{Item, MOST_LEVELS, too_deep};
use crate::{Error, Source};

/// Limits the bytes that anchors and aliases may copy.
const MOST_COPIED: usize = 32 << 20;

struct Reader<'a> {
    source: &'a Source<'a>,
    events: std::vec::IntoIter<(Event<'a>, Span)>,
    anchors: BTreeMap<usize, Item>,
    copied: usize,
}

pub(crate) fn read(source: &Source<'_>) -> Result<Vec<Item>, Error> {
    let events = Parser::new_from_str(source.text)
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| source.error(error.marker().line(), error.info(), "valid YAML"))?;
    Reader { source, events: events.into_iter(), anchors: BTreeMap::new(), copied: 0 }.list(0)
}

impl Reader<'_> {
    fn list(&mut self, depth: usize) -> Result<Vec<Item>, Error> {
        std::iter::from_fn(|| self.node(depth).transpose()).collect()
    }

    /// Returns the next node, or `None` at the end of a list or a mapping.
    fn node(&mut self, depth: usize) -> Result<Option<Item>, Error> {
        while let Some((event, span)) = self.events.next() {
            let mut item = Item::new(span.start.line(), "-", "");
            if depth > MOST_LEVELS {
                return Err(too_deep(self.source, item.line));
            }
            let anchor = match event {
                Event::Scalar(text, style, anchor, _) => {
                    if style != ScalarStyle::Plain || !matches!(&*text, "~" | "null") {
                        item.value = text.into_owned();
                    }
                    // A block ends on the line of the next token, unless the file ends first.
                    let ends_later = matches!(style, ScalarStyle::Literal | ScalarStyle::Folded)
                        && span.end.col() < span.start.col().max(1);
                    item.end = span.end.line().saturating_sub(ends_later.into()).max(item.line);
                    anchor
                }
                Event::SequenceStart(_, anchor, _) => {
                    item.children = self.list(depth + 1)?;
                    anchor
                }
                Event::MappingStart(_, anchor, _) => {
                    fill_mapping(&mut item, self.list(depth + 1)?);
                    anchor
                }
                Event::Alias(anchor) => {
                    let original = self.anchors.get(&anchor).cloned().unwrap_or_default();
                    (item.value, item.children) = (original.value, original.children);
                    self.count_copy(&item, depth)?;
                    0
                }
                Event::SequenceEnd | Event::MappingEnd => break,
                _ => continue,
            };
            if anchor != 0 {
                self.count_copy(&item, depth)?;
                self.anchors.insert(anchor, item.clone());
            }
            return Ok(Some(item));
        }
        Ok(None)
    }

    fn count_copy(&mut self, item: &Item, depth: usize) -> Result<(), Error> {
        self.copied += size_of::<Item>() + item.key.len() + item.value.len();
        if self.copied > MOST_COPIED || depth > MOST_LEVELS {
            return Err(self.source.error(item.line, "aliases repeat too much", "fewer aliases"));
        }
        item.children.iter().try_for_each(|child| self.count_copy(child, depth + 1))
    }
}

/// Pairs keys with values. Entries from `<<` come last, so a search finds the mapping's own first.
fn fill_mapping(mapping: &mut Item, nodes: Vec<Item>) {
    let mut nodes = nodes.into_iter();
    let mut merged = Vec::new();
    while let (Some(key), Some(mut entry)) = (nodes.next(), nodes.next()) {
        if let Some(inner) = key.children.first() {
            // YAML reads a Jinja expression without quotes as a mapping with a mapping as its key.
            mapping.value = format!("{{{{ {} }}}}", inner.key);
            continue;
        }
        if key.value == "<<" {
            entry.take();
            for child in std::mem::take(&mut entry.children) {
                merged.extend(if child.key == "-" { child.children } else { vec![child] });
            }
        }
        let end = if entry.value.is_empty() { key.end } else { entry.end };
        mapping.children.push(Item { line: key.line, end, key: key.value, ..entry });
    }
    mapping.children.extend(merged);
}
