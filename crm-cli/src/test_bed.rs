//! A cluster for tests: the real replicated state behind the [`Daemon`] trait, with the names of
//! the agents that the NFS example uses.

use crate::fail::Fail;
use crate::run;
use crate::shell::{
    FenceAgent, FenceTrial, Hooks, InitArgs, JoinArgs, NodeSettings, Options, Shell,
};
use crate::ui::Ui;
use crm_core::check::{AgentCatalog, AgentInfo, ListedAgents};
use crm_core::cib::{AgentName, Cib, Replica, Role};
use crm_core::fencing::{Answer, Answers, Config};
use crm_core::operation::Operation;
use crm_core::shared_map::SharedMap;
use crm_core::status::{NodeStatus, ResourceHistory};
use crm_core::store::{Command, Disarmed, Member, Outcome, State, TrialStep};
use crm_operations::admission::{Facts, admit};
use crm_policy::plan::{Instance, Placement, Plan};
use crm_proto::block::{DiskState, ReplicaReport};
use crm_proto::client::Daemon;
use crm_proto::connection::CallError;
use crm_proto::local::{Divergence, Mode, NodeLine, Reply, Request, StatusReply};
use crm_proto::peer::DiskWork;
use jiff::tz::TimeZone;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::time::Instant;

/// The NFS example's statements, as pasted.
pub(crate) const NFS_EXAMPLE: &str = "\
property stonith-enabled=false
property no-quorum-policy=ignore
primitive drbd_nfs ocf:linbit:drbd \\
	params drbd_resource=r0 \\
	op monitor interval=15s
primitive fs_nfs Filesystem \\
	params device=\"/dev/drbd0\" directory=\"/srv\" fstype=ext4 options=\"noatime,nodiratime\" \\
	op start interval=0 timeout=60 \\
	op stop interval=0 timeout=120
primitive nfs nfsserver \\
	params nfs_init_script=\"/etc/init.d/nfs-kernel-server\" nfs_shared_infodir=\"/srv/nfs_shared\" \\
        nfs_ip=nfs.mydomain.com \\
	op monitor interval=5s
group HA fs_nfs nfs \\
	meta target-role=Started
ms ms_drbd_nfs drbd_nfs \\
	meta master-max=1 master-node-max=1 clone-max=2 clone-node-max=1 notify=true
order fs-nfs-before-nfs inf: fs_nfs:start nfs:start
location loc ms_drbd_nfs 100: alpha
order ms-drbd-nfs-before-fs-nfs inf: ms_drbd_nfs:promote fs_nfs:start
colocation ms-drbd-nfs-with-ha inf: ms_drbd_nfs:Master HA
show
commit
quit
";

/// Returns the agents of the test clusters.
pub(crate) fn catalog() -> Box<dyn AgentCatalog> {
    let agent = |name: &str, params: &[&str]| {
        let params = params.iter().map(|p| ((*p).to_owned(), false)).collect();
        (name.to_owned(), AgentInfo::new(params))
    };
    Box::new(ListedAgents(BTreeMap::from([
        agent("ocf:linbit:drbd", &["drbd_resource"]),
        agent("ocf:heartbeat:Filesystem", &["device", "directory", "fstype", "options"]),
        agent("ocf:heartbeat:nfsserver", &["nfs_init_script", "nfs_shared_infodir", "nfs_ip"]),
        agent("ocf:heartbeat:Dummy", &["state", "fake"]),
        agent("stonith:fence_x", &["ip"]),
    ])))
}

/// The metadata of the only agent that describes itself.
const DUMMY: &str = "\
<resource-agent name=\"Dummy\"><shortdesc>Does nothing</shortdesc><longdesc>It keeps a file.</longdesc>
<parameters><parameter name=\"state\" required=\"0\"><shortdesc>The file</shortdesc>
<content type=\"string\" default=\"/run/d.state\"/></parameter>
<parameter name=\"fake\" required=\"1\"><shortdesc>Not used</shortdesc>
<content type=\"select\"><option value=\"yes\"/><option value=\"no\"/></content></parameter></parameters>
<actions><action name=\"start\" timeout=\"10s\"/><action name=\"monitor\" timeout=\"20s\" interval=\"10s\"/>
</actions></resource-agent>";

/// Returns the metadata of an agent of the test clusters.
pub(crate) fn metadata(agent: &AgentName) -> anyhow::Result<String> {
    anyhow::ensure!(agent.kind == "Dummy", "`{agent}` is not installed here");
    Ok(DUMMY.to_owned())
}

