//! Checks fields of `podTemplate.spec` that our version of the API types lacks. They are typos or belong to a newer
//! Kubernetes version. The operator asks the API server in a dry run, once for each pod revision, before it deletes any
//! pod.

use crate::api::Namespaced;
use crate::cluster::build::Blueprint;
use crate::context::Context;
use crate::failure::Failure;
use dtkv_crds::DtKvCluster;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;

/// Prefix of the API server's list of unknown fields.
const STRICT: &str = "strict decoding error: ";
/// Part of the API server's message for a value of the wrong type.
const UNREADABLE: &str = "cannot be handled as a ";
/// Codes of requests that fail before the object is parsed: the user is unknown, or the server is busy or stopping.
pub(crate) const CODES_BEFORE_PARSING: [u16; 4] = [401, 429, 503, 504];

/// Checks that the API server knows all fields of the template.
///
/// # Errors
/// What is wrong with the template, or why it could not be checked.
pub async fn check(api: &Namespaced, context: &Context, cluster: &DtKvCluster) -> Result<(), String> {
    let blueprint = Blueprint::new(cluster, &context.node_image);
    let Some(field) = blueprint.unknown_field() else { return Ok(()) };
    let uid = cluster.uid().unwrap_or_default();
    let revision = blueprint.revision();
    if let Some((of, answer)) = context.remembered(&uid).template
        && of == revision
    {
        return answer;
    }
    let pod = blueprint.pod(&blueprint.node(1, None, None));
    let answer = match api.dry_run::<Pod>(&pod).await {
        Ok(()) => Ok(()),
        Err(failure) => match unknown_fields(&failure) {
            Some(answer) => answer,
            None => {
                return Err(format!(
                    "podTemplate.spec.{field} is unknown to this operator, and the API server could not check \
                     it: {failure}"
                ));
            }
        },
    };
    context.remember(&uid, |remembered| remembered.template = Some((revision, answer.clone())));
    answer
}

/// What a refusal means for the fields; `None` if the API server did not parse the object. It parses an object before
/// quotas and policies apply, so their refusals mean that all fields are known.
fn unknown_fields(refusal: &Failure) -> Option<Result<(), String>> {
    let Failure::Api { error, .. } = refusal else { return None };
    let kube::Error::Api(status) = &**error else { return None };
    if let Some((_, fields)) = status.message.split_once(STRICT) {
        return Some(Err(format!("podTemplate.spec: pods have no such field: {fields}")));
    }
    if status.code == 400
        && let Some((_, why)) = status.message.split_once(UNREADABLE)
    {
        return Some(Err(format!("podTemplate.spec has a value of the wrong type: {why}")));
    }
    (!CODES_BEFORE_PARSING.contains(&status.code) && !refusal.is_not_permitted()).then_some(Ok(()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use kube::core::Status;

    #[test]
    fn only_unknown_fields_make_a_template_invalid() {
        let judge = |code: u16, message: &str| {
            let status = Status::failure(message, "").with_code(code);
            unknown_fields(&Failure::api("check", kube::Error::Api(status.boxed())))
        };
        let unknown =
            "Pod in version \"v1\" cannot be handled: strict decoding error: unknown field \"spec.x\"";
        let spec_error = "podTemplate.spec: pods have no such field: unknown field \"spec.x\"";
        assert_eq!(judge(400, unknown), Some(Err(spec_error.to_owned())));
        let wrong = "Pod in version \"v1\" cannot be handled as a Pod: json: cannot unmarshal string into Go struct field";
        assert!(judge(400, wrong).is_some_and(|answer| answer.is_err()));
        for (code, refusal) in [
            (403, "pods \"orders-1\" is forbidden: exceeded quota: all"),
            (409, "pods \"orders-1\" already exists"),
            (422, "Pod \"orders-1\" is invalid: spec.containers[0].resources"),
            (500, "failed calling webhook"),
        ] {
            assert_eq!(judge(code, refusal), Some(Ok(())), "{refusal}");
        }
        assert_eq!(judge(503, "apiserver is shutting down"), None);
        let role = "pods is forbidden: User \"me\" cannot create resource \"pods\" in API group \"\"";
        assert_eq!(judge(403, role), None);
    }
}
