//! Each kind of mistake is refused with its place, a caret and the nearest known name.

use super::super::Session;
use crate::catalog::{AgentInfo, ListedAgents};
use crate::check::validate;
use crate::cib::Cib;
use crate::diagnostic::{Diagnostic, Severity, Spans};
use crate::text::session::read;

fn catalog() -> ListedAgents {
    let agent = |name: &str, params: &[(&str, bool)]| {
        let params = params.iter().map(|(name, required)| ((*name).to_owned(), *required));
        (name.to_owned(), AgentInfo::new(params.collect()))
    };
    ListedAgents(
        [
            agent("ocf:heartbeat:Dummy", &[("state", false), ("fake", false)]),
            agent(
                "ocf:heartbeat:Filesystem",
                &[("device", true), ("directory", true), ("fstype", true)],
            ),
            agent("ocf:crm:volume", &[("volume", true)]),
            agent("ocf:pacemaker:Stateful", &[("state", false)]),
        ]
        .into(),
    )
}

/// Returns all problems of a text.
fn wrong(text: &str) -> Vec<Diagnostic> {
    let mut session = Session::new(Cib::default(), 1).with_catalog(Box::new(catalog()));
    match read("f.crm", text, &mut session) {
        Err(wrong) => wrong,
        Ok(()) => validate(session.cib(), session.spans(), &catalog()),
    }
}

/// The first finding, rendered.
fn first(text: &str) -> String {
    wrong(text).first().map(Diagnostic::render).unwrap_or_default()
}

/// Returns the codes and places of all findings.
fn found(text: &str) -> Vec<String> {
    wrong(text).iter().map(|d| format!("{} {}:{}", d.code, d.line, d.column)).collect()
}

#[test]
fn an_unknown_agent_is_shown_with_the_nearest_one() {
    assert_eq!(
        first("primitive fs Filesystme \\\n\tparams device=x\n"),
        "error[CRM0014]: there is no agent `ocf:heartbeat:Filesystme` (for `fs`)\n --> f.crm:1:14\n  |\n1 | primitive fs Filesystme \\\n  |              ^^^^^^^^^^\n  = help: did you mean `ocf:heartbeat:Filesystem`?\n"
    );
}

#[test]
fn an_unknown_and_a_missing_parameter_are_found() {
    assert_eq!(
        first("primitive fs Filesystem \\\n\tparams devcie=\"/dev/x\" directory=/a fstype=ext4\n"),
        "error[CRM0016]: `fs` lacks the parameter `device` of `ocf:heartbeat:Filesystem`\n --> f.crm:1:14\n  |\n1 | primitive fs Filesystem \\\n  |              ^^^^^^^^^^\n  = help: add `params device=...`\n"
    );
    assert_eq!(
        wrong("primitive fs Filesystem \\\n\tparams devcie=\"/dev/x\" directory=/a fstype=ext4\n")
            [1]
        .render(),
        "error[CRM0015]: `ocf:heartbeat:Filesystem` has no parameter `devcie`\n --> f.crm:2:9\n  |\n2 | \tparams devcie=\"/dev/x\" directory=/a fstype=ext4\n  | \t       ^^^^^^^^^^^^^^^\n  = help: did you mean `device`?\n"
    );
}

