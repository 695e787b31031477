//! Fence devices, as configured in the CIB by resources of class `stonith`, and the abilities of
//! their agents.

use crate::cib::{
    Cib, Constraint, FencingRule, FencingTarget, LocationTarget, NvSet, Primitive, Resource, Score,
    parse_duration_ms,
};
use crate::secret::locate;
use regex::Regex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// Default time limit for one action of a device (`stonith-timeout`), in milliseconds.
const TIMEOUT_MS: u64 = 60_000;
/// Default number of tries for an action (`pcmk_reboot_retries` and the like).
const TRIES: u32 = 2;
/// Agent name that stands for each node's own watchdog.
const WATCHDOG_AGENT: &str = "fence_watchdog";
/// Id of the device that `stonith-watchdog-timeout` adds.
const WATCHDOG_ID: &str = "watchdog";

/// A fence action on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Action {
    /// Switch it off.
    Off,
    /// Switch it off and on again.
    Reboot,
    /// Unfence it: give it back its access or its power.
    On,
}

impl Action {
    /// Reads Pacemaker's name of an action. `poweroff` is an old name for `off`.
    #[must_use]
    pub fn parse(word: &str) -> Option<Self> {
        match word {
            "off" | "poweroff" => Some(Self::Off),
            "reboot" => Some(Self::Reboot),
            "on" => Some(Self::On),
            _ => None,
        }
    }

    /// Returns true for actions that fence a node, unlike `on`.
    #[must_use]
    pub const fn fences(self) -> bool {
        matches!(self, Self::Off | Self::Reboot)
    }

    /// Returns the past participle for messages: "rebooted", "switched off", "given access".
    #[must_use]
    pub const fn done(self) -> &'static str {
        match self {
            Self::Off => "switched off",
            Self::Reboot => "rebooted",
            Self::On => "given access",
        }
    }
}

/// An operation of a fence agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Verb {
    /// Switch a node off.
    Off,
    /// Switch it off and on.
    Reboot,
    /// Switch it on.
    On,
    /// List the nodes that the device reaches.
    List,
    /// Report whether a node is on. This also shows whether the device can control the node.
    Status,
    /// Check that the device itself works.
    Monitor,
}

impl Verb {
    /// All of them.
    pub const ALL: [Self; 6] =
        [Self::Off, Self::Reboot, Self::On, Self::List, Self::Status, Self::Monitor];

    /// Returns the word in `pcmk_WORD_action`, which is also the default name of the agent's
    /// action.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Reboot => "reboot",
            Self::On => "on",
            Self::List => "list",
            Self::Status => "status",
            Self::Monitor => "monitor",
        }
    }
}

impl From<Action> for Verb {
    fn from(action: Action) -> Self {
        match action {
            Action::Off => Self::Off,
            Action::Reboot => Self::Reboot,
            Action::On => Self::On,
        }
    }
}

/// One operation of a device. Nodes send each other tasks without parameters, so that no password
/// crosses the network. The node that runs the task makes a [`Call`] of it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Task {
    /// Id of the device.
    pub device: String,
    /// The operation.
    pub verb: Verb,
    /// The node that it concerns; `None` for `list` and `monitor`.
    pub target: Option<String>,
}

/// Parameters of a device or agent. `Debug` hides passwords.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Params(pub BTreeMap<String, String>);

impl fmt::Debug for Params {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = |(name, value): (&'_ String, &'_ String)| {
            let value =
                if crate::secret::is_plain(name, value) { "(hidden)" } else { value.as_str() };
            (name.clone(), value.to_owned())
        };
        f.debug_map().entries(self.0.iter().map(shown)).finish()
    }
}

