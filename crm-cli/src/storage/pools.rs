//! `crm pool`.

use super::talk::{self, ask, on_pool};
use crate::args::{Format, PoolCmd, PoolCreate};
use crate::fail::Fail;
use crate::named::known_node;
use crate::question::agrees;
use crate::shell::Shell;
use crate::status::replica_reports::until;
use crate::ui::table;
use crm_core::cib::{Cib, Pool, PoolKind};
use crm_core::storage::{DiskTask, PoolDisk, Purpose};
use crm_operations::admission::valid;
use crm_operations::storage::kept;
use crm_operations::storage::view::{SiteView, sites};
use crm_operations::{named, time};
use crm_policy::replicas::rounded;
use crm_proto::local::StatusReply;
use crm_proto::storage::{PoolWork, StorageRequest};
use std::collections::BTreeMap;

/// How long the nodes may take to report a new pool, in milliseconds.
const REPORT_MS: u64 = 30_000;

pub(crate) fn run(shell: &mut Shell<'_>, command: PoolCmd) -> Result<(), Fail> {
    match command {
        PoolCmd::Create(args) => create(shell, &args),
        PoolCmd::List { output } => show(shell, None, output, false),
        PoolCmd::Status { name, output } => show(shell, name.as_deref(), output, true),
        PoolCmd::Reclaim { name } => {
            let status = talk::status(shell)?;
            name.iter().try_for_each(|name| named::pool(&status.state.cib, name).map(drop))?;
            let said = ask(shell, StorageRequest::Reclaim { pool: name })?;
            shell.ui.say(&said);
            Ok(())
        }
        PoolCmd::Recover { disk } => {
            talk::status(shell)?;
            let said = ask(shell, StorageRequest::Recover { disk })?;
            shell.ui.say(&said);
            Ok(())
        }
        PoolCmd::Discard { what, yes } => discard(shell, &what, yes),
        PoolCmd::Delete { name, nodes } => delete(shell, &name, &nodes),
    }
}

fn discard(shell: &mut Shell<'_>, what: &[String], yes: bool) -> Result<(), Fail> {
    let status = talk::status(shell)?;
    let mut all = std::collections::BTreeSet::new();
    for word in what {
        all.extend(match word.split_once(':') {
            Some((node, path)) => kept::find(&status.state, node, path)
                .map(|_| vec![(node.to_owned(), path.to_owned())])?,
            None => kept::of_deleted(&status.state, word)?,
        });
    }
    let list: String = all.iter().map(|(node, path)| format!("  {node}:{path}\n")).collect();
    shell.ui.data(&list);
    if !(yes
        || shell.force
        || agrees(shell, &status.state, "remove these disks, with all their data?")?)
    {
        shell.ui.say("nothing was changed");
        return Ok(());
    }
    let disks = all.into_iter().map(|(node, disk)| crm_core::cib::Replica { node, disk }).collect();
    let said = ask(shell, StorageRequest::Discard { disks })?;
    shell.ui.say(&said);
    Ok(())
}

/// Adds the nodes to the pool, which may be new.
fn add(
    cib: &mut Cib,
    args: &PoolCreate,
    nodes: &BTreeMap<String, Option<String>>,
) -> Result<(), Fail> {
    let name = &args.name;
    if cib.pool(name).is_none() {
        cib.pools.push(Pool { name: name.clone(), sites: BTreeMap::new() });
    }
    for pool in cib.pools.iter_mut().filter(|pool| pool.name == *name) {
        for node in nodes.keys() {
            if let Some(old) = pool.sites.insert(node.clone(), args.site.clone()) {
                return Err(Fail::with_remedy(
                    format!("the pool {name} is on {node} already, as {old}"),
                    "name only new nodes with --node or --disk, or choose another name",
                ));
            }
        }
    }
    Ok(())
}

