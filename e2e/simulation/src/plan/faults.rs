//! The fault schedule of a seed, by swarm testing: the seed first chooses which kinds of faults are enabled and how
//! often they strike. A run with all of them at once would mostly test a total outage.

use super::{FAULTS_BEGIN, FAULTS_END, FAULTS_FREEZE, Setup, log_uniform, pick};
use crate::time::Ms;
use crate::trace::reach;
use rand::RngExt;
use rand::rngs::SmallRng;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// All packets between some machines are lost.
    Partition,
    /// Some effect on some links, often in one direction.
    BadLinks,
    /// One machine cannot send, or cannot receive, large packets.
    SmallMtu,
    BadConnection,
    Reset,
    Kill,
    KillOfOthers,
    PowerLoss,
    PowerLossOfAll,
    Stop,
    Pause,
    PauseOfOthers,
    SlowApplies,
    ClockJump,
    SlowDisk,
    StalledDisk,
    StalledDisks,
    FullDisk,
    DiskError,
    OlderCopy,
    DamagedRecord,
    ClientPause,
    ClientKill,
    Import,
    Transfer,
    ChangeMembers,
    Drain,
    RecreateGroup,
    SwitchFormat,
    LessMemory,
    /// This kind and the following ones occur only with additions.
    LargeRequest,
    PauseInWork,
    NoDial,
    /// A jump of one wall clock that is corrected in the end.
    WrongClock,
    SlowSyncs,
    LeaderDeath,
    SlowLookups,
    FailingLookups,
    Clones,
    /// Drains the replicas of a node for some time.
    DrainReplicas,
    RequestReplicas,
}

/// Each kind with the percentage of seeds that have it, and its weight there.
const KINDS: [(Kind, u32, usize); 28] = [
    (Kind::Partition, 60, 4),
    (Kind::BadLinks, 50, 4),
    (Kind::SmallMtu, 20, 2),
    (Kind::BadConnection, 40, 3),
    (Kind::Reset, 30, 3),
    (Kind::Kill, 50, 3),
    (Kind::KillOfOthers, 15, 1),
    (Kind::PowerLoss, 40, 3),
    (Kind::PowerLossOfAll, 25, 1),
    (Kind::Stop, 25, 2),
    (Kind::Pause, 35, 3),
    (Kind::PauseOfOthers, 15, 1),
    (Kind::SlowApplies, 20, 2),
    (Kind::ClockJump, 20, 1),
    (Kind::SlowDisk, 35, 3),
    (Kind::StalledDisk, 35, 3),
    (Kind::StalledDisks, 15, 1),
    (Kind::FullDisk, 15, 1),
    (Kind::DiskError, 20, 2),
    (Kind::OlderCopy, 15, 1),
    (Kind::DamagedRecord, 15, 1),
    (Kind::ClientPause, 25, 1),
    (Kind::ClientKill, 25, 1),
    (Kind::Import, 40, 2),
    (Kind::Transfer, 50, 3),
    (Kind::ChangeMembers, 50, 3),
    (Kind::Drain, 15, 1),
    (Kind::RecreateGroup, 15, 1),
];

/// Every seed ends with some of these, which stay when the faults freeze.
const LASTING: [Kind; 9] = [
    Kind::Partition,
    Kind::BadLinks,
    Kind::BadLinks,
    Kind::BadLinks,
    Kind::SmallMtu,
    Kind::BadConnection,
    Kind::StalledDisk,
    Kind::Pause,
    Kind::PowerLoss,
];
const LASTING_BEFORE: Ms = 6_000;

/// The trigger events for faults: moments that are too short to be hit by chance.
const TRIGGERS: [&str; 8] = [
    reach::SNAPSHOT_BEGUN,
    reach::SNAPSHOT_BEGUN,
    reach::SNAPSHOT_INSTALLED,
    reach::VOTE_GRANTED,
    reach::LEADER_ELECTED,
    reach::LEADERSHIP_OFFERED,
    reach::MEMBERS_CHANGING,
    reach::PEER_LOST,
];

/// One planned fault. Its victims are chosen when it begins.
#[derive(Clone, Debug)]
pub struct Fault {
    /// The position in the plan, from 1.
    pub number: usize,
    pub(crate) kind: Kind,
    pub(crate) begins: Ms,
    pub(crate) lasts: Ms,
    /// The trigger event that the fault waits for. It then mostly strikes the node on which the event has occurred.
    pub(crate) awaits: Option<&'static str>,
    /// The fault's own seed, so that it stays the same when shrinking leaves out other faults.
    pub(crate) seed: u64,
}

pub(super) fn choose(setup: &Setup, rng: &mut SmallRng) -> Vec<Fault> {
    let mut kinds = vec![pick(rng, &[Kind::Partition, Kind::Kill])];
    // With few kinds, the same ones meet often.
    let rarer = pick(rng, &[1, 1, 3]);
    for (kind, percent, weight) in KINDS {
        kinds.extend(vec![kind; if rng.random_ratio(percent, 100 * rarer) { weight } else { 0 }]);
    }
    kinds.extend(vec![Kind::SwitchFormat; if setup.holds_format { 2 } else { 0 }]);
    kinds.extend(vec![Kind::LessMemory; if setup.has_small_node { 2 } else { 0 }]);
    kinds.retain(|kind| !(setup.has_disasters && matches!(kind, Kind::OlderCopy | Kind::ClockJump)));
    if setup.has_few_voters {
        kinds.retain(|kind| !matches!(kind, Kind::OlderCopy | Kind::DamagedRecord));
        kinds.extend([Kind::ChangeMembers; 3]);
    }
    let gap = pick(rng, &[2_000, 4_000, 8_000, 16_000]);
    let lasts_max = pick(rng, &[4_000, 16_000, 32_000]);
    let waiting = pick(rng, &[0.0, 0.3, 0.6]);
    // The checks of liveness and TTLs need faults that last long, and that others do not mask.
    let long = if gap >= 8_000 { pick(rng, &[0.0, 0.6]) } else { 0.0 };
    let mut faults = Vec::new();
    let mut begins = FAULTS_BEGIN;
    while begins < FAULTS_FREEZE - LASTING_BEFORE {
        let lasts = match rng.random_range(0..30) {
            _ if rng.random_bool(long) => rng.random_range(12_000..30_000),
            0 => rng.random_range(45_000..120_000),
            1..3 => rng.random_range(22_000..30_000),
            3..12 => log_uniform(rng, 16, 1_000),
            _ => log_uniform(rng, 1_000, lasts_max),
        };
        let moment = pick(rng, &TRIGGERS);
        let awaits = rng.random_bool(waiting).then_some(moment);
        faults.push(Fault {
            number: faults.len() + 1,
            kind: pick(rng, &kinds),
            begins,
            lasts,
            awaits,
            seed: rng.random(),
        });
        begins +=
            if rng.random_bool(0.2) { log_uniform(rng, 1, 1_000) } else { rng.random_range(0..2 * gap) };
    }
    for begins in (1..=rng.random_range(1..=3)).rev().map(|left| FAULTS_FREEZE - left * LASTING_BEFORE / 3) {
        let number = faults.len() + 1;
        let kind = pick(rng, &LASTING);
        faults.push(Fault {
            number,
            kind,
            begins,
            lasts: FAULTS_END - begins,
            awaits: None,
            seed: rng.random(),
        });
    }
    faults
}
