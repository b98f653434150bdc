//! Two operators run at once, and a cluster is deleted and created again.

mod long;

use anyhow::{Context, Result, ensure};
use dtkv_client::v1::failure::Reason;
use dtkv_crds::{DtKvCluster, Retention, names};
use dtkv_e2e::checker::wait::poll_slowly;
use dtkv_e2e::kubernetes::managed::{GRACE_LIMIT, LONG, Managed};
use dtkv_e2e::kubernetes::{Kubernetes, Namespace, tools};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::DeleteParams;
use rustix::process::{Pid, Signal, kill_process};
use std::fs::File;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

/// Time limit for an operator to reach the crash or to complete.
const LIFE: Duration = Duration::from_secs(120);

/// An operator that runs as a process outside Kubernetes.
pub struct Process {
    process: Child,
    log: PathBuf,
}

impl Process {
    /// Starts an operator that crashes when it reaches the boundary `die_at`.
    pub fn start(managed: &Managed, lease: &str, name: &str, die_at: &str) -> Result<Process> {
        let cluster = managed.namespace.cluster();
        let program = dtkv_e2e::cluster::host::program("dtkv-operator")?;
        let mut command = Command::from(cluster.inside(1, &program.display().to_string())?);
        let path = cluster.logs().join(format!("{}-{name}.log", managed.namespace.name()));
        let log = File::create(&path).with_context(|| format!("make {}", path.display()))?;
        let namespace = managed.namespace.name();
        command
            .args(["run", "--namespace", namespace, "--lease-namespace", namespace])
            .args(["--lease-name", lease, "--http", "127.0.0.1:0", GRACE_LIMIT])
            .env("KUBECONFIG", cluster.inside_kubeconfig()?)
            .env("POD_NAME", name.to_lowercase())
            .env("DTKV_OPERATOR_DIE_AT", die_at)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .kill_on_drop(true);
        Ok(Process { process: command.spawn().context("start dtkv-operator")?, log: path })
    }

    /// Waits until the operator has reached its boundary, and crashed.
    pub async fn crash(mut self) -> Result<()> {
        let log = self.log.display().to_string();
        let status = tokio::time::timeout(LIFE, self.process.wait()).await.context(log.clone())??;
        ensure!(self.output()?.contains("aborting here"), "the operator exited with {status}: {log}");
        Ok(())
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        let id = self.process.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?));
        Ok(kill_process(id.context("the operator has exited")?, signal)?)
    }

    fn output(&self) -> Result<String> {
        std::fs::read_to_string(&self.log).with_context(|| self.log.display().to_string())
    }
}

async fn epoch(managed: &Managed) -> Result<u64> {
    managed.object().await?.status.and_then(|status| status.operator_epoch).context("an epoch")
}

/// The response of a node to a change with this operator epoch.
async fn drain_with(managed: &Managed, node: u64, epoch: u64) -> Result<Result<u32, dtkv_client::Error>> {
    let pod = format!("pod/{}", managed.pod(node));
    let port = format!(":{}", names::PORT_CLIENT);
    let mut forward = Command::new(tools::find("kubectl").context("kubectl is not in PATH")?)
        .args(["--namespace", managed.namespace.name(), "port-forward", &pod, &port])
        .env("KUBECONFIG", managed.namespace.cluster().kubeconfig())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut said = BufReader::new(forward.stdout.take().context("standard output")?).lines();
    let line = said.next_line().await?.context("nothing is forwarded")?;
    let address =
        line.split_whitespace().find(|word| word.starts_with("127.0.0.1:")).context(line.clone())?;
    let admin = dtkv_client::Client::builder().connect_lazily([address])?.admin().with_epoch(epoch);
    Ok(admin.node(address).set_draining(false).await)
}

