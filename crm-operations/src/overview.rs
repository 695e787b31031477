//! The cluster at one look: what the web page, the API and `crm top` show first.

use crate::problem::serving::{down, managed, places};
use crate::problem::{self, Problem, Severity, Subject};
use crate::safety::overview::needed;
use crate::status::leases::Lease;
use crate::status::picture::{NodeKind, NodeState, Picture, Prim, Tree};
use crate::status::replicas::{self, Condition};
use crate::storage::view::{self, SiteView};
use crm_core::cib::{Cib, Constraint};
use crm_core::operation::Job;
use crm_core::refusal::{Code, Refusal};
use crm_core::report::{DiskState, Mode, StatusReply};
use jiff::tz::TimeZone;
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// How well something is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Health {
    /// It is out of service on purpose, or not known.
    Idle,
    /// All is well.
    Good,
    /// It needs attention.
    Warning,
    /// It does not work.
    Critical,
}

/// The whole cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Overview {
    /// The name of the cluster.
    pub cluster: String,
    /// The member that has answered.
    pub seen_by: String,
    /// It has a quorum. Otherwise it does not know what the others do.
    pub quorate: bool,
    /// The version of the configuration.
    pub version: u64,
    /// As `crm status --check` judges it.
    pub health: Health,
    /// That in a few words.
    pub verdict: String,
    /// The worst first.
    pub problems: Vec<Problem>,
    /// The nodes, then the witnesses.
    pub nodes: Vec<Member>,
    /// The top-level resources, the worst first.
    pub services: Vec<Service>,
    /// The volumes.
    pub volumes: Vec<Volume>,
    /// The pools, the worst first, and then the fullest.
    pub pools: Vec<Pool>,
    /// The jobs that have not ended.
    pub jobs: Vec<JobState>,
}

/// A node or a witness.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Member {
    /// Its name.
    pub name: String,
    /// `node`, `witness`, `remote` or `guest`.
    pub kind: &'static str,
    /// `online`, `standby`, `maintenance`, `pending`, `lost` or `offline`.
    pub state: &'static str,
    /// How well it is.
    pub health: Health,
    /// It is the leader.
    pub leader: bool,
    /// All services go on if it stops in order. Null if that is not known.
    pub may_stop: Option<bool>,
    /// All services go on if it fails. Null if that is not known.
    pub may_fail: Option<bool>,
}

/// A top-level resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Service {
    /// Its id.
    pub id: String,
    /// Its description.
    pub description: Option<String>,
    /// `running`, `failed`, `down`, `unknown`, `stopped` or `unmanaged`.
    pub state: &'static str,
    /// How well it is.
    pub health: Health,
    /// The nodes on which it serves. Of a promotable one: where it is promoted.
    pub nodes: Vec<String>,
    /// The volumes that it has to run with.
    pub volumes: Vec<String>,
    /// It is a fence device, or only manages the volume of another service.
    pub auxiliary: bool,
    /// Its primitives.
    pub parts: Vec<Part>,
}

/// A primitive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Part {
    /// Its id.
    pub id: String,
    /// Its agent.
    pub agent: String,
    /// By node: `Started`, `Promoted`, `Unpromoted`, `FAILED`, `UNCLEAN` or `UNKNOWN`.
    pub states: BTreeMap<String, &'static str>,
}

/// A volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Volume {
    /// Its name.
    pub name: String,
    /// Its size in bytes.
    pub size_bytes: u64,
    /// How well it is.
    pub health: Health,
    /// Its replicas.
    pub replicas: Vec<Replica>,
    /// Who uses and serves it. Null unless it has clients or `auto-promote`.
    pub lease: Option<Lease>,
}

/// A replica of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Replica {
    /// Its node.
    pub node: String,
    /// Its disk.
    pub disk: String,
    /// `up to date`, `behind`, `disk failed`, `split brain`, `unknown`, `not loaded`, `following`
    /// or `catching up`.
    pub state: &'static str,
    /// How well it is.
    pub health: Health,
    /// The volume is in use there.
    pub primary: bool,
}

/// A pool.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Pool {
    /// Its name.
    pub name: String,
    /// How well it is on its worst node.
    pub health: Health,
    /// How full it is on its fullest node. Null if no node reports it.
    pub used_percent: Option<u64>,
    /// Its parts.
    pub nodes: Vec<Site>,
}

/// The part of a pool on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Site {
    /// Its numbers.
    #[serde(flatten)]
    pub view: SiteView,
    /// How much of the metadata space of a thin pool of LVM is used.
    pub metadata_percent: Option<u8>,
    /// How well it is.
    pub health: Health,
}

