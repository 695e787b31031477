//! Statements that change existing objects: delete, modgroup, rename, set.

use super::statement::ModgroupStatement;
use crate::cib::{
    Cib, Constraint, Definition, FencingRule, FencingTarget, LocationTarget, Nv, NvSet, Op,
    Options, Primitive, Resource,
};
use crate::diagnostic::{Diagnostic, Place};
use crate::known;
use crate::nearest::nearest;

type Done = Result<(), Box<Diagnostic>>;
type At<'a> = &'a dyn Fn(&str) -> Place;

/// Returns true when an object has this id.
pub(crate) fn in_use(cib: &Cib, id: &str) -> bool {
    fn inside(resource: &Resource, id: &str) -> bool {
        resource.id() == id
            || match resource {
                Resource::Primitive(_) => false,
                Resource::Group(group) => group.members.iter().any(|m| m.id == id),
                Resource::Clone(clone) => inside(&clone.child, id),
                Resource::Bundle(bundle) => bundle.child.as_ref().is_some_and(|p| p.id == id),
            }
    }
    cib.resources.iter().any(|r| inside(r, id))
        || cib.constraints.iter().any(|c| c.id() == id)
        || cib.rsc_tickets.iter().any(|c| c.id == id)
        || cib.definitions.iter().any(|d| d.key() == id)
}

/// Removes a top-level primitive and returns it.
pub(crate) fn take_primitive(cib: &mut Cib, id: &str) -> Option<Primitive> {
    let index =
        cib.resources.iter().position(|r| matches!(r, Resource::Primitive(p) if p.id == id))?;
    match cib.resources.remove(index) {
        Resource::Primitive(primitive) => Some(primitive),
        Resource::Group(_) | Resource::Clone(_) | Resource::Bundle(_) => None,
    }
}

fn missing(cib: &Cib, id: &str, place: &Place) -> Box<Diagnostic> {
    let mut known = cib.ids();
    known.extend(cib.nodes.iter().map(|n| n.name.clone()));
    known.extend(cib.pools.iter().map(|pool| pool.name.clone()));
    known.extend(cib.volumes.iter().map(|v| v.name.clone()));
    known.extend((!cib.fencing.is_empty()).then(|| known::FENCING.to_owned()));
    Diagnostic::error("CRM0011", place, format!("there is no object `{id}`"))
        .suggesting(nearest(id, known.iter().map(String::as_str)))
}

/// Deletes objects. Constraints that refer to them prevent this, unless `cascade` is set.
pub(crate) fn delete(cib: &mut Cib, doomed: &[String], cascade: bool, at: At<'_>) -> Done {
    let mut next = cib.clone();
    // Outer resources go before inner ones, so that the order of the ids does not matter.
    let mut inner_last: Vec<&String> = doomed.iter().collect();
    inner_last.sort_by_key(|id| match cib.resource(id) {
        Some(Resource::Clone(_) | Resource::Bundle(_)) => 0,
        Some(Resource::Group(_)) => 1,
        Some(Resource::Primitive(_)) | None => 2,
    });
    for id in inner_last {
        if next.top_of(id).is_some() {
            remove_resource(&mut next, id, at)?;
        } else if !remove_other(&mut next, id) {
            return Err(missing(cib, id, &at(id)));
        }
    }
    let mut open: Vec<(String, &String)> = doomed.iter().rev().map(|id| (id.clone(), id)).collect();
    while let Some((id, cause)) = open.pop() {
        let users = remove_users(&mut next, &id);
        if !users.is_empty() && !cascade {
            let text = format!("`{id}` is still used by {}", users.join(", "));
            return Err(Diagnostic::error("CRM0027", &at(cause), text)
                .helping(format!("`delete --cascade {cause}` removes these too")));
        }
        open.extend(users.into_iter().map(|user| (user, cause)));
        // A tag loses the member, and goes with its last one.
        next.definitions.retain_mut(|definition| {
            let Definition::Tag { id: tag, members } = definition else { return true };
            members.retain(|member| *member != id);
            open.extend(members.is_empty().then(|| (tag.clone(), cause)));
            !members.is_empty()
        });
    }
    *cib = next;
    Ok(())
}

