//! Rules of Pacemaker that the daemon does not follow, on purpose. `docs/reference/policy.md` gives
//! the reason for each.
//!
//! `crm simulate` follows them to predict the decisions of Pacemaker, and the fuzzer follows even
//! older ones to compare with Pacemaker 2.1.5. The planner asks `Model::follows` where a rule
//! makes a difference. In a plan of the daemon, the answer is always no.

/// A rule. The text says what happens with it, and then what the daemon does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rule {
    /// A group inherits `ordered` and `collocated` from the clone around it. Otherwise only its own
    /// values count.
    GroupsInheritOrder,
    /// A constraint may name a resource inside a clone only when a history has that name. Otherwise
    /// it always applies to the clone.
    InnerNamesNeedHistory,
    /// A member of a group with `resource-discovery=exclusive` may also run where it is not probed.
    /// Otherwise it may not.
    MembersRunUnprobed,
    /// A preference that would leave no node is dropped with all preferences behind it. Otherwise
    /// a negative one is dropped alone.
    DropsWholeBranches,
    /// A colocation can raise the promotion score of an instance above zero. Otherwise it only
    /// ranks instances that may be promoted anyway.
    ColocationsPromote,
    /// A `target-role` of an instance overrides that of its clone. Otherwise both must allow the
    /// promotion.
    InstancesHaveTargetRole,
    /// A probe delays the start of its resource, and stops that this start may cause. Otherwise it
    /// delays all changes of resources that constraints connect.
    ProbesDelayStarts,
    /// Two monitors with the same interval are both left out. Otherwise the first one runs.
    SkipsAmbiguousMonitors,
    /// A monitor with `role=Started` or `role=Unpromoted` runs in exactly that role. Otherwise it
    /// runs in both.
    MonitorRoleIsExact,
    /// Of two orders between the same actions, the first one counts. Otherwise their meanings add
    /// up.
    FirstOrderCounts,
    /// If a resource must stop, one that is ordered to stop before it cannot migrate, but need not
    /// stop. Otherwise it must stop too.
    StopsEndMigrations,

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
    pub(crate) const fn has_old(self) -> bool {
        self.0 & !Self::PACEMAKER.0 != 0
    }
}
