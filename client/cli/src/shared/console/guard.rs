//! Filters the requests and headers that reach the nodes. This protects the relay against cross-site requests and DNS
//! rebinding.

use super::problem::RelayProblem;
use http::request::Parts;
use http::{HeaderMap, StatusCode};

/// The header with the cluster id. In a request it names the cluster that the page shows, and in a response the one
/// that answered.
pub const CLUSTER_ID: &str = "dtkv-cluster-id";

/// The request headers that are forwarded: those that nodes use or refuse. `Host`, `Origin` and `User-Agent` are
/// dropped, so nodes do not treat the relay as a browser, and [`check`] must check the origin for them.
const HEADERS: [&str; 14] = [
    "accept",
    "accept-encoding",
    "authorization",
    "content-encoding",
    "content-range",
    "content-type",
    CLUSTER_ID,
    "dtkv-host",
    "dtkv-owner-name",
    "dtkv-reason",
    "idempotency-key",
    "if-match",
    "if-none-match",
    "last-event-id",
];

/// Refuses cross-origin requests, and any path outside the console and the HTTP API.
pub fn check(request: &Parts) -> Result<(), RelayProblem> {
    let header = |name| request.headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()));
    let foreign = |detail| Err(RelayProblem::new(StatusCode::FORBIDDEN, "FOREIGN_ORIGIN", detail));
    let Some(host) = header("host").filter(|host| is_local(host)) else {
        return foreign("the relay responds only to the host names 127.0.0.1 and localhost");
    };
    let path = request.uri.path();
    let is_api = path.starts_with("/v1/");
    // Other sites may link to the console, but not call the API. Their images and scripts send no `Origin`, so check
    // `Sec-Fetch-Site` too.
    let is_other_site = header("sec-fetch-site").is_some_and(|site| site != "same-origin" && site != "none");
    if (is_api && is_other_site) || header("origin").is_some_and(|origin| origin != format!("http://{host}"))
    {
        return foreign("the relay refuses requests from other pages");
    }
    let is_console = matches!(path, "/" | "/console") || path.starts_with("/console/");
    let is_grpc = header("content-type").is_some_and(|it| it.to_lowercase().starts_with("application/grpc"));
    if is_grpc || !(is_api || is_console) {
        let detail = "the relay serves only /console/ and /v1/, and no gRPC";
        return Err(RelayProblem::new(StatusCode::NOT_FOUND, "NO_SUCH_CALL", detail));
    }
    Ok(())
}

/// Whether the host is a loopback name. Any port is accepted, because an SSH tunnel may change it.
fn is_local(host: &str) -> bool {
    let name = host.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()).map_or(host, |it| it.0);
    matches!(name, "127.0.0.1" | "localhost" | "[::1]")
}

/// The headers that are passed on.
pub fn passed(headers: &HeaderMap) -> HeaderMap {
    let known = headers.iter().filter(|(name, _)| HEADERS.contains(&name.as_str()));
    known.map(|(name, value)| (name.clone(), value.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_names_are_local() {
        for host in ["127.0.0.1:80", "localhost", "localhost:8080", "[::1]", "[::1]:1"] {
            assert!(is_local(host), "{host}");
        }
        for host in ["", "other.example:80", "localhost.example", "127.0.0.1:80.example"] {
            assert!(!is_local(host), "{host}");
        }
    }
}