fn no_init(_: InitArgs) -> anyhow::Result<String> {
    anyhow::bail!("founded already")
}

fn no_join(_: JoinArgs) -> anyhow::Result<String> {
    anyhow::bail!("joined already")
}

fn described(agent: &str) -> anyhow::Result<FenceAgent> {
    anyhow::ensure!(agent == "fence_x", "there is no agent `{agent}`");
    Ok(FenceAgent { about: "a test device".to_owned(), params: Vec::new() })
}

fn tried(_: &str, params: &BTreeMap<String, String>) -> anyhow::Result<FenceTrial> {
    let other = params.keys().find(|name| *name != "ip" && !name.starts_with("pcmk_"));
    Ok(match other {
        Some(name) => FenceTrial::Wrong(vec![format!("fence_x has no parameter `{name}`")]),
        None if params.values().any(|value| value == "silent") => {
            FenceTrial::Silent("login refused".to_owned())
        }
        None => FenceTrial::Works,
    })
}

/// Finds every secret readable but those of files called `gone`.
fn readable(_: &str, name: &str, value: &str) -> anyhow::Result<()> {
    anyhow::ensure!(!value.ends_with("/gone"), "cannot read the secret `{name}`");
    Ok(())
}

/// A cluster of the nodes alpha and delta, as seen from alpha.
pub(crate) struct Bed {
    /// The replicated state.
    pub(crate) state: State,
    /// A command of another operator that is applied just before the next commit.
    pub(crate) meanwhile: Option<Command>,
    /// This node's mode.
    pub(crate) mode: Mode,
    pub(crate) reversions: BTreeMap<String, crm_proto::local::ReversionLine>,
    /// The mode that this node takes while the next stream is read.
    pub(crate) next_mode: Option<Mode>,
    /// How many more requests blockd refuses as busy.
    pub(crate) busy: u32,
    /// Error message of the fence devices. `None`: they work.
    pub(crate) device_fails: Option<String>,
    /// The diverged states, if the cluster has diverged.
    pub(crate) divergence: Option<Divergence>,
    /// The last merge request: both versions and the merged configuration.
    pub(crate) merged: Option<(u64, u64, Cib)>,
    /// Commands that are applied while a command waits, one before each further reply.
    pub(crate) later: Vec<Command>,
    /// A node that is offline.
    pub(crate) away: Option<String>,
    /// The agents that each node lacks. `None`: the daemon is too old to say.
    pub(crate) missing_agents: Option<BTreeMap<String, BTreeSet<String>>>,
    /// The users and groups of each node.
    pub(crate) accounts: crate::accounts::Accounts,
    /// The commands run on a terminal, and the operator gives this answer.
    pub(crate) terminal: Option<bool>,
    /// Changes each status before it is sent.
    pub(crate) retouch: fn(&mut StatusReply),
    /// crmd does not run on this node.
    pub(crate) down: bool,
    /// The agents that are known on this machine (`Hooks::agent_catalog`).
    pub(crate) agents: fn() -> Box<dyn AgentCatalog>,
    /// Stands in for the programs of this machine (`Hooks::run_program`).
    pub(crate) programs: fn(&str, &[&str]) -> std::io::Result<String>,
    /// Returns the settings of this node (`Hooks::node_settings`).
    pub(crate) settings: fn() -> anyhow::Result<Option<NodeSettings>>,
    /// Number of requests received.
    pub(crate) asked: usize,
    /// Volumes as blockd of this node sees them.
    pub(crate) volumes: Vec<crm_proto::block::VolumeStatus>,
    /// The disks that exist, by node and path.
    pub(crate) disks: BTreeMap<(String, String), crm_proto::block::DiskReport>,
    /// Reason for which blockd refuses all volumes, if it does.
    pub(crate) refuses: Option<String>,
    /// The environment of the commands.
    pub(crate) options: Options,
}