impl Params {
    /// Returns the value of `name`.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Returns the parameters without those that the cluster sets or reads itself: `pcmk_*`, meta
    /// attributes, `action` and `nodename`.
    #[must_use]
    pub fn of_agent(&self) -> Self {
        let foreign = |name: &str| {
            name.starts_with("pcmk_")
                || name.starts_with("CRM_meta_")
                || matches!(name, "crm_feature_set" | "action" | "nodename")
        };
        let own = self.0.iter().filter(|(name, _)| !foreign(name));
        Self(own.map(|(name, value)| (name.clone(), value.clone())).collect())
    }
}

/// Returns true for a parameter that the cluster reads itself and does not pass to agents.
#[must_use]
pub fn is_own_parameter(name: &str) -> bool {
    let own = [
        "pcmk_host_list",
        "pcmk_host_map",
        "pcmk_host_check",
        "pcmk_host_argument",
        "pcmk_delay_base",
        "pcmk_delay_max",
        "pcmk_action_limit",
    ];
    let of_verb = || {
        let (verb, what) = name.strip_prefix("pcmk_")?.split_once('_')?;
        let known = Verb::ALL.iter().any(|v| v.word() == verb);
        (known && matches!(what, "action" | "timeout" | "retries")).then_some(())
    };
    own.contains(&name) || of_verb().is_some()
}

/// A call of a fence agent, with all its parameters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Call {
    /// Name of the agent, e.g. `fence_ipmilan`.
    pub agent: String,
    /// The operation.
    pub verb: Verb,
    /// The agent's own name for the operation, passed as `action`.
    pub action: String,
    /// All other parameters, without the cluster's own (`pcmk_*`).
    pub params: Params,
    /// Its time limit in milliseconds.
    pub limit_ms: u64,
}

/// What an agent supports, according to its metadata.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Abilities {
    /// Names of its actions.
    pub actions: BTreeSet<String>,
    /// True if `on` must run on the node that it unfences (`on_target`).
    pub on_target: bool,
    /// True if nodes need its `on` before they may use the resource that it guards (`automatic`).
    pub unfences: bool,
    /// The parameter that names the machine: `plug`, `port` or none.
    pub host_parameter: Option<String>,
}

impl Default for Abilities {
    /// Returns the assumption for an agent without metadata: it supports everything but `list`, and
    /// `port` names the machine.
    fn default() -> Self {
        let actions = ["off", "reboot", "on", "status", "monitor"].map(str::to_owned);
        Self {
            actions: actions.into(),
            on_target: false,
            unfences: false,
            host_parameter: Some("port".to_owned()),
        }
    }
}

/// The implementation of a device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A fence agent.
    Agent,
    /// Each node's own watchdog, which has fired after `stonith-watchdog-timeout`. No agent is run.
    Watchdog,
}

/// A fence device.
#[derive(Debug, Clone)]
pub struct Device {
    /// Id of its resource.
    pub id: String,
    /// Name of the agent, e.g. `fence_ipmilan`.
    pub agent: String,
    /// Its implementation.
    pub kind: Kind,
    /// Its parameters, including the cluster's own (`pcmk_*`).
    pub params: Params,
    /// What its agent can do.
    pub abilities: Abilities,
    /// `priority`: without a topology, devices with a higher one are tried first.
    pub priority: i64,
    /// Nodes that may not run it, because of location constraints.
    pub barred: BTreeSet<String>,
    /// True if nodes need its `on` before they may use the resource that it guards.
    pub unfences: bool,
}

impl Device {
    fn duration(&self, name: &str) -> Option<u64> {
        self.params.get(name).and_then(parse_duration_ms)
    }

    /// Returns the agent's own name for an operation.
    #[must_use]
    pub fn word(&self, verb: Verb) -> String {
        let word = verb.word();
        self.params.get(&format!("pcmk_{word}_action")).unwrap_or(word).to_owned()
    }

    /// Returns the time limit for one action, retries included, in milliseconds.
    #[must_use]
    pub fn limit_ms(&self, verb: Verb, default_ms: u64) -> u64 {
        self.duration(&format!("pcmk_{}_timeout", verb.word())).unwrap_or(default_ms).max(1)
    }

