//! Known and intended differences, by name. Each is explained in docs/reference/compat.md.
//!
//! Most are rules that Pacemaker has changed since 2.1.5. This is verified for each difference:
//! with the old rule, our engine must decide exactly as `crm_simulate` 2.1.5 does. Otherwise the
//! difference has another cause and counts.

use crate::engine::{Levels, ours_with};
use crate::summary::Decision;
use crate::tree::Xml;
use crm_policy::plan::{Rule, RuleSet};
use std::collections::{BTreeMap, BTreeSet};

/// How our engine follows an old rule.
#[derive(Clone, Copy)]
enum How {
    /// The planner follows it on request.
    Rule(Rule),
    /// The rule has the same effect as a change of the document.
    Edit(fn(&Xml) -> Xml),
}

/// The old rules, with their names in docs/reference/compat.md.
const OLD_RULES: &[(&str, How)] = &[
    ("wishes-of-few", How::Rule(Rule::WishesOfFew)),
    ("never-gives-way", How::Rule(Rule::NeverGivesWay)),
    ("shuffles", How::Rule(Rule::Shuffles)),
    ("one-go", How::Rule(Rule::OneGo)),
    ("groups-speak-late", How::Rule(Rule::GroupsSpeakLate)),
    ("groups-stick", How::Rule(Rule::GroupsStick)),
    ("never-fades", How::Rule(Rule::NeverFades)),
    ("new-members-start", How::Rule(Rule::NewMembersStart)),
    ("other-roles", How::Rule(Rule::OtherRoles)),
    ("hides-untouched", How::Rule(Rule::HidesUntouched)),
    ("idle-first", How::Rule(Rule::IdleFirst)),
    ("asked-twice", How::Rule(Rule::AskedTwice)),
    ("unheard", How::Rule(Rule::Unheard)),
    ("probes-stop", How::Rule(Rule::ProbesStop)),
    ("old-host", How::Rule(Rule::AsksOldHost)),
    ("all-tell", How::Rule(Rule::AllOperationsTell)),
    ("roles-in-rules", How::Edit(without_roles_in_rules)),
];

/// Removes location rules for a role other than the promoted one. 2.1.5 reads them but never
/// applies them.
fn without_roles_in_rules(document: &Xml) -> Xml {
    let ignored = |x: &Xml| {
        x.name == "rsc_location"
            && x.children
                .iter()
                .any(|c| c.name == "rule" && matches!(c.attr("role"), Some("Slave" | "Started")))
    };
    let mut out = document.clone();
    out.children.retain(|c| !ignored(c));
    out.children = out.children.iter().map(without_roles_in_rules).collect();
    out
}

/// Returns the names of all old rules.
pub fn names() -> impl Iterator<Item = &'static str> {
    OLD_RULES.iter().map(|(name, _)| *name)
}

/// Returns the rules for a comma-separated list of names.
///
/// # Errors
/// When a name is unknown, or the planner does not know its rule.
pub fn rules(list: &str) -> Result<RuleSet, String> {
    list.split(',').filter(|name| !name.is_empty()).try_fold(RuleSet::OURS, |all, name| {
        match OLD_RULES.iter().find(|(known, _)| *known == name) {
            Some((_, How::Rule(rule))) => Ok(all.with(*rule)),
            Some((_, How::Edit(_))) => Err(format!("`{name}` is an edit of the document")),
            None => Err(format!("no rule is called `{name}`")),
        }
    })
}

/// Maximum number of old rules that explain one difference together.
const AT_ONCE: u32 = 4;

/// How thoroughly to search for the old rules that explain a difference.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Search {
    /// Tries all pairs, and larger sets only where the second rule of a pair changes the decision.
    Quick,
    /// Tries all sets up to the maximum size.
    Whole,
}

/// Returns the names of the old rules that explain the difference, if there are such rules. The set
/// is as small as possible.
#[must_use]
pub fn name(document: &Xml, theirs: &Decision, search: Search) -> Option<String> {
    let all = || (0..OLD_RULES.len()).map(|i| 1_u32 << i);
    let chosen = |set: u32| OLD_RULES.iter().enumerate().filter(move |(i, _)| set & (1 << i) != 0);
    let decide = |set: u32| {
        let (mut old, mut edited) = (RuleSet::OURS, document.clone());
        for (_, (_, how)) in chosen(set) {
            match how {
                How::Rule(rule) => old = old.with(*rule),
                How::Edit(edit) => edited = edit(&edited),
            }
        }
        ours_with(&edited, old).ok().map(|(decision, _)| decision)
    };
    let mut tried = BTreeSet::new();
    let mut last = BTreeMap::from([(0, decide(0)?)]);
    while !last.is_empty() {
        let mut next = BTreeMap::new();
        for (set, before) in &last {
            for more in all().map(|bit| set | bit).filter(|more| more != set) {
                if more.count_ones() > AT_ONCE || !tried.insert(more) {
                    continue;
                }
                let Some(after) = decide(more) else { continue };
                if !Levels::of(&after, theirs).decides_differently() {
                    let names: Vec<&str> = chosen(more).map(|(_, (name, _))| *name).collect();
                    return Some(names.join("+"));
                }
                let whole = search == Search::Whole || more.count_ones() != 2;
                if more.count_ones() < AT_ONCE && (whole || after != *before) {
                    next.insert(more, after);
                }
            }
        }
        last = next;
    }
    None
}

/// Returns what our engine prints when it follows all old rules.
///
/// # Errors
/// When the reader refuses the document.
pub fn all_old(document: &Xml) -> Result<String, String> {
    let mut edited = document.clone();
    for (_, how) in OLD_RULES {
        if let How::Edit(edit) = how {
            edited = edit(&edited);
        }
    }
    ours_with(&edited, RuleSet::PACEMAKER_2_1_5).map(|(_, text)| text)
}
