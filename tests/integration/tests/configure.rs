//! Configuration text on a running cluster: the NFS example, bad input, commits from an outdated
//! version.

use anyhow::{Context, Result, bail, ensure};
use crm_core::cib::Cib;
use crm_core::store::{Edit, Outcome};
use crm_integration::{Stage, TWO, say};
use crm_lab::{DISK, VOLUME, cluster, node};
use crm_proto::local::{Reply, Request};

fn formed(name: &str) -> Result<Option<Stage>> {
    let Some(stage) = Stage::bare(name, TWO)? else { return Ok(None) };
    cluster::form(&stage.lab, &stage.lab.nodes()?)?;
    cluster::create_volume(&stage.lab)?;
    Ok(Some(stage))
}

fn version(stage: &Stage) -> Result<u64> {
    match node::call(&stage.lab, "alpha", &Request::Cib)? {
        Reply::Cib { version, .. } => Ok(version),
        other => bail!("crmd answered {other:?}"),
    }
}

/// Joins the words of a text, without line ends and continuation marks.
fn words(text: &str) -> String {
    text.split_whitespace().filter(|w| *w != "\\").collect::<Vec<_>>().join(" ")
}

/// What `crm lint` must report about the NFS example, in this order: a reversed colocation,
/// disabled fencing, no-quorum-policy=ignore, a missing monitor, automatic failback.
const FINDINGS: [&str; 5] =
    ["ms-drbd-nfs-with-ha", "stonith-enabled", "no-quorum-policy", "fs_nfs", "loc"];

#[test]
fn the_nfs_example_commits_and_is_shown_as_crmsh_would() -> Result<()> {
    let Some(stage) = formed("seed")? else { return Ok(()) };
    let before = version(&stage)?;
    cluster::configure(&stage.lab, &format!("{}show\ncommit\nquit\n", cluster::NFS_EXAMPLE))?;
    ensure!(version(&stage)? == before + 1, "one commit is one version");
    // The other node has the change a moment later.
    let request = Request::WaitIdle { version: before + 1, timeout_ms: 10_000 };
    node::call(&stage.lab, "delta", &request)?;
    let shown = node::exec(&stage.lab, "delta", &["crm", "configure", "show"])?;
    let all = words(&shown);
    let seed =
        cluster::NFS_EXAMPLE.lines().filter(|l| !l.starts_with('#') && !l.starts_with("property"));
    for line in seed.map(words) {
        // crmsh shows the score `inf` of an order as its kind, `Mandatory`.
        let line =
            if line.starts_with("order ") { line.replace(" inf: ", " Mandatory: ") } else { line };
        ensure!(all.contains(&line), "`{line}` is missing in:\n{shown}");
    }
    for line in [
        "property cib-bootstrap-options: \\\n",
        "\tstonith-enabled=false",
        "node 1: alpha",
        ": delta",
    ] {
        ensure!(shown.contains(line), "`{line}` is missing in:\n{shown}");
    }
    let lint = node::exec(&stage.lab, "alpha", &["sh", "-c", "crm lint 2>&1 || true"])?;
    say(&lint);
    for finding in FINDINGS {
        ensure!(lint.contains(finding), "lint does not name {finding}:\n{lint}");
    }
    Ok(())
}

/// Invalid input, and the words that the error message must contain.
const BAD: [(&str, &[&str]); 8] = [
    ("primitive x ocf:heartbeat:Dumy\n", &["1:", "^", "Dummy"]),
    ("primitive x ocf:heartbeat:IPaddr2 params ipp=1.2.3.4\n", &["1:", "^", "ip"]),
    ("primitive x Dummy\nlocation l x 100: alfa\n", &["2:", "^", "alpha"]),
    ("primitive dum Dummy\ncolocation c inf: dum dmu\n", &["2:", "^", "dum"]),
    ("primitive x Dummy\nlocation l x 1oo: alpha\n", &["2:", "^", "1oo"]),
    (
        "primitive x Dummy\nprimitive y Dummy\ncolocation a inf: x y\ncolocation b inf: y x\n",
        &["4:", "^"],
    ),
    ("primitive x Dummy params state=\"/run/x\n", &["1:", "^", "quote"]),
    ("primitve x Dummy\n", &["1:", "^", "primitive"]),
];

