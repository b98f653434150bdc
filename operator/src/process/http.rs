//! The HTTP port: metrics and probes.

use crate::metrics::Metrics;
use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::IntoResponse;
use axum::routing::get;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

/// The wildcard address of the Kubernetes cluster's IP family, which the kubelet's probes use.
pub fn any_address() -> &'static str {
    any_address_beside(&std::env::var("KUBERNETES_SERVICE_HOST").unwrap_or_default())
}

/// Derives the IP family from the address of the API server's service.
fn any_address_beside(service: &str) -> &'static str {
    if service.contains(':') { "[::]:8080" } else { "0.0.0.0:8080" }
}

/// The reasons why this process cannot work, by subject. The process is ready if there are none, even on standby.
#[derive(Clone, Default)]
pub struct Readiness(Arc<Mutex<BTreeMap<String, String>>>);

impl Readiness {
    /// Reports a problem with the subject.
    pub fn blocked(&self, subject: &str, why: impl Into<String>) {
        self.0.lock().insert(subject.to_owned(), why.into());
    }

    /// Clears the problem with the subject.
    pub fn clear(&self, subject: &str) {
        self.0.lock().remove(subject);
    }

    fn problems(&self) -> Option<String> {
        let blocked = self.0.lock();
        let lines: Vec<String> = blocked.iter().map(|(subject, why)| format!("{subject}: {why}\n")).collect();
        (!lines.is_empty()).then(|| lines.concat())
    }
}

#[derive(Clone)]
struct Shared {
    metrics: Metrics,
    readiness: Readiness,
}

fn router(metrics: Metrics, readiness: Readiness) -> Router {
    Router::new()
        .route("/metrics", get(show_metrics))
        .route("/healthz", get(|| async { "ok\n" }))
        .route("/readyz", get(show_readiness))
        .fallback(|| async { (StatusCode::NOT_FOUND, "try /metrics, /healthz or /readyz\n") })
        .with_state(Shared { metrics, readiness })
}

/// Serves the port until `stop`.
///
/// # Errors
/// When the listener fails.
pub async fn serve(
    listener: TcpListener,
    metrics: Metrics,
    readiness: Readiness,
    stop: CancellationToken,
) -> std::io::Result<()> {
    axum::serve(listener, router(metrics, readiness)).with_graceful_shutdown(stop.cancelled_owned()).await
}

async fn show_metrics(State(shared): State<Shared>) -> impl IntoResponse {
    let headers = [(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8"), (CACHE_CONTROL, "no-store")];
    (headers, shared.metrics.render())
}

async fn show_readiness(State(shared): State<Shared>) -> impl IntoResponse {
    match shared.readiness.problems() {
        None => (StatusCode::OK, "ready\n".to_owned()),
        Some(problems) => (StatusCode::SERVICE_UNAVAILABLE, problems),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    async fn get(address: std::net::SocketAddr, path: &str) -> String {
        let mut stream = tokio::net::TcpStream::connect(address).await.expect("connects");
        let request = format!("GET {path} HTTP/1.1\r\nHost: operator\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.expect("sends");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.expect("answers");
        answer
    }

    #[test]
    fn the_port_is_where_the_addresses_of_pods_are() {
        for (service, expected) in
            [("10.96.0.1", "0.0.0.0:8080"), ("fd00:96::1", "[::]:8080"), ("", "0.0.0.0:8080")]
        {
            assert_eq!(any_address_beside(service), expected);
            expected.parse::<std::net::SocketAddr>().expect("an address");
        }
    }

    #[tokio::test]
    async fn readiness_says_what_is_in_the_way() {
        let readiness = Readiness::default();
        let stop = CancellationToken::new();
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("binds");
        let address = listener.local_addr().expect("bound");
        let served = tokio::spawn(serve(listener, Metrics::default(), readiness.clone(), stop.clone()));
        assert!(get(address, "/readyz").await.starts_with("HTTP/1.1 200"));
        readiness.blocked("kinds", "DtKvCluster is not installed");
        let answer = get(address, "/readyz").await;
        assert!(
            answer.starts_with("HTTP/1.1 503") && answer.contains("DtKvCluster is not installed"),
            "{answer}"
        );
        assert!(get(address, "/healthz").await.starts_with("HTTP/1.1 200"));
        readiness.clear("kinds");
        assert!(get(address, "/readyz").await.starts_with("HTTP/1.1 200"));
        assert!(get(address, "/metrics").await.contains("dtkv_operator_leading 0"));
        assert!(get(address, "/").await.contains("try /metrics"));
        stop.cancel();
        served.await.expect("ends").expect("without an error");
    }
}
