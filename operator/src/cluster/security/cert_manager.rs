//! Manages cert-manager `Certificate` objects, which request certificates with the operator's names and lifetimes.

mod progress;

use super::holder::Holder;
use super::offer::REQUESTS;
use super::secret::{BLANK, ManagedSecret};
use super::secret_ctx::SecretContext;
use crate::cluster::apply::is_subset_of;
use crate::failure::{Failure, is_not_found};
use crate::security::leaf::{LIFETIME, RENEW_BEFORE};
use dtkv_crds::{IssuerRef, names};
use dtkv_credentials::fingerprint;
use dtkv_credentials::names::Role;
use k8s_openapi::NamespaceResourceScope;
use kube::core::{ObjectMeta, TypeMeta};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::net::IpAddr;

pub const GROUP: &str = "cert-manager.io";
/// The annotation that cert-manager sets on its Secrets. Earlier operators let cert-manager write directly to the
/// Secrets that pods mount.
pub const MANAGED: &str = "cert-manager.io/certificate-name";
const COMMON_NAME_BYTES_MAX: usize = 64;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Certificate {
    #[serde(flatten)]
    types: TypeMeta,
    metadata: ObjectMeta,
    pub spec: Value,
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub status: Value,
}

impl k8s_openapi::Resource for Certificate {
    const API_VERSION: &'static str = "cert-manager.io/v1";
    const GROUP: &'static str = GROUP;
    const KIND: &'static str = "Certificate";
    const VERSION: &'static str = "v1";
    const URL_PATH_SEGMENT: &'static str = "certificates";
    type Scope = NamespaceResourceScope;
}

impl k8s_openapi::Metadata for Certificate {
    type Ty = ObjectMeta;

    fn metadata(&self) -> &ObjectMeta {
        &self.metadata
    }

    fn metadata_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}

/// The holder's `Certificate`, which has the name of its Secret.
pub async fn find(secret_ctx: &SecretContext<'_>, holder: &Holder) -> Result<Option<Certificate>, Failure> {
    let live = match secret_ctx.api.get::<Certificate>(&holder.secret).await {
        // The CRD is not installed.
        Err(Failure::Api { error, .. }) if is_not_found(&error) => None,
        live => live?,
    };
    live.iter().try_for_each(|live| secret_ctx.check_owner(live, &holder.owner))?;
    Ok(live)
}

/// Writes the holder's `Certificate` if it differs.
pub async fn ensure(
    secret_ctx: &SecretContext<'_>,
    issuer: &IssuerRef,
    holder: &Holder,
    live: Option<Certificate>,
) -> Result<Certificate, Failure> {
    let mut spec = spec(secret_ctx, issuer, holder);
    if let Some(live) = live {
        // If a certificate was issued without a common name, do not add one: the issuer's policy may permit nothing
        // else.
        let was_issued = ["notAfter", "revision"].iter().any(|field| !live.status[field].is_null());
        if was_issued
            && live.spec["issuerRef"] == spec["issuerRef"]
            && live.spec["commonName"].is_null()
            && let Some(fields) = spec.as_object_mut()
        {
            fields.remove("commonName");
        }
        let keeps_addresses = spec["ipAddresses"].is_null() && !live.spec["ipAddresses"].is_null();
        if is_subset_of(&spec, &live.spec) && !keeps_addresses {
            return Ok(live);
        }
    }
    let types = TypeMeta::resource::<Certificate>();
    let metadata = secret_ctx.metadata(&holder.secret, &holder.owner);
    match secret_ctx.api.apply(&Certificate { types, metadata, spec, status: Value::Null }).await {
        Err(Failure::Api { error, .. }) if is_not_found(&error) => {
            Err(Failure::Unusable("spec.tls.issuerRef needs cert-manager; install it".to_owned()))
        }
        applied => applied.inspect(|_| secret_ctx.expect_certificates()),
    }
}

fn spec(secret_ctx: &SecretContext<'_>, issuer: &IssuerRef, holder: &Holder) -> Value {
    let (addresses, hosts): (Vec<_>, Vec<_>) =
        holder.names().partition(|name| name.parse::<IpAddr>().is_ok());
    let hours = |seconds| format!("{}h0m0s", seconds / 3_600);
    let kind = issuer.kind.as_deref().unwrap_or("Issuer");
    let group = issuer.group.as_deref().unwrap_or(GROUP);
    let (algorithm, size) = secret_ctx.tls.key_type.unwrap_or_default().algorithm_and_size();
    let mut spec = json!({
        "secretName": holder.issued_secret(),
        "secretTemplate": {"labels": {names::LABEL_CLUSTER: secret_ctx.name}},
        "issuerRef": {"name": issuer.name, "kind": kind, "group": group},
        "commonName": common_name(holder.name.to_string()),
        "dnsNames": hosts,
        "duration": hours(LIFETIME),
        "renewBefore": hours(RENEW_BEFORE),
        "privateKey": {"algorithm": algorithm, "size": size, "encoding": "PKCS8", "rotationPolicy": "Always"},
        "usages": ["digital signature", "client auth"],
        "revisionHistoryLimit": 1,
    });
    if matches!(holder.name.role, Role::Node(_)) {
        spec["usages"] = json!(["digital signature", "client auth", "server auth"]);
    }
    if !addresses.is_empty() {
        spec["ipAddresses"] = json!(addresses);
    }
    spec
}

/// The common name for an identity, which Vault and Venafi require. A name that is too long is replaced by a hash. Some
/// issuers copy the common name to the DNS names, so the replacement must not be a valid identity.
fn common_name(identity: String) -> String {
    if identity.len() <= COMMON_NAME_BYTES_MAX {
        identity
    } else {
        format!("{:.32}.dtkv.internal", fingerprint(identity.as_bytes()))
    }
}

/// Stops cert-manager from managing a holder's certificate, even if it has issued nothing yet. Each operator process
/// checks for leftovers only once.
pub async fn release(
    secret_ctx: &SecretContext<'_>,
    holder: &Holder,
    in_use: &mut ManagedSecret,
) -> Result<(), Failure> {
    let is_managed = in_use.annotation(MANAGED).is_some();
    if !is_managed && secret_ctx.issuance(|known| known.is_released) {
        return Ok(());
    }
    let live = match find(secret_ctx, holder).await {
        // Without this permission, the operator cannot have created a `Certificate`.
        Err(failure) if failure.is_denial() && !is_managed => return Ok(()),
        live => live?,
    };
    if let Some(live) = live {
        // Kubernetes would delete a Secret that only the Certificate owns.
        if is_managed {
            in_use.adopt(secret_ctx).await?;
        }
        secret_ctx.api.delete::<Certificate>(&holder.secret, live.metadata.uid.as_deref()).await?;
    }
    // The operator may not delete Secrets, so it removes the key.
    match holder.read_issued(secret_ctx).await {
        Ok(mut issued) if issued.exists() => issued.write(secret_ctx, BLANK, &[(REQUESTS, None)]).await?,
        Err(failure) if !failure.is_denial() => return Err(failure),
        // A role that names its Secrets need not name this one.
        _ => {}
    }
    in_use.write(secret_ctx, &[], &[(MANAGED, None)]).await
}
