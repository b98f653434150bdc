//! Has cert-manager issue the certificates, with the same names, times and Secrets.

use super::holder::Holder;
use super::keeper::Keeper;
use super::secret::Stored;
use crate::cluster::apply::is_part_of;
use crate::failure::{Failure, is_not_found};
use crate::security::leaf::{LIFETIME, RENEW_BEFORE};
use dtkv_crds::{IssuerRef, names};
use dtkv_credentials::names::Role;
use dtkv_credentials::{CA, fingerprint};
use k8s_openapi::NamespaceResourceScope;
use kube::core::{ObjectMeta, TypeMeta};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::net::IpAddr;

pub const GROUP: &str = "cert-manager.io";
/// cert-manager sets this annotation on its Secrets.
const MANAGED: &str = "cert-manager.io/certificate-name";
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

/// Keeps the holder's `Certificate`. Fails until that is ready.
pub async fn request(
    keeper: &Keeper<'_>,
    issuer: &IssuerRef,
    holder: &Holder,
    stored: &mut Stored,
) -> Result<(), Failure> {
    let name = &holder.secret;
    let live = ensure(keeper, issuer, holder).await.map_err(|failure| match failure {
        Failure::Api { error, .. } if is_not_found(&error) => {
            Failure::Unusable("spec.tls.issuerRef needs cert-manager; install it".to_owned())
        }
        other => other,
    })?;
    let conditions = || live.status["conditions"].as_array().into_iter().flatten();
    if !conditions().any(|it| it["type"] == "Ready" && it["status"] == "True") || !stored.exists() {
        let said: String =
            conditions().filter_map(|it| Some(format!("; {}", it["message"].as_str()?))).collect();
        return Err(Failure::Waiting(format!("cert-manager has not issued Certificate {name}{said}")));
    }
    if stored.text(CA).is_none_or(str::is_empty) {
        return Err(Failure::Unusable(format!(
            "issuer {} puts no ca.crt into Secret {name}; use an issuer with a private CA",
            issuer.name
        )));
    }
    // Sets the owner, because cert-manager leaves its Secrets behind.
    stored.write(keeper, &[], &[]).await
}

async fn ensure(keeper: &Keeper<'_>, issuer: &IssuerRef, holder: &Holder) -> Result<Certificate, Failure> {
    let mut spec = spec(keeper, issuer, holder);
    if let Some(live) = keeper.api.get::<Certificate>(&holder.secret).await? {
        keeper.check_owner(&live, &holder.owner)?;
        // A request without a common name that has been issued stays so, because a policy may permit nothing else.
        let is_issued = !live.status["notAfter"].is_null() && live.spec["issuerRef"] == spec["issuerRef"];
        if is_issued
            && live.spec["commonName"].is_null()
            && let Some(fields) = spec.as_object_mut()
        {
            fields.remove("commonName");
        }
        if is_part_of(&spec, &live.spec) {
            return Ok(live);
        }
    }
    let (types, metadata) =
        (TypeMeta::resource::<Certificate>(), keeper.metadata(&holder.secret, &holder.owner));
    keeper.api.apply(&Certificate { types, metadata, spec, status: Value::Null }).await
}

fn spec(keeper: &Keeper<'_>, issuer: &IssuerRef, holder: &Holder) -> Value {
    let (addresses, hosts): (Vec<_>, Vec<_>) =
        holder.names().partition(|name| name.parse::<IpAddr>().is_ok());
    let hours = |seconds| format!("{}h0m0s", seconds / 3_600);
    let (kind, group) =
        (issuer.kind.as_deref().unwrap_or("Issuer"), issuer.group.as_deref().unwrap_or(GROUP));
    let (algorithm, size) = keeper.tls.key_type.unwrap_or_default().algorithm_and_size();
    let mut spec = json!({
        "secretName": holder.secret,
        "secretTemplate": {"labels": {names::LABEL_CLUSTER: keeper.name}},
        "issuerRef": {"name": issuer.name, "kind": kind, "group": group},
        "commonName": common_name(holder.name.to_string()),
        "dnsNames": hosts,
        "duration": hours(LIFETIME),
        "renewBefore": hours(RENEW_BEFORE),
        "privateKey": {"algorithm": algorithm, "size": size, "encoding": "PKCS8", "rotationPolicy": "Always"},
        "usages": ["digital signature", "client auth"],
    });
    if matches!(holder.name.role, Role::Node(_)) {
        spec["usages"] = json!(["digital signature", "client auth", "server auth"]);
    }
    if !addresses.is_empty() {
        spec["ipAddresses"] = json!(addresses);
    }
    spec
}

/// Vault and Venafi demand a common name. Some issuers copy it to the DNS names, so a shortened one is no identity.
fn common_name(identity: String) -> String {
    match identity.len() <= COMMON_NAME_BYTES_MAX {
        true => identity,
        false => format!("{:.32}.dtkv.internal", fingerprint(identity.as_bytes())),
    }
}

/// Takes a Secret back from cert-manager, which would overwrite it.
pub async fn release(keeper: &Keeper<'_>, holder: &Holder, stored: &mut Stored) -> Result<(), Failure> {
    if stored.annotation(MANAGED).is_none() {
        return Ok(());
    }
    if let Some(live) = keeper.api.get::<Certificate>(&holder.secret).await? {
        keeper.check_owner(&live, &holder.owner)?;
        keeper.api.delete::<Certificate>(&holder.secret, live.metadata.uid.as_deref()).await?;
    }
    stored.write(keeper, &[], &[(MANAGED, None)]).await
}