impl Site {
    /// Says in a few words how full it is.
    #[must_use]
    pub fn state(&self) -> String {
        match (&self.view.problem, self.health) {
            (None, _) => format!("{} % full", self.view.used_percent),
            (Some(_), Health::Idle) => "unknown".to_owned(),
            (Some(_), _) => "unusable".to_owned(),
        }
    }
}

/// An operation of several steps.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct JobState {
    /// Its number.
    pub id: u64,
    /// The command.
    pub command: String,
    /// Who has asked for it.
    pub author: String,
    /// When it began, in milliseconds since the epoch.
    pub began_ms: u64,
    /// What it does now. When it has ended: `finished`, `undone` or `failed`.
    pub state: &'static str,
    /// It has not ended.
    pub open: bool,
    /// What it has to say.
    pub notes: Vec<String>,
    /// Why it does not finish.
    pub trouble: Option<Refusal>,
}

impl From<&Job> for JobState {
    fn from(job: &Job) -> Self {
        Self {
            id: job.id.0,
            command: job.command.clone(),
            author: job.author.clone(),
            began_ms: job.began_ms,
            state: job.doing(),
            open: job.is_open(),
            notes: job.progress.notes.clone(),
            trouble: job.progress.trouble.clone(),
        }
    }
}

impl From<Severity> for Health {
    fn from(severity: Severity) -> Self {
        match severity {
            Severity::Notice => Self::Idle,
            Severity::Warning => Self::Warning,
            Severity::Critical => Self::Critical,
        }
    }
}

impl Overview {
    /// Sums a status up.
    #[must_use]
    pub fn new(reply: &StatusReply, zone: &TimeZone) -> Self {
        let picture = Picture::new(reply);
        let problems = problem::all(&picture, zone);
        let services = services(&picture, &problems);
        let worst = problems.iter().map(|problem| Health::from(problem.severity)).max();
        let health = worst.unwrap_or(Health::Good).max(Health::Good);
        Self {
            cluster: reply.state.cluster_name.clone(),
            seen_by: reply.me.clone(),
            quorate: reply.may_run(),
            version: reply.state.version,
            health,
            verdict: verdict(reply, health, &services),
            nodes: members(&picture),
            volumes: reply.state.cib.volumes.iter().map(|v| volume(reply, v)).collect(),
            pools: pools(reply, &problems),
            jobs: reply.state.jobs.open().map(JobState::from).collect(),
            services,
            problems,
        }
    }

    /// Returns a member.
    ///
    /// # Errors
    /// There is none of that name.
    pub fn member(&self, name: &str) -> Result<&Member, Refusal> {
        self.nodes.iter().find(|member| member.name == name).ok_or_else(|| missing("node", name))
    }

    /// Returns the service that is or contains a resource.
    ///
    /// # Errors
    /// There is none of that name.
    pub fn service(&self, id: &str) -> Result<&Service, Refusal> {
        let has =
            |service: &&Service| service.id == id || service.parts.iter().any(|part| part.id == id);
        self.services.iter().find(has).ok_or_else(|| missing("resource", id))
    }

    /// Returns a volume.
    ///
    /// # Errors
    /// There is none of that name.
    pub fn volume(&self, name: &str) -> Result<&Volume, Refusal> {
        self.volumes
            .iter()
            .find(|volume| volume.name == name)
            .ok_or_else(|| missing("volume", name))
    }

    /// Returns a pool.
    ///
    /// # Errors
    /// There is none of that name.
    pub fn pool(&self, name: &str) -> Result<&Pool, Refusal> {
        self.pools.iter().find(|pool| pool.name == name).ok_or_else(|| missing("pool", name))
    }

    /// Returns the replica of a volume on a node.
    #[must_use]
    pub fn replica(&self, volume: &str, node: &str) -> Option<&Replica> {
        let volume = self.volumes.iter().find(|own| own.name == volume)?;
        volume.replicas.iter().find(|replica| replica.node == node)
    }

    /// Says in one sentence whether the cluster survives the next failure.
    #[must_use]
    pub fn safety(&self) -> Option<String> {
        self.nodes.iter().find(|member| member.may_fail.is_some())?;
        let needed = self.nodes.iter().filter(|member| member.may_fail == Some(false));
        let needed: Vec<&str> = needed.map(|member| member.name.as_str()).collect();
        Some(match needed.as_slice() {
            [] => "Any one member may fail.".to_owned(),
            [one] => format!("Services stop if {one} fails."),
            several => format!("Services stop if one of {} fails.", problem::few(several)),
        })
    }
}

pub(crate) fn missing(kind: &str, name: &str) -> Refusal {
    Refusal::new(Code::NotFound, format!("there is no {kind} `{name}`")).about(name)
}