impl Bed {
    /// Creates a cluster with two members and no resources.
    pub(crate) fn new() -> Self {
        let mut state = State::default();
        let found = Command::Found { name: "lab".to_owned(), uuid: "u-1".to_owned() };
        assert!(matches!(state.apply(found), Outcome::Done { .. }));
        for (raft_id, name) in [(1, "alpha"), (2, "delta")] {
            let member = Member::new(raft_id, format!("{name}:5406"));
            state.apply(Command::SetMember { name: name.to_owned(), member });
        }
        Self {
            state,
            busy: 0,
            device_fails: None,
            meanwhile: None,
            mode: Mode::Leader,
            reversions: BTreeMap::new(),
            next_mode: None,
            divergence: None,
            merged: None,
            later: Vec::new(),
            away: None,
            missing_agents: Some(BTreeMap::new()),
            accounts: BTreeMap::new(),
            terminal: None,
            retouch: |_| {},
            down: false,
            agents: catalog,
            programs: |program, _| Err(std::io::Error::other(format!("{program} is not there"))),
            settings: || Ok(Some(NodeSettings::default())),
            asked: 0,
            volumes: Vec::new(),
            disks: BTreeMap::new(),
            refuses: None,
            options: Options::default(),
        }
    }

    /// Creates a cluster and commits the NFS example's configuration with `crm configure`.
    pub(crate) fn seeded() -> Self {
        let mut bed = Self::new();
        let file = Scratch::new("seed.crm", NFS_EXAMPLE);
        let (code, _, words) = bed.crm(&["configure", "-f", &file.path()]);
        assert_eq!(code, 0, "{words}");
        bed
    }

    /// Runs the command and returns its exit code, standard output and standard error.
    pub(crate) fn crm(&mut self, words: &[&str]) -> (u8, String, String) {
        let hooks = Hooks {
            agent_catalog: self.agents,
            agent_metadata: metadata,
            cluster_init: no_init,
            cluster_join: no_join,
            fence_agents: || vec![("fence_x".to_owned(), "a test device".to_owned())],
            fence_agent: described,
            fence_try: tried,
            run_program: self.programs,
            node_settings: self.settings,
            secret_check: readable,
            check_destination: |_, to| Ok(to.url.clone()),
            prepare_web: |_| Ok(String::new()),
            nfs_probe: |_, _, _| anyhow::bail!("there is no NFS client here"),
        };
        let options = self.options.clone();
        let mut ui = Ui::memory_with(self.terminal);
        let mut args = vec![OsString::from("crm")];
        args.extend(words.iter().map(OsString::from));
        let code = {
            let mut shell = Shell {
                daemon: self,
                ui: &mut ui,
                hooks: &hooks,
                zone: TimeZone::UTC,
                force: false,
                options,
            };
            run(&mut shell, args)
        };
        let (out, err) = ui.taken();
        (code, out, err)
    }

    /// Records that `resource` has `role` on `node`.
    pub(crate) fn runs(&mut self, node: &str, resource: &str, role: Role) {
        let history = ResourceHistory { role: Some(role), ..ResourceHistory::default() };
        self.history(node).insert(resource.to_owned(), history);
    }

    /// Returns the histories of a node's resources.
    pub(crate) fn history(&mut self, node: &str) -> &mut SharedMap<String, ResourceHistory> {
        let status: &mut NodeStatus = self.state.status.nodes.entry(node.to_owned()).or_default();
        &mut status.resources
    }

    /// Sets or removes a transient attribute.
    fn set_attribute(&mut self, node: &str, name: &str, value: Option<&str>) -> Outcome {
        let attrs = vec![(name.to_owned(), value.map(str::to_owned))];
        self.state.apply(Command::SetAttrs { node: node.to_owned(), session: None, attrs })
    }

    /// Records a node's report about its replica of a volume.
    pub(crate) fn report(
        &mut self,
        volume: &str,
        node: &str,
        disk: DiskState,
        problem: Option<&str>,
    ) {
        let day0 = self.state.cib.volume(volume).map_or(0, |v| v.day0);
        let (problem, refused) = (problem.map(str::to_owned), self.refuses.is_some());
        let primary = crm_core::report::replicas::report(&self.state, volume, node)
            .is_some_and(|r| r.primary);
        let report = ReplicaReport { problem, refused, primary, ..ReplicaReport::new(disk, day0) };
        let text = serde_json::to_string(&report).unwrap();
        let status: &mut NodeStatus = self.state.status.nodes.entry(node.to_owned()).or_default();
        status.attrs.insert(ReplicaReport::attribute(volume), text);
    }

