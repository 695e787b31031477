//! `crm_diff`: writes the difference of two configurations as a patch for `cibadmin --patch`.

use crate::answer::{Answer, Call};
use crate::cluster::Cluster;
use crate::fail::Fail;
use crate::options::{flag, refused, value};
use crate::{Tool, given};
use crm_core::xml::Tag;

pub(crate) const TOOL: Tool = Tool {
    name: "crm_diff",
    about: "Compares the configurations in two XML files. Exits with 1 and a patch if they differ.",
    options: &[
        value("-o --original", "FILE", "The old CIB"),
        value("-n --new", "FILE", "The new CIB"),
        flag("-u --no-version", "The patch fits any version of the CIB"),
        flag("-c --cib", "Accepted"),
        refused("-p --patch", "use `CIB_file=FILE cibadmin --patch`"),
    ],
    formats: false,
    run,
};

fn run(call: &Call, _: &mut Cluster<'_>) -> Result<Answer, Fail> {
    let read = |option: &str| {
        let missing = || Fail::usage(format!("--{option} FILE is missing"));
        let mut root = given::cib(call.options.get(option).ok_or_else(missing)?)?;
        root.children.retain(|section| section.name == "configuration");
        Ok::<_, Fail>(root)
    };
    let (old, new) = (read("original")?, read("new")?);
    let mut changes = Vec::new();
    children("/cib", &old, &new, &mut changes);
    if changes.is_empty() {
        return Ok(Answer::silent());
    }
    if !call.options.has("no-version") {
        let source = Tag::new("source").maybe("epoch", old.get("epoch"));
        changes.insert(0, Tag::new("version").containing([source]));
    }
    Ok(Answer::Differs(Tag::new("diff").with("format", 2).containing(changes).to_string()))
}

/// Adds the changes that turn the children of `old` into those of `new`.
fn children(path: &str, old: &Tag, new: &Tag, out: &mut Vec<Tag>) {
    let same = |a: &Tag, b: &Tag| a.name == b.name && a.get("id") == b.get("id");
    let path_of = |tag: &Tag| {
        let id = tag.get("id").map(|id| format!("[@id='{id}']")).unwrap_or_default();
        format!("{path}/{}{id}", tag.name)
    };
    let stays = |child: &&Tag| new.children.iter().any(|other| same(child, other));
    let (mut left, gone): (Vec<&Tag>, Vec<&Tag>) = old.children.iter().partition(stays);
    out.extend(gone.into_iter().map(|tag| change("delete", &path_of(tag))));
    for (position, child) in new.children.iter().enumerate() {
        let Some(at) = left.iter().position(|other| same(child, other)) else {
            out.push(change("create", path).with("position", position).containing([child.clone()]));
            continue;
        };
        let (before, path) = (left.remove(at), path_of(child));
        if at > 0 {
            out.push(change("move", &path).with("position", position));
        }
        out.extend(attributes(&path, before, child));
        children(&path, before, child, out);
    }
}

fn attributes(path: &str, old: &Tag, new: &Tag) -> Option<Tag> {
    let entry =
        |name: &str, what: &str| Tag::new("change-attr").with("name", name).with("operation", what);
    let set = new.attributes.iter().filter(|(name, value)| old.get(name) != Some(value));
    let unset = old.attributes.iter().filter(|(name, _)| new.get(name).is_none());
    let set = set.map(|(name, value)| entry(name, "set").with("value", value));
    let list =
        Tag::new("change-list").containing(set.chain(unset.map(|(name, _)| entry(name, "unset"))));
    (!list.children.is_empty()).then(|| change("modify", path).containing([list]))
}

fn change(operation: &str, path: &str) -> Tag {
    Tag::new("change").with("operation", operation).with("path", path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_patch_turns_each_document_into_each_other() {
        let all = [
            "",
            "<p id='a'/><p id='b'/><p id='c'/>",
            "<p id='c' x='1'/><p id='d'/><p id='a'/>",
            "<g id='a'><p id='b'/><p id='c'/></g>",
            "<p id='c' x='2'/><g id='a'><p id='b' y='&lt;'><ops/></p></g>",
        ]
        .map(|inner| Tag::parse(&format!("<cib>{inner}</cib>")).unwrap());
        for (old, new) in all.iter().flat_map(|old| all.iter().map(move |new| (old, new))) {
            let (mut patch, mut patched) = (Tag::new("diff").with("format", 2), old.clone());
            children("/cib", old, new, &mut patch.children);
            assert_eq!(patch.children.is_empty(), old == new);
            super::super::patch::apply(&mut patched, &patch, 0).unwrap();
            assert_eq!(patched, *new, "{patch}");
        }
    }
}
