//! A sample service that writes to a DtKV cluster and reports which writes were acknowledged.

use crate::checker::promise;
use crate::sample::{self, Options, Record};
use anyhow::{Context, Result, ensure};
use clap::{Args, Parser, Subcommand};
use dtkv_client::Client;
use std::io::Read;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

/// Write numbered keys to every group of a cluster, and report acknowledged and slow writes as lines of JSON on
/// standard output.
///
/// It behaves like a typical application: it knows only the name of the cluster's Service, and retries when nodes fail.
#[derive(Debug, Parser)]
#[command(name = "dtkv-sample", version)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Write until SIGTERM
    Write {
        #[command(flatten)]
        run: Run,
        /// Number of groups to write to, starting with group 1
        #[arg(long, default_value_t = 1, env = "DTKV_SAMPLE_GROUPS")]
        groups: u32,
        /// Approximate size of each value
        #[arg(long, default_value_t = 0)]
        value_bytes: usize,
        /// Pause between two writes to a group, in ms
        #[arg(long, default_value_t = 20)]
        pause_ms: u64,
        /// Report a write immediately if it takes longer than this, in ms
        #[arg(long, default_value_t = 500)]
        stall_ms: u64,
        /// Timeout of one attempt, in ms; each write is retried until it is acknowledged
        #[arg(long, default_value_t = 5_000)]
        timeout_ms: u64,
    },
    /// Put and get a value in every group with the generated gRPC stubs, without the client library
    Grpc {
        #[command(flatten)]
        run: Run,
        /// Number of groups to use, starting with group 1
        #[arg(long, default_value_t = 1, env = "DTKV_SAMPLE_GROUPS")]
        groups: u32,
        /// Number of rounds; each one prints the results so far
        #[arg(long, default_value_t = 1)]
        rounds: u32,
        /// Pause between two rounds, in ms
        #[arg(long, default_value_t = 200)]
        pause_ms: u64,
    },
    /// Hold a lock in group 1, write under it, and print the fencing tokens that a watch delivers
    Hold {
        #[command(flatten)]
        run: Run,
    },
    /// Read the output of `write` from standard input, and check that every acknowledged write exists
    Verify {
        #[command(flatten)]
        run: Run,
    },
}

#[derive(Args, Debug)]
struct Run {
    /// Addresses of nodes, or the name of the cluster's Service
    #[arg(short, long, env = "DTKV_ENDPOINTS", value_delimiter = ',', default_value = "127.0.0.1:9332")]
    endpoints: Vec<String>,
    /// Name of the run, which becomes part of the keys: letters, digits and hyphens
    #[arg(long, default_value = "sample", env = "DTKV_SAMPLE_RUN")]
    name: String,
    /// Keyspace that `write` and `verify` use instead of groups
    #[arg(long, env = "DTKV_KEYSPACE")]
    keyspace: Option<String>,
}

impl Run {
    /// Connects lazily, because the store may not be running yet.
    fn client(&self) -> Result<Client> {
        let plain = |c: char| c.is_ascii_alphanumeric() || c == '-';
        ensure!(!self.name.is_empty() && self.name.chars().all(plain), "invalid run name {:?}", self.name);
        Client::builder().connect_lazily(self.endpoints.clone()).context("endpoints")
    }
}

/// Runs `dtkv-sample`.
#[tokio::main(flavor = "current_thread")]
pub async fn main() -> Result<()> {
    match Arguments::parse().command {
        Command::Write { run, groups, value_bytes, pause_ms, stall_ms, timeout_ms } => {
            let client = run.client()?;
            let options = Options {
                run: run.name,
                groups: if run.keyspace.is_some() { vec![0] } else { (1..=groups).collect() },
                keyspace: run.keyspace,
                value_bytes,
                pause: Duration::from_millis(pause_ms),
                stall: Duration::from_millis(stall_ms),
                timeout: Duration::from_millis(timeout_ms),
            };
            let mut terminate = signal(SignalKind::terminate())?;
            let mut interrupt = signal(SignalKind::interrupt())?;
            let stop = async move {
                tokio::select! {
                    _ = terminate.recv() => {}
                    _ = interrupt.recv() => {}
                }
            };
            sample::write(&client, options, stop).await
        }
        Command::Grpc { run, groups, rounds, pause_ms } => {
            let mut caller = sample::Caller::new(run.endpoints.first().context("an endpoint")?);
            for _ in 0..rounds {
                println!("{}", serde_json::to_string(caller.round(&run.name, 1..=groups).await?)?);
                tokio::time::sleep(Duration::from_millis(pause_ms)).await;
            }
            Ok(())
        }
        Command::Hold { run } => sample::hold(&run.client()?.group(1), &run.name).await,
        Command::Verify { run } => verify(&run).await,
    }
}

async fn verify(run: &Run) -> Result<()> {
    let mut log = String::new();
    std::io::stdin().read_to_string(&mut log).context("standard input")?;
    let record = Record::parse(&log)?;
    let verdict =
        sample::verify(&run.client()?, run.keyspace.as_deref(), &run.name, &record.acknowledged).await?;
    println!("{}", serde_json::to_string(&verdict)?);
    let missing: usize = verdict.missing.values().map(Vec::len).sum();
    promise!(missing == 0, "{missing} of {} acknowledged writes are missing", verdict.acknowledged);
    Ok(())
}
