//! Mutation testing at run time: bugs that tests plant in the product, to prove that they would find them. The hooks
//! exist only in builds with debug assertions: elsewhere each is the constant `false`, and the compiler drops the code
//! behind it. A cargo feature would not do, because one test that needs it would switch it on in the programs too.

use parking_lot::Mutex;
use std::cell::RefCell;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use std::time::Duration;

/// Whether this build has planted mistakes and the other hooks for tests.
pub const ENABLED: bool = cfg!(debug_assertions);

macro_rules! mistakes {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// A mistake that a programmer could make.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Mistake {
            $($(#[$doc])* $name,)*
        }

        impl Mistake {
            /// All mistakes.
            pub const ALL: &[Mistake] = &[$(Mistake::$name),*];
        }
    };
}

mistakes! {
    /// Writes are acknowledged without having been synced.
    SyncSkipped,
    /// A lease read does not check the lease again after the read.
    LeaseNotCheckedAgain,
    /// The lease lasts longer than it takes to elect another leader.
    LeaseTooLong,
    /// A leader relies on its lease after offering its leadership to another node.
    LeaseKeptAfterOffer,
    /// A replica votes immediately after a restart, although a leader may rely on its lease.
    LeaseForgotten,
    /// A replica votes although a leader may rely on its lease.
    VoteHoldIgnored,
    /// A node says that it still leads every group that others ask about.
    EveryLeaderConfirmed,
    /// A replica does not look for a leader while its vote names one, although it has never heard that one.
    VoteTakenForLeader,
    /// A node that makes calls counts as reachable, although it answers none.
    CallsTakenForAnswers,
    /// A leader stays although nothing commits.
    StalledLeaderStays,
    /// A leader stays although its disk hangs.
    HangingDiskIgnored,
    /// A leader assumes that nobody reaches a node that it cannot reach itself.
    OwnLossTakenForAll,
    /// A leader stays although no majority can open connections to it.
    UnreachableLeaderStays,
    /// A leader stays although one voter cannot call it, and has a majority with those that the leader has lost.
    LostVotersOverlooked,
    /// A leader stays although no majority can forward calls to it.
    JammedLanesIgnored,
    /// A leader stays although only its own links are too slow for new connections.
    SlowLeaderStays,
    /// A new leader searches the committed part of a follower's log, one round trip for each step.
    CommittedLogSearched,
    /// A follower that was parked is offered the leadership without a heartbeat that confirms its log.
    OfferWithoutHeartbeat,
    /// A leader that commits nothing stays for the sake of a snapshot that keeps breaking off.
    FailingSnapshotAwaited,
    /// Replicas that have missed their removal agree that the group has no leader, and keep their nodes not ready.
    RemovedReplicasAgree,
    /// After a large message has stalled a lane, nobody checks whether a new connection would carry it.
    StalledLaneNotTried,
    /// A leader whose followers answer too late thinks that it reaches nobody, and keeps them from voting.
    LateAnswersOverlooked,
    /// An idle leader relies on roll calls to learn of its successor, although those of a majority do not arrive.
    MissingRollCallsTrusted,
    /// The snapshot of a replaced leader goes on, and holds up that of its successor.
    OutdatedSnapshotReceived,
    /// A follower stays ready while messages of its leader trickle in, although its roll calls get no answer.
    UnansweredFollowerReady,
    /// A leader resigns although no other could commit either.
    ResignsInVain,
    /// A follower that gets no entries does not notice it.
    StarvationIgnored,
    /// A learner stays ready under a leader that has no quorum.
    LearnerTrustsLoneLeader,
    /// A replica counts as removed although its whole group has no leader.
    LeaderlessTakenForRemoved,
    /// A slow follower keeps the leader from purging its log.
    SlowFollowerPinsLog,
    /// A voter stops campaigning as soon as it has appended its own demotion.
    DemotedVoterRests,
    /// The time for which a replica has run counts from its last wake.
    RunCountedFromWake,
    /// A stale read reports the time since the leader was last heard as the age of its data.
    SilenceForAge,
    /// The answer to an append request also confirms requests that were sent later.
    LaterRequestsConfirmed,
    /// A link counts as working while its peer is heard, even if only on the peer's own connections.
    LinkJudgedByContact,
    /// A vote is answered before it is on disk.
    VoteNotPersisted,
    /// A node starts on a disk that has lost acknowledged writes.
    LossIgnored,
    /// A replica votes and counts for quorums although its disk was rolled back.
    GoneBackCounts,
    /// The stamp of an idle disk never changes, so its peers cannot recognize an older copy.
    IdleDiskStandsStill,
    /// A node does not persist that its disk was rolled back.
    GoingBackForgotten,
    /// A replica that was removed and created again helps the members of a configuration from before its removal.
    RemovalForgotten,
    /// A checkpoint counts as written although it is not, so the log is purged too far.
    CheckpointSkipped,
    /// A checkpoint does not record its index.
    ProgressSkipped,
    /// A checkpoint is written in pieces, each of which can reach the disk alone.
    CheckpointInPieces,
    /// Like `CheckpointInPieces`, and a snapshot is read between the pieces.
    SnapshotBetweenPieces,
    /// The log is purged when a checkpoint is written, not when it is durable.
    LogPurgedEarly,
    /// A snapshot is installed before all of its records have arrived.
    SnapshotSwitchedEarly,
    /// The records of a snapshot are deleted while openraft, which has been stopped, still installs them.
    OfferedSnapshotDeleted,
    /// A second snapshot is received while one is being installed, which then deletes its records.
    SecondSnapshotDeleted,
    /// Stored state that moves to its own database deletes a snapshot that is being received in the old place.
    MoveDeletesSnapshot,
    /// A snapshot is written over the records of one that a crash has interrupted.
    EpochUsedTwice,
    /// The deletion of a snapshot that was given up overtakes the write of its last chunk.
    LastChunkKept,
    /// Stored state reaches the disk before the truncation of the log, and a start does not drop such a log.
    StateAheadOfLog,
    /// Records that are read back are not compared with those that were written.
    RecordsTrusted,
    /// A replica whose state differs from that of a majority considers itself sound.
    DifferenceIgnored,
    /// A damaged replica answers reads, takes leadership and sends snapshots.
    DamagedReplicaServes,
    /// A repaired replica does not apply the entries after the copy that it got.
    RepairSkipsLog,
    /// A leader whose state is disputed sends it as a snapshot.
    DisputedStateSent,
    /// A disputed state is replaced without being quarantined.
    NothingSetAside,
    /// Leadership is offered to a replica that is not up to date.
    LaggardOffered,
    /// A membership change ignores the expected configuration index.
    ConfigIndexIgnored,
    /// A leader answers reads without asking a quorum whether it still leads.
    ReadWithoutQuorum,
    /// A follower answers a read before it has applied the read index.
    ReadIndexNotAwaited,
    /// A read index also serves reads that arrived after the follower had asked for it.
    ReadIndexServesLaterReads,
    /// A leader reads under its lease while a follower that answers reads has applied more.
    LeaseReadBehindFollower,
    /// Messages for a destroyed group reach the new group with the same id.
    GenerationIgnored,
    /// An expiry removes a node whose TTL was renewed, or that was created again.
    ExpiryUnguarded,
    /// A TTL expires within its last millisecond.
    TtlEndsEarly,
    /// A renewed TTL is missing from the order of deadlines, so it never expires.
    TtlNeverEnds,
    /// Of the nodes with the same deadline, only those that fit into one entry are removed together.
    DueSkipped,
    /// The group clock runs faster than real time.
    ClockRunsAhead,
    /// A replica whose clock is ahead of its leader's clock stays ahead.
    ClockNotSetBack,
    /// A new leader does not look at the deadlines.
    ExpiryNotTakenOver,
    /// Time without a quorum counts against TTLs under the next leader.
    OutageCounted,
    /// Time without a quorum counts against TTLs if the leader stays.
    ShortOutageCounted,
    /// A new term takes back only the last part of an outage, and only what no entry has recorded.
    OutagePartlyCounted,
    /// A leader stays through the loss of its quorum, so that the outage gets into the clock of its entries.
    TermOutlastsOutage,
    /// Followers count the time against TTLs in which the disks of a majority hang.
    HangingDisksCounted,
    /// The next leader does not know by how much expiries are delayed.
    DelayNotPassedOn,
    /// A connection for entries is kept although nothing comes back on it.
    SilentAppendLaneKept,
    /// The clock is set back after an outage even within a term, so that the clocks of followers are ahead.
    ClockSetBackInTerm,
    /// A leader sets its clock back to its own first entry, so that followers which applied it sooner are ahead.
    OwnEntrySetsClockBack,
    /// A lane for forwarded calls is kept although nothing comes back on it.
    StalledLaneKept,
    /// A write is forwarded on a lane that has not shown recently that it works.
    LaneNotProbed,
    /// A relay passes a call on without the identity of its caller.
    RelayDropsCaller,
    /// A repeated frame is applied again.
    SessionIgnored,
    /// A frame is applied although it may have been applied before.
    DoubtfulWriteApplied,
    /// A session that began under suspicion applies retries above its first sequence.
    DoubtEndsEarly,
    /// A session is evicted although the first attempt of one of its writes may still arrive.
    SessionNotPinned,
    /// An evicted session leaves no marker.
    MarkerNotKept,
    /// A replica that gets its first TTL late counts the time before as time with a quorum.
    LateTtlTrusted,
    /// Whole sessions are evicted to fit large answers.
    SessionDroppedForBytes,
    /// Frames share an entry whatever they write and cost.
    FramesMergedBlindly,
    /// An entry may read and visit as much as it asks for.
    EntryUnlimited,
    /// Failed removes of small directories count against the limit of their entry.
    SmallRemovesCharged,
    /// A request to wait for a lock shortens the hold of a client that has it by now.
    HoldShortened,
    /// Checkpoints and snapshots contain no sessions.
    SessionsNotSaved,
    /// An event is lost when the queue is full.
    EventLost,
    /// An event that was read from the history is queued again.
    EventDoubled,
    /// History is sent before older events in the queue.
    EventOutOfOrder,
    /// A watch misses the first index after the one that its registration returned.
    RegistrationGap,
    /// A watch keeps reading the history while the last entry has no events.
    LiveOnlyAfterEvent,
    /// An entry that waits for its dispatch must fit into the history of its group.
    DroppedBeforeDispatch,
    /// An entry that is too large for the history is dropped as a whole.
    LargeEntryDropped,
    /// A stream reports progress before it has reported all watches that have ended.
    ProgressBeforeEnd,
    /// A state watch that was marked once is never marked again.
    LastStateLost,
    /// A follower ends watches for an index that it has not reached, although the group has.
    AheadJudgedByFollower,
    /// A client that asks for a lock again moves to the end of the queue.
    QueuePlaceLost,
    /// A lock is granted although another client holds it.
    LockGrantedTwice,
    /// The fencing token is the index of the grant, so it is not unique within an entry.
    TokenGoesBack,
    /// The memory of removed keys counts as used while the allocator keeps its pages.
    FreedMemoryIgnored,
    /// A leader accepts growth although another member is full.
    FullMemberIgnored,
    /// A leader refuses growth for a full member that has since died.
    FullMemberRemembered,
    /// The reserve of a disk is a fixed part of it, whatever flushes and compactions still have to write.
    ReserveIgnoresOwed,
    /// A node does not report its disk to leaders, and takes their entries to the last byte.
    FollowerFillsDisk,
    /// A replica loads and applies whatever it gets, however little memory is left.
    ReplicaNeverUnloaded,
    /// A repair applies the log after its copy, however little memory is left.
    RepairIgnoresMemory,
    /// A node whose memory is nearly full refuses every snapshot.
    FullNodeRefusesSnapshot,
    /// A full node refuses locks, registrations and overwrites.
    ReserveNotUsed,
    /// A replica applies entries faster than its checkpoints write them.
    CatchUpNotPaced,
    /// A replica that starts reads 64 entries at once, however large they are.
    StartReadsWholeEntries,
    /// A leader reads the entries for a follower from its disk whenever it tries to reach that follower.
    EntriesKeptDuringBackoff,
    /// A follower takes the entries of all groups at once, however little memory is left.
    EntriesNotCounted,
    /// A write that has timed out stays queued.
    ExpiredWriteKept,
    /// The lists in a request are decoded before their length is checked.
    ListsDecodedWhole,
    /// Large requests arrive without a limit for the node.
    ArrivalsNotCounted,
    /// Responses wait for their clients without a limit for the node.
    UnsentNotCounted,
    /// A connection is closed for the age of its responses, although it reads them.
    SlowReaderClosed,
    /// A keyspace grows beyond its quota.
    QuotaIgnored,
    /// A refusal for the level of a shard enters the deduplication cache.
    WrongShardRemembered,
    /// The child of a split serves before its parent has switched.
    ChildOpensEarly,
    /// A split leaves the sessions behind.
    SessionsNotCopied,
    /// A split misses the removals during its copy.
    RemovalsNotCopied,
    /// A split leaves the older blocks of the journal behind.
    JournalNotCopied,
    /// Checkpoints leave out the blocks of the journal, so a replica that restarts has another one than its peers.
    JournalNotSaved,
    /// The journal records the removal of a directory, but not of what is below it.
    RemovedContentsNotRecorded,
    /// A read checks the level of its shard only before its round.
    LevelCheckedEarly,
    /// A destroy does not find the shards that splits have created.
    DestroyMissesChild,
    /// The deduplication cache of a keyspace has no limit.
    AnswersUnbounded,
    /// A keyspace may take a whole limit of a node.
    ShareIgnored,
    /// Events wait for their streams without a limit for the node.
    QueuedEventsNotCounted,
    /// A write succeeds with any fencing token.
    FencingIgnored,
    /// A write succeeds with any expected update index.
    IndexGuardIgnored,
    /// A failed transaction is not undone.
    TxnNotUndone,
    /// A node of a removed directory can be found until it is freed.
    DetachedNodeFound,
    /// A checkpoint keeps the nodes of a removed directory that have not been freed yet.
    DetachedNodeSaved,
    /// openraft is started again while the one before still applies entries.
    StartedTooEarly,
    /// openraft is parked before its entries are on disk, and treats them as durable when it is woken.
    RestsBeforeSync,
    /// A replica is parked in the middle of a checkpoint, and cannot be woken until that ends.
    ParkedInCheckpoint,
    /// A replica that has never had members keeps its node from being ready.
    EmptyReplicaAwaited,
    /// A replica whose disk hangs promises its vote, so a candidate that cannot win stays a term ahead of one that could.
    HangingDiskPromisesVote,
    /// An idle leader does not notice that its followers have another one.
    ReplacedLeaderSleeps,
    /// A watch goes on although the rules no longer allow it.
    WatchNotJudgedAgain,
    /// A rule for all numbered groups covers keyspaces too.
    OldRuleOpensKeyspace,
    /// A merged page continues past the end of a shard's page.
    PageCutTooLate,
    /// A guard may name a lock in another partition.
    GuardAcrossPartitions,
    /// A backup takes the last checkpoint, however old it is.
    BackupOfOldCheckpoint,
    /// The descriptor of a restored group is written before its records are durable.
    SeedNotSettled,
    /// A restored group continues at the index of its backup.
    IndexesUsedAgain,
    /// A revived group keeps its generation.
    GenerationKept,
    /// A revival leaves out the entries that its replica has not applied.
    RevivalSkipsLog,
    /// A group is revived from the survivor with the shorter log.
    ShorterLogRevived,
}