/// Returns a configuration without these objects, and without the constraints that name them.
///
/// # Errors
/// As the statement `delete --cascade`.
pub fn deleted(cib: &Cib, ids: &[String]) -> Result<Cib, String> {
    let nowhere =
        |_: &str| Place { file: "".into(), line: 0, column: 0, length: 1, source: "".into() };
    let mut rest = cib.clone();
    delete(&mut rest, ids, true, &nowhere).map_err(|wrong| wrong.message)?;
    Ok(rest)
}

/// Removes an object that is no resource. Returns whether there was one.
fn remove_other(cib: &mut Cib, id: &str) -> bool {
    fn remove<T>(all: &mut Vec<T>, named: impl Fn(&T) -> bool) -> bool {
        all.extract_if(.., |one| named(one)).count() > 0
    }
    remove(&mut cib.constraints, |c| c.id() == id)
        || remove(&mut cib.rsc_tickets, |c| c.id == id)
        || remove(&mut cib.fencing, |_| id == known::FENCING)
        || remove(&mut cib.definitions, |d| d.key() == id)
        || remove(&mut cib.nodes, |node| node.name == id)
            | remove(&mut cib.volumes, |v| v.name == id)
        || remove(&mut cib.pools, |pool| pool.name == id)
        || remove(&mut cib.definitions, |d| d.id() == id)
        || Options::ALL.iter().any(|kind| {
            kind.of_mut(cib).change(|blocks| remove(blocks, |block| kind.name_of(block) == id))
        })
}

/// Removes the constraints and fencing levels that name an object, and returns their ids.
fn remove_users(cib: &mut Cib, id: &str) -> Vec<String> {
    let names = |c: &mut Constraint| {
        c.resources().contains(&id) || matches!(c, Constraint::Location(l) if l.node == id)
    };
    let mut out: Vec<String> =
        cib.constraints.extract_if(.., names).map(|c| c.id().to_owned()).collect();
    out.extend(cib.rsc_tickets.extract_if(.., |c| c.resources().contains(&id)).map(|c| c.id));
    let without = without_levels(&cib.fencing, id);
    out.extend((without != cib.fencing).then(|| known::FENCING.to_owned()));
    cib.fencing = without;
    out
}

/// Returns the fencing levels without those that refer to `id`. A level is removed as a whole:
/// without one of its devices, it would confirm a fencing that is not complete.
fn without_levels(rules: &[FencingRule], id: &str) -> Vec<FencingRule> {
    let node = |rule: &&FencingRule| !matches!(&rule.target, FencingTarget::Node(n) if n == id);
    let keep = |rule: &FencingRule| FencingRule {
        target: rule.target.clone(),
        levels: rule.levels.iter().filter(|l| !l.iter().any(|d| d == id)).cloned().collect(),
    };
    let kept = rules.iter().filter(node).map(keep);
    kept.filter(|rule| !rule.levels.is_empty()).collect()
}

fn remove_resource(cib: &mut Cib, id: &str, at: At<'_>) -> Done {
    if let Some(index) = cib.resources.iter().position(|r| r.id() == id) {
        match cib.resources.remove(index) {
            Resource::Primitive(_) => {}
            // The members of a deleted group or clone remain as separate resources.
            Resource::Group(group) => {
                let members = group.members.into_iter().map(Resource::Primitive);
                cib.resources.splice(index..index, members);
            }
            Resource::Clone(clone) => cib.resources.insert(index, *clone.child),
            Resource::Bundle(bundle) => {
                let child = bundle.child.map(Resource::Primitive);
                cib.resources.splice(index..index, child);
            }
        }
        return Ok(());
    }
    let holder = cib.top_of(id).map(|r| r.id().to_owned()).unwrap_or_default();
    let group = cib.resources.iter_mut().find_map(|r| group_with(r, id));
    match group {
        Some(group) if group.members.len() > 1 => {
            group.members.retain(|m| m.id != id);
            Ok(())
        }
        _ => Err(Diagnostic::error(
            "CRM0027",
            &at(id),
            format!("`{id}` is the only resource in `{holder}`"),
        )
        .helping(format!("delete `{holder}` too"))),
    }
}

