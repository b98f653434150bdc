//! A catalog that was begun twice, is lost, or has lost writes.

use super::admin::{admin, begin_create, begin_group, wait_healthy};
use crate::cluster::backups::command::Shell;
use anyhow::{Result, ensure};
use dtkv_client::admin::Catalog;
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_client::v1::{HistoryLimits, Keyspace};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_catalog_is_never_used_twice_or_started_empty_and_is_repaired_from_copies_and_shards() -> Result<()>
{
    let mut cluster = Cluster::start("catalog", "the test loses nodes", ClusterOptions::new(3, 1)).await?;
    let admin = admin(&cluster);
    let shell = Shell::new(&cluster)?;
    begin_group(&cluster, CATALOG_GROUP, &[1, 2, 3]).await?;
    begin_group(&cluster, CATALOG_GROUP, &[2, 3]).await?;
    shell.fails("dtkv keyspace create a", 1, "begun twice").await?;
    shell.run("dtkv keyspace repair; dtkv keyspace create a --quota 1GiB -r 3; dtkv -K a put key 1").await?;
    shell.run("dtkv keyspace create gone; dtkv keyspace destroy gone --yes").await?;

    let before = admin.keyspaces(true).await?;
    for node in cluster.node_ids() {
        cluster.admin(node).destroy_group(CATALOG_GROUP, cluster.cluster_id()).await?;
    }
    shell.fails("dtkv keyspace create b", 1, "dtkv keyspace repair").await?;
    shell.fails("dtkv status", 1, "No node reports a replica of the catalog").await?;
    shell.fails("dtkv backup create backups", 3, "keyspaces may be missing").await?;
    shell.run("dtkv keyspace show a; dtkv -K a get key; dtkv keyspace repair").await?;
    promise!(admin.keyspaces(true).await? == before, "the rebuilt catalog differs");

    // The move leaves a tombstone on n1, which is a member of the next catalog.
    shell.run("dtkv group transfer 1000000000 --to 2; dtkv group change 1000000000 --voters 2,3").await?;
    for node in [2, 3] {
        cluster.admin(node).destroy_group(CATALOG_GROUP, cluster.cluster_id()).await?;
    }
    shell.run("dtkv keyspace repair; dtkv keyspace repair").await?;
    promise!(admin.keyspaces(true).await? == before, "the catalog that was rebuilt after a move differs");

    // As if the only survivor had the shards of b, but had missed its entry.
    shell.run("dtkv keyspace create b --shards 2 --partition-depth 1; dtkv -K b put key 2").await?;
    let forget_b = "dtkv -g 1000000000 rm names.b; dtkv -g 1000000000 put last-number 2";
    shell.run(forget_b).await?;
    for group in admin.groups().await?.groups {
        cluster.same_digest(group.group_id, &group.voters).await?;
    }
    cluster.node_mut(2).kill()?;
    cluster.node_mut(3).kill()?;
    let revive = "dtkv group revive --lost 2,3";
    let repair = "dtkv keyspace repair --lost 2,3 --give-up 1,1000000000,unknown";
    wait_until("a refusal", WAIT_TIMEOUT, async || Ok(Some(shell.fails(repair, 1, revive).await?))).await?;
    promise!(admin.nodes().await?.iter().all(|node| !node.tombstone), "a refusal has removed nodes");
    let revived = shell
        .run(&format!(
            "until {revive} --approve $({revive} | grep -oE '[0-9a-f]{{16}}$'); do sleep 0.5; done"
        ))
        .await?;
    promise!(revived.contains("b is back, with 2 shards"), "the catalog was not repaired: {revived}");

    let destroy = |id: u32| format!("dtkv group destroy {id} --confirm {}", cluster.cluster_id());
    shell.run(forget_b).await?;
    shell.fails("dtkv keyspace create b", 1, "has lost its entry").await?;
    shell.fails("dtkv backup create backups", 3, "has keys, but the catalog").await?;
    promise!(shell.json("dtkv keyspace create c").await?["number"] == 4, "the number of b was used again");
    shell.fails(&destroy(1_000_003_000), 2, "run dtkv keyspace repair").await?;

    // As if c had been destroyed during its restore, and created again. The repair comes to c before b.
    shell.run("dtkv -K c put key old; dtkv -g 1000000000 rm names.c").await?;
    // An entry without shards does not show that the others are left over.
    let bare = Keyspace { name: "c".into(), number: 5, shards: 1, ..Keyspace::default() };
    Catalog::open(&admin).await?.swap(None, Some(&bare)).await?;
    shell.fails(&destroy(1_000_004_000), 2, "run dtkv keyspace repair").await?;
    shell.run("dtkv -g 1000000000 rm names.c").await?;
    let new = begin_create(&cluster, "c", &[1]).await?;
    ensure!(shell.json("dtkv keyspace create c").await?["number"] == new.number);
    shell.fails("dtkv keyspace repair", 4, "(g1000004000); remove them with dtkv group destroy").await?;
    promise!(shell.run("dtkv -K a get key; dtkv -K b get key").await? == "1\n2\n", "keys are lost");
    shell.fails("dtkv backup create backups", 3, "has keys, but the catalog").await?;
    shell.fails(&destroy(new.group_id(0)), 2, "dtkv keyspace destroy").await?;
    shell.run(&destroy(1_000_004_000)).await?;
    shell.run("dtkv keyspace repair").await?;
    // Fewer nodes than the replica count are no finding.
    wait_healthy(&shell).await?;
    shell.fails("dtkv group grow", 1, "too few nodes take replicas").await?;
    let ids: String = admin.groups().await?.groups.iter().map(|it| format!(" {}", it.group_id)).collect();
    shell.run(&format!("dtkv group grow{ids} --replicas 1")).await?;
    wait_healthy(&shell).await?;
    ensure!(shell.json("dtkv backup create backups").await?["keyspaces"] == 3);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_catalog_that_has_lost_a_higher_limit_erases_no_history() -> Result<()> {
    let mut cluster =
        Cluster::start("catalog-history", "the test loses nodes", ClusterOptions::new(4, 1)).await?;
    let admin = admin(&cluster);
    let shell = Shell::new(&cluster)?;
    let limits = |age_ms| HistoryLimits { age_ms, ..HistoryLimits::default() };
    let (short, long) = (limits(1_000), limits(86_400_000));
    begin_group(&cluster, CATALOG_GROUP, &[1, 2, 3]).await?;
    shell.run("dtkv keyspace create first").await?;
    let shard = begin_create(&cluster, "kept", &[4]).await?.group_id(0);
    shell.run("dtkv keyspace create kept").await?;
    begin_create(&cluster, "control", &[4]).await?;
    shell.run("dtkv keyspace create control").await?;
    admin.keyspace_set_history("kept", short).await?;
    cluster.same_digest(CATALOG_GROUP, &[1, 2, 3]).await?;

    cluster.node_mut(1).kill()?;
    admin.keyspace_set_history("kept", long).await?;
    shell.run("dtkv -K kept put key old; dtkv -K kept put key new").await?;
    cluster.node_mut(2).kill()?;
    cluster.node_mut(3).kill()?;
    cluster.restart(1).await?;
    wait_until("the revival", WAIT_TIMEOUT, async || {
        let proposal = admin.propose_revival(&[2, 3], &[CATALOG_GROUP]).await?;
        ensure!(!proposal.revivals.is_empty(), "there is nothing to revive");
        Ok(Some(admin.revive(&proposal).await?))
    })
    .await?;
    // The first change makes n4 read the revived catalog.
    admin.keyspace_set_history("control", long).await?;
    cluster.node_mut(4).terminate(WAIT_TIMEOUT).await?;
    cluster.restart(4).await?;
    let applied_age = async || {
        let history = cluster.status(4, shard).await?.history;
        anyhow::Ok(history.and_then(|history| history.limits).map(|limits| limits.age_ms))
    };
    // n4 goes through all its shards in each round, so the second change is applied after a whole one.
    for limits in [short, long] {
        admin.keyspace_set_history("control", limits).await?;
    }
    let revived = Catalog::open(&admin).await?.entry("kept").and_then(|entry| entry.history);
    ensure!(revived == Some(short), "the catalog has lost nothing");
    promise!(applied_age().await? == Some(long.age_ms), "the revival has lowered the limit");

    admin.remove_lost(&[2, 3]).await?;
    shell.run("dtkv keyspace repair | grep 'kept .* history of 1d'").await?;
    shell.run("dtkv -K kept history key | grep old").await?;
    admin.keyspace_set_history("kept", short).await?;
    promise!(applied_age().await? == Some(short.age_ms), "the limit cannot be lowered");
    cluster.finish()
}
