//! Parses `alert`.

use super::cursor::{Cursor, Parsed, unexpected};
use super::sets::{self, Section};
use crate::cib::{Alert, AlertPart, Definition};
use crate::text::StatementKind;

const ENDS: &[&str] = &["attributes", "meta", "select", "to", "}"];

pub(crate) fn alert(cursor: &mut Cursor<'_>) -> Parsed<StatementKind> {
    let id = cursor.id("alert")?;
    let mut out = Alert { id, agent: head(cursor, "the path of a program")?, ..Alert::default() };
    while cursor.peek().is_some() {
        let word = cursor.one_of(&ENDS[..4])?;
        cursor.notation.section(word);
        match word {
            "select" => select(cursor, &mut out)?,
            "to" => {
                let braces = cursor.keyword(&["{"]).is_some();
                let mut recipient = head(cursor, "a recipient")?;
                while let Some(word) = cursor.keyword(&ENDS[..2]) {
                    set(cursor, &out.id, word, &mut recipient)?;
                }
                if braces {
                    cursor.one_of(&["}"])?;
                }
                out.recipients.push(recipient);
            }
            _ => set(cursor, &out.id, word, &mut out.agent)?,
        }
    }
    Ok(StatementKind::Definition(Definition::Alert(Box::new(out)), false))
}

fn head(cursor: &mut Cursor<'_>, what: &str) -> Parsed<AlertPart> {
    let value = cursor.word(what)?.text.clone();
    Ok(AlertPart { value, description: cursor.value("description="), ..AlertPart::default() })
}

fn set(cursor: &mut Cursor<'_>, object: &str, part: &str, out: &mut AlertPart) -> Parsed<()> {
    let set = if part == "meta" { &mut out.meta } else { &mut out.attributes };
    sets::add(cursor, set, &Section { object, part, ends: ENDS })
}

fn select(cursor: &mut Cursor<'_>, out: &mut Alert) -> Parsed<()> {
    while let Some(kind) = cursor.keyword(&Alert::KINDS) {
        if kind == "attributes" && cursor.keyword(&["{"]).is_none() {
            // Without braces, the word begins the attributes of the alert.
            cursor.at -= 1;
            break;
        }
        out.select.push(kind.to_owned());
        while kind == "attributes" && !cursor.word("`}`")?.is("}") {
            if cursor.last().text.contains(['=', '{', '(', ')', '[', ']', '/', '@']) {
                return Err(unexpected(cursor.last(), "the name of a node attribute, or `}`"));
            }
            out.watched.push(cursor.last().text.clone());
        }
    }
    if out.select.is_empty() {
        let expected = "`nodes`, `fencing`, `resources` or `attributes { NAME.. }`";
        return Err(unexpected(cursor.word(expected)?, expected));
    }
    Ok(())
}
