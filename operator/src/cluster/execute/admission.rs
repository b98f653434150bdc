//! A preflight check for restarts. Deleting a pod costs a replica until its successor runs, which is forever if
//! admission refuses the successor. So the operator first creates the successor in a server-side dry run, which goes
//! through validation, webhooks, policies and quotas.

mod defaults;
mod quota;

use super::pod::drop_requests_if_pinned;
use crate::api::{Kind, Namespaced};
use crate::cluster::build::Blueprint;
use crate::cluster::objects::Objects;
use crate::cluster::specification::template::CODES_BEFORE_PARSING;
use crate::failure::{Failure, already_exists};
use crate::machines::Machines;
use dtkv_operator_decide::observed::NodeId;
use dtkv_operator_decide::step::{PodDeletion, Step};
use k8s_openapi::api::core::v1::{LimitRange, Pod, ResourceQuota};
use serde_json::Value;

/// Part of the error from a webhook that has side effects. Such a refusal says nothing about a real request.
const NO_DRY_RUN: &str = "does not support dry run";

/// Why admission would refuse a pod, as opposed to a failure of the check itself.
type Refusal = Failure;

/// What the error of a dry run says about the real creation.
enum DryRunError {
    /// The pod would be refused even after the old pods are deleted.
    Persistent,
    /// The error ends with the old pods, like a name conflict, or concerns only dry runs.
    Harmless,
    /// The API server has not evaluated the pod.
    NotEvaluated,
}

/// The node whose restart these steps begin or carry out.
pub fn restarting(steps: &[Step]) -> Option<NodeId> {
    steps.iter().find_map(|step| match step {
        Step::SetEvictLeaders { node, evict: true }
        | Step::DeletePod { node, why: PodDeletion::Restart, .. } => Some(*node),
        _ => None,
    })
}

/// Why the API server would refuse the next pod of `node`, even after its current pod is deleted; `None` if no
/// refusal is expected. The pods of `new_nodes` count as deleted too, because the operator removes them before a restart.
///
/// # Errors
/// When the API server does not answer.
pub async fn predict_refusal(
    api: &Namespaced,
    machines: &Machines,
    blueprint: &Blueprint<'_>,
    objects: &Objects,
    node: NodeId,
    new_nodes: &[NodeId],
) -> Result<Option<String>, Failure> {
    let (Some(object), Some(old)) = (objects.nodes.get(&node), objects.pods.get(&node)) else {
        return Ok(None);
    };
    let gone: Vec<&Pod> = new_nodes
        .iter()
        .filter(|id| **id != node)
        .filter_map(|id| objects.pods.get(id))
        .chain([old])
        .collect();
    let new =
        drop_requests_if_pinned(machines, blueprint, blueprint.pod(object), objects.volumes.get(&node)).await;
    Ok(dry_run_with_fallback(api, blueprint, new, &gone).await?.map(|refusal| refusal.to_string()))
}

/// Tries the pod as its creation would: with the default resource requests, and after a denial without them. Returns the
/// first refusal if no variant is admitted, and `None` if one is. `Err` means that the check itself has failed.
async fn dry_run_with_fallback(
    api: &Namespaced,
    blueprint: &Blueprint<'_>,
    new: Value,
    gone: &[&Pod],
) -> Result<Option<Refusal>, Failure> {
    let Some(refusal) = dry_run(api, &new, gone).await? else { return Ok(None) };
    if refusal.is_denial()
        && let Some(fallback) = blueprint.without_default_requests(new)
        && dry_run(api, &fallback, gone).await?.is_none()
    {
        return Ok(None);
    }
    Ok(Some(refusal))
}

/// Returns the refusal that the pod would meet even after the pods in `gone` are deleted, or `None` if none is known.
async fn dry_run(api: &Namespaced, new: &Value, gone: &[&Pod]) -> Result<Option<Refusal>, Failure> {
    let Err(failure) = api.dry_run::<Pod>(new).await else { return Ok(None) };
    match classify(&failure, gone) {
        DryRunError::Persistent => Ok(Some(failure)),
        DryRunError::Harmless if failure.to_string().contains(quota::EXCEEDED) => {
            other_quotas(api, new, gone).await
        }
        DryRunError::Harmless => Ok(None),
        DryRunError::NotEvaluated => Err(failure),
    }
}

/// Checks all quotas from their status, because the API server stops at the first one that is exceeded. Returns
/// the first shortage, if any.
async fn other_quotas(api: &Namespaced, new: &Value, gone: &[&Pod]) -> Result<Option<Refusal>, Failure> {
    let quotas: Vec<ResourceQuota> = list_if_permitted(api).await?;
    let ranges: Vec<LimitRange> = list_if_permitted(api).await?;
    let spec = defaults::with_defaults(new["spec"].clone(), &ranges);
    let shortage = quotas.iter().find_map(|one| quota::shortage(one, &spec, gone));
    Ok(shortage.map(Failure::OverQuota))
}

/// Lists a kind, and treats a denial as an empty list: an RBAC role written for an earlier release must not stop
/// rollouts.
async fn list_if_permitted<K: Kind>(api: &Namespaced) -> Result<Vec<K>, Failure> {
    match api.list("").await {
        Err(failure) if failure.is_denial() => Ok(Vec::new()),
        other => other,
    }
}

