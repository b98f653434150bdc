//! A client that keeps state in the store: a lock, a session with its numbered writes, and a watch.

use anyhow::{Context, Result, ensure};
use dtkv_client::{Error, Group, MkdirOptions};
use std::time::Duration;

const HOLD: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(200);

/// Writes its fencing token under the lock again and again, and prints each value that its watch delivers.
///
/// # Errors
/// When the watch ends, or a token or an index decreases.
pub async fn hold(group: &Group, run: &str) -> Result<()> {
    let directory = super::directory(run);
    let lock = group.lock(format!("{directory}.lock"))?;
    let key = format!("{directory}.token");
    let write = async || {
        group.mkdir_with(&directory, MkdirOptions { create_parents: true }).await?;
        let token = match lock.token() {
            Some(_) => Some(lock.update_lease(HOLD).await?),
            None => lock.try_lock(HOLD, HOLD).await?,
        };
        let Some(token) = token else { return Ok(None) };
        let written = group.guarded(&token).put(&key, token.fencing_token().to_string()).await?;
        Ok::<_, Error>(Some((token.fencing_token(), written.index)))
    };
    let writing = async {
        let mut last = (0, 0);
        loop {
            match write().await {
                Ok(Some(now)) => {
                    ensure!(
                        now.0 >= last.0 && now.1 > last.1,
                        "token and index went from {last:?} to {now:?}"
                    );
                    last = now;
                }
                Ok(None) => {}
                Err(error) => eprintln!("retrying: {error}"),
            }
            tokio::time::sleep(PAUSE).await;
        }
    };
    let watching = async {
        let mut watch = group.watch(&key);
        loop {
            if let Some(value) = watch.next().await.context("the watch has ended")?.value() {
                println!("{}", String::from_utf8_lossy(value));
            }
        }
    };
    tokio::select! { ended = writing => ended, ended = watching => ended }
}
