//! `crm explain`: describes a field of the YAML, a statement, an option or a message. The texts are
//! those of the schema, the grammar and the reference pages.

use crate::fail::Fail;
use crate::shell::Shell;
use crm_core::check::nearest;

/// What the rows of each page's tables describe.
const PAGES: [(&str, &str); 3] = [
    ("message", include_str!("../../../docs/reference/messages.md")),
    ("property", include_str!("../../../docs/reference/properties.md")),
    ("attribute", include_str!("../../../docs/reference/attributes.md")),
];

/// Replaces each link of a text from the manual by its words.
pub(super) fn without_links(text: &str) -> String {
    let plain = || {
        let (front, rest) = text.split_once("](")?;
        let ((before, words), (_, after)) = (front.rsplit_once('[')?, rest.split_once(')')?);
        Some(format!("{before}{words}{}", without_links(after)))
    };
    plain().unwrap_or_else(|| text.to_owned())
}

/// Returns the name, the kind and the description of everything that can be explained.
fn entries() -> Vec<(String, &'static str, String)> {
    let fields = crm_core::yaml::fields().into_iter();
    let mut out: Vec<_> = fields.map(|(path, about)| (path, "field of the YAML", about)).collect();
    for (kind, page) in PAGES {
        for table in page.split("\n\n").filter(|paragraph| paragraph.starts_with('|')) {
            let mut rows =
                table.lines().map(|row| row.trim_matches('|').split(" |").map(str::trim));
            let heads: Vec<&str> = rows.next().into_iter().flatten().skip(1).collect();
            for mut cells in rows.skip(1) {
                let names = cells.next().unwrap_or_default().split(", ");
                let lines = heads.iter().zip(cells).filter(|(_, cell)| !cell.is_empty());
                let about: String = lines
                    .map(|(head, cell)| format!("{head}: {}\n", without_links(cell)))
                    .collect();
                out.extend(names.map(|name| (name.replace('`', ""), kind, about.clone())));
            }
        }
    }
    let statements = crm_core::text::grammar::names();
    out.extend(
        statements
            .filter_map(|name| Some((name.to_owned(), "statement", crate::verbs::explain(name)?))),
    );
    out
}

pub(crate) fn run(shell: &mut Shell<'_>, word: &str) -> Result<(), Fail> {
    let all = entries();
    let last = word.rsplit('.').next().unwrap_or(word);
    let fits = |name: &str, kind: &str| {
        name.eq_ignore_ascii_case(word)
            || name.ends_with(&format!(".{word}"))
            || (name == last && matches!(kind, "property" | "attribute"))
    };
    let mut text = String::new();
    for (name, kind, about) in all.iter().filter(|(name, kind, _)| fits(name, kind)) {
        text += &format!("{name} ({kind})\n  {}\n", about.trim_end().replace('\n', "\n  "));
        let inner = all.iter().filter_map(|(path, _, about)| {
            Some((path.strip_prefix(name)?.strip_prefix('.')?, about))
        });
        text.extend(
            inner
                .filter(|(field, _)| !field.contains('.'))
                .map(|(field, about)| format!("    {field}: {about}\n")),
        );
    }
    if text.is_empty() {
        let near = nearest(last, all.iter().filter_map(|(name, ..)| name.rsplit('.').next()));
        let remedy = near.map_or_else(
            || "`crm ra info AGENT` explains the parameters of an agent".to_owned(),
            |near| format!("did you mean `{near}`?"),
        );
        return Err(Fail::with_remedy(
            format!("`{word}` is no field, statement, property, attribute or message code"),
            remedy,
        ));
    }
    shell.ui.data(&text);
    Ok(())
}
