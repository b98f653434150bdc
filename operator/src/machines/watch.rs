//! Watches machines, and asks the API server directly for those that the watch lacks.

use super::Machines;
use super::absence::{HOSTNAME, MachineRef};
use crate::backoff;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use k8s_openapi::api::core::v1::Node;
use kube::Api;
use kube::api::ListParams;
use kube::runtime::watcher;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// Timeout of the search for a machine. A search by label takes long in a large cluster.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);
/// How often to check whether the API server has to be asked for a machine.
const TICK_INTERVAL: Duration = Duration::from_secs(1);

impl Machines {
    /// Keeps the state up to date. Never returns.
    pub(crate) async fn watch_forever(self) {
        let asks = async {
            loop {
                self.ask(Instant::now()).await;
                tokio::time::sleep(TICK_INTERVAL).await;
            }
        };
        tokio::join!(self.follow(), asks);
    }

    /// Watches machines, and relists them all whenever the watch fails, because it may have missed events.
    async fn follow(&self) {
        let mut failures = 0;
        loop {
            let begun = Instant::now();
            let outcome = self.follow_until_it_breaks().await;
            {
                let mut known = self.0.known.lock();
                known.watch_interrupted();
                known.are_forbidden = outcome.as_ref().is_err_and(is_forbidden);
            }
            let why = outcome.err().map_or_else(|| "the watch ended".to_owned(), |error| error.to_string());
            failures = if begun.elapsed() > backoff::LONGEST { 1 } else { failures + 1 };
            match failures {
                1 => tracing::warn!(
                    why,
                    "cannot watch machines (Kubernetes nodes), so lost machines are not detected"
                ),
                _ => tracing::debug!(why, "cannot watch machines"),
            }
            tokio::time::sleep(backoff::delay(failures, rand::random())).await;
        }
    }

    async fn follow_until_it_breaks(&self) -> watcher::Result<()> {
        let mut events = watcher(Api::<Node>::all(self.0.client.clone()), watcher::Config::default()).boxed();
        while let Some(event) = events.try_next().await? {
            self.0.known.lock().apply_event(event, Instant::now());
        }
        Ok(())
    }

    /// Asks the API server for every machine that is due.
    pub(super) async fn ask(&self, now: Instant) {
        let begun = Instant::now();
        let due = self.0.known.lock().due(now);
        for sought in due {
            let asked = tokio::time::timeout(LOOKUP_TIMEOUT, self.is_missing(&sought)).await;
            let is_missing = asked.ok().and_then(Result::ok);
            if self.0.known.lock().answered(&sought, is_missing, now + begun.elapsed()) {
                tracing::info!(machine = sought.name(), "the machine is gone");
                self.0.losses.send_replace(());
            }
        }
    }

    /// Whether the API server has no such machine.
    async fn is_missing(&self, sought: &MachineRef) -> kube::Result<bool> {
        let api: Api<Node> = Api::all(self.0.client.clone());
        let name = sought.name();
        let labels = match sought {
            MachineRef::Named(_) => BTreeSet::new(),
            MachineRef::Labelled { key, .. } => BTreeSet::from([key.as_str(), HOSTNAME]),
        };
        if api.get_metadata_opt(name).await?.is_some() {
            return Ok(false);
        }
        for label in labels {
            let params = ListParams::default().labels(&format!("{label}={name}"));
            if !api.list_metadata(&params).await?.items.is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Yields an item whenever a machine counts as gone.
    pub fn losses(&self) -> impl Stream<Item = ()> + Send + use<> {
        stream::unfold(self.0.losses.subscribe(), async |mut losses| {
            losses.changed().await.ok()?;
            Some(((), losses))
        })
    }
}

/// Whether the operator may not read machines. Only a refused list counts: if just the watch is refused, listing still
/// works.
fn is_forbidden(error: &watcher::Error) -> bool {
    matches!(error, watcher::Error::InitialListFailed(kube::Error::Api(refusal)) if refusal.code == 403)
}

#[cfg(test)]
mod tests;
