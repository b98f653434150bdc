//! Metrics of the node and of each of its replicas. They are collected when Prometheus asks, because groups
//! come and go and nothing should be maintained between two scrapes.

use dtkv_contract::v1::{
    GroupStatus, HistoryStatus, IdentityResponse, Integrity, KeyspaceActivity, RateLimits, Role,
};
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::telemetry::register;
use dtkv_node_raft::store::keyspaces::catalog::Catalog;
use parking_lot::Mutex;
use prometheus::{IntGauge, IntGaugeVec, Opts, Registry};

/// A metric of a replica, a keyspace or a history: name, help text, and how to read it.
type Column<T = GroupStatus> = (&'static str, &'static str, fn(&T) -> u64);

const COLUMNS: [Column; 13] = [
    ("dtkv_group_is_leader", "1 if this replica leads.", |s| (s.role() == Role::Leader).into()),
    ("dtkv_group_leader_id", "Node id of the leader, as far as this replica knows; 0: none.", |s| {
        s.leader_id
    }),
    ("dtkv_group_is_ready", "1 if this replica is ready.", |s| s.ready.into()),
    ("dtkv_group_is_parked", "1 while the group is parked for lack of traffic.", |s| s.parked.into()),
    ("dtkv_group_term", "Raft term.", |s| s.term),
    ("dtkv_group_last_index", "Index of the last log entry.", |s| s.last_index),
    ("dtkv_group_commit_index", "Index up to which entries are committed.", |s| s.commit_index),
    ("dtkv_group_applied_index", "Index up to which entries are applied.", |s| s.applied_index),
    ("dtkv_group_log_bytes", "Bytes of the log.", |s| s.log_bytes),
    ("dtkv_group_tree_bytes", "Bytes of the tree in memory, with its sessions and its history.", |s| {
        s.tree_bytes
    }),
    ("dtkv_group_tree_nodes", "Nodes of the tree.", |s| s.tree_nodes),
    ("dtkv_group_history_bytes", "Bytes of the event history, which is kept for event watches.", |s| {
        s.history_bytes
    }),
    (
        "dtkv_group_slowest_member_lag_entries",
        "On the leader: entries that the slowest member is missing.",
        lag,
    ),
];

const ACTIVITY: [Column<KeyspaceActivity>; 7] = [
    (
        "dtkv_keyspace_inflight_bytes",
        "Bytes of a keyspace's requests and responses in flight on this node.",
        |a| a.inflight_bytes,
    ),
    ("dtkv_keyspace_watches", "Watches that this node's replicas of a keyspace serve.", |a| a.watches),
    (
        "dtkv_keyspace_watch_bytes",
        "Memory that is reserved for the watches of a keyspace on this node.",
        |a| a.watch_bytes,
    ),
    ("dtkv_keyspace_load_millicores", "Estimated work of a keyspace's calls that enter at this node.", |a| {
        a.load_millicores
    }),
    (
        "dtkv_keyspace_is_paced",
        "1 while a keyspace is at a rate limit on this node, so that its calls wait or are refused.",
        |a| a.paced.into(),
    ),
    (
        "dtkv_keyspace_operations_per_second",
        "Recent rate of a keyspace's operations that enter at this node, as its rate limit counts them.",
        |a| a.operations_per_second,
    ),
    (
        "dtkv_keyspace_bytes_per_second",
        "Recent rate of the bytes in a keyspace's requests, responses and events on this node.",
        |a| a.bytes_per_second,
    ),
];

const RATE_LIMITS: [Column<RateLimits>; 2] = [
    (
        "dtkv_keyspace_limit_operations_per_second",
        "The limit for a keyspace's operations on each node, if it has one.",
        |l| l.operations_per_second,
    ),
    (
        "dtkv_keyspace_limit_bytes_per_second",
        "The limit for a keyspace's bytes on each node, if it has one.",
        |l| l.bytes_per_second,
    ),
];

const HISTORY: [Column<HistoryStatus>; 3] = [
    (
        "dtkv_keyspace_history_bytes",
        "On the leader of a shard: the size of its history, which does not count against the quota.",
        |h| h.used_bytes,
    ),
    (
        "dtkv_keyspace_history_horizon_timestamp_seconds",
        "On the leader of a shard: the earliest moment that its history can read.",
        |h| h.horizon_ms / 1_000,
    ),
    (
        "dtkv_keyspace_history_is_cut_short",
        "On the leader of a shard: 1 while the size ends its history before half of its age.",
        |h| h.is_cut_short.into(),
    ),
];

