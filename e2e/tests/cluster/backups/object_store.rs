//! Backups in a real S3 server.

use super::command::{Shell, fill};
use anyhow::{Result, ensure};
use dtkv_checker::ports::free_ports;
use dtkv_e2e::checker::promise;
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use dtkv_e2e::s3::S3;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

const PAGE: &str = include_str!("../../../../node/docs/recovery.md");
const UNAVAILABLE: &[u8] = b"HTTP/1.1 503 Slow Down\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";

/// The numbers of the requests that fail in a row. They are all attempts of the first call.
const OUTAGE: Range<usize> = 0..12;

/// This many downloads of parts break off in the middle, which is more than the object store's library resumes by
/// itself.
const BROKEN_DOWNLOADS: usize = 7;

/// Counters of the requests that the relay has seen.
#[derive(Default)]
struct Counts {
    requests: AtomicUsize,
    downloads: AtomicUsize,
}

/// Relays one request. Of every six, one fails before the server has it, and one afterwards. During [`OUTAGE`], all
/// fail.
async fn relay(client: TcpStream, server: SocketAddr, counts: Arc<Counts>) -> Result<()> {
    let number = counts.requests.fetch_add(1, Ordering::Relaxed);
    let mut client = BufReader::new(client);
    let mut head = String::new();
    while client.read_line(&mut head).await? > "\r\n".len() {}
    let length =
        head.lines().find_map(|line| line.strip_prefix("content-length: ")).map_or(Ok(0), str::parse)?;
    let mut body = vec![0; length];
    let mut answer = Vec::new();
    client.read_exact(&mut body).await?;
    if number % 6 != 2 {
        let mut server = TcpStream::connect(server).await?;
        server
            .write_all(&[head.trim_end().as_bytes(), b"\r\nconnection: close\r\n\r\n", &body].concat())
            .await?;
        server.read_to_end(&mut answer).await?;
    }
    if number % 3 == 2 || OUTAGE.contains(&number) {
        return Ok(client.write_all(UNAVAILABLE).await?);
    }
    let is_download = head.starts_with("GET ") && head.contains("/g1/");
    if is_download && counts.downloads.fetch_add(1, Ordering::Relaxed) < BROKEN_DOWNLOADS {
        answer.truncate(answer.len() / 2);
    }
    Ok(client.write_all(&answer).await?)
}

/// Returns the endpoint of a server that fails every third request, and its counters.
async fn unreliable(server: SocketAddr) -> Result<(String, Arc<Counts>)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let counts = Arc::<Counts>::default();
    let answer = (format!("http://{}", listener.local_addr()?), counts.clone());
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(relay(client, server, counts.clone()));
        }
    });
    Ok(answer)
}

