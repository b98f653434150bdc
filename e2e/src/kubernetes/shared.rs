//! The Kubernetes cluster that tests use.

use super::layout::{Running, Settings, State, node_name};
use super::local::{Options, up};
use super::prepare::Prepared;
use super::{component::Component, ready, tools};
use crate::cluster::{Output, host, run_program_with};
use anyhow::{Context, Result, bail, ensure};
use kube::Client;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tokio::sync::OnceCell;

/// Environment variable with the kubeconfig of an existing cluster for the tests.
pub const EXISTING: &str = "DTKV_KUBECONFIG";

/// Environment variable with the state directory of a cluster that is [prepared](Kubernetes::prepare) for all tests.
pub const PREPARED: &str = "DTKV_TEST_KUBERNETES";

const NODES: u32 = 3;
/// Time limit for `kubectl` and `helm`. Longer than the timeout that tests pass to `helm`.
const PROGRAM_WITHIN: Duration = Duration::from_secs(300);

/// A cluster on this machine, or an existing one elsewhere.
#[derive(Debug)]
pub struct Kubernetes {
    kubeconfig: PathBuf,
    logs: PathBuf,
    local: Option<Local>,
    namespaces: AtomicU32,
    pub(super) prepared: Prepared,
}

/// Details of a cluster on this machine.
#[derive(Debug)]
struct Local {
    state: State,
    settings: Settings,
    running: Running,
    guard: Option<Child>,
}

/// Builder for a new cluster.
#[derive(Clone, Debug)]
pub struct Start {
    options: Options,
}

impl Start {
    /// Sets the number of nodes. The default is 3.
    #[must_use]
    pub fn nodes(mut self, nodes: u32) -> Start {
        self.options.nodes = nodes;
        self
    }

    /// Sets the zones, which are assigned to the nodes round-robin. The default is z1, z2 and z3.
    #[must_use]
    pub fn zones<'a>(mut self, zones: impl IntoIterator<Item = &'a str>) -> Start {
        self.options.zones = zones.into_iter().map(str::to_owned).collect();
        self
    }

    /// Starts the cluster. It stops when the returned value is dropped or this process exits.
    ///
    /// # Errors
    /// When a requirement is missing on this machine, or the cluster does not start.
    pub async fn launch(self) -> Result<Kubernetes> {
        let options = self.options.clone();
        let guard = tokio::task::spawn_blocking(move || up(&options, false)).await??;
        let state = State::new(&self.options.state)?;
        Kubernetes::of_state(state, Some(guard))
    }
}

static SHARED: OnceCell<Kubernetes> = OnceCell::const_new();

impl Kubernetes {
    /// Prepares the start of a separate cluster, with its files in the build directory under this name.
    ///
    /// # Errors
    /// When the build directory is unknown.
    pub fn start(name: &str) -> Result<Start> {
        let directory = host::scratch_directory()?;
        let state = directory.join(name);
        let logs = directory.join(format!("{name}-logs"));
        let zones = ["z1", "z2", "z3"].map(str::to_owned).to_vec();
        Ok(Start { options: Options { nodes: NODES, zones, state, logs } })
    }