#[test]
fn bad_input_is_refused_with_its_place_and_nothing_is_committed() -> Result<()> {
    let Some(stage) = formed("bad")? else { return Ok(()) };
    let before = version(&stage)?;
    for (text, wanted) in BAD {
        let Err(error) = cluster::configure(&stage.lab, &format!("{text}commit\n")) else {
            bail!("accepted: {text}");
        };
        let said = format!("{error:#}");
        for part in wanted {
            ensure!(said.contains(part), "`{part}` is missing in the refusal of\n{text}\n{said}");
        }
        ensure!(version(&stage)? == before, "something was committed by:\n{text}");
    }
    Ok(())
}

/// A first session starts, a second one commits the primitive `$0`, then the first one commits
/// `$1`.
const BOTH: &str = r#"
coproc MINE { crm configure 2>&1; echo code $?; }
printf 'primitive %s Dummy description=mine\nshow\n' $1 >&"${MINE[1]}"
until [[ $line == *mine* ]]; do read -r line <&"${MINE[0]}" || exit; done
crm configure primitive $0 Dummy description=theirs >&2
echo commit >&"${MINE[1]}"
eval "exec ${MINE[1]}>&-"
cat <&"${MINE[0]}"
"#;

#[test]
fn an_outdated_commit_is_merged_unless_both_changed_one_object() -> Result<()> {
    let Some(stage) = formed("outdated")? else { return Ok(()) };
    cluster::configure(&stage.lab, "primitive first Dummy\ncommit\nquit\n")?;
    let said = node::exec(&stage.lab, "alpha", &["bash", "-c", BOTH, "same", "same"])?;
    say(&said);
    ensure!(!said.contains("code 0"), "the outdated commit went through:\n{said}");
    ensure!(said.contains("theirs"), "the difference is not shown:\n{said}");
    let shown = node::exec(&stage.lab, "alpha", &["crm", "configure", "show"])?;
    ensure!(shown.contains("theirs") && !shown.contains("mine"), "{shown}");
    let said = node::exec(&stage.lab, "alpha", &["bash", "-c", BOTH, "one", "other"])?;
    let shown = crm(&stage, "configure show")?;
    ensure!(shown.contains("primitive one") && shown.contains("primitive other"), "{said}{shown}");
    let Reply::Cib { version, cib } = node::call(&stage.lab, "alpha", &Request::Cib)? else {
        bail!("crmd does not tell its CIB");
    };
    let cib = Box::new(Cib::clone(&cib));
    let stale = Request::Commit { base: version - 1, cib, message: "test".to_owned() };
    let answer = node::call(&stage.lab, "alpha", &stale).context("commit from an old version")?;
    let refused = matches!(answer, Reply::Outcome(Outcome::Outdated { .. }));
    ensure!(refused, "crmd answered {answer:?}");
    Ok(())
}

fn crm(stage: &Stage, words: &str) -> Result<String> {
    let words: Vec<&str> = std::iter::once("crm").chain(words.split(' ')).collect();
    node::exec(&stage.lab, "alpha", &words)
}

#[test]
fn a_volume_is_refused_on_a_disk_in_use_and_can_be_made_again_after_it_was_deleted() -> Result<()> {
    let Some(stage) = formed("volume-again")? else { return Ok(()) };
    let nodes = stage.lab.nodes()?;
    cluster::wait_for_sync(&stage.lab, &nodes)?;
    let Err(error) = crm(&stage, &format!("volume create r1 64M --replica alpha:{DISK} --wait"))
    else {
        bail!("two volumes share a disk");
    };
    let said = format!("{error:#}");
    ensure!(said.contains(&format!("volume `{VOLUME}` uses {DISK} on alpha")), "{said}");
    crm(&stage, &format!("volume delete {VOLUME}"))?;
    cluster::create_volume(&stage.lab)?;
    cluster::wait_for_sync(&stage.lab, &nodes)
}

