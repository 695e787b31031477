//! Rules that our own plans do not follow.
//!
//! `crm simulate` follows them to predict the decisions of Pacemaker, and the fuzzer follows even
//! older ones to compare with Pacemaker 2.1.5. The planner asks [`Model::follows`] where a rule
//! makes a difference. In a plan of our own, the answer is always no.

use super::model::Model;

/// A rule. The text says what happens with it, and then what happens without it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rule {
    /// The plan fences, unfences and shuts down nodes, and its starts wait for that. Otherwise the
    /// controller fences, and starts that must wait are left out of the plan.
    FencesNodes,
    /// Without a fence device nothing is managed while fencing is enabled. Otherwise resources run
    /// without fencing.
    FreezesWithoutDevice,
    /// Without quorum, starts and promotions are placed but impossible. Otherwise
    /// `no-quorum-policy` takes away the node or the promotion.
    QuorumBlocksActions,
    /// Fence devices and connections to remote nodes start without waiting for fencing, and
    /// connections migrate. Otherwise they have the defaults of all resources.
    AgentsHaveDefaults,
    /// What a lost ticket freezes is blocked, and holds up what is ordered after it. Otherwise it
    /// is only unmanaged.
    FrozenIsBlocked,

    /// Each instance of an anonymous clone has a state of its own, so several can share a node.
    /// Otherwise a node has one state for all of them.
    InstancesAreKnown,
    /// An invalid `clone-max` counts as 0. Otherwise it counts as not set.
    InvalidMaxIsZero,
    /// A group inherits `ordered` and `collocated` from the clone around it. Otherwise only its own
    /// values count.
    GroupsInheritOrder,
    /// A fail count of INFINITY reaches the default `migration-threshold`. Otherwise there is no
    /// threshold by default, and only a failed start bans a node.
    InfinityIsReached,
    /// `multiple-active=stop_unexpected` keeps the instance on the planned node. Otherwise all are
    /// stopped.
    KeepsExpectedInstance,
    /// A constraint may name a resource inside a clone only when a history has that name. Otherwise
    /// it always applies to the clone.
    InnerNamesNeedHistory,
    /// A resource that is active on several nodes and needs no fencing counts as being on the first
    /// usable one. Otherwise it counts as being on the first one.
    UsableNodeIsCurrent,
    /// Inactive resources that are no longer configured are not shown. Otherwise they are.
    HidesInactiveRemoved,

    /// A changed resource needs a start before it is placed, and outdated histories and failures
    /// are deleted. Otherwise it restarts where it is placed, and the plan deletes nothing.
    ReloadsChanged,
    /// A member of a group with `resource-discovery=exclusive` may also run where it is not probed.
    /// Otherwise it may not.
    MembersRunUnprobed,
    /// Instances on members that are offline or shutting down are placed last. Otherwise only their
    /// colocations count.
    LostInstancesComeLast,
    /// An unmanaged instance beyond `clone-max` counts as stopped. Otherwise it keeps its node.
    SurplusHasNoNode,
    /// A preference that would leave no node is dropped with all preferences behind it. Otherwise
    /// a negative one is dropped alone.
    DropsWholeBranches,
    /// A resource is placed by scores alone. Otherwise it avoids nodes where a clone that must be
    /// promoted beside it cannot be promoted.
    IgnoresPromotability,
    /// The promotion score of an instance is looked up by the name of its history, also among
    /// permanent attributes. Otherwise it is a transient attribute with the name of the resource.
    ScoresInstances,
    /// A colocation can raise the promotion score of an instance above zero. Otherwise it only
    /// ranks instances that may be promoted anyway.
    ColocationsPromote,
    /// An instance is demoted when the resource that it must follow stops. Otherwise it stays
    /// promoted.
    FollowsStopped,
    /// A `target-role` of an instance overrides that of its clone. Otherwise both must allow the
    /// promotion.
    InstancesHaveTargetRole,
    /// After a failure with `on-fail=demote` the instance may be promoted again at once. Otherwise
    /// only after a cleanup.
    PromotesAfterFailure,

    /// A probe delays the start of its resource, and stops that this start may cause. Otherwise it
    /// delays all changes of resources that constraints connect.
    ProbesDelayStarts,
    /// Two monitors with the same interval are both left out. Otherwise the first one runs.
    SkipsAmbiguousMonitors,
    /// A monitor that is no longer configured is not cancelled if its resource gets no node: the
    /// stop ends it. Otherwise it is cancelled too.
    StopsEndMonitors,
    /// A monitor with `role=Started` or `role=Unpromoted` runs in exactly that role. Otherwise it
    /// runs in both.
    MonitorRoleIsExact,
    /// `clone-min` and `require-all=false` start what is ordered after a clone when enough
    /// instances run. Otherwise it waits for all of them.
    CountsInstances,
    /// Ordered resource sets are joined at their ends only if `sequential=true` is written.
    /// Otherwise also by default.
    JoinsSetsAsWritten,
    /// Of two orders between the same actions, the first one counts. Otherwise their meanings add
    /// up.
    FirstOrderCounts,
    /// If a resource must stop, the one below it cannot migrate, but need not stop. Otherwise it
    /// must stop too.
    StopsEndMigrations,
    /// Instances are notified of actions that must wait. Otherwise only of those that happen.
    AnnouncesWhatWaits,
    /// A plan may consist of points in the order alone. Otherwise such a plan is empty.
    PointsMakeAPlan,
    /// The summary has the lines of `crm_simulate`, also for fenced nodes. Otherwise it has one
    /// line for each changed resource.
    SummaryIsExact,

    // The rules from here on are old: Pacemaker 2.1.5 had them, and later releases do not.
    /// Colocations of a clone with a positive score count for its instances only when there are
    /// fewer instances than available nodes. Mandatory ones where the clone is the dependent always
    /// count.
    WishesOfFew,
    /// A primary never leaves its node for a dependent that keeps away from it, even if the
    /// dependent can run on one node only.
    NeverGivesWay,
    /// An instance moves to a better node even if another instance could start there instead.
    Shuffles,
    /// All colocations are applied in one pass, not the mandatory ones first.
    OneGo,
    /// Members inherit the colocations of their group only once the group is being placed.
    GroupsSpeakLate,
    /// A cloned group stays on the node that was tried first, and is not counted as placed.
    GroupsStick,
    /// A preference passed along several colocations is weighted by the score of the last one only,
    /// with the sign of their product.
    NeverFades,
    /// An impossible probe prevents the start of the whole clone and stops its running instances,
    /// unless the probed instance itself is active.
    ProbesStop,
    /// A new member of a group starts even when later members run and cannot be stopped first.
    NewMembersStart,
    /// A negative colocation that names a role applies to resources in every other role instead.
    OtherRoles,
    /// A change of an action that no order caused (a group's action by its members, or by a
    /// colocated resource) is not passed on to later actions, unless those are checked anyway.
    Unheard,
    /// A collection is not shown when its active members are all unmanaged or blocked and on
    /// offline nodes.
    HidesUntouched,
    /// An instance without a node is ranked by its priority among the candidates for promotion, not
    /// after them.
    IdleFirst,
    /// The choice of the instance to promote includes the node preferences of the resources that it
    /// follows, though those are already placed.
    AskedTwice,
    /// With `container-attribute-target=host`, the promotion score is that of the host where the
    /// container runs now, not where it will run.
    AsksOldHost,
    /// Every recorded operation except a notification shows that a stopped resource is active, also
    /// a reload or the cancellation of a monitor.
    AllOperationsTell,
}

/// A set of rules.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RuleSet(u64);

impl RuleSet {
    /// Our own plans: none of these rules.
    pub const OURS: Self = Self(0);
    /// Today's Pacemaker: all rules but the old ones.
    pub const PACEMAKER: Self = Self((1 << Rule::WishesOfFew as u32) - 1);
    /// Pacemaker 2.1.5: all rules.
    pub const PACEMAKER_2_1_5: Self = Self((2 << Rule::AllOperationsTell as u32) - 1);

    /// Returns the set with `rule` added.
    #[must_use]
    pub const fn with(self, rule: Rule) -> Self {
        Self(self.0 | (1 << rule as u32))
    }

    /// Returns whether the set contains `rule`.
    #[must_use]
    pub const fn has(self, rule: Rule) -> bool {
        self.0 & (1 << rule as u32) != 0
    }

    /// Returns the rules of either set.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Returns whether the set contains any of the old rules.
    pub(super) const fn has_old(self) -> bool {
        self.0 & !Self::PACEMAKER.0 != 0
    }
}

impl Model<'_> {
    /// Returns whether this plan follows a rule that our own plans do not follow.
    pub(super) const fn follows(&self, rule: Rule) -> bool {
        self.props.follow.has(rule)
    }
}
