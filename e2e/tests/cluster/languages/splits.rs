//! The libraries and the command line work while their keyspaces split. `e2e/upgrades` runs this with those of 0.24.0,
//! which know nothing of splits.

use super::faults::{Clients, check_no_gaps, progress, verify};
use super::scenario::{self, App, PARTS, each};
use super::workload::Workload;
use crate::cluster::backups::command::{Shell, finish};
use crate::cluster::upgrade::earlier;
use anyhow::{Context, Result, ensure};
use dtkv_client::admin::NewKeyspace;
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::languages::{WAIT_TIMEOUT, bundles};
use futures::future::try_join_all;
use serde_json::json;

/// A keyspace in which `shop` is one partition.
const MOVING: &str = "moving";
const SHARDS: u32 = 8;
/// One process holds a lock, and another one writes until there is a file `stop`.
const WRITER: &str = r#"for ((n = 0; ; n++)); do [ ! -e stop ] || break; echo "put own.a.$n v"; sleep 0.05; done | tee sent |
    "$DTKV" -K moving lock shop.own -- "$DTKV" -K parts shell 2>errors >/dev/null"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_call_fails_and_no_watch_skips_while_keyspaces_split() -> Result<()> {
    let cluster = scenario::cluster("splits", 4).await?;
    let admin = cluster.client().admin();
    let store = cluster.client().keyspace(MOVING).with_timeout(WAIT_TIMEOUT);
    let (entry, _) = admin.keyspace_create(&NewKeyspace::new(MOVING).partition_depth(1)).await?;
    ensure!(entry.grown_to(SHARDS).shard_of(b"shop") > Some(0), "the partition would not move");
    let apps = App::start_from(&cluster, &earlier("libraries").map_or_else(bundles, Ok)?).await?;
    let all = each(&apps, async |app| Clients::connect(app, cluster.node(4).client_address(), &store).await)
        .await?;
    let owners = each(&apps, async |app| {
        let owner = app.connect(json!({ "keyspace": MOVING })).await?;
        let lock = owner.call("lock", json!({ "key": "~.held", "ttl_ms": 15_000 })).await?;
        owner.call("register", json!({ "key": "~.service", "value": "web:80", "ttl_ms": 15_000 })).await?;
        Ok((app.driver.key("~.service"), owner, lock))
    })
    .await?;
    let registered_by = store.put("shop.mark", "v").await?.index;

    let mut shell = Shell::new(&cluster)?;
    shell.set("DTKV", earlier("dtkv").unwrap_or_else(|| "dtkv".into()));
    shell.set("DTKV_TIMEOUT", "60s");
    let lines = |file| anyhow::Ok(std::fs::read_to_string(shell.path(file))?.lines().count());
    let _watch = shell
        .start(r#"exec "$DTKV" -K parts watch own --events --kinds put --with-state -o json >events"#)?;
    wait_until("the watch to begin", WAIT_TIMEOUT, async || Ok(lines("events")? == 1)).await?;
    let writer = shell.start(WRITER)?;

    let load = Workload::new();
    let grow = async {
        for shards in 2..=SHARDS {
            progress(&all, &load, &format!("before {shards} shards")).await?;
            for name in [MOVING, PARTS] {
                admin.keyspace_set_shards(name, shards, |_| ()).await?;
            }
        }
        progress(&all, &load, "after the splits").await.map(|()| load.stop())
    };
    tokio::try_join!(
        try_join_all(all.iter().zip(0..).map(|(clients, number)| clients.work(number, &load))),
        grow
    )?;
    verify(&cluster, &store, &all, &load).await?;
    check_no_gaps(&all)?;

    shell.run("touch stop").await?;
    finish(writer).await?.success()?;
    wait_until("an event for each write", WAIT_TIMEOUT, async || Ok(lines("events")? == 1 + lines("sent")?))
        .await?;
    shell.run("! grep -v ^Connected errors").await?;
    for (service, owner, lock) in owners {
        let node = async || store.get(&service).await?.context("a registration is gone");
        let before = node().await?.ttl_remaining_ms;
        wait_until("a renewal", WAIT_TIMEOUT, async || {
            Ok(node().await?.ttl_remaining_ms > before.min(Some(13_000)))
        })
        .await?;
        promise!(node().await?.create_index < registered_by, "{service} was registered again");
        owner.call("put", json!({ "key": "~.guarded", "value": "v", "guard": lock.id })).await?;
        owner.close().await?;
    }
    try_join_all(all.into_iter().map(Clients::close)).await?;
    scenario::finish(apps, cluster).await
}
