//! Finds the credentials for a cluster. Forwarded ports arrive on a node's loopback address, from where everybody may
//! operate, so the public CA is enough for all but keys.

use crate::error::{CommandError, from_api};
use crate::kubernetes::{Kubernetes, Objects};
use dtkv_crds::{TlsStage, names};
use dtkv_credentials::{CA, CERTIFICATE, Files, KEY, TOKEN};
use k8s_openapi::api::core::v1::{ConfigMap, Secret};

/// Names the directory of credentials for clients.
pub const VARIABLE: &str = "DTKV_CREDENTIALS";

/// The cluster's CA, with the certificate or token in `secret`. `None` if plaintext works, or the user's own
/// credentials apply.
pub async fn find(
    kubernetes: &Kubernetes,
    objects: &Objects,
    secret: Option<&str>,
) -> Result<Option<Files>, CommandError> {
    let is_required = objects.pods.iter().any(|pod| TlsStage::of_pod(pod) == TlsStage::Required);
    let has_own = std::env::var_os(VARIABLE).is_some_and(|value| !value.is_empty());
    if secret.is_none() && (has_own || !is_required) {
        return Ok(None);
    }
    let name = names::trust(objects.name());
    let advice = format!("TLS needs the CA in the ConfigMap {name}, or a directory with {CA} in {VARIABLE}.");
    let trust = kubernetes.api::<ConfigMap>().get(&name).await.map_err(|e| from_api(e).then(advice))?;
    let mut files = Files { ca: trust.data.and_then(|mut data| data.remove(CA)), ..Files::default() };
    if let Some(secret) = secret {
        let mut data =
            kubernetes.api::<Secret>().get(secret).await.map_err(from_api)?.data.unwrap_or_default();
        let mut take = |key| String::from_utf8(data.remove(key)?.0).ok();
        (files.certificate, files.key, files.token) = (take(CERTIFICATE), take(KEY), take(TOKEN));
        if files.certificate.is_none() && files.token.is_none() {
            return Err(CommandError::usage(format!(
                "the Secret {secret} has neither {CERTIFICATE} nor {TOKEN}"
            ))
            .then("Name a Secret of a DtKvAccess."));
        }
    }
    Ok(Some(files))
}