#[test]
fn unknown_nodes_resources_scores_roles_and_actions_are_found() {
    let base = "node alpha\nprimitive aa Dummy\nprimitive bb Dummy\n";
    let one = |line: &str| {
        let found = wrong(&format!("{base}{line}\n"));
        let d = found.first().unwrap_or_else(|| panic!("{line} is accepted"));
        format!("{} {}:{} {}", d.code, d.line, d.column, d.help.clone().unwrap_or_default())
    };
    assert_eq!(one("location l aa 100: alhpa"), "CRM0013 4:20 did you mean `alpha`?");
    assert_eq!(one("order o inf: aaa bb"), "CRM0012 4:14 did you mean `aa`?");
    assert_eq!(one("colocation c inf: aa bb:Mastr"), "CRM0007 4:25 did you mean `Master`?");
    assert_eq!(one("colocation c inf_: aa bb"), "CRM0006 4:14 did you mean `inf`?");
    assert_eq!(one("order o inf: aa:strat bb"), "CRM0008 4:17 did you mean `start`?");
    assert_eq!(one("order o madnatory: aa bb"), "CRM0008 4:9 did you mean `Mandatory`?");
    assert_eq!(one("group g aa bbb"), "CRM0011 4:12 did you mean `bb`?");
    assert_eq!(one("locaton l aa 100: alpha"), "CRM0002 4:1 did you mean `location`?");
    assert_eq!(one("location l aa role=Boss 100: alpha"), "CRM0007 4:20 ");
    assert_eq!(
        one("group g aa\ngroup h aa"),
        "CRM0022 5:9 a resource can be in one group or clone; `delete g` frees it"
    );
    assert_eq!(one("primitive aa Dummy"), "CRM0010 4:11 it was first defined at f.crm:2:11");
    assert_eq!(
        one("property a=\"b"),
        "CRM0001 4:12 close the quote, or write the character as `\\\"` inside double quotes"
    );
    assert_eq!(one("ms m aa notify=true"), "CRM0028 4:9 write `meta notify=true`");
    assert_eq!(
        one("primitive b Dummy op start timeot=9 interval=0"),
        "CRM0005 4:28 did you mean `timeout`?"
    );
    assert_eq!(one("location l aa rule 100: x ltee y"), "CRM0005 4:27 did you mean `lte`?");
}

#[test]
fn names_of_operations_and_devices_are_corrected() {
    let told = |text: &str| {
        let wrong = wrong(text);
        wrong.iter().map(|d| d.help.clone().unwrap_or_default()).collect::<Vec<_>>()
    };
    assert_eq!(told("primitive a Dummy op monitor timout=40\n"), ["did you mean `timeout`?"]);
    assert_eq!(told("primitive a Dummy op monitor OCF_CHECK_LEVEL=10 depth=1\n"), [""; 0]);
    let fence = told("primitive s stonith:external/ipmi\n");
    assert_eq!(
        fence,
        [
            "plug-ins of cluster-glue are not run: use `stonith:fence_ipmilan` from the package fence-agents"
        ]
    );
    // An agent keeps this.
    assert_eq!(told("property hana_ha1_site_srHook_S1=PRIM\n"), [""; 0]);
    assert_eq!(told("property stonith_enabled=true\n"), ["did you mean `stonith-enabled`?"]);
}

#[test]
fn an_agent_without_readable_metadata_takes_all_parameters() {
    let agents = ListedAgents([("ocf:own:db".to_owned(), AgentInfo::undescribed())].into());
    let mut session = Session::new(Cib::default(), 1).with_catalog(Box::new(agents.clone()));
    read("f.crm", "primitive db ocf:own:db params any=1\n", &mut session).unwrap();
    let told = validate(session.cib(), session.spans(), &agents);
    let codes: Vec<_> = told.iter().map(|d| (d.severity, d.code.as_str())).collect();
    assert_eq!(codes, [(Severity::Warning, "CRM0029")]);
}

#[test]
fn bad_values_are_found() {
    assert_eq!(found("primitive a Dummy op monitor interval=5parsecs\n"), ["CRM0017 1:30"]);
    assert_eq!(found("primitive a Dummy meta target-role=Stoped\n"), ["CRM0007 1:24"]);
    assert_eq!(found("primitive a Dummy meta target-rloe=Stopped\n"), ["CRM0018 1:24"]);
    assert_eq!(found("property stonith-enabeld=false\n"), ["CRM0019 1:10"]);
    assert_eq!(found("property shutdown-lock=true\n"), ["CRM0053 1:10"]);
    assert_eq!(found("property shutdown-lock=false dc-version=2.1\n"), [""; 0]);
    assert_eq!(found("property stonith-enabled=flase\n"), ["CRM0031 1:10"]);
    assert_eq!(found("property no-quorum-policy=ingore\n"), ["CRM0031 1:10"]);
    assert_eq!(found("property resync-rate=fast\n"), ["CRM0031 1:10"]);
    assert_eq!(found("property max-lag=2GiB\n"), ["CRM0031 1:10"]);
    assert_eq!(found("property volume-links=\"0 1\"\n"), ["CRM0031 1:10"]);
    assert_eq!(found("property verify-volumes=weakly resync-rate=100M\n"), ["CRM0031 1:10"]);
    assert_eq!(found("node 1: a\nnode 1: b\n"), ["CRM0010 2:9"]);
    assert_eq!(found("volume v size=5 replica=a:/x\n"), ["CRM0025 1:10"]);
    assert_eq!(found("volume v size=1MiB replica=a:/x\n"), ["CRM0013 1:20"]);
}

