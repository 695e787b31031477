//! Finds what is in use and would be deleted by a new configuration.

use crate::status::picture::{Picture, Tree};
use crm_core::cib::{Cib, Resource, volume_of};
use crm_core::report::StatusReply;

/// Something in use that the new configuration no longer contains.
#[derive(Debug, PartialEq, Eq)]
pub struct Loss {
    /// The object that is deleted.
    pub object: String,
    /// It is a volume.
    pub volume: bool,
    /// What runs on which nodes, as text.
    pub words: String,
    /// The resource to stop first.
    pub stop: String,
}

/// Returns what is lost if `wanted` replaces `base`.
#[must_use]
pub fn losses(status: &StatusReply, base: &Cib, wanted: &Cib) -> Vec<Loss> {
    let picture = Picture::new(status);
    let mut out = Vec::new();
    for top in &picture.resources {
        for prim in top.prims().filter(|p| !p.orphaned && !p.active.is_empty()) {
            let id = prim.primitive.id.as_str();
            let nodes: Vec<&str> = prim.active.iter().map(|(node, _)| node.as_str()).collect();
            let runs = format!("{id} runs on {}", nodes.join(" and "));
            // The parts of a bundle come and go with it.
            let part = base.primitive(id).is_none() && wanted.resource(top.id()).is_some();
            let stays = part || wanted.primitive(id).is_some();
            // Without its clone, only one instance of it keeps running.
            let single = stays && cloned(base, id) && !cloned(wanted, id);
            let whole = matches!(top, Tree::Clone(_)) || wanted.resource(top.id()).is_none();
            let stop = if whole { top.id() } else { id }.to_owned();
            let unmanaged = !prim.flags.managed || prim.flags.maintenance;
            if (!stays || single) && !(unmanaged && same_defaults(base, wanted) || paused(wanted)) {
                let object = if single { top.id() } else { id }.to_owned();
                out.push(Loss { object, volume: false, words: runs.clone(), stop: stop.clone() });
            }
            let params = &prim.primitive.params;
            let volume = volume_of(&prim.primitive.agent.to_string(), |name| params.get(name));
            let gone = |name: &&str| base.volume(name).is_some() && wanted.volume(name).is_none();
            if let Some(volume) = volume.filter(gone) {
                let words = format!("the volume {volume} is in use: {runs}");
                out.push(Loss { object: volume.to_owned(), volume: true, words, stop });
            }
        }
    }
    out
}

fn cloned(cib: &Cib, id: &str) -> bool {
    matches!(cib.top_of(id), Some(Resource::Clone(_)))
}

/// Returns whether the cluster manages nothing. Deleted resources then keep running.
fn paused(cib: &Cib) -> bool {
    cib.properties.flag("maintenance-mode") == Some(true)
}

/// Returns whether the defaults that make resources unmanaged stay the same.
fn same_defaults(base: &Cib, wanted: &Cib) -> bool {
    let same = |name: &&str| base.rsc_defaults.get(name) == wanted.rsc_defaults.get(name);
    ["is-managed", "maintenance"].iter().all(same)
}
