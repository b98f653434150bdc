//! One reconcile of a cluster: observe, decide, act, report.

mod report;
#[cfg(test)]
mod server;
#[cfg(test)]
mod tests;

use super::apply::{self, volume_requests};
use super::build::Blueprint;
use super::execute::{Executor, StepResults, admission};
use super::objects::Objects;
use super::observe::observe;
use super::problems::api_server::{ApiRequest, Refusals};
use super::problems::nodes::NodeProblems;
use super::security::report::Report;
use super::security::{self, Security};
use super::specification::{Wanted, modes, wanted};
use super::{external, identity, problems};
use crate::api::{Named, Namespaced};
use crate::context::Context;
use crate::failure::Failure;
use dtkv_crds::DtKvCluster;
use dtkv_operator_decide::decide::decide;
use dtkv_operator_decide::decision::Decision;
use dtkv_operator_decide::epoch::{self, Standing};
use dtkv_operator_decide::facts::Facts;
use dtkv_operator_decide::footprint::footprints;
use dtkv_operator_decide::observed::{Cluster, Obstacles};
use dtkv_operator_decide::policy::Policy;
use dtkv_operator_decide::step::Step;
use kube::ResourceExt;
use kube::core::DeserializeGuard;
use kube::runtime::controller::Action;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Requeue interval while an operation runs. The operator must poll, because the store sends no events.
const BUSY_INTERVAL: Duration = Duration::from_secs(2);
/// Requeue interval of an idle cluster.
const IDLE_INTERVAL: Duration = Duration::from_secs(15);
/// Delay after a successful step, because its effects are visible immediately or soon.
const AFTER_STEP_INTERVAL: Duration = Duration::from_millis(300);

/// A cluster from the watch. Each reconcile reads the whole object.
pub type Watched = Named<DtKvCluster>;

/// Reconciles a cluster and returns when to do so again.
///
/// # Errors
/// If the reconcile failed. It is retried with exponential backoff.
pub async fn reconcile(object: Arc<Watched>, context: Arc<Context>) -> Result<Action, Failure> {
    let begun = Instant::now();
    let name = object.name_any();
    let namespace = object.namespace().unwrap_or_default();
    let reconcile = Reconcile {
        api: Namespaced::new(context.client.clone(), &namespace, context.metrics.clone()),
        context: &context,
        namespace: &namespace,
        name: &name,
    };
    let outcome = crate::failure::catch_panic(reconcile.run()).await;
    context.metrics.reconciles.inc();
    context.metrics.reconcile_seconds.observe(begun.elapsed().as_secs_f64());
    match &outcome {
        Ok(_) => {
            context.backoff.succeeded(&object.uid().unwrap_or_default());
        }
        Err(failure) => context.metrics.failed(failure.reason()),
    }
    outcome
}

/// When to try again after a failure.
pub fn after_failure(object: Arc<Watched>, failure: &Failure, context: Arc<Context>) -> Action {
    let cluster = object.name_any();
    let namespace = object.namespace().unwrap_or_default();
    if failure.is_harmless() {
        tracing::info!(cluster, namespace, %failure, "reconciling again soon");
        return Action::requeue(BUSY_INTERVAL);
    }
    let delay = context.backoff.failed(object.uid().unwrap_or_default());
    tracing::warn!(cluster, namespace, %failure, ?delay, "the reconcile failed");
    Action::requeue(delay)
}

/// The observed state of a cluster, and the decision for it.
struct Assessment {
    objects: Objects,
    wanted: Wanted,
    observed: Cluster,
    decision: Decision,
    /// This operator's fencing epoch for the cluster, or why it has none.
    epoch: Result<u64, String>,
    refusals: Refusals,
    security: Security,
}

struct Reconcile<'a> {
    api: Namespaced,
    context: &'a Context,
    namespace: &'a str,
    name: &'a str,
}

