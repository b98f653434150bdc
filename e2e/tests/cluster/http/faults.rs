//! Idempotency keys, sequences, waiting requests and the status while nodes fail.

use super::curl::Curl;
use super::locks;
use anyhow::{Context, Result, ensure};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const WRITES: [(&str, &str); 8] = [
    ("-d v -H 'If-None-Match: *'", "keys/k"),
    ("-d v", "keys/t?ttl=1h&owner=me"),
    ("-X PATCH", "keys/t?ttl=2h&owner=me"),
    (r#"-d '{"then": [{"op": "put", "key": "u", "value": "v", "ttl": "1h"}]}'"#, "txn?owner=me"),
    ("-X DELETE", "keys/u?owner=me"),
    (r#"-d '{"items": [{"key": "b", "value": "v"}]}'"#, "batch/put"),
    ("-X POST", "locks/anonymous?hold=1h"),
    ("-X POST", "locks/l?hold=1h&owner=me"),
];

/// The answers, which contain the index of each write.
async fn write_all(cluster: &Cluster, node: u64) -> Result<Vec<String>> {
    let curl = Curl::new(cluster, node).await?.with("-H 'Idempotency-Key: one'");
    let mut answers = Vec::new();
    for (options, path) in WRITES {
        let answered =
            async || Ok(Some(curl.send(options, path).await?).filter(|answer| answer.status < 500));
        let answer = wait_until("a leader", WAIT_TIMEOUT, answered).await?;
        promise!(answer.status < 300, "{options} {path}: {}", answer.text());
        answers.push(answer.text());
    }
    Ok(answers)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_with_a_key_happens_once_across_nodes_leaders_and_restarts() -> Result<()> {
    let mut cluster = Cluster::start("http-once", "it kills nodes", ClusterOptions::new(3, 1)).await?;
    // The new node has no replica.
    cluster.add_node(4).await?;
    let first = write_all(&cluster, 4).await?;
    for node in 1..=3 {
        promise!(write_all(&cluster, node).await? == first, "n{node} has applied a write again");
    }
    let curl = Curl::new(&cluster, 4).await?;
    let mut waiting = locks::join(&curl, 1).await?;
    let leader = cluster.leader(1).await?;
    cluster.node_mut(leader).kill()?;
    promise!(write_all(&cluster, 4).await? == first, "the new leader has applied a write again");
    curl.steps(&[("-X DELETE", "owners/me", 200, r#""count":2"#)]).await?;
    ensure!(waiting.line().await?.contains("fencing_token"));

    cluster.restart(leader).await?;
    cluster.kill_all()?;
    cluster.restart_all().await?;
    promise!(write_all(&cluster, leader).await? == first, "a write was applied again after a restart");
    curl.expect("", "keys/t", 404).await?;
    curl.with("-H 'Idempotency-Key: two'").expect(WRITES[0].0, WRITES[0].1, 412).await?;
    cluster.same_digest(1, &[1, 2, 3]).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_numbered_write_happens_once_through_any_node_until_it_is_acknowledged() -> Result<()> {
    let cluster = Cluster::start("http-numbered", "it calls each node", ClusterOptions::new(3, 1)).await?;
    let numbered = |path: &str, sequence: usize| {
        let separator = if path.contains('?') { '&' } else { '?' };
        format!("{path}{separator}client=shop-1&sequence={sequence}")
    };
    let mut answers = Vec::new();
    for node in 1..=3 {
        let curl = Curl::new(&cluster, node).await?;
        let mut own = Vec::new();
        for (sequence, (options, path)) in (1..).zip(WRITES) {
            let answer = curl.send(options, &numbered(path, sequence)).await?;
            ensure!(answer.status < 300, "n{node}: {options} {path}: {}", answer.text());
            own.push(answer.text());
        }
        answers.push(own);
    }
    promise!(answers.iter().all(|own| *own == answers[0]), "a write was applied again: {answers:?}");

    let follower = cluster.leader(1).await? % 3 + 1;
    let curl = Curl::new(&cluster, follower).await?;
    curl.steps(&[
        ("-d w", "keys/k?client=shop-1&sequence=9&acknowledged_below=9", 200, ""),
        (WRITES[0].0, &numbered("keys/k", 1), 409, "SESSION_EXPIRED"),
        ("-d v", "keys/other?client=shop-2&sequence=1", 201, ""),
        ("-d v", "keys/k?sequence=10", 400, "needs both"),
        ("-d v", "keys/k?client=shop-1", 400, "needs both"),
        ("-d v", "keys/k?client=shop-1&sequence=0", 400, "sequence"),
        ("-d v", "keys/k?client=shop-1&sequence=10&acknowledged_below=11", 400, "at most the sequence"),
        ("-d v -H 'Idempotency-Key: k'", &numbered("keys/k", 10), 400, "leave out one"),
    ])
    .await?;
    promise!(curl.expect("", "keys/k", 200).await?.text() == "w", "a refused write has happened");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn errors_and_the_status_say_what_has_happened() -> Result<()> {
    let options = ClusterOptions::new(3, 1).with_long_elections();
    let mut cluster = Cluster::start("http-status", "it stops nodes", options).await?;
    let leader = cluster.leader(1).await?;
    let follower = cluster.follower(1).await?;
    let curl = Curl::new(&cluster, leader).await?;
    let other = Curl::new(&cluster, follower).await?;
    let shows = async |path: &str, part: &str| {
        wait_until(part, WAIT_TIMEOUT, async || curl.steps(&[("", path, 200, part)]).await).await
    };
    other.expect("-d v", "keys/k?ttl=1h", 201).await?;
    shows("/v1/status", r#""problems":[]"#).await?;
    shows("/v1/status", r#""temporary":1"#).await?;
    shows("/v1/history", "write_p99_ms").await?;
    // A forwarded write is counted only by the node that received it from the client.
    ensure!(
        !other.expect("", &format!("/v1/history?node={leader}"), 200).await?.text().contains("write_p99_ms")
    );

    let mut watch = other.start("", "keys/k?watch")?;
    watch.line().await?;
    cluster.node_mut(follower).terminate(WAIT_TIMEOUT).await?;
    ensure!(watch.event().await?["code"] == "STOPPING");
    shows("/v1/status", &format!("n{follower} does not respond, which affects g1")).await?;

    let third = cluster.running().find(|node| *node != leader).context("a third node")?;
    curl.expect("-d v", "keys/awake", 201).await?;
    cluster.node_mut(third).pause()?;
    curl.steps(&[("-d v", "keys/a?timeout=300ms", 504, r#""outcome":"unknown""#)]).await?;
    cluster.node_mut(third).kill()?;
    shows("/v1/status", "g1 cannot serve, because too few").await?;
    wait_until("a definite failure", WAIT_TIMEOUT, async || {
        curl.steps(&[("-d v", "keys/b?timeout=300ms", 503, "did_not_happen")]).await
    })
    .await?;
    // Requests whose callers may have given up do not wait for the quorum.
    for (path, is_answered) in [("locks/l?", false), ("keys/d?dir&", true)] {
        let mut socket = TcpStream::connect(cluster.node(leader).client_address()).await?;
        let mut answer = String::new();
        socket.write_all(format!("POST /v1/groups/1/{path}timeout=1h HTTP/1.0\r\n\r\n").as_bytes()).await?;
        socket.shutdown().await?;
        tokio::time::timeout(WAIT_TIMEOUT, socket.read_to_string(&mut answer)).await??;
        ensure!(answer.contains("keep it open") == is_answered, "{path}: {answer}");
    }
    cluster.finish()
}