    /// Makes the nodes accept the configured volumes, or refuse them if `refuses` is set.
    fn follow_volumes(&mut self) {
        let (disk, why) = match self.refuses.clone() {
            Some(why) => (DiskState::Diskless, Some(why)),
            None => (DiskState::UpToDate, None),
        };
        let volumes = self.state.cib.volumes.clone();
        let known = |name: &String| {
            volumes.iter().any(|v| *name == ReplicaReport::attribute(&v.name))
                || !name.starts_with(&ReplicaReport::attribute(""))
        };
        for node in self.state.status.nodes.values_mut() {
            node.attrs.retain(|name, _| known(name));
        }
        for volume in volumes {
            for replica in &volume.replicas {
                self.report(&volume.name, &replica.node, disk, why.as_deref());
            }
        }
    }

    fn on_disk(&self, node: &str, work: &DiskWork) -> Reply {
        use crm_proto::block::Reply::{Disk, Ok, Refused};
        if self.away.as_deref() == Some(node) {
            return Reply::Refused { why: format!("{node} is not online"), remedy: String::new() };
        }
        let DiskWork::Inspect { disk } = work else { return Reply::Block(Ok) };
        Reply::Block(match self.disks.get(&(node.to_owned(), disk.clone())) {
            Some(report) => Disk(Box::new(report.clone())),
            None => Refused { code: "disk".to_owned(), why: format!("{disk}: no such file") },
        })
    }

    /// Admits a change as the daemon does, and applies it.
    fn write(&mut self, command: Command, force: bool) -> Reply {
        let mut inspect = |Replica { node, disk }: &Replica| {
            self.on_disk(node, &DiskWork::Inspect { disk: disk.clone() }).disk_report(node)
        };
        let catalog = (self.agents)();
        let mut facts = Facts { catalog: catalog.as_ref(), inspect: &mut inspect, force };
        let outcome = match admit(&self.state, command, &mut facts) {
            Ok(command) => self.state.apply(command),
            Err(refusal) => return Reply::Denied(refusal),
        };
        self.follow_volumes();
        Reply::Outcome(outcome)
    }

    fn fencing(&self, now_ms: u64) -> Reply {
        let config = Config::read(&self.state.cib, &BTreeMap::new(), 0);
        let coverage = config.coverage(&Answers::default(), &BTreeSet::new(), now_ms);
        let history = Box::new(self.state.fencing.history.clone());
        Reply::Fencing { coverage, pending: BTreeSet::new(), history }
    }

    fn revision(&self, version: u64) -> Reply {
        let found = self.state.revisions.iter().find(|r| r.version == version);
        Reply::Revision(found.map(|r| Box::new(r.as_ref().clone())))
    }

    fn lines(&self) -> Reply {
        match &self.divergence {
            Some(lines) => Reply::Divergence(Box::new(lines.clone())),
            None => {
                let why = "the cluster has not diverged".to_owned();
                Reply::Refused { why, remedy: String::new() }
            }
        }
    }

    fn merge(&mut self, (base, theirs): (u64, u64), cib: &Cib) -> Reply {
        self.merged = Some((base, theirs, cib.clone()));
        Reply::Said("delta gives up its line".to_owned())
    }

    fn device_says(&self) -> Reply {
        Reply::FenceAnswer(Answer {
            exit: Some(i32::from(self.device_fails.is_some())),
            stdout: String::new(),
            message: self.device_fails.clone().unwrap_or_default(),
        })
    }

    /// Returns the status that the daemon would send.
    pub(crate) fn picture(&self) -> StatusReply {
        let alone = self.mode == Mode::Alone;
        let there = |name: &str| {
            (!alone || name == "alpha") && self.away.as_deref().is_none_or(|away| away != name)
        };
        let line = |name: &str| NodeLine {
            alive: there(name),
            online: there(name),
            standby: self.state.in_standby(name),
            address: format!("{name}:5406"),
            links: Vec::new(),
        };
        let mut plan = Plan::default();
        for primitive in self.state.cib.primitives() {
            let now: Vec<(String, Role)> = ["alpha", "delta"]
                .into_iter()
                .filter(|n| line(n).online)
                .filter_map(|n| {
                    let status = self.state.status.nodes.get(n)?;
                    let role = status.resources.get(&primitive.id)?.role?;
                    (role != Role::Stopped).then(|| (n.to_owned(), role))
                })
                .collect();
            let node = now.first().map(|(n, _)| n.clone());
            let instance = Instance { resource: primitive.id.clone(), number: 0 };
            plan.placements.push(Placement { instance, now, node, role: Role::Started });
        }
        let mut reply = StatusReply {
            situation: None,
            me: "alpha".to_owned(),
            mode: self.mode,
            leader: (!alone).then(|| "delta".to_owned()),
            quorate: !alone,
            voters: BTreeSet::new(),
            votes: None,
            waiting: None,
            standing: String::new(),
            generations: Vec::new(),
            reversions: self.reversions.clone(),
            witnesses: BTreeMap::new(),
            version: "0.1.0".to_owned(),
            nodes: ["alpha", "delta"].into_iter().map(|n| (n.to_owned(), line(n))).collect(),
            state: self.state.clone(),
            plan,
            busy: false,
            dead_after_ms: 1_000,
            now_ms: 1_544_450_001_000,
        };
        (self.retouch)(&mut reply);
        reply
    }

