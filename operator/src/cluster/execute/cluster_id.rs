//! Records the id of a cluster, and with it whether the cluster has TLS by default.

use super::Executor;
use crate::cluster::identity::{self, PermanentRecord};
use crate::cluster::security::check::has_tls;
use crate::cluster::status::undeclared;
use crate::failure::Failure;
use dtkv_crds::{DtKvCluster, TlsMode, names};
use kube::ResourceExt;

impl Executor<'_> {
    /// Records a new cluster id, or `adopt`, the id found on existing volumes. An adopted cluster keeps its earlier TLS
    /// default and its number of `groups`.
    pub(super) async fn record_cluster_id(
        &self,
        adopt: Option<&str>,
        groups: u32,
        cluster: &mut DtKvCluster,
    ) -> Result<(), Failure> {
        let id = &adopt.map_or_else(|| uuid::Uuid::new_v4().to_string(), str::to_owned);
        let had_tls = self.volumes.values().map(ResourceExt::annotations).any(|annotations| {
            annotations.get(names::ANNOTATION_CLUSTER_ID) == Some(id)
                && annotations.contains_key(names::ANNOTATION_TLS_DEFAULT)
        });
        let default = (had_tls || (adopt.is_none() && has_tls(&cluster.spec))).then_some(TlsMode::Optional);
        let record = |default| {
            move |kept: &mut PermanentRecord| {
                kept.tls_default = default;
                kept.groups_made = kept.groups_made.max(Some(groups).filter(|groups| *groups > 0));
                kept.record_cluster_id(id)
            }
        };
        match identity::change(self.api, cluster, record(default)).await {
            // Older CRDs have no TLS fields.
            Err(failure) if !undeclared(&failure.to_string()).is_empty() => {
                identity::change(self.api, cluster, record(None)).await
            }
            outcome => outcome,
        }
    }
}
