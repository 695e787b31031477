//! Splits text into words, with the quoting that pcs uses.

type Unquote = fn(&str, char) -> Option<(String, &str)>;

/// Splits at white space. Each of `separate` is a word of its own. A quote counts only at the
/// start of a word or after its first `=`, and only if it is closed.
pub(crate) fn split(text: &str, separate: &[char]) -> Vec<String> {
    split_with(text, separate, quoted)
}

/// Splits the pairs that pcs prints. It quotes only values with a blank or a `=`, so other quotes
/// are part of the value.
pub(crate) fn pairs(text: &str) -> Vec<String> {
    split_with(text, &[], printed)
}

/// Like [`quoted`], for a value from pcs. Before 0.11 it did not escape the quotes inside.
fn printed(text: &str, quote: char) -> Option<(String, &str)> {
    let ends_value = |rest: &str| {
        let next = rest.split_whitespace().next();
        next.is_none_or(|word| rest.starts_with(' ') && word.contains('=') || word.starts_with('='))
    };
    let mut ends = text.match_indices(quote).filter_map(|(at, _)| text.split_at_checked(at));
    let unescaped = || {
        let (inside, rest) = ends.find(|(_, rest)| rest.get(1..).is_some_and(ends_value))?;
        Some((inside.to_owned(), rest.get(1..)?))
    };
    let found = quoted(text, quote).filter(|(_, rest)| ends_value(rest));
    let found = found.or_else(unescaped).or_else(|| quoted(text, quote));
    found.filter(|(inside, _)| inside.is_empty() || inside.contains([' ', '=']))
}

fn split_with(text: &str, separate: &[char], quoted: Unquote) -> Vec<String> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut chars = text.chars();
    let (mut may_quote, mut has_name) = (true, false);
    while let Some(c) = chars.next() {
        if c.is_whitespace() || separate.contains(&c) {
            words.extend(word.take());
            words.extend(separate.contains(&c).then(|| c.to_string()));
            (may_quote, has_name) = (true, false);
            continue;
        }
        let word = word.get_or_insert_default();
        if may_quote
            && matches!(c, '"' | '\'')
            && let Some((inside, rest)) = quoted(chars.as_str(), c)
        {
            word.push_str(&inside);
            chars = rest.chars();
        } else {
            word.push(c);
        }
        may_quote = c == '=' && !has_name;
        has_name |= c == '=';
    }
    words.extend(word);
    words
}

/// Returns the text up to the closing quote, and the text after it.
pub(crate) fn quoted(text: &str, quote: char) -> Option<(String, &str)> {
    let escaped = |at: usize| quote == '"' && text.get(..at).is_some_and(|t| t.ends_with('\\'));
    let mut quotes = text.match_indices(quote).map(|(at, _)| at);
    let end = quotes.find(|at| !escaped(*at)).or_else(|| text.rfind(quote))?;
    let inside = text.get(..end)?;
    let inside = if quote == '"' { inside.replace("\\\"", "\"") } else { inside.to_owned() };
    Some((inside, text.get(end + 1..)?))
}

/// Returns the word that follows `keyword`.
pub(crate) fn after<'a>(text: &'a str, keyword: &str) -> Option<&'a str> {
    text.split_whitespace().skip_while(|word| *word != keyword).nth(1)
}