fn group_with<'a>(resource: &'a mut Resource, id: &str) -> Option<&'a mut crate::cib::Group> {
    match resource {
        Resource::Primitive(_) | Resource::Bundle(_) => None,
        Resource::Group(group) => group.members.iter().any(|m| m.id == id).then_some(group),
        Resource::Clone(clone) => group_with(&mut clone.child, id),
    }
}

/// Carries out `modgroup GROUP add|remove MEMBER [after|before X]`.
pub(crate) fn modgroup(cib: &mut Cib, change: &ModgroupStatement, at: At<'_>) -> Done {
    let mut next = cib.clone();
    let absent = |what: &str, id: &str| {
        let known = cib.ids();
        Diagnostic::error("CRM0011", &at(id), format!("there is no {what} `{id}`"))
            .suggesting(nearest(id, known.iter().map(String::as_str)))
    };
    if !matches!(cib.resource(&change.group), Some(Resource::Group(_))) {
        return Err(absent("group", &change.group));
    }
    if cib.primitive(&change.member).is_none() {
        return Err(absent("primitive", &change.member));
    }
    let incoming = change.add.then(|| take_primitive(&mut next, &change.member)).flatten();
    let Some(Resource::Group(group)) = next.resource_mut(&change.group) else {
        return Err(absent("group", &change.group));
    };
    let inside = group.members.iter().position(|m| m.id == change.member);
    match (change.add, incoming, inside) {
        (true, Some(primitive), _) => {
            let index = anchor(group, change, at)?;
            group.members.insert(index, primitive);
        }
        // An existing member moves if a place is given.
        (true, None, Some(old)) => {
            let primitive = group.members.remove(old);
            let index = anchor(group, change, at)?;
            group.members.insert(index, primitive);
        }
        (true, None, None) => {
            let holder = cib.top_of(&change.member).map_or("another resource", Resource::id);
            let message = format!("`{}` belongs to `{holder}` already", change.member);
            return Err(Diagnostic::error("CRM0022", &at(&change.member), message));
        }
        (false, _, None) => {
            let message = format!("`{}` is not in `{}`", change.member, change.group);
            return Err(Diagnostic::error("CRM0011", &at(&change.member), message));
        }
        (false, _, Some(_)) if group.members.len() == 1 => {
            let message = format!("`{}` is the only resource in `{}`", change.member, change.group);
            return Err(Diagnostic::error("CRM0027", &at(&change.member), message)
                .helping(format!("`delete {}` frees it", change.group)));
        }
        (false, _, Some(old)) => {
            let primitive = group.members.remove(old);
            next.resources.push(Resource::Primitive(primitive));
        }
    }
    *cib = next;
    Ok(())
}

fn anchor(
    group: &crate::cib::Group,
    change: &ModgroupStatement,
    at: At<'_>,
) -> Result<usize, Box<Diagnostic>> {
    let Some((after, other)) = &change.anchor else { return Ok(group.members.len()) };
    match group.members.iter().position(|m| m.id == *other) {
        Some(index) => Ok(index + usize::from(*after)),
        None => Err(Diagnostic::error(
            "CRM0011",
            &at(other),
            format!("`{other}` is not in `{}`", change.group),
        )
        .suggesting(nearest(other, group.members.iter().map(|m| m.id.as_str())))),
    }
}

