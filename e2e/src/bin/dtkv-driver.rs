//! The [driver](dtkv_e2e::languages::Driver) of the Rust client. That client has no caches, registrations or elections.

use anyhow::{Context, Result, bail};
use dtkv_client::v1::Code;
use dtkv_client::{
    BatchWritten, CasOutcome, Client, Compare, Error, ErrorKind, Expect, Group, ListOptions, Lock,
    MkdirOptions, New, Node, OpAnswer, PutOptions, Relation, RemoveOptions, StateWatch, TxnOp, names,
};
use futures::TryStreamExt;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, BufReader, stdin};

/// Longer than any test.
const LOCK_WAIT: Duration = Duration::from_secs(3_600);

#[derive(Default, Deserialize)]
#[serde(default)]
struct Request {
    id: u64,
    on: u64,
    op: String,
    key: String,
    keys: Vec<String>,
    items: Vec<(String, String)>,
    value: String,
    expect: Option<String>,
    new: Option<String>,
    path: String,

    addresses: Vec<String>,
    address_map: Vec<(String, String)>,
    credentials: Option<PathBuf>,
    keyspace: Option<String>,
    group: u32,
    timeout_ms: u64,

    allow_empty: bool,
    recursive: bool,
    expect_index: Option<u64>,
    update_index: Option<u64>,
    page_size: u32,
    ttl_ms: u64,

    #[serde(rename = "if")]
    when: Vec<Request>,
    then: Vec<Request>,
    #[serde(rename = "else")]
    otherwise: Vec<Request>,
}

/// What a request has made.
enum Object {
    Store(Group),
    Lock(Lock),
    Watch { _open: StateWatch },
}

type Objects = Mutex<HashMap<u64, Object>>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let objects = Arc::new(Objects::default());
    let mut lines = BufReader::new(stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        let request: Request = serde_json::from_str(&line)?;
        let objects = Arc::clone(&objects);
        tokio::spawn(async move {
            let reply = match run(&request, &objects).await {
                Ok(result) => json!({ "id": request.id, "ok": result }),
                Err(error) => json!({ "id": request.id, "error": failure(&error) }),
            };
            println!("{reply}");
        });
    }
    Ok(())
}

async fn run(request: &Request, objects: &Objects) -> Result<Value> {
    let object = match request.op.as_str() {
        "path" => {
            let key = names::path_to_key(&request.path, "/");
            return Ok(json!({ "key": key, "path": text(&names::key_to_path(&key, "/")) }));
        }
        "close" => {
            let object = objects.lock().remove(&request.on);
            if let Some(Object::Lock(lock)) = object {
                lock.close().await?;
            }
            return Ok(json!({}));
        }
        "connect" => Object::Store(connect(request).await?),
        "lock" => {
            let lock = store(request, objects)?.lock(&request.key)?;
            let token = lock.try_lock(Duration::from_millis(request.ttl_ms), LOCK_WAIT).await?;
            token.context("the lock was not granted")?;
            Object::Lock(lock)
        }
        "state" => {
            let mut watch = store(request, objects)?.watch(&request.key);
            watch.next().await?;
            Object::Watch { _open: watch }
        }
        _ => return on_keys(request, &store(request, objects)?).await,
    };
    objects.lock().insert(request.id, object);
    Ok(json!({}))
}

async fn connect(request: &Request) -> Result<Group> {
    let timeout = Duration::from_millis(request.timeout_ms);
    let builder = Client::builder().request_timeout(timeout).address_map(request.address_map.clone());
    let builder = match &request.credentials {
        Some(directory) => builder.credentials(directory),
        None => builder.without_credentials(),
    };
    let client = builder.connect_lazily(&request.addresses)?;
    Ok(match &request.keyspace {
        Some(name) => client.keyspace(name),
        None => client.group(request.group),
    })
}

