//! The monitoring port (`listen.http`): metrics, probes and the status page.

use crate::monitoring::group_gauges::GroupGauges;
use crate::monitoring::health_gauges::HealthGauges;
use crate::monitoring::page::Page;
use crate::monitoring::statuses;
use crate::service::Service;
use axum::Router;
use axum::extract::{Request, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderName};
use axum::http::{StatusCode, Uri};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use dtkv_node_base::{clock, telemetry};
use dtkv_node_net::accept::Port;
use dtkv_node_raft::group::Group;
use prometheus::Registry;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// After a start, a replica without a leader may just not have heard of it yet.
const LEADERS_FOUND_WITHIN: Duration = Duration::from_secs(30);

/// Serves the monitoring port.
pub struct MonitoringPort {
    service: Service,
    registry: Registry,
    groups: GroupGauges,
    health: HealthGauges,
    notices: Vec<String>,
    started: Instant,
    was_ready: AtomicBool,
}

type Shared = State<Arc<MonitoringPort>>;

impl MonitoringPort {
    /// `notices` are warnings for the status page.
    pub fn new(
        service: Service,
        registry: Registry,
        groups: GroupGauges,
        notices: Vec<String>,
    ) -> MonitoringPort {
        let health = HealthGauges::register(&registry);
        let started = clock::now();
        MonitoringPort { service, registry, groups, health, notices, started, was_ready: false.into() }
    }

    /// All routes of the port.
    pub fn router(self) -> Router {
        let port = Arc::new(self);
        Router::new()
            .route("/", get(page))
            .route("/status.json", get(status_json))
            .route("/metrics", get(metrics))
            // Covers only the routes above. Probes may come under any name, like those of `/v1/health`.
            .route_layer(from_fn_with_state(port.clone(), check_host))
            .route("/healthz", get(|| async { "ok\n" }))
            .route("/readyz", get(ready))
            .fallback(|| async {
                (StatusCode::NOT_FOUND, "try /, /status.json, /metrics, /healthz or /readyz\n")
            })
            .with_state(port)
    }

    /// Serves the port until the service is stopped.
    ///
    /// # Errors
    /// When the listener fails.
    pub async fn serve(self, port: Port) -> std::io::Result<()> {
        let stop = self.service.0.stop.clone();
        axum::serve(port, self.router()).with_graceful_shutdown(stop.cancelled_owned()).await
    }

    /// Whether the node serves and votes in all its groups, so that it only waits for others and Kubernetes may count
    /// it as ready.
    fn only_awaits_others(&self) -> bool {
        let has_found_leaders =
            self.was_ready.load(Relaxed) || self.started.elapsed() >= LEADERS_FOUND_WITHIN;
        has_found_leaders
            && self.service.is_serving()
            && !self.service.0.store.groups().iter().any(Group::is_rolled_back)
    }

    fn view(&self) -> Page {
        let store = &self.service.0.store;
        let access = &self.service.0.access;
        let nodes = store.list_nodes().nodes;
        let mut notices = self.notices.clone();
        notices.extend(access.entrance.tls.problem().into_iter().chain(access.problem()));
        notices.extend(store.check_space().err().map(|failure| failure.message));
        notices.extend(store.checkpoint_problem());
        let catalog = store.catalog();
        let keyspaces: Vec<_> = catalog.all().map(Arc::as_ref).collect();
        Page::new(&store.identity(), &nodes, &statuses(store), &keyspaces, self.service.is_ready(), notices)
    }
}

fn typed(content_type: &'static str) -> [(HeaderName, &'static str); 2] {
    [(CONTENT_TYPE, content_type), (CACHE_CONTROL, "no-store")]
}

async fn check_host(State(port): Shared, request: Request, next: Next) -> Response {
    let checked = port.service.check_host(request.headers(), request.uri());
    match checked {
        Ok(()) => next.run(request).await,
        Err(detail) => (StatusCode::FORBIDDEN, format!("{detail}\n")).into_response(),
    }
}

async fn page(State(port): Shared) -> impl IntoResponse {
    // The page is a single file and loads nothing from elsewhere.
    let policy = "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; connect-src 'self'; \
                  frame-ancestors 'none'";
    ([(CONTENT_SECURITY_POLICY, policy)], typed("text/html; charset=utf-8"), port.view().html())
}

async fn status_json(State(port): Shared) -> impl IntoResponse {
    (typed("application/json"), serde_json::to_string_pretty(&port.view()).unwrap_or_default())
}

async fn metrics(State(port): Shared) -> impl IntoResponse {
    let service = &port.service.0;
    service.metrics.inflight_bytes.set(service.budget.used() as i64);
    service.metrics.connection_bytes.set(service.ledger.held() as i64);
    let identity = service.store.identity();
    let groups = statuses(&service.store);
    let catalog = service.store.catalog();
    let text = port.groups.scrape(&identity, &groups, &catalog, || {
        port.groups.set_activities(&catalog, &port.service.activities());
        port.health.set(&port.service.own_health());
        telemetry::render(&port.registry)
    });
    (typed("text/plain; version=0.0.4; charset=utf-8"), text)
}

/// The readiness probe. With `?joined`, a node without a cluster is not ready: it may have lost its disk. With
/// `?serving`, a group that has stopped on all nodes does not count.
async fn ready(State(port): Shared, uri: Uri) -> impl IntoResponse {
    let has = |option| uri.query().is_some_and(|query| query.split('&').any(|part| part == option));
    let is_outside = has("joined") && port.service.0.store.cluster_id().is_empty();
    let outside = is_outside.then(|| "it has not joined a cluster".to_owned());
    let unready_reason = port.service.unready_reason();
    port.was_ready.fetch_or(unready_reason.is_none(), Relaxed);
    let unready_reason = match unready_reason {
        Some(_) if has("serving") && port.only_awaits_others() => None,
        unready_reason => unready_reason,
    };
    if let Some(why) = unready_reason.or(outside) {
        return (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {why}\n"));
    }
    // A node whose disk or memory is nearly full still serves reads and removes, so it stays ready.
    let space = port.service.0.store.check_space().err();
    let warning = space.map_or_else(String::new, |failure| format!("warning: {}\n", failure.message));
    (StatusCode::OK, format!("ready\n{warning}"))
}