fn create(shell: &mut Shell<'_>, args: &PoolCreate) -> Result<(), Fail> {
    let (status, name) = (talk::status(shell)?, &args.name);
    let mut nodes = BTreeMap::from_iter(args.nodes.iter().map(|node| (node.clone(), None)));
    for disk in &args.disks {
        if nodes.insert(disk.node.clone(), Some(disk.disk.clone())).is_some() {
            return Err(Fail::refused(format!(
                "{} is named twice: give each node once",
                disk.node
            )));
        }
    }
    if nodes.is_empty() {
        nodes.extend(status.state.nodes().map(|node| (node.clone(), None)));
    }
    let mut wanted = Cib::clone(&status.state.cib);
    nodes.keys().try_for_each(|node| known_node(&wanted, node).map(drop))?;
    add(&mut wanted, args, &nodes)?;
    shell.judge(false, |facts| {
        valid(&status.state, &wanted, facts.catalog)
            .map_err(|why| crm_core::refusal::Refusal::new(crm_core::refusal::Code::Invalid, why))
    })?;
    let mut wrong = Vec::new();
    for (node, blank) in &nodes {
        let checked = on_pool(shell, node, PoolWork::Check(args.site.clone(), blank.clone()));
        wrong.extend(checked.err().map(Fail::into_refusal).transpose()?.map(|no| no.why));
    }
    if !wrong.is_empty() {
        return Err(Fail::refused(format!("nothing was changed:\n  {}", wrong.join("\n  "))));
    }
    for (node, blank) in nodes.iter().filter_map(|(node, blank)| Some((node, blank.clone()?))) {
        on_pool(shell, node, PoolWork::Found(args.site.clone(), blank.clone()))?;
        shell.ui.say(&format!("{node} has {} on {blank} now; `--node {node}` finds it", args.site));
    }
    let (me, source) = (&status.me, &args.site.source);
    let is_here = || (shell.hooks.run_program)("test", &["-d", source]).is_ok();
    if args.site.kind == PoolKind::Directory && nodes.contains_key(me) && !is_here() {
        shell.ui.say(&format!(
            "warning: {me} has no {source}, so it is made on the file system above it; if that is \
             a mistake: crm pool delete {name}"
        ));
    }
    shell.daemon.amend(format!("crm pool create {name}"), |cib| add(cib, args, &nodes))?;
    let reported = |status: &StatusReply| {
        let report =
            |node: &String| status.state.pool_report(name, node).filter(|r| r.problem.is_none());
        nodes.keys().all(|node| report(node).is_some()).then_some(())
    };
    let all = until(shell, REPORT_MS, reported)?;
    show(shell, Some(name), Format::Text, false)?;
    all.ok_or_else(|| {
        Fail::with_remedy("not all nodes can use the pool yet", format!("crm pool status {name}"))
    })
}

fn delete(shell: &mut Shell<'_>, name: &str, nodes: &[String]) -> Result<(), Fail> {
    shell.daemon.amend(format!("crm pool delete {name}"), |cib| {
        let pool = named::pool(cib, name)?;
        if let Some(node) = nodes.iter().find(|node| !pool.sites.contains_key(*node)) {
            return Err(Fail::refused(format!("the pool {name} is not on {node}")));
        }
        cib.pools.retain_mut(|pool| {
            let own = pool.name == name;
            pool.sites.retain(|node, _| !own || !(nodes.is_empty() || nodes.contains(node)));
            !pool.sites.is_empty()
        });
        Ok(())
    })?;
    shell.ui.say("deleted; the volume group, dataset or directory stays as it is");
    Ok(())
}

fn row(site: &SiteView) -> Vec<String> {
    let sizes = [site.total_bytes, site.free_bytes, site.promised_bytes, site.room_bytes];
    let sizes =
        sizes.map(|bytes| if site.problem.is_some() { "-".to_owned() } else { rounded(bytes) });
    let state = match (&site.problem, site.snapshots) {
        (Some(why), _) => why.clone(),
        (None, true) => format!("{} % used", site.used_percent),
        (None, false) => format!("{} % used, no snapshots", site.used_percent),
    };
    let names = [&site.pool, &site.node, &site.source].map(String::clone);
    names.into_iter().chain(sizes).chain([state]).collect()
}

