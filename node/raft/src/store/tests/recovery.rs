//! What a node does and refuses in backups, restores and revivals.

use super::harness::{Cluster, Options};
use bytes::Bytes;
use dtkv_checker::wait::eventually;
use dtkv_contract::packed::{Kind, Op};
use dtkv_contract::records::{Hasher, head, unpack};
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::{self, Consistency};
use dtkv_node_base::clock;
use dtkv_node_base::disk_format::{self, FORMAT_VERSION, Family};
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::planted::Mistake;
use futures::{StreamExt, stream};
use std::time::Duration;

/// The header that restores these records as g2.
fn header(state: &v1::BackupHeader, records: &Bytes) -> v1::RestoreHeader {
    let mut hasher = Hasher::default();
    hasher.add_chunk(records, unpack(records.clone()).unwrap().len() as u64);
    let state = Some(state.clone());
    let sum = Some(hasher.sum());
    let origin = Some(v1::GroupOrigin::default());
    v1::RestoreHeader { cluster_id: "c".into(), group_id: 2, state, sum, origin }
}

async fn back_up(cluster: &Cluster) -> (v1::BackupHeader, Bytes) {
    let request = v1::BackupGroupRequest {
        group_id: 1,
        min_index: cluster.status(1, 1).applied_index,
        ..Default::default()
    };
    let (state, mut chunks) = cluster.store(1).backup_group(request).await.unwrap();
    (state, chunks.next().await.unwrap().unwrap().bytes)
}

async fn restore(cluster: &Cluster, header: v1::RestoreHeader, records: Bytes) -> Result<u64, Failure> {
    Ok(cluster.store(1).restore_group(header, stream::iter([Ok(records)]).boxed()).await?.index)
}

async fn one_node() -> Cluster {
    let cluster = Cluster::start(1, Options::no_checkpoints()).await;
    cluster.bootstrap(1, &[1]).await;
    cluster.put(cluster.leader(1).await, 1, "key", "old").await.unwrap();
    cluster
}

async fn value(cluster: &Cluster, group: u32) -> Option<String> {
    cluster.get(cluster.leader(group).await, group, "key", Consistency::Linearizable).await.unwrap()
}

#[tokio::test]
async fn a_restored_group_has_the_last_write_and_new_indexes() {
    for mistake in [None, Some(Mistake::BackupOfOldCheckpoint), Some(Mistake::IndexesUsedAgain)] {
        let mut cluster = one_node().await;
        back_up(&cluster).await;
        cluster.put(1, 1, "key", "last").await.unwrap();
        let _planted = mistake.map(Mistake::plant);
        let (state, records) = back_up(&cluster).await;
        cluster.put(1, 1, "key", "lost").await.unwrap();
        let index = restore(&cluster, header(&state, &records), records).await.unwrap();
        let is_new = index > cluster.status(1, 1).applied_index;
        cluster.restart(1).await;
        assert_eq!(is_new && value(&cluster, 2).await.unwrap() == "last", mistake.is_none(), "{mistake:?}");
        cluster.stop().await;
    }
}

#[tokio::test]
async fn restored_ttls_start_in_full_once_the_old_clients_are_admitted() {
    const TTL: Duration = Duration::from_millis(300);
    let mut cluster = one_node().await;
    let temporary = |key, ttl: Duration| Op {
        session: Some(([1; 16], 0)),
        ttl_ms: Some(ttl.as_millis() as u64),
        ..Op::new(Kind::Put, key, b"v")
    };
    let exists = async |cluster: &Cluster, key| {
        cluster.get(cluster.leader(2).await, 2, key, Consistency::Linearizable).await.unwrap().is_some()
    };
    // On a slow machine, the TTL may expire before the backup.
    let (state, records) = loop {
        cluster.write(1, 1, temporary(b"restored", TTL)).await.unwrap();
        let (state, records) = back_up(&cluster).await;
        if unpack(records.clone()).unwrap().iter().any(|(key, _)| key == "restored") {
            break (state, records);
        }
    };
    let unfinished = Some(v1::UnfinishedRestore { replaces: vec!["old".into()], ..Default::default() });
    let waiting = v1::RestoreState { revision: 1, unfinished, ..Default::default() };
    cluster.store(1).set_restore_state(waiting).await.unwrap();
    restore(&cluster, header(&state, &records), records).await.unwrap();
    cluster.restart(1).await;

    cluster.write(cluster.leader(2).await, 2, temporary(b"new", 2 * TTL)).await.unwrap();
    eventually("a new TTL expires", || async { !exists(&cluster, "new").await }).await;
    assert!(exists(&cluster, "restored").await, "its owner could not renew it");
    let admitted = clock::now();
    cluster.store(1).set_restore_state(v1::RestoreState { revision: 2, ..Default::default() }).await.unwrap();
    eventually("the restored TTL expires", || async { !exists(&cluster, "restored").await }).await;
    assert!(admitted.elapsed() >= TTL);
    cluster.stop().await;
}

