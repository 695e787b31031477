//! Tests of rules, references, templates and tags.

use super::cib;
use crate::catalog::ListedAgents;
use crate::check::validate;
use crate::diagnostic::Spans;
use crate::merge::{Choices, merge};
use crate::text::show;
use crate::xml::{Facts, parse_time_ms};

const SHARED: &str = "clone c g\ngroup g a\n\
    primitive a @t params 1: x=low y=own params 2: x=high\n\
    primitive b Dummy params @a-instance_attributes-y:z meta $id-ref=t operations $id-ref=t\n\
    rsc_template t systemd:web params x=t password=secret meta priority=3 op stop timeout=9\n";

#[test]
fn values_come_from_the_best_set_then_from_the_template_whatever_the_order_of_objects() {
    let linked = cib(SHARED);
    let evaluated = linked.evaluated(Facts::default());
    for cib in [&linked, &evaluated] {
        let [a, b] = ["a", "b"].map(|id| cib.primitive(id).unwrap());
        assert_eq!(
            ["x", "y", "password"].map(|name| a.params.get(name).unwrap()),
            ["high", "own", "secret"]
        );
        assert_eq!(
            (a.agent.kind.as_str(), b.params.get("z"), b.meta.get("priority")),
            ("web", Some("own"), Some("3"))
        );
    }
    assert_eq!(evaluated.primitive("b").unwrap().ops[0].timeout_ms(), Some(9000));
    assert!(!evaluated.needs_evaluation());
}

#[test]
fn a_new_value_wins_and_does_not_reach_those_that_share_a_set() {
    let cib = cib(&format!(
        "{SHARED}primitive d Dummy meta $id=m priority=1\nprimitive e Dummy meta $id-ref=m\nset b.priority 7\nset d.target-role Stopped"
    ));
    let meta = |id: &str, name: &str| cib.primitive(id).unwrap().meta.get(name);
    assert_eq!([meta("a", "priority"), meta("b", "priority")], [Some("3"), Some("7")]);
    assert_eq!([meta("d", "target-role"), meta("e", "target-role")], [Some("Stopped"), None]);
}

#[test]
fn passwords_are_hidden_wherever_they_stand() {
    let more = "alert x /x attributes password=secret\nprimitive r Dummy params rule a eq 1 passwd=secret\n\
        primitive s Dummy params $p:password=secret $q:other=secret\nprimitive u Dummy params @p:login @q:password";
    let mut cib = cib(&format!("{SHARED}{more}"));
    crate::secret::plain_values(&mut cib).for_each(String::clear);
    assert!(!serde_json::to_string(&cib).unwrap().contains("secret"));
}

#[test]
fn a_rule_on_the_time_uses_the_local_clock_and_says_when_to_look_again() {
    let cib = cib(
        "rsc_defaults day: rule date spec hours=9-16 and date lt \"2027-01-04 09:30:20\" priority=1",
    );
    let at = |utc_offset_s| Facts {
        status: None,
        coordinator: None,
        now_ms: parse_time_ms("2027-01-04 08:30:05Z").unwrap(),
        utc_offset_s,
    };
    assert_eq!(
        [0, 3600, 7200].map(|offset| cib.evaluated(at(offset)).rsc_defaults.is_empty()),
        [true, false, true]
    );
    assert_eq!(
        [0, 3600].map(|offset| cib.next_change_ms(at(offset))),
        [Some(55_001), Some(15_001)]
    );
}

#[test]
fn what_could_not_be_carried_out_is_refused() {
    for (text, words) in [
        ("primitive b @none", "there is no template `none`"),
        ("primitive b Dummy params @none", "there is no nvpair `none`"),
        ("location l a rule $id=r x eq 1 and ( $id-ref=r )", "refers to itself"),
        ("location l a rule date lt 2027-13-01", "`end=2027-13-01` is not valid"),
        ("property p: rule date spec hours=1 stonith-enabled=false", "cannot depend on a rule"),
        ("primitive f stonith:fence_x params rule #uname eq n ip=1", "cannot depend on a rule"),
        ("tag t a none", "there is no resource `none`"),
        ("rsc_ticket r t: none", "there is no resource `none`"),
        ("acl_target joe none", "there is no role `none`"),
        ("primitive b Dummy\ntag t b\norder o a t\norder p b a", "order loop"),
    ] {
        let found = validate(
            &cib(&format!("node n\nprimitive a Dummy\n{text}")),
            &Spans::new(),
            &ListedAgents::default(),
        );
        assert!(
            found.iter().any(|d| d.is_error() && d.message.contains(words)),
            "{text}: {found:?}"
        );
    }
}

#[test]
fn rename_and_delete_reach_tags_tickets_and_comments() {
    let text = "# mine\nprimitive a Dummy\ntag t a\nrsc_ticket r x: t\nlocation l { a } 1: n\nrename a b\n";
    assert_eq!(
        show(&cib(text)),
        "# mine\nprimitive b Dummy\ntag t b\nlocation l { b } 1: n\nrsc_ticket r x: t\n"
    );
    assert_eq!(cib(&format!("{text}delete --cascade b")), cib(""));
}

#[test]
fn a_change_of_a_template_merges_with_one_of_its_primitive() {
    let (ours, theirs) = (
        "set t.priority 4\nproperty a=1\n",
        "set a.y new\nproperty b=1\n# why\nproperty own: c=1\n",
    );
    let with = |more: &str| cib(&format!("{SHARED}{more}"));
    let merged = merge(Some(&with("")), &with(ours), &with(theirs), &Choices::default());
    assert_eq!(merged, Ok(with(&[ours, theirs].concat())));
}

#[test]
fn an_old_member_gets_the_same_values_or_nothing() {
    let spelled = cib("# note\nprimitive a Dummy params x=1 params x=2 operations $id=o op stop");
    assert_eq!(spelled.for_level_3(), Ok(cib("primitive a Dummy params x=2 op stop")));
    for text in [SHARED, "alert a /a", "location l a rule defined x", "rsc_ticket r t: a"] {
        assert!(cib(text).for_level_3().is_err(), "{text}");
    }
}

#[test]
fn an_address_has_to_follow_the_promotion_that_it_waits_for() {
    let warned = |more: &str| {
        let text = format!(
            "primitive d Dummy\nms m d\nprimitive ip IPaddr2\nprimitive x Dummy\norder o m:promote ip:start\n{more}"
        );
        crate::lint::lint(&cib(&text)).iter().any(|finding| finding.code == "LINT020")
    };
    assert!(warned("") && warned("colocation c inf: ip m"));
    assert!(
        !warned("colocation c inf: ip m:Promoted")
            && !warned("group g x ip\ncolocation c inf: x m:Master")
    );
}