/// Requests for help. Each of these commands would do harm if it ran in place of showing its help.
const QUESTIONS: [&str; 7] = [
    "configure erase --help",
    "configure delete --force web -h",
    "node standby alpha --help",
    "cluster leave -h",
    "daemon --help",
    "blockd --help",
    "agent ocf:crm:Dummy stop --help",
];

#[test]
fn what_runs_is_not_lost_by_a_question_a_deletion_or_an_old_file() -> Result<()> {
    let Some(stage) = formed("mistakes")? else { return Ok(()) };
    let text = "property stonith-enabled=false\nprimitive web Dummy\ncommit\nquit\n";
    cluster::configure(&stage.lab, text)?;
    cluster::wait_idle(&stage.lab, "alpha")?;
    let runs = || -> Result<bool> {
        let nodes = stage.lab.nodes()?;
        let held = nodes.iter().map(|node| cluster::holdings(&stage.lab, "alpha", node));
        Ok(held.collect::<Result<Vec<_>>>()?.concat() == ["web Started"])
    };
    ensure!(runs()?, "web does not run");
    let before = version(&stage)?;
    for question in QUESTIONS {
        let said = crm(&stage, question)?;
        ensure!(said.contains("Usage:"), "crm {question}: {said}");
    }
    for command in ["configure delete web", "configure erase"] {
        let Err(error) = crm(&stage, command) else { bail!("`crm {command}` was not refused") };
        let said = format!("{error:#}");
        ensure!(said.contains("web runs on") && said.contains("crm resource stop web"), "{said}");
    }
    ensure!(version(&stage)? == before && runs()?, "something was changed");

    node::exec(&stage.lab, "alpha", &["sh", "-c", "crm export > /run/old.yaml"])?;
    crm(&stage, "node standby delta --wait")?;
    crm(&stage, "apply /run/old.yaml --wait")?;
    let standby = node::status(&stage.lab, "alpha")?.nodes.get("delta").map(|n| n.standby);
    ensure!(standby == Some(true), "an older file ended the drain");
    crm(&stage, "configure delete --force web")?;
    cluster::wait_idle(&stage.lab, "alpha")?;
    ensure!(!runs()?, "what was deleted by force runs on");
    Ok(())
}

#[test]
fn a_commit_names_the_nodes_that_lack_a_new_agent() -> Result<()> {
    let Some(stage) = Stage::bare("agents", TWO)? else { return Ok(()) };
    cluster::form(&stage.lab, &stage.lab.nodes()?)?;
    let agents = "/usr/lib/ocf/resource.d/heartbeat";
    node::exec(&stage.lab, "delta", &["mount", "-t", "tmpfs", "none", agents])?;
    let commit = |text: &str| {
        let words = ["sh", "-c", "crm configure 2>&1"];
        node::exec_with_input(&stage.lab, "alpha", &words, &format!("{text}commit\nquit\n"))
    };
    let start = "agent ocf:heartbeat:pgsql (resource db) is not installed on delta: \
        the resource cannot run there; ";
    let said = commit("primitive db pgsql meta target-role=Stopped\nprimitive web Dummy\n")?;
    say(&said);
    ensure!(said.matches("warning: ").count() == 1 && said.contains(start), "{said}");
    let text = "primitive db2 pgsql meta target-role=Stopped\nlocation l db2 -inf: delta\n";
    let said = commit(text)?;
    ensure!(said.contains("committed") && !said.contains("not installed"), "{said}");
    let text = "primitive db3 pgsql meta target-role=Stopped\nlocation m db3 -inf: alpha\n";
    let said = commit(text)?;
    ensure!(said.contains("on delta: the resource cannot run anywhere"), "{said}");
    Ok(())
}

