//! Runs the planner with a stack that is large enough. Placement recurses along chains of
//! colocations, and a long chain needs more stack than a thread usually has.

use super::Input;
use crm_core::cib::{Constraint, Resource};

/// Length of a chain that fits into the stack of any thread.
const SHALLOW: usize = 400;
/// Maximum stack use of one link, in bytes.
const PER_LINK: usize = 4 * 1024;
const STACK_MIN: usize = 16 << 20;
const STACK_MAX: usize = 1 << 30;

/// Returns the maximum length that a chain of colocations could have.
fn links(input: &Input<'_>) -> usize {
    let constraints = input.cib.constraints.iter().map(|constraint| match constraint {
        Constraint::Colocation(c) if c.sets.is_empty() => 1,
        Constraint::Colocation(c) => c.sets.iter().map(|s| s.members.len()).sum(),
        Constraint::Order(_) | Constraint::Location(_) => 0,
    });
    let groups = input.cib.resources.iter().map(|resource| {
        let mut inner = Vec::new();
        match resource {
            Resource::Primitive(_) | Resource::Bundle(_) => {}
            Resource::Group(_) | Resource::Clone(_) => resource.collect_primitives(&mut inner),
        }
        inner.len()
    });
    constraints.sum::<usize>() + groups.sum::<usize>()
}

/// Runs `make` on a thread with enough stack for the longest possible chain.
pub(crate) fn roomy<T: Send>(input: &Input<'_>, make: impl Fn() -> T + Sync) -> T {
    let links = links(input);
    if links <= SHALLOW {
        return make();
    }
    let stack = (STACK_MIN + links.saturating_mul(PER_LINK)).min(STACK_MAX);
    std::thread::scope(|scope| {
        let builder = std::thread::Builder::new().stack_size(stack);
        match builder.spawn_scoped(scope, &make) {
            Ok(thread) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
            // No thread can be created: continue with the stack of this one.
            Err(_) => make(),
        }
    })
}
