//! *Additions*: the optional conditions and workloads that `--with` adds to a seed. They draw from separate random
//! streams, so they do not change the run of a seed without them.

use super::setup::lasting_keyspace;
use super::{FAULTS_BEGIN, FAULTS_FREEZE, Fault, Kind, Setup, log_uniform, pick, rebalancing};
use crate::machine::disk::Volume;
use crate::machine::network::Links;
use crate::time::Ms;
use crate::trace::{NODES_MAX, conditions};
use clap::ValueEnum;
use dtkv_node_base::config::{ByteSize, Config};
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use std::ops::Range;

/// Separates the random streams of the additions from that of the seed.
const STREAM: u64 = 0xadd1_7105 << 32;
/// Separates the choice of additions from all other random streams of the seed.
const MIX_STREAM: u64 = 0x0313_c7ed << 32;
const ROUND_TRIPS: [Ms; 6] = [50, 150, 250, 300, 400, 400];
const BYTES_PER_MEGABIT: u64 = 125_000;
/// The lowest value that nodes accept for their queues. The largest request fits.
const QUEUE_BYTES_MIN: ByteSize = ByteSize::mib(8);
const FEW_WATCHES: u32 = 200;
/// The largest clock drift, in ppm. The product asks for "nearly the same rate".
const DRIFT_MAX: u64 = 10_000;
const GROWN_SHARDS: u32 = 8;
const SPLIT_INTERVAL: Ms = 38_000;

/// A condition that seeds have only on request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Addition {
    /// Round trips of 50 to 400 ms between regions
    LongLinks,
    /// 1 to 100 Mbit/s for all connections of a machine together
    NarrowLinks,
    /// Batches of up to 4 MiB
    LargeRequests,
    /// Pauses that begin inside the work of a thread, mostly a checkpoint
    PausesInWork,
    /// Bare majorities in which one node cannot dial another
    NoDial,
    /// Monotonic clocks whose rates differ by up to 1 %
    Drift,
    /// Clients that burst, read slowly, freeze and cancel
    Bursts,
    /// Disks of 16 to 64 MiB and 5 to 200 MB/s, which a client fills and empties
    SmallDisks,
    /// A keyspace whose clients ask for more keys, answers, watches and calls than it may have
    Greedy,
    /// A keyspace that grows from one shard to eight, with faults at each step of a split
    Splits,
    /// A keyspace with a history, whose limits change, and whose past is read, rolled back and forgotten
    History,
    /// Syncs of up to 2 s on all or some nodes, during which a leader dies
    SlowSyncs,
    /// Nodes with names, whose lookups take 5 to 12 s or fail, also across restarts
    SlowLookups,
    /// Copies of disks that run beside their originals, at other addresses
    Clones,
    /// The rebalancer on small nodes in zones, while nodes are drained and replica counts change
    Rebalancing,
    /// A group with one or two voters, of which one is rolled back again and again, and whose loss is then accepted
    AcceptedLoss,
}

impl Addition {
    /// The additions that can be combined freely. Rebalancing cannot, because it needs its own memory sizes, and may
    /// move any group.
    fn mixable() -> Vec<Addition> {
        Addition::value_variants().iter().copied().filter(|it| *it != Addition::Rebalancing).collect()
    }

    /// Checks that a seed can have all of these.
    ///
    /// # Errors
    /// If one of them contradicts `rebalancing`.
    pub fn check_together(additions: &[Addition]) -> anyhow::Result<()> {
        use Addition::{Drift, NoDial, Rebalancing, SlowLookups, SlowSyncs, Splits};
        let fits =
            |it: &Addition| matches!(it, Rebalancing | Drift | NoDial | SlowLookups | SlowSyncs | Splits);
        anyhow::ensure!(
            !additions.contains(&Rebalancing) || additions.iter().all(fits),
            "rebalancing goes only with drift, no-dial, slow-lookups, slow-syncs and splits; run the others without it"
        );
        Ok(())
    }