/// A failpoint at which a test can pause a thread, as if it were descheduled for long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spot {
    /// In a lease read.
    LeaseRead,
    /// Before the expiry of nodes is proposed.
    Expiry,
    /// Between two pieces of a checkpoint.
    Checkpoint,
    /// Before a received snapshot is loaded.
    Installation,
    /// Before a write of state that an async task has asked for.
    StateWrite,
}

thread_local! {
    static HERE: RefCell<Plot> = RefCell::default();
}

/// The planted mistakes and hooks of one simulation. All of its threads enter it, and other threads are not affected.
#[derive(Clone, Default)]
pub struct Plot(Arc<Parts>);

#[derive(Default)]
struct Parts {
    mistakes: Mutex<Vec<Mistake>>,
    /// A bit for each mistake that the product has asked about.
    asked: [AtomicU64; Mistake::ALL.len().div_ceil(64)],
    sessions_max: Mutex<Option<usize>>,
    gate: Mutex<Option<Gate>>,
    slow_applies: Mutex<(u32, Duration)>,
}

struct Gate {
    spot: Spot,
    reached: mpsc::Sender<()>,
    released: mpsc::Receiver<()>,
}

impl Parts {
    fn bit(&self, mistake: Mistake) -> (&AtomicU64, u64) {
        (&self.asked[mistake as usize / 64], 1 << (mistake as usize % 64))
    }
}

