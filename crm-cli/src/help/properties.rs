//! The cluster's properties: their defaults and possible values, for `get_property` and for TAB.

use crate::fail::Fail;
use crate::shell::Shell;
use crm_core::check::nearest;
use crm_core::cib::{Cib, parse_bool};

/// Name, default (empty: none) and possible values (empty: any) of each property that has an
/// effect. `docs/reference/properties.md` explains them.
const PROPERTIES: &[(&str, &str, &str)] = &[
    ("acl-admin-groups", "", ""),
    ("acl-operator-groups", "", ""),
    ("acl-read-only-groups", "", ""),
    ("allow_downscale", "false", BOOLEAN),
    ("auto_tie_breaker", "false", BOOLEAN),
    ("auto_tie_breaker_node", "lowest", "lowest highest"),
    ("batch-limit", "64", ""),
    ("concurrent-fencing", "true", BOOLEAN),
    ("dc-deadtime", "20s", ""),
    ("enable-startup-probes", "true", BOOLEAN),
    ("encrypt-volumes", "true", BOOLEAN),
    ("expected_votes", "", ""),
    ("expected_votes_tracking", "false", BOOLEAN),
    ("last_man_standing", "false", BOOLEAN),
    ("last_man_standing_window", "10s", ""),
    ("maintenance-mode", "false", BOOLEAN),
    ("migration-limit", "", ""),
    ("no-quorum-policy", "stop", "stop freeze ignore suicide demote fence"),
    ("node-action-limit", "8", ""),
    ("node-health-base", "0", ""),
    ("node-health-green", "0", ""),
    ("node-health-red", "-INFINITY", ""),
    ("node-health-strategy", "none", "none migrate-on-red only-green progressive custom"),
    ("node-health-yellow", "0", ""),
    ("node-pending-timeout", "60s", ""),
    ("placement-strategy", "default", "default utilization minimal balanced"),
    ("pool-overcommit", "10", ""),
    ("priority-fencing-delay", "0", ""),
    ("rebuild-after", "0", ""),
    ("resync-rate", "", ""),
    ("max-lag", "16MiB", ""),
    ("skip-flushes", "false", BOOLEAN),
    ("start-failure-is-fatal", "true", BOOLEAN),
    ("startup-fencing", "true", BOOLEAN),
    ("stonith-action", "reboot", "reboot off"),
    ("stonith-enabled", "true", BOOLEAN),
    ("stonith-timeout", "60s", ""),
    ("stonith-watchdog-timeout", "0", ""),
    ("stop-all-resources", "false", BOOLEAN),
    ("stop-orphan-resources", "true", BOOLEAN),
    ("symmetric-cluster", "true", BOOLEAN),
    ("two_node", "false", BOOLEAN),
    ("verify-volumes", "never", "never daily weekly monthly"),
    ("volume-links", "1", ""),
    ("wait_for_all", "false", BOOLEAN),
];

const BOOLEAN: &str = "true false";

/// Returns the names of all properties.
pub(crate) fn names() -> Vec<String> {
    PROPERTIES.iter().map(|(name, ..)| (*name).to_owned()).collect()
}

/// Returns the meaning of a property in one line. The manual is the only place that has the text.
pub(crate) fn about(name: &str) -> Option<String> {
    let page = include_str!("../../../docs/reference/properties.md");
    let mut rows = page.lines().filter_map(|line| line.strip_prefix("| ")?.split_once(" | "));
    let (_, cells) =
        rows.find(|(names, _)| names.split(", ").any(|n| n.trim_matches('`') == name))?;
    let cell = cells.trim_end_matches(" |").rsplit(" | ").next()?;
    Some(super::explain::without_links(cell).replace('`', ""))
}

/// Returns each property with its possible values.
pub(crate) fn values() -> impl Iterator<Item = (&'static str, Vec<&'static str>)> {
    PROPERTIES.iter().map(|(name, _, values)| (*name, values.split_whitespace().collect()))
}

/// Returns the newer or older name of a property that has two.
fn other_name(name: &str) -> Option<String> {
    let pairs = [("stonith-", "fencing-"), ("stop-orphan-", "stop-removed-")];
    let renamed = |from: &str, to: &str| Some(format!("{to}{}", name.strip_prefix(from)?));
    pairs.into_iter().find_map(|(old, new)| renamed(old, new).or_else(|| renamed(new, old)))
}

/// Returns the value of a property, or its default.
fn value<'a>(cib: &'a Cib, name: &str) -> Option<&'a str> {
    let other = other_name(name);
    let both = || std::iter::once(name).chain(other.as_deref());
    let default = |name: &str| PROPERTIES.iter().find(|(known, ..)| *known == name);
    let default = both().find_map(default).map(|(_, default, _)| *default);
    both()
        .find_map(|name| cib.properties.get(name))
        .or_else(|| default.filter(|value| !value.is_empty()))
}

/// `get_property [-t] [NAME..]`: prints values or defaults. With `-t` they are `true` or `false`,
/// for scripts; without a name, the names are listed.
pub(crate) fn get(shell: &mut Shell<'_>, cib: &Cib, words: &[&str]) -> Result<(), Fail> {
    let is_option = |word: &&str| matches!(*word, "-t" | "--true");
    let boolean = words.iter().any(is_option);
    let wanted: Vec<&str> = words.iter().copied().filter(|word| !is_option(word)).collect();
    if wanted.is_empty() {
        shell.ui.data(&names().join("\n"));
    }
    for name in wanted {
        let value = value(cib, name);
        match value {
            _ if boolean => {
                let yes = value.and_then(parse_bool).unwrap_or(false);
                shell.ui.data(if yes { "true" } else { "false" });
            }
            Some(value) => shell.ui.data(value),
            None => {
                let near = nearest(name, PROPERTIES.iter().map(|(known, ..)| *known));
                let remedy = match near {
                    Some(near) if near != name => format!("did you mean `{near}`?"),
                    _ => "`get_property` lists the names".to_owned(),
                };
                return Err(Fail::with_remedy(format!("`{name}` is not set"), remedy));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::test_bed::Bed;

    #[test]
    fn a_property_has_its_value_or_its_default() {
        let mut bed = Bed::seeded();
        let mut get = |words: &str| {
            let line = format!("configure get_property {words}");
            bed.crm(&line.split_whitespace().collect::<Vec<_>>())
        };
        assert_eq!(get("no-quorum-policy").1, "ignore\n");
        assert_eq!(get("stonith-enabled fencing-enabled").1, "false\nfalse\n");
        assert_eq!(get("symmetric-cluster").1, "true\n");
        assert_eq!(get("-t maintenance-mode expected_votes").1, "false\nfalse\n");
        assert!(get("").1.contains("dc-deadtime\n"));
        let (code, _, said) = get("symetric-cluster");
        assert!(code == 1 && said.contains("did you mean `symmetric-cluster`?"), "{said}");
    }

    #[test]
    fn the_manual_explains_every_property() {
        for name in super::names() {
            assert!(super::about(&name).is_some(), "{name} is not in properties.md");
        }
    }
}