/// The node with the smaller name connects, so the other one has to begin to listen.
#[test]
fn a_volume_with_one_replica_gets_a_second_one_while_it_is_up() -> Result<()> {
    let Some(stage) = formed("second-replica")? else { return Ok(()) };
    crm(&stage, &format!("volume create r1 16M --replica delta:{DISK}-1 --wait"))?;
    crm(&stage, &format!("volume add-replica r1 alpha:{DISK}-1 --wait"))?;
    let refused = crm(&stage, "volume promote r1 --force").err().map(|why| format!("{why:#}"));
    ensure!(
        refused.as_ref().is_some_and(|why| why.contains("delta has every write")),
        "{refused:?}"
    );
    for words in ["remove-replica r1 delta", "promote r1 --force", "demote r1"] {
        crm(&stage, &format!("volume {words}"))?;
    }
    let jobs = crm(&stage, "job list")?;
    ensure!(jobs.contains("promote r1 --force") && !jobs.contains("failed"), "{jobs}");
    Ok(())
}

#[test]
fn a_program_that_has_the_device_open_holds_up_the_demotion() -> Result<()> {
    let Some(stage) = formed("raw-user")? else { return Ok(()) };
    cluster::wait_for_sync(&stage.lab, &stage.lab.nodes()?)?;
    crm(&stage, "volume promote r0")?;
    let demote = "OCF_RESKEY_drbd_resource=r0 crm agent ocf:crm:volume demote";
    let shell = |line: &str| node::exec(&stage.lab, "alpha", &["sh", "-c", line]);
    let said = shell(&format!("exec 3</dev/drbd0; ! {demote} 2>&1 3<&-"))?;
    ensure!(said.contains("the device is open; held by"), "{said}");
    shell(demote).map(drop)
}

/// Checks that a program that sends requests to the daemon's socket is refused the same commits as
/// `crm`.
#[test]
fn a_raw_request_commits_nothing_that_crm_would_refuse() -> Result<()> {
    let Some(stage) = formed("raw")? else { return Ok(()) };
    cluster::configure(&stage.lab, "primitive d Dummy\ncommit\nquit\n")?;
    let Reply::Cib { version: base, cib } = node::call(&stage.lab, "alpha", &Request::Cib)? else {
        bail!("no configuration");
    };
    let commit = |change: &dyn Fn(&mut Cib)| -> Request {
        let mut cib = Box::new(Cib::clone(&cib));
        change(&mut cib);
        Request::Commit { base, cib, message: "raw".to_owned() }
    };
    let meta = |name: &str, value: &str| Edit::Meta {
        resource: "d".to_owned(),
        name: name.to_owned(),
        value: Some(value.to_owned()),
    };
    let edit = |edit| Request::Edit { edits: vec![edit], message: "raw".to_owned() };
    let cases = [
        (
            commit(&|cib| cib.properties.set("stonith-enabled", "flase")),
            "`flase` is not a valid value for `stonith-enabled`",
        ),
        (commit(&|cib| cib.properties.set("no-quorum-policy", "ingore")), "ignore"),
        (commit(&|cib| cib.volumes[0].replicas[0].node = "nowhere".to_owned()), "nowhere"),
        (commit(&|cib| cib.volumes[0].size_bytes = 1 << 50), DISK),
        (edit(meta("is-managed", "perhaps")), "perhaps"),
    ];
    for (request, word) in &cases {
        match node::call(&stage.lab, "alpha", request)? {
            Reply::Outcome(Outcome::Refused { why }) if why.contains(word) => {}
            other => bail!("{word}: crmd answered {other:?}"),
        }
        ensure!(version(&stage)? == base, "{word} was committed");
    }
    for line in [
        "crm configure property stonith-enabled=flase",
        "bash -c 'exec -a crm_attribute crm -t crm_config -n stonith-enabled -v flase'",
    ] {
        let said = node::exec(&stage.lab, "alpha", &["sh", "-c", &format!("! {line} 2>&1")])?;
        ensure!(said.contains("`flase` is not a valid value for `stonith-enabled`"), "{said}");
    }
    let good = node::call(&stage.lab, "alpha", &edit(meta("is-managed", "false")))?;
    ensure!(matches!(good, Reply::Outcome(Outcome::Done { .. })), "{good:?}");
    Ok(())
}
