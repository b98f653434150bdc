//! Writes the ConfigMap and the status of each `DtKvKeyspace` at the end of a reconcile.

use super::{Finding, TOO_OLD, are_supported, config_map, rate_limits, restored, status};
use crate::api::Namespaced;
use crate::cluster::apply::json;
use crate::cluster::objects::Objects;
use crate::cluster::security::report::ForKeyspaces;
use crate::context::Context;
use dtkv_client::v1::Keyspace;
use dtkv_client::v1::keyspace::State;
use dtkv_crds::{DtKvKeyspace, DtKvKeyspaceStatus, condition, names};
use dtkv_operator_decide::keyspace::Catalog;
use dtkv_operator_decide::observed::{Cluster, Seconds};
use futures::{StreamExt, stream};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::{Resource, ResourceExt};
use std::collections::{BTreeMap, BTreeSet};
use xxhash_rust::xxh3::xxh3_64;

/// Maximum number of objects that are processed concurrently.
const CONCURRENCY_MAX: usize = 16;
/// Minimum time between two updates of the usage, because each status write triggers another reconcile.
const USAGE_INTERVAL: Seconds = 10;
/// Time after which unchanged ConfigMaps are read again.
const CHECK_INTERVAL: Seconds = 60;
/// The message while no cause of a wait is known.
const WAITING: &str = "waiting for the cluster";

/// A cache across reconciles, which avoids an API request for each keyspace in each reconcile.
#[derive(Clone, Debug, Default)]
pub struct Reported {
    usage_at: Seconds,
    checked_at: Seconds,
    /// Hashes of the ConfigMaps that were verified, or found missing, since `checked_at`.
    config_maps: BTreeSet<u64>,
}

/// The results of a reconcile, from which the keyspace reports are written.
pub struct Report<'a> {
    /// Holds the [`Reported`] cache.
    pub context: &'a Context,
    /// The objects of the cluster.
    pub objects: &'a Objects,
    /// The observed cluster, with its catalog and shards.
    pub observed: &'a Cluster,
    /// What the operator is waiting for, by keyspace.
    pub waits: &'a BTreeMap<String, String>,
    /// Whether the cluster is paused, or has work that has not stalled.
    pub is_wait_expected: bool,
    /// The cluster's access rules and CAs.
    pub security: ForKeyspaces<'a>,
}