    /// Returns how often an action is tried within its time limit, at least once.
    #[must_use]
    pub fn tries(&self, verb: Verb) -> u32 {
        let name = format!("pcmk_{}_retries", verb.word());
        self.params.get(&name).and_then(|text| text.parse().ok()).unwrap_or(TRIES).max(1)
    }

    /// Returns how many actions the device may run at once (`pcmk_action_limit`, default 1); `None`
    /// without a limit (-1).
    #[must_use]
    pub fn slots(&self) -> Option<usize> {
        let limit = self.params.get("pcmk_action_limit").and_then(|text| text.parse::<i64>().ok());
        match limit.unwrap_or(1) {
            n if n < 0 => None,
            n => Some(usize::try_from(n).unwrap_or(usize::MAX).max(1)),
        }
    }

    /// Returns true when the device reboots in a single action: its agent supports it, or the
    /// configuration sets `pcmk_reboot_action`.
    #[must_use]
    pub fn reboots(&self) -> bool {
        self.kind == Kind::Watchdog
            || self.params.get("pcmk_reboot_action").is_some()
            || self.abilities.actions.contains(Verb::Reboot.word())
    }

    /// Returns the call of its agent for an operation. The machine is passed in `nodename` and in
    /// `pcmk_host_argument` (by default the agent's `plug` or `port`), unless the device sets a
    /// fixed value for the latter.
    #[must_use]
    pub fn call(&self, verb: Verb, target: Option<&str>, limit_ms: u64) -> Call {
        let mut params = self.params.of_agent().0;
        locate(&self.id, &mut params);
        if let Some(target) = target {
            params.insert("nodename".to_owned(), target.to_owned());
            let argument = self.params.get("pcmk_host_argument");
            let argument = argument.or(self.abilities.host_parameter.as_deref());
            if let Some(name) = argument.filter(|name| *name != "none") {
                let fixed = params.get(name).is_some_and(|value| value != "dynamic");
                if !fixed {
                    params.insert(name.to_owned(), self.port(target));
                }
            }
        }
        let (agent, action) = (self.agent.clone(), self.word(verb));
        Call { agent, verb, action, params: Params(params), limit_ms }
    }
}

/// The fencing configuration, as read from a CIB.
#[derive(Debug, Clone, Default)]
pub struct Config {
    pub(super) devices: BTreeMap<String, Device>,
    pub(super) rules: Vec<Rule>,
    /// Configured nodes with their attributes.
    pub(super) nodes: BTreeMap<String, NvSet>,
    /// `stonith-action`.
    pub action: Option<Action>,
    /// `stonith-timeout` in milliseconds.
    pub timeout_ms: u64,
    /// `priority-fencing-delay` in milliseconds.
    pub priority_delay_ms: u64,
    /// `stonith-watchdog-timeout` in milliseconds. After this time a node's watchdog has fired.
    /// `None` if it is not set.
    pub watchdog_ms: Option<u64>,
}

impl Config {
    /// Reads the fencing configuration of a CIB. `abilities` are by agent name; missing agents get
    /// [`Abilities::default`]. `watchdog_ms` is the time after which the hardware fires. A negative
    /// `stonith-watchdog-timeout` means twice this time.
    #[must_use]
    pub fn read(cib: &Cib, abilities: &BTreeMap<String, Abilities>, watchdog_ms: u64) -> Self {
        // All nodes have to agree on the devices, so rules see no time and no transient attribute.
        let cib = &*cib.evaluated(crate::xml::Facts::default());
        let option = |names: [&str; 2]| names.into_iter().find_map(|n| cib.properties.get(n));
        let duration = |names| option(names).and_then(parse_duration_ms);
        let mut out = Self {
            devices: BTreeMap::new(),
            rules: cib.fencing.iter().map(Rule::new).collect(),
            nodes: cib.nodes.iter().map(|n| (n.name.clone(), n.attributes.clone())).collect(),
            action: option(["stonith-action", "fencing-action"]).and_then(Action::parse),
            timeout_ms: duration(["stonith-timeout", "fencing-timeout"]).unwrap_or(TIMEOUT_MS),
            priority_delay_ms: duration(["priority-fencing-delay"; 2]).unwrap_or(0),
            watchdog_ms: watchdog_timeout_ms(cib, watchdog_ms),
        };
        for resource in &cib.resources {
            out.collect(cib, resource, &mut Vec::new(), abilities);
        }
        let explicit = out.devices.values().any(|d| d.kind == Kind::Watchdog);
        if out.watchdog_ms.is_some() && !explicit && !out.devices.contains_key(WATCHDOG_ID) {
            out.devices.insert(WATCHDOG_ID.to_owned(), implicit_watchdog());
        }
        out
    }

