//! Answers the question "what would stop?" before a node is taken out of service (ADR-0035).
//!
//! The planner gives the answer, so placement, capacity and missing agents count as they do in the
//! cluster. Votes, fencing and the copies of volumes change its input first.

pub mod downtime;
mod fencing;
pub mod last_copy;
mod majority;
pub mod overview;
mod reason;
mod votes;

pub use majority::Gap;
pub use reason::{Lack, Reason, Way};

use crate::named;
use crate::problem::few;
use crate::status::node_report::{Kind, findings, missing_secrets};
use crate::status::picture::{Picture, Prim, Tree};
use crate::status::scene;
use crm_core::cib::{Role, UNSERVED_PREFIX, Volume, volume_of};
use crm_core::report::StatusReply;
use crm_core::secret::Reference;
use crm_core::status::{NodeStatus, NodeView, Status, split_key};
use crm_policy::plan::{ActionKind, Plan, Situation, plan_in};
use crm_policy::simulate::{Ask, Policy, live, settle};
use crm_policy::why::{Facts, why};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The planner's reasons are given for this many services.
const EXPLAINED: usize = 3;
/// A fail count that reaches every `migration-threshold`.
const FAILED_FOR_GOOD: u32 = 1_000_000;

/// What happens without some members.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, schemars::JsonSchema)]
pub struct Answer {
    /// The top-level resources that run now, and would stop or be promoted nowhere.
    pub stops: Vec<String>,
    /// Why. Empty if nothing stops.
    pub reasons: Vec<Reason>,
}

impl Answer {
    /// Returns whether all services go on, perhaps after a move.
    #[must_use]
    pub const fn is_safe(&self) -> bool {
        self.stops.is_empty()
    }

    /// Returns the services that stop, and an indented line for each reason.
    #[must_use]
    pub fn words(&self) -> String {
        let reasons = self.reasons.iter().map(|reason| format!("\n  {}", reason.text));
        std::iter::once(few(&self.stops)).chain(reasons).collect()
    }
}

/// A part of a service: the top-level resource, and a primitive in it.
type Part<'p> = (&'p str, &'p str);

/// The highest role of each part of a service.
type Roles<'p> = BTreeMap<Part<'p>, Role>;

/// Returns the primitives that serve clients. A fence device does not, and it may well have no
/// place while a node is away. The replicas of a bundle stand in for each other.
fn parts<'p>(picture: &'p Picture<'_>) -> impl Iterator<Item = (Part<'p>, &'p Prim<'p>)> {
    picture.resources.iter().flat_map(|top| {
        let bundle = matches!(top, Tree::Group(row) if row.bundle.is_some());
        let services = top.prims().filter(|p| p.primitive.agent.class != "stonith" && !p.orphaned);
        services.map(move |prim| {
            ((top.id(), if bundle { top.id() } else { prim.primitive.id.as_str() }), prim)
        })
    })
}

/// Returns what is known to serve now, on the nodes that `counts` accepts.
fn serving<'p>(picture: &'p Picture<'_>, counts: impl Fn(&str) -> bool) -> Roles<'p> {
    let mut roles = Roles::new();
    for (part, prim) in parts(picture) {
        for (_, role) in prim.serving().filter(|(node, _)| counts(node)) {
            raise(&mut roles, part, *role);
        }
    }
    roles
}

fn raise<K: Ord>(roles: &mut BTreeMap<K, Role>, key: K, role: Role) {
    // Only a promotion is a difference for clients.
    let role = if role == Role::Unpromoted { Role::Started } else { role };
    let best = roles.entry(key).or_insert(role);
    *best = role.max(*best);
}

fn planned<'p>(picture: &'p Picture<'_>, plan: &Plan) -> Roles<'p> {
    let mut placed = BTreeMap::new();
    for placement in plan.placements.iter().filter(|p| p.node.is_some()) {
        raise(&mut placed, placement.instance.resource.as_str(), placement.role);
    }
    let mut roles = Roles::new();
    for (part, prim) in parts(picture) {
        if let Some(role) = placed.get(prim.primitive.id.as_str()) {
            raise(&mut roles, part, *role);
        }
    }
    roles
}

