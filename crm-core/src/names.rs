//! The rule for names that become parts of paths.

/// Checks the name of a channel, a token, a pool or a snapshot.
///
/// # Errors
/// Says what a name is made of.
pub fn plain_name(name: &str) -> Result<(), String> {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    let begins = name.starts_with(|c: char| c.is_ascii_alphanumeric());
    if begins && name.len() <= 63 && name.chars().all(plain) {
        return Ok(());
    }
    Err(format!("{name:?} is not a name: use 1 to 63 letters, digits, `-`, `_` and `.`"))
}
