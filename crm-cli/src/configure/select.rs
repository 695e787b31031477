//! Selects objects for `show`, `save`, `edit` and `filter`: by id, pattern, kind, tag or relation.

use crate::fail::Fail;
use crm_core::check::nearest;
use crm_core::cib::{Cib, Resource};
use crm_core::text::{Object, listed, show, to_xml};
use crm_core::xml::{Tag, configuration};

/// Returns whether a text fits a pattern in which `*` stands for anything.
fn fits(pattern: &str, text: &str) -> bool {
    let Some((head, rest)) = pattern.split_once('*') else { return pattern == text };
    let (middle, tail) = rest.rsplit_once('*').unwrap_or(("", rest));
    let inner = text.strip_prefix(head).and_then(|text| text.strip_suffix(tail));
    inner
        .and_then(|inner| {
            middle.split('*').try_fold(inner, |rest, part| Some(rest.split_once(part)?.1))
        })
        .is_some()
}

fn related(cib: &Cib, id: &str, other: &str) -> bool {
    let holds = |holder: &Resource| holder.find(id).is_some() || holder.primitive(id).is_some();
    let mut constraints =
        cib.constraints.iter().filter(|c| c.id() == other).flat_map(|c| c.resources());
    let mut tickets = cib.rsc_tickets.iter().filter(|c| c.id == other).flat_map(|c| c.resources());
    id == other
        || cib.resource(other).is_some_and(holds)
        || constraints.any(|r| r == id)
        || tickets.any(|r| r == id)
}

/// Returns the objects that the words select, in their order. Without words: all. `base` is the
/// configuration that `changed` compares with.
pub(crate) fn objects<'a>(
    base: &Cib,
    cib: &'a Cib,
    words: &[&str],
) -> Result<Vec<Object<'a>>, Fail> {
    let (all, mut out, mut both) = (listed(cib), Vec::new(), false);
    let changes =
        if words.contains(&"changed") { crm_core::diff::diff(base, cib) } else { Vec::new() };
    for word in words {
        let selects = |object: &Object<'_>| match word.split_once(':') {
            Some(("type", kind)) => object.text.split(' ').next() == Some(kind),
            Some(("tag", tag)) => {
                cib.tags().any(|(id, members)| id == tag && members.contains(&object.name))
            }
            Some(("related", id)) => related(cib, id, &object.name),
            None if *word == "changed" => {
                changes.iter().any(|change| change.object() == object.name)
            }
            _ => fits(word, &object.name) || object.key == *word,
        };
        let found: Vec<_> = all.iter().filter(|object| selects(object)).cloned().collect();
        let open = *word == "changed" || word.contains('*') || word.starts_with("type:");
        if found.is_empty() && matches!(*word, "and" | "or") {
            both = *word == "and";
        } else if found.is_empty() && !open {
            let near = nearest(word, all.iter().map(|object| object.name.as_str()));
            let remedy = near.map(|near| format!("did you mean `{near}`?")).unwrap_or_default();
            return Err(Fail::with_remedy(format!("there is no object `{word}`"), remedy));
        } else if std::mem::take(&mut both) {
            out.retain(selects);
        } else {
            out.retain(|object| !selects(object));
            out.extend(found);
        }
    }
    Ok(if words.is_empty() { all } else { out })
}

/// Returns the text of `show [xml] [SELECTOR..] [obscure:PATTERN..]`.
pub(crate) fn text(base: &Cib, cib: &Cib, words: &[&str]) -> Result<String, Fail> {
    if let Some((at, pattern)) =
        words.iter().enumerate().find_map(|(at, w)| Some((at, w.strip_prefix("obscure:")?)))
    {
        let [base, cib] = [base, cib].map(|cib| {
            let mut cib = cib.clone();
            for (_, _, set) in cib.sets_mut() {
                set.change(|blocks| {
                    let pairs = blocks
                        .iter_mut()
                        .flat_map(|block| &mut block.pairs)
                        .filter(|p| fits(pattern, &p.name));
                    pairs.flat_map(|pair| &mut pair.value).for_each(|value| *value = "*".repeat(6));
                });
            }
            cib
        });
        return text(&base, &cib, &[&words[..at], &words[at + 1..]].concat());
    }
    Ok(match words {
        [] => show(cib),
        ["xml"] => to_xml(cib),
        ["xml", words @ ..] => {
            let (mut root, chosen) = (configuration(cib), objects(base, cib, words)?);
            let inside = |id: &str| {
                chosen
                    .iter()
                    .any(|o| cib.top_of(&o.name).map_or(o.name.as_str(), Resource::id) == id)
            };
            for Tag { name, children, .. } in &mut root.children {
                let levels = name == "fencing-topology" && inside("fencing_topology");
                children.retain(|tag| {
                    levels || tag.get("uname").or_else(|| tag.get("id")).is_some_and(inside)
                });
            }
            Tag::new("cib").containing([root]).to_string()
        }
        _ => objects(base, cib, words)?.iter().map(ToString::to_string).collect(),
    })
}