#[test]
fn loops_of_orders_and_colocations_are_found() {
    let base = "primitive a Dummy\nprimitive b Dummy\nprimitive c Dummy\nprimitive s ocf:pacemaker:Stateful\ngroup g a b\nms m s\n";
    let codes = |lines: &str| {
        wrong(&format!("{base}{lines}\n")).into_iter().map(|d| d.code).collect::<Vec<_>>()
    };
    assert_eq!(codes("order o1 inf: a c\norder o2 inf: c a"), ["CRM0020"]);
    assert_eq!(codes("order o1 inf: b c\norder o2 inf: c g"), ["CRM0020"]);
    assert_eq!(
        codes("order o1 inf: m:promote g:start\norder o2 inf: b:start m:start"),
        ["CRM0020"]
    );
    assert_eq!(codes("order o1 inf: m:promote g:start\norder o2 inf: m:start c:start"), [""; 0]);
    assert_eq!(codes("order o1 Optional: a c\norder o2 inf: c a"), [""; 0]);
    assert_eq!(codes("colocation c1 inf: g m:Master\ncolocation c2 inf: m:Master g"), ["CRM0021"]);
    assert_eq!(codes("colocation c1 inf: m:Master g"), [""; 0]);
    assert_eq!(codes("colocation c1 inf: c a\ncolocation c2 inf: a c"), ["CRM0021"]);
    assert_eq!(codes("colocation c1 inf: c a\ncolocation c2 -inf: a c"), [""; 0]);
    assert_eq!(codes("colocation c1 inf: c c"), ["CRM0021"]);
}

#[test]
fn a_bare_type_is_found_in_our_own_and_pacemakers_agents_too() {
    let mut session = Session::new(Cib::default(), 1).with_catalog(Box::new(catalog()));
    read(
        "t",
        "primitive a volume params volume=r0\nprimitive b Stateful\nprimitive c Dummy\n",
        &mut session,
    )
    .unwrap();
    let agents: Vec<String> =
        session.cib().primitives().iter().map(|p| p.agent.to_string()).collect();
    assert_eq!(agents, ["ocf:crm:volume", "ocf:pacemaker:Stateful", "ocf:heartbeat:Dummy"]);
}

#[test]
fn all_errors_of_a_text_are_reported_at_once() {
    assert_eq!(
        found("primtive a Dummy\nprimitive b Dummy x\norder o much: b b\nproperty a='\n"),
        ["CRM0002 1:1", "CRM0005 2:19", "CRM0008 3:9", "CRM0001 4:12"]
    );
}

#[test]
fn a_bundle_needs_podman_or_docker_and_free_ids() {
    let text = "primitive d Dummy\nbundle b podman image=i replicas=2 network control-port=3121 \\\n\tport-mapping id=p port=80 primitive d meta notify=true\n";
    assert!(found(text).is_empty());
    assert_eq!(found(&text.replace("podman", "rkt")), ["CRM0003 2:8"]);
    assert_eq!(found(&format!("{text}primitive b-0 Dummy\n")), ["CRM0010 4:11"]);
    assert_eq!(found("bundle b network control-port=1\n"), ["CRM0025 1:32"]);
    let apart = "primitive d Dummy\nbundle b docker image=i primitive d\n";
    assert_eq!(found(apart), ["CRM0025 2:36"], "there is no way to talk to what is inside");
}

#[test]
fn a_value_that_an_option_of_quorum_does_not_take_is_shown() {
    assert_eq!(
        first("property last_man_standing=perhaps\n"),
        "error[CRM0031]: `perhaps` is not a valid value for `last_man_standing`\n --> f.crm:1:10\n  |\n1 | property last_man_standing=perhaps\n  |          ^^^^^^^^^^^^^^^^^^^^^^^^^\n  = expected: `1` or `0`\n"
    );
    assert_eq!(found("property wait_for_all=1 auto_tie_breaker_node=\"alpha delta\"\n"), [""; 0]);
}

#[test]
fn a_repeated_part_is_not_taken_for_something_else() {
    for (text, column) in [
        ("bundle b docker image=a podman image=b", 25),
        ("bundle b docker image=a network control-port=1 network add-host=no", 48),
        ("primitive p Dummy operations $id-ref=a $id-ref=b", 40),
        ("user role:a role:b", 6),
    ] {
        assert_eq!(wrong(text).first().map(|d| d.column), Some(column), "{text}");
    }
}