    #[expect(clippy::too_many_lines, reason = "one table")]
    fn answer(&mut self, request: &Request) -> Reply {
        let author = "root@alpha".to_owned();
        let when_ms = 1_544_449_223_000;
        match request {
            Request::Status | Request::ConfirmedStatus | Request::Watch => {
                Reply::Status(Box::new(self.picture()))
            }
            Request::Text => Reply::Said(crm_core::text::show(&self.state.cib)),
            Request::Cib => {
                let cib = std::sync::Arc::clone(&self.state.cib);
                Reply::Cib { version: self.state.version, cib }
            }
            Request::Commit { base, cib, message } => {
                if let Some(command) = self.meanwhile.take() {
                    self.state.apply(command);
                }
                let (base, cib, message) = (*base, cib.clone(), message.clone());
                self.write(Command::CommitCib { base, cib, author, message, when_ms }, false)
            }
            Request::Operate { operation: Operation::Configure { base, cib }, force, message } => {
                let (base, cib, message) = (*base, cib.clone(), message.clone());
                self.write(Command::CommitCib { base, cib, author, message, when_ms }, *force)
            }
            Request::Edit { edits, message } => {
                let (edits, message) = (edits.clone(), message.clone());
                self.write(Command::Edit { edits, author, message, when_ms }, false)
            }
            Request::Cleanup { resource, node } => Reply::Outcome(
                self.state
                    .apply(Command::Cleanup { resource: resource.clone(), node: node.clone() }),
            ),
            Request::DecideReplica { volume, node, decision } => {
                Reply::Outcome(self.state.apply(Command::DecideReplica {
                    volume: volume.clone(),
                    node: node.clone(),
                    decision: *decision,
                }))
            }
            Request::WaitIdle { version, .. } => {
                let next = (!self.later.is_empty()).then(|| self.later.remove(0));
                let moved = next.map(|next| self.state.apply(next)).is_some();
                Reply::Waited { idle: !moved && *version <= self.state.version }
            }
            Request::CommitOnTrial { base, cib, message, for_ms } => {
                let (cib, author, message) = (cib.clone(), String::new(), message.clone());
                let commit =
                    Box::new(Command::CommitCib { base: *base, cib, author, message, when_ms: 0 });
                Reply::Outcome(
                    self.state
                        .apply(Command::Trial(TrialStep::Begin { commit, until_ms: *for_ms })),
                )
            }
            Request::Confirm => {
                Reply::Outcome(self.state.apply(Command::Trial(TrialStep::Confirm)))
            }
            Request::Ticket { name, ticket } => Reply::Outcome(
                self.state.apply(Command::Ticket { name: name.clone(), ticket: *ticket }),
            ),
            Request::Rename { name } => {
                Reply::Outcome(self.state.apply(Command::Rename { name: name.clone() }))
            }
            Request::Revision { version } => self.revision(*version),
            Request::Incidents => {
                Reply::Incidents(Vec::from_iter(self.state.incidents.iter().map(|i| (**i).clone())))
            }
            Request::SetChannel { name, channel } => {
                let (name, channel) = (name.clone(), channel.clone());
                self.write(
                    Command::Alert(crm_core::alarm::AlertEntry::Channel { name, channel }),
                    false,
                )
            }
            Request::SetSecret { file, .. } if file.starts_with("secret.alert") => {
                Reply::Said(String::new())
            }
            Request::Timeline => Reply::Timeline(Vec::new()),
            Request::Volumes => Reply::Block(crm_proto::block::Reply::Status(self.volumes.clone())),
            Request::Divergence => self.lines(),
            Request::Merge { base, theirs, cib, .. } => self.merge((*base, *theirs), cib),
            Request::Force { .. } => Reply::Said("forced".to_owned()),
            Request::Token { ttl_s } => Reply::Token(format!("token-for-{ttl_s}s")),
            Request::OnDisk { node, work } => self.on_disk(node, work),
            Request::Block(_) if self.busy > 0 => {
                self.busy -= 1;
                let (code, why) = ("busy".to_owned(), "the volume is primary".to_owned());
                Reply::Block(crm_proto::block::Reply::Refused { code, why })
            }
            Request::Block(_) => Reply::Block(crm_proto::block::Reply::Ok),
            Request::Fence { request, .. } => {
                self.state.apply(Command::AskFencing { request: request.clone() });
                Reply::Waited { idle: false }
            }
            Request::Fencing => self.fencing(when_ms),
            Request::FenceCheck { .. } => self.device_says(),
            Request::Disarm { for_ms, reason } => {
                let disarmed = for_ms.map(|for_ms| Disarmed {
                    until_ms: when_ms + for_ms,
                    since_ms: when_ms,
                    by: author,
                    reason: reason.clone(),
                });
                Reply::Outcome(self.state.apply(Command::Disarm { disarmed }))
            }
            Request::MissingAgents { agents } => match self.missing_agents.clone() {
                Some(mut nodes) => {
                    nodes.values_mut().for_each(|missing| missing.retain(|a| agents.contains(a)));
                    Reply::MissingAgents(nodes)
                }
                None => Reply::Refused { why: "unknown variant".to_owned(), remedy: String::new() },
            },
            Request::Accounts { .. } => Reply::Accounts(self.accounts.clone()),
            Request::ProbeAddress { .. } => Reply::AddressOwner(None),
            Request::SetAttr { name, value } => {
                self.set_attribute("alpha", name, value.as_deref());
                Reply::Waited { idle: true }
            }
            Request::SetNodeAttr { node, name, value } => {
                Reply::Outcome(self.set_attribute(node, name, value.as_deref()))
            }
            // The commands make the steps of their jobs themselves, as with an older daemon.
            Request::Operate { .. }
            | Request::CancelJob(_)
            | Request::GetAttr { .. }
            | Request::RemoveNode { .. }
            | Request::CancelWait
            | Request::SetSecret { .. }
            | Request::Leave
            | Request::Renew { .. }
            | Request::Relocate { .. }
            | Request::Events { .. }
            | Request::Changed { .. }
            | Request::VolumesOf { .. }
            | Request::TestChannel { .. }
            | Request::Silence { .. }
            | Request::PauseJob { .. }
            | Request::CreateApiToken { .. }
            | Request::RevokeApiToken { .. }
            | Request::LoginLink
            | Request::Redeem { .. }
            | Request::Login { .. }
            | Request::Storage(_)
            | Request::Logout => {
                Reply::Refused { why: "not asked in tests".to_owned(), remedy: String::new() }
            }
        }
    }
}