/// Controls a thread that pauses at a spot.
pub struct Pause {
    reached: mpsc::Receiver<()>,
    release: mpsc::Sender<()>,
}

/// Removes the mistake of this thread when it is dropped.
#[must_use]
pub struct Planted(());

impl Mistake {
    /// Plants the mistake in the plot of this thread.
    pub fn plant(self) -> Planted {
        Plot::here().plant(Some(self));
        Planted(())
    }
}

impl Drop for Planted {
    fn drop(&mut self) {
        Plot::here().plant(None);
    }
}

impl Plot {
    /// The plot of this thread.
    pub fn here() -> Plot {
        HERE.with_borrow(Plot::clone)
    }

    /// Makes this the plot of the current thread.
    pub fn enter(&self) {
        HERE.set(self.clone());
    }

    /// From now on there is this mistake and no other.
    pub fn plant(&self, mistake: Option<Mistake>) {
        self.plant_all(mistake.as_slice());
    }

    /// From now on there are these mistakes and no others.
    pub fn plant_all(&self, mistakes: &[Mistake]) {
        require_hooks();
        *self.0.mistakes.lock() = mistakes.to_vec();
    }

    /// Whether the product has reached a hook of this mistake. If not, planting it would have changed nothing.
    pub fn was_asked(&self, mistake: Mistake) -> bool {
        let (word, bit) = self.0.bit(mistake);
        word.load(Relaxed) & bit != 0
    }

