//! A whole cluster in one process, to try things out. The nodes are real: each has its own sockets on
//! loopback and its own directory, and the cluster is created by the same administrative calls as any other.

mod certificates;

use crate::cli::{block_on, shutdown_signal};
use crate::{Node, NodeError};
use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use dtkv_client::Client;
use dtkv_client::admin::{Admin, ClusterInit, InitProgress, NewKeyspace};
use dtkv_client::text::count;
use dtkv_client::v1::HistoryLimits;
use dtkv_client::v1::keyspace::State;
use dtkv_client::{keyspace, placement};
use dtkv_node_base::config::{Config, LogFilter, Sources};
use dtkv_node_base::telemetry;
use dtkv_node_engine::foreign_files;
use serde::{Deserialize, Serialize};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::task::JoinSet;

/// Like `println!`, but the cluster goes on if nobody reads any more, as in a test that has seen it become ready.
macro_rules! say {
    ($($text:tt)*) => {
        drop(writeln!(std::io::stdout(), $($text)*))
    };
}
use tokio_util::sync::CancellationToken;

/// Distance between the first ports of two nodes.
const PORTS_PER_NODE: u16 = 10;
const READY_TIMEOUT: Duration = Duration::from_secs(30);
/// Stored beside the nodes' directories.
const SHAPE_FILE: &str = "dev.json";
/// Where `e2e/up` writes the output of this program.
const LOG_FILE: &str = "dev.log";
const DEFAULT_KEYSPACE: &str = "config";
/// The history limits of the default keyspace, unless they were ever set.
const DEFAULT_HISTORY: HistoryLimits = HistoryLimits { age_ms: 30 * 86_400_000, size_bytes: 0 };

/// Options of `dtkv-node dev`.
#[derive(Args, Debug)]
pub struct DevArgs {
    /// Create this keyspace, as one tree, unless it exists; can be repeated. config gets a history of 30 days
    /// [default: config, none if --groups is 1 or more, or as in the directory]
    #[arg(long = "keyspace", value_name = "NAME")]
    keyspaces: Vec<String>,
    /// Number of nodes [default: 3, or as in the directory]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=99))]
    nodes: Option<u16>,
    /// Number of numbered groups; 0 if you use only keyspaces [default: 8, or as in the directory]
    #[arg(long, value_parser = clap::value_parser!(u32).range(0..=10_000))]
    groups: Option<u32>,
    /// Directory for the cluster's data
    #[arg(long, default_value = "dtkv-dev", value_name = "DIR")]
    data: PathBuf,
    /// First port; each node uses three, and the next node starts 10 higher
    #[arg(long, default_value_t = 9331, value_name = "PORT")]
    port: u16,
    /// Log filter; only errors by default, because nodes that do not reach each other yet are normal here
    #[arg(long, default_value = "error", value_name = "FILTER")]
    log: LogFilter,
    /// Require TLS, with certificates made in DIR/tls
    #[arg(long)]
    tls: bool,
    /// Any setting, for all nodes; can be repeated
    #[arg(long = "set", value_name = "SECTION.KEY=VALUE")]
    settings: Vec<String>,
}

impl DevArgs {
    /// The first keyspace of a new cluster. A command that asks only for numbered groups gets none: benchmarks use that.
    fn first_keyspace(&self) -> Option<String> {
        let asks_for_groups = self.groups.is_some_and(|groups| groups > 0);
        let default = (!asks_for_groups).then(|| DEFAULT_KEYSPACE.to_owned());
        self.keyspaces.first().cloned().or(default)
    }

    /// The keyspaces that must exist.
    fn wanted_keyspaces(&self, shape: &Shape) -> Vec<String> {
        if self.keyspaces.is_empty() {
            Vec::from_iter(shape.keyspace.clone())
        } else {
            self.keyspaces.clone()
        }
    }
}

/// How the cluster in a directory was created. It cannot change later.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Shape {
    nodes: u16,
    groups: u32,
    /// The keyspace of commands that name none, so that a restart points to the data that is there.
    keyspace: Option<String>,
}