impl Reconcile<'_> {
    async fn run(&self) -> Result<Action, Failure> {
        let live = match self.api.get::<DeserializeGuard<DtKvCluster>>(self.name).await? {
            Some(DeserializeGuard(Ok(live))) => live,
            Some(DeserializeGuard(Err(invalid))) => return self.unreadable(&invalid).await,
            None => return Ok(self.gone()),
        };
        if live.metadata.deletion_timestamp.is_some() {
            // Nothing to do: Kubernetes deletes all objects that the cluster owns.
            return Ok(self.gone());
        }
        self.context.track(&live.uid().unwrap_or_default(), self.namespace, self.name);
        // These futures hold many copies of the cluster, too much for the stack of an unoptimized build.
        match Box::pin(self.assess(live.clone())).await {
            Ok(assessment) => Box::pin(self.act(assessment)).await,
            Err(failure) => {
                self.report_unobserved(&live, &failure).await;
                Err(failure)
            }
        }
    }

    fn gone(&self) -> Action {
        self.context.forget(self.namespace, self.name);
        Action::await_change()
    }

    /// Applies the objects that do not depend on the store, observes the cluster, and decides.
    async fn assess(&self, live: DtKvCluster) -> Result<Assessment, Failure> {
        let mut wanted = wanted(&self.api, live, self.context).await?;
        let mut objects = Objects::read(&self.api, wanted.cluster.clone()).await?;
        if objects.cluster.spec.storage.storage_class_name.is_none() {
            objects.default_class = self.context.machines.class(None).await.and_then(|class| class.name);
        }
        let retained = apply::retain_volumes(&self.api, &mut objects).await;
        self.check_owners(&objects)?;
        if let Some(effective) = wanted.modes {
            modes::record(&self.api, &mut objects.cluster, effective).await?;
        }
        let mut policy = Policy { grace_limit: self.context.grace_limit, ..wanted.policy.clone() };
        let refusals = self.context.remembered(objects.uid()).refusals;
        let mut refusals = if policy.paused { refusals.while_paused() } else { refusals };
        let security =
            security::reconcile(&self.api, self.context, &mut objects, &mut refusals, policy.paused).await?;
        // The status must not show `Retain` as observed while the volumes would still be deleted with the cluster. But
        // a refusal need not end the reconcile of an unpaused cluster: `apply` reports it, and repairs continue.
        if let Err(failure) = retained
            && (policy.paused || !failure.is_refusal())
        {
            return Err(failure);
        }
        // The TLS stage may have changed, and with it the revision.
        wanted.cluster.status.clone_from(&objects.cluster.status);
        let blueprint = Blueprint::new(&wanted.cluster, &self.context.node_image);
        policy.revision = blueprint.revision();
        if objects.cluster.has_operating_account() {
            let create = apply::optional::create_account(&self.api, &blueprint);
            let _ = refusals.attempt(ApiRequest::Account, create).await;
        }
        let kept = if policy.paused {
            Ok(())
        } else {
            let machines = &self.context.machines;
            apply::optional::reconcile(&self.api, &blueprint, machines, &mut objects, &mut refusals).await;
            let lower = volume_requests::lower(&self.api, &mut objects, policy.volume_bytes);
            let _ = refusals.attempt(ApiRequest::LowerRequests, lower).await;
            let applied = apply::apply(&self.api, &blueprint, &mut objects);
            let kept = refusals.attempt(ApiRequest::Objects, applied).await;
            external::reconcile(&self.api, &self.context.machines, &mut objects, &mut refusals).await;
            // Save the refusals now, so that they keep their backoff even if the rest of the reconcile fails.
            self.context.remember(objects.uid(), |remembered| remembered.refusals = refusals.clone());
            kept
        };
        // New pods may need objects that could not be written.
        policy.upgrade.automatic &= kept.is_ok();
        let hold = match kept {
            _ if wanted.is_unknown => Some("a valid specification".to_owned()),
            Err(why) if !identity::recorded(&objects.cluster).bootstrapped => {
                Some(format!("services and configuration: {why}"))
            }
            _ => None,
        };
        let certificates =
            if security.has_stage { None } else { Report::new(&security, self.context, &objects).obstacle() };
        let hold = certificates.map(|why| format!("certificates: {why}")).or(hold);
        let obstacles = Obstacles {
            hold,
            spec_error: wanted.spec_error.clone(),
            is_spec_unchecked: wanted.is_unchecked(),
            ..Obstacles::default()
        };
        let (observed, mut decision, epoch) =
            self.decide(&mut objects, policy, obstacles, &mut refusals).await?;
        if !security.has_stage {
            decision.steps.retain(|step| !matches!(step, Step::CreatePod { .. }));
        }
        Ok(Assessment { objects, wanted, observed, decision, epoch, refusals, security })
    }

    async fn act(&self, mut assessment: Assessment) -> Result<Action, Failure> {
        let outcome = if assessment.observed.policy.paused {
            StepResults::default()
        } else {
            self.carry_out(&mut assessment).await
        };
        // Save the state first: the report may fail, and operations that have started must not be forgotten.
        let next = self.remember(&assessment, &outcome);
        self.report(&mut assessment, &outcome).await?;
        if assessment.refusals.is_empty() {
            self.context.metrics.succeeded(self.namespace, self.name);
        }
        Ok(next)
    }

    async fn carry_out(&self, assessment: &mut Assessment) -> StepResults {
        let Assessment { objects, wanted, observed, decision, epoch, refusals, .. } = assessment;
        let blueprint = self.blueprint(&wanted.cluster, objects);
        let budget = apply::disruption_budget(&self.api, &blueprint, objects, decision);
        // The steps do not depend on the budget; it only limits evictions.
        let _ = refusals.attempt(ApiRequest::Budget, budget).await;
        let executor = Executor::new(self.context, &self.api, &blueprint, objects, epoch.clone());
        let outcome = executor.run(&decision.steps, &mut objects.cluster).await;
        for (step, failure) in &outcome.failures {
            refusals.record(step.into(), failure, Instant::now());
        }
        external::publish(self.context, objects, observed, epoch).await;
        outcome
    }

    /// The blueprint for new pods, with the IP family and user ids that this Kubernetes cluster requires.
    fn blueprint<'c>(&self, cluster: &'c DtKvCluster, objects: &Objects) -> Blueprint<'c> {
        let pod_users = *self.context.pod_users.lock();
        Blueprint::new(cluster, &self.context.node_image)
            .with_ipv6(objects.is_ipv6())
            .with_assigned_users(pod_users.are_assigned(objects.have_fixed_user()))
    }

    /// Fails with `Waiting` until Kubernetes has garbage-collected the nodes of a deleted cluster of the same name.
    fn check_owners(&self, objects: &Objects) -> Result<(), Failure> {
        let is_foreign = |node: &&dtkv_crds::DtKvNode| {
            apply::controller(*node).is_some_and(|owner| owner != objects.uid())
        };
        match objects.nodes.values().find(is_foreign) {
            Some(node) => Err(Failure::Waiting(format!(
                "{} of a deleted cluster with the same name still exists",
                node.name_any()
            ))),
            None => Ok(()),
        }
    }

    /// Decides on the next steps. Steps run only on a confirmed observation: if an unconfirmed one yields any, the
    /// cluster is observed again, with every leader contacting a quorum.
    async fn decide(
        &self,
        objects: &mut Objects,
        policy: Policy,
        obstacles: Obstacles,
        refusals: &mut Refusals,
    ) -> Result<(Cluster, Decision, Result<u64, String>), Failure> {
        let mut remembered = self.context.remembered(objects.uid());
        let mut is_confirmed = remembered.is_busy;
        let mut observed =
            observe(self.context, objects, policy.clone(), obstacles.clone(), &remembered, is_confirmed)
                .await;
        let mut epoch = self.epoch(objects, &observed).await?;
        loop {
            let seen = observed.nodes.values().filter_map(|node| Some(node.store.answer()?.epoch)).max();
            observed.epoch = epoch.clone().unwrap_or(seen.unwrap_or_default());
            let of_nodes = NodeProblems::of(objects, &observed, jiff::Timestamp::now());
            observed.obstacles = problems::obstacles(objects, &observed, refusals, &of_nodes);
            let mut decision = self.decide_with_dry_run(objects, &mut observed).await?;
            decision.steps = refusals.without_backed_off(decision.steps, Instant::now());
            if is_confirmed || decision.steps.is_empty() {
                return Ok((observed, decision, epoch));
            }
            remembered = self.context.remembered(objects.uid());
            is_confirmed = true;
            observed =
                observe(self.context, objects, policy.clone(), obstacles.clone(), &remembered, true).await;
            epoch = self.epoch(objects, &observed).await?;
        }
    }

    /// Decides, and decides again if that would restart a node whose new pod the API server refuses.
    async fn decide_with_dry_run(
        &self,
        objects: &Objects,
        observed: &mut Cluster,
    ) -> Result<Decision, Failure> {
        let decision = decide(observed);
        let Some(node) = admission::restarting(&decision.steps) else { return Ok(decision) };
        let blueprint = self.blueprint(&objects.cluster, objects);
        let new_nodes = Facts::of(observed).preemptible_nodes();
        let refusal = admission::predict_refusal(
            &self.api,
            &self.context.machines,
            &blueprint,
            objects,
            node,
            &new_nodes,
        )
        .await?;
        match observed.nodes.get_mut(&node).and_then(|node| node.pod.as_mut()) {
            Some(pod) if refusal.is_some() => pod.successor_refusal = refusal,
            _ => return Ok(decision),
        }
        Ok(decide(observed))
    }

    /// This operator's fencing epoch for the cluster. Takes and records a new one if it has none or its own is
    /// outdated, and steps down if another operator has taken over. The inner error says why no epoch can be taken yet.
    async fn epoch(&self, objects: &mut Objects, observed: &Cluster) -> Result<Result<u64, String>, Failure> {
        let uid = objects.uid().to_owned();
        let recorded = identity::PermanentRecord::of(&objects.cluster).operator_epoch;
        if let Some(epoch) = self.context.remembered(&uid).epoch {
            match epoch::standing(epoch, recorded, observed) {
                Standing::Highest => return Ok(Ok(epoch)),
                Standing::Superseded(seen) => {
                    tracing::error!(
                        cluster = self.name,
                        epoch,
                        seen,
                        "another operator has taken over; stepping down"
                    );
                    self.context.step_down.cancel();
                    return Ok(Ok(epoch));
                }
                Standing::Outdated(seen) => {
                    tracing::info!(cluster = self.name, epoch, seen, "nodes have seen a higher epoch");
                }
            }
        }
        if observed.policy.paused {
            return Ok(Err("the cluster is paused".to_owned()));
        }
        let epoch = match epoch::next(recorded, observed) {
            Ok(epoch) => epoch,
            Err(why) => return Ok(Err(why)),
        };
        let record = |kept: &mut identity::PermanentRecord| {
            kept.operator_epoch = Some(epoch);
            Ok(())
        };
        identity::change(&self.api, &mut objects.cluster, record).await?;
        tracing::info!(cluster = self.name, namespace = self.namespace, epoch, "took over the cluster");
        self.context.remember(&uid, |remembered| remembered.epoch = Some(epoch));
        Ok(Ok(epoch))
    }

    fn remember(&self, assessment: &Assessment, outcome: &StepResults) -> Action {
        let Assessment { objects, observed, decision, refusals, security, .. } = assessment;
        let answers = observed.nodes.iter().filter_map(|(id, node)| Some((*id, node.store.answer()?)));
        let is_busy = decision.operation.is_some() || !decision.steps.is_empty();
        self.context.remember(objects.uid(), |remembered| {
            remembered.memory = decision.memory.clone();
            remembered.is_busy = is_busy;
            remembered.observe_failures = 0;
            remembered.footprints =
                Some(footprints(observed, &remembered.footprints.take().unwrap_or_default()));
            remembered.loaded = answers.map(|(id, store)| (id, (*store.loaded).clone())).collect();
            remembered.refusals = refusals.clone();
        });
        if let Some((_, failure)) = outcome.failures.iter().find(|(_, failure)| failure.is_refusal()) {
            self.context.metrics.failed(failure.reason());
        }
        let is_loading = Report::new(security, self.context, objects).is_loading();
        let next = match (outcome.done, is_busy || is_loading || objects.keyspaces.awaits_history) {
            (1.., _) => AFTER_STEP_INTERVAL,
            (0, true) => BUSY_INTERVAL,
            (0, false) => IDLE_INTERVAL.mul_f64(rand::random_range(0.9..1.1)),
        };
        let again = refusals.next(Instant::now()).map_or(next, |again| again.max(AFTER_STEP_INTERVAL));
        Action::requeue(next.min(again))
    }
}