/// Carries out `rename OLD NEW`, and updates the constraints.
pub(crate) fn rename(cib: &mut Cib, from: &str, to: &str, at: At<'_>) -> Done {
    fn in_resource(resource: &mut Resource, from: &str, to: &str) -> bool {
        let id = match resource {
            Resource::Primitive(p) => &mut p.id,
            Resource::Group(g) => &mut g.id,
            Resource::Clone(c) => &mut c.id,
            Resource::Bundle(b) => &mut b.id,
        };
        if id == from {
            to.clone_into(id);
            return true;
        }
        match resource {
            Resource::Primitive(_) => false,
            Resource::Group(g) => g.members.iter_mut().any(|m| {
                let hit = m.id == from;
                if hit {
                    to.clone_into(&mut m.id);
                }
                hit
            }),
            Resource::Clone(c) => in_resource(&mut c.child, from, to),
            Resource::Bundle(b) => match &mut b.child {
                Some(child) if child.id == from => {
                    to.clone_into(&mut child.id);
                    true
                }
                Some(_) | None => false,
            },
        }
    }
    if cib.ids().iter().any(|id| id == to) {
        let message = format!("the id `{to}` is in use already");
        return Err(Diagnostic::error("CRM0010", &at(to), message));
    }
    if !in_use(cib, from) {
        return Err(missing(cib, from, &at(from)));
    }
    cib.resources.iter_mut().any(|r| in_resource(r, from, to));
    let mut names: Vec<&mut String> = cib.constraints.iter_mut().flat_map(names_mut).collect();
    names.extend(cib.fencing.iter_mut().flat_map(|rule| rule.levels.iter_mut().flatten()));
    for c in &mut cib.rsc_tickets {
        names.extend([&mut c.id, &mut c.rsc].into_iter().chain(members_mut(&mut c.sets)));
    }
    for definition in &mut cib.definitions {
        if definition.key() == from {
            names.push(definition.id_mut());
        } else if let Definition::Tag { members, .. } = definition {
            names.extend(members);
        } else if let Definition::Acl(acl) = definition {
            names.extend(&mut acl.roles);
            names.extend(acl.permissions.iter_mut().flat_map(|p| &mut p.reference));
        }
    }
    names.into_iter().filter(|name| *name == from).for_each(|name| to.clone_into(name));
    let templates = cib.primitives_mut().into_iter().flat_map(|p| &mut p.shared.template);
    templates.filter(|name| *name == from).for_each(|name| to.clone_into(name));
    if let Some(notation) = cib.notation.remove(from) {
        cib.note(to, notation);
    }
    Ok(())
}

fn members_mut(sets: &mut [crate::cib::ResourceSet]) -> impl Iterator<Item = &mut String> {
    sets.iter_mut().flat_map(|set| &mut set.members).map(|member| &mut member.resource)
}

/// Returns the id of a constraint and those of its resources.
fn names_mut(constraint: &mut Constraint) -> Vec<&mut String> {
    match constraint {
        Constraint::Location(c) => match &mut c.target {
            LocationTarget::Resource(id) => vec![&mut c.id, id],
            LocationTarget::Pattern(_) => vec![&mut c.id],
            LocationTarget::Sets(sets) => members_mut(sets).chain([&mut c.id]).collect(),
        },
        Constraint::Colocation(c) => {
            members_mut(&mut c.sets).chain([&mut c.id, &mut c.rsc, &mut c.with]).collect()
        }
        Constraint::Order(c) => {
            members_mut(&mut c.sets).chain([&mut c.id, &mut c.first, &mut c.then]).collect()
        }
    }
}

