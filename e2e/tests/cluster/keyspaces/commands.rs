//! `dtkv -K`.

use crate::cluster::backups::command::Shell;
use anyhow::{Context, Result, ensure};
use dtkv_e2e::cluster::{Cluster, host};

/// A shell with a new keyspace of four shards in `DTKV_KEYSPACE`.
async fn shell(cluster: &Cluster, depth: u32) -> Result<(String, Shell)> {
    let name = format!("commands-{depth}-{}", std::process::id());
    let mut shell = Shell::new(cluster)?;
    shell.run(&format!("dtkv keyspace create {name} --shards 4 --partition-depth {depth}")).await?;
    shell.set("DTKV_KEYSPACE", &name);
    Ok((name, shell))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_span_shards_or_explain_partitions() -> Result<()> {
    let cluster = Cluster::share("keyspace-commands", 1).await?;
    let (name, shell) = shell(&cluster, 3).await?;
    shell
        .run("printf 'put %s v\\n' cart.eu.u{100..399}.book cart.us.bob carts.eu.kept | dtkv batch -p")
        .await?;
    let prints = async |script: &str, wanted: &str| {
        let printed = shell.run(script).await?;
        ensure!(printed.starts_with(wanted), "{script}: {printed}");
        Ok(())
    };
    prints("dtkv ls cart", "KEY      KIND  VALUE\ncart.eu  dir\ncart.us  dir\n").await?;
    prints("dtkv ls cart.eu -k -n 2; dtkv get cart", "cart.eu.u100\ncart.eu.u101\nkey   cart\nkind  dir\n")
        .await?;
    for line in [
        "dtkv put cart.eu v",
        "dtkv rm cart",
        "dtkv rm -r cart --if-index 1",
        "dtkv rm -r cart --guard cart.eu.u100.lock:1",
        "dtkv watch cart",
        "printf 'then rm cart.us.bob\\nthen rm cart.us.ann' | dtkv txn",
    ] {
        shell.fails(line, 1, "the first 3 segments of a key are its partition").await?;
    }
    let inside = "sh -c 'dtkv put cart.eu.u100.book mine --guard $DTKV_GUARD'";
    prints(
        &format!("DTKV_KEYSPACE= DTKV_GROUP=1 dtkv -K {name} lock cart.eu.u100.lock -- {inside}"),
        "cart.eu.u100.book replaced",
    )
    .await?;

    let remove = "dtkv lock -p order.eu.1.lock -- sh -c 'dtkv rm -r order.eu.1 --guard $DTKV_GUARD'";
    prints(&format!("{remove} && dtkv ls order"), "order.eu.1 removed").await?;
    // Removing the directory also removes each waiter from the queue.
    let in_turn = "dtkv lock -p order.eu.1.lock --wait 60s -- sh -c 'sleep 0.3; dtkv rm -r order.eu.1 --guard $DTKV_GUARD'";
    prints(&format!("({in_turn} & {in_turn} & {in_turn}; wait) | wc -l"), "3").await?;

    let state = shell.json("dtkv watch cart.us --events --with-state -n 1").await?;
    ensure!(state["nodes"][1]["key"] == "cart.us.bob", "{state}");
    shell.run("dtkv put cart.us.ann v --ttl 10m --owner web").await?;
    let cursor = state["cursor"].as_str().context("no cursor")?;
    ensure!(
        shell.json(&format!("dtkv watch cart.us --events --cursor {cursor} -n 1")).await?["key"]
            == "cart.us.ann"
    );

    prints("dtkv owned web -k; dtkv keep-alive --owner web", "cart.us.ann\n1 node renewed\n").await?;
    // One refusal is on the first page, and one on the last.
    shell.run("dtkv put cart.eu.a v --ttl 10m --owner db").await?;
    let refusal = shell.fails("dtkv rm -r cart", 1, "Removed 301 partitions; the store refused 2").await?;
    ensure!(refusal.contains("cart.eu.a") && !refusal.contains("command again"), "{refusal}");
    shell.run("dtkv drop-owner db --partition cart.eu.a").await?;
    prints("dtkv drop-owner web --partition cart.us.ann", "1 node removed (index").await?;
    prints("dtkv ls -k; dtkv rm -r carts", "carts\ncarts removed (1 partition)\n").await?;
    shell.fails("dtkv rm -r carts", 1, "did not exist").await?;
    cluster.client().admin().keyspace_destroy(&name).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn benchmarks_spread_their_keys_and_compare_with_groups() -> Result<()> {
    host::needs("optimized programs");
    let cluster = Cluster::share("keyspace-bench", 1).await?;
    let (name, shell) = shell(&cluster, 1).await?;
    for api in ["async", "unary"] {
        let report =
            shell.json(&format!("dtkv bench --mix 50 --api {api} -k 100 -p 10 -d 500ms -w 0s")).await?;
        ensure!(report["options"]["keyspace"] == name && report["runs"][0]["failed"] == 0, "{report}");
    }
    for id in cluster.client().keyspace(&name).keyspace().await?.context("a keyspace")?.group_ids() {
        ensure!(cluster.status(cluster.leader(id).await?, id).await?.tree_nodes > 10, "group {id}");
    }
    shell.run("dtkv bench watch --watchers 20 --watched-keys 10 --rate 200 -d 500ms -w 0s").await?;
    let report =
        shell.json("dtkv bench suite --keyspaces --listed-keys 2000 --rounds 1 -d 500ms -w 0s").await?;
    let loads = report["loads"].as_array().context("no loads")?;
    ensure!(loads.len() == 7 && loads.iter().all(|load| load["ratio"].as_f64() > Some(0.0)), "{report}");
    let report =
        shell.json("dtkv bench suite --neighbour --floods large-gets --rounds 1 -d 200ms -w 0s").await?;
    let floods = report["floods"].as_array().context("no floods")?;
    let limited = report["limited_floods"].as_array().context("no limited floods")?;
    ensure!(floods.len() == 2 && limited.len() == 2 && limited[1]["obeys_retry_after"] == false, "{report}");
    ensure!(floods.iter().chain(limited).all(|it| it["failed"] == 0 && it["lost_locks"] == 0), "{report}");
    cluster.client().admin().keyspace_destroy(&name).await?;
    cluster.finish()
}