/// Entries that the slowest member of the group is missing, as the leader sees it; 0 on other replicas.
pub(crate) fn lag(status: &GroupStatus) -> u64 {
    let lags = status.peers.iter().map(|peer| status.last_index.saturating_sub(peer.match_index));
    lags.max().unwrap_or(0)
}

/// Gauges of the node as a whole, and of each of its replicas.
pub struct GroupGauges {
    groups: IntGauge,
    leaders: IntGauge,
    not_ready: IntGauge,
    gone_back: IntGauge,
    damaged: IntGauge,
    disputed: IntGauge,
    set_aside: IntGauge,
    newest_backup: IntGauge,
    memory_headroom: IntGauge,
    disk_headroom: IntGauge,
    info: IntGaugeVec,
    shard_bytes: IntGaugeVec,
    answers_bytes: IntGaugeVec,
    copied_answers_bytes: IntGaugeVec,
    marker_bytes: IntGaugeVec,
    quota_bytes: IntGaugeVec,
    activity: [IntGaugeVec; 7],
    rate_limits: [IntGaugeVec; 2],
    history: [IntGaugeVec; 3],
    history_limit_bytes: IntGaugeVec,
    columns: Vec<IntGaugeVec>,
    /// Serializes scrapes, which would otherwise see each other's half-filled gauges.
    scraping: Mutex<()>,
}

impl GroupGauges {
    /// Creates the gauges and registers them. Without `per_group`, it leaves out those of single groups.
    pub fn register(registry: &Registry, per_group: bool) -> GroupGauges {
        let gauge = |name, help| {
            let gauge = IntGauge::new(name, help).expect("a metric's name is a constant");
            register(registry, Box::new(gauge.clone()));
            gauge
        };
        let vector = |name: &str, help: &str, labels: &[&str]| {
            let vector =
                IntGaugeVec::new(Opts::new(name, help), labels).expect("a metric's name is a constant");
            register(registry, Box::new(vector.clone()));
            vector
        };
        let columns = if per_group { &COLUMNS[..] } else { &[] };
        GroupGauges {
            groups: gauge("dtkv_node_groups", "Groups with a replica on this node."),
            leaders: gauge("dtkv_node_leaders", "Groups led by this node."),
            not_ready: gauge("dtkv_node_groups_not_ready", "Replicas on this node that are not ready."),
            gone_back: gauge(
                "dtkv_node_groups_gone_back",
                "Replicas on this node that do not vote, because its disk went back in time.",
            ),
            damaged: gauge("dtkv_node_groups_damaged", "Replicas on this node whose state is damaged."),
            disputed: gauge(
                "dtkv_node_groups_disputed",
                "Groups on this node whose replicas differ without a majority that agrees.",
            ),
            set_aside: gauge(
                "dtkv_node_states_set_aside",
                "States of replicas that this node has replaced, and keeps until a person removes them.",
            ),
            newest_backup: gauge(
                "dtkv_backup_newest_timestamp_seconds",
                "When the newest whole backup began, as far as this node knows; 0: none.",
            ),
            memory_headroom: gauge(
                "dtkv_node_memory_headroom_bytes",
                "How many more bytes of replicas fit into the memory of this node; -1 without a limit.",
            ),
            disk_headroom: gauge(
                "dtkv_node_disk_headroom_bytes",
                "How many more bytes of replicas fit on the disk of this node; -1 if its size is unknown.",
            ),
            info: vector("dtkv_node_info", "Always 1.", &["node", "cluster", "version", "durability"]),
            shard_bytes: vector(
                "dtkv_keyspace_shard_bytes",
                "On the leader of a shard: its bytes that count against the quota.",
                &["keyspace", "shard"],
            ),
            answers_bytes: vector(
                "dtkv_keyspace_answers_bytes",
                "On the leader of a shard: memory of the answers and markers that it keeps for retries.",
                &["keyspace", "shard"],
            ),
            copied_answers_bytes: vector(
                "dtkv_keyspace_copied_answers_bytes",
                "On the leader of a shard: the part of its answers that a split has copied, and that no limit counts.",
                &["keyspace", "shard"],
            ),
            marker_bytes: vector(
                "dtkv_deduplication_marker_bytes",
                "On the leader of a shard or group: memory of the markers of evicted clients, which cannot be freed early.",
                &["keyspace", "group"],
            ),
            activity: ACTIVITY.map(|(name, help, _)| vector(name, help, &["keyspace"])),
            rate_limits: RATE_LIMITS.map(|(name, help, _)| vector(name, help, &["keyspace"])),
            history: HISTORY.map(|(name, help, _)| vector(name, help, &["keyspace", "shard"])),
            history_limit_bytes: vector(
                "dtkv_keyspace_history_limit_bytes",
                "On the leaders of its shards: the size that the history of a keyspace may have in all of them together.",
                &["keyspace"],
            ),
            quota_bytes: vector(
                "dtkv_keyspace_quota_bytes",
                "On the leaders of its shards: the quota of a keyspace, if it has one.",
                &["keyspace"],
            ),
            columns: columns.iter().map(|(name, help, _)| vector(name, help, &["group"])).collect(),
            scraping: Mutex::new(()),
        }
    }

