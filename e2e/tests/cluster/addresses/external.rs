//! Clients outside the network of the nodes: they know the external port of one node, and reach every leader through
//! external addresses. Clients inside the network get internal addresses.

use anyhow::{Context, Result, ensure};
use dtkv_client::Client;
use dtkv_client::v1::kv_client::KvClient;
use dtkv_client::v1::{ExternalAddress, Failure, PutRequest};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use dtkv_e2e::workload::{Workload, WorkloadOptions};
use prost::Message;
use std::collections::BTreeMap;

const GROUPS: u32 = 6;

/// The leader's address that a follower returns to a client when it rejects a write.
async fn hint(asked: String, group_id: u32) -> Result<String> {
    let mut kv = KvClient::connect(format!("http://{asked}")).await?;
    let put = PutRequest { group_id, key: "hint".into(), value: "v".into(), ..Default::default() };
    let refused = kv.put(put).await.err().context("a follower takes no writes")?;
    let failure = Failure::decode(refused.details())?;
    Ok(failure.leader.context("the failure names the leader")?.client_address)
}

/// The addresses of all nodes that a client learns from the cluster.
async fn learned(client: &Client) -> Result<BTreeMap<u64, String>> {
    let nodes = client.admin().nodes().await?;
    Ok(nodes.into_iter().map(|node| (node.address.node_id, node.address.client_address)).collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_outside_reach_every_leader_through_external_addresses() -> Result<()> {
    let options = ClusterOptions::new(3, GROUPS).with_external_ports();
    let cluster = Cluster::start("external", "its nodes have external ports", options).await?;
    let external = cluster.external_addresses();
    let inner: BTreeMap<u64, String> =
        cluster.node_ids().into_iter().map(|id| (id, cluster.node(id).client_address())).collect();

    let follower = cluster.follower(1).await?;
    let leader = cluster.leader(1).await?;
    ensure!(hint(external[&follower].clone(), 1).await?.is_empty(), "no address is better than an inner one");
    let addresses: Vec<_> = external
        .iter()
        .map(|(id, address)| ExternalAddress { node_id: *id, address: address.clone() })
        .collect();
    for id in cluster.node_ids() {
        cluster.admin(id).set_external_addresses(addresses.clone()).await?;
    }
    ensure!(
        hint(external[&follower].clone(), 1).await? == external[&leader],
        "the hint for a client outside"
    );
    ensure!(hint(inner[&follower].clone(), 1).await? == inner[&leader], "the hint for a client inside");

    let first = external[&1].clone();
    let client = cluster.builder().connect([first.clone()]).await?;
    ensure!(learned(&client).await? == external, "a client outside learns external addresses alone");
    ensure!(learned(cluster.client()).await? == inner, "a client inside learns inner addresses alone");
    let workload =
        Workload::start_with(|| cluster.builder(), vec![first], WorkloadOptions::new(cluster.groups()))
            .await?;
    workload.progress(200).await?;
    for group in cluster.groups() {
        let to = cluster.follower(group).await?;
        cluster.client().admin().transfer_leader(group, Some(to)).await?;
        workload.progress(50).await?;
    }
    workload.stop().await?.verify(&client).await?;
    ensure!(learned(&client).await? == external, "a change of leaders leads to inner addresses");
    cluster.finish()
}