    /// Returns the devices, by id. Disabled ones (`target-role=Stopped`) are left out.
    pub fn devices(&self) -> impl Iterator<Item = &Device> {
        self.devices.values()
    }

    /// Returns the device with this id.
    #[must_use]
    pub fn device(&self, id: &str) -> Option<&Device> {
        self.devices.get(id)
    }

    /// Returns the agent call for a task; `None` when the device is gone or runs no agent.
    #[must_use]
    pub fn call(&self, task: &Task, limit_ms: u64) -> Option<Call> {
        let device = self.device(&task.device).filter(|d| d.kind == Kind::Agent)?;
        Some(device.call(task.verb, task.target.as_deref(), limit_ms))
    }

    /// Adds the devices in a resource. `above` are its parent resources, outermost first.
    fn collect<'a>(
        &mut self,
        cib: &'a Cib,
        resource: &'a Resource,
        above: &mut Vec<Holder<'a>>,
        abilities: &BTreeMap<String, Abilities>,
    ) {
        match resource {
            Resource::Primitive(p) => self.add(cib, p, above, abilities),
            Resource::Group(g) => {
                above.push(Holder { id: &g.id, params: &g.params, meta: &g.meta });
                for member in &g.members {
                    self.add(cib, member, above, abilities);
                }
                above.pop();
            }
            Resource::Clone(c) => {
                above.push(Holder { id: &c.id, params: &c.params, meta: &c.meta });
                self.collect(cib, &c.child, above, abilities);
                above.pop();
            }
            Resource::Bundle(_) => {}
        }
    }

    fn add(
        &mut self,
        cib: &Cib,
        p: &Primitive,
        above: &[Holder<'_>],
        abilities: &BTreeMap<String, Abilities>,
    ) {
        if p.agent.class != "stonith" || is_off(cib, p, above) {
            return;
        }
        // The innermost value wins, because the first one that is inserted stays.
        let mut params = BTreeMap::new();
        for set in std::iter::once(&p.params).chain(above.iter().rev().map(|h| h.params)) {
            for nv in &set.pairs {
                if let Some(value) = &nv.value {
                    params.entry(nv.name.clone()).or_insert_with(|| value.clone());
                }
            }
        }
        let abilities = abilities.get(&p.agent.kind).cloned().unwrap_or_default();
        let priority = word_of(cib, p, above, "priority").and_then(Score::parse);
        let provides = p.meta.get("provides").is_some_and(|w| w.eq_ignore_ascii_case("unfencing"));
        let device = Device {
            id: p.id.clone(),
            agent: p.agent.kind.clone(),
            kind: if p.agent.kind == WATCHDOG_AGENT { Kind::Watchdog } else { Kind::Agent },
            params: Params(params),
            priority: i64::from(priority.unwrap_or(Score::ZERO).value()),
            barred: barred(cib, p, above),
            unfences: provides || abilities.unfences,
            abilities,
        };
        self.devices.insert(p.id.clone(), device);
    }
}