    /// Sets the gauges to current values and calls `render` while they are valid.
    pub fn scrape<T>(
        &self,
        identity: &IdentityResponse,
        groups: &[GroupStatus],
        catalog: &Catalog,
        render: impl FnOnce() -> T,
    ) -> T {
        let _scraping = self.scraping.lock();
        let count = |filter: fn(&&GroupStatus) -> bool| groups.iter().filter(filter).count() as i64;
        self.groups.set(groups.len() as i64);
        self.leaders.set(count(|status| status.role() == Role::Leader));
        self.not_ready.set(count(|status| !status.ready));
        self.gone_back.set(count(|status| status.gone_back));
        self.damaged.set(count(|status| status.integrity() == Integrity::Damaged));
        self.disputed.set(count(|status| status.integrity() == Integrity::Disputed));
        self.set_aside.set(identity.states_set_aside.into());
        self.newest_backup.set(identity.backups.as_ref().map_or(0, |it| (it.newest_at_ms / 1_000) as i64));
        let headroom = identity.headroom.unwrap_or_default();
        self.memory_headroom.set(headroom.memory_bytes.map_or(-1, |bytes| bytes as i64));
        self.disk_headroom.set(headroom.disk_bytes.map_or(-1, |bytes| bytes as i64));
        self.info.reset();
        let node = identity.node_id.to_string();
        let labels = [&*node, &identity.cluster_id, &identity.version, &identity.durability];
        self.info.with_label_values(&labels).set(1);
        for (vector, (_, _, value)) in self.columns.iter().zip(COLUMNS) {
            vector.reset();
            for status in groups {
                let label = GroupId(status.group_id).0.to_string();
                vector.with_label_values(&[&label]).set(value(status) as i64);
            }
        }
        self.set_keyspaces(groups, catalog);
        render()
    }

    /// Sets the gauges for the activity and rate limits of keyspaces. Call it during a scrape.
    pub(super) fn set_activities(&self, catalog: &Catalog, activities: &[KeyspaceActivity]) {
        self.activity.iter().chain(&self.rate_limits).for_each(IntGaugeVec::reset);
        for keyspace in catalog.all() {
            let limits = catalog.rate_limits(keyspace.number);
            for (vector, (_, _, value)) in self.rate_limits.iter().zip(RATE_LIMITS) {
                if value(&limits) > 0 {
                    vector
                        .with_label_values(&[&keyspace.name])
                        .set(i64::try_from(value(&limits)).unwrap_or(i64::MAX));
                }
            }
            let Some(activity) = activities.iter().find(|it| it.number == keyspace.number) else { continue };
            for (vector, (_, _, value)) in self.activity.iter().zip(ACTIVITY) {
                vector.with_label_values(&[&keyspace.name]).set(value(activity) as i64);
            }
        }
    }