#[tokio::test]
async fn an_operator_that_was_paused_past_its_lease_changes_nothing_and_exits() -> Result<()> {
    if Kubernetes::skips("it runs operators outside the cluster").await? {
        return Ok(());
    }
    let managed = Managed::without_operator(Namespace::create("still").await?, "store").await?;
    managed.create(managed.spec(3, 6)).await?;
    let mut first = Process::start(&managed, "two", "first", "")?;
    managed.wait_converged().await?;
    managed.start_writer().await?;
    let old = epoch(&managed).await?;

    // Pause the operator while it moves replicas.
    managed.edit(|spec| spec.nodes = 4).await?;
    let moves = |object: &DtKvCluster| object.status.as_ref().is_some_and(|status| !status.moves.is_empty());
    managed.wait(LONG, moves).await?;
    first.signal(Signal::STOP)?;
    let _second = Process::start(&managed, "two", "second", "")?;
    let take_over = async || managed.wait_converged().await;
    managed.under_writer("an operator is paused, another one takes over", take_over).await?;
    let new = epoch(&managed).await?;
    ensure!(new > old, "the second operator has epoch {new}, the first had {old}");

    // Both operators now have work to do.
    managed.edit(|spec| spec.nodes = 5).await?;
    first.signal(Signal::CONT)?;
    let ended = tokio::time::timeout(LIFE, first.process.wait())
        .await
        .context("the first operator keeps running")??;
    ensure!(
        !ended.success() && ended.signal().is_none(),
        "the first operator exited with {ended}: {}",
        first.output()?
    );
    managed.wait_converged().await?;
    ensure!(managed.ids().await? == [1, 2, 3, 4, 5], "{:?}", managed.ids().await?);
    ensure!(epoch(&managed).await? == new, "the first operator started another epoch");
    let refused = drain_with(&managed, 1, old)
        .await?
        .err()
        .context("a node accepted a change from the first operator")?;
    ensure!(refused.reason() == Reason::Precondition, "{refused}");
    drain_with(&managed, 1, new).await?.context("a node rejected a change from the active operator")?;
    managed.verify().await?;
    managed.namespace.finish().await
}

#[tokio::test]
async fn of_two_operators_the_one_with_the_lease_works_and_the_other_takes_over() -> Result<()> {
    let managed =
        Managed::install(Namespace::create("two").await?, "store", &["--set", "replicaCount=2"]).await?;
    managed.create(managed.spec(3, 4)).await?;
    managed.wait_converged().await?;
    let holder = managed
        .namespace
        .kubectl(&["get", "lease", "dtkv-operator", "-o", "jsonpath={.spec.holderIdentity}"])
        .await?;
    let pod = managed.operators().await?.into_iter().filter_map(|pod| pod.metadata.name);
    let pod =
        pod.into_iter().find(|name| holder.contains(name.as_str())).context("the lease names no operator")?;
    managed.start_writer().await?;
    let lose = async || {
        let now = DeleteParams { grace_period_seconds: Some(0), ..DeleteParams::default() };
        managed.namespace.api::<Pod>().delete(&pod, &now).await?;
        managed.edit(|spec| spec.nodes = 4).await?;
        managed.wait_converged().await
    };
    managed.under_writer("the operator killed, another one scales out", lose).await?;
    managed.verify().await?;
    managed.namespace.finish().await
}

#[tokio::test]
async fn a_cluster_that_is_deleted_and_made_again_finds_its_volumes() -> Result<()> {
    let managed = Managed::install(Namespace::create("again").await?, "store", &[]).await?;
    managed.create(managed.spec(3, 4)).await?;
    managed.wait_converged().await?;
    managed.start_writer().await?;
    let id = |object: &DtKvCluster| object.status.as_ref().and_then(|status| status.cluster_id.clone());
    let first = id(&managed.object().await?).context("an id")?;
    managed.delete().await?;
    for node in 1..=3 {
        managed.namespace.get::<PersistentVolumeClaim>(&names::volume("store", node)).await?;
    }
    let again = async || {
        managed.create(managed.spec(3, 4)).await?;
        managed.wait_converged().await
    };
    let object = managed.under_writer("deleted, and made again on the same volumes", again).await?;
    ensure!(id(&object) == Some(first.clone()), "{first} became {:?}", id(&object));
    managed.verify().await?;

    // With `whenDeleted: Delete` nothing is left.
    managed.edit(|spec| spec.storage.when_deleted = Retention::Delete).await?;
    managed.wait_converged().await?;
    managed.delete().await?;
    let label = names::node_selector_text("store");
    let ask = async || {
        let claims = managed.namespace.list::<PersistentVolumeClaim>(&label).await?;
        Ok(claims.is_empty().then_some(()))
    };
    poll_slowly("the volumes are gone", LONG, ask).await?;
    managed.namespace.finish().await
}
