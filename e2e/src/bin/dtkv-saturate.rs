//! One client of the Rust library that holds a lock while it puts as fast as it can. Prints the outcome as JSON.
//!
//! `e2e/upgrades` also builds this file in the package `dtkv` of earlier releases. So it may use only the library of 0.24.0
//! and the dependencies of that package, and nothing of the harness.

use dtkv_client::{AutoRenewalLock, Client, Group, Leadership};
use futures::future::join_all;
use serde_json::json;
use std::error::Error;
use std::path::Path;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tokio::sync::mpsc::unbounded_channel;
use tokio::time::sleep;

const USAGE: &str = "usage: dtkv-saturate ENDPOINTS KEYSPACE CALLERS HOLD_MS FILE; it runs while FILE exists";
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Default)]
struct Counts {
    succeeded: AtomicU64,
    failed: AtomicU64,
}

async fn keep_putting(keyspace: &Group, key: String, counts: &Counts) {
    loop {
        if keyspace.put(&key, "v").await.is_ok() {
            counts.succeeded.fetch_add(1, Relaxed);
        } else {
            counts.failed.fetch_add(1, Relaxed);
            sleep(PAUSE).await;
        }
    }
}

async fn wait_for_removal(file: &Path) {
    while file.exists() {
        sleep(PAUSE).await;
    }
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [endpoints, name, callers, hold_ms, file] = arguments.as_slice() else {
        return Err(USAGE.into());
    };
    let callers: u64 = callers.parse()?;
    let hold = Duration::from_millis(hold_ms.parse()?);
    let client = Client::connect(endpoints.split(',')).await?;
    let keyspace = client.keyspace(name);

    let (sender, mut events) = unbounded_channel();
    let renewal = AutoRenewalLock::start(keyspace.lock("held")?, hold, move |event| {
        sender.send(event).ok();
    })?;
    let Some(Leadership::Acquired(token)) = events.recv().await else {
        return Err("the lock was not acquired".into());
    };

    let counts = Counts::default();
    let began = Instant::now();
    let puts = join_all((0..callers).map(|number| keep_putting(&keyspace, format!("key{number}"), &counts)));
    tokio::select! {
        _ = puts => {}
        () = wait_for_removal(Path::new(file)) => {}
    }

    let outcome = json!({
        "puts": counts.succeeded.load(Relaxed),
        "failed_puts": counts.failed.load(Relaxed),
        "seconds": began.elapsed().as_secs_f64(),
        // The library acquires a lost lock again, so holding it at the end is not enough.
        "was_lock_lost": events.try_recv().is_ok(),
        "first_token": token.fencing_token(),
        "last_token": renewal.lock().token().map(|last| last.fencing_token()),
    });
    println!("{outcome}");
    Ok(())
}