/// Classifies the error of a dry run. The API server checks quotas after all other rules, and name conflicts last. So
/// either error shows that the pod has passed the checks before it.
fn classify(failure: &Failure, gone: &[&Pod]) -> DryRunError {
    let Failure::Api { error, .. } = failure else { return DryRunError::NotEvaluated };
    let kube::Error::Api(status) = &**error else { return DryRunError::NotEvaluated };
    if CODES_BEFORE_PARSING.contains(&status.code) {
        return DryRunError::NotEvaluated;
    }
    if already_exists(error)
        || status.message.contains(NO_DRY_RUN)
        || quota::suffices_without(&status.message, gone)
    {
        return DryRunError::Harmless;
    }
    DryRunError::Persistent
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::Metrics;
    use dtkv_crds::{DtKvCluster, DtKvClusterSpec};
    use http::{Request, Response};
    use kube::Client;
    use kube::client::Body;
    use serde_json::json;

    /// Code, reason and message.
    type Answer = (u16, &'static str, &'static str);

    const EXISTS: Answer = (409, "AlreadyExists", "pods \"orders-1\" already exists");
    const TOO_LARGE: Answer =
        (403, "Forbidden", "maximum memory usage per Container is 1Gi, but limit is 2Gi");
    const FULL: Answer =
        (403, "Forbidden", "exceeded quota: all, requested: pods=1, used: pods=3, limited: pods=3");

    /// An API server with one answer for pods with requests, and one for those without. It has a second quota
    /// for so much of a resource, of which 3 are used, and gives each container a limit of 2 processors.
    fn server(
        with_requests: Answer,
        without: Answer,
        (resource, hard): (&'static str, &'static str),
    ) -> Namespaced {
        let service = tower::service_fn(move |request: Request<Body>| async move {
            if request.method() == http::Method::GET {
                let item = if request.uri().path().ends_with("/resourcequotas") {
                    let status = json!({"hard": {resource: hard}, "used": {resource: "3"}});
                    json!({"metadata": {"name": "team"}, "status": status})
                } else {
                    json!({"spec": {"limits": [{"type": "Container", "default": {"cpu": "2"}}]}})
                };
                let list = json!({"metadata": {}, "items": [item]});
                return Ok(Response::new(Body::from(list.to_string().into_bytes())));
            }
            assert!(request.uri().to_string().contains("dryRun=All"), "{}", request.uri());
            let body = request.into_body().collect_bytes().await.map_err(std::io::Error::other)?;
            let pod: Value = serde_json::from_slice(&body)?;
            let is_plain = pod["spec"]["containers"][0]["resources"].is_null();
            let (code, reason, message) = if is_plain { without } else { with_requests };
            let answer = json!({"status": "Failure", "message": message, "reason": reason, "code": code});
            let mut response = Response::new(Body::from(answer.to_string().into_bytes()));
            *response.status_mut() = code.try_into().map_err(std::io::Error::other)?;
            Ok::<_, std::io::Error>(response)
        });
        Namespaced::new(Client::new(service, "shop"), "shop", Metrics::default())
    }

    #[tokio::test]
    async fn only_a_refusal_that_outlasts_the_old_pod_counts() {
        let cluster = DtKvCluster::new("orders", DtKvClusterSpec::new("0.1.0"));
        let blueprint = Blueprint::new(&cluster, "dtkv/node");
        let webhook = (400, "", "admission webhook \"images\" denied the request");
        let busy = (503, "ServiceUnavailable", "apiserver is shutting down");
        for (with_requests, without, expected) in [
            (EXISTS, EXISTS, Some(false)),
            (FULL, FULL, Some(false)),
            (TOO_LARGE, EXISTS, Some(false)),
            (TOO_LARGE, TOO_LARGE, Some(true)),
            (webhook, EXISTS, Some(true)),
            (busy, EXISTS, None),
        ] {
            let new = blueprint.pod(&blueprint.node(1, None, None));
            let api = server(with_requests, without, ("pods", "3"));
            let answer = dry_run_with_fallback(&api, &blueprint, new, &[&Pod::default()]).await;
            assert_eq!(
                answer.ok().map(|refusal| refusal.is_some()),
                expected,
                "{with_requests:?} {without:?}"
            );
        }
    }

    #[tokio::test]
    async fn a_second_full_quota_keeps_the_old_pod() {
        let cluster = DtKvCluster::new("orders", DtKvClusterSpec::new("0.1.0"));
        let blueprint = Blueprint::new(&cluster, "dtkv/node");
        for (resource, hard) in [("pods", "2"), ("limits.cpu", "4")] {
            let new = blueprint.pod(&blueprint.node(1, None, None));
            let api = server(FULL, FULL, (resource, hard));
            let answer = dry_run_with_fallback(&api, &blueprint, new, &[&Pod::default()]).await;
            let refusal = answer.expect("an answer").expect("a refusal");
            let expected = format!("the new pod would exceed the quota team, limited: {resource}={hard}");
            assert_eq!(refusal.to_string(), expected);
        }
    }
}