impl Report<'_> {
    /// Writes what has changed. Failures are shown on the object, or else logged. Returns the namespaces in which a
    /// ConfigMap may be outdated, each with a cause.
    pub async fn write(&self, api: &Namespaced) -> BTreeMap<String, String> {
        let now = self.observed.now;
        let updates_usage = self.remember(|reported| {
            if is_due(&mut reported.checked_at, CHECK_INTERVAL, now) {
                reported.config_maps.clear();
            }
            is_due(&mut reported.usage_at, USAGE_INTERVAL, now)
        });
        let calls: Vec<_> =
            self.objects.keyspaces.objects.iter().map(|it| self.write_one(api, it, updates_usage)).collect();
        let outdated: Vec<_> = stream::iter(calls).buffer_unordered(CONCURRENCY_MAX).collect().await;
        // Sorting keeps the reported cause from changing with the order of the answers.
        let sorted: BTreeSet<(String, String)> = outdated.into_iter().flatten().collect();
        sorted.into_iter().collect()
    }

    fn remember<T>(&self, change: impl FnOnce(&mut Reported) -> T) -> T {
        self.context.remember(self.objects.uid(), |known| change(&mut known.keyspaces))
    }

    /// Returns the namespace and the cause if clients of the keyspace may have an outdated ConfigMap.
    async fn write_one(
        &self,
        api: &Namespaced,
        object: &DtKvKeyspace,
        updates_usage: bool,
    ) -> Option<(String, String)> {
        let api = api.within(&object.namespace().unwrap_or_default());
        let keyspace = object.keyspace();
        let mut wanted = status::of(object);
        match self.observed.catalog.entry(&keyspace) {
            Some(entry) if entry.state() == State::Destroying => status::clear_figures(&mut wanted),
            Some(entry) => {
                let used = match wanted.used_bytes {
                    Some(shown) if !updates_usage => shown,
                    _ => self.objects.keyspaces.sizes.used(entry),
                };
                status::set_figures(&mut wanted, entry, used, self.serving(entry));
                let histories = &self.objects.keyspaces.histories;
                wanted.history = histories.status(object, entry, updates_usage, Timestamp::now());
                wanted.rate_limits = rate_limits::status(self.observed, entry);
            }
            None if self.knows_catalog() && object.asks_to_destroy() => status::clear_figures(&mut wanted),
            None if self.knows_catalog() => wanted.serving_shards = wanted.shards.and(Some(0)),
            None => {}
        }
        self.report_restore(object, &mut wanted).await;
        let mut ready = self.check_store(object).and_then(|()| self.check_rules(object));
        let mut outdated = None;
        // New pods wait for the ConfigMap, so create it only when ready. Once it exists, always update it: running pods
        // need new CAs.
        if ready.is_ok() || wanted.config_map.is_some() || self.finds_config_map(&api, object).await {
            match self.publish(&api, object).await {
                Ok(()) => {
                    wanted.config_map = Some(names::keyspace_config(&object.name_any()));
                    wanted.pod_spec = self.security.trust.map(|trust| config_map::pod_spec(object, trust));
                }
                Err(finding) => {
                    outdated = object.namespace().map(|namespace| (namespace, finding.1.clone()));
                    ready = ready.and(Err(finding));
                }
            }
        }
        let finding = ready.err().unwrap_or_else(|| self.conclusion(object));
        status::set_ready(&mut wanted, finding, self.is_wait_expected);
        status::set_enforced(&mut wanted, &self.security, self.security.left_out.get(&keyspace));
        let name = object.name_any();
        let live = object.status.as_ref().map(json);
        if let Err(failure) = crate::cluster::status::write::<DtKvKeyspace>(&api, &name, live, &wanted).await
        {
            tracing::warn!(keyspace, %failure, "cannot write the status of a keyspace");
        }
        outdated.filter(|_| !object.asks_to_destroy())
    }

    /// Warns if a keyspace was missing from the restored backup. The event goes to the cluster's object, because the
    /// operator may not write events in tenants' namespaces.
    async fn report_restore(&self, object: &DtKvKeyspace, status: &mut DtKvKeyspaceStatus) {
        let cluster = &self.objects.cluster;
        let warning =
            if self.knows_catalog() { restored::warning(object, cluster, self.observed) } else { None };
        restored::set(status, object, self.observed, warning.as_deref());
        if let Some(warning) = warning {
            let about = cluster.object_ref(&());
            self.context.events.publish(&about, true, restored::NOT_RESTORED, &warning).await;
        }
    }

    /// Whether the observed catalog, or its absence, can be trusted. A silent node, or a backup that is being restored,
    /// may have a catalog that no other node knows.
    fn knows_catalog(&self) -> bool {
        let mut nodes = self.observed.nodes.values().filter(|node| node.object.is_some());
        self.observed.identity.bootstrapped
            && match self.observed.catalog {
                Catalog::Absent => nodes.all(|node| node.store.answer().is_some()),
                Catalog::Unreadable => false,
                Catalog::Read { .. } => true,
            }
    }

    fn serving(&self, entry: &Keyspace) -> u32 {
        self.observed
            .groups
            .range(entry.group_ids())
            .map(|(_, shard)| u32::from(shard.leader.is_some()))
            .sum()
    }

    /// Whether the catalog or a shard has yet to apply the object's history limits. Pods wait for that, so that every
    /// write is recorded.
    fn lacks_history(&self, entry: &Keyspace) -> bool {
        let wanted = self.observed.keyspaces.get(&entry.name).filter(|wanted| wanted.history.is_some());
        wanted.is_some_and(|wanted| {
            wanted.lacks_history(entry) || self.objects.keyspaces.histories.lag_behind(entry)
        })
    }

    fn check_store(&self, object: &DtKvKeyspace) -> Result<(), Finding> {
        let keyspace = object.keyspace();
        let entry = self.observed.catalog.entry(&keyspace);
        let wait = self.waits.get(&keyspace);
        let pause = self.observed.is_paused_by_user().then_some("the cluster is paused");
        let obstacle = pause.or(wait.map(String::as_str));
        let waiting = |reason| (reason, obstacle.unwrap_or(WAITING).to_owned());
        if !are_supported(&self.objects.cluster) {
            return Err(("NodesTooOld", TOO_OLD.to_owned()));
        }
        let refusal = self.objects.keyspaces.refused.get(&keyspace);
        if let Some(refusal) = refusal.filter(|(reason, _)| *reason != status::LOST || self.knows_catalog()) {
            return Err(refusal.clone());
        }
        Err(match entry {
            _ if !self.knows_catalog() => {
                let why = "the cluster is starting, or its catalog cannot be read; existing keyspaces may still serve";
                (status::UNKNOWN, why.to_owned())
            }
            None if object.asks_to_destroy() && wait.is_none() => (
                status::DESTROYED,
                "the data is deleted; delete this object, or remove spec.destroy to begin empty".to_owned(),
            ),
            _ if object.asks_to_destroy() => waiting("Destroying"),
            Some(entry) if entry.state() == State::Ready => match entry.shards - self.serving(entry) {
                0 if self
                    .observed
                    .keyspaces
                    .get(&keyspace)
                    .is_some_and(|it| it.quota_bytes != entry.quota_bytes) =>
                {
                    waiting("ChangingQuota")
                }
                0 if self.lacks_history(entry) => waiting("ChangingHistory"),
                0 if entry.shards < object.spec.shards => too_few_shards(entry, object.spec.shards, obstacle),
                0 if rate_limits::are_in_force(self.observed, entry) => return Ok(()),
                0 if self.observed.enforces_rate_limits() => waiting("ChangingRateLimits"),
                0 => ("NodesTooOld", rate_limits::TOO_OLD.to_owned()),
                lost => (
                    "Unavailable",
                    format!(
                        "no leader in {lost} of {} shards; if this lasts, ask the cluster's owner",
                        entry.shards
                    ),
                ),
            },
            _ => waiting("Creating"),
        })
    }

    /// Checks that the nodes have loaded the access rules. Once they have for this generation, changes by other tenants
    /// do not make the object unready again.
    fn check_rules(&self, object: &DtKvKeyspace) -> Result<(), Finding> {
        let ready = object.status.as_ref().and_then(|it| condition::get(&it.conditions, condition::READY));
        let were_loaded = ready.is_some_and(|it| {
            it.reason == status::SERVING && it.observed_generation == object.metadata.generation
        });
        match &self.security.not_loaded {
            Some(why) if !were_loaded => Err(("RulesNotLoaded", why.clone())),
            _ => Ok(()),
        }
    }

    /// Whether a keyspace has a ConfigMap that its status does not name. Tools that restore objects drop their status.
    async fn finds_config_map(&self, api: &Namespaced, object: &DtKvKeyspace) -> bool {
        let hash = xxh3_64(json(&object.uid()).to_string().as_bytes());
        if self.remember(|reported| reported.config_maps.contains(&hash)) {
            return false;
        }
        let live = api.get::<ConfigMap>(&names::keyspace_config(&object.name_any())).await;
        let exists = live.ok().flatten().is_some_and(|live| config_map::belongs_to(&live, object));
        if !exists {
            self.remember(|reported| reported.config_maps.insert(hash));
        }
        exists
    }

    async fn publish(&self, api: &Namespaced, object: &DtKvKeyspace) -> Result<(), Finding> {
        let trust = self.security.trust.ok_or((
            "ConfigMapNotWritten",
            "the CAs are unknown; see the cluster's condition TlsReady".to_owned(),
        ))?;
        let data = config_map::data(object, trust);
        let hash = xxh3_64(json(&(object.uid(), &data)).to_string().as_bytes());
        if !self.remember(|reported| reported.config_maps.contains(&hash)) {
            config_map::ensure(api, object, &data)
                .await
                .map_err(|failure| config_map::explain(object, &failure))?;
            self.remember(|reported| reported.config_maps.insert(hash));
        }
        Ok(())
    }

    fn conclusion(&self, object: &DtKvKeyspace) -> Finding {
        if let Some(why) = self.security.left_out.get(&object.keyspace()) {
            return ("RulesLeftOut", why.clone());
        }
        let remark = match self.security.is_enforced {
            Some(false) => {
                "; every client of the cluster can read and write it until the cluster's spec.access.mode is Enforce"
            }
            _ if object.spec.access.is_empty() => "; give their ServiceAccounts rights in spec.access",
            _ => "",
        };
        let name = names::keyspace_config(&object.name_any());
        (status::SERVING, format!("pods reach the keyspace with the ConfigMap {name}{remark}"))
    }
}

