//! Tests of the work with files and versions: `plan`, `apply`, `drift`, `undo` and `revert`.

use crate::test_bed::{Bed, Scratch};
use crm_core::cib::Role;
use crm_core::store::Command;
use std::sync::Arc;

const TEXT: &str =
    "property stonith-enabled=false\nprimitive web Dummy\nlocation home web 9: alpha\n";

/// Runs a command line, checks its exit code, and returns all that it prints.
#[track_caller]
fn crm(bed: &mut Bed, code: u8, line: &str) -> String {
    let (got, out, err) = bed.crm(&line.split(' ').collect::<Vec<_>>());
    assert_eq!(got, code, "{line}: {out}{err}");
    out + &err
}

fn applied(name: &str) -> (Bed, Scratch) {
    let (mut bed, file) = (Bed::new(), Scratch::new(name, TEXT));
    crm(&mut bed, 0, &format!("apply {}", file.path()));
    (bed, file)
}

#[test]
fn the_exit_code_of_a_plan_says_what_it_leads_to() {
    let (mut bed, _) = applied("codes.crm");
    bed.runs("alpha", "web", Role::Started);
    for (more, code, words) in [
        ("# only a comment", 0, "Objects: none"),
        ("location away web rule -inf: #uname eq alpha", 2, "web: about 0.1 s, at most 40"),
        ("set web.target-role Stopped", 2, "web: it does not come back"),
        (
            "location away web rule -inf: not_defined pingd",
            3,
            "Cannot be placed:\n  web is stopped",
        ),
        ("location away none 1: alpha", 1, "there is no resource `none`"),
    ] {
        let file = Scratch::new("codes-more.crm", &format!("{TEXT}{more}"));
        let said = crm(&mut bed, code, &format!("plan {}", file.path()));
        assert!(said.contains(words), "{said}");
    }
}

#[test]
fn a_saved_plan_keeps_other_changes_and_refuses_one_of_the_same_object() {
    let (mut bed, file) = applied("saved.crm");
    let (more, plan) =
        (Scratch::new("saved.yaml", "cluster: {batch-limit: 3}"), Scratch::new("saved.plan", ""));
    crm(&mut bed, 2, &format!("plan {} {} --out {}", file.path(), more.path(), plan.path()));
    crm(&mut bed, 0, "configure property batch-limit=4");
    assert!(
        crm(&mut bed, 1, &format!("apply {}", plan.path())).contains("have changed batch-limit")
    );
    crm(&mut bed, 0, "undo");
    crm(&mut bed, 0, "configure primitive other Dummy");
    crm(&mut bed, 0, &format!("apply {}", plan.path()));
    crm(&mut bed, 0, &format!("apply --no-prune {}", file.path()));
    assert!(crm(&mut bed, 0, "configure show other type:property").contains("batch-limit=3"));
    assert!(
        crm(&mut bed, 0, &format!("apply --prune {}", file.path())).contains("- primitive other")
    );
}

#[test]
fn drift_and_revert_leave_alone_what_operators_and_agents_have_set() {
    let (mut bed, file) = applied("drift.crm");
    let version = bed.state.version;
    crm(&mut bed, 0, "configure node delta attributes standby=on db-data-status=LATEST");
    crm(&mut bed, 0, &format!("drift {}", file.path()));
    crm(&mut bed, 0, "configure set web.priority 5");
    assert!(crm(&mut bed, 2, "drift").contains("+ meta priority=5"));
    assert!(crm(&mut bed, 0, &format!("diff {version}..")).contains("priority=5"));
    crm(&mut bed, 0, &format!("revert {version}"));
    crm(&mut bed, 0, "drift");
    assert!(crm(&mut bed, 0, "configure show delta").contains("standby=on db-data-status=LATEST"));
}

#[test]
fn going_back_never_changes_a_volume() {
    let mut bed = Bed::seeded();
    Arc::make_mut(&mut bed.state.cib).volumes = volumes("volume r0 size=4MiB replica=alpha:/a");
    let (volumes, first) = (bed.state.cib.volumes.clone(), bed.state.revisions[0].version);
    assert!(crm(&mut bed, 0, &format!("revert {first} --force")).contains("volumes stay"));
    assert_eq!((&bed.state.cib.volumes, bed.state.cib.resources.len()), (&volumes, 0));
}

#[test]
fn an_unconfirmed_change_is_taken_back_without_the_later_ones() {
    let (mut bed, _) = applied("trial.crm");
    let script = Scratch::new("trial-script.crm", "set web.priority 5\ncommit --confirm 5m\n");
    crm(&mut bed, 0, &format!("configure -f {}", script.path()));
    assert!(crm(&mut bed, 1, "undo --confirm 1m").contains("still waits"));
    crm(&mut bed, 0, "resource stop web");
    crm(&mut bed, 0, "configure primitive later Dummy");
    let revert = Command::Trial(bed.state.reverting(0).unwrap());
    let mut confirmed = bed.state.clone();
    confirmed.apply(Command::Trial(crm_core::store::TrialStep::Confirm));
    assert_eq!(confirmed.apply(revert.clone()), crm_core::store::Outcome::Stale);
    bed.state.apply(revert);
    assert_eq!(
        crm(&mut bed, 0, "configure show web later"),
        "primitive web Dummy \\\n\tmeta target-role=Stopped\nprimitive later Dummy\n"
    );
    crm(&mut bed, 1, "confirm");
}