    /// The cluster that all tests share: the one that `DTKV_KUBECONFIG` or `DTKV_TEST_KUBERNETES` names, or else a
    /// new one with three nodes in three zones, which stops when this process exits.
    ///
    /// # Errors
    /// When it does not start.
    pub async fn shared() -> Result<&'static Kubernetes> {
        let start = async || match (std::env::var_os(EXISTING), std::env::var_os(PREPARED)) {
            (Some(kubeconfig), _) => Kubernetes::existing(Path::new(&kubeconfig)),
            (None, Some(state)) => {
                let mut cluster = Kubernetes::attach(Path::new(&state))?;
                cluster.prepared = Prepared::everything();
                Ok(cluster)
            }
            (None, None) => Kubernetes::start("kubernetes")?.launch().await,
        };
        SHARED.get_or_try_init(start).await
    }

    /// Uses an existing cluster.
    ///
    /// # Errors
    /// When the kubeconfig or `kubectl` is missing.
    pub fn existing(kubeconfig: &Path) -> Result<Kubernetes> {
        ensure!(kubeconfig.is_file(), "{EXISTING} names {}, which is not a file", kubeconfig.display());
        ensure!(
            tools::find("kubectl").is_some(),
            "kubectl is missing: add it to PATH, or run e2e/kubernetes/install.sh"
        );
        let kubeconfig = kubeconfig.to_path_buf();
        let logs = host::scratch_directory()?.join("kubernetes-logs");
        Ok(Kubernetes {
            kubeconfig,
            logs,
            local: None,
            namespaces: AtomicU32::new(0),
            prepared: Prepared::default(),
        })
    }

    /// Whether the cluster runs on this machine. Then the node names are known, and tests can disconnect nodes, power
    /// them off and load local images.
    pub fn is_ours(&self) -> bool {
        self.local.is_some()
    }

    /// Whether to skip a test because the shared cluster does not run on this machine. Prints the reason `why`, which
    /// starts with a verb and describes what the test does.
    ///
    /// # Errors
    /// When the shared cluster does not start.
    pub async fn skips(why: &str) -> Result<bool> {
        let is_skipped = !Kubernetes::shared().await?.is_ours();
        if is_skipped {
            let thread = std::thread::current();
            let test = thread.name().unwrap_or("a test");
            // The test harness captures the output of `eprintln!` and hides it for successful tests.
            writeln!(std::io::stderr(), "skipped: {test}: {why}, which requires a cluster on this machine")?;
        }
        Ok(is_skipped)
    }

    /// Uses a cluster that another process started on this machine.
    ///
    /// # Errors
    /// When no cluster is running in this state directory.
    pub fn attach(directory: &Path) -> Result<Kubernetes> {
        Kubernetes::of_state(State::new(directory)?, None)
    }

    fn of_state(state: State, guard: Option<Child>) -> Result<Kubernetes> {
        let settings = state.settings()?;
        let running = state.running()?;
        let kubeconfig = state.kubeconfig();
        let logs = settings.logs.clone();
        let local = Some(Local { state, settings, running, guard });
        Ok(Kubernetes {
            kubeconfig,
            logs,
            local,
            namespaces: AtomicU32::new(0),
            prepared: Prepared::default(),
        })
    }

    /// Stops the cluster and waits until the machine is restored.
    ///
    /// # Errors
    /// When the machine could not be restored, or this value did not start the cluster.
    pub fn finish(mut self) -> Result<()> {
        let local = self.local.as_mut().context("cannot stop an existing cluster")?;
        let mut guard = local.guard.take().context("another process started this cluster")?;
        drop(guard.stdin.take());
        let status = guard.wait().context("wait for the guard")?;
        ensure!(
            status.success(),
            "the guard failed ({status}): see {}",
            self.logs.join("guard.log").display()
        );
        Ok(())
    }

    /// A new client for the current async runtime. Clients do not work in other runtimes.
    ///
    /// # Errors
    /// When the kubeconfig is invalid.
    pub async fn client(&self) -> Result<Client> {
        Client::try_from(ready::client_config(&self.kubeconfig).await?).context("client")
    }

    /// A client that does not retry, for requests that the API server may reject.
    ///
    /// # Errors
    /// When the kubeconfig is invalid.
    pub async fn client_without_retries(&self) -> Result<Client> {
        let mut config = ready::client_config(&self.kubeconfig).await?;
        config.default_retry = false;
        Client::try_from(config).context("client")
    }

    /// The kubeconfig for programs outside the cluster's network.
    pub fn kubeconfig(&self) -> &Path {
        &self.kubeconfig
    }

    /// The kubeconfig for programs that run [`inside`](Kubernetes::inside) the cluster's network.
    ///
    /// # Errors
    /// When the cluster is not on this machine.
    pub fn inside_kubeconfig(&self) -> Result<PathBuf> {
        Ok(self.state()?.path("inside.kubeconfig"))
    }

    /// Directory of the logs of components and failed tests. It is kept when the cluster stops.
    pub fn logs(&self) -> &Path {
        &self.logs
    }

    /// The state directory.
    ///
    /// # Errors
    /// When the cluster is not on this machine.
    pub fn state(&self) -> Result<&State> {
        Ok(&self.local()?.state)
    }

    /// The settings of the cluster.
    ///
    /// # Errors
    /// When the cluster is not on this machine.
    pub fn settings(&self) -> Result<&Settings> {
        Ok(&self.local()?.settings)
    }

    /// The process id of the init, as seen outside its namespaces.
    ///
    /// # Errors
    /// When the cluster is not on this machine.
    pub fn init_pid(&self) -> Result<u32> {
        Ok(self.local()?.running.init_pid)
    }

    fn local(&self) -> Result<&Local> {
        self.local
            .as_ref()
            .with_context(|| format!("the cluster that {EXISTING} names does not run on this machine"))
    }

    /// The number of the node with this name.
    ///
    /// # Errors
    /// When there is no such node.
    pub fn node_number(&self, name: &str) -> Result<u32> {
        let nodes = self.settings()?.nodes;
        (1..=nodes)
            .find(|&node| node_name(node) == name)
            .with_context(|| format!("the cluster has no node {name}"))
    }

    pub(super) fn next_namespace(&self) -> u32 {
        self.namespaces.fetch_add(1, Ordering::Relaxed)
    }

    /// Path of a file in the cluster's mount namespace, as seen outside of it.
    pub(super) fn inside_path(&self, path: &str) -> Result<String> {
        Ok(format!("/proc/{}/root{path}", self.init_pid()?))
    }

    /// A command that runs a program of this machine in the network of a node, with the DNS server of the cluster. It
    /// can reach pods and Services by address and by name.
    ///
    /// # Errors
    /// When the cluster is not on this machine.
    pub fn inside(&self, node: u32, program: &str) -> Result<Command> {
        let resolv_conf = self.state()?.path("resolv.conf");
        let network = self.inside_path(&format!("/run/netns/n{node}"))?;
        let script = "mount --bind \"$0\" /etc/resolv.conf && exec \"$@\"";
        let mut command = Command::new("nsenter");
        command.arg(format!("--net={network}")).args(["unshare", "--mount", "sh", "-c", script]);
        command.arg(resolv_conf).arg(program).env("PATH", tools::search_path());
        Ok(command)
    }

    /// Runs `kubectl` or `helm` with `input` as standard input. Prefers the program that `install.sh` installed over
    /// the one in `PATH`.
    ///
    /// # Errors
    /// When it is not installed, or does not exit in time.
    pub async fn run(&self, program: &str, arguments: &[&str], input: &str) -> Result<Output> {
        let path = tools::find(program).with_context(|| format!("{program} is not in PATH"))?;
        run_program_with(&path, arguments, input, PROGRAM_WITHIN, &[("KUBECONFIG", self.kubeconfig())]).await
    }

    /// Imports OCI archives into all nodes.
    ///
    /// # Errors
    /// When the cluster is not on this machine, or an archive is invalid.
    pub async fn load_images(&self, archives: &[PathBuf]) -> Result<()> {
        let mut loads = tokio::task::JoinSet::new();
        for node in 1..=self.settings()?.nodes {
            let socket = self.containerd(node)?;
            let archives = archives.to_vec();
            loads.spawn_blocking(move || archives.iter().try_for_each(|archive| import(&socket, archive)));
        }
        while let Some(result) = loads.join_next().await {
            result??;
        }
        Ok(())
    }

    /// Path of a node's containerd socket, as seen outside the mount namespace.
    pub(super) fn containerd(&self, node: u32) -> Result<String> {
        self.inside_path(&format!("/run/dtkv/n{node}/containerd.sock"))
    }

    /// Process id of a component inside the PID namespace, from its last start.
    pub(super) fn component_pid(&self, component: Component) -> Result<String> {
        let path = self.state()?.path(&format!("pids/{component}"));
        std::fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))
    }
}

fn import(socket: &str, archive: &Path) -> Result<()> {
    let mut ctr = Command::new("ctr");
    ctr.args(["-a", socket, "-n", "k8s.io", "images", "import"]).arg(archive).stdin(Stdio::null());
    let output = ctr.output().context("start ctr")?;
    if !output.status.success() {
        bail!("load {}: {}", archive.display(), String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(())
}

impl Drop for Kubernetes {
    fn drop(&mut self) {
        if let Some(mut guard) = self.local.as_mut().and_then(|local| local.guard.take()) {
            drop(guard.stdin.take());
            let _ = guard.wait();
        }
    }
}
