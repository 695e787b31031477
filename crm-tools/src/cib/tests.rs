//! Tests of `cibadmin`.

use crate::fake::Fake;

const CONFIGURATION: &str = "property stonith-enabled=false
primitive d1 ocf:pacemaker:Dummy params state=/run/d1 op monitor interval=10s
primitive d2 ocf:pacemaker:Dummy
location l1 d1 100: alpha
";

fn ids(fake: &Fake) -> Vec<&str> {
    fake.state.cib.resources.iter().map(crm_core::cib::Resource::id).collect()
}

/// Runs `cibadmin` with an object.
fn change(fake: &mut Fake, words: &str, xml: &str) -> crate::Done {
    let mut args: Vec<String> = words.split(' ').map(str::to_owned).collect();
    args.extend(["-X".to_owned(), xml.to_owned()]);
    let environment = fake.environment.clone();
    let mut cluster = std::mem::replace(fake, Fake::new(""));
    let done = crate::run("cibadmin", &args, environment, &mut cluster);
    *fake = cluster;
    done
}

/// Runs a change that must succeed.
fn done(fake: &mut Fake, words: &str, xml: &str) {
    let done = change(fake, words, xml);
    assert_eq!((done.code, done.err.as_str()), (0, ""), "{words} {xml}");
}

#[test]
fn parts_are_shown() {
    let mut fake = Fake::new(CONFIGURATION);
    let all = fake.out("cibadmin --query --local");
    assert!(all.starts_with("<cib ") && all.contains("epoch=\"3\""), "{all}");
    assert!(
        fake.out("cibadmin -Q --xpath //primitive").starts_with("<xpath-query>\n  <primitive ")
    );
    let one = fake.out("cibadmin -Q --xpath //primitive[@id='d2']");
    assert_eq!(one, "<primitive id=\"d2\" class=\"ocf\" provider=\"pacemaker\" type=\"Dummy\"/>\n");
    let paths = "/cib/configuration/resources/primitive[@id='d1']\n";
    assert!(fake.out("cibadmin -Q -e --xpath //primitive").starts_with(paths));
    assert_eq!(fake.out("cibadmin -Q -n -o resources"), "<resources/>\n");
    fake.fails("cibadmin -Q --xpath //nothing", 105);
    fake.fails("cibadmin -Q -o frob", 64);
}

#[test]
fn objects_are_created_changed_replaced_and_deleted() {
    let mut fake = Fake::new(CONFIGURATION);
    let d3 = r#"<primitive id="d3" class="ocf" provider="pacemaker" type="Dummy"/>"#;
    done(&mut fake, "-C -o resources", d3);
    assert_eq!(ids(&fake), ["d1", "d2", "d3"]);
    assert_eq!(change(&mut fake, "-C -o resources", d3).code, 108);
    let set = r#"<primitive id="d1"><instance_attributes id="d1-instance_attributes"><nvpair id="d1-instance_attributes-state" name="state" value="/run/x"/></instance_attributes></primitive>"#;
    done(&mut fake, "-M", set);
    assert_eq!(fake.state.cib.primitive("d1").unwrap().params.get("state"), Some("/run/x"));
    assert_eq!(fake.state.cib.primitive("d1").unwrap().ops.len(), 1, "the rest stays");
    done(&mut fake, "-D", r#"<primitive id="d3"/>"#);
    done(&mut fake, "-D", r#"<primitive id="d3"/>"#);
    assert_eq!(ids(&fake), ["d1", "d2"]);
    assert_eq!(change(&mut fake, "-M", d3).code, 105);
    done(&mut fake, "-M -c -o resources", d3);
    done(&mut fake, "-R -o resources", &format!("<resources>{d3}</resources>"));
    assert_eq!(ids(&fake), ["d3"]);
    fake.out("cibadmin --delete-all --xpath //primitive");
    assert!(ids(&fake).is_empty());
    let defaults = r#"<rsc_defaults><meta_attributes id="rsc-options"><nvpair id="rsc-options-p" name="priority" value="1"/></meta_attributes></rsc_defaults>"#;
    done(&mut fake, "-M -c -o rsc_defaults", defaults);
    assert_eq!(fake.state.cib.rsc_defaults.get("priority"), Some("1"));
}

#[test]
fn a_whole_document_is_replaced_only_if_it_is_the_newest() {
    let mut fake = Fake::new(CONFIGURATION);
    let text = fake.out("cibadmin -Q");
    done(&mut fake, "-R", &text);
    assert_eq!(fake.state.version, 3, "nothing has changed");
    done(&mut fake, "-R", &text.replace("/run/d1", "/run/d9"));
    assert_eq!(fake.state.version, 4);
    let old = change(&mut fake, "-R", &text);
    assert!(old.code == 103 && old.err.contains("has version 3"), "{}", old.err);
}

#[test]
fn a_document_of_another_cluster_leaves_the_members_as_they_are() {
    let mut fake = Fake::new(CONFIGURATION);
    let members = fake.state.cib.nodes.clone();
    let other = r#"<cib epoch="70"><configuration><crm_config/>
        <nodes><node id="1084811137" uname="alpha"/></nodes>
        <resources><primitive id="d8" class="ocf" provider="pacemaker" type="Dummy"/></resources>
        <constraints/></configuration></cib>"#;
    done(&mut fake, "-R", other);
    assert_eq!(ids(&fake), ["d8"]);
    assert_eq!(fake.state.cib.nodes, members);
}

#[test]
fn patches_of_crm_diff_are_applied() {
    let mut fake = Fake::new(CONFIGURATION);
    let patch = r#"<diff format="2"><version><source admin_epoch="0" epoch="3" num_updates="0"/><target admin_epoch="0" epoch="4" num_updates="0"/></version>
        <change operation="delete" path="/cib/configuration/resources/primitive[@id='d2']"/>
        <change operation="modify" path="/cib"><change-list/></change>
        <change operation="modify" path="/cib/configuration/constraints/rsc_location[@id='l1']"><change-list><change-attr name="score" operation="set" value="-5"/></change-list></change>
        <change operation="create" path="/cib/configuration/resources" position="0"><primitive id="d0" class="ocf" provider="pacemaker" type="Dummy"/></change></diff>"#;
    done(&mut fake, "--patch", patch);
    assert_eq!(ids(&fake), ["d0", "d1"]);
    let crm_core::cib::Constraint::Location(location) = &fake.state.cib.constraints[0] else {
        panic!("a location")
    };
    assert_eq!(location.score.value(), -5);
    assert_eq!(change(&mut fake, "--patch", patch).code, 103, "for an older version");
}

#[test]
fn what_cannot_be_kept_is_refused_and_the_rest_is_kept() {
    let mut fake = Fake::new(CONFIGURATION);
    let before = fake.state.clone();
    for (words, xml, part) in [
        (
            "-C -o constraints",
            r#"<rsc_location id="l2" rsc="d1"><rule id="r" score="1"></rule></rsc_location>"#,
            "has no expression",
        ),
        ("-C -o resources", r#"<clone id="x"/>"#, "has to contain"),
        ("-M -o status", "<status/>", "status"),
        ("-C -o resources", "<primitive", "--xml-text"),
        ("-C", "<frob/>", "where does `frob` belong"),
    ] {
        let done = change(&mut fake, words, xml);
        assert!(done.code != 0 && done.err.contains(part), "{xml}: {}", done.err);
    }
    assert_eq!(fake.state, before);
}