#[test]
fn objects_are_selected_as_in_crmsh() {
    let (mut bed, _) = applied("select.crm");
    crm(&mut bed, 0, "conf tag all web");
    for words in ["w*", "tag:all", "related:web and type:primitive"] {
        assert_eq!(crm(&mut bed, 0, &format!("configure show {words}")), "primitive web Dummy\n");
    }
    assert!(
        crm(&mut bed, 0, "configure show obscure:ston*").contains("stonith-enabled=\"******\"")
    );
    let xml = crm(&mut bed, 0, "configure show xml home");
    assert!(xml.contains("<rsc_location") && !xml.contains("<primitive"), "{xml}");
}

#[test]
fn every_field_and_the_usual_names_are_explained() {
    assert!(crm_core::yaml::fields().iter().all(|(_, about)| !about.is_empty()));
    for word in [
        "volumes.size",
        "follower",
        "crm0012",
        "LINT020",
        "cluster.no-quorum-policy",
        "clone-max",
        "rsc_ticket",
    ] {
        assert!(crm(&mut Bed::new(), 0, &format!("explain {word}")).lines().count() > 1);
    }
    assert!(crm(&mut Bed::new(), 1, "explain folower").contains("did you mean `follower`"));
}

fn volumes(text: &str) -> Vec<crm_core::cib::Volume> {
    let mut session = crm_core::text::Session::new(crm_core::cib::Cib::default(), 0);
    crm_core::text::read("t", &format!("{text} day0=1"), &mut session).unwrap();
    session.finish().0.volumes
}

#[test]
fn a_file_without_port_and_size_does_not_change_an_existing_volume() {
    let mut bed = Bed::new();
    Arc::make_mut(&mut bed.state.cib).volumes = volumes("volume old size=4MiB replica=alpha:/a");
    let file = Scratch::new(
        "ports.crm",
        "volume new size=4MiB replica=alpha:/b\nvolume old size=auto replica=alpha:/a",
    );
    let said = crm(&mut bed, 0, &format!("diff {}", file.path()));
    assert!(said.contains("port=7790") && !said.contains("volume old"), "{said}");
}

#[test]
fn no_file_and_no_older_version_ends_the_maintenance_of_the_cluster() {
    let (mut bed, file) = applied("care.crm");
    crm(&mut bed, 0, "configure property maintenance-mode=false");
    let (version, old) = (bed.state.version, Scratch::new("care.yaml", &bed.crm(&["export"]).1));
    crm(&mut bed, 0, "configure property maintenance-mode=true");
    for line in [
        format!("apply {}", file.path()),
        format!("apply {}", old.path()),
        format!("revert {version}"),
    ] {
        crm(&mut bed, 0, &line);
        assert_eq!(bed.state.cib.properties.flag("maintenance-mode"), Some(true), "{line}");
    }
}

#[test]
fn a_trial_is_in_the_status_until_it_is_undone() {
    let (mut bed, _) = applied("undone.crm");
    let more = Scratch::new("undone-more.crm", "primitive more Dummy");
    for back in ["undo".to_owned(), format!("revert {}", bed.state.version)] {
        crm(&mut bed, 0, &format!("apply {} --no-prune --confirm 1h", more.path()));
        crm(&mut bed, 0, &format!("{back} --dry-run"));
        assert!(crm(&mut bed, 0, "status").contains("taken back at"));
        crm(&mut bed, 0, &back);
        assert_eq!(bed.state.trial, None);
    }
}

#[test]
fn a_node_that_has_never_joined_can_be_deleted() {
    for line in ["undo", "configure delete typo", "node delete typo", "cluster remove typo"] {
        let (mut bed, _) = applied("typo.crm");
        let before = bed.state.cib.nodes.clone();
        crm(&mut bed, 0, "configure node typo");
        crm(&mut bed, 0, line);
        assert_eq!(bed.state.cib.nodes, before, "{line}");
    }
}

