//! Caches the keys of an OpenID Connect provider. One task refreshes them at an interval, and for an unknown key id with
//! a rate limit. A failed refresh keeps the cached keys.

mod fetch;

use super::jwt::KeySet;
use dtkv_credentials::oidc::Provider;
use futures::FutureExt;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

/// The delay after a refresh that failed, or that a token with an unknown key id requested.
const PAUSE: Duration = Duration::from_secs(5);
/// How long a call waits for a refresh.
const WAIT_MAX: Duration = Duration::from_secs(2);

pub(super) struct Discovery {
    provider: Provider,
    state: watch::Sender<State>,
    requested: Notify,
}

#[derive(Default)]
struct State {
    /// The cached keys. `None` until a refresh has succeeded.
    keys: Option<Arc<KeySet>>,
    /// Why the last refresh has failed.
    problem: Option<String>,
    is_rate_limited: bool,
}

/// The result of one refresh.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Refresh {
    Changed,
    Unchanged,
    Failed,
}

impl Refresh {
    pub const ALL: [Refresh; 3] = [Refresh::Changed, Refresh::Unchanged, Refresh::Failed];

    pub fn label(self) -> &'static str {
        match self {
            Refresh::Changed => "changed",
            Refresh::Unchanged => "unchanged",
            Refresh::Failed => "failed",
        }
    }
}

impl Discovery {
    pub fn new(provider: &Provider) -> Discovery {
        Discovery { provider: provider.clone(), state: watch::Sender::default(), requested: Notify::new() }
    }

    /// Whether the cached keys are valid for this version of a provider's section.
    pub fn serves(&self, provider: &Provider) -> bool {
        (&self.provider.url, &self.provider.ca) == (&provider.url, &provider.ca)
    }

    pub fn keys(&self) -> Arc<KeySet> {
        self.state.borrow().keys.clone().unwrap_or_default()
    }

    pub fn has_fetched(&self) -> bool {
        self.state.borrow().keys.is_some()
    }

    pub fn problem(&self) -> Option<String> {
        self.state.borrow().problem.clone()
    }

    /// Asks for a refresh, and waits briefly for it unless the rate limit defers it.
    pub async fn request_refresh(&self) {
        let mut state = self.state.subscribe();
        self.requested.notify_one();
        let is_deferred = state.borrow().is_rate_limited;
        if !is_deferred {
            let _ = timeout(WAIT_MAX, state.changed()).await;
        }
    }

    /// Refreshes the keys for ever, and reports each result once it is in effect.
    pub async fn run(&self, interval: Duration, report: impl Fn(Refresh)) -> Infallible {
        let mut is_requested = false;
        self.lift_rate_limit();
        loop {
            let fetched = fetch::keys(&self.provider).await;
            // This refresh has served the requests that came during it.
            let _ = self.requested.notified().now_or_never();
            let has_failed = fetched.is_err();
            report(self.store(fetched, is_requested || has_failed));
            if is_requested || has_failed {
                sleep(PAUSE.min(interval)).await;
            }
            if !has_failed {
                self.lift_rate_limit();
                is_requested = timeout(interval, self.requested.notified()).await.is_ok();
            }
        }
    }

    fn store(&self, fetched: Result<KeySet, String>, is_rate_limited: bool) -> Refresh {
        let url = &self.provider.url;
        let cached = self.state.borrow().keys.clone();
        let (refresh, keys, problem) = match fetched {
            Ok(keys) if Some(&keys) == cached.as_deref() => (Refresh::Unchanged, cached, None),
            Ok(keys) => (Refresh::Changed, Some(Arc::new(keys)), None),
            // The text may quote the provider, and `dtkv status` prints it, so remove control characters.
            Err(problem) => (Refresh::Failed, cached, Some(problem.replace(char::is_control, "?"))),
        };
        match (&problem, self.problem()) {
            (Some(problem), before) if before.as_ref() != Some(problem) => {
                tracing::warn!(url, problem, "cannot fetch the keys of an issuer");
            }
            (None, before) if before.is_some() || refresh == Refresh::Changed => {
                tracing::info!(url, keys = keys.as_deref().map(KeySet::len), "fetched the keys of an issuer");
            }
            _ => {}
        }
        self.state.send_replace(State { keys, problem, is_rate_limited });
        refresh
    }

    fn lift_rate_limit(&self) {
        // Do not notify: callers wait only for the end of a refresh.
        self.state.send_if_modified(|state| {
            state.is_rate_limited = false;
            false
        });
    }
}