fn verdict(reply: &StatusReply, health: Health, services: &[Service]) -> String {
    let down = services.iter().filter(|s| s.health == Health::Critical && !s.auxiliary);
    match (down.collect::<Vec<_>>().as_slice(), health) {
        _ if !reply.may_run() && reply.mode != Mode::Alone => format!("{} has no quorum", reply.me),
        ([one], _) => format!("{} is not running", one.id),
        (several @ [_, ..], _) => format!("{} services are not running", several.len()),
        ([], Health::Critical) => "The cluster needs you now".to_owned(),
        ([], Health::Warning) => "Something needs attention".to_owned(),
        ([], Health::Good | Health::Idle) => "All is well".to_owned(),
    }
}

fn members(picture: &Picture<'_>) -> Vec<Member> {
    let (reply, needed) = (picture.reply, needed(picture));
    let member = |name: &String, kind, (state, health)| {
        let counts = matches!(kind, "node" | "witness") && health <= Health::Good;
        let spare = |list: &Vec<&str>| !list.contains(&name.as_str());
        let needed = needed.as_ref().filter(|_| counts);
        Member {
            name: name.clone(),
            kind,
            state,
            health,
            leader: reply.leader.as_ref() == Some(name),
            may_stop: needed.map(|needed| spare(&needed.stop)),
            may_fail: needed.map(|needed| spare(&needed.loss)),
        }
    };
    let nodes = picture.nodes.iter().map(|node| {
        let kind = match node.kind {
            NodeKind::Member => "node",
            NodeKind::Remote => "remote",
            NodeKind::Guest => "guest",
        };
        let state = match node.state {
            NodeState::Online if node.maintenance => ("maintenance", Health::Idle),
            NodeState::Online if node.standby => ("standby", Health::Idle),
            NodeState::Online => ("online", Health::Good),
            NodeState::Pending => ("pending", Health::Warning),
            NodeState::Unclean => ("lost", Health::Critical),
            NodeState::Offline => ("offline", Health::Warning),
        };
        member(&node.name, kind, state)
    });
    let witnesses = reply.witnesses.iter().map(|(name, alive)| {
        let state = if *alive { ("online", Health::Good) } else { ("offline", Health::Warning) };
        member(name, "witness", state)
    });
    nodes.chain(witnesses).collect()
}

/// Returns the volumes that each top-level resource is colocated with.
fn volumes_of<'p>(picture: &'p Picture<'_>, cib: &'p Cib) -> BTreeMap<&'p str, BTreeSet<&'p str>> {
    let mut tops = BTreeMap::new();
    for top in &picture.resources {
        tops.insert(top.id(), top);
        tops.extend(top.prims().map(|prim| (prim.primitive.id.as_str(), top)));
    }
    let mut out: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for constraint in &cib.constraints {
        let Constraint::Colocation(with) = constraint else { continue };
        let members = with.sets.iter().flat_map(|set| &set.members).map(|member| &member.resource);
        let ids = [&with.rsc, &with.with].into_iter().chain(members);
        let together: Vec<&Tree<'_>> =
            ids.filter_map(|id| tops.get(id.as_str()).copied()).collect();
        let volumes =
            Vec::from_iter(together.iter().flat_map(|top| top.prims().filter_map(managed)));
        let users = together.iter().filter(|top| top.prims().all(|prim| managed(prim).is_none()));
        for top in users.filter(|_| with.score > crm_core::cib::Score::ZERO) {
            out.entry(top.id()).or_default().extend(&volumes);
        }
    }
    out
}

fn services(picture: &Picture<'_>, problems: &[Problem]) -> Vec<Service> {
    let cib: &Cib = &picture.reply.state.cib;
    let (down, used) = (down(problems), volumes_of(picture, cib));
    let taken: BTreeSet<&str> = used.values().flatten().copied().collect();
    let descriptions: BTreeMap<&str, &String> =
        cib.resources.iter().filter_map(|r| Some((r.id(), description(r)?))).collect();
    let service = |top: &Tree<'_>| {
        let (state, health) = state(top, &down);
        let nodes: BTreeSet<&String> = top.prims().flat_map(|prim| places(top, prim)).collect();
        let own = top.prims().filter_map(managed);
        let volumes = used.get(top.id()).into_iter().flatten().copied().chain(own);
        let serves_another = |prim: &Prim<'_>| {
            prim.primitive.agent.class == "stonith"
                || managed(prim).is_some_and(|v| taken.contains(v))
        };
        Service {
            id: top.id().to_owned(),
            description: descriptions.get(top.id()).map(|text| (*text).clone()),
            state,
            health,
            nodes: nodes.into_iter().cloned().collect(),
            volumes: volumes.map(str::to_owned).collect(),
            auxiliary: top.prims().all(serves_another),
            parts: top.prims().map(part).collect(),
        }
    };
    let mut all: Vec<Service> = picture.resources.iter().map(service).collect();
    all.sort_by_key(|service| (std::cmp::Reverse(service.health), service.auxiliary));
    all
}

