//! TLS, rights, and protection against cross-origin requests.

use super::curl::Curl;
use crate::cluster::plain_client::put;
use crate::cluster::security::callers::{bearer, rules};
use anyhow::{Result, ensure};
use dtkv_client::v1::PutRequest;
use dtkv_credentials::names::Role;
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions, host, http_get};
use prost::Message;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn callers_have_the_identities_and_rights_that_they_have_in_grpc() -> Result<()> {
    host::needs("a separate cluster");
    let audit = tempfile::NamedTempFile::new()?;
    let options = ClusterOptions { tls: "required", ..ClusterOptions::new(3, 1).with_rules() };
    let cluster = Cluster::start(
        "http-rights",
        "it has rules",
        options.with("audit.file", format!("{:?}", audit.path())),
    )
    .await?;
    let keys = cluster.keys();
    let node = cluster.follower(1).await?;
    let (status, text) = http_get(&cluster.node(node).client_address(), "/v1/status").await?;
    ensure!(status == 400 && text.contains("use https://"), "{text}");

    let anyone = Curl::with_tls(&cluster, node).await?;
    let token = keys.token("app")?;
    let directory = keys.issue("job", Role::Client("job".to_owned()))?;
    let job = anyone.with(&format!("--http1.1 --cert {directory:?}/tls.crt --key {directory:?}/tls.key"));
    let app = anyone.with(&format!("-H 'Authorization: {}'", bearer(&cluster, "app")?));
    let certified =
        job.expect("", "/v1/whoami", 200).await?.json["identity"].as_str().unwrap_or_default().to_owned();
    let allow = [("token:app", "app", "read write"), (&certified, "app", "read write")];
    cluster.set_rules(&(rules("enforce", &allow, &[&token]) + "audit = 'each'")).await?;

    ensure!(anyone.expect("", "/v1/status", 401).await?.header("www-authenticate") == "Bearer");
    anyone
        .steps(&[
            ("", "/console/", 200, ""),
            ("", "/v1/health", 200, r#"{"serving":true}"#),
            ("--data-binary @<(head -c 900k /dev/zero)", "keys/app", 401, "needs credentials"),
            ("-H 'Authorization: Bearer wrong'", "keys/app", 401, "UNAUTHENTICATED"),
        ])
        .await?;
    let temporary = ("-d v -H 'Idempotency-Key: same'", "keys/app.t?parents&ttl=1h&owner=me");
    let owner = app.expect(temporary.0, temporary.1, 201).await?.header("dtkv-owner").to_owned();
    job.steps(&[
        ("", "/v1/whoami", 200, r#""rights":[{"prefix":"app","read":true,"write":true}]"#),
        ("", "keys/app?recursive", 200, "app.t"),
        ("-X PUT", "keys/app.d?dir", 201, ""),
        (temporary.0, temporary.1, 409, "NOT_OWNER"),
        ("-X DELETE", &format!("keys/app.t?owner={owner}"), 409, "NOT_OWNER"),
        ("", "keys/app?after=apple", 400, "below the directory"),
    ])
    .await?;
    for (options, path) in [
        ("", "keys/secret"),
        ("", "keys/?recursive&search=a"),
        ("", "keys/secret?watch"),
        ("", "keys/secret?watch=state"),
        ("", "locks/secret"),
        ("", &format!("owners/{owner}")),
        ("-X DELETE -H 'Idempotency-Key: k'", &format!("owners/{owner}")),
        ("-d v", "keys/secret"),
        ("-d v", "keys/app.k?guard=secret:1"),
        ("-X POST", "locks/secret"),
        (r#"-d '{"items": [{"key": "secret"}]}'"#, "batch/get"),
        (r#"-d '{"else": [{"op": "get", "key": "secret"}]}'"#, "txn"),
    ] {
        promise!(job.send(options, path).await?.status == 403, "{options} {path} was not forbidden");
    }
    wait_until("the audit line", WAIT_TIMEOUT, async || {
        let is_mkdir = |line: &str| [&certified, "Mkdir", "app.d"].iter().all(|part| line.contains(part));
        Ok(std::fs::read_to_string(&audit)?.lines().any(is_mkdir))
    })
    .await?;

    let mut watch = job.start("", "keys/app?watch")?;
    watch.line().await?;
    cluster.set_rules(&rules("enforce", &allow[..1], &[&token])).await?;
    ensure!(watch.event().await?["code"] == "FORBIDDEN");
    cluster.finish()
}

/// The body of a call: a flag for compression, the length, and the message.
fn grpc_message(request: &PutRequest) -> Vec<u8> {
    let message = request.encode_to_vec();
    let length = (message.len() as u32).to_be_bytes();
    [&[0][..], &length, &message].concat()
}

#[tokio::test]
async fn a_foreign_page_cannot_write_by_any_name_or_protocol() -> Result<()> {
    // The shared cluster's nodes have kv.example in access.browser_hosts.
    let cluster = Cluster::share("http-origins", 1).await?;
    // A page may send a gRPC message with the content type of a form.
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, grpc_message(&PutRequest { group_id: cluster.group(), ..put("k") }))?;
    let grpc = format!("--data-binary @{:?}", file.path());
    let grpc = grpc.as_str();
    let leader = cluster.leader(cluster.group()).await?;
    let tls = Curl::with_tls(&cluster, leader).await?;
    for curl in [&Curl::new(&cluster, leader).await?, &tls] {
        for page in [
            "-H 'Origin: http://foreign.example'",
            "-H 'Origin: null'",
            "-H 'Origin: http://foreign.example' -H 'Host: foreign.example'",
            "-H 'Origin: http://foreign.example' -H 'Host: kv.example'",
        ] {
            for (options, path) in
                [("-d v", "keys/k"), (grpc, "/dtkv.v1.Kv/Put"), ("-X OPTIONS", "/dtkv.v1.Kv/Put")]
            {
                let answer = curl.with(page).expect(options, path, 403).await?;
                ensure!(
                    answer.json["code"] == "FOREIGN_ORIGIN"
                        && answer.header("access-control-allow-origin").is_empty()
                );
            }
        }
        curl.steps(&[
            ("-A Mozilla/5.0 -H 'Host: foreign.example'", "keys/k", 403, "access.browser_hosts"),
            ("-H 'Host: orders.shop'", "keys/k", 404, ""),
            ("-H 'Sec-Fetch-Site: cross-site' -L", "/", 200, "<title>"),
            ("-d '<script>' -H 'Origin: https://kv.example' -H 'Host: kv.example'", "keys/k", 201, ""),
        ])
        .await?;
        let html = curl.expect("-H 'Accept: text/html'", "keys/k", 200).await?;
        ensure!(
            html.header("content-type").starts_with("text/plain")
                && html.header("x-content-type-options") == "nosniff"
        );
        curl.expect("-X DELETE", "keys/k", 200).await?;
    }
    // Without a page, the same message is a call.
    tls.steps(&[(grpc, "/dtkv.v1.Kv/Put", 200, ""), ("", "keys/k", 200, "v")]).await?;
    cluster.finish()
}
