//! Exports, copies and imports of a directory of several pages, while a key moves between its first page and its last.

use crate::cluster::backups::command::Shell;
use crate::cluster::http::curl::Curl;
use anyhow::{Result, ensure};
use dtkv_client::admin::NewKeyspace;
use dtkv_client::{Group, PutOptions, TxnOp};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::WAIT_TIMEOUT;
use dtkv_e2e::cluster::Cluster;
use serde_json::Value;

const ROUNDS: usize = 3;
const MARK: &str = "the-only-copy";

async fn keep_moving(store: &Group) -> Result<()> {
    loop {
        for (from, to) in [("top.app.z", "top.app.a"), ("top.app.a", "top.app.z")] {
            store.txn().then(TxnOp::remove(from)).then(TxnOp::put(to, MARK)).commit().await?;
        }
    }
}

async fn read_in_all_ways(shell: &Shell, curl: &Curl) -> Result<()> {
    let saved = |name: &str| std::fs::read_to_string(shell.path(name));
    // The first is within a partition, and the second above.
    for key in ["top.app", ""].into_iter().cycle().take(2 * ROUNDS) {
        shell.run(&format!("dtkv export {key} --format jsonl >exported")).await?;
        let over_http = curl.expect("", &format!("export/{key}?file_format=jsonl"), 200).await?.text();
        let counts = [saved("exported")?, over_http].map(|file| file.matches(MARK).count());
        promise!(counts == [1, 1], "the exports of {key:?} have the value {counts:?} times");
    }
    for _ in 0..ROUNDS {
        shell.run("dtkv cp top.app top.app2 --dry-run -o json >copied").await?;
        let over_http = curl.expect("-X POST", "copy/top.app?to=top.app2&dry_run", 200).await?.text();
        let counts = [saved("copied")?, over_http].map(|plan| plan.matches(MARK).count());
        promise!(counts == [1, 1], "the copies have the value {counts:?} times");

        shell.run("echo other=1 | dtkv import - --under top.app --prune --dry-run -o json >pruned").await?;
        let pruned: Value = serde_json::from_str(&saved("pruned")?)?;
        let over_http = curl.expect("-d other=1", "import/top.app?prune&dry_run", 200).await?.json;
        let removed = [pruned, over_http].map(|result| result["removed"].as_u64());
        promise!(removed == [Some(4); 2], "the plans remove {removed:?} keys");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_that_keeps_moving_is_read_exactly_once() -> Result<()> {
    let cluster = Cluster::share("one-moment", 1).await?;
    let name = format!("one-moment-{}", std::process::id());
    let admin = cluster.client().admin();
    admin.keyspace_create(&NewKeyspace::new(&name).partition_depth(2).shards(3)).await?;
    let store = cluster.client().keyspace(&name).with_timeout(WAIT_TIMEOUT);
    store.put_with("top.app.z", MARK, PutOptions { create_parents: true, ..PutOptions::default() }).await?;
    // Each takes a page.
    for key in ["top.app.l", "top.app.m", "top.app.n"] {
        store.put(key, vec![b'v'; 530 << 10]).await?;
    }
    let mut shell = Shell::new(&cluster)?;
    shell.set("DTKV_KEYSPACE", &name);
    shell.set("DTKV_TIMEOUT", "30s");
    let curl = Curl::new(&cluster, 1).await?.within(&name);
    tokio::select! {
        stopped = keep_moving(&store) => stopped?,
        read = read_in_all_ways(&shell, &curl) => read?,
    }
    shell.run("dtkv export --live --format jsonl | tail -1 | grep dtkv_end").await?;
    ensure!(curl.expect("", "export/?live", 200).await?.json["keys"].as_u64() >= Some(3));
    admin.keyspace_destroy(&name).await?;
    cluster.finish()
}