/// Says what a disk is for.
fn purpose(
    shell: &Shell<'_>,
    status: &StatusReply,
    node: &str,
    (path, disk): (&String, &PoolDisk),
) -> String {
    let of = status.state.storage.snapshots.values().find(|s| s.copies.get(node) == Some(path));
    let what = match (disk.purpose, disk.task()) {
        (_, Some(DiskTask::Make(_))) => "replica, being made".to_owned(),
        (_, Some(DiskTask::Grow(_))) => "replica, being enlarged".to_owned(),
        (Purpose::Replica, _) => "replica".to_owned(),
        (Purpose::Kept(_), _) if disk.is_stray() => "kept: found here, content unknown".to_owned(),
        (Purpose::Kept(_), _) if !status.state.is_spare(node, path, &kept::online(status)) => {
            "kept: it may be the last copy".to_owned()
        }
        (Purpose::Kept(until), _) if until <= status.now_ms => {
            match kept::may_go(status, node, path) {
                true => "kept, about to go".to_owned(),
                false => "kept until its data is verified, or has two other copies".to_owned(),
            }
        }
        (Purpose::Snapshot, _) => format!("snapshot {}", of.map_or("", |one| &one.name)),
        (Purpose::Kept(until), _) => format!("kept until {}", time::sortable(until, &shell.zone)),
        (Purpose::Doomed, _) => "being removed".to_owned(),
    };
    let place = crm_core::cib::Replica { node: node.to_owned(), disk: path.clone() };
    let what = match kept::better_nodes(&status.state, &place).filter(|_| disk.is_kept()) {
        Some(nodes) => format!("{what}; it may lack data that was on {nodes}"),
        None => what,
    };
    let what = match disk.copy_of.as_ref().filter(|_| disk.is_kept()) {
        Some((key, _)) => format!("{what}; it was the snapshot {key}"),
        None => what,
    };
    let what = if disk.missing { format!("{what}, MISSING") } else { what };
    disk.trouble.as_ref().map_or_else(|| what.clone(), |why| format!("{what}: {why}"))
}

fn show(
    shell: &mut Shell<'_>,
    only: Option<&str>,
    output: Format,
    disks: bool,
) -> Result<(), Fail> {
    let status = shell.daemon.status()?;
    let cib = &status.state.cib;
    let only = only.map(|name| named::pool(cib, name)).transpose()?;
    let mut all = sites(&status);
    all.retain(|site| only.is_none_or(|pool| pool.name == site.pool));
    let mut held = Vec::new();
    for (node, own) in status.state.storage.disks.iter().filter(|_| disks) {
        let asked =
            own.iter().filter(|(_, d)| only.is_none_or(|p| p.sites.get(node) == Some(&d.site)));
        held.extend(asked.map(|disk| (node, disk)));
    }
    if output == Format::Json {
        let disk = |(node, (path, disk)): &(&String, (&String, &PoolDisk))| serde_json::json!({ "node": node, "path": path, "disk": disk });
        let both =
            serde_json::json!({ "pools": all, "disks": Vec::from_iter(held.iter().map(disk)) });
        return shell.json(if disks { &both } else { &both["pools"] });
    }
    if all.is_empty() {
        shell.ui.say("no pools are configured: see `crm pool create --help`");
    } else {
        let head = ["POOL", "NODE", "SOURCE", "SIZE", "FREE", "PROMISED", "ROOM", "STATE"];
        let rows = [head.map(str::to_owned).to_vec()].into_iter().chain(all.iter().map(row));
        shell.ui.data(&table(&Vec::from_iter(rows), ""));
    }
    let mut rows = vec![["NODE", "VOLUME", "SIZE", "PATH", "USE"].map(str::to_owned).to_vec()];
    for (node, (path, disk)) in held {
        let what = purpose(shell, &status, node, (path, disk));
        rows.push(vec![
            node.clone(),
            disk.volume.clone(),
            if disk.size_bytes == 0 { "unknown".to_owned() } else { rounded(disk.size_bytes) },
            path.clone(),
            what,
        ]);
    }
    if rows.len() > 1 {
        shell.ui.data(&format!("\n{}", table(&rows, "")));
    }
    Ok(())
}
