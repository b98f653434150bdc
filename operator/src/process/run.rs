//! The life cycle of the process: standby, leading, shutdown.

use super::cli::{Namespaces, Options};
use super::http::{self, Readiness};
use super::lease::{self, Election};
use super::loops::Loops;
use crate::cluster::build::users::UserIds;
use crate::cluster::events::Events;
use crate::cluster::keyspaces::strays;
use crate::context::Context;
use crate::machines::Machines;
use crate::metrics::Metrics;
use crate::store::Stores;
use crate::{backoff::Backoff, controller};
use anyhow::{Context as _, Result, bail};
use kube::{Client, Config};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// Timeout for connecting to the API server.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Time to finish running reconciles at shutdown.
const GRACE: Duration = Duration::from_secs(25);

/// Runs the operator until a signal stops it, it loses the Lease, or one of its loops dies.
///
/// # Errors
/// If the operator cannot start, has lost the Lease, or a loop has died. The process must exit then.
pub fn run(options: Options) -> Result<()> {
    // The runtime starts here and not in `main`, because all async functions would be compiled again there.
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let outcome = runtime.block_on(stand_by(options));
    // Does not wait for tasks, because none may outlive the Lease.
    runtime.shutdown_background();
    outcome
}

async fn stand_by(options: Options) -> Result<()> {
    let stop = stop_on_signals()?;
    if let Some(warning) = options.failpoints.warning() {
        tracing::warn!("{warning}");
    }
    if let Some(seconds) = options.grace_limit {
        tracing::warn!("--grace-limit shortens grace periods to {seconds} s; never set this in production");
    }
    let mut config = Config::infer().await.context("found neither a service account nor a kubeconfig")?;
    config.connect_timeout = Some(CONNECT_TIMEOUT);
    // Deadlines here are shorter than the client's own retries.
    config.default_retry = false;
    let client = Client::try_from(config).context("cannot create a client for the API server")?;
    let metrics = Metrics::default();
    let readiness = Readiness::default();
    let listener = TcpListener::bind(options.http)
        .await
        .with_context(|| format!("cannot listen on --http {}", options.http))?;
    let mut loops = Loops::default();
    let http = http::serve(listener, metrics.clone(), readiness.clone(), CancellationToken::new());
    loops.spawn("the HTTP server", async {
        if let Err(error) = http.await {
            tracing::error!(%error, "the HTTP server failed");
        }
    });
    let identity = format!("{}_{}", options.identity, uuid::Uuid::new_v4());
    let lease = lease::Options::new(&options.lease_namespace, &options.lease_name, &identity);
    let mut election = Election::new(client.clone(), lease);
    tokio::select! {
        () = election.acquire() => {}
        () = stop.cancelled() => return Ok(()),
        died = loops.first_end() => return Err(died),
    }
    tracing::info!(identity, lease = options.lease_name, "leading");
    metrics.renewed();
    lead(options, client, metrics, readiness, &mut election, loops, stop).await
}

async fn lead(
    options: Options,
    client: Client,
    metrics: Metrics,
    readiness: Readiness,
    election: &mut Election,
    mut loops: Loops,
    stop: CancellationToken,
) -> Result<()> {
    let step_down = CancellationToken::new();
    let namespaces = options.namespaces.clone();
    let concurrency = options.concurrency;
    let user_ids = options.user_ids;
    let context = Arc::new(Context {
        stores: Stores::new(metrics.clone()),
        events: Events::new(client.clone(), &options.identity, metrics.clone()),
        machines: Machines::unwatched(client.clone()),
        backoff: Backoff::default(),
        failpoints: options.failpoints,
        node_image: options.node_image,
        ca_overlap: options.ca_overlap,
        cluster_domain: options.cluster_domain.unwrap_or_else(super::domain::detect),
        grace_limit: options.grace_limit,
        pod_users: Default::default(),
        step_down: step_down.clone(),
        clusters: Default::default(),
        client,
        metrics: metrics.clone(),
        readiness,
    });
    loops.spawn("the watch of machines", context.machines.clone().watch_forever());
    let mut work = tokio::spawn(work(context, namespaces, concurrency, user_ids, stop.clone()));
    let outcome = tokio::select! {
        // Checked first, because a signal also ends the controllers.
        biased;
        () = stop.cancelled() => Ok(()),
        lost = election.renew_until_lost(|| metrics.renewed()) => Err(anyhow::anyhow!("lost leadership: {lost}")),
        () = step_down.cancelled() => Err(anyhow::anyhow!("another operator has taken over a cluster")),
        died = loops.first_end() => Err(died),
        ended = &mut work => match ended {
            Ok(Err(died)) => Err(died),
            // A signal came between the two checks, and the controllers have already finished.
            Ok(Ok(())) => {
                election.release().await;
                return Ok(());
            }
            Err(panic) => Err(anyhow::anyhow!("the controllers stopped unexpectedly: {panic}")),
        },
    };
    metrics.leading.set(0);
    if outcome.is_ok() {
        finish(&mut work, election, &metrics).await?;
        election.release().await;
    } else {
        // This process must change nothing more. Requests that are already in flight are fenced by their epoch.
        work.abort();
    }
    outcome
}

