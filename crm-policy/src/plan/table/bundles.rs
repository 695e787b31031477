//! Which parts of a bundle take part in its actions and in their orders.

use crate::plan::model::{Model, ReplicaIx, RscIx};
use crate::plan::table::actions::Task;

impl Task {
    /// Returns whether only the instance inside a container can do it.
    pub(crate) const fn is_inside(self) -> bool {
        matches!(
            self,
            Self::Promote | Self::Promoted | Self::Demote | Self::Demoted | Self::Notify(..)
        )
    }
}

impl Model<'_> {
    pub(crate) fn replicas(&self, bundle: RscIx) -> Vec<ReplicaIx> {
        self.rscs[bundle].bundle.as_ref().map(|b| b.replicas.clone()).unwrap_or_default()
    }

    /// Returns the clone inside a bundle.
    pub(crate) fn inner_clone(&self, bundle: RscIx) -> Option<RscIx> {
        self.rscs[bundle].bundle.as_ref().and_then(|b| b.child)
    }

    /// Returns the parts of a collection; for a bundle these are all of its resources.
    pub(crate) fn parts(&self, r: RscIx) -> Vec<RscIx> {
        let mut out = self.rscs[r].children.clone();
        for replica in self.replicas(r) {
            out.extend(replica.ip);
            out.extend(replica.connection);
        }
        out.extend(self.inner_clone(r));
        out
    }

    /// Returns the resources whose actions make up a collection's action with this task.
    pub(crate) fn doers(&self, r: RscIx, task: Task) -> Vec<RscIx> {
        match self.inner_clone(r).filter(|_| task.is_inside()) {
            Some(clone) => self.rscs[clone].children.clone(),
            None => self.rscs[r].children.clone(),
        }
    }

    /// Returns the instance inside a container, if that takes part in an order between two
    /// collections instead of the container. Later actions wait for the service inside, but the
    /// container itself may need what is ordered before it. Only the instance inside has roles.
    pub(crate) fn partaker(&self, instance: RscIx, task: Task, first: bool) -> Option<RscIx> {
        let inside =
            if first { !matches!(task, Task::Stop | Task::Stopped) } else { task.is_inside() };
        self.replica(instance).filter(|_| inside).and_then(|r| r.child)
    }
}
