//! Node scores of a resource, with a record of which resources changed since the last check.

use super::RscIx;
use crm_core::cib::Score;
use std::cell::RefCell;
use std::ops::{Deref, DerefMut};
use std::rc::Rc;

/// Resources whose scores may have changed.
#[derive(Debug, Clone, Default)]
pub(crate) struct Changes(Rc<RefCell<Vec<RscIx>>>);

impl Changes {
    /// Returns and clears the list of changed resources.
    pub(crate) fn take(&self) -> Vec<RscIx> {
        self.0.take()
    }
}

/// Scores by node. The first write after [`Self::watch`] is recorded.
#[derive(Debug)]
pub(crate) struct Scores {
    values: Vec<Score>,
    rsc: RscIx,
    noted: bool,
    changes: Changes,
}

impl Scores {
    pub(crate) fn new(nodes: usize, rsc: RscIx, changes: &Changes) -> Self {
        let values = vec![Score::ZERO; nodes];
        Self { values, rsc, noted: false, changes: changes.clone() }
    }

    /// Makes the next change be recorded again.
    pub(crate) const fn watch(&mut self) {
        self.noted = false;
    }
}

impl Deref for Scores {
    type Target = Vec<Score>;

    fn deref(&self) -> &Self::Target {
        &self.values
    }
}

impl DerefMut for Scores {
    fn deref_mut(&mut self) -> &mut Self::Target {
        if !self.noted {
            self.noted = true;
            self.changes.0.borrow_mut().push(self.rsc);
        }
        &mut self.values
    }
}
