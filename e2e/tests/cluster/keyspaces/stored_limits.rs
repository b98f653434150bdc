//! Rate limits in the catalog: they survive restores and repairs, and end with their keyspace.

use super::admin::admin;
use crate::cluster::backups::command::Shell;
use anyhow::{Result, ensure};
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_e2e::checker::promise;
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rate_limits_are_kept_by_restores_and_repairs_and_end_with_their_keyspace() -> Result<()> {
    let cluster = Cluster::start("stored-limits", "it loses the catalog", ClusterOptions::new(1, 1)).await?;
    let admin = admin(&cluster);
    let shell = Shell::new(&cluster)?;
    let both = json!({ "operations_per_second": 5_000, "bytes_per_second": 10_485_760 });
    shell.run("dtkv keyspace create a --operations-per-second 5000").await?;
    let set = shell.json("dtkv keyspace set a --bytes-per-second 10MiB").await?;
    promise!(set["rate_limits"] == both && set["shards"] == 1, "{set}");
    shell.fails("dtkv keyspace set a --operations-per-second 0", 2, "or none").await?;
    shell.fails("dtkv keyspace set absent --bytes-per-second none", 1, "does not exist").await?;

    shell.run("dtkv backup create backups; dtkv keyspace destroy a --yes").await?;
    let catalog = cluster.client().group(CATALOG_GROUP);
    promise!(catalog.get("rate-limits.a").await?.is_none(), "a destroy has left the limits");
    shell.run("dtkv backup restore backups/latest -K a").await?;
    shell.run("dtkv backup restore backups/latest -K a --as b").await?;
    cluster.admin(1).destroy_group(CATALOG_GROUP, cluster.cluster_id()).await?;
    shell.run("dtkv keyspace repair").await?;
    for name in ["a", "b"] {
        let shown = shell.json(&format!("dtkv keyspace show {name}")).await?;
        promise!(shown["rate_limits"] == both, "{shown}");
    }

    // Like the record that a destroy by 0.25.0 leaves: it has the number of another keyspace.
    shell.run(r"printf '\010\001\020\005' | dtkv -g 1000000000 put rate-limits.c -").await?;
    shell.run("dtkv keyspace create c").await?;
    ensure!(admin.rate_limits("c").await?.is_unlimited());
    let set = shell.json("dtkv keyspace set c --bytes-per-second 1MiB").await?;
    promise!(set["rate_limits"]["operations_per_second"].is_null(), "{set}");
    shell.run("dtkv keyspace set c --bytes-per-second none").await?;
    shell.fails("dtkv -g 1000000000 get rate-limits.c", 1, "").await?;
    cluster.finish()
}
