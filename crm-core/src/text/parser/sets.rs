//! Parses attribute sets, and the statements that consist of one.

use super::cursor::{Cursor, Parsed, check_id, is_id, none_of, unexpected};
use super::rule;
use super::words::score_word;
use crate::cib::{Block, Nv, NvSet, Options, Pair, Score};
use crate::diagnostic::{Diagnostic, Place};
use crate::text::StatementKind;
use std::collections::BTreeSet;

/// The object and part that pairs belong to, and the words that end the section.
pub(super) struct Section<'s> {
    pub(super) object: &'s str,
    pub(super) part: &'s str,
    pub(super) ends: &'s [&'s str],
}

/// Returns whether a text can hold this name. Pacemaker allows blanks inside of one. Without a
/// value, they are more likely the result of a misplaced quote.
pub(crate) fn is_name(name: &str, has_value: bool) -> bool {
    let blanks = has_value && name.trim() == name;
    let odd = |c: char| c.is_whitespace() || c.is_control() || c == '=';
    !name.contains(|c| odd(c) && !(blanks && c == ' '))
}

/// Reads a pair from the parts before and after its `=`.
pub(crate) fn pair(key: &str, value: Option<String>, place: &Place) -> Parsed<Pair> {
    let pair = Pair::keyed(key, value);
    let why = if pair.name.is_empty() && pair.reference.is_none() {
        "there is no name before the `=`".to_owned()
    } else if !is_name(key, pair.value.is_some())
        || pair.id.iter().chain(&pair.reference).any(|id| !is_id(id))
    {
        format!("`{key}` is not a name")
    } else if pair.reference.is_some() && pair.value.is_some() {
        format!("`{key}` refers to a value, so it cannot have one")
    } else if key == "$id-ref" {
        "`$id-ref=` stands for a whole set, so it has to be alone".to_owned()
    } else if pair.value.is_none()
        && pair.reference.is_none()
        && pair.name.contains([':', '(', ')', '[', ']', '{', '}'])
    {
        format!("`{key}` does not belong here")
    } else {
        return Ok(pair);
    };
    Err(Diagnostic::error("CRM0009", place, why).expecting("NAME=VALUE"))
}

/// Reads pairs into a block, up to the next section.
fn pairs(cursor: &mut Cursor<'_>, block: &mut Block, section: &Section<'_>) -> Parsed<()> {
    let mut names = BTreeSet::new();
    while let Some(token) = cursor.peek().filter(|t| !section.ends.iter().any(|end| t.is(end))) {
        if let Some(id) = cursor.id_after("$id=")? {
            block.id = Some(id);
            continue;
        }
        cursor.next();
        if token.is("rule") {
            return Err(
                unexpected(token, "NAME=VALUE").helping("a rule comes before the pairs of its set")
            );
        }
        let pair = match token.text.split_once('=') {
            Some((key, value)) => pair(key, Some(value.to_owned()), &token.place)?,
            None => pair(&token.text, None, &token.place)?,
        };
        if !pair.name.is_empty() && !names.insert(pair.name.clone()) {
            let text = format!(
                "`{}` is given twice in `{}`",
                pair.name,
                section.object.trim_end_matches(':')
            );
            return Err(
                Diagnostic::error("CRM0023", &token.place, text).helping("keep one of them")
            );
        }
        cursor.mark(section.object, format!("{}/{}", section.part, pair.name), token.place.clone());
        block.pairs.push(pair);
    }
    Ok(())
}

/// Reads pairs that become attributes of an XML element, so they have no references.
pub(super) fn plain(cursor: &mut Cursor<'_>, section: &Section<'_>) -> Parsed<NvSet> {
    let (from, mut block) = (cursor.at, Block::default());
    pairs(cursor, &mut block, section)?;
    let shared = |text: &str| text.starts_with(['$', '@']) && !text.starts_with("$id=");
    if let Some(token) = cursor.tokens[from..cursor.at].iter().find(|token| shared(&token.text)) {
        return Err(unexpected(token, "NAME=VALUE"));
    }
    Ok(block.pairs.into_iter().map(|Pair { name, value, .. }| Nv { name, value }).collect())
}

/// Reads one attribute set, after its keyword.
pub(super) fn block(cursor: &mut Cursor<'_>, section: &Section<'_>) -> Parsed<Block> {
    let mut out = Block { reference: cursor.id_after("$id-ref=")?, ..Block::default() };
    if out.reference.is_some() {
        let more = cursor.peek().filter(|token| !section.ends.iter().any(|end| token.is(end)));
        return more.map_or(Ok(out), |token| Err(unexpected(token, "no pair after `$id-ref=`")));
    }
    out.id = cursor.id_after("$id=")?;
    if let Some(word) = cursor.label() {
        out.score = Some(score_word(word, cursor.last())?);
    }
    out.rules = rule::rules(cursor)?;
    pairs(cursor, &mut out, section)?;
    Ok(out)
}

/// Reads one more attribute set of an object.
pub(super) fn add(cursor: &mut Cursor<'_>, set: &mut NvSet, section: &Section<'_>) -> Parsed<()> {
    let block = block(cursor, section)?;
    set.change(|blocks| blocks.push(block));
    Ok(())
}

/// Reads the keyword of the next section. A set without a keyword has the first of `words`.
pub(super) fn next_section(
    cursor: &mut Cursor<'_>,
    words: &[&'static str],
) -> Parsed<Option<&'static str>> {
    if let Some(word) = cursor.keyword(words) {
        return Ok(Some(word));
    }
    let Some(token) = cursor.peek() else { return Ok(None) };
    let score = token.text.strip_suffix(':').and_then(Score::parse).is_some();
    match score || token.is("rule") || token.text.contains(['=', '@']) {
        true => Ok(words.first().copied()),
        false => Err(none_of(token, words)),
    }
}

/// Reads `property`, `rsc_defaults` or `op_defaults`.
pub(crate) fn options(cursor: &mut Cursor<'_>, kind: Options) -> Parsed<StatementKind> {
    let object = format!("{}:", kind.word());
    let first = cursor.word("NAME=VALUE")?;
    cursor.at -= 1;
    let id = cursor.label().map(|id| check_id(id, first).map(|()| id.to_owned())).transpose()?;
    let mut block = block(cursor, &Section { object: &object, part: "options", ends: &[] })?;
    block.id = block.id.or(id).filter(|_| block.reference.is_none());
    cursor.mark(&kind.name_of(&block), "", first.place.clone());
    if let Some(pair) = block.pairs.iter().find(|p| p.value.is_none() && p.reference.is_none()) {
        let token = cursor.tokens.iter().rfind(|token| token.text == pair.name).unwrap_or(first);
        let text = format!("`{}` has no value", pair.name);
        let error = Diagnostic::error("CRM0009", &token.place, text).expecting("NAME=VALUE");
        return Err(match pair.name.ends_with("options") {
            true => error.helping(format!("the id of a set ends with a colon: `{}:`", pair.name)),
            false => error,
        });
    }
    Ok(StatementKind::Options(kind, block))
}
