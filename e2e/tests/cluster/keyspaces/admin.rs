//! Keyspaces are created and destroyed: at the same time, with interruptions, and while nodes are down.

use crate::cluster::backups::command::{Shell, value};
use anyhow::{Result, ensure};
use dtkv_client::admin::{Admin, Catalog, ClusterInit, GroupInfo, NewKeyspace};
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_client::placement::{GroupPlacement, keyspace_layout_hash};
use dtkv_client::v1::{FirstMembers, Keyspace};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use futures::future::join_all;

pub fn admin(cluster: &Cluster) -> Admin {
    cluster.client().admin().with_shards().with_change_timeout(WAIT_TIMEOUT)
}

pub async fn shards(cluster: &Cluster, of: &Keyspace) -> Result<Vec<GroupInfo>> {
    Ok(admin(cluster)
        .groups()
        .await?
        .groups
        .into_iter()
        .filter(|it| of.group_ids().contains(&it.group_id))
        .collect())
}

/// Creates only the replica of the first member.
pub async fn begin_group(cluster: &Cluster, group_id: u32, members: &[u64]) -> Result<()> {
    let id = cluster.cluster_id();
    let first = members[0];
    let hash = keyspace_layout_hash(
        id,
        &GroupPlacement { group_id, members: members.to_vec(), preferred_leader: first },
        0,
    );
    wait_until("the node to take the replica", WAIT_TIMEOUT, async || {
        Ok(Some(cluster.admin(first).bootstrap(id, group_id, members.to_vec(), &hash, Some(first)).await?))
    })
    .await?;
    Ok(())
}

pub async fn wait_healthy(shell: &Shell) -> Result<String> {
    wait_until("a status without findings", WAIT_TIMEOUT, async || Ok(Some(shell.run("dtkv status").await?)))
        .await
}

