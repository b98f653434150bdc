//! Checks `spec.tls` and `spec.access`.

use super::cert_manager::GROUP;
use super::holder::is_free;
use super::people;
use crate::api::Namespaced;
use crate::cluster::specification::modes::Modes;
use crate::cluster::specification::validate::is_at_least;
use dtkv_crds::{AccessMode, DtKvCluster, DtKvClusterSpec, TlsMode, names};
use kube::ResourceExt;

/// The first node version with TLS. Earlier nodes refuse the TLS settings.
const SINCE: (u64, u64) = (0, 8);

/// Whether both the version and the image tag support TLS.
pub fn has_tls(spec: &DtKvClusterSpec) -> bool {
    is_at_least(spec, SINCE)
}

/// The errors in `spec.tls` and `spec.access` that can be found without reading other objects.
pub fn spec_errors(cluster: &DtKvCluster, modes: Modes) -> Vec<String> {
    let spec = &cluster.spec;
    let mut spec_errors = Vec::new();
    let is_on = modes.tls != TlsMode::Disabled;
    if is_on && !has_tls(spec) {
        let (major, minor) = SINCE;
        spec_errors.push(format!("TLS requires version and image {major}.{minor}.0 or later: upgrade the nodes, or set tls.mode to Disabled"));
    }
    // Without a certificate, the operator would lock itself out.
    let closes = spec.settings.get("access.open_operate").is_some_and(|value| value != "true");
    for (is_set, what) in
        [(modes.access != AccessMode::Off, "access.mode"), (closes, "settings: access.open_operate")]
    {
        if is_set && !is_on {
            spec_errors.push(format!("{what} requires TLS: set tls.mode to Optional or Required"));
        }
    }
    if let Some(Err(why)) = people::specified(cluster).map(people::provider) {
        spec_errors.push(format!("access.oidc: {why}"));
    }
    let tls = spec.tls.clone().unwrap_or_default();
    for name in tls.extra_names.iter().filter(|name| !is_free(name)) {
        spec_errors.push(format!("tls.extraNames: {name:?} must be an IP address or a DNS name outside dtkv.internal, without a port"));
    }
    if tls.key_type.is_some() && tls.issuer_ref.is_none() {
        spec_errors.push(
            "tls.keyType requires tls.issuerRef: the operator itself creates only ECDSA P-256 keys"
                .to_owned(),
        );
    }
    let own = cluster.name_any();
    if let Some(name) =
        tls.ca_secret_name.filter(|name| names::is_own_secret(&own, name) && *name != names::ca_secret(&own))
    {
        spec_errors.push(format!(
            "tls.caSecretName: the cluster itself needs the Secret {name}; choose another name"
        ));
    }
    spec_errors
}

/// Checks the issuer of cert-manager, if it can be read.
///
/// # Errors
/// If it is an ACME or a SelfSigned issuer.
pub async fn issuer(api: &Namespaced, cluster: &DtKvCluster) -> Result<(), String> {
    let issuer = cluster.spec.tls.as_ref().and_then(|tls| tls.issuer_ref.as_ref());
    let Some(issuer) = issuer.filter(|it| it.group.as_deref().is_none_or(|group| group == GROUP)) else {
        return Ok(());
    };
    if !issuer.name.split('.').all(dtkv_credentials::names::is_label) {
        return Err(format!("tls.issuerRef.name: {:?} is not a valid name", issuer.name));
    }
    let all = match issuer.kind.as_deref() {
        Some("ClusterIssuer") => format!("/apis/{GROUP}/v1/clusterissuers"),
        _ => format!("/apis/{GROUP}/v1/namespaces/{}/issuers", cluster.namespace().unwrap_or_default()),
    };
    let Ok(found) = api.document(&all, &issuer.name).await else { return Ok(()) };
    let flaw = match (found["spec"]["acme"].is_object(), found["spec"]["selfSigned"].is_object()) {
        (true, _) => "an ACME issuer, which cannot sign internal names",
        (_, true) => "a SelfSigned issuer, whose certificates have no common CA",
        _ => return Ok(()),
    };
    Err(format!("tls.issuerRef: {} is {flaw}; use an issuer with a private CA", issuer.name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::specification::modes::effective;
    use serde_json::json;

    #[test]
    fn specifications_that_would_stop_nodes_or_lock_the_operator_out_are_refused() {
        let off = json!({"mode": "Disabled"});
        for (mut spec, expected) in [
            (json!({"access": {"mode": "Enforce"}}), None),
            (
                json!({"image": "registry:5000/node", "tls": {"extraNames": ["*.example.com", "fd00::1"]}}),
                None,
            ),
            (json!({"image": "node:v0.7.1@sha256:0", "tls": {}}), Some("0.8.0 or later")),
            (json!({"image": "node:0.7.1", "access": {"mode": "Log"}}), Some("access.mode requires TLS")),
            (
                json!({"tls": off, "settings": {"access.open_operate": "false"}}),
                Some("open_operate requires TLS"),
            ),
            (json!({"tls": {"extraNames": ["kv:9332"]}}), Some("without a port")),
            (json!({"tls": {"extraNames": ["*.c.DTKV.internal."]}}), Some("outside dtkv.internal")),
            (json!({"tls": {"keyType": "Rsa2048"}}), Some("requires tls.issuerRef")),
            (json!({"tls": {"caSecretName": "orders-7-tls"}}), Some("another name")),
        ] {
            spec["version"] = json!("0.8.0");
            let cluster = DtKvCluster::new("orders", serde_json::from_value(spec.clone()).expect("valid"));
            let found = spec_errors(&cluster, effective(&cluster.spec, None).expect("modes")).join("; ");
            assert!(expected.map_or(found.is_empty(), |text| found.contains(text)), "{spec}: {found}");
        }
    }
}
