//! Coverage assertions: the conditions that additions are meant to cause. The checks of an addition prove nothing
//! unless these really occur.

use crate::plan::Addition;

pub(crate) const PACKET_BETWEEN_REGIONS: &str = "packet between regions";
pub(crate) const LINK_SATURATED: &str = "tick with a saturated link";
pub(crate) const LARGE_BATCH_WRITTEN: &str = "large batch written";
pub(crate) const PAUSED_IN_WORK: &str = "thread paused in its work";
pub(crate) const STEADY_WRITE: &str = "write around a pause";
pub(crate) const DIALLING_FORBIDDEN: &str = "bare majority that cannot dial";
pub(crate) const CLOCK_LOST_TIME: &str = "tick in which a clock lost time";
pub(crate) const READ_SLOWLY: &str = "slow reader checked";
pub(crate) const CALLS_CANCELLED: &str = "cancelled calls checked";
pub(crate) const FROZEN_READER: &str = "frozen readers checked";
pub(crate) const FROZEN_WRITER: &str = "frozen writers checked";
pub(crate) const CLUSTER_FULL: &str = "cluster filled";
pub(crate) const CLUSTER_EMPTIED: &str = "full cluster emptied";
pub(crate) const OVER_QUOTA: &str = "write refused for the quota";
pub(crate) const OVER_ANSWERS: &str = "answer evicted or refused";
pub(crate) const OVER_WATCHES: &str = "watch refused for the share";
pub(crate) const OVER_CALLS: &str = "call refused for the share";
const SPLIT_BEGUN: &str = "split begun";
const SPLIT_FROZEN: &str = "split about to switch";
const SPLIT_SWITCHED: &str = "split switched";
pub(crate) const ROLLED_BACK: &str = "rollback written";
pub(crate) const FORGOTTEN: &str = "values forgotten";
pub(crate) const VALUE_FORGOTTEN: &str = "forgotten value read as a gap";
pub(crate) const VALUE_TOO_LARGE: &str = "large value read as a gap";
pub(crate) const BEFORE_HORIZON: &str = "moment before the horizon refused";
pub(crate) const HISTORY_OFF: &str = "read refused without a history";
pub(crate) const PAST_ACROSS_SHARDS: &str = "past listed across shards";
pub(crate) const RESUMED_WITHIN_WRITE: &str = "watch resumed within a write";
pub(crate) const HISTORY_RESTORED: &str = "restored history checked";
pub(crate) const HISTORY_REVIVED: &str = "revived history checked";
pub(crate) const LOST_MOMENT_REFUSED: &str = "lost moment refused";
pub(crate) const READ_BESIDE_WRONG_CLOCK: &str = "past read by time beside a wrong clock";
pub(crate) const VOTE_ON_SLOW_DISK: &str = "vote stored on a slow disk";
pub(crate) const FIRST_LOOKUP_SLOW: &str = "first lookup of a name answered late";
pub(crate) const LOOKUP_FAILED: &str = "lookup failed";
pub(crate) const CLONE_REFUSED: &str = "clone refused";
pub(crate) const ORIGINAL_RESTARTED: &str = "original restarted beside its clone";
pub(crate) const LEARNER_CREATED: &str = "empty replica created";
pub(crate) const REPLICA_MOVED: &str = "replica moved by the rebalancer";
pub(crate) const MEMORY_SHORTFALL: &str = "plan with a shortfall of memory";
pub(crate) const TWO_DRIVERS: &str = "two drivers at once";
pub(crate) const DRIVER_CANCELLED: &str = "driver cancelled in its steps";
pub(crate) const UNLOADED_LEARNER_REMOVED: &str = "learner that could not load removed";
pub(crate) const LOSS_ACCEPTED: &str = "loss of a sole voter accepted";
pub(crate) const LOSS_ACCEPTED_BESIDE_VOTER: &str = "loss accepted beside an intact voter";

/// The steps of a split, each with a part of the line that a node logs for it.
pub(crate) const SPLIT_STEPS: [(&str, &str); 3] = [
    (SPLIT_BEGUN, "copying to a new shard"),
    (SPLIT_FROZEN, "holding writes back for a switch"),
    (SPLIT_SWITCHED, "switched to a new shard"),
];

/// The simulation has helped a cluster over a known limit. Summaries count this, and do not require it.
pub const DISK_ENLARGED: &str = "disk enlarged, as the cluster could not empty itself";

/// The conditions that seeds with this addition must reach.
pub fn of(addition: Addition) -> &'static [&'static str] {
    match addition {
        Addition::LongLinks => &[PACKET_BETWEEN_REGIONS],
        Addition::NarrowLinks => &[LINK_SATURATED],
        Addition::LargeRequests => &[LARGE_BATCH_WRITTEN],
        Addition::PausesInWork => &[PAUSED_IN_WORK, STEADY_WRITE],
        Addition::NoDial => &[DIALLING_FORBIDDEN],
        Addition::Drift => &[CLOCK_LOST_TIME],
        Addition::Bursts => &[READ_SLOWLY, CALLS_CANCELLED, FROZEN_READER, FROZEN_WRITER],
        Addition::SmallDisks => &[CLUSTER_FULL, CLUSTER_EMPTIED],
        Addition::Greedy => &[OVER_QUOTA, OVER_ANSWERS, OVER_WATCHES, OVER_CALLS],
        Addition::Splits => &[SPLIT_BEGUN, SPLIT_FROZEN, SPLIT_SWITCHED],
        Addition::History => &[
            ROLLED_BACK,
            FORGOTTEN,
            VALUE_FORGOTTEN,
            VALUE_TOO_LARGE,
            BEFORE_HORIZON,
            HISTORY_OFF,
            PAST_ACROSS_SHARDS,
            RESUMED_WITHIN_WRITE,
            HISTORY_RESTORED,
            HISTORY_REVIVED,
            LOST_MOMENT_REFUSED,
            READ_BESIDE_WRONG_CLOCK,
        ],
        Addition::SlowSyncs => &[VOTE_ON_SLOW_DISK],
        Addition::SlowLookups => &[FIRST_LOOKUP_SLOW, LOOKUP_FAILED],
        Addition::Clones => &[CLONE_REFUSED, ORIGINAL_RESTARTED],
        Addition::AcceptedLoss => &[LOSS_ACCEPTED, LOSS_ACCEPTED_BESIDE_VOTER],
        Addition::Rebalancing => &[
            LEARNER_CREATED,
            REPLICA_MOVED,
            MEMORY_SHORTFALL,
            TWO_DRIVERS,
            DRIVER_CANCELLED,
            UNLOADED_LEARNER_REMOVED,
            SPLIT_SWITCHED,
        ],
    }
}
