//! Reports how far the target is behind: to Prometheus, and in the log.

use crate::output;
use dtkv_cli::error::CommandError;
use futures::{StreamExt, stream};
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Request, Response, StatusCode};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use jiff::Timestamp;
use prometheus::core::Collector;
use prometheus::{Gauge, Histogram, HistogramOpts, IntCounter, IntGauge, Registry, TextEncoder};
use std::cell::Cell;
use std::convert::Infallible;
use std::future::{pending, ready};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

const LAG_BUCKETS: [f64; 12] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0, 60.0, 300.0];
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// A shorter lag is logged only once every `QUIET_INTERVALS`.
const NOTABLE_LAG_SECONDS: f64 = 10.0;
const QUIET_INTERVALS: u64 = 6;
const CONNECTIONS_MAX: usize = 16;
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause after a failed accept, for example with too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

pub struct Metrics {
    registry: Registry,
    /// The target has every write from before this time; `None` while another mirror has the lock.
    complete_at: Cell<Option<Timestamp>>,
    active: IntGauge,
    lag: Gauge,
    change_lag: Histogram,
    comparing: IntGauge,
    comparisons: IntCounter,
    repaired: IntCounter,
}

pub async fn listen(address: Option<SocketAddr>) -> Result<Option<TcpListener>, CommandError> {
    let Some(address) = address else { return Ok(None) };
    let advice = "Choose another address with --metrics.";
    let failed =
        |error| CommandError::failed(format!("cannot listen on {address}: {error}")).with_advice(advice);
    TcpListener::bind(address).await.map(Some).map_err(failed)
}

fn register<M: Collector + Clone + 'static>(
    registry: &Registry,
    metric: prometheus::Result<M>,
) -> Result<M, CommandError> {
    let registered = metric.and_then(|metric| registry.register(Box::new(metric.clone())).map(|()| metric));
    registered.map_err(|error| CommandError::failed(error.to_string()))
}

impl Metrics {
    pub fn new() -> Result<Metrics, CommandError> {
        let registry = Registry::new();
        let flag = |name, help| register(&registry, IntGauge::new(name, help));
        let counter = |name, help| register(&registry, IntCounter::new(name, help));
        let lag =
            Gauge::new("dtkv_mirror_lag_seconds", "The target has every write that is older than this.");
        let change_lag = HistogramOpts::new(
            "dtkv_mirror_change_lag_seconds",
            "Time from a change in the source, by the clock of its leader, until the target has it.",
        );
        Ok(Metrics {
            complete_at: Cell::new(None),
            active: flag("dtkv_mirror_active", "1 while this process has the lock.")?,
            lag: register(&registry, lag)?,
            change_lag: register(&registry, Histogram::with_opts(change_lag.buckets(LAG_BUCKETS.into())))?,
            comparing: flag("dtkv_mirror_comparing", "1 while all keys are compared.")?,
            comparisons: counter(
                "dtkv_mirror_comparisons_total",
                "Comparisons of all keys that have begun.",
            )?,
            repaired: counter("dtkv_mirror_repaired_keys_total", "Keys that another writer had changed.")?,
            registry,
        })
    }

    pub fn activate(&self, complete_at: Timestamp) {
        self.active.set(1);
        self.complete_at.set(Some(complete_at));
    }

    /// Records that this process no longer holds the lock. The lag keeps growing, because during an outage of the
    /// target no mirror holds it.
    pub fn deactivate(&self) {
        self.active.set(0);
        self.end_comparison();
    }

    pub fn stand_by(&self) {
        self.complete_at.set(None);
    }

    pub fn begin_comparison(&self) {
        self.comparing.set(1);
        self.comparisons.inc();
    }

    pub fn end_comparison(&self) {
        self.comparing.set(0);
    }

    pub fn record_followed(&self, times_ms: &[u64]) {
        let now_ms = Timestamp::now().as_millisecond().unsigned_abs();
        times_ms.iter().for_each(|ms| self.change_lag.observe(now_ms.saturating_sub(*ms) as f64 / 1e3));
    }

    pub fn record_repaired(&self, keys: usize) {
        self.repaired.inc_by(keys as u64);
    }

    fn lag_seconds(&self) -> Option<f64> {
        Some(Timestamp::now().duration_since(self.complete_at.get()?).as_secs_f64().max(0.0))
    }

    pub async fn log_lag(&self) -> Infallible {
        let mut intervals = 0;
        loop {
            sleep(LOG_INTERVAL).await;
            let is_due = |lag: &f64| *lag >= NOTABLE_LAG_SECONDS || intervals % QUIET_INTERVALS == 0;
            if let Some(lag) = self.lag_seconds().filter(is_due) {
                let followed = output::count(self.change_lag.get_sample_count() as usize, "change");
                output::log(&format!("the lag is at most {lag:.1} s; followed {followed} so far"));
            }
            intervals += 1;
        }
    }

    pub async fn serve(&self, listener: Option<TcpListener>) -> Infallible {
        if let Some(listener) = &listener {
            let accepted = stream::repeat(()).then(|()| listener.accept());
            let serve = async |accepted| match accepted {
                Ok((socket, _)) => self.serve_connection(socket).await,
                Err(_) => sleep(ACCEPT_PAUSE).await,
            };
            accepted.for_each_concurrent(CONNECTIONS_MAX, serve).await;
        }
        pending().await
    }

    async fn serve_connection(&self, socket: TcpStream) {
        let service = service_fn(|request| ready(Ok::<_, Infallible>(self.answer(&request))));
        let connection =
            http1::Builder::new().keep_alive(false).serve_connection(TokioIo::new(socket), service);
        // A scraper that fails tries again.
        let _ = timeout(CONNECTION_TIMEOUT, connection).await;
    }

    fn answer<B>(&self, request: &Request<B>) -> Response<String> {
        if request.uri().path() != "/metrics" {
            let mut response = Response::new("The metrics are at /metrics.\n".to_owned());
            *response.status_mut() = StatusCode::NOT_FOUND;
            return response;
        }
        self.lag.set(self.lag_seconds().unwrap_or(0.0));
        let text = TextEncoder::new().encode_to_string(&self.registry.gather()).unwrap_or_default();
        let mut response = Response::new(text);
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(prometheus::TEXT_FORMAT));
        response
    }
}