/// Finishes running reconciles while it keeps the Lease.
async fn finish(
    work: &mut tokio::task::JoinHandle<Result<()>>,
    election: &mut Election,
    metrics: &Metrics,
) -> Result<()> {
    tracing::info!("stopping");
    let finished = tokio::select! {
        finished = tokio::time::timeout(GRACE, &mut *work) => finished.is_ok(),
        lost = election.renew_until_lost(|| metrics.renewed()) => bail!("lost leadership during shutdown: {lost}"),
    };
    if !finished {
        tracing::warn!("reconciles did not finish within {GRACE:?} and are aborted");
        work.abort();
    }
    Ok(())
}

/// Runs the controllers until `stop`, and lets them finish their reconciles. Fails if one of them dies.
async fn work(
    context: Arc<Context>,
    namespaces: Namespaces,
    concurrency: u16,
    user_ids: UserIds,
    stop: CancellationToken,
) -> Result<()> {
    let prepare = async {
        controller::kinds_are_served(&context).await;
        let pod_users = user_ids.resolve(&context.client).await;
        *context.pod_users.lock() = pod_users;
    };
    tokio::select! {
        () = prepare => {}
        () = stop.cancelled() => return Ok(()),
    }
    let scopes = match namespaces {
        Namespaces::All => vec![None],
        Namespaces::Named(named) => named.into_iter().map(Some).collect(),
    };
    let mut controllers = Loops::default();
    for scope in scopes.iter().cloned() {
        controllers.spawn(
            "the controller of backups",
            crate::backup::controllers::run(context.clone(), scope.clone(), stop.clone()),
        );
        controllers.spawn(
            "the controller of clusters",
            controller::run(context.clone(), scope, concurrency, stop.clone()),
        );
    }
    tokio::select! {
        // Checked first, because a signal also ends the controllers.
        biased;
        () = stop.cancelled() => {}
        died = controllers.first_end() => return Err(died),
        () = strays::keep_reporting(&context, &scopes) => bail!("the search for stray keyspaces ended unexpectedly"),
        () = controller::poll_kinds(&context) => bail!("the check for CRDs ended unexpectedly"),
    }
    controllers.join_all().await;
    Ok(())
}

/// Cancelled by the first SIGTERM or SIGINT. A second signal ends the process immediately. SIGHUP is ignored.
fn stop_on_signals() -> Result<CancellationToken> {
    let mut terminate = signal(SignalKind::terminate()).context("cannot handle SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("cannot handle SIGINT")?;
    // The handler outlives the stream. The operator has no files to reload.
    drop(signal(SignalKind::hangup()).context("cannot handle SIGHUP")?);
    let stop = CancellationToken::new();
    let signalled = stop.clone();
    tokio::spawn(async move {
        for is_second in [false, true] {
            tokio::select! { _ = terminate.recv() => {}, _ = interrupt.recv() => {} }
            if is_second {
                dtkv_host::stderr::flush();
                std::process::exit(130);
            }
            signalled.cancel();
        }
    });
    Ok(stop)
}
