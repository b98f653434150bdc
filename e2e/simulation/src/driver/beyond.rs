//! The planted mistakes that no seed can find, or hardly any, and why. Each of them has a test of its own, or an addition
//! that finds it.

use dtkv_node_base::planted::Mistake::{self, *};
use dtkv_simulation::plan::suites;

/// Why ordinary seeds cannot find a mistake; `None` if they should.
pub fn why_beyond_seeds(mistake: Mistake) -> Option<&'static str> {
    if suites::additions_for(mistake).is_some_and(|additions| !additions.is_empty()) {
        return Some("it needs an addition; `--planted` searches for it");
    }
    Some(match mistake {
        RelayDropsCaller | WatchNotJudgedAgain | OldRuleOpensKeyspace => "seeds run without TLS and rules",
        PageCutTooLate | GuardAcrossPartitions => {
            "it needs no fault, but calls that only the model of keyspaces makes"
        }
        SessionNotPinned | DoubtEndsEarly => "it needs evictions in entries before data format 11",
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
        EventDoubled | LeaseNotCheckedAgain => "it needs two threads that run at once",
        TokenGoesBack => "it needs a client that takes and frees a lock within one entry",
        SilentAppendLaneKept | StalledLaneKept => {
            "HTTP/2 closes a silent connection too, within what the rules allow"
        }
        ProgressBeforeEnd => "it needs more ended watches than fit into a response",
        TtlEndsEarly => "it is off by a millisecond, which is less than a tick",
        ResignsInVain | LaggardOffered | OfferWithoutHeartbeat | LaneNotProbed | QueuePlaceLost => {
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

/// The conditions that must coincide to expose a mistake which fewer than one seed in a hundred finds.
pub fn why_rare(mistake: Mistake) -> Option<&'static str> {
    Some(match mistake {
        CallsTakenForAnswers | UnreachableLeaderStays => "calls that fail in one direction, even in a tunnel",
        OwnLossTakenForAll => "a leader that has lost one follower, and gets no entries to the other",
        SlowFollowerPinsLog => "a follower that stays slower than the writes for 40 s",
        DemotedVoterRests => "a final configuration that reaches only the demoted voter",
        RemovalForgotten => "a member that misses its removal, and another that is added again and cut off",
        OfferedSnapshotDeleted => "a replica that stops in the moment of an installation",
        MoveDeletesSnapshot | EpochUsedTwice => "a snapshot during the change of the data format",
        TermOutlastsOutage => {
            "a new leader that was down during the outage, while a TTL from before it lasts"
        }
        HoldShortened => "a request to wait that arrives after the grant, with a shorter hold",
        FullMemberRemembered => "a full node that stays down, while the others have room",
        RepairIgnoresMemory => "a repair on a small node while its group grows",
        FullNodeRefusesSnapshot => "a full node whose only way to a removal is a snapshot",
        StartedTooEarly => "a replica that is parked and woken during one slow apply",
        HangingDiskPromisesVote => "a hanging disk beside a bare majority with unequal logs",
        ReplacedLeaderSleeps => "an idle leader that returns to a follower, but not to its successor",
        LostVotersOverlooked => "a leader that one follower cannot call, and that has lost the other",
        JammedLanesIgnored => "a leader that clients cannot reach, and to which large packets are lost",
        SlowLeaderStays => "a leader with slow links that clients cannot reach, beside a restarted follower",
        CommittedLogSearched => "a new leader whose follower lags, and has round trips of more than a second",
        FailingSnapshotAwaited => {
            "a leader whose large packets are lost, and whose only follower needs a snapshot"
        }
        RemovedReplicasAgree => {
            "two members that miss their removal, and are a majority of those that one knows"
        }
        StalledLaneNotTried => {
            "as for JammedLanesIgnored, and clients that try one of the followers only once"
        }
        LateAnswersOverlooked => "a leader that gets all answers seconds late, and one follower that lags",
        MissingRollCallsTrusted => "an idle leader cut off from one follower, while the other cannot dial",
        OutdatedSnapshotReceived => "a leader that is replaced during a snapshot on a narrow link",
        UnansweredFollowerReady => "a follower with round trips of seconds, and one old connection to it",
        LearnerTrustsLoneLeader => "a leader and a learner that are cut off together for 10 s",
        IdleDiskStandsStill => "an older copy of an idle node, while the only peer that knows is down",
        LastChunkKept => "a snapshot that breaks off during a write, and no other one after it",
        DelayNotPassedOn => "a leader that stays through an outage, and then a restarted successor",
        OwnEntrySetsClockBack => {
            "a leader that is slow to apply its first entry, and a TTL that outlasts its term"
        }
        LateTtlTrusted => "a node that is paused from before a TTL until after an outage, and then leads",
        SecondSnapshotDeleted => "a second snapshot that arrives during the installation of the first",
        HangingDisksCounted => "hanging disks on a majority, and then a successor that no entry has warned",
        ClockSetBackInTerm => "an outage within a term, and a successor whose clock is still ahead",
        ReadIndexServesLaterReads => "a write between two plain reads that wait on the same follower",
        LeaseReadBehindFollower => "a plain read on a follower, then a lease read, during one slow apply",
        _ => return None,
    })
}