fn description(resource: &crm_core::cib::Resource) -> Option<&String> {
    match resource {
        crm_core::cib::Resource::Primitive(primitive) => primitive.description.as_ref(),
        crm_core::cib::Resource::Group(group) => group.description.as_ref(),
        crm_core::cib::Resource::Clone(clone) => clone.description.as_ref(),
        crm_core::cib::Resource::Bundle(_) => None,
    }
}

fn state(top: &Tree<'_>, down: &BTreeSet<&str>) -> (&'static str, Health) {
    let mut missing =
        top.prims().filter(|prim| down.contains(prim.primitive.id.as_str())).peekable();
    if missing.peek().is_some() {
        let unknown = missing.all(|prim| !prim.unsure.is_empty());
        (if unknown { "unknown" } else { "down" }, Health::Critical)
    } else if top.prims().all(|prim| prim.active.is_empty()) {
        ("stopped", Health::Idle)
    } else if top.prims().any(|prim| !prim.failed.is_empty()) {
        ("failed", Health::Warning)
    } else if top.prims().any(|prim| !prim.flags.managed || prim.flags.maintenance) {
        ("unmanaged", Health::Idle)
    } else {
        ("running", Health::Good)
    }
}

fn part(prim: &Prim<'_>) -> Part {
    let state = |(node, role): &(String, _)| {
        let failed = prim.failed.contains(node) && !prim.unsure.contains_key(node);
        (node.clone(), if failed { "FAILED" } else { prim.state_word(node, *role) })
    };
    let (id, agent) = (prim.primitive.id.clone(), prim.primitive.agent.to_string());
    Part { id, agent, states: prim.active.iter().map(state).collect() }
}

fn pools(reply: &StatusReply, problems: &[Problem]) -> Vec<Pool> {
    let site = |view: SiteView| {
        let subject = Subject::Pool(format!("{}@{}", view.pool, view.node));
        let worst = problems.iter().filter(|p| p.subject == subject).map(|p| p.severity.into());
        let report = reply.state.pool_report(&view.pool, &view.node);
        let usable = view.problem.is_none();
        let health = worst.max().unwrap_or(if usable { Health::Good } else { Health::Idle });
        let metadata_percent = report.filter(|_| usable).and_then(|r| r.metadata_percent);
        Site { view, metadata_percent, health }
    };
    let sites = Vec::from_iter(view::sites(reply).into_iter().map(site));
    let pool = |own: &[Site]| {
        let known = own.iter().filter(|site| site.view.problem.is_none());
        Some(Pool {
            name: own.first()?.view.pool.clone(),
            health: own.iter().map(|site| site.health).max()?,
            used_percent: known.map(|site| site.view.used_percent).max(),
            nodes: own.to_vec(),
        })
    };
    let mut all =
        Vec::from_iter(sites.chunk_by(|a, b| a.view.pool == b.view.pool).filter_map(pool));
    all.sort_by_key(|pool| std::cmp::Reverse((pool.health, pool.used_percent)));
    all
}

pub(crate) fn volume(reply: &StatusReply, volume: &crm_core::cib::Volume) -> Volume {
    let replica = |replica: &crm_core::cib::Replica| {
        let (name, node) = (&volume.name, &replica.node);
        let online = reply.nodes.get(node).is_some_and(|line| line.alive);
        let report = replicas::of(reply, name, node).filter(|_| online);
        let (state, health) = match (&report, replicas::condition(reply, name, node)) {
            (Some(r), _) if !r.split_brain.is_empty() => ("split brain", Health::Critical),
            (Some(r), _) if r.disk == DiskState::Diskless && r.problem.is_some() => {
                ("disk failed", Health::Warning)
            }
            (_, Condition::UpToDate) => ("up to date", Health::Good),
            (_, Condition::Follows) => ("following", Health::Good),
            (_, Condition::Behind) => ("behind", Health::Warning),
            (_, Condition::CatchesUp) => ("catching up", Health::Warning),
            (_, Condition::NotLoaded) => ("not loaded", Health::Warning),
            (_, Condition::Unknown) => ("unknown", Health::Idle),
        };
        let primary = report.is_some_and(|report| report.primary);
        Replica { node: node.clone(), disk: replica.disk.clone(), state, health, primary }
    };
    let replicas: Vec<Replica> = volume.replicas.iter().map(replica).collect();
    let health = replicas.iter().map(|replica| replica.health).max().unwrap_or(Health::Idle);
    let lease = Lease::of(reply, volume);
    Volume { name: volume.name.clone(), size_bytes: volume.size_bytes, health, replicas, lease }
}
