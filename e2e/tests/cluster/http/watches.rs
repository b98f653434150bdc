//! Server-sent events.

use super::curl::Curl;
use anyhow::{Result, ensure};
use dtkv_e2e::checker::promise;
use dtkv_e2e::cluster::Cluster;

#[tokio::test]
async fn a_watch_resumes_on_any_node_after_any_event_even_within_one_log_entry() -> Result<()> {
    let cluster = Cluster::share("http-events", 1).await?;
    let curl = Curl::new(&cluster, 1).await?;
    let mut watch = curl.start("", "keys/d?watch")?;
    watch.line().await?;
    let items =
        ["d.a", "other", "d.b", "d.c"].map(|key| serde_json::json!({"key": key, "value": "x\n\ndata: y"}));
    curl.steps(&[
        (&format!("-d '{}'", serde_json::json!({"items": items})), "batch/put?parents", 200, ""),
        ("-X DELETE", "keys/d.a", 200, ""),
        ("-d v", "keys/d.t?ttl=1ms", 201, ""),
        ("-H 'Last-Event-ID: 2-0-1'", "keys/d?watch", 410, "COMPACTED"),
    ])
    .await?;
    let expected = [
        ("mkdir", "d"),
        ("put", "d.a"),
        ("put", "d.b"),
        ("put", "d.c"),
        ("remove", "d.a"),
        ("put", "d.t"),
        ("expire", "d.t"),
    ];
    for ((kind, key), node) in expected.into_iter().zip(cluster.node_ids().into_iter().cycle()) {
        watch = Curl::with_tls(&cluster, node).await?.start(&watch.resumed(), "keys/d?watch&from=1")?;
        let event = watch.event().await?;
        ensure!(event["code"].is_null(), "{event}");
        promise!(event["event"] == kind && event["key"] == key, "{event} instead of {kind} {key}");
    }
    Ok(())
}

#[tokio::test]
async fn a_state_watch_begins_with_the_state_unless_it_resumes() -> Result<()> {
    let cluster = Cluster::share("http-states", 1).await?;
    let curl = Curl::new(&cluster, 1).await?;
    let mut watch = curl.start("", "keys/k?watch=state")?;
    ensure!(watch.event().await?["exists"] == false);
    curl.expect("-d one", "keys/k", 201).await?;
    ensure!(watch.event().await?["value"] == "one");
    let mut watch = curl.start(&watch.resumed(), "keys/k?watch=state")?;
    ensure!(watch.line().await? == ":");
    curl.expect("-d two", "keys/k", 200).await?;
    ensure!(watch.event().await?["value"] == "two");
    Ok(())
}