    /// Three to five additions, which the seed chooses. Their order is fixed, because it affects the settings.
    pub fn mix(seed: u64) -> Vec<Addition> {
        let mut rng = SmallRng::seed_from_u64(seed ^ MIX_STREAM);
        let count = rng.random_range(3..=5);
        let mut chosen = Addition::mixable();
        chosen.shuffle(&mut rng);
        chosen.truncate(count);
        chosen.sort();
        chosen
    }

    /// The addition's own random stream, so that it makes the same choices in any combination.
    fn rng(self, seed: u64) -> SmallRng {
        SmallRng::seed_from_u64(seed ^ STREAM ^ ((self as u64 + 1) << 56))
    }
}

/// Changes the cluster. Must run before the faults are chosen.
pub(super) fn change_setup(setup: &mut Setup, additions: &[Addition]) {
    setup.additions = additions.to_vec();
    // First, because the others depend on the number of nodes.
    if setup.has(Addition::Rebalancing) {
        let mut rng = Addition::Rebalancing.rng(setup.seed);
        rebalancing::change_setup(setup, &mut rng);
    }
    for addition in additions {
        let rng = &mut addition.rng(setup.seed);
        match addition {
            Addition::LongLinks => lengthen(&mut setup.links, setup.tick + setup.latency_max, rng),
            Addition::NarrowLinks => {
                setup.links.bytes_per_second = Some(log_uniform(rng, 1, 100) * BYTES_PER_MEGABIT);
            }
            Addition::Drift => setup.drifts = setup.nodes().map(|_| log_uniform(rng, 1, DRIFT_MAX)).collect(),
            Addition::LargeRequests | Addition::PausesInWork => fit_limits(setup),
            Addition::Bursts => fit_bursts(setup),
            Addition::SmallDisks => shrink_disks(setup, rng),
            Addition::Greedy => fit_greedy(setup),
            Addition::Splits => let_grow(setup),
            Addition::History => keep_history(setup, rng),
            Addition::SlowLookups => advertise_names(setup),
            Addition::SlowSyncs => fit_slow_syncs(setup),
            Addition::AcceptedLoss => fit_rollbacks(setup),
            Addition::NoDial | Addition::Clones | Addition::Rebalancing => {}
        }
    }
}

/// Spreads the processes over regions with long round trips. `usual_delay`, the latency of any link, counts towards the
/// round trip.
fn lengthen(links: &mut Links, usual_delay: Ms, rng: &mut SmallRng) {
    links.round_trip = pick(rng, &ROUND_TRIPS);
    links.delay = (links.round_trip / 2).saturating_sub(usual_delay);
    let regions = pick(rng, &[2, 3, 3, NODES_MAX]);
    for (process, region) in links.regions.iter_mut().enumerate() {
        *region = if process <= NODES_MAX { process % regions } else { rng.random_range(0..regions) };
    }
}

/// Gives the nodes small disks. In half of the seeds they differ so little that they are full at about the same time.
fn shrink_disks(setup: &mut Setup, rng: &mut SmallRng) {
    let least = rng.random_range(16 << 20..=24 << 20);
    let most = pick(rng, &[least + (64 << 10), 64 << 20]);
    let volume = |_| Volume {
        total_bytes: rng.random_range(least..=most),
        bytes_per_second: log_uniform(rng, 5, 200) * 1_000_000,
    };
    setup.volumes = setup.nodes().map(volume).collect();
    // The liveness checks do not allow for snapshots that take a minute.
    for config in &mut setup.configs {
        config.raft.snapshot_bytes_per_second = Config::default().raft.snapshot_bytes_per_second;
    }
}