    /// Lowers the number of sessions in a group, and of answers in a session. All replicas must have the same limits, so
    /// there is no setting for them.
    pub fn limit_sessions(&self, count: Option<usize>) {
        require_hooks();
        *self.0.sessions_max.lock() = count;
    }

    /// Pauses the next thread that reaches the spot.
    pub fn pause_next(&self, spot: Spot) -> Pause {
        require_hooks();
        let (reach, reached) = mpsc::channel();
        let (release, released) = mpsc::channel();
        *self.0.gate.lock() = Some(Gate { spot, reached: reach, released });
        Pause { reached, release }
    }

    /// The next `count` times that a replica applies entries, it waits first.
    pub fn slow_applies(&self, count: u32, time: Duration) {
        require_hooks();
        *self.0.slow_applies.lock() = (count, time);
    }
}

impl Pause {
    /// Waits until a thread has paused; false if none does within a minute.
    pub fn reached(&self) -> bool {
        self.reached.recv_timeout(Duration::from_secs(60)).is_ok()
    }

    /// Lets the thread continue.
    pub fn release(self) {
        let _ = self.release.send(());
    }
}

/// Stops a test that needs hooks in a build without them.
pub fn require_hooks() {
    if !ENABLED {
        panic!(
            "this test needs a build with debug assertions: run it with `e2e/test --quick NAME`, or without --release"
        );
    }
}

