//! Finds the credentials for a cluster. Under enforced rules, a forwarded port gives no right, so the plugin requests a
//! short-lived token for the ServiceAccount that may operate the cluster. Keys need other credentials.

#[cfg(test)]
mod tests;

use crate::args::Login;
use crate::error::{CommandError, from_api};
use crate::kubernetes::{Kubernetes, Objects};
use dtkv_crds::{DtKvCluster, DtKvClusterSpec, TlsStage, names};
use dtkv_credentials::{CA, CERTIFICATE, Files, KEY, TOKEN};
use k8s_openapi::api::core::v1::{ConfigMap, Secret, ServiceAccount};
use kube::Api;
use kube::api::PostParams;
use serde_json::{Value, json};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::time::Instant;

/// The environment variable that names a client's credentials directory.
pub const VARIABLE: &str = "DTKV_CREDENTIALS";

const REFRESH: Duration = Duration::from_secs(10);
/// The shortest lifetime that the API server grants.
const TOKEN_LIFETIME: Duration = Duration::from_mins(10);

/// A temporary credentials directory for long-running commands. A background task keeps it up to date with renewals. It
/// is removed on drop.
pub struct Directory(Arc<TempDir>);

impl Directory {
    /// Writes the files to a new directory, and starts the refresh task.
    pub fn follow(mut found: Found) -> Result<Directory, CommandError> {
        let directory = Arc::new(TempDir::with_prefix("dtkv-credentials-")?);
        found.files.write(directory.path())?;
        let mut written = found.files.clone();
        let weak = Arc::downgrade(&directory);
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(REFRESH).await;
                // After a failure, the old files stay until the next round.
                let _ = found.refresh().await;
                let Some(directory) = weak.upgrade() else { return };
                if found.files != written && found.files.write(directory.path()).is_ok() {
                    written.clone_from(&found.files);
                }
            }
        });
        Ok(Directory(directory))
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }
}

/// The credentials for a cluster, and their source.
pub struct Found {
    pub files: Files,
    kubernetes: Kubernetes,
    cluster: String,
    login: Login,
    /// When the token of the ServiceAccount has half of its lifetime left.
    renew_at: Option<Instant>,
}

/// The cluster's CA, with the credentials that `login` names, or else with a token to operate if the cluster needs one.
/// `None` if plaintext works, or the user's own credentials apply.
pub async fn find(
    kubernetes: &Kubernetes,
    objects: &Objects,
    login: &Login,
) -> Result<Option<Found>, CommandError> {
    let has_own = std::env::var_os(VARIABLE).is_some_and(|value| !value.is_empty());
    if has_own && !login.is_named() {
        return Ok(None);
    }
    // Rules are enforced only once all pods have TLS. A cluster without pods may not even have a CA.
    let weakest = objects.pods.iter().map(TlsStage::of_pod).min();
    let has_tls = weakest.is_some_and(|stage| stage != TlsStage::Plaintext);
    if login.is_named() || !needs_token(&objects.cluster) || !has_tls {
        return find_without_operating(kubernetes, objects, login).await;
    }
    let mut found = Found::read(kubernetes, objects, login).await?;
    let account = names::operating_account(objects.name());
    found.login.service_account = Some(account.clone());
    // Continue without a token: the objects can still be shown, and the nodes may let this address operate.
    if let Err(error) = found.renew_token().await {
        eprintln!(
            "kubectl dtkv: note: no token for the ServiceAccount {account}, so nodes may refuse: {error}"
        );
    }
    Ok(Some(found))
}

/// Whether the specified or the running cluster gives an address no right. They differ if the specification is invalid.
fn needs_token(cluster: &DtKvCluster) -> bool {
    let version = cluster.status.as_ref().and_then(|status| status.version.as_deref());
    let spec = DtKvClusterSpec::new(version.unwrap_or(&cluster.spec.version));
    let running = DtKvCluster { spec, ..cluster.clone() };
    cluster.has_operating_account() || running.has_operating_account()
}

