//! Records the orders of the configuration, in its sequence: order constraints, their
//! sets, and negative colocations.

use crate::plan::model::{Coloc, Model, RscIx};
use crate::plan::table::actions::{ActIx, End, Flag, Table, Task};
use crate::plan::table::link::Link;
use crm_core::cib::{Constraint, Order, OrderAction, OrderKind, ResourceSet, Role, Score};
use crm_core::xml::SetWords;
use std::collections::BTreeMap;

/// The direction of an order constraint that is being recorded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Symmetry {
    /// The written direction; there is no inverse.
    One,
    /// The written direction; there is an inverse too.
    Both,
    /// The inverse direction.
    Inverse,
}

const fn task_of(action: Option<OrderAction>) -> Task {
    match action {
        Some(OrderAction::Start) | None => Task::Start,
        Some(OrderAction::Stop) => Task::Stop,
        Some(OrderAction::Promote) => Task::Promote,
        Some(OrderAction::Demote) => Task::Demote,
    }
}

fn link_of(kind: OrderKind, first: Task, symmetry: Symmetry) -> Link {
    match (kind, symmetry) {
        (OrderKind::Optional, _) => Link::ORDERED,
        (OrderKind::Serialize, _) => Link::SERIALIZE,
        (OrderKind::Mandatory, Symmetry::One) => Link::ORDERED | Link::ASYMMETRIC,
        (OrderKind::Mandatory, Symmetry::Both) if first.rises() => {
            Link::ORDERED | Link::FIRST_IMPLIES_THEN | Link::BLOCKS
        }
        (OrderKind::Mandatory, Symmetry::Both) => Link::ORDERED | Link::FIRST_IMPLIES_THEN,
        (OrderKind::Mandatory, Symmetry::Inverse) => Link::ORDERED | Link::THEN_IMPLIES_FIRST,
    }
}

/// Records the orders of all constraints.
pub(crate) fn note(model: &Model<'_>, table: &mut Table) {
    let mut colocations: BTreeMap<&str, Vec<&Coloc<'_>>> = BTreeMap::new();
    for c in model.colocs.iter().filter(|c| c.score <= Score::NEG_INF) {
        colocations.entry(c.id).or_default().push(c);
    }
    for constraint in &model.cib.constraints {
        match constraint {
            Constraint::Order(order) => note_order(model, table, order),
            Constraint::Colocation(c) => {
                for one in colocations.remove(c.id.as_str()).unwrap_or_default() {
                    apart(model, table, one);
                }
            }
            Constraint::Location(_) => {}
        }
    }
}

fn symmetry_of(order: &Order, kind: OrderKind) -> Symmetry {
    match order.symmetrical {
        Some(false) => Symmetry::One,
        _ if kind == OrderKind::Serialize => Symmetry::One,
        Some(true) | None => Symmetry::Both,
    }
}

fn note_order(model: &Model<'_>, table: &mut Table, order: &Order) {
    let symmetry = symmetry_of(order, order.kind);
    if order.sets.is_empty() {
        let first_task = task_of(order.first_action);
        let then_task = order.then_action.map_or(first_task, |a| task_of(Some(a)));
        let (Some(first), Some(then)) =
            (model.constrained(&order.first), model.constrained(&order.then))
        else {
            return;
        };
        let min = model.rscs[first].clone_info().map_or(0, |info| info.min);
        pair(model, table, order, (first, first_task), (then, then_task), min);
        return;
    }
    if let Some((first, then)) = one_instance(model, order) {
        pair(model, table, order, first, then, 1);
        return;
    }
    let sets: Vec<Set> =
        (0..).zip(&order.sets).map(|(at, set)| Set::of(model, order, at, set)).collect();
    for (at, set) in sets.iter().enumerate() {
        let kind = set.kind.unwrap_or(order.kind);
        inside(model, table, kind, symmetry_of(order, kind), set);
        let Some(last) = at.checked_sub(1).and_then(|i| sets.get(i)) else { continue };
        between(model, table, order.kind, symmetry, last, set);
        if symmetry == Symmetry::Both {
            between(model, table, order.kind, Symmetry::Inverse, set, last);
        }
    }
}

/// Handles `require-all=false` for a pair whose first resource is a clone: one instance suffices.
/// Returns both ends.
fn one_instance(model: &Model<'_>, order: &Order) -> Option<((RscIx, Task), (RscIx, Task))> {
    let [a, b] = order.sets.as_slice() else { return None };
    let ([first], [then]) = (a.members.as_slice(), b.members.as_slice()) else { return None };
    if a.require_all || a.id.is_some() {
        return None;
    }
    let first = model.constrained(&first.resource)?;
    let then = model.constrained(&then.resource)?;
    model.rscs[first].clone_info()?;
    Some(((first, task_of(a.action)), (then, task_of(b.action))))
}

fn pair(
    model: &Model<'_>,
    table: &mut Table,
    order: &Order,
    (first, first_task): (RscIx, Task),
    (then, then_task): (RscIx, Task),
    min: u32,
) {
    if first == then {
        return;
    }
    let symmetry = symmetry_of(order, order.kind);
    let link = link_of(order.kind, first_task, symmetry);
    if min > 0 {
        let point = counting(table, &format!("clone-one-or-more:{}", order.id), min);
        for instance in model.rscs[first].children.clone() {
            let counted = Link::COUNTED | Link::SHOWS_THEN;
            table.order(model, End::Op(instance, first_task), End::Act(point), counted);
        }
        table.order(model, End::Act(point), End::Op(then, then_task), link | Link::BLOCKS);
    } else {
        table.sequence(model, (first, first_task), (then, then_task), link);
    }
    if symmetry == Symmetry::Both {
        let (up, down) = (first_task.inverse(), then_task.inverse());
        let link = link_of(order.kind, up, Symmetry::Inverse);
        table.sequence(model, (then, down), (first, up), link);
    }
}

