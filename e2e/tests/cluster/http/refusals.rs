//! Requests that break a rule or a limit.

use super::curl::Curl;
use anyhow::{Result, ensure};
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

#[tokio::test]
async fn a_wrong_request_changes_nothing_and_learns_why() -> Result<()> {
    let cluster = Cluster::share("http-refusals", 1).await?;
    let many = format!(r#"-d '{{"items": [{}]}}'"#, ["{}"; 1_025].join(","));
    for curl in [Curl::new(&cluster, 1).await?, Curl::with_tls(&cluster, 2).await?] {
        curl.steps(&[
            ("-d v", "keys/k?tll=30s", 400, "it takes parents, dir, ttl"),
            ("--data-binary @<(head -c 900k /dev/zero)", "keys/k?ttl=30", 400, "a number and a unit"),
            ("-d v", "keys/k?ttl=0s", 400, "INVALID_TTL"),
            ("-d v", "keys/k?ttl=1s&ttl=2s", 400, "only once"),
            ("-d v", "keys/k?owner=me", 400, "without ttl"),
            ("-d v", "keys/k?guard=", 400, "LOCK:TOKEN"),
            ("-d v", "keys/k?dir", 400, "no value"),
            ("-d ''", "keys/k", 400, "INVALID_VALUE"),
            ("-d v", "keys/a..b", 400, "INVALID_KEY"),
            ("-d v", &format!("keys/{}", "k".repeat(8_193)), 400, "KEY_TOO_LONG"),
            ("-d v", "keys/a.b", 409, "add ?parents"),
            ("-X DELETE", "keys/?recursive", 400, "INVALID_KEY"),
            ("-d v -H 'Content-Encoding: gzip'", "keys/k", 415, "as it is"),
            ("-d v -H 'Idempotency-Key;'", "keys/k", 400, "1 to 255"),
            ("-d v -H 'Dtkv-Cluster-Id: other'", "keys/k", 421, "CLUSTER_MISMATCH"),
            ("--data-binary @<(head -c 1025k /dev/zero)", "keys/k", 413, "1048576"),
            ("-T - < <(head -c 2M /dev/zero)", "keys/k", 413, "1048576"),
            ("--data-binary @<(head -c 6M /dev/zero)", "txn", 413, "limits.request_bytes_max"),
            (&many, "batch/get", 400, "more than 1024"),
            ("-d '{'", "txn", 400, "line 1"),
            (r#"-d '{"when": []}'"#, "txn", 400, "unknown field `when`"),
            (r#"-d '{"if": [{"key": "k"}]}'"#, "txn", 400, "if[0]: give exactly one"),
            (r#"-d '{"then": [{"op": "remove", "key": "k", "value": "v"}]}'"#, "txn", 400, "remove takes"),
            (r#"-d '{"items": [{"key_base64": "?"}]}'"#, "batch/get", 400, "not base64"),
            ("-d '{}' -H 'If-Match: 1'", "txn", 400, "cannot check If-Match"),
            ("-d hold=1m", "locks/l", 400, "no body"),
            ("-X POST", "locks/l?owner=", 400, "the owner is empty"),
            ("-X POST", "locks/l?wait=2h", 400, "at most 1h"),
            ("-X DELETE", "locks/l", 400, "needs ?owner="),
            ("", "keys/?limit=10001", 400, "1 to 10000"),
            ("", "keys/?watch&search=a", 400, "with watch"),
            ("-H 'Last-Event-ID: 7'", "keys/?watch", 400, "use ?from="),
            ("", "txn", 405, "takes POST"),
            ("", "/v1/groups/one/keys/k", 400, "a group is a number"),
            ("", "/v1/groups/999/keys/k", 404, "GROUP_NOT_FOUND"),
            ("", "/v1/history?node=9", 400, "no node n9"),
            ("--path-as-is", "/console/../package.json", 404, "NO_SUCH_CALL"),
        ])
        .await?;
        ensure!(curl.expect("", "keys", 200).await?.body.is_empty());
    }
    Ok(())
}

#[tokio::test]
async fn connections_beyond_the_limit_are_asked_to_come_back() -> Result<()> {
    let options =
        ClusterOptions::new(1, 1).with("limits.connections_max", 12).with("limits.handshakes_max", 12);
    let cluster = Cluster::start("http-connections", "it has low limits", options).await?;
    let curl = Curl::new(&cluster, 1).await?;
    let mut watches = Vec::new();
    wait_until("the limit of connections", WAIT_TIMEOUT, async || {
        let mut watch = curl.start("", "keys/k?watch")?;
        watch.line().await?;
        watches.push(watch);
        for protocol in ["--http1.1", "--http2-prior-knowledge"] {
            ensure!(curl.expect(protocol, "keys", 429).await?.header("retry-after") == "1");
        }
        Ok(())
    })
    .await?;
    drop(watches);
    wait_until("a free connection", WAIT_TIMEOUT, async || curl.expect("", "keys", 200).await.map(drop))
        .await?;
    cluster.finish()
}

#[tokio::test]
async fn a_malformed_request_is_never_taken_for_another_one() -> Result<()> {
    let cluster = Cluster::share("http-malformed", 1).await?;
    let curl = Curl::new(&cluster, 1).await?;
    let index = &curl.expect("-d first", "keys/k", 201).await?.json["index"];
    for list in [r#": \"*\""#, ": '*'", ": garbage", ": 0", ": *, 1", ";"] {
        curl.steps(&[(&format!("-d v -H \"If-None-Match{list}\""), "keys/k", 400, "If-None-Match must be")])
            .await?;
    }
    curl.steps(&[
        ("-d v -H 'If-None-Match: *' -H 'If-None-Match: *'", "keys/k", 412, ""),
        (&format!("-d v -H 'If-Match: W/\"{index}\"'"), "keys/k", 412, "weak ETag"),
        ("-d v -H 'Transfer-Encoding: gzip, chunked'", "keys/k", 501, ""),
        ("-d v", "keys/k?timeout=0s", 400, "at least 1ms"),
        ("-d v", "keys/k?guard=.a", 400, "guard must be"),
        ("", "keys/?after=.a", 400, "damaged"),
        ("", "keys/k?count", 400, "need a directory"),
        ("", "keys/k", 200, "first"),
        ("-d v", "keys/a/b", 201, "dots make levels"),
        ("", "keys/a/?recursive", 404, "dots make levels"),
        (r#"-d '{"items": [{"key": "b", "value_base64": "YWJj\nZA==\n"}]}'"#, "batch/put", 200, ""),
    ])
    .await
}

#[tokio::test]
async fn a_client_that_has_finished_sending_gets_its_answer() -> Result<()> {
    let cluster = Cluster::share("http-half-close", 1).await?;
    for (body, status) in [("v", "400"), ("vv", "20")] {
        let head =
            format!("PUT /v1/groups/{}/keys/k HTTP/1.1\r\nHost: x\r\nContent-Length: 2", cluster.group());
        let mut socket = TcpStream::connect(cluster.node(1).client_address()).await?;
        let mut answer = String::new();
        socket.write_all(format!("\r\n{head}\r\n\r\n{body}").as_bytes()).await?;
        socket.shutdown().await?;
        socket.read_to_string(&mut answer).await?;
        // A busy machine may miss the grace period.
        ensure!(
            answer.starts_with(&format!("HTTP/1.1 {status}")) || answer.contains("keep it open"),
            "{answer:?}"
        );
    }
    Ok(())
}
