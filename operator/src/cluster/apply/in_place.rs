//! Patches the existing objects of nodes, with optimistic concurrency control.

use crate::api::{Kind, Namespaced};
use crate::failure::Failure;
use dtkv_operator_decide::observed::NodeId;
use kube::ResourceExt;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Applies the merge patch that `wanted` returns to each object that is not being deleted, provided that its resource
/// version is unchanged. Updates `objects`, so that later decisions see the result.
///
/// # Errors
/// The first failure, after all objects have been tried. A change that is reverted at once, as by a mutating webhook,
/// counts as refused; otherwise the operator would repeat it forever.
pub(super) async fn change<K: Kind>(
    api: &Namespaced,
    objects: &mut BTreeMap<NodeId, K>,
    wanted: impl Fn(NodeId, &K) -> Option<Value>,
) -> Result<(), Failure> {
    let mut outcome = Ok(());
    for (id, object) in objects {
        if object.meta().deletion_timestamp.is_some() {
            continue;
        }
        let Some(mut change) = wanted(*id, object) else { continue };
        change["metadata"]["resourceVersion"] = json!(object.resource_version());
        let kind = K::kind(&());
        let name = object.name_any();
        let changed = match api.merge::<K>(&name, &change).await {
            Ok(changed) if wanted(*id, &changed).is_some() => {
                *object = changed;
                Err(Failure::Foreign(format!("something else reverts changes of {kind} {name}")))
            }
            Ok(changed) => {
                *object = changed;
                tracing::info!(%kind, name, %change, "corrected");
                Ok(())
            }
            Err(failure) => Err(failure),
        };
        outcome = outcome.and(changed);
    }
    outcome
}
