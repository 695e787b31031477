//! Tests `crm status -A`.

use crate::test_bed::Bed;

#[test]
fn permanent_and_transient_attributes_are_shown_by_node() {
    let mut bed = Bed::new();
    let set = ["configure", "node", "alpha", "attributes", "site=b", "standby=off"];
    assert_eq!(bed.crm(&set).0, 0);
    let status = bed.state.status.nodes.entry("alpha".to_owned()).or_default();
    status.attrs.insert("master-db".to_owned(), "10000".to_owned());
    status.attrs.insert("#volume-r0".to_owned(), "{}".to_owned());
    let (_, out, _) = bed.crm(&["status", "-A"]);
    let (_, section) = out.split_once("Node Attributes:\n").unwrap();
    let name = |name: &str| format!("    * {name:<32}\t: ");
    let wanted =
        format!("  * Node: alpha:\n{}10000     \n{}b         \n", name("master-db"), name("site"));
    assert_eq!(section, wanted);
}