/// Raises the limits of memory and queues for large requests. Without large requests, nodes get so little memory that
/// writes soon wait for a late checkpoint.
fn fit_limits(setup: &mut Setup) {
    let has_large_requests = setup.has(Addition::LargeRequests);
    setup.has_small_node = false;
    for config in &mut setup.configs {
        config.node.memory_bytes = Some(ByteSize::mib(if has_large_requests { 256 } else { 16 }));
        let engine = &mut config.engine;
        let peers = &mut config.peers;
        let queues = [&mut engine.queue_bytes_max, &mut peers.queue_bytes_max, &mut peers.append_bytes_max];
        for queue in queues {
            if has_large_requests {
                *queue = QUEUE_BYTES_MIN.max(*queue);
            }
        }
    }
}

/// Gives nodes the lowest limit for bytes in flight, so that few calls reach it, and enough memory for the values that
/// are read.
fn fit_bursts(setup: &mut Setup) {
    enlarge_small_node(setup);
    for config in &mut setup.configs {
        config.limits.inflight_bytes_max = QUEUE_BYTES_MIN;
    }
}

fn enlarge_small_node(setup: &mut Setup) {
    if std::mem::take(&mut setup.has_small_node) {
        setup.configs[0].node.memory_bytes = setup.configs[1].node.memory_bytes;
    }
}

/// Lets every other group outlast the rollback of one disk, and every node answer for a proposal and revive a group.
fn fit_rollbacks(setup: &mut Setup) {
    setup.has_few_voters = false;
    setup.has_disasters = false;
    setup.holds_format = false;
    enlarge_small_node(setup);
}

/// Raises the batch size. One fsync covers only a few batches, so with the smallest ones a slow disk would write less
/// than the light load needs.
fn fit_slow_syncs(setup: &mut Setup) {
    for config in &mut setup.configs {
        config.engine.batch_bytes_max = ByteSize(64 << 10).max(config.engine.batch_bytes_max);
    }
}

/// Gives nodes low limits for calls and watches, and enough memory for a keyspace's deduplication cache.
fn fit_greedy(setup: &mut Setup) {
    fit_bursts(setup);
    for config in &mut setup.configs {
        config.node.memory_bytes = Some(ByteSize::mib(256));
        config.engine.queue_bytes_max = ByteSize::mib(64);
        config.raft.snapshot_bytes_per_second = ByteSize::mib(64);
        config.watch.watches_max = FEW_WATCHES;
    }
}

/// Replaces all groups but one with a keyspace that begins with one shard.
fn let_grow(setup: &mut Setup) {
    setup.holds_format = false;
    setup.has_transient_keyspace |= setup.seed.is_multiple_of(4) && !setup.has(Addition::Rebalancing);
    setup.layout.truncate(1);
    setup.keyspace = Some(lasting_keyspace(GROWN_SHARDS));
    setup.pending_shards.set(GROWN_SHARDS - 1);
}

/// Replaces all groups but one with a keyspace, unless there is one.
fn keep_history(setup: &mut Setup, rng: &mut SmallRng) {
    setup.holds_format = false;
    if setup.keyspace.is_none() {
        setup.layout.truncate(1);
        setup.keyspace = Some(lasting_keyspace(pick(rng, &[1, 2, 2, 4])));
    }
}

fn advertise_names(setup: &mut Setup) {
    for node in setup.nodes() {
        let address = setup.node_address(node);
        let listen = &mut setup.configs[node - 1].listen;
        listen.advertised_peer = Some(address.peer_address);
        listen.advertised_client = Some(address.client_address);
    }
}

/// When the split that creates this shard is asked for, at the earliest.
pub(crate) fn split_time(shard: u32) -> Ms {
    Ms::from(shard) * SPLIT_INTERVAL
}