/// Carries out `set ID.NAME VALUE`, `set ID.OP.NAME VALUE` and `set ID.OP.INTERVAL.NAME VALUE`. The
/// object may also be a node or an option set such as `cib-bootstrap-options`.
pub(crate) fn set(cib: &mut Cib, path: &str, value: &str, place: &Place) -> Done {
    let mut known: Vec<String> = cib.resource_ids();
    known.extend(cib.nodes.iter().map(|n| n.name.clone()));
    known.extend(cib.templates().map(|template| template.id.clone()));
    for kind in Options::ALL {
        known.push(kind.default_id().to_owned());
        known.extend(kind.of(cib).blocks().iter().filter_map(|block| block.id.clone()));
    }
    // Ids may contain dots, so the longest matching one is used.
    let id = known
        .iter()
        .filter(|id| path.strip_prefix(id.as_str()).is_some_and(|rest| rest.starts_with('.')))
        .max_by_key(|id| id.len());
    let Some(id) = id else {
        let word = path.split('.').next().unwrap_or(path);
        return Err(Diagnostic::error("CRM0011", place, format!("there is no object `{word}`"))
            .expecting("ID.NAME or ID.OPERATION[.INTERVAL].NAME")
            .suggesting(nearest(word, known.iter().map(String::as_str))));
    };
    let rest = path.strip_prefix(id.as_str()).unwrap_or_default().trim_start_matches('.');
    let parts: Vec<&str> = rest.split('.').collect();
    if let Some(node) = cib.node_mut(id) {
        node.attributes.set(rest, value);
        return Ok(());
    }
    let put = |blocks: &mut Vec<crate::cib::Block>| {
        let pair = Nv { name: rest.to_owned(), value: Some(value.to_owned()) };
        let block = blocks.iter_mut().find(|block| block.id.as_ref() == Some(id));
        block.map(|block| block.put(pair.into())).is_some()
    };
    if Options::ALL.iter().any(|kind| kind.of_mut(cib).change(put)) {
        return Ok(());
    }
    match id.as_str() {
        "cib-bootstrap-options" => cib.properties.set(rest, value),
        "rsc-options" => cib.rsc_defaults.set(rest, value),
        "op-options" => cib.op_defaults.set(rest, value),
        id => {
            if let Some(primitive) = cib.primitives_mut().into_iter().find(|p| p.id == id) {
                return set_primitive(primitive, &parts, value, place);
            }
            match cib.resource_mut(id) {
                Some(Resource::Group(g)) => set_attribute(&mut g.params, &mut g.meta, rest, value),
                Some(Resource::Clone(c)) => set_attribute(&mut c.params, &mut c.meta, rest, value),
                Some(Resource::Bundle(b)) => b.meta.set(rest, value),
                Some(Resource::Primitive(_)) | None => return Err(missing(cib, id, place)),
            }
        }
    }
    Ok(())
}

/// Sets an attribute where the name already is. A new name goes to `meta` if it is a known meta
/// attribute, else to `params`.
fn set_attribute(params: &mut NvSet, meta: &mut NvSet, name: &str, value: &str) {
    let is_meta = meta.pairs.iter().any(|nv| nv.name == name)
        || (!params.pairs.iter().any(|nv| nv.name == name)
            && (known::META.contains(&name) || known::CLONE_META.contains(&name)));
    if is_meta { meta.set(name, value) } else { params.set(name, value) }
}

fn set_primitive(primitive: &mut Primitive, parts: &[&str], value: &str, place: &Place) -> Done {
    let matches = |op: &Op, name: &str, interval: Option<&str>| {
        op.name == name
            && interval.is_none_or(|i| {
                op.attrs.get("interval") == Some(i)
                    || crate::cib::parse_duration_ms(i) == Some(op.interval_ms())
            })
    };
    let (operation, interval, name) = match parts {
        [name] => {
            set_attribute(&mut primitive.params, &mut primitive.meta, name, value);
            return Ok(());
        }
        [op, name] => (*op, None, *name),
        [op, interval, name] => (*op, Some(*interval), *name),
        _ => {
            return Err(Diagnostic::error("CRM0005", place, "the path has too many parts")
                .expecting("ID.NAME or ID.OPERATION[.INTERVAL].NAME"));
        }
    };
    match primitive.ops.iter_mut().find(|op| matches(op, operation, interval)) {
        Some(op) => {
            op.attrs.set(name, value);
            Ok(())
        }
        None => {
            let message = format!("`{}` has no such operation `{operation}`", primitive.id);
            let known = primitive.ops.iter().map(|op| op.name.as_str());
            Err(Diagnostic::error("CRM0011", place, message).suggesting(nearest(operation, known)))
        }
    }
}
