//! Parses `role`, `acl_target`, `acl_group` and `user`.

use super::cursor::{Cursor, Parsed, check_id, unexpected};
use crate::cib::{Acl, AclKind, Definition, Permission};
use crate::text::StatementKind;

const PARTS: &str =
    "xpath:PATH, ref:ID, type:ELEMENT [attr:NAME], or a short name such as cib or meta:ID:NAME";

pub(crate) fn acl(cursor: &mut Cursor<'_>, kind: AclKind) -> Parsed<StatementKind> {
    let token = cursor.word("a name")?;
    if kind == AclKind::Role
        || !token.text.starts_with(char::is_alphanumeric)
        || token.text.contains(['=', ':'])
    {
        check_id(&token.text, token)?;
    }
    let mut out = Acl { kind, id: token.text.clone(), ..Acl::default() };
    cursor.mark(&kind.key(&out.id), "", token.place.clone());
    // `( )` says that it is empty on purpose.
    cursor.word(if kind == AclKind::Role { "`read`, `write` or `deny`" } else { "a role" })?;
    cursor.at -= 1;
    out.name = cursor.value("name=");
    out.description = cursor.value("description=");
    if cursor.keyword(&["("]).is_some() {
        cursor.one_of(&[")"])?;
    }
    while cursor.peek().is_some() {
        if matches!(kind, AclKind::Target | AclKind::Group) {
            out.roles.push(cursor.reference("a role")?.0);
        } else if kind == AclKind::User
            && let Some(role) = cursor.id_after("role:")?
        {
            out.roles.push(role);
        } else {
            out.permissions.extend(permission(cursor)?);
        }
    }
    Ok(StatementKind::Definition(Definition::Acl(out), false))
}

/// Reads a right with its parts. Each part is a permission of its own.
pub(crate) fn permission(cursor: &mut Cursor<'_>) -> Parsed<Vec<Permission>> {
    let right = cursor.one_of(&Permission::RIGHTS)?.to_owned();
    // Nothing can refer to the id of a permission.
    if cursor.label().is_none() {
        cursor.id_after("$id=")?;
    }
    let base =
        Permission { right, description: cursor.value("description="), ..Permission::default() };
    let (mut out, mut attribute) = (Vec::new(), None);
    let ends = |text: &str| {
        text.starts_with("role:") || Permission::RIGHTS.iter().any(|r| r.eq_ignore_ascii_case(text))
    };
    while out.is_empty() || cursor.peek().is_some_and(|token| !ends(&token.text)) {
        let (token, mut one) = (cursor.word(PARTS)?, base.clone());
        match token.text.split_once(':').filter(|(_, value)| !value.is_empty()) {
            Some(("xpath", path)) => one.xpath = Some(path.to_owned()),
            Some(("ref" | "reference", id)) => one.reference = Some(id.to_owned()),
            Some(("type" | "tag", name)) => one.element = Some(name.to_owned()),
            Some(("attr" | "attribute", name)) => {
                attribute = Some((name, token));
                continue;
            }
            _ => {
                one.xpath =
                    Some(Permission::expand(&token.text).ok_or_else(|| unexpected(token, PARTS))?);
            }
        }
        out.push(one);
    }
    out.sort_by_key(|one| (one.xpath.is_none(), one.reference.is_none()));
    if let Some((name, token)) = attribute {
        let typed = out.last_mut().filter(|one| one.element.is_some());
        typed.ok_or_else(|| unexpected(token, "type:ELEMENT beside it"))?.attribute =
            Some(name.to_owned());
    }
    Ok(out)
}
