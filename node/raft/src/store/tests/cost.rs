//! Nodes that start on a log with costly entries, which only earlier releases accepted.

use super::harness::{Cluster, Options};
use dtkv_checker::wait::eventually;
use dtkv_contract::limits::VALUE_BYTES_MAX;
use dtkv_contract::packed::txn::Txn;
use dtkv_contract::packed::{Kind, Op};
use dtkv_contract::v1::{self, Code, Consistency};
use dtkv_node_base::disk_format::FORMAT_SEPARATE_OWNER;
use dtkv_node_base::ids::GroupId;

const READERS: u32 = 40;

/// A node with groups 1 and 2 that writes entries as 0.9.0 did, because it waits for a node that never answers.
async fn node_of_earlier_format(memory_bytes: u64) -> Cluster {
    let mut cluster = Cluster::start(1, Options::default()).await;
    let nodes = vec![cluster.address(1), v1::NodeAddress { node_id: 9, ..cluster.address(1) }];
    let join = v1::JoinClusterRequest { epoch: 0, cluster_id: "c".into(), nodes };
    cluster.store(1).join_cluster(join).await.unwrap();
    cluster.kill(1).await;
    cluster.set_format(1, FORMAT_SEPARATE_OWNER);
    cluster.set_memory_limit(memory_bytes);
    cluster.revive(1).await;
    for group in [1, 2] {
        cluster.bootstrap(group, &[1]).await;
        cluster.leader(group).await;
        cluster.put(1, group, "large", &"v".repeat(VALUE_BYTES_MAX)).await.unwrap();
    }
    assert_eq!(cluster.store(1).identity().disk_format_version, FORMAT_SEPARATE_OWNER);
    cluster
}

/// Transactions that each write a key and read the large value. In the newest format, only the first 15 would succeed.
fn readers() -> Vec<u8> {
    let mut ops = Vec::new();
    for number in 1..=READERS {
        let mut then_ops = Vec::new();
        let mut txn = Vec::new();
        Op::new(Kind::Put, format!("k{number}").as_bytes(), b"v").pack(&mut then_ops);
        Op::new(Kind::Get, b"large", b"").pack(&mut then_ops);
        Txn { compares: Vec::new(), then_ops: &then_ops, else_ops: b"" }.pack(&mut txn);
        Op::new(Kind::Txn, b"", &txn).pack(&mut ops);
    }
    ops
}

async fn wait_for_key(cluster: &Cluster, group: u32, key: &str) {
    eventually("the key is there", || async {
        cluster.get(1, group, key, Consistency::Linearizable).await == Ok(Some("v".into()))
    })
    .await;
}

async fn wait_for_lack_of_memory(cluster: &Cluster, group: u32) {
    eventually("the replica says how much memory it needs", || async {
        let replica = cluster.store(1).group(GroupId(group));
        let failure = replica.map_or_else(|failure| failure.message, |replica| replica.status_now().failure);
        failure.contains("MiB of parent directories") && failure.contains("start it with more memory")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_costly_entry_stops_only_its_replica_and_only_while_its_parents_do_not_fit() {
    let mut cluster = node_of_earlier_format(64 << 20).await;
    let last_reader = format!("k{READERS}");
    let deep = ["a", "b"].map(|top| top.to_owned() + &".k".repeat(3300));
    // The replica stops before this entry, so no checkpoint has it, and its reads are certain to be replayed too.
    let mut ops = readers();
    for key in &deep {
        Op { create_parents: true, ..Op::new(Kind::Put, key.as_bytes(), b"v") }.pack(&mut ops);
    }
    assert!(cluster.frame(1, 1, ops, READERS + 2).await.unwrap_err().outcome_unknown);
    assert!(cluster.frame(1, 2, readers(), READERS).await.unwrap_err().outcome_unknown);
    wait_for_lack_of_memory(&cluster, 1).await;

    cluster.restart(1).await;
    wait_for_lack_of_memory(&cluster, 1).await;
    wait_for_key(&cluster, 2, &last_reader).await;
    assert_eq!(cluster.put(1, 2, "other", "v").await, Ok(Code::Success));

    cluster.set_memory_limit(0);
    cluster.restart(1).await;
    for key in [&last_reader, &deep[0], &deep[1]] {
        wait_for_key(&cluster, 1, key).await;
    }
    cluster.stop().await;
}