/// Returns the parts that have a lower role afterwards, or none.
fn lost<'p>(before: &Roles<'p>, after: &Roles<'_>) -> Vec<Part<'p>> {
    let lower = |part: &Part<'_>, role: &Role| after.get(part).is_none_or(|then| then < role);
    before.iter().filter(|(part, role)| lower(part, role)).map(|(part, _)| *part).collect()
}

fn services(parts: &[Part<'_>]) -> Vec<String> {
    let tops: BTreeSet<&str> = parts.iter().map(|(top, _)| *top).collect();
    tops.into_iter().map(str::to_owned).collect()
}

/// Returns the services that ran `before`, and do not run `now` although they should. This is how
/// the end of a drain is judged.
#[must_use]
pub fn stopped_since(before: &StatusReply, now: &StatusReply) -> Vec<String> {
    let (before, now) = (Picture::new(before), Picture::new(now));
    let meant: BTreeSet<Part<'_>> =
        parts(&now).filter(|(_, prim)| !prim.flags.disabled).map(|(part, _)| part).collect();
    let mut stopped = lost(&serving(&before, |_| true), &serving(&now, |_| true));
    stopped.retain(|part| meant.contains(part));
    services(&stopped)
}

/// Returns the first primitive of these resources that is meant to run, and does not.
#[must_use]
pub fn not_running(status: &StatusReply, resources: &[String]) -> Option<String> {
    let ids = resources.iter().flat_map(|id| named::primitives(&status.state.cib, id));
    let (ids, picture): (BTreeSet<String>, _) = (ids.collect(), Picture::new(status));
    let mut prims = picture.resources.iter().flat_map(Tree::prims);
    let down = prims.find(|prim| {
        ids.contains(&prim.primitive.id) && !prim.flags.disabled && prim.serving().next().is_none()
    });
    down.map(|prim| prim.primitive.id.clone())
}

/// Records a failed start, which keeps a resource away from a node.
fn fail_start(node: &mut NodeStatus, prim: &Prim<'_>, now_ms: u64) {
    let history = node.resources.or_default(prim.primitive.id.clone());
    (history.fail_count, history.start_failed) = (FAILED_FOR_GOOD, true);
    history.last_failure_ms = now_ms;
}

/// Checks whether a resource manages a volume, has it as a disk, or promotes it by its use.
fn uses(prim: &Prim<'_>, volume: &Volume) -> bool {
    let primitive = &prim.primitive;
    let agent = primitive.agent.to_string();
    volume_of(&agent, |name| primitive.params.get(name)) == Some(volume.name.as_str())
        || primitive.disks().any(|disk| disk == volume.name)
        || named::promotes_by_use(primitive, volume)
}

/// Sets a promotion score that no location outweighs.
fn forbid_promotion(node: &mut NodeStatus, primitive: &str) {
    node.attrs.insert(format!("master-{primitive}"), "-INFINITY".to_owned());
}

/// Keeps a resource from starting or being promoted on a node. Returns false if it serves there.
fn bar_takeover(observed: &mut NodeStatus, prim: &Prim<'_>, node: &str, now_ms: u64) -> bool {
    match prim.role_on(node) {
        None => fail_start(observed, prim, now_ms),
        Some(Role::Unpromoted) => forbid_promotion(observed, &prim.primitive.id),
        Some(_) => return false,
    }
    true
}

/// The planner's input without some members.
struct Without {
    situation: Situation,
    status: Status,
    reasons: Vec<Reason>,
}

/// Answers questions about one status. Each question costs one plan.
#[derive(Debug)]
pub struct Safety<'p> {
    picture: &'p Picture<'p>,
    situation: Situation,
    /// What runs now, and would go on if nothing happened.
    running: Roles<'p>,
}

