//! The calls of Pacemaker's tools that real agents, monitoring systems and hooks make. They are
//! listed with their right answers in `tests/judges/agent_calls.tsv`.
#![expect(clippy::disallowed_methods, reason = "the judge is a program")]

use std::path::Path;
use std::process::Command;

#[test]
fn each_call_that_agents_make_gets_the_right_answer() {
    if !Path::new("/usr/lib/ocf/resource.d/pacemaker/Stateful").exists() {
        return eprintln!("SKIPPED: pacemaker-resource-agents is not installed");
    }
    let judge = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/judges/agent_calls.py");
    let output = Command::new("python3").args(["-B", judge, env!("CARGO_BIN_EXE_crm")]).output();
    let output = output.expect("python3 is installed");
    let [text, errors] = [&output.stdout, &output.stderr].map(|said| String::from_utf8_lossy(said));
    assert!(output.status.success(), "{text}{errors}");
}
