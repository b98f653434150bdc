//! Waits for a state of one object with a watch, which costs nothing while the object does not change.

use anyhow::{Result, bail};
use futures::TryStreamExt;
use kube::api::{ListParams, WatchEvent, WatchParams};
use kube::{Api, Resource};
use serde::de::DeserializeOwned;
use std::fmt::Debug;
use std::pin::pin;
use std::time::Duration;

/// Pause after a watch has ended or failed, as it does when the API server restarts or a CRD changes.
const RETRY: Duration = Duration::from_millis(200);

/// Waits until `wanted` accepts the state of an object, and returns that state, which is `None` for a missing object.
///
/// # Errors
/// With the last state and the last error of the API server, when that takes too long.
pub async fn until<K>(
    api: &Api<K>,
    name: &str,
    within: Duration,
    wanted: &dyn Fn(Option<&K>) -> bool,
) -> Result<Option<K>>
where
    K: Resource + Clone + DeserializeOwned + Debug,
{
    let mut state = None;
    let mut failure = String::new();
    let watches = async {
        loop {
            match follow(api, name, wanted, &mut state).await {
                Ok(true) => return,
                Ok(false) => {}
                Err(error) => failure = format!("; last error: {error:#}"),
            }
            tokio::time::sleep(RETRY).await;
        }
    };
    if tokio::time::timeout(within, watches).await.is_ok() {
        return Ok(state);
    }
    match state {
        Some(object) => bail!("timed out after {within:?}{failure}; it was last seen as {object:?}"),
        None => bail!("timed out after {within:?}{failure}; it was not found"),
    }
}

/// Keeps `state` up to date. Returns true when `wanted` accepts it, and false when the watch ends.
async fn follow<K>(
    api: &Api<K>,
    name: &str,
    wanted: &dyn Fn(Option<&K>) -> bool,
    state: &mut Option<K>,
) -> Result<bool>
where
    K: Resource + Clone + DeserializeOwned + Debug,
{
    // A list includes all earlier writes of the test. A watch alone could begin with an older state from a cache.
    let selector = format!("metadata.name={name}");
    let mut list = api.list(&ListParams::default().fields(&selector)).await?;
    *state = list.items.pop();
    if wanted(state.as_ref()) {
        return Ok(true);
    }
    let version = list.metadata.resource_version.unwrap_or_default();
    let mut events = pin!(api.watch(&WatchParams::default().fields(&selector), &version).await?);
    while let Some(event) = events.try_next().await? {
        *state = match event {
            WatchEvent::Added(object) | WatchEvent::Modified(object) => Some(object),
            WatchEvent::Deleted(_) => None,
            WatchEvent::Bookmark(_) => continue,
            WatchEvent::Error(status) => bail!("the watch failed: {}", status.message),
        };
        if wanted(state.as_ref()) {
            return Ok(true);
        }
    }
    Ok(false)
}
