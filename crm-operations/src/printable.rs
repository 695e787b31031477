//! Makes text safe to print. Agents and other users write parts of it, and a control character
//! could change a terminal, or fake a line of the output.

use std::borrow::Cow;

/// Returns the text with its control characters escaped, except line feeds and tabs.
#[must_use]
pub fn text(text: &str) -> Cow<'_, str> {
    escaped(text, |c| c.is_control() && !matches!(c, '\n' | '\t'))
}

/// Returns the text as one line: line feeds are escaped, too.
#[must_use]
pub fn line(text: &str) -> Cow<'_, str> {
    escaped(text, |c| c.is_control() && c != '\t')
}

/// The escapes are those of JSON and YAML, so a document in these formats keeps its meaning.
fn escaped(text: &str, harmful: fn(char) -> bool) -> Cow<'_, str> {
    if !text.contains(harmful) {
        return Cow::Borrowed(text);
    }
    let mut out = String::new();
    for c in text.chars() {
        match c {
            _ if !harmful(c) => out.push(c),
            '\n' => out.push_str("\\n"),
            _ => out.push_str(&format!("\\u{:04x}", u32::from(c))),
        }
    }
    Cow::Owned(out)
}

#[cfg(test)]
mod tests {
    use super::{line, text};

    #[test]
    fn only_tabs_and_line_feeds_pass() {
        let hostile = "ä\t\x1b[2J\r\u{9b}\x7f\nb";
        assert_eq!(text(hostile), "ä\t\\u001b[2J\\u000d\\u009b\\u007f\nb");
        assert_eq!(line(hostile), "ä\t\\u001b[2J\\u000d\\u009b\\u007f\\nb");
    }
}