/// Copies of some planned faults, each triggered by a step of a split.
fn faults_in_splits(setup: &Setup, faults: &[Fault]) -> Vec<Fault> {
    let mut added = Vec::new();
    if !setup.has(Addition::Splits) {
        return added;
    }
    let mut rng = Addition::Splits.rng(setup.seed);
    for shard in 1..GROWN_SHARDS {
        for _ in 0..pick(&mut rng, &[0, 0, 1, 1, 2, 3]) {
            let awaits = Some(pick(&mut rng, &conditions::SPLIT_STEPS).0);
            let Fault { kind, lasts, .. } = faults[rng.random_range(0..faults.len())];
            added.push(Fault {
                number: 0,
                kind,
                begins: split_time(shard),
                lasts,
                awaits,
                seed: rng.random(),
            });
        }
    }
    added
}

/// The faults that an addition repeats: their kinds in turn, how long each lasts, and the longest gap after it. Long faults
/// have long gaps, which leave calm times for the other additions.
fn series_of(addition: Addition, setup: &Setup) -> Option<(&'static [Kind], Range<Ms>, Ms)> {
    Some(match addition {
        Addition::LargeRequests => (&[Kind::LargeRequest], 1_000..10_000, 60_000),
        Addition::PausesInWork => (&[Kind::PauseInWork], 1_000..16_000, 60_000),
        Addition::NoDial => (&[Kind::NoDial], 25_000..40_000, 60_000),
        Addition::History if !setup.has_disasters => (&[Kind::WrongClock], 1_000..60_000, 180_000),
        Addition::SlowSyncs => (&[Kind::SlowSyncs], 45_000..60_000, 150_000),
        Addition::SlowLookups => (&[Kind::SlowLookups, Kind::FailingLookups], 35_000..50_000, 120_000),
        Addition::Clones => (&[Kind::Clones], 20_000..70_000, 90_000),
        _ => return None,
    })
}

fn faults_of(addition: Addition, setup: &Setup) -> Vec<Fault> {
    let Some((kinds, lasts, gap_max)) = series_of(addition, setup) else { return Vec::new() };
    let mut rng = addition.rng(setup.seed);
    let mut faults = Vec::new();
    let mut begins = FAULTS_BEGIN + rng.random_range(10_000..40_000);
    for &kind in kinds.iter().cycle() {
        if begins >= FAULTS_FREEZE {
            break;
        }
        let lasts = rng.random_range(lasts.clone());
        let fault = |kind, begins, lasts, seed| Fault { number: 0, kind, begins, lasts, awaits: None, seed };
        faults.push(fault(kind, begins, lasts, rng.random()));
        if kind == Kind::SlowSyncs {
            let delay = rng.random_range(0..10_000);
            faults.push(fault(Kind::LeaderDeath, begins + delay, lasts - delay, rng.random()));
        }
        begins += lasts + rng.random_range(10_000..gap_max);
    }
    faults
}