#[tokio::test]
async fn a_restore_that_is_refused_leaves_nothing() {
    let cluster = one_node().await;
    let (state, good) = back_up(&cluster).await;
    let foreign = Bytes::from([&good[..], &head(b"z", b"?"), b"z?"].concat());
    let twice = Bytes::from(good.repeat(2));
    let right = header(&state, &good);
    let newer = v1::BackupHeader { data_format: 99, ..state.clone() };
    let huge = Some(v1::RecordsSum { bytes: u64::MAX, ..Default::default() });
    for (header, records, words) in [
        (right.clone(), Bytes::new(), "but received 0 records"),
        (right.clone(), good.slice(..good.len() - 1), "cut off"),
        (right.clone(), [&good[..good.len() - 1], b"x"].concat().into(), "was not restored"),
        (header(&state, &foreign), foreign, "cannot be loaded"),
        (header(&state, &twice), twice, "cannot be loaded"),
        (header(&newer, &good), good.clone(), "data format 99"),
        (v1::RestoreHeader { sum: huge, ..right.clone() }, good.clone(), "the disk of n1"),
        (v1::RestoreHeader { group_id: 1, ..right.clone() }, good.clone(), "has g1 already"),
        (v1::RestoreHeader { cluster_id: "d".into(), ..right.clone() }, good.clone(), "belongs to cluster c"),
    ] {
        let failure = restore(&cluster, header, records).await.unwrap_err();
        assert!(failure.message.contains(words) && !failure.outcome_unknown, "{words}: {failure:?}");
        let store = cluster.store(1);
        let (from, to) = disk_format::group_state_range(GroupId(2));
        assert!(
            store.group(GroupId(2)).is_err()
                && store.0.engine.scan(Family::State, &from, &to).next().is_none()
        );
    }

    let store = cluster.store(1).clone();
    let empty = cluster.bootstrap_request(2, &[1], "empty");
    let records = stream::once(async move {
        assert_eq!(store.bootstrap(empty).await.unwrap_err().reason, Reason::GroupNotReady);
        Ok(good)
    });
    cluster.store(1).restore_group(right, records.boxed()).await.unwrap();
    assert_eq!(value(&cluster, 2).await.unwrap(), "old");
    cluster.stop().await;
}

#[tokio::test]
async fn a_revival_applies_the_rest_of_the_log_once_and_only_as_proposed() {
    let mut cluster = Cluster::start(3, Options::no_checkpoints()).await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    cluster.lead(1).await;
    cluster.put(1, 1, "key", "in the log").await.unwrap();
    let owned = |op| Op { session: Some(([1; 16], 0)), ..op };
    let lock = Op { ttl_ms: Some(3_600_000), ..Op::new(Kind::TryLock, b"lock", &[0; 8]) };
    cluster.write(1, 1, owned(lock)).await.unwrap();
    eventually("n1 has the newest format", || async { cluster.store(1).0.engine.format() == FORMAT_VERSION })
        .await;
    let request = |cluster: &Cluster| {
        let v1::GroupStatus { generation, last_term, last_index, .. } = cluster.status(1, 1);
        let cluster_id = "c".into();
        let lost_nodes = vec![2, 3];
        let proposal = "ab".into();
        v1::ReviveGroupRequest {
            epoch: 0,
            group_id: 1,
            cluster_id,
            lost_nodes,
            generation,
            last_term,
            last_index,
            proposal,
        }
    };
    let refusal = async |cluster: &Cluster, request| {
        cluster.store(1).revive_group(request, 0).await.unwrap_err().message
    };
    assert!(refusal(&cluster, request(&cluster)).await.contains("n2 responds"));
    for node in [2, 3, 1] {
        cluster.kill(node).await;
    }
    cluster.revive(1).await;
    eventually("n1 reports its log", || async { request(&cluster).last_term > 0 }).await;
    let right = request(&cluster);
    assert!(cluster.status(1, 1).applied_index < right.last_index && cluster.status(1, 1).changed_at_ms > 0);
    let moved = v1::ReviveGroupRequest { last_index: right.last_index - 1, ..right.clone() };
    assert!(refusal(&cluster, moved).await.contains("does not end at"));
    assert!(
        refusal(&cluster, v1::ReviveGroupRequest { generation: 5, ..right.clone() })
            .await
            .contains("another generation")
    );

    assert!(cluster.store(1).revive_group(right.clone(), 0).await.unwrap().revived);
    assert_eq!(value(&cluster, 1).await.unwrap(), "in the log");
    let renewed = cluster.write(1, 1, owned(Op::new(Kind::KeepAlive, b"", b""))).await.unwrap();
    assert_eq!(renewed.results[..], [0; 5], "the lock is inherited");
    cluster.put(1, 1, "key", "new").await.unwrap();
    cluster.restart(1).await;
    let late = v1::DestroyGenerationRequest {
        epoch: 0,
        group_id: 1,
        cluster_id: "c".into(),
        generation: right.generation,
        set_aside: false,
    };
    assert!(!cluster.store(1).destroy_generation(late).await.unwrap().destroyed);
    assert!(!cluster.store(1).revive_group(right, 0).await.unwrap().revived);
    assert_eq!(value(&cluster, 1).await.unwrap(), "new");
    cluster.stop().await;
}
