//! Parses nodes, primitives, templates, groups, clones and tags.

use super::cursor::{Cursor, Parsed, check_id, none_of, unexpected};
use super::sets::{self, Section, next_section};
use super::words::agent_name;
use crate::cib::{Definition, Node, NvSet, Op, Primitive, Section as Layout};
use crate::diagnostic::Diagnostic;
use crate::known;
use crate::nearest::nearest;
use crate::text::{CloneStatement, GroupStatement, StatementKind};

pub(crate) fn node(cursor: &mut Cursor<'_>) -> Parsed<StatementKind> {
    const ENDS: &[&str] = &["attributes", "utilization"];
    let id = cursor.value("$id=").or_else(|| cursor.label().map(str::to_owned));
    let token = cursor.word("the node's name")?;
    let (name, kind) = token.text.split_once(':').unwrap_or((&token.text, "normal"));
    let kind = kind.to_ascii_lowercase();
    if !matches!(kind.as_str(), "normal" | "member" | "remote" | "ping") {
        return Err(unexpected(token, "NAME, NAME:member, NAME:remote or NAME:ping"));
    }
    if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || "_-.".contains(c)) {
        return Err(Diagnostic::error(
            "CRM0024",
            &token.place,
            format!("`{name}` is not a node name"),
        )
        .expecting("letters, digits, `-`, `_` and `.`"));
    }
    let object = format!("node:{name}");
    cursor.mark(&object, "", token.place.clone());
    let description = cursor.value("description=");
    let mut out = Node::written(name, id.as_deref(), Some(&kind), description.as_deref());
    while let Some(part) = next_section(cursor, ENDS)? {
        cursor.notation.section(part);
        let set = if part == "attributes" { &mut out.attributes } else { &mut out.utilization };
        sets::add(cursor, set, &Section { object: &object, part, ends: ENDS })?;
    }
    Ok(StatementKind::Node(Box::new(out)))
}

const ENDS: &[&str] =
    &["params", "meta", "utilization", "operations", "op", "op_params", "op_meta"];

pub(crate) fn primitive(cursor: &mut Cursor<'_>) -> Parsed<StatementKind> {
    let (primitive, bare) = settings(cursor, "primitive")?;
    Ok(StatementKind::Primitive(primitive, bare))
}

pub(crate) fn template(cursor: &mut Cursor<'_>) -> Parsed<StatementKind> {
    let (template, bare) = settings(cursor, "template")?;
    Ok(StatementKind::Definition(Definition::Template(template), bare))
}

/// Reads a primitive or template. The flag is true for an agent without class and provider.
fn settings(cursor: &mut Cursor<'_>, what: &str) -> Parsed<(Box<Primitive>, bool)> {
    let id = cursor.id(what)?;
    let (mut out, mut bare) = (Primitive { id: id.clone(), ..Primitive::default() }, false);
    if what == "primitive" {
        out.shared.template = cursor.id_after("@")?;
    }
    if out.shared.template.is_none() {
        let token = cursor.word("an agent, as in `ocf:heartbeat:Filesystem`")?;
        (out.agent, bare) = agent_name(&token.text).ok_or_else(|| {
            let text = format!("`{}` is not the name of an agent", token.text);
            Diagnostic::error("CRM0014", &token.place, text)
                .expecting("TYPE, CLASS:TYPE or ocf:PROVIDER:TYPE")
        })?;
    }
    cursor.mark(&id, "agent", cursor.last().place.clone());
    let mut written = Vec::new();
    loop {
        out.description = cursor.value("description=").or(out.description);
        // Only the first section may lack its keyword.
        let nameless = cursor.peek().filter(|token| !ENDS.iter().any(|end| token.is(end)));
        if let Some(token) = nameless.filter(|_| !written.is_empty()) {
            return Err(none_of(token, &ENDS[..5]));
        }
        let Some(part) = next_section(cursor, &ENDS[..5])? else { break };
        let section = Section { object: &id, part, ends: ENDS };
        match part {
            "params" => sets::add(cursor, &mut out.params, &section)?,
            "meta" => sets::add(cursor, &mut out.meta, &section)?,
            "utilization" => sets::add(cursor, &mut out.utilization, &section)?,
            "op" => out.ops.push(operation(cursor, &id, out.ops.len())?),
            _ => match (cursor.id_after("$id=")?, cursor.id_after("$id-ref=")?) {
                (Some(id), None) => out.shared.ops_id = Some(id),
                (None, Some(id)) => out.shared.ops_reference = Some(id),
                _ => {
                    return Err(unexpected(
                        cursor.last(),
                        "`operations $id=ID` or `operations $id-ref=ID`",
                    ));
                }
            },
        }
        written.push(
            Layout::USUAL.into_iter().find(|s| s.word() == part).unwrap_or(Layout::Operations),
        );
    }
    out.set_layout(&written);
    Ok((Box::new(out), bare))
}

