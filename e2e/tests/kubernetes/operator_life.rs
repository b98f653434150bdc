//! The operator crashes at every step, two operators run at once, and a cluster is deleted and created again.

use anyhow::{Context, Result, ensure};
use dtkv_client::v1::failure::Reason;
use dtkv_crds::{DtKvCluster, Retention, names};
use dtkv_e2e::checker::wait::poll_slowly;
use dtkv_e2e::kubernetes::managed::{GRACE_LIMIT, LONG, Managed, is_settled};
use dtkv_e2e::kubernetes::{Kubernetes, Namespace, tools};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::DeleteParams;
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

/// Steps that create a cluster, in order.
const MAKING: &[&str] = &[
    "RecordClusterId",
    "CreateNode",
    "CreateVolume",
    "RecordVolume",
    "CreatePod",
    "RecordIncarnation",
    "Join",
    "AddNodes",
    "RecordLayout",
    "Bootstrap",
    "RecordGroups",
];
/// Steps that roll out a new revision.
const ROLLING: &[&str] = &["SetEvictLeaders", "EvictLeaders", "TransferLeader", "DeletePod"];
/// Steps that enlarge volumes.
const GROWING: &[&str] = &["ExpandVolume"];
/// Steps that remove a node and keep its volume.
const RETIRING: &[&str] = &["RetireVolume"];
/// Steps that adopt the volumes of a deleted cluster.
const FINDING: &[&str] = &["RecordNextNodeId", "AdoptNode"];
/// Steps that move all replicas away from a node, and remove it with its volume.
const SHRINKING: &[&str] = &[
    "SetOffline",
    "SetDraining",
    "AddLearner",
    "ChangeMembership",
    "DestroyReplica",
    "DeleteVolume",
    "Tombstone",
    "DeleteNode",
];
/// Time limit for an operator to reach the crash or to complete.
const LIFE: Duration = Duration::from_secs(120);
const SIGABRT: i32 = 6;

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

    /// Waits until it has reached its boundary.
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

/// Runs an operator until it crashes at the boundary or the cluster has settled, and returns whether it crashed.
async fn dies_at(managed: &Managed, lease: &str, boundary: &str) -> Result<bool> {
    let mut operator = Process::start(managed, lease, &format!("dying-{boundary}"), boundary)?;
    let log = operator.log.display().to_string();
    let died = tokio::select! {
        status = operator.process.wait() => {
            let status = status?;
            let is_expected = status.signal() == Some(SIGABRT) && operator.output()?.contains("aborting here");
            ensure!(is_expected, "expected a crash at {boundary}, but the operator exited with {status}: {log}");
            true
        }
        settled = managed.wait(LIFE, is_settled) => {
            settled.with_context(|| format!("{boundary} was not reached: {log}"))?;
            operator.process.kill().await?;
            false
        }
    };
    // Delete the `Lease`, so that the next operator does not have to wait until it expires.
    match managed.namespace.api::<Lease>().delete(lease, &DeleteParams::default()).await {
        Err(kube::Error::Api(refusal)) if refusal.code == 404 => Ok(died),
        result => result.map(|_| died).context("delete the Lease"),
    }
}

/// The boundaries of a step at which an operator can crash.
fn boundaries(step: &str) -> Vec<String> {
    // This step consists of two writes. A crash between them loses a node id.
    let within = (step == "CreateNode").then_some("within");
    [Some("before"), within, Some("after")]
        .into_iter()
        .flatten()
        .map(|when| format!("{when}-{step}"))
        .collect()
}

/// Runs operators one after the other until the cluster has settled. Each one crashes at the next boundary of these
/// steps. Adds the boundaries that were reached to `deaths`.
async fn run_dying(managed: &Managed, steps: &[&str], deaths: &mut BTreeSet<String>) -> Result<()> {
    for boundary in steps.iter().flat_map(|step| boundaries(step)) {
        if is_settled(&managed.object().await?) {
            return Ok(());
        }
        if dies_at(managed, "dying", &boundary).await? {
            deaths.insert(boundary);
        }
    }
    // The last operator does not crash.
    ensure!(!dies_at(managed, "dying", "nowhere").await?, "the operator crashed at an unknown boundary");
    Ok(())
}

/// Adds a node, then removes one that has replicas, so that they have to move.
async fn replace_first(managed: &Managed, steps: &[&str], deaths: &mut BTreeSet<String>) -> Result<()> {
    managed.edit(|spec| spec.nodes = 4).await?;
    run_dying(managed, &[], deaths).await?;
    let ids = managed.ids().await?;
    let first = format!("{}=true", names::ANNOTATION_REMOVE_FIRST);
    managed.namespace.kubectl(&["annotate", "dtkvnode", &managed.pod(ids[0]), &first]).await?;
    managed.edit(|spec| spec.nodes = 3).await?;
    run_dying(managed, steps, deaths).await?;
    ensure!(managed.ids().await? == ids[1..], "{ids:?} became {:?}", managed.ids().await?);
    Ok(())
}

/// Checks that an operator has died at every boundary of these steps.
fn check_deaths(steps: &[&str], deaths: &BTreeSet<String>) -> Result<()> {
    println!("the operator died {} times: {deaths:?}", deaths.len());
    let all = steps.iter().flat_map(|step| boundaries(step));
    let missed: Vec<String> = all.filter(|boundary| !deaths.contains(boundary)).collect();
    ensure!(missed.is_empty(), "no operator died at {missed:?}");
    Ok(())
}

