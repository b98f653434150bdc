//! Requests that wait for a lock.

use super::curl::{Curl, Running};
use anyhow::{Result, ensure};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{PATIENCE, wait_until};
use dtkv_e2e::cluster::Cluster;
use serde_json::Value;

async fn until_waiting(curl: &Curl, count: usize) -> Result<()> {
    wait_until("the queue", PATIENCE, async || {
        let queue = curl.expect("", "locks/l", 200).await?.json;
        ensure!(queue["waiting"].as_array().map(Vec::len) == Some(count), "{queue}");
        Ok(())
    })
    .await
}

/// Joins the queue of the lock `l` at this place.
pub async fn join(curl: &Curl, place: usize) -> Result<Running> {
    let request = curl.start("-X POST", &format!("locks/l?owner=w{place}&wait=2m&hold=1h"))?;
    until_waiting(curl, place).await.map(|()| request)
}

#[tokio::test]
async fn contenders_get_the_lock_in_order_and_one_that_has_gone_loses_its_place() -> Result<()> {
    let cluster = Cluster::share("http-locks", 1).await?;
    let curl = Curl::new(&cluster, 1).await?;
    let mut grant = curl.expect("-X POST", "locks/l?hold=1h", 200).await?.json;
    let first = join(&Curl::new(&cluster, 2).await?, 1).await?;
    let gone = join(&curl, 2).await?;
    let last = join(&Curl::with_tls(&cluster, 3).await?, 3).await?;
    drop(gone);
    curl.steps(&[
        ("-X POST", "locks/l", 409, "LOCK_BY_OTHER"),
        ("-X POST", "locks/l?wait=200ms", 409, "LOCK_BY_OTHER"),
        ("-X PATCH", "locks/l?owner=w1", 409, "LOCK_BY_OTHER"),
    ])
    .await?;
    until_waiting(&curl, 2).await?;
    for mut next in [first, last] {
        let [owner, guard] = ["owner", "guard"].map(|name| grant[name].as_str().unwrap_or_default());
        let guarded = format!("keys/k{owner}?guard={guard}");
        curl.steps(&[
            ("-d v", &guarded, 201, ""),
            ("-X PATCH", &format!("locks/l?owner={owner}"), 200, guard),
            ("-X DELETE", &format!("locks/l?owner={owner}&guard={guard}"), 200, ""),
            ("-d v", &guarded, 409, "FENCED"),
        ])
        .await?;
        let granted: Value = serde_json::from_str(&next.line().await?)?;
        let holder = &curl.expect("", "locks/l", 200).await?.json["holder"];
        ensure!(
            holder["owner"] == granted["owner"] && holder["ttl_remaining_ms"].as_u64() > Some(3_000_000),
            "{granted} {holder}"
        );
        promise!(
            granted["fencing_token"].as_u64() > grant["fencing_token"].as_u64(),
            "{granted} after {grant}"
        );
        grant = granted;
    }
    Ok(())
}
