//! Tests the old rules of 2.1.5 that our engine can follow. On a generated cluster, each one must
//! lead to another decision than the rule that replaced it.
#![expect(clippy::unwrap_used, reason = "tests fail by panicking")]

use crm_fuzz::engine::{Levels, ours, ours_with};
use crm_fuzz::generate::{Mask, cluster};
use crm_fuzz::known;
use crm_fuzz::summary::Decision;
use crm_fuzz::tree::Xml;
use crm_policy::plan::RuleSet;

/// Small clusters on which 2.1.5 decided as our engine does with only this old rule.
const SEEN: [(&str, u64); 12] = [
    ("wishes-of-few", 1440),
    ("never-gives-way", 2420),
    ("shuffles", 843),
    ("one-go", 864),
    ("groups-speak-late", 1678),
    ("groups-stick", 2076),
    ("never-fades", 411),
    ("new-members-start", 196),
    ("hides-untouched", 2785),
    ("other-roles", 4205),
    ("probes-stop", 688),
    ("unheard", 5573),
];

/// Returns our decisions with the old rule and without any.
fn old_and_new(name: &str, document: &Xml) -> (Decision, Decision) {
    let rules = known::rules(name).unwrap();
    assert_ne!(rules, RuleSet::OURS, "{name}");
    let (new, _) = ours(document).unwrap();
    let (old, _) = ours_with(document, rules).unwrap();
    (old, new)
}

#[test]
fn each_old_rule_decides_otherwise_than_the_one_that_took_its_place() {
    for (name, seed) in SEEN {
        let document = cluster(seed, &Mask::default());
        let (old, new) = old_and_new(name, &document);
        assert_ne!(Levels::of(&old, &new), Levels::default(), "{name} on cluster {seed}");
    }
}

#[test]
fn what_the_promoted_instance_follows_was_asked_twice() {
    // The resource that the promoted instance follows is on delta, where no instance may run. It
    // prefers gamma to alpha. `crm_simulate` promotes on gamma.
    let document = Xml::parse(include_str!("data/asked-twice.xml")).unwrap();
    let (old, new) = old_and_new("asked-twice", &document);
    assert_eq!(old.actions, ["Promote r Unpromoted gamma -> Promoted gamma"]);
    assert_eq!(new.actions, ["Promote r Unpromoted alpha -> Promoted alpha"]);
}

#[test]
fn a_container_that_starts_had_no_host_to_ask_for_a_promotion_score() {
    let only = ["bundles", "notified"].map(str::to_owned).into();
    let (old, new) = old_and_new("old-host", &cluster(50, &Mask { only, ..Mask::default() }));
    let promotes = |d: &Decision| d.actions.iter().any(|a| a.starts_with("Promote s0"));
    assert_eq!((promotes(&old), promotes(&new)), (false, true));
}

#[test]
fn every_old_rule_has_a_name() {
    let named = known::names().filter_map(|name| known::rules(name).ok());
    let all = named.fold(RuleSet::PACEMAKER, RuleSet::and);
    assert_eq!(all, RuleSet::PACEMAKER_2_1_5);
}
