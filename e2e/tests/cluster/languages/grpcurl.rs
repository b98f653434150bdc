//! grpcurl, which knows the contract only from reflection. Its JSON has bytes in base64 and 64-bit numbers as strings.

use anyhow::{Context, Result, ensure};
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::cluster::{Cluster, host};
use dtkv_e2e::languages::{Process, WAIT_TIMEOUT, grpcurl};
use serde_json::{Deserializer, Value, json};

const KEY: &str = "a2V5";
const ONE: &str = "b25l";
const TWO: &str = "dHdv";

fn start(
    cluster: &Cluster,
    node: u64,
    options: &[&str],
    method: &str,
    mut request: Value,
) -> Result<Process> {
    request["group_id"] = cluster.group().into();
    let request = request.to_string();
    let address = cluster.node(node).client_address();
    grpcurl(&[options, &["-d", &request, &address, &format!("dtkv.v1.Kv/{method}")]].concat())
}

/// The complete messages in the output.
fn messages(output: &str) -> Vec<Value> {
    Deserializer::from_str(output).into_iter().map_while(Result::ok).collect()
}

/// Returns the last response.
async fn call(cluster: &Cluster, node: u64, method: &str, request: Value) -> Result<Value> {
    let output = start(cluster, node, &["-max-time", "60"], method, request)?.exit().await?.success()?;
    messages(&output).pop().context("no response")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_answers_writes_reads_and_pages() -> Result<()> {
    host::needs("grpcurl");
    let cluster = Cluster::share("grpcurl-calls", 1).await?;
    for node in cluster.node_ids() {
        let put = call(&cluster, node, "Put", json!({ "key": KEY, "value": ONE })).await?;
        let get = call(&cluster, node, "Get", json!({ "key": KEY })).await?;
        ensure!(get["node"]["value"] == ONE && get["node"]["updateIndex"] == put["index"], "{put} {get}");
    }
    cluster
        .client()
        .group(cluster.group())
        .with_timeout(WAIT_TIMEOUT)
        .put("key", vec![b'x'; 1_000_000])
        .await?;
    let page = call(&cluster, 1, "BatchGetPage", json!({ "keys": vec![KEY; 5] })).await?;
    let items = page["items"].as_array().context("no items")?.len();
    ensure!(items == 3 && page["remaining"] == 2, "{items} items, {} remaining", page["remaining"]);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn errors_show_their_details() -> Result<()> {
    host::needs("grpcurl");
    let cluster = Cluster::share("grpcurl-errors", 1).await?;
    let fail = async |node, options: &[&str], request| {
        anyhow::Ok(start(&cluster, node, options, "Put", request)?.exit().await?.stderr)
    };

    let error = fail(1, &[], json!({ "key": KEY, "value": ONE, "session": { "client_id": ONE } })).await?;
    for part in
        ["Code: InvalidArgument", "dtkv.v1.Failure", r#""outcome": "did_not_happen""#, "fieldViolations"]
    {
        ensure!(error.contains(part), "{part} is missing in:\n{error}");
    }

    // Repeated, because the leader may change at any time.
    wait_until("a follower that names its leader", WAIT_TIMEOUT, async || {
        let leader = cluster.node(cluster.leader(cluster.group()).await?).client_address();
        let follower = cluster.follower(cluster.group()).await?;
        let error = fail(follower, &["-H", "dtkv-forward: off"], json!({ "key": KEY, "value": ONE })).await?;
        let has = |field: &str, value: &str| error.contains(&format!("{field:?}: {value:?}"));
        let is_named =
            has("reason", "NOT_LEADER") && has("clientAddress", &leader) && has("leader_address", &leader);
        Ok(if is_named { Ok(()) } else { Err(error) })
    })
    .await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watches_deliver_plain_messages_and_resume_on_another_node() -> Result<()> {
    host::needs("grpcurl");
    let cluster = Cluster::share("grpcurl-watches", 1).await?;
    let group = cluster.client().group(cluster.group()).with_timeout(WAIT_TIMEOUT);
    let events = |cursor: &Value| json!({ "keys": [KEY], "cursor": cursor });
    let with_event =
        |it: &Process| anyhow::Ok(messages(&it.output()?).into_iter().find(|it| it["events"].is_array()));

    let index = group.put("key", "one").await?.index;
    let mut states = start(&cluster, 1, &[], "WatchState", json!({ "keys": [{ "key": KEY }] }))?;
    let mut cursor = json!({ "index": index });
    for (node, value) in [(2, ONE), (3, TWO)] {
        states.wait_for(value).await?;
        let mut watch = start(&cluster, node, &[], "WatchEvents", events(&cursor))?;
        watch.wait("an event", |it| Ok(with_event(it)?.is_some())).await?;
        let mut response = with_event(&watch)?.context("an event")?;
        ensure!(response["events"][0]["value"] == value, "{response}");
        cursor = response["cursor"].take();
        group.put("key", "two").await?;
    }

    let last = call(&cluster, 1, "WatchEvents", events(&json!({ "index": index + 1_000_000 }))).await?;
    ensure!(last["end"]["code"] == "INDEX_AHEAD", "{last}");
    cluster.finish()
}
