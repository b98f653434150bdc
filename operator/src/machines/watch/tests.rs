//! Tests against an in-memory API server that has only machines, and refuses every watch.

use super::super::Machine;
use super::*;
use http::{Request, Response, StatusCode};
use kube::Client;
use kube::client::Body;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

#[derive(Clone, Default)]
struct Server(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// Name and hostname of each machine.
    machines: Vec<(&'static str, &'static str)>,
    /// Whether a list of all machines is outdated and empty.
    is_behind: bool,
    is_forbidden: bool,
}

impl Server {
    fn new(state: State) -> Server {
        Server(Arc::new(Mutex::new(state)))
    }

    fn client(&self) -> Client {
        let server = self.clone();
        let service = tower::service_fn(move |request: Request<Body>| {
            let answer =
                server.0.lock().answer(request.uri().path(), request.uri().query().unwrap_or_default());
            let (code, body) = match answer {
                Ok(body) => (StatusCode::OK, body),
                Err((code, reason)) => (
                    code,
                    json!({"kind": "Status", "status": "Failure", "reason": reason, "code": code.as_u16()}),
                ),
            };
            let mut response = Response::new(Body::from(body.to_string().into_bytes()));
            *response.status_mut() = code;
            std::future::ready(Ok::<_, std::io::Error>(response))
        });
        Client::new(service, "default")
    }
}

impl State {
    fn answer(&self, path: &str, query: &str) -> Result<Value, (StatusCode, &'static str)> {
        let object = |(name, hostname): &(&str, &str)| {
            let metadata = json!({"name": name, "labels": {HOSTNAME: hostname}});
            json!({"apiVersion": "v1", "kind": "Node", "metadata": metadata})
        };
        if self.is_forbidden || query.contains("watch=true") {
            return Err((StatusCode::FORBIDDEN, "Forbidden"));
        }
        if let Some(name) = path.strip_prefix("/api/v1/nodes/") {
            let found = self.machines.iter().find(|machine| machine.0 == name);
            return found.map(object).ok_or((StatusCode::NOT_FOUND, "NotFound"));
        }
        let is_asked_for = |(_, hostname): &&(&str, &str)| {
            if query.contains("labelSelector") {
                query.ends_with(&format!("labelSelector=kubernetes.io%2Fhostname%3D{hostname}"))
            } else {
                !self.is_behind
            }
        };
        let items: Vec<Value> = self.machines.iter().filter(is_asked_for).map(object).collect();
        Ok(
            json!({"apiVersion": "v1", "kind": "NodeList", "metadata": {"resourceVersion": "1"}, "items": items}),
        )
    }
}

/// Searches for a machine for 80 s and returns whether it counts as gone.
async fn is_gone_in_the_end(machines: &Machines, sought: &MachineRef, now: &mut Instant) -> bool {
    for _ in 0..8 {
        machines.0.known.lock().is_gone(sought, *now);
        machines.ask(*now).await;
        *now += Duration::from_secs(10);
    }
    machines.0.known.lock().is_gone(sought, *now)
}

#[tokio::test]
async fn a_machine_is_gone_only_when_the_api_server_itself_says_so() {
    let server =
        Server::new(State { machines: vec![("node-1", "m-1")], is_behind: true, is_forbidden: false });
    let machines = Machines::unwatched(server.client());
    machines.follow_until_it_breaks().await.expect_err("watches are refused");
    let labelled = |value: &str| MachineRef::Labelled { key: HOSTNAME.to_owned(), value: value.to_owned() };
    let all = [MachineRef::Named("node-1".to_owned()), labelled("node-1"), labelled("m-1")];
    let mut now = Instant::now();
    for sought in &all {
        assert!(!is_gone_in_the_end(&machines, sought, &mut now).await, "{sought:?} is there");
    }
    server.0.lock().machines.clear();
    let mut losses = machines.losses().boxed();
    for sought in &all {
        assert!(is_gone_in_the_end(&machines, sought, &mut now).await, "{sought:?} is gone");
        let reported = tokio::time::timeout(Duration::from_secs(30), losses.next()).await;
        assert_eq!(reported.expect("a report"), Some(()));
    }
    server.0.lock().is_forbidden = true;
    assert!(is_gone_in_the_end(&machines, &all[2], &mut now).await, "nobody has seen it since");
    let another = MachineRef::Named("node-2".to_owned());
    assert!(!is_gone_in_the_end(&machines, &another, &mut now).await, "it is not known");
}

#[tokio::test(start_paused = true)]
async fn machines_that_a_broken_watch_does_not_have_are_not_known() {
    let server = Server::new(State { machines: vec![("m", "m")], ..State::default() });
    let machines = Machines::watch(server.client(), CancellationToken::new());
    let is_so = || {
        let is_there = matches!(machines.get("m", ""), Machine::Present { .. });
        is_there && machines.get("n", "") == Machine::Unknown
    };
    let wait = async {
        while !is_so() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), wait).await.expect("one is there, the other is not known");
}

#[tokio::test(start_paused = true)]
async fn machines_are_forbidden_until_the_role_permits_to_list_them() {
    let server = Server::new(State { is_forbidden: true, ..State::default() });
    let machines = Machines::watch(server.client(), CancellationToken::new());
    let until = async |expected| {
        while machines.are_forbidden() != expected {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), until(true)).await.expect("is noticed");
    server.0.lock().is_forbidden = false;
    tokio::time::timeout(Duration::from_secs(60), until(false)).await.expect("is noticed");
}
