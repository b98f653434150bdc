//! Callers that the README's cluster must refuse. It has the key `user.alice`.

use super::{file, plugin, plugin_command, readme, refused};
use anyhow::{Context, Result, ensure};
use dtkv_crds::names;
use dtkv_credentials::CA;
use dtkv_e2e::checker::promise;
use dtkv_e2e::kubernetes::Namespace;
use dtkv_e2e::kubernetes::managed::Managed;
use k8s_openapi::api::core::v1::ConfigMap;
use serde_json::{Value, json};

/// `/dev/shm` is the one directory that every container can write.
const ATTEMPTS: [&str; 4] =
    ["get user.alice", "put user.alice bye", "watch user", "backup create /dev/shm/backup"];

/// Prints the HTTP status of a read, through a forwarded port. The pods of the tests have no program for HTTPS.
const CURL: &str = r#"first=${DTKV_ADDRESS_MAP%%,*}
curl --silent --noproxy '*' --max-time 60 --output /dev/null --write-out '%{http_code}' --cacert "$DTKV_CREDENTIALS/ca.crt" \
  ${TOKEN:+--oauth2-bearer "$TOKEN"} "https://${first#*=}/v1/keyspaces/$KEYSPACE/keys/user.alice""#;

fn keyspace(managed: &Managed) -> String {
    names::keyspace(managed.namespace.name(), "config")
}

async fn pod_is_refused(namespace: &Namespace, name: &str, block: &Value, who: &str) -> Result<()> {
    let (_, logs) = readme::run_pod(namespace, name, block, &ATTEMPTS).await?;
    for (attempt, log) in ATTEMPTS.iter().zip(logs) {
        ensure!(log.contains(who) && !log.contains("hello"), "{name}: {attempt}: {log}");
    }
    Ok(())
}

/// The status of a read over HTTP, with a token of the default ServiceAccount of `caller`, or without credentials.
async fn http_status(managed: &Managed, caller: Option<&Namespace>) -> Result<String> {
    let audience = names::audience("orders", managed.namespace.name());
    let token = match caller {
        Some(namespace) => {
            namespace.kubectl(&["create", "token", "default", "--audience", &audience]).await?
        }
        None => String::new(),
    };
    let mut command = plugin_command(managed, "connect -- sh -c")?;
    command.arg(CURL).env("TOKEN", token.trim()).env("KEYSPACE", keyspace(managed));
    Ok(String::from_utf8(command.output().await?.stdout)?)
}

/// The strangers have all that is public: the ConfigMap with the CA, and the audience of tokens.
pub async fn get_nothing(managed: &Managed) -> Result<()> {
    let other = managed.namespace.neighbour("stranger").await?;
    let data = managed.namespace.get::<ConfigMap>("config-dtkv").await?.data;
    let copy =
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "config-dtkv"}, "data": data});
    other.apply(&copy.to_string()).await?;
    let block = readme::block(managed)?;
    let mut without_token = block.clone();
    without_token["volumes"][0]["projected"]["sources"].as_array_mut().context("no sources")?.pop();
    let account = format!("sa:{}/default", other.name());
    tokio::try_join!(
        pod_is_refused(&other, "neighbour", &block, &account),
        pod_is_refused(&other, "anonymous", &without_token, "credentials"),
    )?;
    for (caller, expected) in [(Some(&managed.namespace), "200"), (Some(&other), "403"), (None, "401")] {
        let status = http_status(managed, caller).await?;
        ensure!(status == expected, "{:?} gets {status:?}, not {expected}", caller.map(Namespace::name));
    }
    let line = format!("connect --service-account default -- dtkv -K {} get user.alice", keyspace(managed));
    let value = plugin(managed, &line).await?;
    promise!(value.trim() == "hello", "a stranger has written {value}");
    other.finish().await
}

pub async fn a_forwarded_port_gives_no_right_and_the_plugin_no_keys(managed: &Managed) -> Result<()> {
    let public = tempfile::tempdir()?;
    std::fs::write(public.path().join(CA), file(&managed.namespace.get("orders-trust").await?, CA))?;
    let line = format!("connect -- dtkv --credentials {} node undrain 2", public.path().display());
    refused(plugin(managed, &line).await, "without credentials may not")?;
    // The token has the right, and fails only the next check: `dtkv` does not compete with an operator.
    refused(plugin(managed, "connect -- dtkv node undrain 2").await, "operator epoch")?;
    let line = format!("connect -- dtkv -K {} get user.alice", keyspace(managed));
    refused(plugin(managed, &line).await, "orders-dtkv-operate may not")
}
