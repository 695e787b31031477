//! Crm text, YAML and XML hold the same configuration.
#![expect(clippy::disallowed_methods, reason = "the tests read their cases")]

mod cases;
mod common;

use common::{Maker, parse};
use crm_core::cib::Cib;
use crm_core::text::{self, show, to_xml};
use crm_core::xml::{self, Facts};
use crm_core::yaml::{from_yaml, to_yaml};
use std::fs;

fn from_xml(text: &str) -> Result<Cib, String> {
    text::from_xml(text).map(|loaded| loaded.cib).map_err(|wrong| wrong[0].to_string())
}

/// Returns the first line in which two texts differ.
fn same(what: &str, old: &str, new: &str) -> Result<(), String> {
    let different = old.lines().chain([""]).zip(new.lines().chain([""])).find(|(a, b)| a != b);
    different.map_or(Ok(()), |(a, b)| Err(format!("{what}:\n  {a}\n  {b}")))
}

/// Goes through all formats, and returns the result of YAML and XML, which keep the order.
fn round_trip(cib: &Cib) -> Result<Cib, String> {
    let text = show(cib);
    let of_yaml = from_yaml("yaml", &to_yaml(cib)).map_err(|wrong| wrong[0].render())?;
    same("YAML", &text, &show(&of_yaml))?;
    let of_xml = from_xml(&to_xml(&of_yaml))?;
    same("XML", &text, &show(&of_xml))?;
    // The text sorts the objects, so the elements are compared without their order and their ids.
    let elements = |cib: &Cib| {
        let text = to_xml(cib);
        let mut words: Vec<_> = text
            .split_whitespace()
            .filter(|word| word.contains('=') && !word.starts_with("id="))
            .collect();
        words.sort_unstable();
        words.join("\n")
    };
    let of_text = parse(&text)?;
    same("text", &text, &show(&of_text))?;
    same("elements of the text", &elements(&of_xml), &elements(&of_text))?;
    Ok(of_xml)
}

fn all_hold(results: impl Iterator<Item = (String, Result<(), String>)>, at_least: usize) {
    let all: Vec<_> =
        results.map(|(name, result)| result.err().map(|why| format!("{name}: {why}"))).collect();
    let wrong: Vec<_> = all.iter().flatten().cloned().collect();
    assert!(
        wrong.is_empty() && all.len() >= at_least,
        "{} of {}:\n{}",
        wrong.len(),
        all.len(),
        wrong[..wrong.len().min(12)].join("\n")
    );
}

#[test]
fn generated_configurations_survive() {
    let one = |seed| {
        let mut maker = Maker { seed, extensions: true, ..Maker::default() };
        let text = format!("# a -- b\n{}\n# c\n{}\n# end\n", maker.statement(), maker.statement());
        // Two statements may not fit together: there is one fencing topology, for example.
        let cib = parse(&(maker.prelude + &text)).ok()?;
        Some((format!("seed {seed}"), round_trip(&cib).map(drop)))
    };
    all_hold((0..1000).filter_map(one), 980);
}

#[test]
fn the_public_cases_of_crmsh_survive() {
    let Some(path) = cases::find("conformance/crmsh/cases.jsonl") else { return };
    let one = |line: &str| {
        let case: serde_json::Value = serde_json::from_str(line).unwrap();
        let (input, prelude) =
            (case["input"].as_str()?, case["debian_4_4_1"]["prelude"].as_str().unwrap_or_default());
        let cib = parse(&format!("{prelude}\n{input}")).ok()?;
        Some((input.chars().take(60).collect(), round_trip(&cib).map(drop)))
    };
    all_hold(fs::read_to_string(path).unwrap().lines().filter_map(one), 430);
}

/// Returns what applies, without the order of pairs and the spelling of defaults.
fn meaning(cib: &Cib) -> String {
    let mut cib = cib.clone();
    cib.nodes.clear();
    cib.fencing.clear();
    cib.properties
        .pairs
        .retain(|nv| !nv.name.contains("fencing-") && !nv.name.contains("stonith-"));
    for (_, keyword, set) in cib.sets_mut() {
        set.pairs.retain(|nv| nv.value.is_some() && (keyword != "op" || nv.name != "requires"));
        set.pairs.sort_by(|a, b| a.name.cmp(&b.name));
    }
    show(&cib)
}

#[test]
fn the_public_cibs_of_pacemaker_survive_and_mean_the_same() {
    let Some(folder) = cases::find("conformance/scheduler/xml") else { return };
    let one = |text: &str| {
        let document =
            xml::read_recorded(text, 1_700_000_000_000).map_err(|wrong| wrong[0].to_string())?;
        let mut cib = round_trip(&from_xml(text)?)?;
        // With a tag, each configuration is evaluated.
        cib.definitions.extend(parse("tag any none")?.definitions);
        let coordinator =
            document.coordinator.as_ref().and_then(|name| cib.node_mut(name)).map(|node| {
                node.id = if node.id == 0 { u64::MAX } else { node.id };
                node.id
            });
        let facts = Facts {
            status: Some(&document.status),
            now_ms: document.now_ms,
            utc_offset_s: 0,
            coordinator,
        };
        same("meaning", &meaning(&document.cib), &meaning(&cib.evaluated(facts)))
    };
    let files = fs::read_dir(folder).unwrap().map(Result::unwrap);
    all_hold(
        files.map(|file| {
            (file.file_name().display().to_string(), one(&fs::read_to_string(file.path()).unwrap()))
        }),
        500,
    );
}
