//! Tracks requests that the API server has refused. Each request has its own exponential backoff, so that one refusal
//! does not delay anything else.

use crate::backoff;
use crate::failure::Failure;
use dtkv_operator_decide::step::{Step, Subject};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::{Duration, Instant};

/// Retry interval for optional requests that were denied.
const OPTIONAL_RETRY_INTERVAL: Duration = Duration::from_secs(600);

/// A request to the API server.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ApiRequest {
    /// Services, configuration, and the labels and owners of nodes and volumes.
    Objects,
    /// The labels of running pods.
    PodLabels,
    /// The tolerations of running pods.
    Tolerations,
    /// The annotation that lets the cluster autoscaler evict pods.
    Evictable,
    /// The annotation that makes the kubelet update the files of pods at once.
    Refresh,
    /// The annotation that keeps Argo CD from deleting volume claims.
    SyncOptions,
    /// The disruption budget.
    Budget,
    /// Lower requests of volume claims whose volumes could not grow.
    LowerRequests,
    /// Fields of the status that earlier CRDs lack.
    NewFields,
    /// Services for clients outside the Kubernetes cluster.
    External,
    /// The ServiceAccount of `kubectl dtkv`.
    Account,
    /// A step, as text for users.
    Step(String),
}

impl fmt::Display for ApiRequest {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ApiRequest::Objects => out.write_str("services and configuration"),
            ApiRequest::PodLabels => out.write_str("labels of pods"),
            ApiRequest::Tolerations => out.write_str("tolerations of pods"),
            ApiRequest::Evictable | ApiRequest::Refresh => out.write_str("annotations of pods"),
            ApiRequest::SyncOptions => out.write_str("sync options of volume claims"),
            ApiRequest::Budget => out.write_str("disruption budget"),
            ApiRequest::LowerRequests => out.write_str("lower requests of volume claims"),
            ApiRequest::NewFields => out.write_str("new fields of the status"),
            ApiRequest::External => out.write_str("access from outside"),
            ApiRequest::Account => out.write_str("ServiceAccount for kubectl dtkv"),
            ApiRequest::Step(step) => out.write_str(step),
        }
    }
}

impl ApiRequest {
    /// Whether a cluster can do without this request. These requests matter only if a machine fails, a tool prunes
    /// objects, or a person uses `kubectl dtkv`. They are refused by earlier RBAC roles (changes of pods, the account),
    /// earlier Kubernetes versions (lower volume requests) and earlier CRDs (new fields).
    fn is_optional(&self) -> bool {
        use ApiRequest::{Account, Evictable, LowerRequests, NewFields, Refresh, SyncOptions, Tolerations};
        matches!(self, Tolerations | Evictable | Refresh | SyncOptions | LowerRequests | NewFields | Account)
    }
}

#[derive(Clone, Debug)]
struct Refusal {
    failures: u32,
    until: Instant,
    why: String,
}

/// Refusals of one cluster.
#[derive(Clone, Debug, Default)]
pub struct Refusals(BTreeMap<ApiRequest, Refusal>);

impl Refusals {
    /// Whether there are no refusals, apart from those of optional requests.
    pub fn is_empty(&self) -> bool {
        self.0.keys().all(ApiRequest::is_optional)
    }

    /// Records a failure and starts its backoff, if the API server refused the request.
    pub fn record(&mut self, asked: ApiRequest, failure: &Failure, now: Instant) {
        if !failure.is_refusal() {
            return;
        }
        let failures = self.0.get(&asked).map_or(0, |refusal| refusal.failures).saturating_add(1);
        let is_seldom = asked.is_optional() && (failure.is_denial() || asked == ApiRequest::NewFields);
        let delay =
            if is_seldom { OPTIONAL_RETRY_INTERVAL } else { backoff::delay(failures, rand::random()) };
        // Each refusal names only one of the fields that the CRD lacks, so accumulate the messages.
        let earlier = if asked == ApiRequest::NewFields { self.held(&asked, now) } else { None };
        let why = format!("{}{failure}", earlier.unwrap_or_default());
        self.0.insert(asked, Refusal { failures, until: now + delay, why });
    }

