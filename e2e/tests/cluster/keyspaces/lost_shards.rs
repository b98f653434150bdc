//! Single shards are lost, and the rest of their keyspace goes on.

use super::admin::{admin, shards};
use crate::cluster::backups::command::{Shell, value};
use anyhow::{Context, Result, ensure};
use dtkv_client::admin::NewKeyspace;
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_shard_is_given_up_and_an_outdated_one_is_restored_alone() -> Result<()> {
    let mut cluster =
        Cluster::start("lost-shards", "the test loses a node", ClusterOptions::new(4, 1)).await?;
    let admin = admin(&cluster);
    let shell = Shell::new(&cluster)?;
    // For each keyspace: a key in a shard on n4 with the id of that shard, and a key in another one.
    let mut keys = Vec::new();
    for (name, replicas) in [("single", 1), ("pairs", 2)] {
        let new = NewKeyspace::new(name).shards(4).partition_depth(1).replicas(replicas);
        let (entry, _) = admin.keyspace_create(&new).await?;
        let groups = shards(&cluster, &entry).await?;
        let key_in = |is_on_n4: bool| {
            let group_of = |key: &String| &groups[entry.shard_of(key.as_bytes()).unwrap_or(0) as usize];
            let key =
                (0..100).map(|n| format!("k{n}")).find(|key| group_of(key).voters.contains(&4) == is_on_n4);
            key.map(|key| (group_of(&key).group_id, key)).context("the shards are not spread")
        };
        let on_n4 = groups.iter().filter(|group| group.voters.contains(&4)).map(|group| group.group_id);
        keys.push((key_in(true)?.1, key_in(false)?.1, Vec::from_iter(on_n4)));
    }
    let single = cluster.client().keyspace("single");
    let pairs = cluster.client().keyspace("pairs");
    let (lost, kept, _) = &keys[0];
    let (restored, newer, without_majority) = &keys[1];
    let lost_index = single.put(lost.as_str(), "lost").await?.index;
    single.put(kept.as_str(), "kept").await?;
    pairs.put(restored.as_str(), "backed up").await?;
    shell.run("dtkv backup create b --keyspaces pairs").await?;
    pairs.put(newer.as_str(), "newer").await?;

    shell.fails("dtkv keyspace repair --accept-loss single --shard 0", 1, "has a replica").await?;
    cluster.node_mut(4).kill()?;
    let refused = admin.keyspace_give_up_shards("single", &[]).await;
    promise!(refused.is_err(), "a shard was given up while n4 may have it");
    let destroy = |id: &u32| format!("dtkv group destroy {id} --confirm {}", cluster.cluster_id());
    shell.fails(&destroy(&without_majority[0]), 2, "lost for good").await?;
    // Exit code 2: the refusal comes before n4 is removed.
    shell.fails(&format!("{} --lost 4", destroy(&CATALOG_GROUP)), 2, "belong to keyspaces").await?;

    let give_up = "dtkv keyspace repair --accept-loss single --lost 4";
    let refusal = async |command: &str, names: &str| {
        wait_until("a refusal", WAIT_TIMEOUT, async || Ok(Some(shell.fails(command, 1, names).await?))).await
    };
    let of_destroy = refusal(&format!("{} --lost 4", destroy(&without_majority[0])), "of single (g").await?;
    promise!(!of_destroy.contains(&without_majority[0].to_string()), "{of_destroy}");
    let of_repair = refusal(give_up, "of pairs (g").await?;
    promise!(!of_repair.contains("of single (g"), "{of_repair}");
    promise!(admin.nodes().await?.iter().all(|node| !node.tombstone), "a refusal has removed n4");
    let (_, losses) = of_repair.split_once("--give-up ").context("the advice")?;
    let advised = format!("{give_up} --give-up {}", losses.trim());
    wait_until("the repair", WAIT_TIMEOUT, async || Ok(Some(shell.run(&advised).await?))).await?;
    promise!(value(&single, lost).await?.is_none(), "a lost key is there");
    promise!(value(&single, kept).await?.is_some(), "another shard has lost a key");
    promise!(single.put(lost.as_str(), "new").await?.index > lost_index, "an index was used again");
    ensure!(shell.run(give_up).await?.contains("no shard of single had to be given up"));
    promise!(value(&single, lost).await?.is_some(), "a repetition has emptied the shard");

    for id in without_majority {
        wait_until("the shard to stop", WAIT_TIMEOUT, async || Ok(Some(shell.run(&destroy(id)).await?)))
            .await?;
    }
    shell.run("dtkv backup restore $(dirname $(find b -name manifest.json)) --keyspaces pairs").await?;
    promise!(value(&pairs, restored).await?.is_some(), "the shard was not restored");
    promise!(value(&pairs, newer).await?.is_some(), "another shard went back to the backup");
    cluster.finish()
}
