//! Records the id of a cluster.

use super::Executor;
use crate::cluster::identity::{self, PermanentRecord};
use crate::failure::Failure;
use dtkv_crds::DtKvCluster;

impl Executor<'_> {
    /// Records a new cluster id, or `adopt`, the id found on existing volumes. An adopted cluster keeps its number of
    /// `groups`.
    pub(super) async fn record_cluster_id(
        &self,
        adopt: Option<&str>,
        groups: u32,
        cluster: &mut DtKvCluster,
    ) -> Result<(), Failure> {
        let id = adopt.map_or_else(|| uuid::Uuid::new_v4().to_string(), str::to_owned);
        let record = |kept: &mut PermanentRecord| {
            kept.groups_made = kept.groups_made.max(Some(groups).filter(|groups| *groups > 0));
            kept.record_cluster_id(&id)
        };
        identity::change(self.api, cluster, record).await
    }
}
