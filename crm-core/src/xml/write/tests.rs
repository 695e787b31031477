//! Tests of the XML writer: the reader must find what was written.

use super::write;
use crate::cib::{Cib, Constraint, FencingTarget, NvSet, Resource};
use crate::lrm::{self, NodeRecord};
use crate::status::{ExecStatus, NodeStatus, NodeView, OpResult};
use crate::text::tests::{arbitrary, cib};
use crate::xml::document::Document;
use crate::xml::read;
use proptest::prelude::*;

/// Adds the resources that the constraints of a random CIB name, and makes its node ids unique.
fn completed(mut cib: Cib) -> Cib {
    let named = self::cib("primitive a Dummy\nprimitive b Dummy\nprimitive c Dummy\n");
    cib.resources.extend(named.resources);
    for (id, node) in (1..).zip(&mut cib.nodes) {
        node.id = id;
    }
    // The writer uses this pattern for levels of every node.
    cib.fencing.retain(|rule| rule.target != FencingTarget::Pattern(super::EVERY_NODE.to_owned()));
    cib
}

fn without_bare(set: &mut NvSet) {
    set.pairs.retain(|pair| pair.value.is_some());
}

/// Removes what XML cannot hold, and what the reader orders or names differently.
fn normal(mut cib: Cib) -> String {
    cib.volumes.clear();
    for set in [&mut cib.properties, &mut cib.rsc_defaults, &mut cib.op_defaults] {
        set.id = None;
    }
    for resource in &mut cib.resources {
        if let Resource::Bundle(bundle) = resource {
            without_bare(&mut bundle.container.attrs);
            bundle.network.iter_mut().for_each(|network| {
                without_bare(&mut network.attrs);
                network.ports.iter_mut().for_each(|port| without_bare(&mut port.attrs));
            });
            bundle.storage.iter_mut().for_each(|mapping| without_bare(&mut mapping.attrs));
        }
    }
    let primitives: Vec<String> = cib.primitives().iter().map(|p| p.id.clone()).collect();
    for id in primitives {
        cib.primitive_mut(&id).unwrap().layout.clear();
    }
    for rule in &mut cib.fencing {
        if rule.target == FencingTarget::Every {
            rule.target = FencingTarget::Pattern(super::EVERY_NODE.to_owned());
        }
    }
    cib.constraints.sort_by_key(|c| !matches!(c, Constraint::Location(_)));
    for constraint in &mut cib.constraints {
        let sets = match constraint {
            Constraint::Location(_) => continue,
            Constraint::Colocation(c) => &mut c.sets,
            Constraint::Order(c) => &mut c.sets,
        };
        sets.iter_mut().for_each(|set| set.id = None);
    }
    serde_json::to_string_pretty(&cib).unwrap().replace("\\u001b", "\u{fffd}")
}

proptest! {
    #[test]
    fn a_configuration_reads_back_as_the_same(c in arbitrary::cib()) {
        let cib = completed(c);
        let text = write(&Document { cib: cib.clone(), ..Document::default() }).to_string();
        match read(&text, 0) {
            Ok(again) => prop_assert_eq!(normal(again.cib), normal(cib), "\n{}", text),
            Err(wrong) => prop_assert!(false, "{}\n{}", wrong[0], text),
        }
    }
}

#[test]
fn states_attributes_and_histories_read_back_as_the_same() {
    let mut document = Document { quorate: true, ..Document::default() };
    document.cib = cib("node 1: alpha\nnode 2: delta\nnode 3: gamma\nprimitive web Dummy\n");
    document.coordinator = Some("delta".to_owned());
    let views = [NodeView::ONLINE, NodeView::LOST, NodeView::GONE];
    document.nodes =
        ["alpha", "delta", "gamma"].map(str::to_owned).into_iter().zip(views).collect();
    let done = |op: &str, interval_ms, rc, call_id| OpResult {
        resource: "web".to_owned(),
        op: op.to_owned(),
        interval_ms,
        rc,
        expected_rc: 0,
        status: ExecStatus::Complete,
        reason: if rc == 0 { String::new() } else { "it's \"gone\"".to_owned() },
        digest: 0,
        call_id,
        when_ms: 5_000,
        exec_ms: 1,
        reloadable: None,
        peer: None,
    };
    let alpha: &mut NodeStatus = document.status.nodes.entry("alpha".to_owned()).or_default();
    alpha.session = 1;
    alpha.attrs.insert("master-web".to_owned(), "-INFINITY".to_owned());
    alpha.attrs.insert("#volume-r0".to_owned(), "{}".to_owned());
    alpha.record(&done("start", 0, 0, 1));
    alpha.record(&done("monitor", 10_000, 1, 2));
    document.records = lrm::of_status(&mut document.status);
    let again = read(&write(&document).to_string(), 0).unwrap();
    let known = |records: &[NodeRecord]| {
        let full = records.iter().filter(|record| !record.resources.is_empty());
        full.cloned().collect::<Vec<_>>()
    };
    assert_eq!(known(&again.records), known(&document.records));
    assert_eq!((again.nodes, again.coordinator), (document.nodes, document.coordinator));
    let attrs = &again.status.nodes["alpha"].attrs;
    assert_eq!(attrs["master-web"], "-INFINITY");
    assert_eq!(attrs["fail-count-web#monitor_10000"], "1");
    assert!(!attrs.contains_key("#volume-r0"), "internal");
}