impl<'p> Safety<'p> {
    /// Returns `None` if the node that has answered has no quorum: it does not know what runs.
    #[must_use]
    pub fn new(picture: &'p Picture<'p>) -> Option<Self> {
        let reply = picture.reply;
        let situation = Some(scene::situation(reply)).filter(|situation| situation.quorate)?;
        let plan = plan_in(&situation, &reply.state.cib, &reply.state.status, reply.now_ms);
        let (mut running, planned) = (serving(picture, |_| true), planned(picture, &plan));
        running.retain(|part, role| {
            planned.get(part).inspect(|then| *role = (*role).min(**then)).is_some()
        });
        Some(Self { picture, situation, running })
    }

    /// Returns the members that are alive: the nodes, then the witnesses.
    #[must_use]
    pub fn members(&self) -> Vec<&'p str> {
        votes::alive(self.picture.reply)
    }

    /// Returns what would stop without these members, and why.
    #[must_use]
    pub fn without(&self, members: &[&str], way: Way) -> Answer {
        let (parts, Without { situation, status, mut reasons }) = self.stopping(members, way);
        if parts.is_empty() {
            return Answer::default();
        }
        if reasons.is_empty() {
            let reply = self.picture.reply;
            let document = live(&reply.state.cib, &status, situation, reply.now_ms);
            let facts = Facts::new(&document, Policy::Crm);
            let mut told = BTreeSet::new();
            let firsts = parts.iter().filter(|(top, _)| told.insert(*top)).take(EXPLAINED);
            let answers = firsts.filter_map(|(_, id)| why(&facts, id, None));
            reasons.extend(answers.map(|answer| Reason { code: Lack::Place, text: answer.answer }));
        }
        Answer { stops: services(&parts), reasons }
    }

    /// Returns the plan that would follow the loss of a member.
    fn after_loss(&self, member: &str) -> Plan {
        let (reply, input) = (self.picture.reply, self.input(&[member], Way::Loss));
        plan_in(&input.situation, &reply.state.cib, &input.status, reply.now_ms)
    }

    /// Predicts how long the loss of a member would interrupt services that can move.
    #[must_use]
    pub fn downtime(&self, member: &str) -> downtime::Expected {
        downtime::expected(self.picture.reply, member, &self.after_loss(member))
    }

    fn stopping(&self, members: &[&str], way: Way) -> (Vec<Part<'p>>, Without) {
        let reply = self.picture.reply;
        let mut input = self.input(members, way);
        let mut barred = self.bar_without_secrets(&mut input.status);
        barred.extend(self.bar_without_space(&mut input.status));
        barred.extend(self.bar_without_device(&mut input.status));
        barred.extend(self.bar_without_blockd(&mut input.status));
        let plan = plan_in(&input.situation, &reply.state.cib, &input.status, reply.now_ms);
        let mut after = planned(self.picture, &plan);
        for part in self.held_back(&input, &plan) {
            after.remove(&part);
        }
        let mut parts = lost(&self.running, &after);
        let matters = |(part, _): &(Part<'_>, Reason)| parts.contains(part);
        input.reasons.extend(barred.into_iter().filter(matters).map(|(_, reason)| reason));
        input.reasons.dedup();
        let unfenced = members.iter().filter(|_| way == Way::Loss);
        let unfenced: Vec<Reason> =
            unfenced.filter_map(|m| fencing::lack(self.picture, m)).collect();
        if !unfenced.is_empty() {
            // Nothing is taken over from a node that is not known to be off.
            let others = serving(self.picture, |node| !members.contains(&node));
            parts.extend(lost(&self.running, &others));
            input.reasons.extend(unfenced);
        }
        (parts, input)
    }

    /// Returns the running parts that have a place in the plan but never start there, because what
    /// they are ordered after is missing. A start may also just be left to a later plan, so only
    /// the state at rest can tell.
    fn held_back(&self, input: &Without, plan: &Plan) -> Vec<Part<'p>> {
        let with_op = |ops: &[&str]| -> BTreeSet<(&str, &str)> {
            let specs = plan.actions.iter().filter_map(|action| match &action.kind {
                ActionKind::Op(spec) if ops.contains(&spec.op.as_str()) => Some(spec),
                _ => None,
            });
            specs.map(|spec| (split_key(&spec.resource).0, spec.node.as_str())).collect()
        };
        let (starts, stops) = (with_op(&["start", "migrate_from"]), with_op(&["stop"]));
        let goes_on = plan.placements.iter().filter_map(|placement| {
            let at = (placement.instance.resource.as_str(), placement.node.as_deref()?);
            let stays = placement.now.iter().any(|(node, _)| node == at.1) && !stops.contains(&at);
            Some((at.0, stays || starts.contains(&at)))
        });
        let mut placed = BTreeMap::new();
        for (id, runs) in goes_on {
            *placed.entry(id).or_default() |= runs;
        }
        let stuck = |(part, _): &(Part<'_>, _)| {
            self.running.contains_key(part) && placed.get(part.1) == Some(&false)
        };
        let mut stuck: Vec<Part<'p>> = parts(self.picture).filter(stuck).map(|p| p.0).collect();
        if !stuck.is_empty() {
            let reply = self.picture.reply;
            let situation = input.situation.clone();
            let document = live(&reply.state.cib, &input.status, situation, reply.now_ms);
            let rest = settle(&document, Ask::default(), &[]).after;
            let leaves = rest.resources.iter().flat_map(|top| top.leaves());
            let active = leaves.filter(|leaf| !leaf.active.is_empty());
            let active: BTreeSet<&str> = active.map(|leaf| split_key(&leaf.label).0).collect();
            stuck.retain(|(_, id)| !active.contains(id));
        }
        stuck
    }

    fn input(&self, members: &[&str], way: Way) -> Without {
        let reply = self.picture.reply;
        let (mut situation, mut status) = (self.situation.clone(), reply.state.status.clone());
        let mut reasons = Vec::new();
        for node in members.iter().filter(|member| !reply.state.is_witness(member)) {
            let observed = status.nodes.entry((*node).to_owned()).or_default();
            if way == Way::Loss {
                *observed = NodeStatus::default();
                situation.nodes.insert((*node).to_owned(), NodeView::GONE);
            } else {
                observed.attrs.insert("standby".to_owned(), "on".to_owned());
            }
        }
        if let Some(outcome) = votes::without(self.picture, members, way) {
            // Before a clean stop, the services move while there is still a quorum.
            if way == Way::Loss || !outcome.keeps_running {
                situation.quorate = false;
                situation.rules.without_quorum = outcome.rule;
            }
            reasons.push(Reason { code: Lack::Votes, text: outcome.text });
        }
        let mut unserved = last_copy::unserved(self.picture, members, way);
        for node in members {
            for lacking in last_copy::lacking_in(self.picture, node, members) {
                unserved.retain(|volume| *volume != lacking.volume);
                self.bar_users(&mut status, &lacking.volume);
                reasons.push(Reason {
                    code: Lack::Copies,
                    text: format!("volume {}", lacking.words()),
                });
            }
        }
        for volume in unserved {
            self.bar_users(&mut status, volume);
            let text = format!("volume {volume}: too few replicas are left to serve it");
            reasons.push(Reason { code: Lack::Copies, text });
        }
        Without { situation, status, reasons }
    }

    /// Records the starts that would fail because a node lacks the file of a secret.
    fn bar_without_secrets(&self, status: &mut Status) -> Vec<(Part<'p>, Reason)> {
        let reply = self.picture.reply;
        let mut barred = Vec::new();
        for (node, observed) in &mut status.nodes {
            for path in missing_secrets(&reply.state, node) {
                let file = Some(Reference::File(path.to_owned()));
                let needs = |(_, prim): &(Part<'_>, &Prim<'_>)| {
                    let mut values = prim.primitive.params.pairs.iter().flat_map(|nv| &nv.value);
                    prim.role_on(node).is_none() && values.any(|v| Reference::parse(v) == file)
                };
                for (part, prim) in parts(self.picture).filter(needs) {
                    fail_start(observed, prim, reply.now_ms);
                    let text = format!("{node} lacks the secret {path}");
                    barred.push((part, Reason { code: Lack::Secret, text }));
                }
            }
        }
        barred
    }

    /// Keeps starts and promotions away from nodes that have no room for their own state. Such a
    /// node leaves the cluster at one of the next entries of the log.
    fn bar_without_space(&self, status: &mut Status) -> Vec<(Part<'p>, Reason)> {
        let reply = self.picture.reply;
        let mut barred = Vec::new();
        for (node, observed) in &mut status.nodes {
            let found = findings(&reply.state, node);
            let Some(full) = found.iter().find(|f| f.kind == Kind::DataFull) else { continue };
            for (part, prim) in parts(self.picture) {
                if bar_takeover(observed, prim, node, reply.now_ms) {
                    let text = format!("{} on {node} is full", full.name);
                    barred.push((part, Reason { code: Lack::Space, text }));
                }
            }
        }
        barred
    }

    /// Records the starts that would fail because a node is no client of a volume, or is far.
    fn bar_without_device(&self, status: &mut Status) -> Vec<(Part<'p>, Reason)> {
        let reply = self.picture.reply;
        let mut barred = Vec::new();
        for volume in reply.state.cib.volumes.iter().filter(|it| it.options.auto_promote()) {
            let lacks = |node: &str| !volume.is_attached(node) && !reply.state.is_witness(node);
            for (node, observed) in status.nodes.iter_mut().filter(|(node, _)| lacks(node)) {
                let needs = |(_, prim): &(Part<'_>, &Prim<'_>)| {
                    prim.role_on(node).is_none() && named::promotes_by_use(&prim.primitive, volume)
                };
                for (part, prim) in parts(self.picture).filter(needs) {
                    fail_start(observed, prim, reply.now_ms);
                    let text = format!("{node} has no device of volume {}", volume.name);
                    barred.push((part, Reason { code: Lack::Place, text }));
                }
            }
        }
        barred
    }

    /// Keeps the uses of a volume away from nodes whose blockd is silent, or has not loaded it.
    fn bar_without_blockd(&self, status: &mut Status) -> Vec<(Part<'p>, Reason)> {
        let reply = self.picture.reply;
        let mut barred = Vec::new();
        for (node, observed) in &mut status.nodes {
            let found = findings(&reply.state, node);
            let has = |kind, name: &str| found.iter().any(|f| f.kind == kind && f.name == name);
            for volume in reply.state.cib.volumes.iter().filter(|it| it.is_on(node)) {
                let text = if has(Kind::BlockdSilent, "") {
                    format!("crm-blockd on {node} does not answer")
                } else if has(Kind::VolumeNotLoaded, &volume.name) {
                    format!("{node} has no device of volume {}", volume.name)
                } else {
                    continue;
                };
                for (part, prim) in parts(self.picture).filter(|(_, prim)| uses(prim, volume)) {
                    if bar_takeover(observed, prim, node, reply.now_ms) {
                        barred.push((part, Reason { code: Lack::Place, text: text.clone() }));
                    }
                }
            }
        }
        barred
    }

    /// Keeps the planner from promoting a volume that cannot go on, and from running what uses it.
    fn bar_users(&self, status: &mut Status, volume: &str) {
        let reply = self.picture.reply;
        let own = reply.state.cib.volume(volume);
        for (_, prim) in parts(self.picture) {
            let primitive = &prim.primitive;
            if own.is_some_and(|own| named::promotes_by_use(primitive, own)) {
                status.nodes.values_mut().for_each(|node| fail_start(node, prim, reply.now_ms));
            }
            if volume_of(&primitive.agent.to_string(), |n| primitive.params.get(n)) == Some(volume)
            {
                status.nodes.values_mut().for_each(|node| forbid_promotion(node, &primitive.id));
            }
            for node in status.nodes.values_mut() {
                let disks = primitive.disks().filter(|disk| *disk == volume);
                let mark = |disk: &str| (format!("{UNSERVED_PREFIX}{}", primitive.id), disk.into());
                node.attrs.extend(disks.map(mark));
            }
        }
    }
}
