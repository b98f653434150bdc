//! Python's clients through nginx, as the manual configures it. `e2e/tools/http-clients.sh` installs both.

use super::curl::Curl;
use anyhow::{Context, Result, ensure};
use dtkv_checker::ports::free_ports;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, host};
use std::path::PathBuf;
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

const MANUAL: &str = include_str!("../../../../client/docs/proxies.md");

fn installed(name: &str) -> Result<PathBuf> {
    host::installed(&format!("http/{name}"), "e2e/tools/http-clients.sh")
}

/// A proxy in front of the three nodes of a cluster.
pub struct Nginx {
    pub origin: String,
    _process: Child,
    _directory: TempDir,
}

impl Nginx {
    /// `change` gets the first block of the manual, and its lines for TLS.
    pub async fn start(cluster: &Cluster, change: impl FnOnce(&str, &str) -> String) -> Result<Nginx> {
        let blocks =
            Vec::from_iter(MANUAL.split("```nginx").skip(1).filter_map(|rest| rest.split("```").next()));
        let directory = tempfile::tempdir()?;
        let address = format!("127.0.0.1:{}", free_ports(1)?[0]);
        let mut block = change(blocks[0], blocks[1]).replace("listen 8080", &format!("listen {address}"));
        for node in 1..=3 {
            block = block.replace(&format!("10.0.0.{node}:9332"), &cluster.node(node).client_address());
        }
        ensure!(!block.contains("10.0.0."), "the manual has other addresses: {block}");
        let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
            .map(|kind| format!("{kind}_temp_path {kind};"))
            .concat();
        // Many installations compress by default. `user` counts only if the test runs as root.
        let config = format!(
            "user root; daemon off; master_process off; pid pid; error_log stderr; events {{}}
             http {{ access_log off; gzip on; gzip_types *; {paths} {block} }}"
        );
        std::fs::write(directory.path().join("nginx.conf"), config)?;
        let mut command = Command::new(installed("nginx")?);
        command.args(["-e", "stderr", "-c", "nginx.conf", "-p"]).arg(directory.path()).kill_on_drop(true);
        let process = command.spawn()?;
        wait_until("nginx", WAIT_TIMEOUT, async || Ok(TcpStream::connect(&address).await.is_ok())).await?;
        Ok(Nginx { origin: format!("http://{address}"), _process: process, _directory: directory })
    }
}

#[tokio::test]
async fn requests_and_a_generated_client_work_below_a_path() -> Result<()> {
    host::needs("nginx and the clients for Python");
    let cluster = Cluster::share("http-python", 1).await?;
    let ca = cluster.credentials().context("no CA")?.join("ca.crt").display().to_string();
    let with_tls = |block: &str, tls: &str| {
        block.replace("http://", "https://")
            + &tls.replace("/etc/dtkv/ca.crt", &ca).replace("kv.example.com", "localhost")
    };
    let nginx = Nginx::start(&cluster, with_tls).await?;
    let directory = tempfile::tempdir()?;
    let tools = installed("python/bin")?;
    let document = Curl::new(&cluster, 1).await?.expect("", "/v1/openapi.json", 200).await?.body;
    std::fs::write(directory.path().join("openapi.json"), document)?;
    std::fs::write(directory.path().join("clients.py"), include_str!("python/clients.py"))?;
    for (program, arguments) in [
        (
            "openapi-python-client",
            "generate --path openapi.json --meta none --output-path generated --fail-on-warning",
        ),
        ("python", "clients.py"),
        ("mypy", "--strict --follow-imports silent clients.py"),
    ] {
        let mut command = Command::new(tools.join(program));
        command.args(arguments.split(' ')).current_dir(&directory).env_clear().env("PATH", &tools);
        command
            .env("DTKV_ORIGIN", format!("{}/dtkv", nginx.origin))
            .env("DTKV_GROUP", cluster.group().to_string());
        let output = command.output().await?;
        ensure!(
            output.status.success(),
            "{program}: {}",
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat())
        );
    }
    Ok(())
}
