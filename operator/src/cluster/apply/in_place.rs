//! Changes existing objects.

use crate::api::{Kind, Namespaced};
use crate::failure::Failure;
use dtkv_operator_decide::observed::NodeId;
use kube::ResourceExt;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Changes objects that have not changed since they were read, unless they are being deleted. Updates `objects`, so
/// that later decisions see the result.
///
/// # Errors
/// The first failure, after all have been tried. If something else reverts the change immediately, like the
/// webhook of a policy, it counts as refused; otherwise the operator would repeat it forever.
pub(super) async fn change<K: Kind>(
    api: &Namespaced,
    objects: &mut BTreeMap<NodeId, K>,
    wanted: impl Fn(NodeId, &K) -> Option<Value>,
) -> Result<(), Failure> {
    let mut outcome = Ok(());
    for (id, object) in objects {
        let is_deleting = object.meta().deletion_timestamp.is_some();
        let Some(mut change) = wanted(*id, object).filter(|_| !is_deleting) else { continue };
        change["metadata"]["resourceVersion"] = json!(object.resource_version());
        let (kind, name) = (K::kind(&()), object.name_any());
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