#[test]
fn a_saved_plan_interrupts_no_more_than_it_has_shown() {
    let (mut bed, _) = applied("more.crm");
    crm(&mut bed, 0, "configure primitive other Dummy");
    bed.runs("alpha", "web", Role::Started);
    bed.runs("alpha", "other", Role::Started);
    crm(&mut bed, 0, "configure rsc_defaults resource-stickiness=5");
    let away = Scratch::new("more-away.crm", "location away web -inf: alpha");
    let saved = Scratch::new("more.plan", "");
    let (away, saved) = (away.path(), saved.path());
    assert!(crm(&mut bed, 1, &format!("plan {away} --out {away}")).contains("overwrite"));
    crm(&mut bed, 2, &format!("plan {away} --no-prune --out {saved}"));
    assert!(crm(&mut bed, 1, &format!("plan {saved}")).contains("is a saved plan"));
    assert!(crm(&mut bed, 1, &format!("apply {saved} --no-prune")).contains("cannot change"));
    crm(&mut bed, 0, "configure colocation both inf: other web");
    assert!(crm(&mut bed, 1, &format!("apply {saved}")).contains("interrupt other too"));
}

#[test]
fn drift_ends_when_the_files_have_caught_up() {
    let (mut bed, _) = applied("caught.crm");
    crm(&mut bed, 0, "configure primitive more Dummy");
    let file = Scratch::new("caught-up.crm", &format!("{TEXT}primitive more Dummy"));
    let version = bed.state.version;
    for _ in 0..2 {
        assert!(crm(&mut bed, 0, &format!("apply {}", file.path())).contains("nothing to change"));
        assert_eq!(bed.state.version, version + 1);
    }
    for line in ["drift", "resource stop web", "resource start web", "drift"] {
        crm(&mut bed, 0, line);
    }
}

#[test]
fn files_that_contradict_each_other_are_refused() {
    for set in ["property batch-limit", "op_defaults timeout", "node alpha attributes rack"] {
        let [a, b] = [5, 6].map(|n| Scratch::new(&format!("both{n}.crm"), &format!("{set}={n}")));
        let said = crm(&mut Bed::new(), 1, &format!("plan {} {}", a.path(), b.path()));
        assert!(said.contains("give different values"), "{said}");
        crm(&mut Bed::new(), 2, &format!("plan {0} {0}", a.path()));
    }
}

#[test]
fn an_offline_plan_needs_no_nodes() {
    let file = Scratch::new("nodeless.crm", "primitive web Dummy\nproperty is-managed-default=no");
    let said = crm(&mut Bed::new(), 2, &format!("plan --offline {}", file.path()));
    assert!(said.contains("name no node") && said.contains("rsc_defaults is-managed=no"), "{said}");
}

#[test]
fn a_name_from_xml_is_either_read_back_or_refused() {
    for (name, code) in [("owner team", 0), ("a=b", 1), (" a", 1)] {
        let xml = format!(
            "<node id='1' uname='alpha'><instance_attributes id='a'>
            <nvpair id='b' name='{name}' value='db'/></instance_attributes></node>"
        );
        let file = Scratch::new("names.xml", &xml);
        crm(&mut Bed::new(), code, &format!("apply {}", file.path()));
        for format in ["crm", "yaml"].iter().filter(|_| code == 0) {
            crm(&mut Bed::new(), 0, &format!("convert --to {format} {}", file.path()));
        }
    }
}

#[test]
fn an_import_names_what_a_volume_lacks_and_refuses_an_outdated_disk() {
    let on = |n: u8| format!("on n{n} {{ address 10.0.0.{n}:7788; }}");
    let text = format!("resource r {{ device /dev/drbd0; disk /dev/a; {} {} }}", on(1), on(2));
    let drbd = Scratch::new("lacks.res", &text);
    for (more, code, words) in [
        ("", 0, "not imported: drbdconf of d"),
        ("meta master-max=2", 0, "allow-two-primaries=true"),
        ("\nlocation drbd-fence-by-handler-r-m m -inf: n1", 1, "marks a disk as outdated"),
    ] {
        let text =
            format!("primitive d ocf:linbit:drbd drbd_resource=r drbdconf=/x\nms m d {more}");
        let file = Scratch::new("lacks.crm", &text);
        let said = crm(&mut Bed::new(), code, &format!("import {} {}", file.path(), drbd.path()));
        assert!(said.contains(words), "{said}");
    }
}

#[test]
fn a_plan_promotes_a_new_volume_once_and_a_client_only_by_a_location() {
    let volume = "node alpha\nnode beta\nnode delta\nproperty stonith-enabled=false\n\
        volume r0 size=1GiB replica=beta:/b replica=delta:/d clients=all\n\
        primitive disk ocf:crm:volume params volume=r0\nms disks disk\n";
    let location = |node| format!("location l disks role=Master 20000: {node}\n");
    for (location, node) in
        [(String::new(), "beta"), (location("alpha"), "alpha"), (location("delta"), "delta")]
    {
        let file = Scratch::new("client.crm", &format!("{volume}{location}"));
        let said = crm(&mut Bed::new(), 2, &format!("plan --offline {}", file.path()));
        let promotions = Vec::from_iter(said.lines().filter(|line| line.contains("Promoted")));
        assert!(matches!(promotions[..], [only] if only.contains(node)), "{said}");
    }
}