    fn set_keyspaces(&self, groups: &[GroupStatus], catalog: &Catalog) {
        self.shard_bytes.reset();
        self.answers_bytes.reset();
        self.copied_answers_bytes.reset();
        self.marker_bytes.reset();
        self.quota_bytes.reset();
        self.history.iter().for_each(IntGaugeVec::reset);
        self.history_limit_bytes.reset();
        for status in groups.iter().filter(|status| status.role() == Role::Leader) {
            let keyspace = status.shard.as_ref().map_or("", |shard| &shard.keyspace);
            let group = status.group_id.to_string();
            self.marker_bytes.with_label_values(&[keyspace, &group]).set(status.marker_bytes as i64);
            let Some(shard) = &status.shard else { continue };
            let labels = [&shard.keyspace, &shard.number.to_string()];
            self.shard_bytes.with_label_values(&labels).set(status.used_bytes as i64);
            self.answers_bytes.with_label_values(&labels).set(status.answers_bytes as i64);
            self.copied_answers_bytes.with_label_values(&labels).set(status.copied_answers_bytes as i64);
            if let Some(history) = &status.history {
                for (vector, (_, _, value)) in self.history.iter().zip(HISTORY) {
                    vector.with_label_values(&labels).set(value(history) as i64);
                }
                let limit = history.limits.unwrap_or_default().size_bytes;
                self.history_limit_bytes.with_label_values(&[&shard.keyspace]).set(limit as i64);
            }
            if let Some(keyspace) =
                catalog.of_group(status.group_id).filter(|keyspace| keyspace.quota_bytes > 0)
            {
                self.quota_bytes
                    .with_label_values(&[&keyspace.name])
                    .set(keyspace.quota_bytes.try_into().unwrap_or(i64::MAX));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_contract::v1::{BackupHistory, PeerProgress};
    use dtkv_node_base::telemetry::render;

    fn render_gauges(per_group: bool, samples: &[Vec<GroupStatus>]) -> String {
        let registry = Registry::new();
        let metrics = GroupGauges::register(&registry, per_group);
        let backups = Some(BackupHistory { newest_at_ms: 5_000, ..Default::default() });
        let identity =
            IdentityResponse { node_id: 3, durability: "fsync".to_owned(), backups, ..Default::default() };
        let texts = samples
            .iter()
            .map(|groups| metrics.scrape(&identity, groups, &Catalog::default(), || render(&registry)));
        String::from_utf8(texts.last().expect("a look")).expect("text")
    }

    fn leader(group_id: u32) -> GroupStatus {
        let peer = |match_index| PeerProgress { match_index, ..Default::default() };
        GroupStatus {
            group_id,
            role: Role::Leader.into(),
            last_index: 100,
            ready: true,
            peers: vec![peer(100), peer(93)],
            ..Default::default()
        }
    }

    #[test]
    fn a_group_that_left_the_node_leaves_the_metrics() {
        let text =
            render_gauges(true, &[vec![leader(1), leader(2)], vec![leader(2), GroupStatus::default()]]);
        for line in [
            "dtkv_node_groups 2",
            "dtkv_backup_newest_timestamp_seconds 5",
            "dtkv_node_leaders 1",
            "dtkv_node_disk_headroom_bytes -1",
            "dtkv_node_groups_not_ready 1",
            "dtkv_group_is_leader{group=\"2\"} 1",
            "dtkv_group_slowest_member_lag_entries{group=\"2\"} 7",
            "node=\"3\"",
        ] {
            assert!(text.contains(line), "no {line:?} in\n{text}");
        }
        assert!(!text.contains("group=\"1\""), "{text}");
    }

    #[test]
    fn damage_shows_without_metrics_of_single_groups() {
        let with = |integrity: Integrity| GroupStatus { integrity: integrity.into(), ..leader(1) };
        let groups =
            [Integrity::Sound, Integrity::Damaged, Integrity::Disputed, Integrity::Disputed].map(with);
        let text = render_gauges(false, &[groups.into()]);
        assert!(text.contains("groups_damaged 1") && text.contains("groups_disputed 2"), "{text}");
    }

    #[test]
    fn metrics_of_single_groups_can_be_left_out() {
        let text = render_gauges(false, &[vec![leader(1)]]);
        assert!(text.contains("dtkv_node_leaders 1") && !text.contains("dtkv_group_"), "{text}");
    }
}