async fn start(name: &str) -> Result<(Cluster, S3, Shell)> {
    let cluster =
        Cluster::start(name, "it backs up all groups", ClusterOptions::new(1, 2).in_plaintext()).await?;
    let s3 = S3::start(Ipv4Addr::LOCALHOST).await?;
    let mut shell = Shell::new(&cluster)?;
    s3.credentials().into_iter().for_each(|(name, value)| shell.set(name, value));
    shell.set("AWS_ENDPOINT_URL", s3.endpoint());
    shell.set("ROOT", s3.url());
    Ok((cluster, s3, shell))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bucket_that_fails_sometimes_is_used_and_one_that_always_fails_is_named() -> Result<()> {
    let (cluster, s3, mut shell) = start("s3").await?;
    fill(&cluster.client().group(1), 9).await?;
    let said = shell
        .fails("AWS_SECRET_ACCESS_KEY=wrong-secret dtkv backup create $ROOT", 3, "SignatureDoesNotMatch")
        .await?;
    promise!(!said.contains("wrong-secret"), "{said}");
    shell.fails("dtkv backup create s3://gone/dtkv --result-file result", 3, "NoSuchBucket").await?;
    ensure!(shell.run("cat result").await?.starts_with(r#"{"error":"the backup has failed"#));
    shell.fails("dtkv backup restore $ROOT/latest", 1, "no complete backup").await?;

    let (endpoint, counts) = unreliable(s3.address).await?;
    shell.set("AWS_ENDPOINT_URL", endpoint);
    shell.run("head -c 32 /dev/urandom | base64 >key; dtkv backup create $ROOT").await?;
    let second = shell.json("dtkv backup create $ROOT --key-file key").await?;
    shell.fails("dtkv backup create $ROOT", 1, "is encrypted, and this backup would not be").await?;
    for (option, left) in [("--dry-run", 2), ("", 1)] {
        shell.run(&format!("dtkv backup prune $ROOT --keep-last 1 {option}")).await?;
        let listed = shell.json("dtkv backup ls $ROOT").await?;
        promise!(listed[left - 1]["url"] == second["url"] && listed[left].is_null(), "{listed}");
    }
    shell.run("dtkv backup restore $ROOT/latest --key-file key -g 1 --as 3").await?;
    promise!(
        cluster.same_digest(3, &[1]).await?.digest == cluster.same_digest(1, &[1]).await?.digest,
        "g3 differs"
    );
    shell.set("AWS_ENDPOINT_URL", s3.endpoint());
    shell.run("DTKV_BACKUP_KEY_FILE=key dtkv backup create $ROOT").await?;
    shell.run("DTKV_BACKUP_UNENCRYPTED=true dtkv backup create $ROOT; dtkv backup create $ROOT").await?;
    ensure!(counts.requests.load(Ordering::Relaxed) > 30);
    ensure!(counts.downloads.load(Ordering::Relaxed) > BROKEN_DOWNLOADS);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_credentials_nobody_is_asked_for_any() -> Result<()> {
    let cluster = Cluster::share("no-credentials", 1).await?;
    let mut shell = Shell::new(&cluster)?;
    let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?.to_string();
    let url = format!("http://{}", listener.local_addr()?);
    // Point every metadata server that the command might ask at this listener.
    ["GCE_METADATA_HOST", "GCE_METADATA_ROOT", "GCE_METADATA_IP"]
        .into_iter()
        .for_each(|name| shell.set(name, &address));
    ["AWS_METADATA_ENDPOINT", "AZURE_MSI_ENDPOINT", "ALL_PROXY"]
        .into_iter()
        .for_each(|name| shell.set(name, &url));
    for (name, value) in [
        ("AWS_ACCESS_KEY_ID", ""),
        ("AWS_ROLE_ARN", "a"),
        ("AZURE_STORAGE_ACCOUNT_NAME", "a"),
        ("AZURE_CLIENT_ID", "a"),
    ] {
        shell.set(name, value);
    }
    for scheme in ["s3", "gs", "az"] {
        shell
            .fails(&format!("dtkv backup create {scheme}://bucket --endpoint {url}"), 2, "no credentials")
            .await?;
    }
    listener.set_nonblocking(true)?;
    promise!(listener.accept().is_err(), "the command has asked for credentials");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_page_about_recovery_brings_everything_back() -> Result<()> {
    let (cluster, s3, shell) = start("recovery-page").await?;
    shell.run("dtkv keyspace create config; dtkv -K config put -p user.alice hi").await?;
    shell
        .run("dtkv -g 1 put -p user.alice hello; dtkv -g 2 put other world; dtkv backup create $ROOT")
        .await?;
    cluster.finish()?;
    let typed: String = PAGE.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next()).collect();
    let ports = [9331, 9332, 9333, 9341, 9342, 9343, 9351, 9352, 9353].into_iter().zip(free_ports(9)?);
    let typed =
        ports.fold(typed, |text, (shown, free)| text.replace(&format!(":{shown}"), &format!(":{free}")));
    let typed = typed.replace("s3://bucket/dtkv", &s3.url());
    let nodes_end_with_it = "dtkv-node() { exec setpriv --pdeathsig KILL dtkv-node \"$@\"; }";
    let reads = "dtkv get -g 1 user.alice; dtkv get -g 2 other; dtkv get -g 9 user.alice; dtkv get -K config old.alice";
    let read = shell.run(&format!("{nodes_end_with_it}\n{{ {typed} }} >&2\n{reads}")).await?;
    promise!(read == "hello\nworld\nhello\nhi\n", "{read}");
    Ok(())
}