/// Like [`find`], but never requests a token to operate.
pub async fn find_without_operating(
    kubernetes: &Kubernetes,
    objects: &Objects,
    login: &Login,
) -> Result<Option<Found>, CommandError> {
    let is_required = objects.pods.iter().any(|pod| TlsStage::of_pod(pod) == TlsStage::Required);
    let has_own = std::env::var_os(VARIABLE).is_some_and(|value| !value.is_empty());
    if !login.is_named() && (has_own || !is_required) {
        return Ok(None);
    }
    Found::read(kubernetes, objects, login).await.map(Some)
}

impl Found {
    async fn read(kubernetes: &Kubernetes, objects: &Objects, login: &Login) -> Result<Found, CommandError> {
        let mut found = Found {
            files: Files::default(),
            kubernetes: kubernetes.clone(),
            cluster: objects.name().to_owned(),
            login: login.clone(),
            renew_at: None,
        };
        found.refresh().await?;
        Ok(found)
    }

    async fn refresh(&mut self) -> Result<(), CommandError> {
        let name = names::trust(&self.cluster);
        let advice =
            format!("TLS needs the CA in the ConfigMap {name}, or a directory with {CA} in {VARIABLE}.");
        let trust = self.kubernetes.api::<ConfigMap>().get(&name).await;
        let trust = trust.map_err(|e| from_api(e).with_advice(advice))?;
        let ca = trust.data.and_then(|mut data| data.remove(CA));
        if let Some(secret) = &self.login.secret {
            self.files = of_secret(&self.kubernetes, secret).await?;
        }
        self.files.ca = ca;
        self.renew_token().await
    }

    /// Requests a token for the ServiceAccount, if there is one and its token is due.
    async fn renew_token(&mut self) -> Result<(), CommandError> {
        let Some(account) = &self.login.service_account else { return Ok(()) };
        let now = Instant::now();
        if self.renew_at.is_none_or(|due| now >= due) {
            self.files.token = Some(request_token(&self.kubernetes, &self.cluster, account).await?);
            self.renew_at = Some(now + TOKEN_LIFETIME / 2);
        }
        Ok(())
    }
}

async fn of_secret(kubernetes: &Kubernetes, secret: &str) -> Result<Files, CommandError> {
    let mut data = kubernetes.api::<Secret>().get(secret).await.map_err(from_api)?.data.unwrap_or_default();
    let mut take = |key| String::from_utf8(data.remove(key)?.0).ok();
    let files = Files { ca: None, certificate: take(CERTIFICATE), key: take(KEY), token: take(TOKEN) };
    if files.certificate.is_none() && files.token.is_none() {
        return Err(CommandError::usage(format!(
            "the Secret {secret} has neither {CERTIFICATE} nor {TOKEN}"
        ))
        .with_advice("Name a Secret of a DtKvAccess."));
    }
    Ok(files)
}

/// A token that only this cluster accepts, for the ServiceAccount `NAME` or `NAMESPACE/NAME`.
async fn request_token(
    kubernetes: &Kubernetes,
    cluster: &str,
    account: &str,
) -> Result<String, CommandError> {
    let (namespace, name) = account.split_once('/').unwrap_or((kubernetes.namespace.as_str(), account));
    let audience = names::audience(cluster, &kubernetes.namespace);
    let spec = json!({"audiences": [audience], "expirationSeconds": TOKEN_LIFETIME.as_secs()});
    let request = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec});
    let accounts = Api::<ServiceAccount>::namespaced(kubernetes.client.clone(), namespace);
    let issued = accounts.create_subresource("token", name, &PostParams::default(), &request).await;
    // Even with an unknown outcome, the request has changed nothing.
    let issued: Value = issued.map_err(|e| match e {
        kube::Error::Api(_) => from_api(e),
        _ => CommandError::failed(format!("cannot request a token: {}", crate::error::root_cause(&e))),
    })?;
    let token = issued["status"]["token"].as_str().map(str::to_owned);
    token.ok_or_else(|| CommandError::failed("the API server has issued no token"))
}
