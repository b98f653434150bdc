//! The planted mistakes that no seed can find, and why. Each of them has a test of its own.

use dtkv_node_base::planted::Mistake::{self, *};

/// None if seeds should find it.
pub fn why_beyond_seeds(mistake: Mistake) -> Option<&'static str> {
    Some(match mistake {
        RelayDropsCaller | WatchNotJudgedAgain => "seeds run without TLS and rules",
        LossIgnored => "it is about the files of RocksDB",
        FreedMemoryIgnored
        | CatchUpNotPaced
        | StartReadsWholeEntries
        | EntriesKeptDuringBackoff
        | EntriesNotCounted
        | ExpiredWriteKept
        | ListsDecodedWhole
        | ArrivalsNotCounted
        | UnsentNotCounted
        | QueuedEventsNotCounted => "it only wastes memory, and in seeds nothing but the data counts",
        EntryUnlimited
        | SmallRemovesCharged
        | DueSkipped
        | SessionDroppedForBytes
        | DetachedNodeFound
        | DetachedNodeSaved => "it needs thousands of keys or megabytes in one entry",
        RunCountedFromWake | EveryLeaderConfirmed => "it needs a replica that breaks down on a running node",
        DifferenceIgnored | DisputedStateSent => {
            "it needs a wrong state without a tally, from an earlier release"
        }
        EventDoubled => "it needs two threads that run at once",
        ProgressBeforeEnd => "it needs more ended watches than fit into a response",
        TtlEndsEarly => "it is off by a millisecond, which is less than a tick",
        ResignsInVain | LaggardOffered | LaneNotProbed | QueuePlaceLost => {
            "it costs time, but breaks no rule"
        }
        LargeEntryDropped | DroppedBeforeDispatch => "it makes a watch read again, which the rules allow",
        ReserveNotUsed | FullMemberIgnored => {
            "it changes what a full node refuses, which the rules leave open"
        }
        LinkJudgedByContact | LeaderlessTakenForRemoved => "it changes a report for which there is no rule",
        _ => return None,
    })
}
