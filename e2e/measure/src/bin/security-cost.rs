//! Measures the overhead of TLS and access rules over plaintext, in interleaved rounds.

use anyhow::{Context, Result};
use clap::Parser;
use dtkv_client::v1::WhoAmIRequest;
use dtkv_client::v1::admin_client::AdminClient;
use dtkv_credentials::connect::Connector;
use dtkv_credentials::{Credentials, Files};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::Value;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tonic::transport::{Channel, Endpoint};

const WHY: &str = "it is measured";

/// Measure what TLS and rules cost, and print medians.
#[derive(Debug, Parser)]
#[command(name = "security-cost", version)]
struct Arguments {
    /// Measurements of each load on each cluster
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Clients that connect again after the restart of a node
    #[arg(long, default_value_t = 10_000)]
    clients: u32,
}

#[tokio::main]
async fn main() -> Result<()> {
    let arguments = Arguments::parse();
    println!(
        "| load | nodes | plaintext | TLS | and one rule | and 20 prefixes |\n|---|---|---|---|---|---|"
    );
    compare(1, &["put", "get"], arguments.rounds).await?;
    compare(3, &["put", "put --api await -p 1"], arguments.rounds).await?;
    reconnect(arguments.clients).await
}

async fn compare(nodes: u64, loads: &[&str], rounds: u32) -> Result<()> {
    let plain = Cluster::start("plaintext", WHY, ClusterOptions::new(nodes, 1).in_plaintext()).await?;
    let secure = Cluster::start("tls", WHY, ClusterOptions::new(nodes, 1).with_rules()).await?;
    let token = secure.keys().token("bench")?;
    let credentials = secure.keys().path("bench");
    let rule = |prefix: &str| {
        format!("[[allow]]\nwho = ['token:bench']\nverbs = ['read', 'write']\nprefix = '{prefix}'\n")
    };
    // The matching rule comes last.
    let twenty = (10..29).map(|number| rule(&format!("app{number}"))).collect::<String>() + &rule("bench");
    let variants = [("off", String::new()), ("enforce", rule("")), ("enforce", twenty)];
    for load in loads {
        let mut results: [Vec<f64>; 4] = Default::default();
        for _ in 0..rounds {
            results[0].push(measure(&plain, load, &[]).await?);
            for ((mode, rules), results) in variants.iter().zip(&mut results[1..]) {
                secure.set_rules(&format!("mode = '{mode}'\n[tokens]\n{token}\n{rules}")).await?;
                results
                    .push(measure(&secure, load, &["--credentials", &credentials.to_string_lossy()]).await?);
            }
        }
        let unit = if is_single(load) { "p99 in µs" } else { "per second" };
        println!("| `dtkv bench {load}`, {unit} | {nodes} | {} |", results.map(spread).join(" | "));
    }
    plain.finish().and(secure.finish())
}

fn is_single(load: &str) -> bool {
    load.ends_with("-p 1")
}

async fn measure(cluster: &Cluster, load: &str, options: &[&str]) -> Result<f64> {
    let line = format!("-g 1 -o json bench {load} -w 500ms -d 1500ms");
    let arguments: Vec<&str> = options.iter().copied().chain(line.split(' ')).collect();
    let report: Value = serde_json::from_str(&cluster.dtkv(&arguments).await?.success()?)?;
    let field = if is_single(load) { "/runs/0/latency/p99_us" } else { "/ops_per_second/median" };
    report.pointer(field).and_then(Value::as_f64).with_context(|| format!("no {field} in {report}"))
}

/// Formats the median, and half of the range as a percentage of it.
fn spread(mut values: Vec<f64>) -> String {
    values.sort_by(f64::total_cmp);
    let median = values[values.len() / 2];
    format!("{median:.0} ± {:.0} %", (values[values.len() - 1] - values[0]) / median * 50.0)
}

/// Restarts a follower to which many clients are connected, each with a certificate.
async fn reconnect(clients: u32) -> Result<()> {
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })?;
    let options = ClusterOptions::new(3, 1).with_rules().with("limits.connections_max", clients + 100);
    let mut cluster = Cluster::start("reconnect", WHY, options).await?;
    let node = cluster.follower(1).await?;
    let leader = cluster.leader(1).await?;
    let tls = Arc::new(Credentials::new(Files::read(&cluster.keys().path("operator"))?)?);
    let connector = Connector::new("localhost", move || tls.client_config());
    let endpoint = Endpoint::from_shared(format!("http://{}", cluster.node(node).client_address()))?;
    let endpoint = endpoint.connect_timeout(Duration::from_secs(2));
    let channels: Vec<Channel> =
        (0..clients).map(|_| endpoint.connect_with_connector_lazy(connector.clone())).collect();
    let all_answered = || {
        tokio::time::timeout(
            Duration::from_secs(120),
            JoinSet::from_iter(channels.iter().cloned().map(answered)).join_all(),
        )
    };
    all_answered().await?;
    let term = cluster.status(leader, 1).await?.term;
    cluster.node_mut(node).kill()?;
    let began = Instant::now();
    cluster.restart(node).await?;
    all_answered().await?;
    let seconds = began.elapsed().as_secs_f64();
    let rate = u64::from(clients) * 1_000 / cluster.node(node).cpu_ms()?.max(1);
    let elections = cluster.status(leader, 1).await?.term - term;
    println!(
        "\n{clients} clients were back after {seconds:.1} s, with {elections} elections: {rate} a second for each core"
    );
    cluster.finish()
}

/// Retries with pauses like those of the Rust client.
async fn answered(channel: Channel) {
    let mut pause = Duration::from_millis(20);
    while AdminClient::new(channel.clone()).who_am_i(WhoAmIRequest {}).await.is_err() {
        tokio::time::sleep(pause.mul_f64(rand::random_range(0.5..1.0))).await;
        pause = (pause * 2).min(Duration::from_secs(1));
    }
}