/// Adds the faults of the additions. In most seeds, also drops many of the other faults, because the checks of
/// additions need calm periods.
pub(super) fn change_faults(setup: &Setup, faults: &mut Vec<Fault>) {
    if setup.additions.is_empty() {
        return;
    }
    let mut rng = SmallRng::seed_from_u64(setup.seed ^ STREAM);
    // The fractions of the faults to keep. Few checks of `History` and `Rebalancing` need calm periods.
    let parts = match setup.additions[..] {
        [Addition::History | Addition::Rebalancing] => [0.2, 1.0, 1.0],
        _ => [0.05, 0.2, 1.0],
    };
    let kept = pick(&mut rng, &parts);
    let in_splits = faults_in_splits(setup, faults);
    faults.retain(|_| rng.random_bool(kept));
    faults.extend(in_splits);
    // The only voter of a group cannot recover from an older copy, unless a workload expects that and accepts the loss.
    let has_lone_voters = setup.lone_group().is_some() || setup.rolled_back_group().is_some();
    faults.retain(|fault| fault.kind != Kind::OlderCopy || !has_lone_voters);
    // The history guarantees its timestamps only while at most one clock is wrong.
    for fault in faults.iter_mut().filter(|it| it.kind == Kind::ClockJump && setup.has(Addition::History)) {
        fault.kind = Kind::WrongClock;
    }
    faults.extend(setup.additions.iter().flat_map(|addition| faults_of(*addition, setup)));
    if setup.has(Addition::Rebalancing) {
        rebalancing::change_faults(faults, &mut rng);
    }
    faults.sort_by_key(|fault| fault.begins);
    for (number, fault) in (1..).zip(faults) {
        fault.number = number;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Plan;
    use std::collections::BTreeSet;

    #[test]
    fn additions_stay_within_what_the_product_supports() {
        for seed in 0..200 {
            let Plan { setup, faults } = Plan::new(seed, None, &Addition::mixable());
            let longest = 2 * (setup.links.delay + setup.tick + setup.latency_max);
            assert!(longest <= 400, "seed {seed} has round trips of {longest} ms");
            assert!((125_000..=12_500_000).contains(&setup.links.bytes_per_second.unwrap()));
            assert!(setup.configs.iter().all(|config| config.peers.append_bytes_max >= QUEUE_BYTES_MIN));
            assert!(faults.is_sorted_by_key(|fault| fault.begins));
            assert!(faults.iter().map(|fault| fault.number).eq(1..=faults.len()));
        }
    }

    #[test]
    fn mixes_have_three_to_five_additions_and_cover_every_pair() {
        let mixes = Vec::from_iter((0..200).map(Addition::mix));
        assert_eq!(BTreeSet::from_iter(mixes.iter().map(Vec::len)), BTreeSet::from([3, 4, 5]));
        assert!(mixes.iter().all(|mix| mix.is_sorted_by(|one, next| one < next)));
        assert!(mixes.iter().all(|mix| Addition::check_together(mix).is_ok()));
        for one in &Addition::mixable() {
            for other in &Addition::mixable() {
                let has_both = |mix: &Vec<Addition>| mix.contains(one) && mix.contains(other);
                assert!(mixes.iter().any(has_both), "{one:?} and {other:?}");
            }
        }
    }

    #[test]
    fn rebalancing_is_refused_beside_an_addition_that_needs_other_nodes() {
        assert!(Addition::check_together(&[Addition::Splits, Addition::Rebalancing]).is_ok());
        assert!(Addition::check_together(&[Addition::Greedy, Addition::Rebalancing]).is_err());
    }

    #[test]
    fn a_seed_gets_only_the_additions_that_are_named() {
        let added = |additions: &[Addition]| {
            let Plan { setup, faults } = Plan::new(7, None, additions);
            let has = |kind| faults.iter().any(|fault| fault.kind == kind);
            let has_few_watches = setup.config(1).watch.watches_max == FEW_WATCHES;
            let has_zones = setup.config(1).node.zone.is_some();
            [
                setup.links.round_trip > 0,
                setup.links.bytes_per_second.is_some(),
                has(Kind::LargeRequest),
                has(Kind::PauseInWork),
                has(Kind::NoDial),
                !setup.drifts.is_empty(),
                setup.config(1).limits.inflight_bytes_max == QUEUE_BYTES_MIN && !has_few_watches,
                !setup.volumes.is_empty(),
                has_few_watches,
                setup.pending_shards.get() > 0,
                setup.keyspace.is_some() && setup.pending_shards.get() == 0 && !has_zones,
                has(Kind::SlowSyncs) && has(Kind::LeaderDeath),
                has(Kind::SlowLookups) && setup.config(1).listen.advertised_peer.is_some(),
                has(Kind::Clones),
                has_zones && has(Kind::DrainReplicas),
                setup.rolled_back_group().is_some(),
            ]
        };
        assert_eq!(added(&[]), [false; 16]);
        for (position, addition) in Addition::value_variants().iter().enumerate() {
            assert_eq!(added(&[*addition]), std::array::from_fn(|at| at == position), "{addition:?}");
        }
    }
}
