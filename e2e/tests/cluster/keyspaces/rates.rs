//! Rate limits. A slow machine may stay below a limit, so the tests check no lower bound of a rate.

use crate::cluster::backups::command::{Shell, finish};
use crate::cluster::plain_client::with;
use anyhow::{Context, Result, ensure};
use dtkv_client::admin::NewKeyspace;
use dtkv_client::metadata::KEYSPACE;
use dtkv_client::v1::{Code, PutRequest, Session, TryLockRequest};
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, poll_slowly};
use dtkv_e2e::cluster::{Cluster, host};
use futures::future::join_all;
use serde_json::Value;
use std::path::Path;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// The rate limit, in operations a second.
const LIMIT: u64 = 100;
/// The backlog of this many callers takes longer than [`HOLD`], so a renewal must not queue behind it.
const CALLERS: u64 = 3 * LIMIT;
const HOLD: Duration = Duration::from_secs(2);
const OWNER: [u8; 16] = 0x4444_4444_4444_4444_8444_4444_4444_4444_u128.to_be_bytes();

fn session() -> Session {
    Session { client_id: OWNER.to_vec().into(), ..Default::default() }
}

/// Creates a keyspace with a limit, and returns its name and the group of its only shard.
pub async fn limited_keyspace(cluster: &Cluster) -> Result<(String, u32)> {
    let name = cluster.keyspace_name();
    let (entry, _) = cluster.client().admin().keyspace_create(&NewKeyspace::new(&name)).await?;
    let set = format!("dtkv keyspace set {name} --operations-per-second {LIMIT} --bytes-per-second 1MiB");
    Shell::new(cluster)?.run(&set).await?;
    Ok((name, entry.group_id(0)))
}

/// The keyspace in `dtkv status`, once it is at its limit.
async fn status_at_limit(shell: &Shell, name: &str) -> Result<Value> {
    poll_slowly("the status shows the keyspace at its limit", WAIT_TIMEOUT, async || {
        // Other tests on the cluster may cause findings.
        let status: Value = serde_json::from_str(&shell.run("dtkv status -o json || true").await?)?;
        let keyspaces = status["keyspaces"].as_array().context("no keyspaces")?;
        let shown = keyspaces.iter().find(|it| it["name"] == name).context("it is not listed")?;
        ensure!(shown["is_paced"] == true && shown["operations_per_second"].as_u64() > Some(0), "{shown}");
        Ok(Some(shown.clone()))
    })
    .await
}

