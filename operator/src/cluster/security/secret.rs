//! Reads and changes the operator's Secrets.

use super::secret_ctx::SecretContext;
use crate::failure::Failure;
use dtkv_credentials::issue::Pair;
use dtkv_credentials::{CERTIFICATE, KEY};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::ResourceExt;
use serde_json::json;

/// The type of Secrets with a certificate.
pub const TLS: &str = "kubernetes.io/tls";
/// The type of Secrets with a token.
pub const OPAQUE: &str = "Opaque";

/// Keys with their new values; `None` removes one.
pub type Changes<'a> = &'a [(&'a str, Option<&'a str>)];

/// The keys of a certificate and its private key.
pub const PAIR: [&str; 2] = [CERTIFICATE, KEY];
/// The data of a Secret without a certificate. The type [`TLS`] requires both keys to exist.
pub const BLANK: Changes<'static> = &[(CERTIFICATE, Some("")), (KEY, Some(""))];

/// A Secret, which may not exist yet. It has no `Debug`, to keep it out of logs.
pub struct ManagedSecret {
    secret: Secret,
    owner: OwnerReference,
}

impl ManagedSecret {
    pub async fn read(
        secret_ctx: &SecretContext<'_>,
        name: &str,
        kind: &str,
        owner: OwnerReference,
    ) -> Result<ManagedSecret, Failure> {
        let blank = || Secret {
            metadata: secret_ctx.metadata(name, &owner),
            type_: Some(kind.to_owned()),
            ..Secret::default()
        };
        let secret = secret_ctx.api.get::<Secret>(name).await?.unwrap_or_else(blank);
        secret_ctx.check_owner(&secret, &owner)?;
        if secret.type_.as_deref() != Some(kind) {
            return Err(Failure::Foreign(format!("Secret {name} is not of type {kind}; delete it")));
        }
        Ok(ManagedSecret { secret, owner })
    }

    pub fn exists(&self) -> bool {
        self.secret.metadata.resource_version.is_some()
    }

    pub fn text(&self, key: &str) -> Option<&str> {
        text(&self.secret, key)
    }

    pub fn pair(&self, keys: [&str; 2]) -> Option<Pair> {
        pair(&self.secret, keys)
    }

    pub fn annotation(&self, key: &str) -> Option<&str> {
        self.secret.annotations().get(key).map(String::as_str)
    }

    /// Gives the Secret its owner if it has none, or takes control of it from a `Certificate`.
    pub async fn adopt(&mut self, secret_ctx: &SecretContext<'_>) -> Result<(), Failure> {
        let is_replaceable =
            |it: &OwnerReference| it.kind == "Certificate" && self.owner.controller == Some(true);
        if self.secret.owner_references().iter().all(is_replaceable) {
            let version = self.secret.resource_version();
            let change = json!({"metadata": {"resourceVersion": version, "ownerReferences": [self.owner]}});
            self.secret = secret_ctx.api.merge(&self.secret.name_any(), &change).await?;
        }
        Ok(())
    }

    /// Writes the keys and annotations that differ. This is a compare-and-swap on the resource version, so two
    /// operators never create two CAs.
    pub async fn write(
        &mut self,
        secret_ctx: &SecretContext<'_>,
        data: Changes<'_>,
        annotations: Changes<'_>,
    ) -> Result<(), Failure> {
        // Ignore a denial: OpenShift requires the `delete` permission to change owners, and a renewal must not depend
        // on that.
        if let Err(failure) = self.adopt(secret_ctx).await
            && !failure.is_denial()
        {
            return Err(failure);
        }
        let mut change = json!({});
        for (key, value) in data.iter().filter(|(key, value)| self.text(key) != *value) {
            change["data"][key] = json!(value.map(|text| ByteString(text.into())));
        }
        for (key, value) in annotations.iter().filter(|(key, value)| self.annotation(key) != *value) {
            change["metadata"]["annotations"][key] = json!(value);
        }
        if change == json!({}) {
            return Ok(());
        }
        let name = self.secret.name_any();
        self.secret = if self.exists() {
            change["metadata"]["resourceVersion"] = json!(self.secret.resource_version());
            secret_ctx.api.merge(&name, &change).await?
        } else {
            let mut whole = json!(self.secret);
            whole["data"] = change["data"].take();
            whole["metadata"]["annotations"] = change["metadata"]["annotations"].take();
            let created = secret_ctx.api.create_from(&whole).await?;
            created.ok_or_else(|| Failure::Outdated(format!("Secret {name} already exists")))?
        };
        tracing::info!(cluster = secret_ctx.name, namespace = secret_ctx.namespace, name, "wrote a Secret");
        Ok(())
    }
}

/// The text under this key.
pub fn text<'a>(secret: &'a Secret, key: &str) -> Option<&'a str> {
    std::str::from_utf8(&secret.data.as_ref()?.get(key)?.0).ok()
}

/// The certificate and private key under these keys.
pub fn pair(secret: &Secret, [certificate, key]: [&str; 2]) -> Option<Pair> {
    Some(Pair { certificate: text(secret, certificate)?.to_owned(), key: text(secret, key)?.to_owned() })
}
