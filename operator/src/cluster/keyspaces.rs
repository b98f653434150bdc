//! Reads, admits and reports on the `DtKvKeyspace` objects of a cluster. Tenants write these objects, so a failure to
//! read or serve one never fails the cluster's reconcile.

mod admit;
mod config_map;
mod history;
mod rate_limits;
pub mod report;
mod restored;
pub mod stalled;
mod status;
pub mod strays;

use super::specification::validate::{is_at_least, is_version_at_least};
use crate::api::{Cursor, Lean, Namespaced};
use crate::failure::{Failure, is_not_found};
use dtkv_client::v1::GroupStatus;
use dtkv_client::v1::keyspace::State;
use dtkv_crds::{Allowance, DtKvCluster, DtKvKeyspace, condition};
use dtkv_operator_decide::decision::{Condition, Truth};
use dtkv_operator_decide::draft::list;
use dtkv_operator_decide::keyspace::{Catalog, Rates, Wanted};
use futures::{StreamExt, stream};
use kube::ResourceExt;
use std::collections::BTreeMap;

/// The first node version with keyspaces. Earlier nodes refuse an access file that names a keyspace.
pub const SINCE: (u64, u64) = (0, 22);
/// The message for objects that need later nodes.
pub const TOO_OLD: &str = "keyspaces require 0.22.0 or later on all nodes; raise spec.version of the cluster";
/// Objects per request.
const PAGE: u32 = 64;
/// Maximum number of objects in one namespace.
const OBJECTS_MAX: usize = 256;
/// Maximum number of namespaces that are read concurrently.
const CONCURRENCY_MAX: usize = 4;

/// The reason and message of a condition.
type Finding = (&'static str, String);

/// The objects in the allowed namespaces, and what the last observation of the store means for them.
#[derive(Default)]
pub struct Keyspaces {
    /// Sorted by age, the oldest first, so that a new object displaces no other in admission.
    pub objects: Vec<DtKvKeyspace>,
    /// The namespaces whose objects could not be read.
    pub unread: BTreeMap<String, Failure>,
    lacks_crd: bool,
    /// Bytes by group id.
    sizes: admit::Sizes,
    histories: history::Histories,
    /// Whether a shard has yet to apply new history limits, for which its object is waiting.
    pub awaits_history: bool,
    /// Why an object does not get what it specifies, by the name of its keyspace.
    refused: BTreeMap<String, Finding>,
}

/// Whether both the specified and the running version support keyspaces.
pub fn are_supported(cluster: &DtKvCluster) -> bool {
    let running = cluster.status.as_ref().and_then(|status| status.version.as_deref());
    is_at_least(&cluster.spec, SINCE) && running.is_none_or(|version| is_version_at_least(version, SINCE))
}

impl Keyspaces {
    /// Lists each allowed namespace separately, so that one tenant's objects cannot hide another's.
    pub async fn read(api: &Namespaced, cluster: &DtKvCluster) -> Keyspaces {
        let own = &(cluster.namespace().unwrap_or_default(), cluster.name_any());
        let namespaces = cluster.spec.keyspaces.iter().map(|it| it.namespace.clone());
        let calls: Vec<_> =
            namespaces.map(|it| async move { (objects_in(api.within(&it), own).await, it) }).collect();
        let mut all = Keyspaces::default();
        for (objects, namespace) in stream::iter(calls).buffered(CONCURRENCY_MAX).collect::<Vec<_>>().await {
            match objects {
                Ok(objects) => all.objects.extend(objects),
                Err(Failure::Api { error, .. }) if is_not_found(&error) => all.lacks_crd = true,
                Err(failure) => drop(all.unread.insert(namespace, failure)),
            }
        }
        all.objects.sort_by_cached_key(|it| (it.creation_timestamp(), it.keyspace()));
        all
    }

    /// Runs admission. Returns the keyspaces that the decision may create, change or destroy, and the rate limits that
    /// it should set.
    pub fn admit(
        &mut self,
        allowances: &[Allowance],
        catalog: &Catalog,
        replicas: &[GroupStatus],
    ) -> (BTreeMap<String, Wanted>, BTreeMap<String, Rates>) {
        self.sizes = admit::Sizes::of(replicas);
        self.histories = history::Histories::of(replicas);
        let mut ready = catalog.entries().filter(|entry| entry.state() == State::Ready);
        self.awaits_history = ready.any(|entry| self.histories.lag_behind(entry));
        let admitted = admit::admit(&self.objects, allowances, catalog, &self.sizes);
        self.refused = admitted.refused;
        (admitted.wanted, rate_limits::wanted(&self.objects, allowances, catalog))
    }

    /// The condition `KeyspacesObserved`.
    pub fn condition(&self) -> Condition {
        let (status, reason, message) = match self.unread.values().next() {
            _ if self.lacks_crd => {
                let advice = "DtKvKeyspace is not defined; install the definitions (CRDs) of this release";
                (Truth::False, "DefinitionMissing", advice.to_owned())
            }
            Some(failure) => {
                let (reason, why) = if failure.is_not_permitted() {
                    (
                        "Forbidden",
                        "the operator may not read the objects; set rbac.keyspaceNamespaces of its chart"
                            .to_owned(),
                    )
                } else {
                    ("NotRead", failure.to_string())
                };
                (
                    Truth::False,
                    reason,
                    format!("keyspaces and rights of {} stay as they are: {why}", list(self.unread.keys())),
                )
            }
            None => (Truth::True, "Observed", format!("DtKvKeyspace objects: {}", self.objects.len())),
        };
        Condition { kind: condition::KEYSPACES_OBSERVED, status, reason, message }
    }
}

async fn objects_in(api: Namespaced, cluster: &(String, String)) -> Result<Vec<DtKvKeyspace>, Failure> {
    let mut ours = Vec::new();
    let mut count = 0;
    let mut cursor = Cursor::new(PAGE);
    loop {
        let page = api.page::<Lean<DtKvKeyspace>>("", &mut cursor).await?;
        count += page.len();
        if count > OBJECTS_MAX {
            return Err(Failure::Unusable(format!(
                "a namespace can have {OBJECTS_MAX} DtKvKeyspace objects; delete some"
            )));
        }
        let readable = page.into_iter().filter_map(Lean::parse);
        ours.extend(
            readable.filter(|it| it.cluster() == *cluster && it.metadata.deletion_timestamp.is_none()),
        );
        if cursor.has_ended() {
            return Ok(ours);
        }
    }
}

/// Formats a size with a binary suffix, like `1.5Gi`.
fn size(bytes: u64) -> String {
    let units = [("Ti", 1_u64 << 40), ("Gi", 1 << 30), ("Mi", 1 << 20), ("Ki", 1 << 10)];
    let (suffix, unit) = units.into_iter().find(|(_, unit)| bytes >= *unit).unwrap_or(("", 1));
    format!("{}{suffix}", (bytes as f64 / unit as f64 * 10.0).floor() / 10.0)
}
