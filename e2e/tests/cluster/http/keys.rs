//! Values, conditions, listings, temporary nodes, batches and transactions.

use super::curl::{Curl, JSON};
use crate::cluster::backups::command::random_value;
use anyhow::{Result, ensure};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::Cluster;

#[tokio::test]
async fn any_node_returns_a_value_byte_for_byte_in_every_protocol() -> Result<()> {
    let cluster = Cluster::share("http-values", 1).await?;
    let file = tempfile::NamedTempFile::new()?;
    for node in cluster.node_ids() {
        let plain = Curl::new(&cluster, node).await?;
        let tls = Curl::with_tls(&cluster, node).await?;
        for curl in [
            plain.with("--http1.0"),
            plain.with("--http2-prior-knowledge"),
            tls.with("--http1.1"),
            tls.with("--no-alpn"),
            plain,
            tls,
        ] {
            let value = random_value()?;
            let path = "keys/a/b+%FF%3F";
            std::fs::write(&file, &value)?;
            curl.expect(&format!("-T {:?}", file.path()), path, 201).await?;
            promise!(curl.expect("", path, 200).await?.body == value, "curl reads other bytes");
            let stored = cluster.client().group(cluster.group()).get(&b"a/b+\xff?"[..]).await?;
            promise!(stored.and_then(|node| node.value) == Some(value.into()), "gRPC reads other bytes");
            let head = curl.expect("-I", path, 200).await?;
            ensure!((head.header("content-length"), head.header("dtkv-kind")) == ("1048576", "value"));
            curl.expect("-X DELETE", path, 200).await?;
        }
    }
    Curl::new(&cluster, 1)
        .await?
        .steps(&[
            (r#"--data-binary $'gr\xc3\xbcn\r\n'"#, "keys/%FF", 201, ""),
            (JSON, "keys/%FF?consistency=lease", 200, r#""key_base64":"/w==","value":"grün\r\n""#),
            ("-H 'Accept: text/*, application/json;q=0.5'", "keys", 200, "\\xff\tgrün\\r\\n\n"),
            ("", "keys/none", 404, "NOT_FOUND"),
            ("", "/v1/limits", 200, "1048576"),
        ])
        .await
}

#[tokio::test]
async fn conditions_mean_what_they_mean_in_http() -> Result<()> {
    let cluster = Cluster::share("http-conditions", 1).await?;
    let curl = Curl::new(&cluster, 1).await?;
    let exists = curl.with("-H 'If-Match: *'");
    let is_new = curl.with("-H 'If-None-Match: *'");
    for (options, path) in [("-d one", "keys/k"), ("-X PUT", "keys/d?dir")] {
        for (curl, status) in [(&exists, 412), (&is_new, 201), (&is_new, 412), (&exists, 200)] {
            curl.expect(options, path, status).await?;
        }
    }
    for path in ["keys/k", "keys/d"] {
        let tag = curl.expect("", path, 200).await?.header("etag").to_owned();
        let same = curl.expect(&format!("-H 'If-None-Match: \"1\", W/{tag}'"), path, 304).await?;
        ensure!(same.body.is_empty() && same.header("etag") == tag);
        for failing in [
            format!("If-Match: W/{tag}"),
            format!("If-None-Match: {tag}"),
            "If-Match: 1".into(),
            "If-Match: 0".into(),
            "If-Match;".into(),
        ] {
            curl.expect(&format!("-X DELETE -H '{failing}'"), path, 412).await?;
        }
        curl.expect("-H 'If-Match: 1'", path, 412).await?;
    }
    let unchanged = format!("-d two -H 'If-Match: {}'", curl.expect("", "keys/k", 200).await?.header("etag"));
    let answers = futures::future::try_join_all((0..8).map(|_| curl.send(&unchanged, "keys/k"))).await?;
    let count = |status| answers.iter().filter(|answer| answer.status == status).count();
    promise!(count(200) <= 1, "several writers have won");
    ensure!(count(412) == 7);
    Ok(())
}

#[tokio::test]
async fn a_listing_has_each_key_once_while_the_directory_changes() -> Result<()> {
    let cluster = Cluster::share("http-listings", 1).await?;
    let curl = Curl::new(&cluster, cluster.follower(cluster.group()).await?).await?;
    let group = cluster.client().group(cluster.group());
    let keys = Vec::from_iter((0..40_000).map(|number| format!("d.k&{number:05}")));
    group.mkdir("d").await?;
    for chunk in keys.chunks(1_000) {
        group.batch_put(chunk.iter().map(|key| (key.clone(), "v".repeat(100)))).await?;
    }
    let mut listed = Vec::new();
    let mut next = Some("?limit=10000".to_owned());
    while let Some(query) = next {
        let page = curl.expect("", &format!("keys/d{query}"), 200).await?;
        ensure!(page.body.len() < 1 << 20);
        listed.extend(page.text().lines().filter_map(|line| Some(line.split_once('\t')?.0.to_owned())));
        next = page.header("link").split(['<', '>']).nth(1).map(str::to_owned);
        group.put(format!("d.a{}", listed.len()), "before the next page").await?;
    }
    promise!(listed == keys, "{} keys were listed", listed.len());
    for (query, lines) in [("search=K%2600&keys_only", 1_000), ("after=d.b&skip=38500", 1_500)] {
        let whole = curl.expect("", &format!("keys/d?{query}"), 200).await?;
        promise!(whole.text().lines().count() == lines && whole.header("link").is_empty(), "{query} is cut");
    }
    curl.steps(&[("", "keys/d", 413, "add ?limit"), ("", "keys/d?after=d.b&keys_only", 413, "add ?limit")])
        .await?;
    for (query, expected) in [
        ("search=K%26&count", "40000\n"),
        ("search=9999&keys_only&limit=3", "d.k&09999\nd.k&19999\nd.k&29999\n"),
        ("after=d.b&skip=39999&keys_only", "d.k&39999\n"),
        ("after=d.b&skip=40000", ""),
        ("search=d", ""),
    ] {
        let text = curl.expect("", &format!("keys/d?{query}"), 200).await?.text();
        ensure!(text == expected, "{query}: {text:.200}");
    }
    curl.steps(&[
        (JSON, "keys/?recursive&after=d.b&limit=2", 200, r#""next":".ZC5rJjAwMDAx""#),
        ("-X DELETE", "keys/d", 409, "add ?recursive"),
        ("-X DELETE", "keys/d?recursive", 200, ""),
    ])
    .await
}

#[tokio::test]
async fn a_temporary_node_belongs_to_its_owner_and_expires() -> Result<()> {
    let cluster = Cluster::share("http-temporary", 1).await?;
    let curl = Curl::new(&cluster, 2).await?;
    curl.steps(&[
        ("-d v", "keys/t?ttl=1h", 201, ""),
        ("-d v", "keys/t?ttl=5m", 200, ""),
        ("-d v", "keys/t", 409, "add ?ttl"),
        ("-X DELETE", "keys/t?owner=web-1", 409, "NOT_OWNER"),
        ("-X PUT", "keys/d?dir&ttl=1h&owner=web-1", 201, "e7119513f45a48299befd6180bae7a59"),
        ("-d v", "keys/u?ttl=1h&owner=e7119513f45a48299befd6180bae7a59", 201, ""),
        ("-X PATCH", "owners/web-1", 200, r#""count":2"#),
    ])
    .await?;
    let first = curl.expect("", "owners/web-1?limit=1", 200).await?.json;
    curl.steps(&[
        (
            "",
            &format!("owners/web-1?after={}", first["next"].as_str().unwrap_or_default()),
            200,
            r#"[{"key":"u""#,
        ),
        ("-X DELETE", "owners/web-1", 200, r#""count":2"#),
    ])
    .await?;
    ensure!(
        (200_000..=300_000)
            .contains(&curl.expect("", "keys/t", 200).await?.header("dtkv-ttl-ms").parse::<u64>()?)
    );
    curl.expect("-X PATCH", "keys/t?ttl=50ms", 200).await?;
    wait_until("the key to expire", WAIT_TIMEOUT, async || curl.expect("", "keys/t", 404).await.map(drop))
        .await
}

#[tokio::test]
async fn a_batch_continues_after_a_refusal_and_a_transaction_does_not() -> Result<()> {
    let cluster = Cluster::share("http-batches", 1).await?;
    let curl = Curl::new(&cluster, 3).await?;
    curl.steps(&[
(r#"-d '{"items": [{"key": "x.y", "value": "1"}, {"key": "ä", "value": "1"}]}'"#, "batch/put", 409, r#""partial","codes":["PARENT_DIR_NOT_EXISTS","SUCCESS"]"#),
(r#"-d '{"items": [{"key": "x.y"}]}'"#, "batch/remove", 404, "did_not_happen"),
(r#"-d '{"items": [{"key": "x.y", "value": "1"}]}'"#, "batch/put?parents", 200, ""),
(r#"-d '{"then": [{"op": "remove", "key": "ä"}, {"op": "remove", "key": "x"}]}'"#, "txn", 409, "then[1]:"),
(r#"-d '{"if": [{"key": "ä", "value": "2"}], "then": [{"op": "remove", "key": "ä"}]}'"#, "txn", 412, ""),
(r#"-d '{"if": [{"key": "x", "is": "<", "create_index": 1}], "else": [{"op": "get", "key": "ä"}]}'"#, "txn", 200, r#"false,"results":[{"code":"SUCCESS","node":{"key":"ä""#),
(r#"-d '{"then": [{"op": "mkdir", "key": "t", "ttl": "1s"}, {"op": "renew", "key": "t", "ttl": "1h"}]}'"#, "txn", 200, ""),
(r#"-d '{"items": [{"key": "t"}]}'"#, "batch/remove", 200, ""),
]).await?;
    let file = tempfile::NamedTempFile::new()?;
    let saved = "\u{feff}{\"items\":\r\n\r\n[{\"key\": \"ä\"}]}\r\n";
    for bytes in [saved.as_bytes().to_vec(), saved.encode_utf16().flat_map(u16::to_le_bytes).collect()] {
        std::fs::write(&file, bytes)?;
        curl.steps(&[(&format!("--data-binary @{:?}", file.path()), "batch/get", 200, r#""value":"1""#)])
            .await?;
    }
    Ok(())
}