/// Runs the cluster until SIGTERM or SIGINT.
///
/// # Errors
/// When the cluster cannot be started, or a node stops by itself.
pub fn run(args: DevArgs) -> Result<()> {
    telemetry::init_log(args.log.directives(), false)?;
    crate::allocator::tune(None);
    args.log.notice().iter().for_each(|notice| dtkv_host::stderr::line(format_args!("dtkv-node: {notice}")));
    args.keyspaces.iter().try_for_each(|name| keyspace::check_name(name)).map_err(anyhow::Error::msg)?;
    let shape = shape(&args)?;
    let keyspaces = args.wanted_keyspaces(&shape);
    let configs: Vec<Config> = (1..=shape.nodes).map(|id| config(&args, id)).collect::<Result<_>>()?;
    let credentials = args.tls.then(|| certificates::issue_all(&args.data, shape.nodes)).transpose()?;
    block_on(0, async {
        let mut shutdown = std::pin::pin!(shutdown_signal()?);
        say!("Starting {}; data in {}", describe(&keyspaces, &shape), args.data.display());
        if cfg!(debug_assertions) {
            say!("This build is not optimized; for speed, use e2e/up --optimized or cargo build --release");
        }
        let mut cluster = Cluster::start(&configs).await?;
        let formed = tokio::select! {
            formed = form(&configs, shape.groups, &keyspaces, credentials.as_deref()) => formed,
            ended = cluster.ended() => ended,
            () = &mut shutdown => return cluster.stop().await,
        };
        if let Err(error) = formed {
            cluster.stop().await?;
            return Err(error);
        }
        announce(&configs, keyspaces.first(), credentials.as_deref());
        let ended = tokio::select! { ended = cluster.ended() => ended, () = &mut shutdown => Ok(()) };
        say!("\nStopping");
        let stopped = cluster.stop().await;
        ended.and(stopped)
    })
}

/// Like "the keyspace config and 8 numbered groups on 3 nodes".
fn describe(keyspaces: &[String], shape: &Shape) -> String {
    let mut parts = Vec::new();
    match keyspaces {
        [] => {}
        [name] => parts.push(format!("the keyspace {name}")),
        names => parts.push(format!("the keyspaces {}", names.join(", "))),
    }
    if shape.groups > 0 {
        parts.push(count(shape.groups as usize, "numbered group"));
    }
    format!("{} on {}", parts.join(" and "), count(shape.nodes.into(), "node"))
}

/// Reads the shape of the cluster in the directory, or writes it for a new one.
fn shape(args: &DevArgs) -> Result<Shape> {
    let file = args.data.join(SHAPE_FILE);
    if !file.exists() {
        dtkv_host::private_directory::create(&args.data)
            .with_context(|| format!("cannot create {}", args.data.display()))?;
        let foreign = foreign_files(&args.data, |name| name == LOG_FILE)
            .with_context(|| format!("cannot read {}", args.data.display()))?;
        ensure!(
            foreign.is_empty(),
            "{} contains other files ({}): pass an empty directory in --data, or one that this command created",
            args.data.display(),
            foreign.join(", ")
        );
        let shape = Shape {
            nodes: args.nodes.unwrap_or(3),
            groups: args.groups.unwrap_or(8),
            keyspace: args.first_keyspace(),
        };
        std::fs::write(&file, serde_json::to_string(&shape)?)
            .with_context(|| format!("cannot write {}", file.display()))?;
        return Ok(shape);
    }
    let text = std::fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))?;
    let held: Shape =
        serde_json::from_str(&text).with_context(|| format!("{} is damaged", file.display()))?;
    ensure!(
        args.nodes.is_none_or(|nodes| nodes == held.nodes)
            && args.groups.is_none_or(|groups| groups == held.groups),
        "{} contains a cluster of {} nodes and {} groups: omit --nodes and --groups to continue with it, or pass \
         another --data for a new cluster",
        args.data.display(),
        held.nodes,
        held.groups
    );
    Ok(held)
}

fn config(args: &DevArgs, id: u16) -> Result<Config> {
    let first = u32::from(args.port) + u32::from(PORTS_PER_NODE) * u32::from(id - 1);
    ensure!(
        first + 2 <= u32::from(u16::MAX),
        "--port {} is too high: no ports are left for node {id}",
        args.port
    );
    let mut sources = Sources::default();
    // All nodes stop together, so no node could take over leadership.
    sources.flag("node.handover_timeout_ms=0");
    if args.tls {
        sources.flag("tls.mode=required");
        sources.flag(&format!("tls.dir={}", certificates::of_node(&args.data, id).display()));
    }
    args.settings.iter().for_each(|setting| sources.flag(setting));
    sources.flag(&format!("node.id={id}"));
    sources.flag(&format!("node.data_dir={}", args.data.join(format!("n{id}")).display()));
    for (port, name) in (first..).zip(["listen.peer", "listen.client", "listen.http"]) {
        sources.flag(&format!("{name}=127.0.0.1:{port}"));
    }
    Ok(sources.load()?)
}

