//! Mutation testing: bugs that the simulation plants in the operator, to prove that it finds them. Outside unit tests,
//! `has` is the constant `false`.

/// A mistake that a developer could make.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mistake {
    /// A node counts as empty as soon as it is to be removed.
    RemovedWithoutProof,
    /// Node ids are reused.
    IdsReused,
    /// A node restarts regardless of the other nodes and groups.
    RestartedRegardless,
    /// The layout of new groups begins with the first group again.
    GroupsLaidOutAnew,
    /// An operator continues although another one is in charge.
    EpochIgnored,
    /// A node that was restarted never leads again.
    EvictionNeverEnds,
    /// Replicas move although that improves nothing.
    BalancedForEver,
    /// A membership change names another configuration than the observed one.
    GuardMissing,
    /// Replicas are destroyed although they are members of their group.
    CountingReplicasDestroyed,
    /// An interrupted joint change is not finished.
    JointChangeLeft,
    /// A node whose zone is unknown counts as one without a zone.
    PlacesGuessed,
    /// Nodes are created no matter how many have failed.
    FailuresIgnored,
    /// Nodes get a zone before their volume is bound, and keep it.
    VolumesIgnored,
    /// The disruption budget allows evictions although groups are degraded.
    BudgetRegardless,
    /// The groups of a restore are recorded although it has not ended.
    HalfRestored,
    /// A recovery begins although another proposal was approved.
    AnyHashApproves,
    /// A group is revived although another survivor has a longer log.
    ShorterLogTaken,
    /// The old replicas of a revived group stay.
    GenerationKept,
    /// A catalog that cannot be read counts as one without entries.
    UnreadableCatalogIsEmpty,
    /// The name of a keyspace is freed although a silent node may have a replica.
    NameFreedEarly,
    /// A keyspace is destroyed when its object is deleted.
    DestroyedWithItsObject,
    /// Lost volumes count as empty when the status of their cluster is gone.
    LostVolumesForgotten,
    /// Replicas of another generation count as those of the group.
    GenerationsMixed,
    /// A learner counts as loaded as soon as it has the log.
    LoadingIgnored,
    /// The pod of a new node stays while a voter needs a machine.
    NewNodesCompete,
    /// A scale-in removes the only node of a zone if that node does not serve.
    RestartCostsZone,
    /// A node that was added for the headroom of one zone moves to another.
    AddedNodesRelocated,
    /// A deleted claim counts as a lost disk, although its pod still runs.
    DeletedClaimIsLost,
    /// A rollout restarts a pod whose claim was deleted.
    DeletedClaimRestarted,
}

pub use plot::has;
#[cfg(test)]
pub use plot::plant;

#[cfg(not(test))]
mod plot {
    use super::Mistake;

    /// No mistake is planted.
    #[inline(always)]
    pub const fn has(_: Mistake) -> bool {
        false
    }

    // Fails to compile if a program could ever switch a mistake on.
    const _: () = assert!(!has(Mistake::IdsReused));
}

#[cfg(test)]
mod plot {
    use super::Mistake;
    use std::cell::Cell;

    thread_local! {
        static PLANTED: Cell<Option<Mistake>> = const { Cell::new(None) };
    }

    /// Plants this mistake in this thread, in place of any other.
    pub fn plant(mistake: Option<Mistake>) {
        PLANTED.set(mistake);
    }

    /// Whether this mistake is planted.
    pub fn has(mistake: Mistake) -> bool {
        PLANTED.get() == Some(mistake)
    }
}
