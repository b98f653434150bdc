//! The state that all parts of a client share.

use super::Dispatch;
use super::lane::LaneOptions;
use super::limiter::Limiter;
use super::numbering::Identity;
use crate::channel::connection::ClusterId;
use crate::channel::credentials::Source;
use crate::channel::{Address, Channels, ConnectSettings};
use crate::cluster_id;
use crate::route::Router;
use crate::v1::Consistency;
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use std::any::{Any, TypeId};
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone, Debug)]
pub(crate) struct Options {
    pub request_timeout: Duration,
    pub connect_timeout: Duration,
    pub consistency: Consistency,
    pub identity: Identity,
    pub exactly_once: bool,
    pub frame_ops_max: usize,
    pub small_frames_max: usize,
    pub in_flight_ops_max: usize,
    pub in_flight_bytes_max: usize,
    /// Advertised and reachable addresses.
    pub address_map: Vec<(String, String)>,
    pub cluster_id: Option<String>,
    pub credentials: Source,
    pub credentials_interval: Duration,
}

impl Options {
    pub fn lanes(&self) -> LaneOptions {
        LaneOptions {
            frame_ops_max: u32::try_from(self.frame_ops_max).unwrap_or(u32::MAX),
            small_frames_max: self.small_frames_max,
            identity: self.exactly_once.then_some(self.identity),
        }
    }
}

/// The state of a client. Its tasks hold references too, which do not keep the client open.
pub(crate) struct Shared {
    pub options: Options,
    pub channels: Channels,
    pub router: Router,
    pub limiter: Limiter,
    pub runtime: tokio::runtime::Handle,
    pub(super) dispatch: Dispatch,
}

impl Shared {
    async fn keep_up_connections(self: Arc<Self>) {
        tokio::join!(
            self.router.search(&self.channels, self.options.connect_timeout),
            self.channels.keep_renewing(self.options.credentials_interval),
        );
    }
}

/// Keeps the client open. Clients and groups hold references; dropping the last one ends the tasks.
pub(crate) struct Handle {
    shared: Arc<Shared>,
    upkeep: tokio::task::AbortHandle,
    parts: Mutex<FxHashMap<TypeId, Arc<dyn Any + Send + Sync>>>,
}

impl Handle {
    /// Starts the tasks of a client. Panics outside of a Tokio runtime.
    pub fn start(options: Options, endpoints: Vec<Address>, settings: ConnectSettings) -> Arc<Handle> {
        let connect_timeout = options.connect_timeout.min(Duration::from_secs(2));
        let cluster = options.cluster_id.as_deref().and_then(cluster_id::to_metadata);
        let cluster = cluster.map(ClusterId::from).unwrap_or_default();
        let shared = Arc::new(Shared {
            channels: Channels::new(cluster, connect_timeout, settings),
            router: Router::new(endpoints),
            limiter: Limiter::new(options.in_flight_ops_max, options.in_flight_bytes_max),
            dispatch: Dispatch::default(),
            runtime: tokio::runtime::Handle::current(),
            options,
        });
        shared.start();
        let upkeep = tokio::spawn(shared.clone().keep_up_connections()).abort_handle();
        Arc::new(Handle { shared, upkeep, parts: Mutex::default() })
    }

    pub fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    /// Returns the client-wide singleton of a type, for a higher layer. It is created on first use, and dropped with
    /// the client.
    pub fn part<T: Any + Send + Sync>(&self, make: impl FnOnce() -> T) -> Arc<T> {
        let mut parts = self.parts.lock();
        let part = parts.entry(TypeId::of::<T>()).or_insert_with(|| Arc::new(make())).clone();
        part.downcast().unwrap_or_else(|_| unreachable!("parts are kept by their type"))
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.upkeep.abort();
        self.shared.close();
    }
}