/// The nodes of this process.
struct Cluster {
    stop: CancellationToken,
    nodes: JoinSet<Result<(), NodeError>>,
}

impl Cluster {
    async fn start(configs: &[Config]) -> Result<Cluster> {
        let mut cluster = Cluster { stop: CancellationToken::new(), nodes: JoinSet::new() };
        for config in configs {
            match Node::open(configs.len(), config.clone()).await {
                Ok(node) => {
                    drop(cluster.nodes.spawn(node.run(Box::pin(cluster.stop.clone().cancelled_owned()))))
                }
                Err(error) => {
                    cluster.stop().await?;
                    return Err(error.into());
                }
            }
        }
        Ok(cluster)
    }

    /// Completes when a node stops by itself.
    async fn ended(&mut self) -> Result<()> {
        match self.nodes.join_next().await {
            Some(ended) => Ok(ended??),
            None => bail!("no node is running"),
        }
    }

    async fn stop(&mut self) -> Result<()> {
        self.stop.cancel();
        let mut first_failure = Ok(());
        while let Some(ended) = self.nodes.join_next().await {
            let ended = ended.map_err(anyhow::Error::from).and_then(|ended| Ok(ended?));
            first_failure = first_failure.and(ended);
        }
        first_failure
    }
}

/// Creates the cluster, or waits until all groups of an existing one have a leader. Then moves the leaders to
/// their preferred nodes, and creates the keyspaces that are missing.
async fn form(
    configs: &[Config],
    groups: u32,
    keyspaces: &[String],
    credentials: Option<&Path>,
) -> Result<()> {
    let endpoints: Vec<String> = configs.iter().map(Config::client_address).collect();
    let builder = match credentials {
        Some(directory) => Client::builder().credentials(directory),
        None => Client::builder().without_credentials(),
    };
    let client = builder.connect(endpoints).await?;
    // Two replicas survive no more failures than one.
    let replicas = if configs.len() < 3 { 1 } else { 3 };
    let init = ClusterInit { ready_timeout: READY_TIMEOUT, ..ClusterInit::new(groups, replicas) };
    let report = client.admin().cluster_init(init, show).await?;
    say!("Cluster {}, {}", report.cluster_id, if report.created { "created" } else { "restarted" });
    spread_leaders(&client.admin(), &report.layout).await;
    let admin = client.admin().with_change_timeout(READY_TIMEOUT);
    for name in keyspaces {
        // Do not create an existing keyspace again, because its settings may have changed.
        let known = admin.keyspaces(false).await?.keyspaces;
        let entry = match known.into_iter().find(|it| it.name == *name && it.state() == State::Ready) {
            Some(found) => {
                admin.wait_ready(&Vec::from_iter(found.group_ids()), READY_TIMEOUT, |_, _| {}).await?;
                found
            }
            None => admin.keyspace_create(&NewKeyspace::new(name).replicas(replicas)).await?.0,
        };
        if name == DEFAULT_KEYSPACE && entry.history.is_none() {
            give_history(&admin, name).await?;
        }
        say!("Keyspace {name} is ready");
    }
    Ok(())
}

/// Sets the default history limits, unless there are any. Reads the catalog itself: a stale copy may lack limits that
/// somebody has set, and lower ones would erase changes.
async fn give_history(admin: &Admin, name: &str) -> Result<()> {
    admin.wait_ready(&[keyspace::CATALOG_GROUP], READY_TIMEOUT, |_, _| {}).await?;
    if admin.keyspaces(true).await?.keyspaces.iter().any(|it| it.name == name && it.history.is_none()) {
        admin.keyspace_set_history(name, DEFAULT_HISTORY).await?;
    }
    Ok(())
}

fn show(progress: InitProgress) {
    if let InitProgress::Ready { ready, total } = progress
        && ready == total
        && total > 0
    {
        say!("All {total} groups have a leader");
    }
}

/// After a restart, any replica may lead; this moves the leaders to the nodes that the layout prefers.
async fn spread_leaders(admin: &Admin, layout: &placement::Layout) {
    let admin = admin.clone().with_pin(std::time::Duration::ZERO);
    for group in &layout.groups {
        if let Err(error) = admin.transfer_leader(group.group_id, Some(group.preferred_leader)).await {
            tracing::warn!(group = group.group_id, %error, "cannot transfer the leader to its preferred node");
        }
    }
}

