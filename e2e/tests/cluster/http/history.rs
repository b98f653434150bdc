//! The history of a keyspace, and changes in one step. The plans have their tests in `client/contract`.

use super::curl::{Curl, JSON};
use anyhow::{Context, Result};
use dtkv_client::admin::NewKeyspace;
use dtkv_client::v1::HistoryLimits;
use dtkv_credentials::Files;
use dtkv_e2e::checker::promise;
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use serde_json::{Value, json};

const POST: &str = "-X POST";
const RULES: &str = r#"
mode = "enforce"
allow = [
    { who = ["token:admin"], groups = [1], prefix = "", verbs = ["read", "write"] },
    { who = ["token:admin"], keyspaces = ["config", "carts"], prefix = "", verbs = ["read", "write"] },
    { who = ["token:admin"], verbs = ["operate"] },
    { who = ["token:shop"], keyspaces = ["config"], prefix = "app", verbs = ["read"] },
    { who = ["token:shop"], keyspaces = ["config"], prefix = "shop", verbs = ["read", "write"] },
]
"#;

#[tokio::test]
async fn it_reads_the_past_and_writes_in_one_step() -> Result<()> {
    let options = ClusterOptions::new(1, 1).with_rules();
    let cluster = Cluster::start("http-history", "the test sets rules", options).await?;
    let tokens = [cluster.keys().token("admin")?, cluster.keys().token("shop")?].join("\n");
    cluster.set_rules(&format!("{RULES}[tokens]\n{tokens}")).await?;
    let carts = NewKeyspace::new("carts").partition_depth(2).shards(2);
    for keyspace in [NewKeyspace::new("config"), carts] {
        let history = HistoryLimits { age_ms: 86_400_000, size_bytes: 0 };
        cluster.client().admin().keyspace_create(&keyspace.replicas(1).history(history)).await?;
    }
    let admin = caller(&cluster, "admin").await?;
    let config = admin.within("config");
    let good = records_who_and_why(&config).await?;
    reads_the_past(&config, good).await?;
    keeps_to_rights(&caller(&cluster, "shop").await?.within("config"), good).await?;
    rolls_back_once(&config, good).await?;
    copies_moves_and_imports(&config).await?;
    forgets(&config, good).await?;
    knows_partitions(&admin.within("carts")).await?;
    admin
        .steps(&[
            ("", "/v1/keyspaces/config", 200, r#""history":{"age_ms":86400000,"size_bytes":67108864}"#),
            ("-d v", "keys/a", 201, ""),
            (POST, "move/a?to=b", 200, r#""removed":1"#),
            ("", "history/a", 410, "NO_HISTORY"),
        ])
        .await?;
    cluster.finish()
}

async fn caller(cluster: &Cluster, name: &str) -> Result<Curl> {
    let token = Files::read(&cluster.keys().path(name))?.token.context("no token")?;
    Ok(Curl::with_tls(cluster, 1).await?.with(&format!("-H 'Authorization: Bearer {token}'")))
}

/// The items of all pages.
async fn all(curl: &Curl, path: &str, list: &str) -> Result<Vec<Value>> {
    let mut items = Vec::new();
    let mut next = Some(String::new());
    while let Some(after) = next {
        let page = curl.expect(JSON, &format!("{path}&limit=1&after={after}"), 200).await?.json;
        items.extend(page[list].as_array().context("no list")?.iter().cloned());
        next = page["next"].as_str().map(str::to_owned);
    }
    Ok(items)
}

fn column(items: &[Value], pointer: &str) -> Value {
    items.iter().map(|item| item.pointer(pointer).cloned().unwrap_or_default()).collect()
}

/// The path that applies the changes of a dry run.
async fn previewed(curl: &Curl, options: &str, path: &str) -> Result<String> {
    let preview = curl.expect(options, &format!("{path}&dry_run"), 200).await?.json;
    Ok(format!("{path}&plan={}", preview["plan"].as_str().context("no plan")?))
}

/// Returns the index before the bad changes.
async fn records_who_and_why(curl: &Curl) -> Result<u64> {
    curl.steps(&[("-X PUT", "keys/app.empty?dir&parents", 201, ""), ("-d 1", "keys/app.old", 201, "")])
        .await?;
    let good =
        curl.expect("-d one", "keys/app.url", 201).await?.json["index"].as_u64().context("no index")?;
    curl.steps(&[
        ("-d two -H 'Dtkv-Reason: gr%C3%BCn 1+1'", "keys/app.url", 200, ""),
        ("-X DELETE", "keys/app.old?reason=C%2B%2B+is+gone", 200, ""),
        ("-d v", "keys/app.empty.new", 201, ""),
        ("-d v -H 'Dtkv-Reason: a'", "keys/app.url?reason=b", 400, "Dtkv-Reason"),
        ("-d v", &format!("keys/app.url?reason={}", "x".repeat(513)), 400, "the limit is 512"),
        (
            "",
            "history/app.url?keys_only&limit=1",
            200,
            r#""before":{"kind":"value"},"after":{"kind":"value"}"#,
        ),
        ("", "history/app?recursive&until=1h", 200, r#""changes":[]"#),
        ("", "history/app?recursive&until=0s&check_removal", 200, r#""removal_too_large":false"#),
        ("", "history/app?until=7", 400, "not an index"),
    ])
    .await?;
    let changes = all(curl, "history/app?recursive&until=0s", "changes").await?;
    promise!(changes.len() == 7, "{changes:?}");
    promise!(column(&changes[..3], "/reason") == json!([null, "C++ is gone", "grün 1+1"]), "{changes:?}");
    promise!(changes[2]["author"]["identity"] == "token:admin" && changes[2]["before"]["value"] == "one");
    let removals = all(curl, "history/?recursive&removals_only", "changes").await?;
    promise!(column(&removals, "/key") == json!(["app.old"]), "{removals:?}");
    let folded = all(curl, "history/app?recursive&fold_above=1", "changes").await?;
    let counts = json!({"key": "app", "created": 2, "changed": 0, "removed": 0});
    promise!(folded.len() == 6 && folded[5]["folded"] == counts, "{folded:?}");
    let unfolded =
        all(curl, &format!("history/app?recursive&index={}", folded[5]["index"]), "changes").await?;
    promise!(column(&unfolded, "/key") == json!(["app", "app.empty"]), "{unfolded:?}");
    Ok(good)
}

async fn reads_the_past(curl: &Curl, good: u64) -> Result<()> {
    let value = curl.expect("", &format!("keys/app.url?at={good}"), 200).await?;
    promise!(
        value.text() == "one"
            && value.header("dtkv-at") == good.to_string()
            && value.header("etag").is_empty()
    );
    let nodes = all(curl, &format!("keys/app?recursive&at={good}"), "nodes").await?;
    promise!(column(&nodes, "/key") == json!(["app.empty", "app.old", "app.url"]), "{nodes:?}");
    let edits = all(curl, &format!("diff/app?from={good}"), "changes").await?;
    promise!(column(&edits, "/action") == json!(["created", "removed", "changed"]), "{edits:?}");
    let file = curl.expect("", &format!("export/app?at={good}"), 200).await?.json;
    let exported: Value = serde_json::from_str(file["content"].as_str().context("no content")?)?;
    promise!(exported == json!({"empty": {}, "old": "1", "url": "one"}), "{exported}");

    // An age stays the same moment on later pages.
    let first = curl.expect(JSON, "keys/app?at=0s&limit=1", 200).await?.json;
    let next = format!("keys/app?at=0s&after={}", first["next"].as_str().context("no next page")?);
    promise!(curl.expect(JSON, &next, 200).await?.json["at"] == first["at"]);
    curl.steps(&[
        ("", &format!("keys/app?at={good}"), 200, "app.empty\napp.old\t1\napp.url\tone\n"),
        ("", &format!("keys/app.empty.new?at={good}"), 404, "NOT_FOUND"),
        ("", "keys/app?at=1h", 410, "begins at"),
        ("", "keys/app?at=2999-01-01T00:00:00+02:00", 400, "future"),
        ("", "keys/app?at=16:59", 400, "with its zone"),
        ("", "keys/app?at=0s&after=app.old", 400, "`next`"),
        ("", "keys/app?at=0s&watch", 400, "with at"),
    ])
    .await
}

async fn keeps_to_rights(shop: &Curl, good: u64) -> Result<()> {
    shop.steps(&[
        ("", "history/app.url", 200, "one"),
        ("", "history/?recursive", 403, ""),
        ("", "keys/?at=0s", 403, ""),
        ("", "diff/?from=0s", 403, ""),
        (POST, &format!("rollback/app?to={good}&dry_run"), 200, r#""changed":1"#),
        (POST, &format!("rollback/app?to={good}"), 403, "did_not_happen"),
        (POST, "move/app?to=shop.copy", 403, ""),
        (POST, "copy/app?to=shop.copy", 200, r#""created":4"#),
        (POST, "copy/shop?to=other&dry_run", 403, ""),
        (POST, "forget/shop", 403, ""),
    ])
    .await
}

async fn rolls_back_once(curl: &Curl, good: u64) -> Result<()> {
    let path = format!("rollback/app?to={good}");
    let once = "-X POST -H 'Idempotency-Key: back'";
    let outdated = previewed(curl, POST, &path).await?;
    curl.steps(&[
        ("-d three", "keys/app.url", 200, ""),
        (POST, &outdated, 412, "did_not_happen"),
        (once, &outdated, 412, "did_not_happen"),
        (once, &path, 400, "needs ?plan"),
    ])
    .await?;
    let path = previewed(curl, POST, &path).await?;
    let index = curl.expect(once, &path, 200).await?.json["index"].take();
    let mut watch = curl.start("", &format!("keys/app?watch&from={index}"))?;
    let events = [watch.event().await?, watch.event().await?, watch.event().await?];
    promise!(column(&events, "/more") == json!([true, true, null]), "{events:?}");
    promise!(events.iter().all(|event| event["index"] == index), "{events:?}");

    curl.expect("-d four", "keys/app.url", 200).await?;
    let retry = curl.expect(once, &path, 200).await?.json;
    promise!(retry["repeated"] == true && retry["index"] == index, "{retry}");
    curl.steps(&[("", "keys/app?recursive", 200, "app.empty\napp.old\t1\napp.url\tfour\n")]).await
}

async fn copies_moves_and_imports(curl: &Curl) -> Result<()> {
    let once = "-X POST -H 'Idempotency-Key: move'";
    curl.steps(&[("-d v", "keys/from.a?parents", 201, ""), ("-d v", "keys/to.b?parents", 201, "")]).await?;
    let moving = previewed(curl, POST, "move/from?to=to&existing=merge").await?;
    let file = r#"-d '{"a": 2, "c": 3}' -H 'Idempotency-Key: file'"#;
    let large = "--data-binary @<(seq -f k%g=v 10001)";
    let latin1 = r"--data-binary @<(printf 'A=caf\351')";
    curl.steps(&[
        (POST, "move/from?to=to", 409, "DIR_EXISTS"),
        (POST, "move/from?to=from.inside", 400, "overlap"),
        (once, &moving, 200, r#""removed":2"#),
        (once, &moving, 200, r#""repeated":true"#),
        (POST, &moving, 404, "does not exist"),
        ("-d v", "keys/to.alive?ttl=1h", 201, ""),
        (POST, "move/to?to=next&dry_run", 200, r#""left_alone":[{"key":"to"}]"#),
        (large, "import/to?atomic&file_format=env", 400, "at most 10000"),
        (latin1, "import/text?dry_run&file_format=env", 400, "line 1: not valid UTF-8"),
        (latin1, "import/text?dry_run&file_format=env&encoding=latin1", 200, r#""value":"café""#),
        (latin1, "import/text?dry_run&file_format=env&encoding=utf-32", 400, "expected an encoding"),
    ])
    .await?;
    curl.steps(&[
        ("--data-binary @<(seq -f k%g=v 101)", "import/many?atomic&file_format=env", 200, r#""created":101"#),
        (POST, "move/many?to=shop&existing=replace&dry_run", 200, r#""action":"removed","key":"shop.copy""#),
    ])
    .await?;
    let importing = previewed(curl, file, "import/to?atomic&prune&reason=release").await?;
    curl.steps(&[(file, &importing, 200, r#""removed":1"#), (file, &importing, 200, r#""repeated":true"#)])
        .await?;
    let changes = &all(curl, "history/to?recursive", "changes").await?[..3];
    let is_one_write =
        changes.iter().all(|it| it["index"] == changes[0]["index"] && it["reason"] == "release");
    promise!(is_one_write && column(changes, "/key") == json!(["to.a", "to.b", "to.c"]), "{changes:?}");
    Ok(())
}

async fn forgets(curl: &Curl, good: u64) -> Result<()> {
    curl.steps(&[
        (POST, "forget/app.url", 200, r#""erased":4"#),
        ("", "history/app.url?limit=1", 200, r#""before":{"kind":"value","gap":"forgotten"}"#),
        ("", &format!("keys/app.url?at={good}"), 410, "erased"),
        (POST, &format!("rollback/app?to={good}"), 410, "app.url"),
    ])
    .await
}

async fn knows_partitions(curl: &Curl) -> Result<()> {
    curl.steps(&[
        ("-X PUT", "keys/cart.alice?dir", 201, ""),
        ("-d book", "keys/cart.bob", 201, ""),
        ("", "keys/cart?at=0s", 200, "cart.alice\ncart.bob\tbook\n"),
        ("", "export/?at=0s", 200, r#""keys":2"#),
        ("", "history/?recursive", 200, r#""horizon":{"time_ms":"#),
        ("", "keys/cart?at=1", 400, "give a time"),
        (POST, "copy/cart.bob?to=cart.carol", 200, r#""created":1"#),
        (POST, "move/cart.bob?to=cart.dave&dry_run", 400, "CROSS_PARTITION"),
    ])
    .await
}
