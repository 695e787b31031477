//! Reads the output of pcs into a tree, by its indentation.
//!
//! A line of the form `LABEL: TEXT` has the label as its key. Other lines have an empty key.

use crate::input::{self, Builder, Item};
use crate::{Error, Source};

/// Returns whether a line starts one of the main sections.
pub(crate) fn is_heading(line: &str) -> bool {
    let Some((label, rest)) = line.trim().split_once(':') else { return false };
    match label {
        "Cluster Name" | "Cluster Properties" | "UID/GID" => true,
        "Corosync Nodes"
        | "Pacemaker Nodes"
        | "Resources"
        | "Stonith Devices"
        | "Fencing Levels"
        | "Alerts"
        | "Resources Defaults"
        | "Operations Defaults"
        | "Node Attributes"
        | "Node Utilization"
        | "Tags"
        | "Quorum" => rest.is_empty(),
        _ => super::constraints::relation(label).is_some(),
    }
}

pub(crate) fn read(source: &Source<'_>) -> Result<Vec<Item>, Error> {
    let mut tree = Builder::default();
    let mut indents = Vec::new();
    for (indent, mut item) in unwrapped(source) {
        // Pasted text often loses the single space before the entries of a section.
        let indent = if is_heading(&item.value) { 0 } else { indent + 1 };
        if let Some((key, value)) = label(&item.value) {
            (item.key, item.value) = (key.to_owned(), value.to_owned());
        }
        if item.key == "Resource" && item.value.contains('(') && !item.value.contains(')') {
            let expected = "`Resource: NAME (class=CLASS type=TYPE)`";
            return Err(source.error(item.line, "the bracket is not closed", expected));
        }
        while indents.pop_if(|open| *open >= indent).is_some() {
            tree.leave();
        }
        if indents.is_empty() && item.key.is_empty() {
            item.skip("this is outside the sections that pcs prints");
            tree.done.push(item);
            continue;
        }
        tree.enter(item, source)?;
        indents.push(indent);
    }
    while tree.leave() {}
    Ok(tree.done)
}

fn label(text: &str) -> Option<(&str, &str)> {
    let (key, value) = text.split_once(": ").or_else(|| Some((text.strip_suffix(':')?, "")))?;
    let key = key.trim_end_matches(" (expired)").trim_end_matches(" (not yet in effect)");
    let plain = !key.contains(['=', '\'', ':']) && key.contains('(') == key.contains(')');
    plain.then(|| (key, value.trim()))
}

/// Returns the lines with their indentation. On a terminal, pcs continues a long line four columns
/// further in. Such lines are joined.
fn unwrapped(source: &Source<'_>) -> Vec<(usize, Item)> {
    let mut lines: Vec<(usize, Item)> = Vec::new();
    for (number, line) in input::lines(source) {
        let blanks = line.chars().take_while(|c| c.is_whitespace());
        let indent = blanks.map(|c| if c == '\t' { 8 } else { 1 }).sum();
        let text = line.trim();
        if let Some((outer, last)) = lines.last_mut()
            && indent == *outer + 4
            && indent + last.value.len() + text.find(' ').unwrap_or(text.len()) > 60
            && label(text).is_none()
        {
            if !last.value.ends_with('-') {
                last.value.push(' ');
            }
            last.value.push_str(text);
            last.end = number;
        } else {
            lines.push((indent, Item::new(number, "", text)));
        }
    }
    lines
}
