//! Finds the known name nearest to a mistyped word, by edit distance with transpositions. For
//! commands, their risk counts too.

/// Returns the number of edits (insert, delete, replace, swap neighbours) from `a` to `b`, ignoring
/// case.
fn distance(a: &str, b: &str) -> usize {
    let lower = |text: &str| text.chars().flat_map(char::to_lowercase).collect::<String>();
    strsim::osa_distance(&lower(a), &lower(b))
}

/// Returns the known name nearest to `word`, if it is near enough to be what was meant.
pub fn nearest<'a, I>(word: &str, known: I) -> Option<&'a str>
where
    I: IntoIterator<Item = &'a str>,
{
    let limit = match word.chars().count() {
        0..=2 => 1,
        3..=5 => 2,
        _ => 3,
    };
    let length = |text: &str| text.chars().flat_map(char::to_lowercase).count();
    let own = length(word);
    known
        .into_iter()
        // Each character more or less is an edit. So a very long word is compared with nothing.
        .filter(|name| length(name).abs_diff(own) <= limit)
        .map(|name| (distance(word, name), name))
        .filter(|(far, name)| *far <= limit && *far < name.chars().count())
        .min()
        .map(|(_, name)| name)
}

/// The risk of a command for the services of a cluster, in increasing order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Risk {
    /// Only shows something.
    Reads,
    /// Does not affect running services.
    Keeps,
    /// Can start, move or stop services.
    Stops,
    /// Deletes something that the opposite command does not bring back.
    Destroys,
}

/// Returns the command to suggest for the unknown `word`. Several commands can be near enough to be
/// meant; only the least risky ones of them are suggested.
pub fn safest<'a>(word: &str, known: &[(&'a str, Risk)]) -> Option<&'a str> {
    let near = known.iter().filter(|(name, _)| nearest(word, [*name]).is_some());
    let least = near.clone().map(|(_, risk)| risk).min()?;
    nearest(word, near.filter(|(_, risk)| risk == least).map(|(name, _)| *name))
}

#[cfg(test)]
mod tests {
    use super::{Risk, nearest, safest};

    #[test]
    fn of_the_commands_that_can_be_meant_the_least_risky_is_suggested() {
        let known = [("start", Risk::Stops), ("status", Risk::Reads), ("erase", Risk::Destroys)];
        assert_eq!(nearest("stat", known.map(|(name, _)| name)), Some("start"));
        assert_eq!(safest("stat", &known), Some("status"));
        assert_eq!(safest("strat", &known), Some("start"));
        assert_eq!(safest("earse", &known), Some("erase"));
        assert_eq!(safest("frobnicate", &known), None);
    }

    #[test]
    fn a_swap_is_one_edit_and_case_is_free() {
        assert_eq!(nearest("Filesystme", ["Filesystem", "nfsserver"]), Some("Filesystem"));
        assert_eq!(nearest("filesystem", ["Filesystem"]), Some("Filesystem"));
    }

    #[test]
    fn far_names_are_not_offered() {
        assert_eq!(nearest("apache", ["nfsserver", "Dummy"]), None);
        assert_eq!(nearest("a", ["b"]), None);
    }
}
