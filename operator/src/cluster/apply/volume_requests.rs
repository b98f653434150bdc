//! Lowers the requests of volume claims whose volumes could not grow. Kubernetes allows that as long as the request
//! stays above the size of the volume. Otherwise the storage driver would retry forever, and might expand the volume
//! long after the user has set the size back.

use crate::api::Namespaced;
use crate::cluster::objects::Objects;
use crate::cluster::problems::resize_error;
use crate::failure::Failure;
use dtkv_operator_decide::quantity;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::ResourceExt;
use serde_json::json;
use std::collections::BTreeMap;

/// The margin by which a request must stay above the size of the volume. Drivers round up to their own unit.
const STEP: u64 = 1 << 20;

/// Lowers requests to the wanted size, or as far as Kubernetes allows.
///
/// # Errors
/// The first failure, after all have been tried.
pub async fn lower(api: &Namespaced, objects: &mut Objects, wanted: u64) -> Result<(), Failure> {
    let mut outcome = Ok(());
    for claim in objects.volumes.values_mut() {
        let Some(bytes) = lowered(claim, wanted) else { continue };
        let change = json!({
            "metadata": {"resourceVersion": claim.resource_version()},
            "spec": {"resources": {"requests": {"storage": quantity::of_bytes(bytes)}}},
        });
        match api.merge::<PersistentVolumeClaim>(&claim.name_any(), &change).await {
            Ok(changed) => {
                tracing::info!(claim = claim.name_any(), bytes, "lowered the request");
                *claim = changed;
            }
            Err(failure) => outcome = outcome.and(Err(failure)),
        }
    }
    outcome
}

fn lowered(claim: &PersistentVolumeClaim, wanted: u64) -> Option<u64> {
    resize_error(claim)?;
    if claim.metadata.deletion_timestamp.is_some() {
        return None;
    }
    let requests = claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref();
    let requested = storage(requests)?;
    let has = capacity(claim)?;
    let bytes = wanted.max(has + STEP);
    (bytes < requested).then_some(bytes)
}

/// Size of the volume of a claim, in bytes.
pub fn capacity(claim: &PersistentVolumeClaim) -> Option<u64> {
    storage(claim.status.as_ref()?.capacity.as_ref())
}

fn storage(amounts: Option<&BTreeMap<String, Quantity>>) -> Option<u64> {
    quantity::bytes(&amounts?.get("storage")?.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_request_that_failed_is_lowered_and_stays_above_what_the_volume_has() {
        let claim = |requested: &str, is_failed: bool| -> PersistentVolumeClaim {
            let condition = json!({"type": "ControllerResizeError", "status": "True"});
            let conditions = if is_failed { vec![condition] } else { Vec::new() };
            serde_json::from_value(json!({
                "spec": {"resources": {"requests": {"storage": requested}}},
                "status": {"capacity": {"storage": "1Gi"}, "conditions": conditions},
            }))
            .expect("a claim")
        };
        let gi = 1 << 30;
        let above = (1 << 30) + STEP;
        for (requested, is_failed, wanted, expected) in [
            ("20Gi", true, gi, Some(above)),
            ("20Gi", true, 5 * gi, Some(5 * gi)),
            ("20Gi", true, 20 * gi, None),
            ("20Gi", false, gi, None),
            ("1025Mi", true, gi, None),
        ] {
            assert_eq!(lowered(&claim(requested, is_failed), wanted), expected, "{requested} {wanted}");
        }
    }
}
