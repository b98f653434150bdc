//! Applies `--timeout` to requests to the API server. The client's own read timeout would also cut idle forwarded ports.

use http::Request;
use kube::Client;
use kube::client::Body;
use std::fmt;
use std::time::Duration;
use tower::BoxError;

/// The API server has not begun its response in time.
#[derive(Debug)]
pub struct TimedOut {
    timeout: Duration,
    /// The request may have changed an object.
    pub is_change: bool,
}

impl fmt::Display for TimedOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "no answer within {} ms", self.timeout.as_millis())
    }
}

impl std::error::Error for TimedOut {}

/// A client whose requests fail with [`TimedOut`].
pub fn with_timeout(client: Client, timeout: Duration) -> Client {
    let namespace = client.default_namespace().to_owned();
    let service = tower::service_fn(move |request: Request<Body>| {
        let client = client.clone();
        let timed_out = TimedOut { timeout, is_change: !request.method().is_safe() };
        async move {
            let response = tokio::time::timeout(timeout, client.send(request)).await;
            Ok::<_, BoxError>(response.map_err(|_| timed_out)??)
        }
    });
    Client::new(service, namespace)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::{Exit, from_api};
    use http::{Method, Response};

    #[tokio::test(start_paused = true)]
    async fn a_stalled_api_server_fails_reads_and_leaves_changes_unknown() {
        let stalled =
            tower::service_fn(|_: Request<Body>| std::future::pending::<Result<Response<Body>, BoxError>>());
        let client = with_timeout(Client::new(stalled, "shop"), Duration::from_secs(3));
        for (method, exit) in [(Method::GET, Exit::Failed), (Method::PATCH, Exit::Unknown)] {
            let request = Request::builder().method(method).body(Vec::new()).expect("a request");
            let error = from_api(client.request_text(request).await.expect_err("no answer"));
            assert!(error.exit == exit && error.message.contains("within 3000 ms"), "{error}");
        }
    }
}