#[test]
fn an_id_is_in_use_however_its_object_came() {
    let with_b = || super::cib("primitive b Dummy");
    let ways: [&dyn Fn(&mut Session); 4] = [
        &|session| *session = Session::new(with_b(), 1),
        &|session| session.committed(with_b(), 2),
        &|session| session.replace(with_b(), Spans::new()),
        &|session| read("t", "primitive a Dummy\nrename a b\n", session).unwrap(),
    ];
    for way in ways {
        let mut session = Session::for_file();
        way(&mut session);
        assert_eq!(read("t", "primitive b Dummy\n", &mut session).unwrap_err()[0].code, "CRM0010");
        read("t", "delete b\nprimitive b Dummy\n", &mut session).unwrap();
    }
}

#[test]
fn the_id_of_a_set_without_its_colon_is_recognised() {
    assert!(first("op_defaults op-options timeout=60\n").contains("`op-options:`"));
}

#[test]
fn the_unit_of_a_duration_may_be_spelled_out_in_any_case() {
    let texts = ["30S", "2mins", "3Hours", "4 seconds", "5msecs", "1.5m", "2months"];
    let wanted = [30_000, 120_000, 10_800_000, 4_000, 5].map(Some).into_iter().chain([None; 2]);
    assert!(texts.into_iter().map(crate::cib::parse_duration_ms).eq(wanted));
}

/// Returns the codes of the errors.
fn refused(text: &str) -> Vec<String> {
    wrong(text).into_iter().filter(Diagnostic::is_error).map(|d| d.code).collect()
}

#[test]
fn what_no_agent_could_be_given_is_refused() {
    let (fits, long) = ("x".repeat(120_000), "x".repeat(131_072));
    let several = |names: &str| names.chars().map(|c| format!(" {c}={fits}")).collect::<String>();
    for text in [
        format!("primitive a Dummy params fake={long}"),
        format!("primitive a Dummy params rule #uname eq n fake={long}"),
        format!("primitive a Dummy op stop timeout=5s op_params more={long}"),
        format!("primitive a Dummy\ngroup g a meta note={long}"),
        format!("rsc_defaults note={long}"),
        format!("bundle b podman image=i options={long}"),
        format!("primitive {long} Dummy"),
        format!("primitive a Dummy meta{}\nclone c a meta{}", several("abcde"), several("fghij")),
        "primitive a Dummy params fake=$'a\\u{0}b'".to_owned(),
    ] {
        assert_eq!(refused(&text), ["CRM0033"], "{}", text.replace("xx", ""));
    }
    assert!(
        refused(&format!("primitive a Dummy params fake={fits} meta{}", several("ab"))).is_empty()
    );
    assert!(refused(&format!("node n attributes note={long}")).is_empty());
}

#[test]
fn wrong_patterns_and_too_many_instances_are_refused() {
    let base = "node n\nprimitive a Dummy\n";
    for line in [
        "location l /(/ -inf: n",
        "location l /!(/ rule -inf: #uname eq n",
        "location l /(a{1000}){1000}/ -inf: n",
        "clone c a meta clone_max=100000000",
        "clone c a meta clone_max=100000000000",
        "bundle b podman image=i replicas=1001",
        "bundle b podman image=i promoted-max=1001",
    ] {
        assert_eq!(refused(&format!("{base}{line}")), ["CRM0031"], "{line}");
    }
    let good = "location l /!^a(.*)/ -inf: n\nbundle b podman image=i replicas=1000";
    assert!(refused(&format!("{base}{good}")).is_empty());
}

#[test]
fn a_stored_configuration_beyond_the_bounds_can_be_changed() {
    let stored = |bytes: usize, more: &str| {
        let long = "x".repeat(bytes);
        super::cib(&format!(
            "node n\nprimitive a Dummy params fake={long}\nlocation l /(/ -inf: n\n\
             clone c a meta clone_max=5000\n{more}"
        ))
    };
    let (before, after) = (stored(150_000, ""), stored(140_000, "primitive b Dummy"));
    let found = crate::check::findings(&before, &after, &Spans::new(), &catalog());
    assert_eq!(found.errors, []);
}
