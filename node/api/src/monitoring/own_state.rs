//! This node's report on its own identity and health, which others evaluate.

use crate::admission::NO_GROUP;
use crate::service::{REQUEST_OVERHEAD_BYTES, Service};
use dtkv_contract::v1;

impl Service {
    /// The identity of this node, without the parts that depend on who asks.
    pub(crate) fn own_state(&self) -> v1::IdentityResponse {
        let health = self.own_health();
        v1::IdentityResponse {
            memory_bytes: self.0.memory.bytes(),
            problems: dtkv_health::problems(&health),
            tls: Some(self.0.access.entrance.tls.state()),
            access: Some(self.0.access.state()),
            health: Some(health),
            unoptimized: cfg!(debug_assertions),
            awaits_restore: self.0.options.awaits_restore,
            zone: self.0.options.zone.clone(),
            load: self.0.processor.load(),
            ..self.0.store.identity()
        }
    }

    pub(super) fn own_health(&self) -> v1::NodeHealth {
        let store = &self.0.store;
        let access = &self.0.access;
        // If the smallest request is refused, all requests are.
        let capacity_check = self
            .check_disk_queue()
            .and_then(|()| self.0.budget.take(NO_GROUP, REQUEST_OVERHEAD_BYTES).map(drop));
        v1::NodeHealth {
            stopping: self.0.stopping.is_cancelled(),
            disk_wait_ms: self.0.engine.disk_busy_for().as_millis() as u64,
            disk_stalled: store.is_disk_stalled(),
            replicas_gone_back: store.groups().iter().filter(|group| group.is_rolled_back()).count() as u32,
            overload: capacity_check.err().map(|failure| failure.message).unwrap_or_default(),
            certificate_problem: access.entrance.tls.problem().unwrap_or_default(),
            rules_problem: access.problem().or_else(|| access.entrance.audit.problem()).unwrap_or_default(),
            rules_warning: access.warning().unwrap_or_default(),
            links: self.0.transport.links(),
            keyspaces: self.activities().into_iter().filter(|activity| !is_idle(activity)).collect(),
            sync_ms: self.0.engine.recent_sync_time().as_millis() as u64,
            storage_problem: self.0.engine.background_error().unwrap_or_default(),
            connections: self.0.metrics.accept.open.get().cast_unsigned(),
            connections_max: self.0.options.connections_max.into(),
            duplicates: self.0.transport.duplicates(),
            fenced: self.0.transport.is_fenced(),
            enforces_rate_limits: true,
        }
    }

    /// What each keyspace uses of this node at the moment.
    pub fn activities(&self) -> Vec<v1::KeyspaceActivity> {
        let watches = &self.0.watch_budgets;
        let activity = |number| v1::KeyspaceActivity {
            number,
            inflight_bytes: self.0.budget.used_by(number) as u64,
            watches: watches.count.used_by(number) as u64,
            watch_bytes: watches.memory.used_by(number) as u64,
            ..self.rates_of(number)
        };
        self.0.store.catalog().all().map(|keyspace| activity(keyspace.number)).collect()
    }
}

fn is_idle(activity: &v1::KeyspaceActivity) -> bool {
    *activity == v1::KeyspaceActivity { number: activity.number, ..Default::default() }
}
