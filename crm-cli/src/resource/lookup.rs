//! Finds resources by name, and what contains them or is inside them.

use crate::fail::Fail;
use crm_core::cib::{Cib, Resource};
pub(super) use crm_operations::named::primitives;

/// Refuses a resource that is not configured.
pub(crate) fn known(cib: &Cib, id: &str) -> Result<(), Fail> {
    Ok(crm_operations::named::resource(cib, id)?)
}

/// Returns the groups and clones that contain a resource, outermost first. The resource itself
/// comes last, unless it is a member of a group.
pub(super) fn chain<'a>(cib: &'a Cib, id: &str) -> Vec<&'a Resource> {
    let mut out = Vec::new();
    let mut at = cib.top_of(id);
    while let Some(resource) = at {
        out.push(resource);
        at = match resource {
            Resource::Clone(clone) if clone.id != id => Some(clone.child.as_ref()),
            Resource::Clone(_)
            | Resource::Primitive(_)
            | Resource::Group(_)
            | Resource::Bundle(_) => None,
        };
    }
    out
}
