//! A fake API server with fixed answers.

use super::Kubernetes;
use crate::args::Global;
use http::{Method, Request, Response};
use kube::Client;
use kube::client::Body;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

/// Serves canned responses by path, and records the write requests.
#[derive(Clone, Default)]
pub struct Fake {
    answers: Arc<Mutex<BTreeMap<String, Value>>>,
    /// Method, path with query, and body.
    pub changes: Arc<Mutex<Vec<(Method, String, Value)>>>,
    fails: Option<fn(&Method, usize) -> bool>,
}

impl Fake {
    /// Adds objects below a path. Each can be read by its name, and all as a list.
    pub fn with(self, path: &str, objects: &[Value]) -> Fake {
        let list = json!({ "kind": "List", "apiVersion": "v1", "metadata": {}, "items": objects });
        self.answers.lock().insert(path.to_owned(), list);
        for object in objects {
            let name = object["metadata"]["name"].as_str().unwrap_or_default();
            self.answers.lock().insert(format!("{path}/{name}"), object.clone());
        }
        self
    }

    /// Fails the requests that `fails` chooses by their method and the number of earlier changes.
    pub fn failing(self, fails: fn(&Method, usize) -> bool) -> Fake {
        Fake { fails: Some(fails), ..self }
    }

    /// A client in the namespace shop.
    pub fn connect(&self) -> Kubernetes {
        let fake = self.clone();
        let service = tower::service_fn(move |request: Request<Body>| {
            let fake = fake.clone();
            async move { Ok::<_, Infallible>(fake.answer(request).await) }
        });
        Kubernetes { client: Client::new(service, "shop"), namespace: "shop".to_owned() }
    }

    async fn answer(&self, request: Request<Body>) -> Response<Body> {
        let (head, body) = request.into_parts();
        let path = head.uri.path().to_owned();
        if self.fails.is_some_and(|fails| fails(&head.method, self.changes.lock().len())) {
            return text_response(500, "out of order");
        }
        if head.method != Method::GET {
            let body = body.collect_bytes().await.unwrap_or_default();
            let body: Value = serde_json::from_slice(&body).unwrap_or_default();
            self.changes.lock().push((head.method.clone(), head.uri.to_string(), body.clone()));
            if head.method == Method::POST {
                let mut made = body;
                if made["metadata"]["name"].is_null() {
                    made["metadata"]["name"] = json!("made-up");
                }
                if made["kind"] == "TokenRequest" {
                    made["status"] = json!({ "token": "issued" });
                }
                return response(201, &made);
            }
        }
        let answers = self.answers.lock();
        let parent = path.rsplit_once('/').map_or("", |(parent, _)| parent);
        match answers.get(&path) {
            Some(object) => response(200, object),
            None if answers.contains_key(parent) => response(
                404,
                &json!({
                    "kind": "Status", "apiVersion": "v1", "status": "Failure", "code": 404,
                    "reason": "NotFound", "message": format!("{path} not found"),
                }),
            ),
            // The answer of an API server to an unknown kind.
            None => text_response(404, "404 page not found\n"),
        }
    }
}

fn response(code: u16, body: &Value) -> Response<Body> {
    text_response(code, &body.to_string())
}

fn text_response(code: u16, body: &str) -> Response<Body> {
    let mut response = Response::new(Body::from(body.as_bytes().to_vec()));
    *response.status_mut() = http::StatusCode::from_u16(code).expect("a code");
    response
}

pub fn global() -> Global {
    Global::default()
}

/// The path of the objects of a kind.
pub fn path(plural: &str) -> String {
    match plural {
        "pods" | "persistentvolumeclaims" => format!("/api/v1/namespaces/shop/{plural}"),
        _ => format!("/apis/dtkv.dev/v1alpha1/namespaces/shop/{plural}"),
    }
}

/// A cluster of three nodes, as the API server returns it.
pub fn orders(changes: &Value) -> Value {
    let mut cluster = json!({
        "apiVersion": "dtkv.dev/v1alpha1", "kind": "DtKvCluster",
        "metadata": { "name": "orders", "namespace": "shop", "generation": 2 },
        "spec": { "version": "0.4.1", "nodes": 3, "groups": { "count": 2, "replicas": 3 } },
        "status": { "observedGeneration": 2, "clusterId": "c-1", "version": "0.4.1" },
    });
    merge(&mut cluster, changes);
    cluster
}

pub fn node(id: u64, changes: &Value) -> Value {
    let zone = ["c", "a", "b"][id as usize % 3];
    let mut node = json!({
        "apiVersion": "dtkv.dev/v1alpha1", "kind": "DtKvNode",
        "metadata": { "name": format!("orders-{id}"), "namespace": "shop", "annotations": {} },
        "spec": { "nodeId": id, "clusterRef": { "name": "orders" }, "zone": zone },
        "status": { "state": "Serving", "hostedVoters": 2, "version": "0.4.1" },
    });
    merge(&mut node, changes);
    node
}

pub fn pod(id: u64, changes: &Value) -> Value {
    let mut pod = json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": { "name": format!("orders-{id}"), "namespace": "shop" },
        "spec": { "nodeName": format!("machine-{id}"), "containers": [] },
        "status": { "phase": "Running", "conditions": [{ "type": "Ready", "status": "True" }] },
    });
    merge(&mut pod, changes);
    pod
}

/// Merges `changes` into `object`.
pub fn merge(object: &mut Value, changes: &Value) {
    let Value::Object(changes) = changes else { return };
    for (name, change) in changes {
        match change {
            Value::Object(_) if object[name].is_object() => merge(&mut object[name], change),
            _ => object[name] = change.clone(),
        }
    }
}

/// Three nodes, each with its pod.
pub fn shop(cluster: &Value) -> Fake {
    let none = json!({});
    let nodes: Vec<Value> = (1..=3).map(|id| node(id, &none)).collect();
    let pods: Vec<Value> = (1..=3).map(|id| pod(id, &none)).collect();
    Fake::default()
        .with(&path("dtkvclusters"), &[orders(cluster)])
        .with(&path("dtkvnodes"), &nodes)
        .with(&path("pods"), &pods)
}