#[tokio::test]
async fn an_operator_that_crashes_at_every_step_still_creates_and_updates_a_cluster() -> Result<()> {
    if Kubernetes::skips("it runs operators outside the cluster").await? {
        return Ok(());
    }
    let managed = Managed::without_operator(Namespace::create("dying").await?, "store").await?;
    managed.create(managed.spec(3, 3)).await?;
    let mut deaths = BTreeSet::new();
    run_dying(&managed, MAKING, &mut deaths).await?;
    managed.start_writer().await?;
    managed.edit(|spec| drop(spec.settings.insert("raft.log_bytes_max".into(), "32MiB".into()))).await?;
    run_dying(&managed, ROLLING, &mut deaths).await?;
    managed.edit(|spec| spec.storage.size.0 = "2Gi".to_owned()).await?;
    run_dying(&managed, GROWING, &mut deaths).await?;
    check_deaths(&[MAKING, ROLLING, GROWING].concat(), &deaths)?;
    managed.more_writes(5).await?;
    managed.verify().await?;
    managed.namespace.finish().await
}

#[tokio::test]
async fn an_operator_that_crashes_at_every_step_still_removes_nodes_and_adopts_volumes() -> Result<()> {
    if Kubernetes::skips("it runs operators outside the cluster").await? {
        return Ok(());
    }
    let managed = Managed::without_operator(Namespace::create("removing").await?, "store").await?;
    managed.create(managed.spec(3, 3)).await?;
    let mut deaths = BTreeSet::new();
    run_dying(&managed, &[], &mut deaths).await?;
    managed.start_writer().await?;
    replace_first(&managed, RETIRING, &mut deaths).await?;
    managed.edit(|spec| spec.storage.when_scaled = Retention::Delete).await?;
    replace_first(&managed, SHRINKING, &mut deaths).await?;
    let (ids, spec) = (managed.ids().await?, managed.object().await?.spec);
    managed.delete().await?;
    managed.create(spec).await?;
    run_dying(&managed, FINDING, &mut deaths).await?;
    ensure!(managed.ids().await? == ids, "{ids:?} became {:?}", managed.ids().await?);
    check_deaths(&[RETIRING, SHRINKING, FINDING].concat(), &deaths)?;
    managed.more_writes(5).await?;
    managed.verify().await?;
    managed.namespace.finish().await
}

async fn epoch(managed: &Managed) -> Result<u64> {
    managed.object().await?.status.and_then(|status| status.operator_epoch).context("an epoch")
}

/// The response of a node to a change with this operator epoch.
async fn drain_with(managed: &Managed, node: u64, epoch: u64) -> Result<Result<u32, dtkv_client::Error>> {
    let (pod, port) = (format!("pod/{}", managed.pod(node)), format!(":{}", names::PORT_CLIENT));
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
    managed.wait_settled().await?;
    managed.start_writer().await?;
    let old = epoch(&managed).await?;

    // Pause the operator while it moves replicas.
    managed.edit(|spec| spec.nodes = 4).await?;
    let moves = |object: &DtKvCluster| object.status.as_ref().is_some_and(|status| !status.moves.is_empty());
    managed.wait(LONG, moves).await?;
    first.signal(Signal::STOP)?;
    let _second = Process::start(&managed, "two", "second", "")?;
    let take_over = async || managed.wait_settled().await;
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
    managed.wait_settled().await?;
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
    managed.wait_settled().await?;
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
        managed.wait_settled().await
    };
    managed.under_writer("the operator killed, another one scales out", lose).await?;
    managed.verify().await?;
    managed.namespace.finish().await
}

#[tokio::test]
async fn a_cluster_that_is_deleted_and_made_again_finds_its_volumes() -> Result<()> {
    let managed = Managed::install(Namespace::create("again").await?, "store", &[]).await?;
    managed.create(managed.spec(3, 4)).await?;
    managed.wait_settled().await?;
    managed.start_writer().await?;
    let id = |object: &DtKvCluster| object.status.as_ref().and_then(|status| status.cluster_id.clone());
    let first = id(&managed.object().await?).context("an id")?;
    managed.delete().await?;
    for node in 1..=3 {
        managed.namespace.get::<PersistentVolumeClaim>(&names::volume("store", node)).await?;
    }
    let again = async || {
        managed.create(managed.spec(3, 4)).await?;
        managed.wait_settled().await
    };
    let object = managed.under_writer("deleted, and made again on the same volumes", again).await?;
    ensure!(id(&object) == Some(first.clone()), "{first} became {:?}", id(&object));
    managed.verify().await?;

    // With `whenDeleted: Delete` nothing is left.
    managed.edit(|spec| spec.storage.when_deleted = Retention::Delete).await?;
    managed.wait_settled().await?;
    managed.delete().await?;
    let label = names::node_selector_text("store");
    let ask = async || {
        let claims = managed.namespace.list::<PersistentVolumeClaim>(&label).await?;
        Ok(claims.is_empty().then_some(()))
    };
    poll_slowly("the volumes are gone", LONG, ask).await?;
    managed.namespace.finish().await
}
