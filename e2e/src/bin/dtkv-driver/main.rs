//! The [driver](dtkv_e2e::languages::Driver) of the Rust client.

mod keys;
mod objects;
mod output;
mod request;

use anyhow::{Context, Result};
use dtkv_client::{Client, Secrets, names};
use objects::Object;
use output::{send, text};
use parking_lot::Mutex;
use request::Request;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, BufReader, stdin};
use tokio::sync::{RwLock, watch};

/// An object that several requests can use at once.
struct Entry {
    /// The request id of the store that created the object.
    store: u64,
    /// `None` once the object is closed.
    object: RwLock<Option<Object>>,
    /// Ends the requests that wait on the object.
    is_closing: watch::Sender<bool>,
}

/// The open objects, by the id of the request that created each.
#[derive(Default)]
struct Objects(Mutex<BTreeMap<u64, Arc<Entry>>>);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let objects = Arc::new(Objects::default());
    let mut lines = BufReader::new(stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        let request: Request = serde_json::from_str(&line)?;
        let objects = Arc::clone(&objects);
        tokio::spawn(async move {
            match objects.run(&request).await {
                Ok(result) => send(request.id, "ok", result),
                Err(error) => send(request.id, "error", output::failure(&error)),
            }
        });
    }
    Ok(())
}

impl Objects {
    async fn run(&self, request: &Request) -> Result<Value> {
        match request.op.as_str() {
            "path" => {
                let key = names::path_to_key(&request.path, "/");
                Ok(json!({ "key": key, "path": text(&names::key_to_path(&key, "/")) }))
            }
            "connect" => Ok(self.add(request, Some(connect(request)?))),
            "close" => self.close(request.on).await.map(|()| json!({})),
            _ => {
                let entry = self.find(request.on)?;
                let mut is_closing = entry.is_closing.subscribe();
                let object = entry.object.read().await;
                tokio::select! {
                    result = self.run_on(object.as_ref().context("it is closed")?, request) => result,
                    _ = is_closing.wait_for(|is_closing| *is_closing) => Ok(json!({})),
                }
            }
        }
    }

    async fn run_on(&self, object: &Object, request: &Request) -> Result<Value> {
        let Object::Store { group, .. } = object else { return object.run(request).await };
        let mut store = group.clone().with_reason(&request.reason);
        if request.allow_empty {
            store = store.with_empty_values();
        }
        if let Some(guard) = request.guard {
            let entry = self.find(guard)?;
            let holder = entry.object.read().await;
            store = store.guarded(holder.as_ref().and_then(Object::token).context("the guard is no lock")?);
        }
        match request.op.as_str() {
            "calls" => object.run(request).await,
            op if Object::MAKERS.contains(&op) => Ok(self.add(request, Object::make(request, &store).await?)),
            _ => keys::run(request, &store).await,
        }
    }

    fn add(&self, request: &Request, object: Option<Object>) -> Value {
        let token = object.as_ref().and_then(Object::token).map(|token| token.fencing_token());
        let entry =
            Entry { store: request.on, object: RwLock::new(object), is_closing: watch::Sender::new(false) };
        self.0.lock().insert(request.id, Arc::new(entry));
        json!({ "token": token })
    }

    fn find(&self, id: u64) -> Result<Arc<Entry>> {
        self.0.lock().get(&id).cloned().with_context(|| format!("no object {id}"))
    }

    /// Closes an object. Closing a store also closes its objects, as the clients of the other languages do.
    async fn close(&self, id: u64) -> Result<()> {
        let closed: Vec<_> =
            self.0.lock().extract_if(.., |own, entry| *own == id || entry.store == id).collect();
        for (_, entry) in closed {
            entry.is_closing.send_replace(true);
            let object = entry.object.write().await.take();
            if let Some(object) = object {
                object.close().await?;
            }
        }
        Ok(())
    }
}

fn connect(request: &Request) -> Result<Object> {
    let calls = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&calls);
    let builder = Client::builder()
        .request_timeout(Duration::from_millis(request.timeout_ms))
        .address_map(request.address_map.clone())
        .credentials_interval(Duration::from_secs(1))
        .interceptor(move |_, _| _ = counter.fetch_add(1, Ordering::Relaxed));
    let builder = match request.credentials.clone() {
        Some(directory) if request.in_memory => builder.secrets(move || Ok(read_secrets(&directory)?)),
        Some(directory) => builder.credentials(directory),
        None => builder.without_credentials(),
    };
    let client = builder.connect_lazily(&request.addresses)?;
    let group = match &request.keyspace {
        Some(name) => client.keyspace(name),
        None => client.group(request.group),
    };
    Ok(Object::Store { group, calls })
}

fn read_secrets(directory: &Path) -> std::io::Result<Secrets> {
    let ca = std::fs::read_to_string(directory.join("ca.crt"))?;
    let token = std::fs::read_to_string(directory.join("token"))?;
    Ok(Secrets::default().ca(&ca).token(&token))
}
