//! `rotate-ca`: has the operator replace the CA of a cluster.

use crate::args::Global;
use crate::error::{CommandError, Exit};
use crate::kubernetes::Kubernetes;
use crate::output::{self, Confirmation};
use dtkv_crds::{DtKvCluster, TlsMode, names};
use jiff::Timestamp;
use kube::ResourceExt;
use serde_json::json;

pub async fn run(kubernetes: &Kubernetes, global: &Global, name: Option<&str>) -> Result<Exit, CommandError> {
    let cluster = kubernetes.cluster(name).await?;
    let name = cluster.name_any();
    if let Some(advice) = external_ca_advice(&cluster) {
        return Err(CommandError::usage(format!("{name} has no CA that the operator has created"))
            .with_advice(advice));
    }
    let now = Timestamp::now().to_string();
    let change = json!({ "metadata": { "annotations": { names::ANNOTATION_ROTATE_CA: now } } });
    kubernetes.patch::<DtKvCluster>(&name, &change).await?;
    let text = format!(
        "{name} gets a new CA; the condition TlsReady shows the progress. Clients with a copy of ca.crt need the new \
         one from the ConfigMap {}",
        names::trust(&name)
    );
    output::print(&Confirmation::new(text, json!({ "cluster": name, "requested_at": now })), global.output)?;
    Ok(Exit::Done)
}

/// Advice for the user if the operator did not create the cluster's CA, and so cannot rotate it.
fn external_ca_advice(cluster: &DtKvCluster) -> Option<String> {
    let tls = cluster.spec.tls.clone().unwrap_or_default();
    if cluster.tls_mode() == TlsMode::Disabled {
        return Some("Set spec.tls.mode to Optional or Required.".to_owned());
    }
    let given = tls.ca_secret_name.map(|secret| format!("Put the new CA into the Secret {secret}."));
    given.or(tls.issuer_ref.map(|issuer| format!("Replace the CA of the issuer {}.", issuer.name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_ca_of_the_operator_is_rotated() {
        for (tls, expected) in [
            (json!({"mode": "Optional"}), None),
            (json!(null), Some("Set spec.tls.mode to Optional or Required.")),
            (
                json!({"mode": "Required", "caSecretName": "ours"}),
                Some("Put the new CA into the Secret ours."),
            ),
            (
                json!({"mode": "Required", "issuerRef": {"name": "vault"}}),
                Some("Replace the CA of the issuer vault."),
            ),
        ] {
            let spec = serde_json::from_value(json!({"version": "0.8.0", "tls": tls})).expect("valid");
            assert_eq!(external_ca_advice(&DtKvCluster::new("orders", spec)).as_deref(), expected);
        }
    }
}
