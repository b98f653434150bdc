//! The console behind oauth2-proxy and `dtkv` with a token command, both with Keycloak, as the manual configures them.

mod keycloak;

use super::{create_config, put_with};
use crate::cluster::console;
use anyhow::{Context, Result, ensure};
use dtkv_e2e::checker::ports::free_address;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions, host};
use keycloak::{INSTALLER, Keycloak, SECRET};
use std::net::SocketAddr;
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

const MANUAL: &str = include_str!("../../../../../node/docs/oidc.md");
const MANUAL_ISSUER: &str = "https://login.example.com/realms/corp";

/// The block of TOML in the manual that contains this text.
fn block(text: &str) -> Result<&'static str> {
    let mut blocks = MANUAL.split("```toml").skip(1).filter_map(|rest| rest.split("```").next());
    blocks.find(|block| block.contains(text)).with_context(|| format!("the manual has no block with {text}"))
}

async fn start_proxy(cluster: &Cluster, keycloak: &Keycloak, address: SocketAddr) -> Result<Child> {
    let config = block("upstreams")?
        .replace(MANUAL_ISSUER, &keycloak.issuer)
        .replace("n1.example.com:9332", &cluster.node(1).client_address())
        .replace("https://kv.example.com", &format!("http://{address}"));
    let path = cluster.keys().path("oauth2-proxy.cfg");
    std::fs::write(&path, config)?;
    let mut command = Command::new(host::installed("oidc/proxy/bin/oauth2-proxy", INSTALLER)?);
    command.arg("--config").arg(path).arg(format!("--http-address={address}"));
    command.args(["--cookie-secure=false", "--cookie-refresh=2s", "--request-logging=false"]);
    command.env("SSL_CERT_FILE", cluster.keys().path("anyone/ca.crt"));
    command.env("GODEBUG", "http2client=0");
    command.env("OAUTH2_PROXY_CLIENT_SECRET", SECRET).env("OAUTH2_PROXY_COOKIE_SECRET", "0".repeat(32));
    let process = command.kill_on_drop(true).spawn()?;
    wait_until("oauth2-proxy", WAIT_TIMEOUT, async || Ok(TcpStream::connect(address).await.is_ok())).await?;
    Ok(process)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn people_of_keycloak_use_the_command_line_and_the_console_behind_oauth2_proxy() -> Result<()> {
    let cluster =
        Cluster::start("oidc-keycloak", "it has rules", ClusterOptions::new(1, 1).with_rules()).await?;
    create_config(&cluster).await?;
    let address = free_address();
    let keycloak = Keycloak::start(&cluster, &format!("http://{address}/oauth2/callback")).await?;
    let rules = block("[[oidc]]")?.replace(MANUAL_ISSUER, &keycloak.issuer);
    let ca = format!("[[oidc]]\nca = '''{}'''", cluster.keys().trusted);
    cluster.set_rules(&rules.replace("[[oidc]]", &ca)).await?;

    let credentials = format!("--credentials={}", cluster.keys().path("anyone").display());
    let put = async |user: &str, value: &str| {
        let file = cluster.keys().store_token(user, &keycloak.id_token(user).await?)?.join("token");
        let command = format!("--token-command=cat {}", file.display());
        cluster.dtkv(&[&credentials, &command, "-K", "config", "put", "color", value]).await
    };
    for (user, refusal) in [("ann", ""), ("bob", "no rule names it"), ("eve", "is not verified")] {
        let output = put(user, "red").await?;
        ensure!(
            output.stderr.contains(refusal) && (output.code == Some(0)) == refusal.is_empty(),
            "{user}: {output:?}"
        );
    }
    let before = keycloak.id_token("ann").await?;
    keycloak.replace_keys().await?;
    let output = put("ann", "green").await?;
    ensure!(output.code == Some(0), "after the rotation: {output:?}");
    let refusal = put_with(&cluster, &before).await?.err().context("a withdrawn key is accepted")?;
    ensure!(refusal.message().contains("not signed by a current key"), "{refusal:?}");

    let _proxy = start_proxy(&cluster, &keycloak, address).await?;
    let mut script = console::script("oidc", "http", &cluster, 1);
    script.env("DTKV_ORIGIN", format!("http://{address}")).env("DTKV_PASSWORD", SECRET);
    console::run(script, cluster).await
}
