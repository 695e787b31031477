//! Takes values from the role's variables, and refuses those that only Ansible can compute.

use crate::input::{Item, Mapped};
use crate::output::text::Pairs;

pub(super) fn literal(item: &Item) -> Mapped<&str> {
    if item.value.trim_start().starts_with("$ANSIBLE_VAULT") {
        Err("a value is encrypted with Ansible Vault; set it after the import".into())
    } else if item.value.contains("{{") || item.value.contains("{%") {
        Err("a value is a Jinja template, which only Ansible can evaluate".into())
    } else if item.children.is_empty() {
        Ok(item.take())
    } else {
        Err(format!("`{}` takes a single value", item.key))
    }
}

pub(super) fn optional<'a>(item: &'a Item, key: &str) -> Mapped<Option<&'a str>> {
    Ok(item.find(key).map(literal).transpose()?.filter(|value| !value.is_empty()))
}

pub(super) fn required<'a>(item: &'a Item, key: &str) -> Mapped<&'a str> {
    entries(item)?;
    optional(item, key)?.ok_or_else(|| format!("`{key}` is missing"))
}

/// Returns the entries of a list or a mapping.
pub(super) fn entries(item: &Item) -> Mapped<&[Item]> {
    if item.children.is_empty() && !literal(item)?.is_empty() {
        return Err("the role takes a list or a mapping here".into());
    }
    Ok(&item.children)
}

/// Returns the entries below a key. Fails if they are not known.
pub(super) fn exact_list<'a>(item: &'a Item, key: &str) -> Mapped<&'a [Item]> {
    entries(item)?;
    item.find(key).map_or(Ok(&[]), entries)
}

/// Returns the entries below a key. Skips the key if they are not known.
pub(super) fn list<'a>(item: &'a Item, key: &str) -> &'a [Item] {
    exact_list(item, key)
        .map_err(|why| item.find(key).unwrap_or(item).skip(why))
        .unwrap_or_default()
}

pub(super) fn names<'a>(item: &'a Item, key: &str) -> Mapped<Vec<&'a str>> {
    let names = exact_list(item, key)?;
    if names.is_empty() {
        return Err(format!("`{key}` is missing or empty"));
    }
    names.iter().map(literal).collect()
}

pub(super) fn name_and_value(item: &Item) -> Mapped<(String, String)> {
    Ok((required(item, "name")?.into(), optional(item, "value")?.unwrap_or_default().into()))
}

/// Takes the entries of `name` and `value`, and skips those that are not known.
pub(super) fn pairs(items: &[Item]) -> Pairs {
    items.iter().filter_map(|item| item.settle(name_and_value(item))).collect()
}

/// Returns the entries of the first set.
pub(super) fn first_set(sets: &[Item]) -> &[Item] {
    sets.iter().skip(1).for_each(|set| set.skip("the role uses only the first set"));
    sets.first().map(|set| list(set, "attrs")).unwrap_or_default()
}

pub(super) fn attributes(item: &Item, key: &str) -> Pairs {
    pairs(first_set(list(item, key)))
}
