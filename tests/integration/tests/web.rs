//! The web page and the HTTP API of a running cluster. The judges in `tests/judges` send the
//! requests and drive the browser, while a client writes to the service.

use anyhow::{Context, Result, ensure};
use crm_integration::{Stage, TWO, executable, say};
use crm_lab::{Plan, node, page};
use std::net::TcpStream;
use std::process::Command;

const JUDGES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../judges");

/// Returns whether a program runs. If not, it says that the test is skipped.
#[expect(clippy::disallowed_methods, reason = "the judge needs this program")]
fn has(program: &str, args: &[&str]) -> bool {
    let runs = Command::new(program).args(args).output().is_ok_and(|said| said.status.success());
    if !runs {
        say(&format!("SKIPPED: `{program} {}` fails", args.join(" ")));
    }
    runs
}

#[expect(clippy::disallowed_methods, reason = "the judge is a program")]
fn judge(stage: &Stage, name: &str) -> Result<()> {
    // Debian's Python has Debian's jsonschema.
    let mut python = Command::new("/usr/bin/python3");
    python.arg("-B").arg(format!("{JUDGES}/{name}")).arg(executable()?).arg(stage.lab.dir());
    let status = python.status().context("run the judge")?;
    ensure!(status.success(), "{name}: {status}");
    Ok(())
}

#[test]
fn the_api_gives_each_role_its_rights_and_harms_no_service() -> Result<()> {
    if !has("/usr/bin/python3", &["-c", "import jsonschema"]) {
        return Ok(());
    }
    let Some(stage) = Stage::playing("web-api", TWO)? else { return Ok(()) };
    judge(&stage, "web_api.py")?;
    stage.finish().map(drop)
}

#[test]
fn a_browser_creates_drains_watches_a_power_cut_and_ends_a_split_brain() -> Result<()> {
    if !has("chromedriver", &["--version"]) {
        return Ok(());
    }
    let Some(stage) = Stage::playing("web-browser", TWO)? else { return Ok(()) };
    judge(&stage, "web_browser.py")?;
    stage.finish().map(drop)
}

#[test]
#[ignore = "cargo xtask accept"]
fn replies_to_generated_requests_fit_the_openapi_document() -> Result<()> {
    if !has("schemathesis", &["--version"]) {
        return Ok(());
    }
    let Some(stage) = Stage::playing("web-fuzz", TWO)? else { return Ok(()) };
    judge(&stage, "web_fuzz.py")?;
    stage.finish().map(drop)
}

/// No namespace ends the processes of such a node, so the lab has to find them.
#[test]
fn the_server_of_a_loopback_node_ends_with_the_node_and_with_the_lab() -> Result<()> {
    let Some(stage) = Stage::empty("web-loopback")? else { return Ok(()) };
    let lab = &stage.lab;
    crm_lab::bare(lab, &Plan { loopback: true, ..stage.plan(TWO)? })?;
    crm_lab::cluster::form(lab, &lab.nodes()?)?;
    let serve = |name| {
        page::start(lab, name)?;
        anyhow::Ok(page::connect(lab, name, page::PORTS[0])?.peer_addr()?)
    };
    let (alpha, delta) = (serve("alpha")?, serve("delta")?);
    node::kill(lab, "alpha")?;
    ensure!(TcpStream::connect(alpha).is_err(), "crm web has outlived its node");
    TcpStream::connect(delta).context("reach the node that is still on")?;
    crm_lab::down(lab)?;
    ensure!(TcpStream::connect(delta).is_err(), "crm web has outlived the lab");
    Ok(())
}
