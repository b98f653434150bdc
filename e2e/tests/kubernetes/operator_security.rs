//! TLS and access rules in clusters that the operator manages.

mod long;
mod neighbour;
mod readme;
mod rights;
mod strangers;

use anyhow::{Context, Result, ensure};
use dtkv_crds::{DtKvCluster, condition, names};
use dtkv_e2e::cluster::host;
use dtkv_e2e::kubernetes::Namespace;
use dtkv_e2e::kubernetes::managed::{LONG, Managed, is_converged};
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use serde_json::{Value, json};
use tokio::process::Command;

/// The pod of the writer that has credentials.
pub const SECURE: &str = "secure";

/// The source of `ca.crt` for a projected volume.
pub fn trust(managed: &Managed) -> Value {
    json!({"configMap": {"name": names::trust(managed.name())}})
}

/// The sources of a projected volume with `ca.crt` and the token of the pod's ServiceAccount.
pub fn own_account(managed: &Managed) -> [Value; 2] {
    let audience = names::audience(managed.name(), managed.namespace.name());
    [trust(managed), json!({"serviceAccountToken": {"audience": audience, "path": "token"}})]
}

/// Waits until the cluster has converged and `TlsReady` has this reason, and a message that contains `part`.
async fn wait_tls(managed: &Managed, reason: &str, part: &str) -> Result<DtKvCluster> {
    let is_reached = |object: &DtKvCluster| {
        let tls = object.status.as_ref().and_then(|it| condition::get(&it.conditions, condition::TLS_READY));
        is_converged(object) && tls.is_some_and(|tls| tls.reason == reason && tls.message.contains(part))
    };
    managed.wait(LONG, is_reached).await.context(reason.to_owned())
}

/// A file of a ConfigMap; empty if it is missing.
fn file(map: &ConfigMap, key: &str) -> String {
    map.data.as_ref().and_then(|data| data.get(key).cloned()).unwrap_or_default()
}

async fn secret_file(namespace: &Namespace, secret: &str, key: &str) -> Result<String> {
    let mut data = namespace.get::<Secret>(secret).await?.data.unwrap_or_default();
    Ok(String::from_utf8(data.remove(key).with_context(|| format!("{key} of {secret}"))?.0)?)
}

/// `kubectl dtkv` with the words of a line, and `dtkv` in its `PATH`.
fn plugin_command(managed: &Managed, line: &str) -> Result<Command> {
    let mut command = Command::new(host::program("kubectl-dtkv")?);
    command.args(["--timeout", "30s", "--namespace", managed.namespace.name()]).args(line.split(' '));
    let programs = host::program("dtkv")?.with_file_name("");
    command.env("PATH", format!("{}:{}", programs.display(), std::env::var("PATH")?));
    command.env("KUBECONFIG", managed.namespace.cluster().kubeconfig()).kill_on_drop(true);
    Ok(command)
}

/// Runs [`plugin_command`], and returns its output.
pub async fn plugin(managed: &Managed, line: &str) -> Result<String> {
    let output = tokio::time::timeout(LONG, plugin_command(managed, line)?.output()).await??;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
    Ok(String::from_utf8(output.stdout)?)
}

/// Runs `dtkv` in a pod.
pub async fn dtkv(managed: &Managed, pod: &str, line: &str) -> Result<String> {
    let words: Vec<&str> = ["dtkv"].into_iter().chain(line.split(' ')).collect();
    managed.namespace.exec(pod, &words).await
}

/// Checks that a command has failed for this reason.
pub fn refused(outcome: Result<String>, why: &str) -> Result<()> {
    ensure!(
        outcome.as_ref().is_err_and(|error| format!("{error:#}").contains(why)),
        "not {why:?}: {outcome:?}"
    );
    Ok(())
}
