//! Finds the credentials for a cluster. Forwarded connections arrive on a node's loopback address, from which admin
//! calls need no authentication. So the public CA is enough for everything except reading and writing keys.

use crate::error::{CommandError, from_api};
use crate::kubernetes::{Kubernetes, Objects};
use dtkv_crds::{TlsStage, names};
use dtkv_credentials::{CA, CERTIFICATE, Files, KEY, TOKEN};
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;

/// The environment variable that names a client's credentials directory.
pub const VARIABLE: &str = "DTKV_CREDENTIALS";

const REFRESH: Duration = Duration::from_secs(10);

/// A temporary credentials directory for long-running commands. A background task keeps it up to date with renewals. It
/// is removed on drop.
pub struct Directory(Arc<TempDir>);

impl Directory {
    /// Writes the files that [`find`] returns to a new directory, and starts the refresh task.
    pub async fn follow(
        kubernetes: &Kubernetes,
        objects: &Objects,
        secret: Option<&str>,
    ) -> Result<Option<Directory>, CommandError> {
        let Some(mut files) = find(kubernetes, objects, secret).await? else { return Ok(None) };
        let directory = Arc::new(TempDir::with_prefix("dtkv-credentials-")?);
        files.write(directory.path())?;
        let kubernetes = kubernetes.clone();
        let cluster = objects.name().to_owned();
        let secret = secret.map(str::to_owned);
        let weak = Arc::downgrade(&directory);
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(REFRESH).await;
                let newest = read(&kubernetes, &cluster, secret.as_deref()).await;
                let Some(directory) = weak.upgrade() else { return };
                // After a failure, the old files stay until the next round.
                if let Ok(newest) = newest
                    && newest != files
                    && newest.write(directory.path()).is_ok()
                {
                    files = newest;
                }
            }
        });
        Ok(Some(Directory(directory)))
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }
}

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
    read(kubernetes, objects.name(), secret).await.map(Some)
}

async fn read(kubernetes: &Kubernetes, cluster: &str, secret: Option<&str>) -> Result<Files, CommandError> {
    let name = names::trust(cluster);
    let advice = format!("TLS needs the CA in the ConfigMap {name}, or a directory with {CA} in {VARIABLE}.");
    let trust =
        kubernetes.api::<ConfigMap>().get(&name).await.map_err(|e| from_api(e).with_advice(advice))?;
    let ca = trust.data.and_then(|mut data| data.remove(CA));
    let mut files = Files { ca, ..Files::default() };
    if let Some(secret) = secret {
        let mut data =
            kubernetes.api::<Secret>().get(secret).await.map_err(from_api)?.data.unwrap_or_default();
        let mut take = |key| String::from_utf8(data.remove(key)?.0).ok();
        files.certificate = take(CERTIFICATE);
        files.key = take(KEY);
        files.token = take(TOKEN);
        if files.certificate.is_none() && files.token.is_none() {
            return Err(CommandError::usage(format!(
                "the Secret {secret} has neither {CERTIFICATE} nor {TOKEN}"
            ))
            .with_advice("Name a Secret of a DtKvAccess."));
        }
    }
    Ok(files)
}
