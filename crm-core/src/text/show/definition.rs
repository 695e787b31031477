//! Writes option sets, templates, tags, alerts and access rules.

use super::words::{JOIN, blocks, content, option, ordered, statement, value, word};
use crate::cib::{
    Acl, AclKind, Alert, AlertPart, Block, Definition, Notation, Options, Permission,
};

pub(super) fn options(kind: Options, block: &Block) -> String {
    match &block.reference {
        Some(id) => format!("{} $id-ref={id}", kind.word()),
        None => format!("{} {}:{}", kind.word(), kind.name_of(block), content(block, JOIN)),
    }
}

pub(super) fn definition(definition: &Definition, notation: &Notation) -> String {
    match definition {
        Definition::Template(template) => super::resource::primitive("rsc_template", template),
        Definition::Tag { id, members } => format!("tag {id} {}", members.join(" ")),
        Definition::Alert(one) => alert(one, notation),
        Definition::Acl(one) => acl(one),
    }
}

fn alert(alert: &Alert, notation: &Notation) -> String {
    let sets = |part: &AlertPart| {
        [blocks("attributes", &part.attributes), blocks("meta", &part.meta)].concat()
    };
    // Without braces, the sets after a recipient would be its own.
    let later = |word: &str, set: &crate::cib::NvSet| {
        !set.is_blank() && notation.rank(word) > notation.rank("to")
    };
    let braces = later("attributes", &alert.agent.attributes) || later("meta", &alert.agent.meta);
    let recipient = |part: &AlertPart| {
        let head = value(&part.value) + &option("description", part.description.as_ref());
        let text = [vec![head], sets(part)].concat().join(" ");
        if braces { format!("to {{ {text} }}") } else { format!("to {text}") }
    };
    let watched: String = alert.watched.iter().map(|name| word(name) + " ").collect();
    let select =
        alert.select.join(" ").replace("attributes", &format!("attributes {{ {watched}}}"));
    let select = Vec::from_iter((!select.is_empty()).then(|| format!("select {select}")));
    let sections = [sets(&alert.agent), select, alert.recipients.iter().map(recipient).collect()];
    let head = format!("alert {} {}", alert.id, value(&alert.agent.value));
    statement(head, alert.agent.description.as_deref(), ordered(notation, &sections))
}

fn acl(acl: &Acl) -> String {
    let prefix = if acl.kind == AclKind::User { "role:" } else { "" };
    let roles = acl.roles.iter().map(|role| format!("{prefix}{role}"));
    let mut lines: Vec<String> = roles.chain(acl.permissions.iter().map(permission)).collect();
    if lines.is_empty() {
        lines.push("( )".to_owned());
    }
    let head =
        format!("{} {}{}", acl.kind.names().0, word(&acl.id), option("name", acl.name.as_ref()));
    statement(head, acl.description.as_deref(), lines)
}

pub(crate) fn permission(p: &Permission) -> String {
    let mut out = p.right.clone() + &option("description", p.description.as_ref());
    if let Some(short) = p.short() {
        return format!("{out} {}", word(&short));
    }
    for (name, text) in
        [("xpath", &p.xpath), ("ref", &p.reference), ("attr", &p.attribute), ("type", &p.element)]
    {
        out.extend(text.as_ref().map(|text| format!(" {name}:{}", value(text))));
    }
    out
}
