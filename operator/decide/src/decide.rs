//! The operations of a reconcile, in their order.

mod budget;
mod phase;
pub mod progress;
mod report;

use crate::decision::Decision;
use crate::draft::Draft;
use crate::facts::Facts;
use crate::observed::Cluster;
use crate::ops::{
    OperationState, balance::*, cluster::*, groups::*, keyspaces::*, nodes::*, scaling::*, zones::*,
};
use Runs::{Always, AtRest, Concurrent, Exclusive, First};
use phase::Phase::{self, Bootstrap, Leaderless, Normal, Recovery};

/// Every operation, the most urgent first. `status.operation` shows the first one that is working or blocked.
#[rustfmt::skip]
const OPERATIONS: &[Operation] = &[
    // operation                         phases                            runs
    (report_deleted_claims::run,         ALL,                              Always),
    (pause::run,                         ALL,                              First),
    (record_identity::run,               ALL,                              First),

    (withdraw_new_nodes::run,            ALL,                              Always),
    (maintain_nodes::run,                ALL,                              Always),
    (delete_retired_nodes::run,          ALL,                              Always),
    (revive_groups::run,                 &[Leaderless, Normal],            Always),
    (destroy_generations::run,           &[Leaderless, Normal],            Always),
    (advance_moves::run,                 ALL,                              Always),

    (adopt_nodes::run,                   ALL,                              Concurrent),
    (evacuate_nodes::run,                &[Bootstrap, Normal],             Concurrent),
    (replace_lost_nodes::run,            &[Bootstrap, Normal],             Concurrent),
    (keep_needed_nodes::run,             &[Bootstrap, Normal],             Exclusive),
    (drain_on_request::run,              &[Bootstrap, Normal],             Exclusive),
    (resume_removals::run,               &[Bootstrap, Normal],             Exclusive),
    (remove_stranded_nodes::run,         &[Bootstrap, Normal],             Exclusive),
    (correct_claims::run,                &[Bootstrap, Normal],             Exclusive),
    (check_headroom::run,                &[Leaderless, Normal],            Always),
    (scale_out::run,                     &[Bootstrap, Normal],             Exclusive),
    (scale_in::run,                      &[Bootstrap, Normal],             Exclusive),
    (change_storage_class::run,          &[Normal],                        Exclusive),

    (restart_broken_pods::run,           ALL,                              Concurrent),
    (restore_groups::run,                &[Recovery, Bootstrap],           Concurrent),
    (find_groups::run,                   &[Recovery],                      Concurrent),
    (create_groups::run,                 &[Bootstrap, Leaderless, Normal], Concurrent),
    (await_leaders::run,                 &[Leaderless],                    Always),
    (repair_groups::run,                 &[Normal],                        Concurrent),
    (drain_nodes::run,                   &[Normal],                        Concurrent),
    (remove_nodes::run,                  &[Bootstrap, Normal],             Concurrent),

    (resize_groups::run,                 &[Normal],                        Exclusive),
    (lay_out_groups::run,                &[Recovery, Bootstrap, Normal],   AtRest),
    (repair_zones::run,                  &[Normal],                        Exclusive),
    (roll_out::run,                      &[Leaderless, Normal],            Exclusive),
    (carry_out_rebalances::run,          &[Leaderless, Normal],            Concurrent),
    (balance_replicas::run,              &[Normal],                        Exclusive),
    (balance_leaders::run,               &[Normal],                        AtRest),

    (create_catalog::run,                ALL,                              Always),
    (destroy_keyspaces::run,             &[Leaderless, Normal],            Always),
    (set_limits::run,                    &[Leaderless, Normal],            Always),
    (split_shards::run,                  &[Normal],                        Always),
    (add_keyspaces::run,                 &[Leaderless, Normal],            Always),
    (create_shards::run,                 &[Leaderless, Normal],            Always),
    (set_rate_limits::run,               &[Leaderless, Normal],            Always),

    // After all operations that create groups, so that it leaves their first members alone.
    (remove_empty_voters::run,           &[Normal],                        Always),

    // Last, because a step that the API server refuses must not hold up any other.
    (record_zones::run,                  ALL,                              Always),
    (choose_zones::run,                  ALL,                              Always),
    (relocate_nodes::run,                ALL,                              Always),
    (forget_failed_nodes::run,           ALL,                              Always),
];

type Operation = (fn(&mut Draft) -> OperationState, &'static [Phase], Runs);

const ALL: &[Phase] = &[Recovery, Bootstrap, Leaderless, Normal];

/// When an operation runs in its phases, and which others wait for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Runs {
    /// Always runs, and no operation below runs until this one is idle.
    First,
    /// Always runs, and no other operation waits for it.
    Always,
    /// Always runs. While it works, the `Exclusive` and `AtRest` operations below wait.
    Concurrent,
    /// Runs only while no operation above works. While it works, the `Exclusive` and `AtRest` operations below wait.
    Exclusive,
    /// Like `Exclusive`, but also runs only while no group changes its members.
    AtRest,
}

/// Decides on the next steps of a cluster. Depends on nothing but its argument.
pub fn decide(cluster: &Cluster) -> Decision {
    let facts = Facts::of(cluster);
    let mut draft = Draft::new(&facts);
    if !cluster.deleting {
        operate(&mut draft, Phase::of(&facts));
    }
    report::conclude(draft)
}

fn operate(draft: &mut Draft, phase: Phase) {
    for (run, _, runs) in OPERATIONS.iter().filter(|(_, phases, _)| phases.contains(&phase)) {
        let may_run = match runs {
            First | Always | Concurrent => true,
            Exclusive => !draft.is_busy(),
            AtRest => !draft.is_busy() && !draft.is_moving(),
        };
        if !may_run {
            continue;
        }
        let state = run(draft);
        let ends = *runs == First && state != OperationState::Idle;
        draft.record(state, *runs != Always);
        if ends {
            return;
        }
    }
}
