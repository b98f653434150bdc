//! Keyspaces in backups: none is silently left out, and a restore brings back keys, settings and numbers.

use super::admin::{admin, shards, wait_healthy};
use crate::cluster::backups::command::Shell;
use crate::cluster::security::callers::rules;
use anyhow::{Context, Result, ensure};
use dtkv_client::admin::{Catalog, ClusterInit};
use dtkv_client::v1::Keyspace;
use dtkv_client::v1::keyspace::State;
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use std::time::Duration;

const FILL: &str = "
    dtkv keyspace create gone; dtkv keyspace create carts --shards 4 --partition-depth 2 --quota 1GiB
    dtkv keyspace create config; dtkv keyspace create last; dtkv keyspace destroy gone -y; dtkv keyspace destroy last -y
    dtkv keyspace set carts --operations-per-second 100000; dtkv keyspace set config --bytes-per-second 1GiB
    seq 40 | sed 's/.*/put cart.&.book &/' | dtkv -K carts batch -p
    dtkv -K config put -p db.url here; dtkv -g 1 put -p cart.old.pen 7; dtkv -g 1 put top 1";
const READ: &str = "dtkv -K carts ls -r; dtkv -K config ls -r; dtkv -g 1 ls -r";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keyspaces_are_backed_up_restored_and_put_back() -> Result<()> {
    let old =
        Cluster::start("keyspace-backup", "it has rules", ClusterOptions::new(1, 1).with_rules()).await?;
    let mut shell = Shell::new(&old)?;
    shell.run(FILL).await?;
    let keys = shell.run(READ).await?;
    let catalog = admin(&old).keyspaces(true).await?;
    let reads = |who, keyspace| {
        format!(
            "[[allow]]\nwho = ['token:{who}']\nkeyspaces = ['{keyspace}']\nprefix = ''\nverbs = ['read']\n"
        )
    };
    let of_groups = rules(
        "enforce",
        &[("token:all", "", "read"), ("token:team", "", "read")],
        &[&old.keys().token("all")?, &old.keys().token("team")?],
    );
    old.set_rules(&(of_groups + &reads("all", "*") + &reads("team", "carts"))).await?;
    let create = |name, rest| {
        format!("DTKV_KEYSPACE=config dtkv --credentials {:?} backup create {rest}", old.keys().path(name))
    };
    shell.fails(&create("team", "b"), 1, "may not read 1 keyspace").await?;
    shell.fails(&create("team", "b -K config"), 1, "may not be read").await?;
    shell.fails(&create("all", "b -g 1000002000"), 2, "name whole keyspaces").await?;
    shell.run(&create("team", "parts -K carts")).await?;
    ensure!(shell.json(&create("all", "parts -K config --keep-last 1")).await?["pruned"] == 0);
    shell.run(&create("team", "plain -g 1")).await?;
    let whole = shell.json(&create("all", "b")).await?;
    promise!(whole["groups"] == 1 && whole["keyspaces"] == 2 && whole["whole"] == true, "{whole}");
    shell.run("dtkv status | grep 'newest backup'").await?;
    let table = shell.run("dtkv backup ls b").await?;
    let columns = ["BEGAN", "GROUPS", "SIZE", "KEY", "URL", "KEYSPACES"];
    ensure!(table.split_whitespace().take(6).eq(columns), "the columns of 0.21.0 have moved: {table}");
    for (root, format) in [("plain", 1), ("b", 2)] {
        ensure!(shell.json(&format!("dtkv backup show {root}/*/*")).await?["manifest"]["format"] == format);
    }
    shell
        .fails(
            "cp -r b cut; truncate -s -1 cut/*/*/g1000002003/*; dtkv backup verify cut/latest",
            1,
            "damaged",
        )
        .await?;

    // Only a lost shard is rolled back to the backup.
    let carts = &catalog.keyspaces[0];
    shell.fails("dtkv backup restore b/latest -K carts", 1, "has a keyspace carts").await?;
    shell.run("dtkv -K carts put cart.newer 1").await?;
    let other = carts.shard_of(b"cart.newer").unwrap_or(0) ^ 1;
    old.admin(1).destroy_group(carts.group_id(other), old.cluster_id()).await?;
    shell
        .fails(
            "dtkv keyspace create carts --shards 4 --partition-depth 2 --quota 1GiB",
            1,
            "no node has its shard",
        )
        .await?;
    shell.fails("dtkv status", 1, "1 of 4 shards of keyspace carts").await?;
    ensure!(shell.json("dtkv backup restore b/latest -K carts").await?["restored_shards"] == 1);
    shell.run("dtkv -K carts rm cart.newer; dtkv keyspace destroy config -y; dtkv backup restore b/latest -K config").await?;
    promise!(shell.run(READ).await? == keys, "keys differ");
    promise!(shell.json("dtkv keyspace show config").await?["number"] == 5, "a number was used again");

    shell.run("dtkv -K carts rm -r cart.7").await?;
    let back = shell.json("dtkv backup put-back b/latest -K carts --prefix cart").await?;
    ensure!(back["values"] == 1 && back["existing"] == 39 && back["directories"] == 40, "{back}");
    ensure!(
        shell.json("dtkv backup put-back b/latest -K config --from-keyspace carts --prefix .").await?["values"]
            == 40
    );
    shell
        .fails(
            "dtkv backup put-back b/latest -K carts --from-group 1 --prefix .",
            1,
            "top: the key has fewer",
        )
        .await?;
    ensure!(shell.run("dtkv -K carts get cart.old.pen; dtkv -K config get cart.7.book").await? == "7\n7\n");

    // Under another name, no index or token of the backup is valid, and temporary nodes stay temporary.
    shell
        .run("dtkv -K carts mkdir cart.guest --ttl 1h --owner app; dtkv -K carts put cart.guest.pen 1")
        .await?;
    let running = old.client().keyspace("carts");
    let lock = "cart.7.lock";
    let token =
        running.lock(lock)?.try_lock(WAIT_TIMEOUT, Duration::ZERO).await?.context("the lock is free")?;
    let last = running.put("cart.7.book", "old").await?.index;
    let one = shell.json("dtkv backup create one -K carts").await?;
    running.put("cart.7.book", "new").await?;
    let restore = "dtkv backup restore one/*/* -K carts --as monday";
    ensure!(
        shell.json(restore).await?["restored_shards"] == 4
            && shell.json(restore).await?["restored_earlier"] == 4
    );
    let read = "dtkv -K monday get cart.7.book; dtkv -K carts get cart.7.book; dtkv backup get one/*/* -K carts cart.7.book";
    promise!(shell.run(read).await? == "old\nnew\nold\n", "the keyspaces are mixed up");
    let renamed = old.client().keyspace("monday");
    promise!(
        renamed.get("cart.7.book").await?.is_some_and(|node| node.update_index > last),
        "an index was used again"
    );
    promise!(renamed.guarded(&token).put("cart.7.book", "v").await.is_err(), "a token was used again");
    ensure!(shell.run("dtkv backup ls-keys one/*/* -K carts --prefix cart | grep -c book").await? == "40\n");
    let back = shell
        .json("dtkv backup put-back one/*/* -K config --from-keyspace carts --prefix cart.guest.pen")
        .await?;
    promise!(back["values"] == 0 && back["temporary"] == 1, "a temporary key has become permanent: {back}");

    // Newer backups, which the interrupted restores must not switch to.
    shell.run("dtkv backup create one -K carts; dtkv backup create b").await?;
    let entries = admin(&old).keyspaces(true).await?.keyspaces;
    let monday = entries.iter().find(|entry| entry.name == "monday").context("the restored keyspace")?;
    let backup = format!("{}/{}", old.cluster_id(), one["id"].as_str().unwrap_or_default());
    let begun = Keyspace { state: State::Creating.into(), backup, ..monday.clone() };
    let through = admin(&old);
    let opened = Catalog::open(&through).await?;
    opened.swap(Some(monday), Some(&begun)).await?;
    // Publish now, or the nodes' copies of the catalog may be a second old.
    opened.publish().await;
    ensure!(
        shell.json("dtkv backup restore one/latest -K carts --as monday").await?["restored_earlier"] == 4
    );
    let backup = format!("{}/{}", old.cluster_id(), whole["id"].as_str().unwrap_or_default());
    old.finish()?;

    let new =
        Cluster::start("keyspace-restore", "it needs empty nodes", ClusterOptions::new(3, 0).in_plaintext())
            .await?;
    shell.set("DTKV_ENDPOINTS", new.endpoints().join(","));
    shell.set("DTKV_CREDENTIALS", "");
    admin(&new).cluster_init(ClusterInit::new(0, 1), drop).await?;
    let begun = Keyspace { state: State::Creating.into(), backup, ..carts.clone() };
    Catalog::open_or_create(&admin(&new)).await?;
    // As the operator writes entries: through any node.
    ensure!(
        new.admin(2).swap_keyspace(None, Some(&begun)).await?
            && !new.admin(3).swap_keyspace(None, Some(&begun)).await?
    );
    shell
        .fails("dtkv keyspace create carts --shards 4 --partition-depth 2 --quota 1GiB", 1, "being restored")
        .await?;
    shell.fails("dtkv backup create b", 3, "being restored").await?;
    shell.run("dtkv backup restore b/latest --replicas 3").await?;
    // As if the restore had been interrupted after it had created the shards.
    Catalog::open(&admin(&new)).await?.swap(Some(carts), Some(&begun)).await?;
    shell.run("dtkv keyspace repair").await?;
    promise!(admin(&new).keyspaces(true).await?.keyspaces.contains(&begun), "a repair has ended the restore");
    ensure!(shell.json("dtkv backup restore b/latest").await?["restored_earlier"] == 6);
    let mut restored = admin(&new).keyspaces(true).await?;
    let counts = std::mem::take(&mut restored.replica_counts);
    ensure!(counts.iter().map(|count| count.replicas).eq([3, 3]), "--replicas is not recorded: {counts:?}");
    promise!(shell.run(READ).await? == keys && restored == catalog, "the restore differs");
    ensure!(shards(&new, carts).await?.iter().all(|shard| shard.voters.len() == 3));
    wait_healthy(&shell).await?;
    new.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_of_format_2_is_restored_under_an_operator_and_without_a_lost_node() -> Result<()> {
    let mut cluster =
        Cluster::start("keyspace-fixture", "it needs empty nodes", ClusterOptions::new(2, 0).in_plaintext())
            .await?;
    let shell = Shell::new(&cluster)?;
    admin(&cluster).with_epoch(7).cluster_init(ClusterInit::new(0, 1), drop).await?;
    cluster.node_mut(2).kill()?;
    wait_until("n1 to lose n2", WAIT_TIMEOUT, async || {
        let nodes = cluster.admin(1).list_nodes().await?.nodes;
        Ok(nodes.iter().all(|node| node.self_ || !node.connected))
    })
    .await?;
    std::fs::copy(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/backup-2.tar.gz"), shell.path("fixture"))?;
    let restore = "dtkv backup restore plain/latest --seeds-only --group-count 1 --lost 2";
    shell.fails(&format!("tar -xzf fixture; {restore}"), 1, "add --give-up unknown").await?;
    shell.run(&format!("{restore} --give-up unknown")).await?;
    let values = shell
        .run("for n in $(seq 8); do dtkv -K carts get cart.$n.book; done; dtkv -K config get db.url")
        .await?;
    promise!(values.replace('\n', "") == "12345678here", "{values}");
    ensure!(shell.json("dtkv keyspace show carts").await?["quota_bytes"] == 1 << 30);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_to_too_few_nodes_says_so_and_a_repetition_grows_the_catalog_too() -> Result<()> {
    let options = ClusterOptions::new(3, 0).in_plaintext();
    let mut cluster = Cluster::start("keyspace-fewer", "the test destroys all nodes", options).await?;
    let shell = Shell::new(&cluster)?;
    shell.run("dtkv cluster init --groups 0; dtkv keyspace create config; dtkv backup create b").await?;
    cluster.kill_all()?;
    cluster.node_ids().into_iter().try_for_each(|node| cluster.node(node).wipe())?;
    cluster.restart_all().await?;
    let [first, second, third] = [1, 2, 3].map(|node| cluster.node(node).client_address());
    let said = shell.run(&format!("dtkv -e {first} backup restore b/latest")).await?;
    ensure!(said.contains("1 group with 1 of 3 voters\nthere are too few nodes (n1)"), "{said}");
    shell.run(&format!("dtkv -e {first} backup create small -K config")).await?;
    shell.run(&format!("dtkv -e {first} cluster add-nodes {second} {third}")).await?;
    ensure!(shell.run("dtkv backup restore b/latest").await?.contains("1 group with 3 voters"));
    let catalog =
        cluster.new_client().await?.admin().group_status(dtkv_client::keyspace::CATALOG_GROUP, true).await?;
    promise!(catalog.voters == [1, 2, 3], "the catalog has the voters {:?}", catalog.voters);
    let said = shell.run("dtkv backup restore small/*/* -K config --as copy").await?;
    promise!(said.contains("1 group with 3 voters"), "a backup of one voter of three has lost two: {said}");
    cluster.finish()
}