/// Creates the partial state that an interrupted create leaves.
pub async fn begin_create(cluster: &Cluster, name: &str, nodes: &[u64]) -> Result<Keyspace> {
    let number = admin(cluster).keyspaces(true).await?.last_number + 1;
    let first_members = vec![FirstMembers { nodes: nodes.to_vec() }];
    let entry = Keyspace { name: name.into(), number, shards: 1, first_members, ..Keyspace::default() };
    Catalog::open(&admin(cluster)).await?.swap(None, Some(&entry)).await?;
    begin_group(cluster, entry.group_id(0), nodes).await.map(|()| entry)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_concurrent_creates_wins_and_shards_are_even_on_six_nodes() -> Result<()> {
    let cluster =
        Cluster::start("keyspace-races", "it has six nodes and no catalog", ClusterOptions::new(6, 1))
            .await?;
    let admin = admin(&cluster);
    let wanted = [1, 2, 3].map(|depth| NewKeyspace::new("carts").shards(16).partition_depth(depth));
    let outcomes = join_all(wanted.iter().map(|new| admin.keyspace_create(new))).await;
    let losers = outcomes
        .iter()
        .filter(|it| it.as_ref().is_err_and(|error| error.message().contains("exists already")));
    promise!(outcomes.iter().flatten().count() <= 1, "{outcomes:?}");
    ensure!(losers.count() == 2, "{outcomes:?}");
    let listed = admin.keyspaces(true).await?.keyspaces;
    promise!(outcomes.iter().flatten().map(|won| &won.0).eq(&listed), "{listed:?}");
    let groups = shards(&cluster, &listed[0]).await?;
    for node in cluster.node_ids() {
        let replicas = groups.iter().filter(|group| group.voters.contains(&node)).count();
        let leaders = groups.iter().filter(|group| group.leader == Some(node)).count();
        ensure!(
            matches!((replicas, leaders), (8, 2 | 3)),
            "n{node} has {replicas} replicas and leads {leaders}"
        );
        ensure!(
            cluster.admin(node).list_keyspaces(false).await?.keyspaces == listed,
            "the copy of n{node} is old"
        );
    }

    let same = NewKeyspace::new("same");
    let (one, other) = tokio::try_join!(admin.keyspace_create(&same), admin.keyspace_create(&same))?;
    promise!(one.0 == other.0 && !(one.1 && other.1), "{one:?} and {other:?}");

    let raced = NewKeyspace::new("raced").shards(8).partition_depth(1);
    let destroy = async {
        while !admin.keyspace_destroy("raced").await? {}
        anyhow::Ok(())
    };
    tokio::join!(admin.keyspace_create(&raced), tokio::time::timeout(WAIT_TIMEOUT, destroy)).1??;
    ensure!(admin.groups().await?.groups.len() == 1 + 1 + 16 + 1, "shards have outlived their keyspace");
    promise!(admin.keyspace_create(&raced).await?.0.number == 4, "a number was used again");
    promise!(cluster.client().admin().groups().await?.groups.len() == 1, "shards count as numbered groups");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_cluster_creates_its_first_keyspace_while_a_node_is_down() -> Result<()> {
    let options = ClusterOptions::new(3, 0).in_plaintext();
    let mut cluster =
        Cluster::start("keyspace-first", "the test kills a node of a new cluster", options).await?;
    let shell = Shell::new(&cluster)?;
    // As if the command had been interrupted before it created the catalog.
    admin(&cluster).cluster_init(ClusterInit::new(0, 3), |_| {}).await?;
    shell.run("dtkv cluster init --groups 0").await?;
    cluster.node_mut(3).kill()?;
    shell.fails("dtkv keyspace create config", 1, "begin with --replicas 2").await?;
    shell.run("dtkv keyspace create config --replicas 2; dtkv -K config put key value").await?;
    cluster.restart(3).await?;
    shell.run("dtkv keyspace create config --replicas 3").await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn interrupted_steps_are_finished_and_a_name_is_free_only_without_replicas() -> Result<()> {
    let mut cluster =
        Cluster::start("keyspace-steps", "the test kills a node", ClusterOptions::new(4, 1)).await?;
    let admin = admin(&cluster);
    let shell = Shell::new(&cluster)?;
    cluster.node_mut(4).kill()?;
    shell.fails("dtkv keyspace create old", 1, "n4 did not answer, and may have the catalog").await?;
    promise!(!cluster.admin(1).identity().await?.knows_catalog, "a catalog was begun");
    cluster.restart(4).await?;
    // As if n1 had been added since.
    begin_group(&cluster, CATALOG_GROUP, &[2, 3, 4]).await?;
    let (old, _) = admin.keyspace_create(&NewKeyspace::new("old").replicas(4)).await?;
    promise!(cluster.status(1, CATALOG_GROUP).await.is_err(), "n1 has a second catalog");
    let old_index = cluster.client().keyspace("old").put("secret", "1").await?.index;
    shell.run("dtkv keyspace create early --replicas 4").await?;
    shell.fails("dtkv node tombstone 4", 1, "still a member of the catalog").await?;

    let kept = begin_create(&cluster, "kept", &[1, 2, 3]).await?;
    let moved = begin_create(&cluster, "moved", &[1, 2, 4]).await?;
    cluster.node_mut(4).kill()?;
    ensure!(shell.json("dtkv keyspace create kept").await?["number"] == kept.number);
    ensure!(shell.json("dtkv keyspace create moved").await?["number"] == moved.number + 1);
    ensure!(shards(&cluster, &moved).await?.is_empty(), "the abandoned shard is left");
    shell.run("dtkv -K kept put a 1; dtkv -K moved put a 1").await?;

    let stays_taken = async |name| admin.keyspace_create(&NewKeyspace::new(name)).await.is_err();
    for name in ["old", "early"] {
        shell.fails(&format!("dtkv keyspace destroy {name} --yes"), 4, "n4 did not answer").await?;
        promise!(stays_taken(name).await, "{name} is free, but n4 has its replica");
    }
    shell.fails("dtkv status", 1, "Keyspace old is being destroyed").await?;
    // The mistake, planted by hand: that check must notice a name that is freed early, and so must the status.
    let catalog = Catalog::open(&admin).await?;
    catalog.swap(catalog.entry("early"), None).await?;
    ensure!(!stays_taken("early").await);
    cluster.restart(4).await?;
    shell.fails("dtkv status", 1, "The catalog has no keyspace for").await?;

    shell.run("dtkv keyspace destroy old --yes; dtkv keyspace create old").await?;
    let index = cluster.client().keyspace("old").put("new", "1").await?.index;
    promise!(index > old_index, "index {index} is not above {old_index} of the destroyed keyspace");
    promise!(shards(&cluster, &old).await?.is_empty(), "a replica is left");
    promise!(value(&cluster.client().keyspace("old"), "secret").await?.is_none(), "the old key is back");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_show_keyspaces_and_explain_what_they_refuse() -> Result<()> {
    let cluster =
        Cluster::start("keyspace-admin", "it gets an operator epoch", ClusterOptions::new(1, 1)).await?;
    let shell = Shell::new(&cluster)?;
    let destroy = |id: u32| format!("dtkv group destroy {id} --confirm {}", cluster.cluster_id());
    shell.run("dtkv group create 1000001000").await?;
    shell.fails("dtkv keyspace create a", 1, "but g1000001000 exists").await?;
    shell.run(&destroy(1_000_001_000)).await?;
    let created = shell.run("dtkv keyspace create carts --shards 2 --partition-depth 2 --quota 8GiB").await?;
    ensure!(created.contains("8.0 GiB\npartition depth 2: the first 2 segments"), "{created}");
    for (line, code, words) in [
        ("create Carts", 2, "lower-case letters"),
        ("create a --shards 4", 2, "need a partition depth"),
        ("create a --replicas 3", 2, "3 replicas need 3 nodes"),
        ("create a --quota 0", 2, "or none"),
        ("create carts", 1, "exists already, with 2 shards"),
        ("set carts --partition-depth 4", 2, "is fixed"),
        ("set a --quota 1MiB", 1, "does not exist"),
        ("set a --replicas 3", 1, "does not exist"),
        ("show a", 1, "not found"),
        ("destroy a --yes", 1, "not found"),
        ("destroy carts", 2, "add --yes"),
    ] {
        shell.fails(&format!("dtkv keyspace {line}"), code, words).await?;
    }
    for id in [CATALOG_GROUP, 1_000_001_000] {
        shell.fails(&destroy(id), 2, "dtkv keyspace destroy").await?;
    }

    cluster.client().keyspace("carts").put("cart.alice", vec![0_u8; 90 << 10]).await?;
    shell.run("dtkv keyspace set carts --quota 100KiB").await?;
    shell.fails("dtkv status", 1, "Keyspace carts is nearly full").await?;
    shell.run("dtkv keyspace set carts --quota none").await?;
    let status = shell.json("dtkv status").await?;
    let shown = shell.json("dtkv keyspace show carts").await?;
    ensure!(status["groups"][1].is_null() && status["keyspaces"][0]["name"] == "carts", "{status}");
    ensure!(shown["used_bytes"].as_u64() > Some(90 << 10) && shown["groups"][1]["leader"] == 1, "{shown}");
    shell
        .run("dtkv digest | grep 1000001001; dtkv group members 1000000000; ! dtkv groups | grep 100000")
        .await?;

    let operator = admin(&cluster).with_epoch(7);
    operator.keyspace_create(&NewKeyspace::new("managed")).await?;
    let before = operator.keyspaces(true).await?;
    for line in ["create a", "set carts --quota 1MiB", "set carts --replicas 3", "destroy carts --yes"] {
        shell.fails(&format!("dtkv keyspace {line}"), 1, "an operator manages").await?;
    }
    promise!(operator.keyspaces(true).await? == before, "a refused command has changed the catalog");
    shell.run("dtkv keyspace destroy managed --yes --despite-operator").await?;
    ensure!(operator.keyspaces(true).await?.keyspaces.iter().all(|entry| entry.name != "managed"));

    // The operator relies on this record while the nodes of the group are away.
    shell.run("dtkv backup create b --groups 1; dtkv backup restore b/*/* -g 1 --as 9").await?;
    let records = cluster.admin(1).identity().await?.known_groups;
    promise!(records.iter().any(|record| record.group_id == 9), "a restored group has no record");
    shell.fails(&destroy(9), 3, "operator").await?;
    shell.run(&format!("{} --despite-operator", destroy(9))).await?;
    // As if its only node were away.
    operator.record_groups(&[8], None).await;
    shell.run(&destroy(8)).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_node_is_removed_despite_an_operator() -> Result<()> {
    let mut cluster =
        Cluster::start("despite-operator", "the test kills a node", ClusterOptions::new(4, 1)).await?;
    let shell = Shell::new(&cluster)?;
    let operator = admin(&cluster).with_epoch(7);
    for id in 1..=4 {
        operator.node(id).set_draining(false).await?;
    }
    let remove = "dtkv node tombstone --despite-operator 4";
    shell.fails(&format!("{remove} --give-up unknown"), 1, "n4 answers").await?;
    cluster.node_mut(4).kill()?;
    let is_removed = async || -> Result<bool> {
        let nodes = operator.nodes().await?;
        Ok(nodes.iter().any(|node| node.address.node_id == 4 && node.tombstone))
    };

    shell.fails("dtkv node tombstone 4", 3, "with --despite-operator").await?;
    shell.fails(remove, 1, "add --give-up unknown").await?;
    promise!(!is_removed().await?, "a refused command has removed the node");
    shell.run(&format!("{remove} --give-up unknown")).await?;
    ensure!(is_removed().await?, "n4 has no tombstone");
    cluster.finish()
}
