//! The controllers of cert-manager for the namespace of one test, and its objects.

use anyhow::Result;
use dtkv_credentials::issue::Pair;
use dtkv_credentials::{CERTIFICATE, KEY};
use dtkv_e2e::checker::wait::poll_slowly;
use dtkv_e2e::cluster::host;
use dtkv_e2e::kubernetes::Namespace;
use dtkv_e2e::kubernetes::managed::LONG;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};
use std::fs::File;
use tokio::process::{Child, Command};

const INSTALLER: &str = "e2e/tools/cert-manager.sh";

/// Installs the CRDs, and starts the controllers. They stop when the result is dropped.
pub async fn start(namespace: &Namespace, options: &[&str]) -> Result<Child> {
    let definitions = host::installed("cert-manager/crds", INSTALLER)?.display().to_string();
    // Other tests do the same meanwhile, and `kubectl` finds a new kind only some time after it is established.
    let install = async || {
        namespace.kubectl(&["apply", "--server-side", "-f", &definitions]).await?;
        let kinds =
            "issuers.cert-manager.io,certificates.cert-manager.io,certificaterequests.cert-manager.io";
        namespace.kubectl(&["get", kinds]).await.map(Some)
    };
    poll_slowly("the kinds of cert-manager are served", LONG, install).await?;
    let path = namespace.cluster().logs().join(format!("cert-manager-{}.log", namespace.name()));
    let log = File::options().create(true).append(true).open(path)?;
    let mut command = Command::new(host::installed("cert-manager/bin/cert-manager", INSTALLER)?);
    command.arg("--kubeconfig").arg(namespace.cluster().kubeconfig());
    command.args(["--namespace", namespace.name()]).args(options);
    Ok(command.stdout(log.try_clone()?).stderr(log).kill_on_drop(true).spawn()?)
}

async fn apply(namespace: &Namespace, kind: &str, name: &str, spec: Value) -> Result<()> {
    let object =
        json!({"apiVersion": "cert-manager.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec});
    namespace.apply(&object.to_string()).await
}

/// An issuer whose CA is a `Certificate` with the same name, which gets a new key with each renewal.
pub async fn issuer_with_renewed_ca(namespace: &Namespace, name: &str) -> Result<()> {
    apply(namespace, "Issuer", "self-signed", json!({"selfSigned": {}})).await?;
    let ca = json!({
        "isCA": true,
        "commonName": name,
        "secretName": name,
        "privateKey": {"algorithm": "ECDSA", "size": 256},
        "issuerRef": {"name": "self-signed"},
    });
    apply(namespace, "Certificate", name, ca).await?;
    issuer_of_secret(namespace, name).await
}

/// Creates an issuer with this CA, or replaces its CA.
pub async fn issuer_with_ca(namespace: &Namespace, name: &str, ca: &Pair) -> Result<()> {
    let files = json!({CERTIFICATE: ca.certificate, KEY: ca.key});
    let secret =
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": files});
    namespace.apply(&secret.to_string()).await?;
    issuer_of_secret(namespace, name).await
}

async fn issuer_of_secret(namespace: &Namespace, name: &str) -> Result<()> {
    apply(namespace, "Issuer", name, json!({"ca": {"secretName": name}})).await?;
    namespace.kubectl(&["wait", "--for=condition=Ready", "--timeout=120s", "issuer", name]).await.map(drop)
}

/// Sets the condition that cert-manager itself sets when a renewal is due.
pub async fn renew(namespace: &Namespace, name: &str) -> Result<()> {
    // cert-manager repeats only a request that has failed in an earlier second.
    let since = Timestamp::from_second(Timestamp::now().as_second() + 1)?.to_string();
    let issuing =
        json!({"type": "Issuing", "status": "True", "reason": "Renewing", "lastTransitionTime": since});
    let change = json!({"status": {"conditions": [issuing]}}).to_string();
    let patch = ["patch", "certificate", name, "--subresource=status", "--type=merge", "-p", &change];
    namespace.kubectl(&patch).await.map(drop)
}
