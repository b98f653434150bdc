//! Names, shards and keyspaces at their limits. Entries without groups fill the catalog, to keep the test short.

use super::admin::{admin, shards};
use anyhow::{Result, ensure};
use dtkv_client::ErrorKind;
use dtkv_client::admin::{Admin, NewKeyspace};
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_client::keyspace::catalog::{LAST_NUMBER, entry_key};
use dtkv_client::v1::Keyspace;
use dtkv_e2e::checker::promise;
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use futures::future::{join_all, try_join_all};
use prost::Message;

/// Creates three keyspaces at once where one fits, and destroys that one.
async fn only_one_fits(admin: &Admin, limit: &str) -> Result<()> {
    let wanted = ["x", "y", "z"].map(NewKeyspace::new);
    let outcomes = join_all(wanted.iter().map(|new| admin.keyspace_create(new))).await;
    let created = Vec::from_iter(outcomes.iter().flatten());
    let refused =
        outcomes.iter().filter(|it| it.as_ref().is_err_and(|error| error.message().contains(limit)));
    promise!(created.len() <= 1, "{outcomes:?}");
    ensure!((created.len(), refused.count()) == (1, 2), "{outcomes:?}");
    admin.keyspace_destroy(&created[0].0.name).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_keyspace_and_shard_fit_and_concurrent_creates_exceed_no_limit() -> Result<()> {
    let cluster =
        Cluster::start("keyspace-limits", "it fills the catalog", ClusterOptions::new(1, 1)).await?;
    let admin = admin(&cluster);
    let longest = "a.-0".repeat(32);
    let names =
        ["", "A", "a_b", "a/b", "a b", "-a", "a.", "*", "é", &format!("{longest}a")].map(NewKeyspace::new);
    let shapes = [(1, 0), (1, 65), (1, 128), (9, 1), (0, 2)]
        .map(|(depth, shards)| NewKeyspace::new("a").partition_depth(depth).shards(shards));
    for new in names.iter().chain(&shapes) {
        promise!(
            admin.keyspace_create(new).await.is_err_and(|error| error.kind() == ErrorKind::InvalidRequest),
            "{new:?}"
        );
    }
    let (widest, _) =
        admin.keyspace_create(&NewKeyspace::new(&longest).shards(64).partition_depth(8)).await?;
    let keyspace = cluster.client().keyspace(&longest);
    try_join_all((0..1_000).map(async |number| keyspace.put(format!("a.b.c.d.e.f.g.{number}"), "v").await))
        .await?;
    ensure!(
        shards(&cluster, &widest).await?.iter().filter(|shard| shard.replicas[0].tree_nodes > 1).count()
            == 64
    );

    let catalog = cluster.client().group(CATALOG_GROUP);
    let fill = async |number: u32, shards: u32| {
        let entry = Keyspace {
            name: format!("{number:0128}"),
            number,
            partition_depth: 1,
            shards,
            ..Keyspace::default()
        };
        catalog.put(entry_key(&entry.name), entry.encode_to_vec()).await
    };
    catalog.put(LAST_NUMBER, "2000").await?;
    try_join_all(
        (2..)
            .zip([64; 62].into_iter().chain([32, 16, 8, 4, 2, 1]))
            .map(|(number, shards)| fill(number, shards)),
    )
    .await?;
    only_one_fits(&admin, "at most 4096 shards").await?;
    try_join_all((2..1_024).map(|number| fill(number, 1))).await?;
    only_one_fits(&admin, "at most 1024 keyspaces").await?;
    admin.keyspace_destroy(&longest).await?;
    catalog.put(LAST_NUMBER, "999999").await?;
    only_one_fits(&admin, "can ever be created").await?;
    cluster.finish()
}
