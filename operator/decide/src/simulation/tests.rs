//! Random histories, each of which must end as specified.

use super::faults::{Event, event};
use super::operator::run;
use super::world::policy;
use crate::policy::ZoneRule;
use dtkv_checker::seeds;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

proptest! {
    #![proptest_config(ProptestConfig { cases: seeds::at_least(256), max_shrink_iters: 60, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn any_history_ends_as_specified(
        nodes in 1u32..7,
        replicas in prop_oneof![1 => Just(1u32), 4 => Just(3), 1 => Just(5)],
        groups in 1u32..12,
        zones in 0usize..4,
        required in any::<bool>(),
        seed in any::<u64>(),
        events in proptest::collection::vec(event(), 0..40),
    ) {
        let mut policy = policy(nodes.max(replicas), groups, replicas);
        if required && zones >= replicas as usize {
            policy.zones = ZoneRule::Required;
        }
        let mut all = vec![Event::Wait(30), Event::Age];
        all.extend(events);
        run(policy, zones, seed, &all);
    }
}