fn store(request: &Request, objects: &Objects) -> Result<Group> {
    match objects.lock().get(&request.on) {
        Some(Object::Store(store)) if request.allow_empty => Ok(store.clone().with_empty_values()),
        Some(Object::Store(store)) => Ok(store.clone()),
        _ => bail!("{} is no store", request.on),
    }
}

async fn on_keys(request: &Request, store: &Group) -> Result<Value> {
    let Request { ref key, expect_index, recursive, .. } = *request;
    let put_options = PutOptions { create_parents: true, expect_index };
    Ok(match request.op.as_str() {
        "get" => json!({ "node": store.get(key).await?.as_ref().map(node) }),
        "put" => {
            let written = store.put_with(key, &request.value, put_options).await?;
            json!({ "index": written.index, "created": written.created })
        }
        "remove" => {
            let removed = store.remove_with(key, RemoveOptions { recursive, expect_index }).await?;
            json!({ "existed": removed.existed })
        }
        "mkdir" => {
            store.mkdir_with(key, MkdirOptions { create_parents: true }).await?;
            json!({})
        }
        "cas" => {
            let expect = request.expect.as_ref().map_or(Expect::Absent, |it| Expect::Value(it.as_bytes()));
            let new = request.new.as_ref().map_or(New::Delete, |it| New::Value(it.as_bytes()));
            let outcome = store.compare_and_set(key, expect, new).await?;
            json!({ "swapped": matches!(outcome, CasOutcome::Swapped { .. }) })
        }
        "list" => {
            let options = ListOptions { limit: request.page_size, recursive, ..ListOptions::default() };
            let nodes: Vec<Node> = store.list_all(key, options).try_collect().await?;
            json!({ "nodes": Vec::from_iter(nodes.iter().map(node)) })
        }
        "batch_put" => codes(&store.batch_put_with(request.items.clone(), put_options).await?),
        "batch_remove" => codes(&store.batch_remove(&request.keys).await?),
        "batch_get" => {
            let nodes = store.batch_get(&request.keys).await?.nodes;
            json!({ "nodes": Vec::from_iter(nodes.iter().map(|it| it.as_ref().map(node))) })
        }
        "txn" => transaction(request, store).await?,
        other => bail!("no such operation: {other}"),
    })
}

async fn transaction(request: &Request, store: &Group) -> Result<Value> {
    let mut txn = store.txn();
    for condition in &request.when {
        txn = txn.when(match condition.update_index {
            Some(index) => Compare::update_index(&condition.key, Relation::Equal, index),
            None => Compare::value(&condition.key, Relation::Equal, &condition.value),
        });
    }
    for request in &request.then {
        txn = txn.then(operation(request));
    }
    for request in &request.otherwise {
        txn = txn.or_else(operation(request));
    }
    let done = txn.commit().await?;
    let nodes = done.results.iter().map(|answer| match answer {
        OpAnswer::Node(found) => node(found),
        _ => Value::Null,
    });
    Ok(json!({ "succeeded": done.succeeded, "nodes": Vec::from_iter(nodes) }))
}

fn operation(request: &Request) -> TxnOp {
    match request.op.as_str() {
        "put" => TxnOp::put(&request.key, &request.value),
        "remove" => TxnOp::remove(&request.key),
        _ => TxnOp::get(&request.key),
    }
}

fn node(node: &Node) -> Value {
    json!({
        "key": text(&node.key),
        "value": node.value.as_deref().map(text),
        "dir": node.dir,
        "temp": node.temp,
        "update_index": node.update_index,
    })
}

fn codes(written: &BatchWritten) -> Value {
    json!({ "codes": Vec::from_iter(written.codes.iter().map(Code::as_str_name)) })
}

fn failure(error: &anyhow::Error) -> Value {
    let (name, is_unknown) = match error.downcast_ref::<Error>() {
        Some(error) => {
            let name = error.code().map_or(error.reason().as_str_name(), |code| code.as_str_name());
            (name, error.kind() == ErrorKind::OutcomeUnknown)
        }
        None => ("DRIVER", false),
    };
    json!({ "name": name, "unknown": is_unknown, "message": error.to_string() })
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