/// Makes a point that is possible when `enough` of its inputs are.
fn counting(table: &mut Table, name: &str, enough: u32) -> ActIx {
    let point = table.named(name, Task::Point, None);
    table.set(point, Flag::COUNTS);
    table.acts[point].enough = enough;
    point
}

impl Model<'_> {
    /// Returns the settings of a set that our own sets do not have.
    pub(crate) fn set_words(&self, set: &ResourceSet) -> SetWords {
        let all = self.recorded.map(|r| r.sets);
        let own = all.zip(set.id.as_ref()).and_then(|(all, id)| all.get(id));
        own.copied().unwrap_or_else(|| SetWords::of(&set.options))
    }
}

/// A resource set with its resources resolved.
struct Set {
    /// Its id, or that of its order with its position.
    name: String,
    members: Vec<RscIx>,
    task: Task,
    sequential: bool,
    /// Only its first or last member is ordered with a neighbouring set, not every member.
    chain: bool,
    require_all: bool,
    /// Order kind among its members, if the set has its own.
    kind: Option<OrderKind>,
}

impl Set {
    fn of(model: &Model<'_>, order: &Order, at: usize, set: &ResourceSet) -> Self {
        let members = set.members.iter().filter_map(|m| model.constrained(&m.resource)).collect();
        let words = model.set_words(set);
        Self {
            name: set.id.clone().unwrap_or_else(|| format!("{}:{at}", order.id)),
            members,
            task: task_of(set.action),
            sequential: set.sequential,
            chain: if model.predicts() { words.chain } else { set.sequential },
            require_all: set.require_all,
            kind: words.kind,
        }
    }

    /// Returns the members that are ordered with the neighbouring set: one end of a chain, else
    /// all.
    fn edge(&self, last: bool) -> Vec<RscIx> {
        let end = if last { self.members.last() } else { self.members.first() };
        if self.chain { end.into_iter().copied().collect() } else { self.members.clone() }
    }
}

/// Orders the members of a sequential set one after the other.
fn inside(model: &Model<'_>, table: &mut Table, kind: OrderKind, symmetry: Symmetry, set: &Set) {
    let link = link_of(kind, set.task, symmetry);
    if kind == OrderKind::Serialize {
        for (at, first) in set.members.iter().enumerate() {
            for then in set.members.iter().skip(at + 1) {
                table.sequence(model, (*first, set.task), (*then, set.task), link);
            }
        }
    } else if set.sequential {
        for two in set.members.windows(2) {
            if let [first, then] = *two {
                table.sequence(model, (first, set.task), (then, set.task), link);
            }
        }
    }
    if symmetry != Symmetry::Both || !set.sequential {
        return;
    }
    let undo = set.task.inverse();
    let link = link_of(kind, undo, Symmetry::Inverse);
    for two in set.members.windows(2) {
        if let [first, then] = *two {
            table.sequence(model, (then, undo), (first, undo), link);
        }
    }
}

fn between(
    model: &Model<'_>,
    table: &mut Table,
    kind: OrderKind,
    symmetry: Symmetry,
    first: &Set,
    then: &Set,
) {
    let inverse = symmetry == Symmetry::Inverse;
    let task = |set: &Set| if inverse { set.task.inverse() } else { set.task };
    let link = link_of(kind, task(first), symmetry);
    if !first.require_all && !inverse {
        let point = counting(table, &format!("one-or-more:{}", first.name), 1);
        for member in &first.members {
            let counted = Link::COUNTED | Link::SHOWS_THEN;
            table.order(model, End::Op(*member, task(first)), End::Act(point), counted);
        }
        for member in &then.members {
            let end = End::Op(*member, task(then));
            table.order(model, End::Act(point), end, link | Link::BLOCKS);
        }
        return;
    }
    for f in first.edge(!inverse) {
        for t in then.edge(inverse) {
            if f != t {
                table.sequence(model, (f, task(first)), (t, task(then)), link);
            }
        }
    }
}

/// Orders two resources that must be apart: one leaves a node before the other comes.
fn apart(model: &Model<'_>, table: &mut Table, c: &Coloc<'_>) {
    let sides = [(c.dependent, c.dependent_role), (c.primary, c.primary_role)];
    let (dependent, primary) = (sides[0], sides[1]);
    for ((leaver, lost), (comer, gained)) in [(dependent, primary), (primary, dependent)] {
        let leave: &[Task] = match lost {
            Some(Role::Promoted) => &[Task::Demote],
            Some(Role::Unpromoted) => &[Task::Stop, Task::Promote],
            _ => &[Task::Stop],
        };
        let come: &[Task] = match gained {
            Some(Role::Promoted) => &[Task::Promote],
            Some(Role::Unpromoted) => &[Task::Start, Task::Demote],
            _ => &[Task::Start],
        };
        for first in leave {
            for then in come {
                table.sequence(model, (leaver, *first), (comer, *then), Link::APART);
            }
        }
    }
}