impl Daemon<Fail> for Bed {
    fn call(&mut self, request: &Request) -> Result<Reply, CallError> {
        self.asked += 1;
        if self.down {
            let source = std::io::ErrorKind::NotFound.into();
            return Err(CallError::Connect { path: "crmd.sock".to_owned(), source });
        }
        Ok(self.answer(request))
    }

    fn stream(
        &mut self,
        request: &Request,
        _: Option<Instant>,
        each: &mut dyn FnMut(Reply) -> bool,
    ) -> Result<(), CallError> {
        while each(self.call(request)?) {
            if let Some(mode) = self.next_mode.take() {
                self.mode = mode;
            } else if self.later.is_empty() {
                break;
            } else {
                let next = self.later.remove(0);
                self.state.apply(next);
            }
        }
        Ok(())
    }
}

/// A temporary file that is deleted when it is dropped.
pub(crate) struct Scratch(std::path::PathBuf);

impl Scratch {
    /// Creates a unique file whose name ends in `name`.
    pub(crate) fn new(name: &str, text: &str) -> Self {
        use std::sync::atomic::{AtomicU32, Ordering};
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let file = format!("crm-cli-test-{}-{number}-{name}", std::process::id());
        let path = std::env::temp_dir().join(file);
        std::fs::write(&path, text).unwrap();
        Self(path)
    }

    /// Returns its path.
    pub(crate) fn path(&self) -> String {
        self.0.display().to_string()
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        std::fs::remove_file(&self.0).unwrap();
    }
}

/// Returns a configuration as text.
pub(crate) fn shown(cib: &Cib) -> String {
    crm_core::text::show(cib)
}
