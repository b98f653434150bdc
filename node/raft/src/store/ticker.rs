//! The node's single timer: runs the periodic work of all replicas, spread over slots by group id, and evicts leaders.

use crate::group::Group;
use crate::store::{Inner, Store};
use dtkv_node_base::clock;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::supervisor::Task;
use futures::StreamExt;
use std::sync::Weak;
use std::time::Duration;

/// How long an evicted leader may take to find a successor before the next attempt.
const EVICTION_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum leaderships that are handed over at the same time.
const EVICTIONS_AT_ONCE: usize = 32;
/// Maximum log that one group keeps after its checkpoint, even if only a few groups share the node's budget.
const LOG_TAIL_BYTES_MAX: u64 = 4 << 20;

/// Each replica that is awake runs once in this many ticks.
const SLOTS: u32 = 4;
/// Each parked replica runs once in this many ticks, a multiple of `SLOTS`.
const PARKED_SLOTS: u32 = 256;

/// Ticks all replicas, those that are parked rarely, until the store is dropped.
pub(super) async fn run(store: Weak<Inner>, task: Task) {
    let Some(interval) = store.upgrade().map(|inner| inner.options.tick_interval) else { return };
    let mut eviction: Option<tokio::task::JoinHandle<()>> = None;
    let mut slots = (0..PARKED_SLOTS).cycle();
    let mut idle_slots = 0;
    let mut busy = Vec::new();
    loop {
        // Batch the ticks of an idle node, because waking up is most of what it costs.
        let at_once = if idle_slots >= SLOTS { SLOTS } else { 1 };
        tokio::time::sleep(interval * at_once).await;
        let Some(inner) = store.upgrade() else { return };
        let store = Store(inner);
        store.0.engine.check_for_stall();
        store.memory().refresh();
        let awake_slots =
            slots.by_ref().take(at_once as usize).filter(|slot| store.tick(*slot, &mut busy)).count();
        idle_slots =
            if awake_slots > 0 || store.memory().wants_pages_back() { 0 } else { SLOTS.min(idle_slots + 1) };
        #[cfg(test)]
        {
            *store.0.ticked.lock() += interval * at_once;
        }
        if store.is_evicting_leaders() && eviction.as_ref().is_none_or(tokio::task::JoinHandle::is_finished) {
            let supervisor = store.supervisor().clone();
            eviction = Some(tokio::spawn(supervisor.guard("leader-eviction", evict_leaders(store))));
        }
        task.succeeded();
    }
}

impl Store {
    /// Runs the replicas of one slot, and returns whether any of them is awake. The `busy` ones shorten their logs in
    /// the other slots as well, because the engine has to write entries that are purged late to table files.
    fn tick(&self, slot: u32, busy: &mut Vec<GroupId>) -> bool {
        let groups = self.0.groups.read();
        let mut is_any_awake = false;
        let share = self.0.options.group.log_tail_bytes / groups.len().max(1) as u64;
        let log_tail_bytes = share.min(LOG_TAIL_BYTES_MAX);
        busy.retain(|id| id.0 % SLOTS != slot % SLOTS);
        for group in busy.iter().filter_map(|id| groups.get(id)).filter(|group| !group.is_parked()) {
            group.contain("purge", || group.shorten_log(clock::now(), log_tail_bytes));
        }
        for (id, group) in groups.iter().filter(|(id, _)| id.0 % SLOTS == slot % SLOTS) {
            if !group.is_parked() {
                is_any_awake = true;
                group.contain("upkeep", || group.tick(log_tail_bytes));
                busy.extend(group.is_log_busy().then_some(*id));
            } else if id.0 % PARKED_SLOTS == slot {
                group.contain("upkeep", || group.trim_history());
            }
        }
        is_any_awake
    }
}

async fn evict_leaders(store: Store) {
    let transport = &store.0.transport;
    // A successor that also lacks the access rules would only hand the group back.
    let has_rules =
        |node: &NodeId| transport.options().entrance.peers.has_rules(*node) && transport.is_connected(*node);
    let hand_over = async |group: Group| {
        if store.is_disk_stalled() {
            // Any voter is better. The group may not even notice that another node leads it.
            let _ = tokio::time::timeout(EVICTION_TIMEOUT, group.hand_over(EVICTION_TIMEOUT)).await;
            return;
        }
        if store.prefers_to_follow() {
            let _ = tokio::time::timeout(EVICTION_TIMEOUT, group.hand_over_to_taker(EVICTION_TIMEOUT)).await;
        }
        if store.lacks_rules()
            && group.is_leader()
            && let Some(to) = group.successors().into_iter().find(has_rules)
        {
            // The next round tries again.
            let _ = group.transfer_leader(Some(to), EVICTION_TIMEOUT).await;
        }
    };
    futures::stream::iter(store.groups()).for_each_concurrent(EVICTIONS_AT_ONCE, hand_over).await;
    tokio::time::sleep(Duration::from_millis(200)).await;
}
