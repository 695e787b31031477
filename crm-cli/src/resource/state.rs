//! `crm resource status`: where resources run, and with `--check` whether they run as they should.

use super::lookup::{known, primitives};
use crate::args::Format;
use crate::fail::Fail;
use crate::shell::Shell;
use crate::status::picture::{Picture, Prim, Tree};
use crate::status::{json, text};
use crm_core::cib::{Cib, Resource, Role};
use crm_operations::placement::document;
use crm_policy::plan::Placement;
use crm_policy::simulate::Policy;
use crm_policy::why::{Facts, why};
use crm_proto::local::StatusReply;

/// `crm resource status [RESOURCE] [--check]`.
pub(super) fn run(
    shell: &mut Shell<'_>,
    only: Option<&str>,
    check: bool,
    output: Format,
) -> Result<(), Fail> {
    let status = shell.daemon.status()?;
    let picture = Picture::new(&status);
    match only {
        Some(id) => {
            known(&status.state.cib, id)?;
            one(shell, &picture, id, output)?;
        }
        None => match output {
            Format::Text => shell.ui.data(&text::resources(&picture)),
            Format::Json => shell.json(&json::resources(&picture))?,
        },
    }
    if check { verdict(shell, &status, &picture, only) } else { Ok(()) }
}

/// Prints where one resource runs.
fn one(shell: &mut Shell<'_>, picture: &Picture<'_>, id: &str, output: Format) -> Result<(), Fail> {
    let (at, unsure): (Vec<_>, Vec<_>) = shown(picture, id).map_or_else(Default::default, |prim| {
        prim.active.iter().cloned().partition(|(node, _)| !prim.unsure.contains_key(node))
    });
    match output {
        Format::Json => {
            let entries: Vec<_> = at
                .iter()
                .map(|(node, role)| serde_json::json!({ "node": node, "promoted": role == &Role::Promoted }))
                .collect();
            shell.json(&serde_json::json!({ "id": id, "running_on": entries }))?;
        }
        Format::Text if at.is_empty() && !unsure.is_empty() => {
            shell.ui.data(&format!("resource {id} is NOT KNOWN to run: see `crm why {id}`"));
        }
        Format::Text if at.is_empty() => {
            shell.ui.data(&format!("resource {id} is NOT running"));
        }
        Format::Text => {
            let mut lines = String::new();
            for (node, role) in at {
                let promoted = if role == Role::Promoted { " Promoted" } else { "" };
                lines.push_str(&format!("resource {id} is running on: {node}{promoted}\n"));
            }
            shell.ui.data(&lines);
        }
    }
    Ok(())
}

/// Returns the primitive that shows where `id` runs: of a group or clone, the first one.
fn shown<'p>(picture: &'p Picture<'_>, id: &str) -> Option<&'p Prim<'p>> {
    for top in &picture.resources {
        if let Some(prim) = top.prims().find(|p| p.primitive.id == id) {
            return Some(prim);
        }
        let inner = match top {
            Tree::Clone(c) => c.clone.child.id() == id,
            Tree::Prim(_) | Tree::Group(_) => false,
        };
        if top.id() == id || inner {
            return top.prims().next();
        }
    }
    None
}

/// Says what does not run as it should, and returns an error (exit code 1) if there is anything.
fn verdict(
    shell: &mut Shell<'_>,
    status: &StatusReply,
    picture: &Picture<'_>,
    only: Option<&str>,
) -> Result<(), Fail> {
    let cib: &Cib = &status.state.cib;
    let seen = document(status, cib);
    let facts = Facts::new(&seen, Policy::Crm);
    let ids = only.map(|id| primitives(cib, id));
    let asked = |p: &&Prim<'_>| ids.as_ref().is_none_or(|ids| ids.contains(&p.primitive.id));
    let all = picture.resources.iter().flat_map(Tree::prims).filter(|p| !p.orphaned);
    let mut well = true;
    for prim in all.filter(asked).filter(|p| !runs_well(&facts, p)) {
        let id = &prim.primitive.id;
        let reason = why(&facts, id, None).map(|answer| answer.answer);
        shell.ui.say(&reason.unwrap_or_else(|| format!("{id} does not run as it should")));
        well = false;
    }
    if well { Ok(()) } else { Err(Fail::Said) }
}

/// Returns whether a primitive runs where the cluster wants it, without a failure, or is stopped on
/// purpose. Of a clone one instance is enough, because nodes may be out of service.
fn runs_well(facts: &Facts<'_>, prim: &Prim<'_>) -> bool {
    let id = prim.primitive.id.as_str();
    let placements: Vec<&Placement> = facts.placements(id).collect();
    let in_place = |p: &&Placement| match (p.now.as_slice(), &p.node) {
        ([], None) => true,
        ([(node, role)], Some(to)) => node == to && *role == p.role && !facts.acts_on(p),
        _ => false,
    };
    let failed = prim.serving().count() < prim.active.len();
    if failed || !placements.iter().all(in_place) {
        return false;
    }
    let unpromoted = prim.target_role.and_then(Role::parse) == Some(Role::Unpromoted);
    let promotable = match facts.document.cib.top_of(id) {
        Some(Resource::Clone(clone)) => clone.promotable() && !unpromoted,
        Some(Resource::Primitive(_) | Resource::Group(_) | Resource::Bundle(_)) | None => false,
    };
    let serves = |p: &&Placement| p.node.is_some() && (!promotable || p.role == Role::Promoted);
    prim.flags.disabled || placements.iter().any(serves)
}
