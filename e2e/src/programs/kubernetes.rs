//! A Kubernetes cluster on this machine, to try out the operator and to run the tests.

use crate::kubernetes::{self, Kubernetes, Options, Settings, State, tools};
use anyhow::{Context, Result, ensure};
use clap::{Parser, Subcommand};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

const EXAMPLES: &str = "\
Example (run e2e/kubernetes/install.sh once before):
  dtkv-kubernetes up
  eval \"$(dtkv-kubernetes env)\"
  kubectl get nodes
  dtkv-image node operator && dtkv-kubernetes load images/*.tar
  dtkv-kubernetes run -- dtkv -e NAME.NAMESPACE.svc:9332 status
  dtkv-kubernetes down";

/// Run a Kubernetes cluster on this machine: control plane, nodes with kubelet and containerd, DNS, volumes.
///
/// The cluster is not reachable from other machines, and `down` removes it completely. Requires root.
#[derive(Debug, Parser)]
#[command(name = "dtkv-kubernetes", version, after_help = EXAMPLES)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start a cluster in the background, unless it is already running
    Up {
        /// Number of nodes [default: 3]
        #[arg(long)]
        nodes: Option<u32>,
        /// Zones, assigned to the nodes in turn [default: z1,z2,z3]
        #[arg(long, value_delimiter = ',')]
        zones: Option<Vec<String>>,
        #[command(flatten)]
        state: StateOption,
        /// Directory for the logs [default: the state directory with the suffix -logs]
        #[arg(long)]
        logs: Option<PathBuf>,
    },
    /// Stop a cluster and remove its files, even if some of its processes were killed
    Down {
        #[command(flatten)]
        state: StateOption,
        /// Also remove the logs, unless they are in a directory chosen with `up --logs`
        #[arg(long)]
        remove_logs: bool,
    },
    /// Print the variables that a shell needs to use the cluster: eval "$(dtkv-kubernetes env)"
    Env {
        #[command(flatten)]
        state: StateOption,
    },
    /// Import images into all nodes
    Load {
        #[command(flatten)]
        state: StateOption,
        /// OCI archives
        #[arg(required = true)]
        files: Vec<PathBuf>,
    },
    /// Run a program in the network of a node, where it can reach pods and services by name
    Run {
        #[command(flatten)]
        state: StateOption,
        /// Number of the node
        #[arg(long, default_value_t = 1)]
        node: u32,
        /// Program and arguments
        #[arg(required = true, last = true)]
        program: Vec<String>,
    },
    /// Disconnect a node from the network
    Cut {
        #[command(flatten)]
        state: StateOption,
        /// Number of the node
        node: u32,
    },
    /// Reconnect a node that `cut` disconnected
    Heal {
        #[command(flatten)]
        state: StateOption,
        /// Number of the node
        node: u32,
    },
    /// Start a cluster and clean up after it; used by `up` and by tests
    #[command(hide = true)]
    Guard {
        state: PathBuf,
        settings: String,
        #[arg(long)]
        detached: bool,
    },
    /// Run the first process in the namespaces of a cluster; used by `guard`
    #[command(hide = true)]
    Init { state: PathBuf },
    /// Start the components and restart them when they exit; used by `init`
    #[command(hide = true)]
    Supervise { state: PathBuf },
}

#[derive(Debug, clap::Args)]
struct StateOption {
    /// State directory; each one can hold one cluster [default: ~/.local/state/dtkv/kubernetes]
    #[arg(long)]
    state: Option<PathBuf>,
}

impl StateOption {
    fn directory(&self) -> Result<PathBuf> {
        self.state.clone().map_or_else(State::default_directory, Ok)
    }

    fn cluster(&self) -> Result<Kubernetes> {
        Kubernetes::attach(&self.directory()?)
    }
}

/// Runs `dtkv-kubernetes`.
pub fn main() -> ExitCode {
    match execute() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

fn execute() -> Result<()> {
    match Arguments::parse().command {
        Command::Up { nodes, zones, state, logs } => up(nodes, zones, &state.directory()?, logs),
        Command::Down { state, remove_logs } => down(&state.directory()?, remove_logs),
        Command::Env { state } => {
            print_environment(&state.cluster()?);
            Ok(())
        }
        Command::Load { state, files } => runtime()?.block_on(state.cluster()?.load_images(&files)),
        Command::Run { state, node, program } => {
            let (name, arguments) = program.split_first().context("no program")?;
            Err(state.cluster()?.inside(node, name)?.args(arguments).exec())
                .context("enter the network of the node")
        }
        Command::Cut { state, node } => state.cluster()?.cut_off(node),
        Command::Heal { state, node } => state.cluster()?.reconnect(node),
        Command::Guard { state, settings, detached } => guard(&state, &settings, detached),
        Command::Init { state } => kubernetes::run_init(&state),
        Command::Supervise { state } => kubernetes::run_supervisor(&state),
    }
}

fn runtime() -> Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build().context("runtime")
}

fn guard(state: &Path, settings: &str, detached: bool) -> Result<()> {
    let settings: Settings = serde_json::from_str(settings).context("settings")?;
    let runtime = runtime()?;
    let result = runtime.block_on(kubernetes::run_guard(state, settings, detached));
    // A pending read of standard input cannot be cancelled and would block the shutdown.
    runtime.shutdown_background();
    result
}

fn up(nodes: Option<u32>, zones: Option<Vec<String>>, state: &Path, logs: Option<PathBuf>) -> Result<()> {
    match runtime()?.block_on(kubernetes::wait_running(state))? {
        Some(running) => {
            let is_same = |settings: &Settings| {
                nodes.is_none_or(|nodes| nodes == settings.nodes)
                    && zones.as_ref().is_none_or(|zones| *zones == settings.zones)
            };
            let what = format!("{} nodes in the zones {}", running.nodes, running.zones.join(", "));
            ensure!(
                is_same(&running),
                "a cluster with {what} is already running: run `dtkv-kubernetes down` first"
            );
            println!(
                "Kubernetes is already running with {what}; logs: {}; to use it:",
                running.logs.display()
            );
        }
        None => start(nodes, zones, state, logs)?,
    }
    print_environment(&Kubernetes::attach(state)?);
    Ok(())
}

fn start(nodes: Option<u32>, zones: Option<Vec<String>>, state: &Path, logs: Option<PathBuf>) -> Result<()> {
    let nodes = nodes.unwrap_or(3);
    let zones = zones.unwrap_or_else(|| ["z1", "z2", "z3"].map(str::to_owned).to_vec());
    let logs = logs.map_or_else(|| default_logs(state), Ok)?;
    println!("starting Kubernetes {} with {nodes} nodes; logs: {}", tools::version(), logs.display());
    let began = std::time::Instant::now();
    let options = Options { nodes, zones, state: state.to_owned(), logs };
    // A detached guard keeps running after this process exits.
    drop(kubernetes::up(&options, true)?);
    println!("all nodes are ready after {:.0} s; to use it:", began.elapsed().as_secs_f64());
    Ok(())
}

fn default_logs(state: &Path) -> Result<PathBuf> {
    Ok(PathBuf::from(format!("{}-logs", State::new(state)?.directory().display())))
}

fn down(directory: &Path, remove_logs: bool) -> Result<()> {
    let own_logs = default_logs(directory)?;
    let logs = State::new(directory)?.settings().map_or_else(|_| own_logs.clone(), |settings| settings.logs);
    let was_there = kubernetes::down(directory)?;
    println!("{}", if was_there { "removed the cluster" } else { "no cluster found" });
    if !logs.exists() {
        return Ok(());
    }
    // A directory that the user chose may contain other files.
    if remove_logs && logs == own_logs {
        return std::fs::remove_dir_all(&logs).with_context(|| format!("remove {}", logs.display()));
    }
    println!("its logs are kept in {}", logs.display());
    Ok(())
}

fn print_environment(cluster: &Kubernetes) {
    println!("export KUBECONFIG={:?}", cluster.kubeconfig());
    println!("export PATH={:?}:\"$PATH\"", tools::directory());
}
