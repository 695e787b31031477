//! Runs the programs of Pacemaker and DRBD: here, and by ssh on the other nodes.

use super::record::{Disk, Record};
use crate::cluster::remote_run;
use crate::fail::Fail;
use crate::shell::Shell;
use crm_core::xml::{self, Document};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How long one step of a cluster may take.
pub(super) const STEP_LIMIT: Duration = Duration::from_secs(1800);

/// Keeps one ssh connection open, so that no login is needed while the services are down.
const SHARED: [&str; 3] =
    ["-oControlMaster=auto", "-oControlPath=/run/crm-adopt-%C", "-oControlPersist=120"];

/// The nodes of the old cluster.
pub(super) struct Old {
    run: fn(&str, &[&str]) -> std::io::Result<String>,
    /// The address of each node; `None` for this one.
    hosts: BTreeMap<String, Option<String>>,
}

/// Asks until the answer is no error. The old programs have no event to wait for.
pub(super) fn until<T>(
    limit: Duration,
    mut ask: impl FnMut() -> Result<T, Fail>,
) -> Result<T, Fail> {
    let end = Instant::now() + limit;
    loop {
        match ask() {
            Err(_) if Instant::now() < end => crate::clock::pause(Duration::from_millis(400)),
            answer => return answer,
        }
    }
}

/// Reads a CIB with its status.
pub(super) fn document(text: &str, now_ms: u64) -> Result<Document, Fail> {
    xml::read(text, now_ms).map_err(|wrong| Fail::refused(format!("Pacemaker's CIB: {}", wrong[0])))
}

/// Checks that none of these operations is under way. The status shows such a one as done.
pub(super) fn ended(document: &Document, ops: &[&str]) -> Result<(), Fail> {
    let histories = document.status.nodes.values().flat_map(|node| &node.resources);
    let mut pending =
        histories.filter_map(|(id, history)| Some((id, &history.pending.as_ref()?.op)));
    match pending.find(|(_, op)| ops.contains(&op.as_str())) {
        Some((id, op)) => Err(Fail::refused(format!("Pacemaker's {op} of {id} has not ended"))),
        None => Ok(()),
    }
}

impl Old {
    /// Returns this node alone. That needs no cluster of ours.
    pub(super) fn here(shell: &Shell<'_>) -> Self {
        Self { run: shell.hooks.run_program, hosts: BTreeMap::new() }
    }

    /// Returns our nodes, which have to be online.
    pub(super) fn all(shell: &mut Shell<'_>) -> Result<Self, Fail> {
        let (status, mut out) = (shell.daemon.status()?, Self::here(shell));
        for (node, host) in
            remote_run::members(shell, &Vec::from_iter(status.state.nodes().cloned()), true)?
        {
            if !status.nodes.get(&node).is_some_and(|line| line.online) {
                return Err(Fail::with_remedy(
                    format!("{node} is not online"),
                    "`crm cluster start` there",
                ));
            }
            out.hosts.insert(node.clone(), (node != status.me).then_some(host));
        }
        Ok(out)
    }

    pub(super) fn call(&self, program: &str, args: &[&str]) -> Result<String, Fail> {
        (self.run)(program, args).map_err(|error| Fail::refused(error.to_string()))
    }

    /// Runs a command of the shell on a node.
    pub(super) fn on(&self, node: &str, script: &str) -> Result<String, Fail> {
        let (program, args) = match self.hosts.get(node) {
            Some(None) => ("sh", vec!["-c"]),
            Some(Some(host)) => {
                let host = ["--", host.trim_matches(['[', ']'])];
                ("ssh", [&remote_run::OPTIONS[..], &SHARED, &host].concat())
            }
            None => return Err(Fail::refused(format!("{node} is not a member"))),
        };
        self.call(program, &[&args[..], &[script]].concat()).map_err(|fail| {
            // The options of ssh do not help the reader.
            let why = fail.to_string().replacen(&format!("{program} {} ", args.join(" ")), "", 1);
            Fail::refused(format!("on {node}: {why}"))
        })
    }