    /// Runs `work`, unless the request is still backing off from a refusal.
    ///
    /// # Errors
    /// The message of the new failure, or of the earlier refusal.
    pub async fn attempt(
        &mut self,
        asked: ApiRequest,
        work: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(), String> {
        if let Some(why) = self.held(&asked, Instant::now()) {
            return Err(why.to_owned());
        }
        let Err(failure) = work.await else {
            self.0.remove(&asked);
            return Ok(());
        };
        let is_news = !asked.is_optional() || !self.0.contains_key(&asked);
        if is_news {
            if failure.is_not_permitted() {
                tracing::warn!(%asked, %failure, "cannot update; the role in the operator's chart permits it");
            } else {
                tracing::warn!(%asked, %failure, "cannot update");
            }
        }
        self.record(asked, &failure, Instant::now());
        Err(failure.to_string())
    }

    /// The message of a request's last refusal, while the request is backing off.
    pub fn held(&self, asked: &ApiRequest, now: Instant) -> Option<&str> {
        self.0.get(asked).filter(|refusal| now < refusal.until).map(|refusal| refusal.why.as_str())
    }

    /// Removes the steps that are backing off. Such a step also holds back later steps for the same subject, as if it
    /// had failed. Forgets refusals of steps that are no longer wanted.
    pub fn without_backed_off(&mut self, steps: Vec<Step>, now: Instant) -> Vec<Step> {
        let wanted: BTreeSet<ApiRequest> = steps.iter().map(ApiRequest::from).collect();
        self.0.retain(|asked, _| !matches!(asked, ApiRequest::Step(_)) || wanted.contains(asked));
        let mut held = BTreeSet::new();
        let mut is_free = |step: &Step| {
            if self.held(&ApiRequest::from(step), now).is_some() {
                held.insert(step.subject());
            }
            !held.contains(&Subject::Cluster) && !held.contains(&step.subject())
        };
        steps.into_iter().filter(|step| is_free(step)).collect()
    }

    /// Ends every backoff.
    #[cfg(test)]
    pub fn expire(&mut self) {
        self.0.values_mut().for_each(|refusal| refusal.until = Instant::now());
    }

    /// Time until the next pending backoff ends.
    pub fn next(&self, now: Instant) -> Option<Duration> {
        self.0.values().filter_map(|refusal| refusal.until.checked_duration_since(now)).min()
    }

    /// Forgets the refusals of a request that succeeded.
    pub fn granted(&mut self, asked: &ApiRequest) {
        self.0.remove(asked);
    }

    /// The refusals that matter while a cluster is paused, when only its status and rights are written.
    pub fn while_paused(mut self) -> Refusals {
        self.0.retain(|asked, _| matches!(asked, ApiRequest::NewFields | ApiRequest::Account));
        self
    }

    /// The messages of all required requests that were refused more than once.
    pub fn persistent(&self) -> impl Iterator<Item = String> {
        self.0.keys().filter(|asked| !asked.is_optional()).filter_map(|asked| self.persistent_of(asked))
    }

    /// The refusal of a request as text, if it was refused more than once.
    pub fn persistent_of(&self, asked: &ApiRequest) -> Option<String> {
        let refusal = self.0.get(asked).filter(|refusal| refusal.failures > 1)?;
        Some(format!("{asked}: {}", refusal.why))
    }
}

impl From<&Step> for ApiRequest {
    fn from(step: &Step) -> ApiRequest {
        ApiRequest::Step(step.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backoff::LONGEST;
    use dtkv_operator_decide::observed::{AddedFor, Addition};

    fn refused() -> Failure {
        Failure::Foreign("x".to_owned())
    }

    #[test]
    fn a_refused_step_holds_back_what_is_about_the_same_and_nothing_else() {
        let steps = [
            Step::CreateVolume { node: 1 },
            Step::CreatePod { node: 1 },
            Step::EvictLeaders { node: 2, ttl_ms: 1 },
        ];
        let mut refusals = Refusals::default();
        let now = Instant::now();
        refusals.record(ApiRequest::from(&steps[0]), &refused(), now);
        assert_eq!(refusals.without_backed_off(steps.to_vec(), now), steps[2..]);
        assert_eq!(refusals.without_backed_off(steps.to_vec(), now + LONGEST), steps);
        assert_eq!(refusals.without_backed_off(steps[1..].to_vec(), now), steps[1..]);
        assert!(refusals.is_empty(), "{refusals:?}");
    }

    #[test]
    fn a_refused_step_about_the_cluster_holds_back_those_behind_it() {
        let addition = Addition { reason: AddedFor::Specification, autoscaled_nodes: 0, has_joined: false };
        let make = Step::CreateNode { node: 4, zone: None, replaces: None, addition };
        let steps = [Step::CreatePod { node: 1 }, make.clone(), Step::DeleteNode { node: 2 }];
        let mut refusals = Refusals::default();
        let now = Instant::now();
        refusals.record(ApiRequest::from(&make), &refused(), now);
        assert_eq!(refusals.without_backed_off(steps.to_vec(), now), steps[..1]);
    }

    #[test]
    fn repeated_refusals_are_reported_and_retried_every_minute() {
        let mut refusals = Refusals::default();
        let now = Instant::now();
        refusals.record(ApiRequest::Budget, &refused(), now);
        assert_eq!(refusals.persistent().count(), 0);
        (0..20).for_each(|_| refusals.record(ApiRequest::Budget, &refused(), now));
        assert_eq!(refusals.persistent().collect::<Vec<_>>(), ["disruption budget: x"]);
        assert!(refusals.next(now).is_some_and(|next| next <= LONGEST) && !refusals.is_empty());
        refusals.record(ApiRequest::Objects, &Failure::Waiting("x".to_owned()), now);
        assert_eq!(refusals.0.len(), 1);
    }
}
