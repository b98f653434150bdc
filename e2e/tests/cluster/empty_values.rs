//! Empty values: every client can write them on request, and none mistakes them for a directory or a missing key.

use super::backups::command::Shell;
use super::http::curl::{Curl, JSON};
use super::plain_client;
use anyhow::Result;
use dtkv_client::admin::NewKeyspace;
use dtkv_client::v1::{Code, CompareAndSetRequest};
use dtkv_client::{Change, Group};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::WAIT_TIMEOUT;
use dtkv_e2e::cluster::Cluster;
use tokio::time::timeout;

async fn are_empty(group: &Group, keys: &[&str]) -> Result<()> {
    for key in keys {
        let node = group.get(key).await?;
        promise!(
            node.as_ref().is_some_and(|node| node.value == Some("".into())),
            "{key} in {group}: {node:?}"
        );
    }
    Ok(())
}

#[tokio::test]
async fn http_and_grpc_store_them_only_on_request() -> Result<()> {
    let cluster = Cluster::share("empty-values", 1).await?;
    let curl = Curl::new(&cluster, 1).await?;
    let batch = r#"-d '{"items": [{"key": "b", "value": ""}]}'"#;
    let txn = r#"-d '{"if": [{"key": "a", "value": ""}], "then": [{"op": "put", "key": "c", "value": ""}]}'"#;
    curl.steps(&[
        (txn, "txn?allow_empty", 412, ""),
        ("-X PUT", "keys/a", 400, "?allow_empty"),
        ("-X PUT", "keys/a?allow_empty", 201, ""),
        (batch, "batch/put", 400, "INVALID_VALUE"),
        (batch, "batch/put?allow_empty", 200, ""),
        (txn, "txn", 400, "INVALID_VALUE"),
        (txn, "txn?allow_empty", 200, ""),
        (JSON, "keys/a", 200, r#""key":"a","value":"","kind":"value""#),
        (JSON, "keys/?keys_only", 200, r#""key":"a","kind":"value""#),
        ("", "keys/", 200, "a\t\nb\t\nc\t\n"),
    ])
    .await?;
    for watch in ["watch&from=1", "watch=state"] {
        for (option, value) in [("", Some("")), ("&keys_only", None)] {
            let event = curl.start("", &format!("keys/a?{watch}{option}"))?.event().await?;
            promise!(event["value"].as_str() == value, "{watch}{option}: {event}");
        }
    }
    for (key, allow_empty, code) in
        [("a", false, Code::InvalidValue), ("missing", true, Code::CasMismatch), ("a", true, Code::Success)]
    {
        let group_id = cluster.group();
        let key = key.into();
        let expect = Some("".into());
        let new = Some("".into());
        let swap = CompareAndSetRequest { group_id, key, expect, new, allow_empty, ..Default::default() };
        let answer = plain_client::kv(&cluster, 1).compare_and_set(swap).await?.into_inner();
        promise!(answer.code() == code, "{answer:?}");
    }
    are_empty(&cluster.client().group(cluster.group()), &["a"]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watches_and_backups_keep_what_the_library_and_the_commands_store() -> Result<()> {
    let cluster = Cluster::share("empty-backup", 1).await?;
    let client = cluster.client();
    let original = client.group(cluster.group()).with_timeout(WAIT_TIMEOUT);
    let keyspace = format!("empty-{}", std::process::id());
    let mut shell = Shell::new(&cluster)?;
    shell.set("GROUP", cluster.group().to_string());
    shell.set("COPY", cluster.spare_group().to_string());
    shell.set("KEYSPACE", &keyspace);
    for command in [
        "dtkv put -g $GROUP a ''",
        "dtkv put -g $GROUP temporary '' --ttl 1h",
        "dtkv cas -g $GROUP b --absent --set ''",
        r#"echo "put c ''" | dtkv batch -g $GROUP"#,
        r#"echo "then put d ''" | dtkv txn -g $GROUP"#,
    ] {
        shell.fails(command, 1, "INVALID_VALUE").await?;
        shell.run(&format!("{command} --allow-empty")).await?;
    }

    client.admin().keyspace_create(&NewKeyspace::new(&keyspace).partition_depth(2).shards(2)).await?;
    original.mkdir("dir").await?;
    // Let the replicas converge, because a watch may begin on a follower and report older writes as it applies them.
    cluster.same_digest(cluster.group(), &cluster.node_ids()).await?;
    let wide = client.keyspace(&keyspace).with_timeout(WAIT_TIMEOUT);
    for group in [original.clone(), wide].map(Group::with_empty_values) {
        let mut full = group.watch_events("dir").start();
        let mut bare = group.watch_events("dir").keys_only().start();
        full.begun().await?;
        bare.begun().await?;
        group.put("dir.e", "").await?;
        for (watch, value) in [(&mut full, Some("".into())), (&mut bare, None)] {
            let change = timeout(WAIT_TIMEOUT, watch.next()).await??;
            promise!(matches!(&change, Change::Event(event) if event.value == value), "{change:?}");
        }
        // So large a batch becomes a unary call.
        group.batch_put([("dir.f", vec![]), ("dir.large", vec![1; 1 << 20])]).await?;
        are_empty(&group, &["dir.e", "dir.f"]).await?;
    }

    shell.run("dtkv backup create k -K $KEYSPACE; dtkv backup create b -g $GROUP").await?;
    shell.run("dtkv backup restore b/*/* -g $GROUP --as $COPY").await?;
    are_empty(&client.group(cluster.spare_group()), &["a", "b", "c", "d", "temporary"]).await?;
    shell.run("dtkv backup put-back b/*/* -g $GROUP --prefix dir --to back").await?;
    are_empty(&original, &["back.e", "back.f"]).await?;
    client.admin().keyspace_destroy(&keyspace).await?;
    cluster.finish()
}