/// Reads `NAME ...` after `op`, with its `op_params` and `op_meta`.
fn operation(cursor: &mut Cursor<'_>, object: &str, index: usize) -> Parsed<Op> {
    let name = cursor.word("the operation's name, as in `op monitor interval=10s`")?;
    check_id(&name.text, name)?;
    if ENDS.iter().any(|end| name.is(end)) {
        return Err(unexpected(name, "the operation's name"));
    }
    let part = format!("op/{index}");
    cursor.mark(object, part.clone(), name.place.clone());
    let (section, from) = (Section { object, part: &part, ends: ENDS }, cursor.at);
    let mut attrs = sets::plain(cursor, &section)?;
    // Ids of operations are made from the name and the interval.
    attrs.unset("id");
    let own = known::OP_ATTRIBUTES;
    for (at, nv) in attrs.pairs.iter().enumerate() {
        let tokens = &cursor.tokens[from..cursor.at];
        let token =
            tokens.iter().find(|t| t.text.split('=').next() == Some(&nv.name)).unwrap_or(name);
        if nv.value.is_none() {
            let error =
                Diagnostic::error("CRM0009", &token.place, format!("`{}` has no value", nv.name));
            return Err(error
                .expecting("NAME=VALUE")
                .suggesting(nearest(&nv.name, ENDS.iter().copied())));
        }
        // crmsh takes unknown names at the end as parameters. There they get a warning.
        let early = attrs.get("interval").is_none()
            || attrs.pairs[at..].iter().any(|nv| own.contains(&nv.name.as_str()));
        if early
            && !own.contains(&nv.name.as_str())
            && let Some(near) = nearest(&nv.name, own.iter().copied())
        {
            let text = format!("`op {}` has no attribute `{}`", name.text, nv.name);
            return Err(Diagnostic::error("CRM0005", &token.place, text).suggesting(Some(near)));
        }
    }
    let (mut params, mut meta) = (Vec::new(), Vec::new());
    while let Some(word) = cursor.keyword(&ENDS[5..]) {
        let blocks = if word == "op_meta" { &mut meta } else { &mut params };
        blocks.push(sets::block(cursor, &section)?);
    }
    Ok(Op::written(&name.text, attrs, params, meta))
}

/// Reads the description, `params` and `meta` of a group or clone. As in the crm shell, pairs
/// without a section are parameters.
fn holder(cursor: &mut Cursor<'_>, id: &str) -> Parsed<(Option<String>, NvSet, NvSet)> {
    let description = cursor.value("description=");
    if let Some(token) = cursor.peek()
        && let Some((name, _)) = token.text.split_once('=')
        && (known::META.contains(&name) || known::CLONE_META.contains(&name))
    {
        let text = format!("`{name}` is a meta attribute; without `meta` it would do nothing");
        return Err(Diagnostic::error("CRM0028", &token.place, text)
            .helping(format!("write `meta {}`", token.text)));
    }
    let (mut params, mut meta) = (NvSet::default(), NvSet::default());
    while let Some(part) = next_section(cursor, &ENDS[..2])? {
        cursor.notation.section(part);
        let set = if part == "meta" { &mut meta } else { &mut params };
        sets::add(cursor, set, &Section { object: id, part, ends: ENDS })?;
    }
    Ok((description, params, meta))
}

pub(crate) fn group(cursor: &mut Cursor<'_>) -> Parsed<StatementKind> {
    let id = cursor.id("group")?;
    let mut members: Vec<String> = Vec::new();
    let empty = cursor.keyword(&["("]).map(|_| cursor.one_of(&[")"])).transpose()?.is_some();
    while !empty
        && cursor.peek().is_some_and(|t| !t.is("params") && !t.is("meta") && !t.text.contains('='))
    {
        let (member, place) = cursor.reference("a member")?;
        if members.contains(&member) {
            let text = format!("`{member}` is in the group `{id}` twice");
            return Err(Diagnostic::error("CRM0022", &place, text));
        }
        cursor.mark(&id, format!("ref/{member}"), place);
        members.push(member);
    }
    if members.is_empty() && !empty && cursor.peek().is_none() {
        cursor.word("the members of the group")?;
    }
    let (description, params, meta) = holder(cursor, &id)?;
    Ok(StatementKind::Group(GroupStatement { id, description, members, params, meta }))
}

pub(crate) fn clone(cursor: &mut Cursor<'_>, ms: bool) -> Parsed<StatementKind> {
    let id = cursor.id(if ms { "promotable clone" } else { "clone" })?;
    let (child, place) = cursor.reference("the resource to clone")?;
    cursor.mark(&id, format!("ref/{child}"), place);
    let (description, params, meta) = holder(cursor, &id)?;
    Ok(StatementKind::Clone(CloneStatement { id, description, child, ms, params, meta }))
}

pub(crate) fn tag(cursor: &mut Cursor<'_>) -> Parsed<StatementKind> {
    let token = cursor.word("the id of the tag")?;
    let id = token.text.strip_suffix(':').unwrap_or(&token.text).to_owned();
    check_id(&id, token)?;
    cursor.mark(&id, "", token.place.clone());
    let mut members = Vec::new();
    while members.is_empty() || cursor.peek().is_some() {
        let (member, place) = cursor.reference("the ids of the tagged objects")?;
        cursor.mark(&id, format!("ref/{member}"), place);
        members.push(member);
    }
    Ok(StatementKind::Definition(Definition::Tag { id, members }, false))
}
