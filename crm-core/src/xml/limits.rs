//! Parses XML, unless the document is too large or too deep to be a CIB.

use super::problem::{MALFORMED, Problem};

pub(super) fn parse(text: &str) -> Result<roxmltree::Document<'_>, Vec<Problem>> {
    sizes(text).map_err(|problem| vec![problem])?;
    roxmltree::Document::parse(text).map_err(|error| {
        let at = error.pos();
        let words = error.to_string();
        // The place is shown separately.
        let words = words.replace(&format!(" at {}:{}", at.row, at.col), "");
        vec![Problem::new((at.row, at.col), "CRM0050", words).helping(MALFORMED)]
    })
}

/// Highest nesting depth. Real CIBs are far below.
const DEPTH_MAX: usize = 64;

/// Highest number of resources. With more, the histories alone would not fit into memory.
const PRIMITIVES_MAX: usize = 100_000;

/// Highest number of attributes of one element. A file with more is probably not a CIB.
const ATTRIBUTES_MAX: usize = 1_000;

/// Largest size of one value, in bytes.
const VALUE_MAX: usize = 16 << 20;

/// Refuses a document that is too large, before anything is built from it.
pub(super) fn sizes(text: &str) -> Result<(), Problem> {
    let (mut depth, mut primitives, mut at) = (0_usize, 0_usize, 0_usize);
    while let Some(tag) = text.get(at..).and_then(|rest| rest.find('<')).map(|n| at + n) {
        let rest = text.get(tag..).unwrap_or_default();
        let Opening { end, attributes, longest } = first_tag(rest);
        let body = rest.get(..end).unwrap_or(rest);
        match body.as_bytes().get(1) {
            Some(b'/') => depth = depth.saturating_sub(1),
            Some(b'!' | b'?') | None => {}
            Some(_) if body.ends_with("/>") => {}
            Some(_) => depth += 1,
        }
        primitives += usize::from(body.starts_with("<primitive "));
        at = tag + end.max(1);
        let (why, help) = if attributes > ATTRIBUTES_MAX {
            let help = "elements of a CIB have some ten: was a file of another kind meant?";
            (format!("an element with more than {ATTRIBUTES_MAX} attributes"), help)
        } else if longest > VALUE_MAX {
            let help = "was a file of another kind meant?";
            (format!("a value of more than {} MiB", VALUE_MAX >> 20), help)
        } else if depth > DEPTH_MAX {
            let help =
                "a CIB is some ten levels deep: was something else written here, or an end lost?";
            (format!("nested more than {DEPTH_MAX} deep: this is no CIB"), help)
        } else if primitives > PRIMITIVES_MAX {
            let help = "no cluster of Pacemaker holds that many: split it";
            (format!("more than {PRIMITIVES_MAX} resources"), help)
        } else {
            continue;
        };
        let before = text.get(..tag).unwrap_or_default();
        let line = before.matches('\n').count() + 1;
        let column = before.rsplit('\n').next().map_or(0, |l| l.chars().count()) + 1;
        let number = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
        let at = (number(line), number(column));
        return Err(Problem::new(at, "CRM0050", why).helping(help));
    }
    Ok(())
}

/// The tag, comment or section at the beginning of a text.
struct Opening {
    /// Its length in bytes.
    end: usize,
    attributes: usize,
    /// Length of the longest value, in bytes.
    longest: usize,
}

/// Finds the end of the tag. A `>` in a quoted value does not count.
fn first_tag(rest: &str) -> Opening {
    let close = |mark: &str| {
        let end = rest.find(mark).map_or(rest.len(), |n| n + mark.len());
        Opening { end, attributes: 0, longest: 0 }
    };
    if rest.starts_with("<!--") {
        return close("-->");
    }
    if rest.starts_with("<![CDATA[") {
        return close("]]>");
    }
    let mut quote = None;
    let (mut attributes, mut longest) = (0, 0);
    for (at, byte) in rest.bytes().enumerate() {
        match (quote, byte) {
            (None, b'"' | b'\'') => quote = Some((byte, at)),
            (Some((open, from)), _) if open == byte => {
                attributes += 1;
                longest = longest.max(at - from);
                quote = None;
            }
            (None, b'>') => return Opening { end: at + 1, attributes, longest },
            _ => {}
        }
    }
    Opening { end: rest.len(), attributes, longest }
}
