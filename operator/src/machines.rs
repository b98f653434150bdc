//! A cache of machines (Kubernetes nodes), storage classes and persistent volumes. These objects are cluster-scoped,
//! and the operator may lack the permission to read them. They then count as unknown, which is distinct from absent.

mod absence;
mod affinity;
mod classes;
mod known;
mod needs;
mod portable;
mod taints;
mod volumes;
mod watch;

pub use affinity::allowed;
pub use needs::Needs;

use k8s_openapi::api::core::v1::NodeSelector;
use known::MachineCache;
use kube::Client;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch::Sender;
use volumes::Volumes;

/// Timeout of one request to the API server.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A handle to the cache of machines and volumes. Cheap to clone.
#[derive(Clone)]
pub struct Machines(Arc<Inner>);

struct Inner {
    client: Client,
    known: Mutex<MachineCache>,
    volumes: Volumes,
    /// Notified whenever a machine counts as gone.
    losses: Sender<()>,
}

/// The state of a machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Machine {
    /// The machine's `Node` object exists.
    Present {
        cordoned: bool,
        /// Whether Kubernetes receives the machine's heartbeats.
        is_reachable: bool,
        zone: Option<String>,
    },
    /// The machine has no object, but may only be registering again. Its pods may still run.
    Missing {
        /// Whether the machine was cordoned when last seen.
        cordoned: bool,
        /// The machine's last zone, as long as it is cached.
        zone: Option<String>,
    },
    /// The API server has had no such object for 40 s.
    Gone,
    /// The operator cannot read machines.
    Unknown,
}

impl Machines {
    /// Watches machines until `stop`, on a task that nobody supervises.
    #[cfg(test)]
    pub fn watch(client: Client, stop: tokio_util::sync::CancellationToken) -> Machines {
        let machines = Machines::unwatched(client);
        tokio::spawn(stop.run_until_cancelled_owned(machines.clone().watch_forever()));
        machines
    }

    /// An empty cache, which knows no machines until [`Machines::watch_forever`] runs.
    pub(crate) fn unwatched(client: Client) -> Machines {
        let (known, volumes, losses) = Default::default();
        Machines(Arc::new(Inner { client, known, volumes, losses }))
    }

    pub fn get(&self, name: &str, topology_key: &str) -> Machine {
        self.0.known.lock().machine(name, topology_key, Instant::now())
    }

    /// The address of a machine, an external one if it has any.
    pub fn address(&self, name: &str) -> Option<String> {
        self.0.known.lock().address(name)
    }

    /// The zones where pods with these needs can run. Zones whose machines are all too small count only if there are
    /// fewer than `zones_min` others.
    pub fn zones(&self, topology_key: &str, needs: &Needs, zones_min: usize) -> BTreeSet<String> {
        self.0.known.lock().zones(topology_key, needs, zones_min, Instant::now())
    }

    /// Whether the operator's role lacks the permission to read machines.
    pub fn are_forbidden(&self) -> bool {
        self.0.known.lock().are_forbidden
    }

    /// Whether a volume with this affinity is bound to machines that are all gone.
    pub fn is_lost(&self, required: &NodeSelector, topology_key: &str) -> bool {
        self.0.known.lock().is_lost(required, topology_key, Instant::now())
    }

    /// The zones in which a volume with this affinity can be used. `None` means machines without a zone.
    pub fn zones_of(&self, required: &NodeSelector, topology_key: &str) -> BTreeSet<Option<String>> {
        self.0.known.lock().zones_of(required, topology_key, Instant::now())
    }
}