/// Keeps the keyspace at its limit on one node for twice [`HOLD`], and checks that the limit is shown and enforced.
async fn saturate(cluster: &Cluster, name: &str, node: u64) -> Result<()> {
    let kv = &cluster.kv(node).await?;
    let written = &AtomicU64::new(0);
    let caller = |number: u64| async move {
        let key = format!("key{number}").into();
        let put = PutRequest { key, value: "v".into(), session: Some(session()), ..Default::default() };
        loop {
            if kv.clone().put(with(KEYSPACE, name, put.clone())).await.is_ok() {
                written.fetch_add(1, Relaxed);
            } else {
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
        }
    };
    let check = async {
        let shown = status_at_limit(&Shell::new(cluster)?, name).await?;
        ensure!(shown["rate_limits"]["operations_per_second"] == LIMIT, "{shown}");
        let began = Instant::now();
        written.store(0, Relaxed);
        tokio::time::sleep(2 * HOLD).await;
        let puts = written.load(Relaxed);
        let seconds = began.elapsed().as_secs_f64();
        ensure!(puts as f64 <= 1.5 * LIMIT as f64 * (seconds + 1.0), "{puts} puts in {seconds} s");
        anyhow::Ok(())
    };
    tokio::select! {
        _ = join_all((0..CALLERS).map(caller)) => unreachable!("the callers never end"),
        checked = check => checked,
    }
}

/// Runs a build of `dtkv-saturate` at the limit for twice [`HOLD`], and checks that it keeps its lock and obeys the
/// limit.
pub async fn saturate_with_library(cluster: &Cluster, name: &str, program: &Path) -> Result<()> {
    let mut shell = Shell::new(cluster)?;
    shell.set("PROGRAM", program);
    std::fs::write(shell.path("running"), "")?;
    let hold_ms = HOLD.as_millis();
    let script = format!(r#"exec "$PROGRAM" "$DTKV_ENDPOINTS" {name} {CALLERS} {hold_ms} running"#);
    let mut client = shell.start(&script)?;
    let stay_at_limit = async {
        status_at_limit(&shell, name).await?;
        tokio::time::sleep(2 * HOLD).await;
        status_at_limit(&shell, name).await?;
        anyhow::Ok(())
    };
    tokio::select! {
        stayed = stay_at_limit => stayed?,
        // The program ends early only with an error, which `success` reports below.
        _ = client.wait() => {}
    }
    std::fs::remove_file(shell.path("running"))?;

    let outcome: Value = serde_json::from_str(&finish(client).await?.success()?)?;
    eprintln!("{outcome}");
    let is_kept = outcome["was_lock_lost"] == false && outcome["last_token"] == outcome["first_token"];
    ensure!(is_kept, "the lock was lost: {outcome}");
    let puts = outcome["puts"].as_f64().context("no puts")?;
    let seconds = outcome["seconds"].as_f64().context("no seconds")?;
    // The bucket starts with the tokens of one second, and a frame with the puts of all callers can overdraw it.
    let puts_max = 1.2 * LIMIT as f64 * (seconds + 1.0) + CALLERS as f64;
    ensure!(puts > 0.0 && puts <= puts_max, "expected 1 to {puts_max:.0} puts: {outcome}");
    Ok(())
}

/// Takes or renews a lock by try-lock, and returns its fencing token.
async fn try_lock(cluster: &Cluster, name: &str, node: u64) -> Result<u64> {
    let key = "lock".into();
    let hold_ms = HOLD.as_millis() as u64;
    let lock = TryLockRequest { key, hold_ms, session: Some(session()), ..Default::default() };
    let answer = cluster.kv(node).await?.try_lock(with(KEYSPACE, name, lock)).await?.into_inner();
    ensure!(matches!(answer.code(), Code::Success | Code::LockBySelf), "{answer:?}");
    Ok(answer.fencing_token)
}

/// Renews a lock forever, and returns only if a renewal fails.
async fn keep_lock(cluster: &Cluster, name: &str, node: u64, token: u64) -> Result<()> {
    loop {
        tokio::time::sleep(HOLD / 6).await;
        let renewed = tokio::time::timeout(HOLD, try_lock(cluster, name, node)).await;
        ensure!(renewed.context("a renewal took longer than the hold")?? == token, "the lock was lost");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rate_limit_is_kept_and_shown_and_costs_neither_a_lock_nor_an_import() -> Result<()> {
    let cluster = Cluster::share("rates", 1).await?;
    let (name, shard) = limited_keyspace(&cluster).await?;
    let follower = cluster.follower(shard).await?;
    let token = try_lock(&cluster, &name, follower).await?;
    tokio::select! {
        lost = keep_lock(&cluster, &name, follower, token) => lost?,
        saturated = saturate(&cluster, &name, follower) => saturated?,
    }

    // All at once, these puts would take longer than their timeout.
    let shell = Shell::new(&cluster)?;
    shell.run("printf 'KEY%s=v\\n' {1..400} > keys.env").await?;
    let import = format!("dtkv -K {name} --timeout 2s import keys.env --under imported --if-absent");
    shell.run(&import).await?;
    ensure!(cluster.client().keyspace(&name).get("imported.KEY400").await?.is_some());
    cluster.client().admin().keyspace_destroy(&name).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rust_client_that_saturates_its_limit_keeps_its_lock() -> Result<()> {
    let cluster = Cluster::share("saturated", 1).await?;
    let (name, _) = limited_keyspace(&cluster).await?;
    saturate_with_library(&cluster, &name, &host::program("dtkv-saturate")?).await?;
    cluster.client().admin().keyspace_destroy(&name).await?;
    cluster.finish()
}