/// Explains why a keyspace has fewer shards than specified. A running split comes first, because nodes finish it
/// regardless of the operator. Next is a current obstacle, because the entry's last split decision may refer to an
/// earlier specification.
fn too_few_shards(entry: &Keyspace, wanted: u32, obstacle: Option<&str>) -> Finding {
    let (reason, why) = match (entry.split(), obstacle, entry.growth_note()) {
        (Some(_), _, growth) => ("Splitting", growth.unwrap_or_default()),
        (None, Some(obstacle), _) => ("SplitPending", obstacle.to_owned()),
        (None, None, Some(growth)) => ("SplitPending", format!("the last decision on a split: {growth}")),
        (None, None, None) => ("SplitPending", WAITING.to_owned()),
    };
    (reason, format!("{} of {wanted} shards exist; {why}", entry.shards))
}

/// Whether an interval has passed. If so, the next one begins.
fn is_due(began: &mut Seconds, interval: Seconds, now: Seconds) -> bool {
    let is_due = began.abs_diff(now) >= interval;
    if is_due {
        *began = now;
    }
    is_due
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pending_split_names_the_pause_and_not_an_earlier_split() {
        let mut entry = Keyspace { shards: 20, ..Keyspace::default() };
        entry.growth.get_or_insert_default().note = "20 shards were asked for".to_owned();
        for (obstacle, why) in [
            (Some("the cluster is paused"), "the cluster is paused"),
            (None, "the last decision on a split: 20 shards were asked for"),
        ] {
            let expected = ("SplitPending", format!("20 of 22 shards exist; {why}"));
            assert_eq!(too_few_shards(&entry, 22, obstacle), expected);
        }
    }
}
