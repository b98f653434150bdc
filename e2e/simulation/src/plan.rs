//! What a seed chooses before the run: the cluster, its load, and its faults.

mod additions;
mod faults;
mod rebalancing;
mod setup;
mod shrink;
pub mod suites;

pub use additions::Addition;
pub(crate) use additions::split_time;
pub use faults::Fault;
pub(crate) use faults::Kind;
pub use setup::{Load, Setup};
pub use shrink::fewest;

use crate::time::Ms;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

/// The phases of a run begin at these times. By this one the cluster is set up, and the faults begin.
pub(crate) const FAULTS_BEGIN: Ms = 15_000;
/// The faults *freeze*: those that are active now stay, and only one majority is repaired. That majority must then make
/// progress.
pub(crate) const FAULTS_FREEZE: Ms = 300_000;
/// Everything is repaired.
pub(crate) const FAULTS_END: Ms = 330_000;
/// The clients end their work. The run ends when the cluster has converged.
pub(crate) const WORK_END: Ms = 360_000;

/// Everything that a seed chooses.
pub struct Plan {
    pub setup: Setup,
    /// Sorted by their start time.
    pub faults: Vec<Fault>,
}

impl Plan {
    /// The plan of a seed. Without a load, the seed chooses that too.
    pub fn new(seed: u64, load: Option<Load>, additions: &[Addition]) -> Plan {
        let mut rng = SmallRng::seed_from_u64(seed);
        let mut setup = Setup::new(seed, load, &mut rng);
        additions::change_setup(&mut setup, additions);
        let mut faults = faults::choose(&setup, &mut rng);
        additions::change_faults(&setup, &mut faults);
        Plan { setup, faults }
    }
}

/// A uniformly random element.
pub(crate) fn pick<T: Clone>(rng: &mut impl RngExt, choices: &[T]) -> T {
    choices[rng.random_range(0..choices.len())].clone()
}

/// A uniformly random group id.
pub(crate) fn pick_group(rng: &mut impl RngExt, mut groups: impl Iterator<Item = u32> + Clone) -> u32 {
    let position = rng.random_range(0..groups.clone().count() as u32);
    groups.nth(position as usize).expect("it was counted")
}

/// A log-uniform random number: every order of magnitude is as likely as any other.
pub(crate) fn log_uniform(rng: &mut impl RngExt, low: u64, high: u64) -> u64 {
    // Without floating point, whose functions differ between machines.
    let bits = rng.random_range(low.ilog2()..=high.ilog2());
    rng.random_range(low.max(1 << bits)..=high.min((2 << bits) - 1))
}