/// Returns `stonith-watchdog-timeout` in milliseconds, if it is set and not 0. A negative value
/// means twice `hardware_ms`, the time after which this node's own watchdog has fired.
#[must_use]
pub fn watchdog_timeout_ms(cib: &Cib, hardware_ms: u64) -> Option<u64> {
    let names = ["stonith-watchdog-timeout", "fencing-watchdog-timeout"];
    let text = names.into_iter().find_map(|name| cib.properties.get(name))?;
    let ms = match text.trim().strip_prefix('-') {
        Some(_) => Some(hardware_ms.saturating_mul(2)),
        None => parse_duration_ms(text),
    };
    ms.filter(|ms| *ms > 0)
}

/// A parent of a device: a group or a clone.
struct Holder<'a> {
    id: &'a str,
    params: &'a NvSet,
    meta: &'a NvSet,
}

fn implicit_watchdog() -> Device {
    Device {
        id: WATCHDOG_ID.to_owned(),
        agent: WATCHDOG_AGENT.to_owned(),
        kind: Kind::Watchdog,
        params: Params::default(),
        abilities: Abilities::default(),
        // Devices that can switch a node off for certain are tried first.
        priority: i64::MIN,
        barred: BTreeSet::new(),
        unfences: false,
    }
}

/// Returns a meta attribute of a primitive: its own, else that of the nearest parent, else the
/// default.
fn word_of<'a>(
    cib: &'a Cib,
    p: &'a Primitive,
    above: &[Holder<'a>],
    name: &str,
) -> Option<&'a str> {
    let inherited = || above.iter().rev().find_map(|holder| holder.meta.get(name));
    p.meta.get(name).or_else(inherited).or_else(|| cib.rsc_defaults.get(name))
}

/// Returns whether `target-role`, its own or that of a parent, disables a device. Maintenance mode
/// and `is-managed` do not disable it.
fn is_off(cib: &Cib, p: &Primitive, above: &[Holder<'_>]) -> bool {
    let stopped = |word: Option<&str>| word.is_some_and(|w| w.eq_ignore_ascii_case("stopped"));
    stopped(word_of(cib, p, above, "target-role"))
        || above.iter().any(|holder| stopped(holder.meta.get("target-role")))
}

/// Returns the nodes on which the location scores of a device add up to less than zero. In an
/// asymmetric cluster, nodes without a score count too.
fn barred(cib: &Cib, p: &Primitive, above: &[Holder<'_>]) -> BTreeSet<String> {
    let mut scores: BTreeMap<&str, Score> = BTreeMap::new();
    for constraint in &cib.constraints {
        let Constraint::Location(location) = constraint else { continue };
        let meant = match &location.target {
            LocationTarget::Sets(_) => false,
            LocationTarget::Resource(id) => *id == p.id || above.iter().any(|h| h.id == id),
            LocationTarget::Pattern(regex) => {
                Regex::new(regex).is_ok_and(|regex| regex.is_match(&p.id))
            }
        };
        if meant {
            let sum = scores.entry(&location.node).or_insert(Score::ZERO);
            *sum = sum.plus(location.score);
        }
    }
    let symmetric = cib.properties.flag("symmetric-cluster").unwrap_or(true);
    let bad = |name: &str| scores.get(name).map_or(!symmetric, |score| *score < Score::ZERO);
    cib.nodes.iter().filter(|n| bad(&n.name)).map(|n| n.name.clone()).collect()
}

/// A rule with its regular expression compiled.
#[derive(Debug, Clone)]
pub(super) struct Rule {
    pub(super) rule: FencingRule,
    /// `None` also for an invalid expression, which matches no node.
    pub(super) regex: Option<Regex>,
}

impl Rule {
    pub(super) fn new(rule: &FencingRule) -> Self {
        let regex = match &rule.target {
            FencingTarget::Pattern(regex) => Regex::new(regex).ok(),
            FencingTarget::Every | FencingTarget::Node(_) | FencingTarget::Attribute { .. } => None,
        };
        Self { rule: rule.clone(), regex }
    }
}
