//! Requests that wait for a lock.

use super::curl::{Curl, Running};
use anyhow::{Result, ensure};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::Cluster;
use serde_json::Value;
use std::io::Write;

async fn until_waiting(curl: &Curl, count: usize) -> Result<()> {
    wait_until("the queue", WAIT_TIMEOUT, async || {
        let queue = curl.expect("", "locks/l", 200).await?.json;
        ensure!(queue["waiting"].as_array().map(Vec::len) == Some(count), "{queue}");
        Ok(())
    })
    .await
}

/// Joins the queue of the lock `l` at this position.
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

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_waiter_whose_machine_vanishes_loses_its_place_and_watches_see_only_that() -> Result<()> {
    let cluster = Cluster::share("http-vanished", 1).await?;
    cluster.wait_for_labels().await?;
    let curl = Curl::new(&cluster, 1).await?;
    let grant = curl.expect("-X POST", "locks/l?hold=1h", 200).await?.json;
    let mut watch = curl.start("", &format!("keys/l?watch&from={}", grant["index"]))?;
    let mut socket = std::net::TcpStream::connect(cluster.node(1).client_address())?;
    write!(
        socket,
        "POST /v1/groups/{}/locks/l?wait=1h&hold=1h HTTP/1.1\r\nHost: x\r\n\r\n",
        cluster.group()
    )?;
    until_waiting(&curl, 1).await?;
    // Some clients send a line end after a request.
    socket.write_all(b"\r\n")?;
    until_waiting(&curl, 1).await?;
    // The BPF program "return 0", with which this socket drops all packets.
    socket2::SockRef::from(&socket).attach_filter(&[socket2::SockFilter::new(6, 0, 0, 0)])?;
    until_waiting(&curl, 0).await?;
    for (event, kind, ticket, token) in [
        ("mkdir", "lock", None, &Value::Null),
        ("put", "lock_entry", Some(1), &grant["fencing_token"]),
        ("put", "lock_entry", Some(2), &Value::Null),
        ("expire", "lock_entry", None, &Value::Null),
    ] {
        let seen = watch.event().await?;
        ensure!(seen["event"] == event && seen["kind"] == kind && seen["value_base64"].is_null(), "{seen}");
        ensure!(seen["ticket"].as_u64() == ticket && seen["fencing_token"] == *token, "{seen}");
    }
    ensure!(curl.start("", "keys/l?watch=state")?.event().await?["kind"] == "lock");
    Ok(())
}