/// Whether this mistake is planted.
#[inline(always)]
pub fn has(mistake: Mistake) -> bool {
    let ask = |parts: &Parts| {
        let (word, bit) = parts.bit(mistake);
        word.fetch_or(bit, Relaxed);
        parts.mistakes.lock().contains(&mistake)
    };
    ENABLED && with_plot(ask)
}

/// See [`Plot::limit_sessions`].
#[inline(always)]
pub fn sessions_max() -> Option<usize> {
    if ENABLED { with_plot(|parts| *parts.sessions_max.lock()) } else { None }
}

/// Waits here if a test has asked for it.
#[inline(always)]
pub fn pause(spot: Spot) {
    dtkv_host::thread::preemption_point();
    if ENABLED && let Some(gate) = with_plot(|parts| parts.gate.lock().take_if(|gate| gate.spot == spot)) {
        let _ = gate.reached.send(());
        let _ = gate.released.recv();
    }
}

/// Marks where a replica may take long to apply entries.
#[inline(always)]
pub async fn apply_slowly() {
    let next = |parts: &Parts| {
        let (count, time) = &mut *parts.slow_applies.lock();
        *count = count.checked_sub(1)?;
        Some(*time)
    };
    if ENABLED && let Some(time) = with_plot(next) {
        tokio::time::sleep(time).await;
    }
}

/// Every hook reads its plot through this function, so a program without the text below has no hook.
fn with_plot<T>(read: impl FnOnce(&Parts) -> T) -> T {
    // `dtkv-image` refuses programs that contain it, and a test searches the optimized node for it.
    std::hint::black_box("this program can have planted mistakes");
    HERE.with_borrow(|plot| read(&plot.0))
}