fn announce(configs: &[Config], keyspace: Option<&String>, credentials: Option<&Path>) {
    say!();
    for config in configs {
        let id = config.node.id.unwrap_or_default();
        say!(
            "  node {id}   clients {}   status page http://{}/",
            config.client_address(),
            config.listen.http
        );
    }
    let first = configs.first().map(Config::client_address).unwrap_or_default();
    say!("\nIn another terminal, run:\n");
    credentials.iter().for_each(|directory| say!("  export DTKV_CREDENTIALS={}", directory.display()));
    keyspace.iter().for_each(|name| say!("  export DTKV_KEYSPACE={name}"));
    if keyspace.is_none() {
        say!("  export DTKV_GROUP=1");
    }
    say!("  dtkv -e {first} put hello world");
    say!("  dtkv -e {first} get hello");
    say!("  dtkv -e {first} console\n");
    say!("Ctrl-C stops the cluster. The same command with --data {} continues with it.", shown_data(configs));
}

fn shown_data(configs: &[Config]) -> String {
    let parent = configs.first().and_then(|config| config.node.data_dir.parent());
    parent.unwrap_or(Path::new(".")).display().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{Command, FromArgMatches};

    fn parse(line: &str) -> DevArgs {
        let grammar = DevArgs::augment_args(Command::new("dev").no_binary_name(true));
        let matches = grammar.try_get_matches_from(line.split_whitespace()).expect("valid options");
        DevArgs::from_arg_matches(&matches).expect("valid options")
    }

    #[test]
    fn a_cluster_has_a_keyspace_unless_only_numbered_groups_are_asked_for() {
        for (line, expected) in [
            ("", "the keyspace config and 8 numbered groups on 3 nodes"),
            ("--groups 0", "the keyspace config on 3 nodes"),
            ("--groups 1 --nodes 1", "1 numbered group on 1 node"),
            ("--groups 2 --keyspace a", "the keyspace a and 2 numbered groups on 3 nodes"),
            ("--groups 0 --keyspace a --keyspace b", "the keyspaces a, b on 3 nodes"),
        ] {
            let directory = tempfile::tempdir().expect("a directory");
            let args = DevArgs { data: directory.path().to_owned(), ..parse(line) };
            let shape = shape(&args).expect("an empty directory");
            assert_eq!(describe(&args.wanted_keyspaces(&shape), &shape), expected);
        }
    }

    #[test]
    fn a_restart_without_options_gets_no_other_keyspace() {
        let directory = tempfile::tempdir().expect("a directory");
        let keyspaces = |name: &str, line: &str| {
            let args = DevArgs { data: directory.path().join(name), ..parse(line) };
            args.wanted_keyspaces(&shape(&args).expect("a shape"))
        };
        let cases: [(&str, &[&str]); 3] =
            [("--nodes 1", &["config"]), ("--groups 2", &[]), ("--keyspace a", &["a"])];
        for (line, expected) in cases {
            assert_eq!(keyspaces(line, line), expected);
            assert_eq!(keyspaces(line, ""), expected);
        }
        std::fs::write(directory.path().join(SHAPE_FILE), r#"{"nodes":3,"groups":8}"#).expect("written");
        assert!(keyspaces("", "").is_empty(), "the directory of an earlier release");
    }

    #[test]
    fn a_new_directory_is_private() {
        use std::os::unix::fs::PermissionsExt;
        let directory = tempfile::tempdir().expect("a directory");
        let args = DevArgs { data: directory.path().join("new"), ..parse("") };
        shape(&args).expect("a shape");
        assert_eq!(args.data.metadata().expect("created").permissions().mode() & 0o777, 0o700);
    }

    #[test]
    fn a_directory_with_other_files_is_refused_and_nothing_written() {
        let directory = tempfile::tempdir().expect("a directory");
        let args = DevArgs { data: directory.path().to_owned(), ..parse("") };
        let theirs = directory.path().join("passwd");
        std::fs::write(&theirs, "").expect("written");
        let error = shape(&args).expect_err("it has other files").to_string();
        assert!(error.contains("other files (passwd)"), "{error}");
        assert_eq!(std::fs::read_dir(directory.path()).expect("a directory").count(), 1);
        std::fs::rename(theirs, directory.path().join(LOG_FILE)).expect("renamed");
        let made = shape(&args).expect("what e2e/up has made");
        assert_eq!(shape(&args).expect("its own"), made);
    }
}
