//! Reports the result of a reconcile: status, events and metrics.

use super::{Assessment, Reconcile};
use crate::backup::unscheduled;
use crate::cluster::execute::StepResults;
use crate::cluster::problems::api_server::Refusals;
use crate::cluster::problems::nodes::NodeProblems;
use crate::cluster::problems::oom_kill;
use crate::cluster::security::report::Report;
use crate::cluster::{keyspaces, observe, problems, status};
use crate::failure::Failure;
use dtkv_crds::{DtKvCluster, condition};
use dtkv_operator_decide::decide::decide;
use dtkv_operator_decide::decide::progress::RESUMED_GRACE;
use dtkv_operator_decide::decision::Decision;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::ObjectReference;
use kube::core::error_boundary::InvalidObject;
use kube::runtime::controller::Action;
use kube::{Resource, ResourceExt};

/// After this many consecutive failures to observe a cluster, its status becomes unknown.
const OBSERVE_FAILURES_MAX: u32 = 2;

impl Reconcile<'_> {
    /// Writes status, events and metrics.
    pub(super) async fn report(
        &self,
        assessment: &mut Assessment,
        outcome: &StepResults,
    ) -> Result<(), Failure> {
        let Assessment { objects, wanted, observed, decision, refusals, security, .. } = assessment;
        let now = Timestamp::now();
        let of_nodes = NodeProblems::of(objects, observed, now);
        // Executing the steps may have caused or cleared a refusal, so recompute the conditions.
        let obstacles = problems::obstacles(objects, observed, refusals, &of_nodes);
        if obstacles != observed.obstacles {
            observed.obstacles = obstacles;
            let Decision { conditions, operation, .. } = decide(observed);
            decision.conditions = conditions;
            decision.operation = operation;
        }
        let security = Report::new(security, self.context, objects);
        security.add_to(decision);
        if !objects.cluster.spec.keyspaces.is_empty() {
            decision.conditions.push(objects.keyspaces.condition());
        }
        let context = self.context;
        let waits = &decision.keyspaces;
        let of_keyspaces = keyspaces::report::Report {
            context,
            objects,
            observed,
            waits,
            is_wait_expected: keyspaces::stalled::is_wait_expected(decision, observed.is_paused_by_user()),
            security: security.for_keyspaces(),
        };
        let outdated = of_keyspaces.write(&self.api).await;
        security.record_publication(context, outdated, decision);
        let metrics = &self.context.metrics;
        for (step, violation) in &decision.refused {
            tracing::error!(cluster = self.name, ?step, ?violation, "an invariant prevented this step");
            metrics.refused(&format!("{:?}", violation.invariant));
        }
        // The cluster of a restore test is unavailable for most of its life, which must raise no alert.
        if !objects.cluster.is_restore_test() {
            status::count(metrics, self.namespace, self.name, decision, wanted.spec_error.is_none());
            metrics.renewal(self.namespace, self.name, security.lacks_renewals());
        }
        let about = objects.cluster.object_ref(&());
        let events = &self.context.events;
        if let Some(spec_error) = &wanted.spec_error {
            events.publish(&about, true, "InvalidSpecification", spec_error).await;
        }
        for event in &decision.events {
            events.publish(&about, event.warning, event.reason, &event.note).await;
        }
        for refusal in &observed.obstacles.refusals {
            events.publish(&about, true, "Refused", refusal).await;
        }
        for problem in &observed.obstacles.faults {
            events.publish(&about, true, problem.reason, &problem.message).await;
        }
        if let Some(warning) = unscheduled::warning(&self.api, &objects.cluster, &observed.policy).await {
            events.publish(&about, true, unscheduled::REASON, &warning).await;
        }
        for (id, object) in &objects.nodes {
            if let Some(kill) = observed.nodes.get(id).and_then(|node| oom_kill::unrecorded(object, node)) {
                events.publish(&about, true, condition::OOM_KILLED, &kill).await;
            }
        }
        let is_news = |failure: &Failure| !failure.is_harmless() && !failure.is_refusal();
        for (step, failure) in outcome.failures.iter().filter(|(_, failure)| is_news(failure)) {
            events.publish(&about, true, "StepFailed", &format!("{step}: {failure}")).await;
        }
        let findings = status::Findings { spec_error: wanted.spec_error.as_deref(), of_nodes: &of_nodes };
        let written =
            status::write_all(&self.api, objects, observed, decision, &findings, refusals, now).await;
        self.context.remember(objects.uid(), |remembered| remembered.refusals = refusals.clone());
        written.and(security.write_grants(&self.api, now).await)
    }

    /// Reports repeated failures to observe a cluster, because its status may be out of date.
    pub(super) async fn report_unobserved(&self, live: &DtKvCluster, failure: &Failure) {
        let uid = live.uid().unwrap_or_default();
        let times = self.context.remember(&uid, |remembered| {
            remembered.observe_failures = remembered.observe_failures.saturating_add(1);
            if remembered.observe_failures >= OBSERVE_FAILURES_MAX
                && let Some(progress) = remembered.memory.progress.as_mut()
            {
                progress.grace_until = progress.grace_until.max(observe::seconds_now() + RESUMED_GRACE);
            }
            remembered.observe_failures
        });
        if times < OBSERVE_FAILURES_MAX {
            return;
        }
        let why = failure.to_string();
        for kind in status::NEED_OBSERVATION {
            self.context.metrics.condition(self.namespace, self.name, kind, "Unknown");
        }
        self.context.events.publish(&live.object_ref(&()), true, "NotObserved", &why).await;
        let status = status::unobserved_status(live, &why, Timestamp::now());
        if let Err(failure) = status::write_cluster(&self.api, live, &status, &mut Refusals::default()).await
        {
            tracing::debug!(cluster = self.name, %failure, "cannot write the status either");
        }
    }

    /// Reports an object that cannot be parsed as a `DtKvCluster`. The schema prevents that, unless the object predates
    /// the schema.
    pub(super) async fn unreadable(&self, invalid: &InvalidObject) -> Result<Action, Failure> {
        tracing::warn!(
            cluster = self.name,
            namespace = self.namespace,
            problem = invalid.error,
            "cannot parse the object"
        );
        let about = ObjectReference {
            api_version: Some(DtKvCluster::api_version(&()).into_owned()),
            kind: Some(DtKvCluster::kind(&()).into_owned()),
            name: Some(self.name.to_owned()),
            namespace: Some(self.namespace.to_owned()),
            uid: invalid.metadata.uid.clone(),
            ..ObjectReference::default()
        };
        self.context.events.publish(&about, true, "InvalidSpecification", &invalid.error).await;
        Ok(Action::await_change())
    }
}