    /// Runs a command on all nodes at the same time, and returns its output by node.
    pub(super) fn on_all(
        &self,
        script: impl Fn(&str) -> String,
    ) -> Result<BTreeMap<String, String>, Fail> {
        std::thread::scope(|scope| {
            let scripts = self.hosts.keys().map(|node| (node, script(node)));
            let jobs: Vec<_> = scripts
                .map(|(node, script)| {
                    scope.spawn(move || Ok((node.clone(), self.on(node, &script)?)))
                })
                .collect();
            jobs.into_iter()
                .map(|job| job.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
                .collect()
        })
    }

    /// Returns Pacemaker's CIB, as a text and as it applies now.
    pub(super) fn cib(&self) -> Result<(Document, String), Fail> {
        let text = self.call("cibadmin", &["--query"])?;
        Ok((document(&text, crm_host::wall_ms())?, text))
    }

    pub(super) fn maintenance(&self, on: bool) -> Result<(), Fail> {
        self.call("crm_attribute", &["--name", "maintenance-mode", "--update", &on.to_string()])
            .map(drop)
    }

    pub(super) fn target_role(&self, id: &str, role: &str) -> Result<(), Fail> {
        self.call(
            "crm_resource",
            &[
                "--resource",
                id,
                "--meta",
                "--set-parameter",
                "target-role",
                "--parameter-value",
                role,
            ],
        )
        .map(drop)
    }

    /// Waits until Pacemaker has nothing to do.
    pub(super) fn settle(&self) -> Result<(), Fail> {
        let limit = format!("{}s", STEP_LIMIT.as_secs());
        // `crm_resource --wait` returns when the last operation has begun.
        until(STEP_LIMIT, || {
            let waited = self.call("crm_resource", &["--wait", "--timeout", &limit]);
            match waited.and_then(|_| self.cib()) {
                Ok((now, _)) => ended(&now, &["start", "stop", "promote", "demote"]).map(Ok),
                Err(fail) => Ok(Err(fail)),
            }
        })?
    }

    fn ask_drbd(&self, record: &Record, disk: &Disk, question: &str) -> Result<String, Fail> {
        // This node answers faster than another.
        let here = self.hosts.iter().find(|(node, host)| host.is_none() && disk.is_on(node));
        let script = record.for_each(
            |other| other.resource == disk.resource,
            &format!("drbdadm {question} \"$r\""),
        );
        self.on(here.map_or(&disk.source, |(node, _)| node), &script)
    }

    /// Checks that DRBD reaches its second disk.
    pub(super) fn connected(&self, record: &Record) -> Result<(), Fail> {
        for disk in &record.disks {
            if self.ask_drbd(record, disk, "dstate")?.contains("DUnknown") {
                return Err(Fail::refused(format!(
                    "DRBD does not replicate {}: see `dmesg`, and run `drbdadm adjust all` on each node",
                    disk.resource
                )));
            }
        }
        Ok(())
    }

    /// Checks that DRBD shows no primary.
    pub(super) fn demoted(&self, record: &Record) -> Result<(), Fail> {
        for disk in &record.disks {
            if self.ask_drbd(record, disk, "role")?.contains("Primary") {
                return Err(Fail::refused(format!("{} still has a primary", disk.resource)));
            }
        }
        Ok(())
    }

    /// Checks that each DRBD resource is connected and up to date on both sides.
    pub(super) fn in_sync(&self, record: &Record) -> Result<(), Fail> {
        for disk in &record.disks {
            let states = self.ask_drbd(record, disk, "dstate")?;
            // The disk of a peer that is not connected is `DUnknown`.
            if !states.contains('/')
                || states.split(['/', '\n']).any(|s| !matches!(s.trim(), "UpToDate" | ""))
            {
                return Err(Fail::refused(format!(
                    "the disks of {} are {}",
                    disk.resource,
                    states.trim()
                )));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};

    #[test]
    fn the_wait_for_pacemaker_ends_after_its_last_start() {
        static QUERIES: AtomicUsize = AtomicUsize::new(0);
        let run = |program: &str, _: &[&str]| {
            let first = program == "cibadmin" && QUERIES.fetch_add(1, Ordering::Relaxed) == 0;
            let (call, code, status) = if first { (-1, 193, -1) } else { (5, 0, 0) };
            let agent = "id='ip' class='ocf' provider='heartbeat' type='Dummy'";
            Ok(format!(
                "<cib><configuration><crm_config/><nodes><node id='1' uname='alpha'/></nodes>
                <resources><primitive {agent}/></resources><constraints/></configuration><status>
                <node_state id='1' uname='alpha' in_ccm='true' crmd='online' join='member'>
                <lrm id='1'><lrm_resources><lrm_resource {agent}>
                <lrm_rsc_op id='ip_last_0' operation='start' interval='0' call-id='{call}'
                    rc-code='{code}' op-status='{status}' transition-key='1:1:0:x'/>
                </lrm_resource></lrm_resources></lrm></node_state></status></cib>"
            ))
        };
        Old { run, hosts: BTreeMap::new() }.settle().unwrap();
        assert_eq!(QUERIES.load(Ordering::Relaxed), 2);
    }

    #[test]
    fn an_error_names_the_node_and_the_command_only() {
        let run = |program: &str, args: &[&str]| {
            Err(std::io::Error::other(format!("{program} {}: busy", args.join(" "))))
        };
        let hosts = BTreeMap::from([("delta".to_owned(), Some("[::1]".to_owned()))]);
        let fail = Old { run, hosts }.on("delta", "drbdadm down r0").unwrap_err();
        assert_eq!(fail.to_string(), "on delta: drbdadm down r0: busy");
    }
}
