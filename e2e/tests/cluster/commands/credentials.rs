//! A user without Kubernetes secures a cluster with nothing but `dtkv` and `dtkv-node`.

use anyhow::{Context, Result, ensure};
use dtkv_checker::ports::free_ports;
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::cluster::{ClusterOptions, NodeProcess, Output, Ports, host, run_program_with};
use serde_json::{Value, json};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tempfile::TempDir;

const WAIT_TIMEOUT: Duration = Duration::from_secs(90);
/// The options for the shortest benchmark.
const BRIEF: &str = "-d 200ms -w 100ms -q";

struct User {
    home: TempDir,
    endpoints: String,
}

impl User {
    fn new(ports: &[u16]) -> Result<User> {
        let endpoints: Vec<String> = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        Ok(User { home: tempfile::tempdir()?, endpoints: endpoints.join(",") })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// Runs `dtkv` in the home directory, with the credentials in `who`; empty means none.
    async fn run(&self, who: &str, line: &str) -> Result<Output> {
        let script = format!(
            "cd && DTKV_ENDPOINTS={} DTKV_GROUP=1 DTKV_TIMEOUT=30s exec \"$PROGRAM\" {line}",
            self.endpoints
        );
        let program = host::program("dtkv")?.canonicalize()?;
        let variables =
            [("HOME", self.home.path()), ("PROGRAM", &program), ("DTKV_CREDENTIALS", Path::new(who))];
        run_program_with(Path::new("sh"), &["-c", &script], "", WAIT_TIMEOUT, &variables).await
    }

    async fn done(&self, who: &str, line: &str) -> Result<Value> {
        let printed = self.run(who, &format!("-o json {line}")).await?.success().context(line.to_owned())?;
        Ok(serde_json::from_str(&printed)?)
    }

    /// Retries a command that can fail on a busy machine, because nodes are still starting or a brief benchmark gets no
    /// answer.
    async fn soon(&self, who: &str, line: &str) -> Result<Value> {
        wait_until(line, WAIT_TIMEOUT, async || Ok(self.done(who, line).await)).await
    }

    async fn fails(&self, who: &str, line: &str, code: i32, text: &str) -> Result<()> {
        let output = self.run(who, line).await?;
        let is_fit = output.stderr.contains(text) && !output.stderr.contains("Is a node running");
        ensure!(output.code == Some(code) && is_fit, "{who}: {line}: {output:?}");
        Ok(())
    }

    async fn start_node(&self, id: u64, ports: &[u16]) -> Result<NodeProcess> {
        self.done("", &format!("cert node tls{id} --ca ca --id {id}")).await?;
        let options = ClusterOptions::new(1, 0)
            .with("tls.mode", "'required'")
            .with("tls.dir", format!("{:?}", self.path(&format!("tls{id}"))))
            .with("access.file", format!("{:?}", self.path("access.toml")))
            .with("access.loopback_operates", false);
        let ports = Ports { peer: ports[0], client: ports[1], http: ports[2], external: None };
        let node = NodeProcess::start(id, ports, self.path(&format!("n{id}")), &options)?;
        // The command waits until the node answers.
        self.done("admin", &format!("whoami -e {}", node.client_address()))
            .await
            .with_context(|| node.log())?;
        Ok(node)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn from_nothing_to_tls_and_rights() -> Result<()> {
    host::needs("a separate cluster");
    let ports = free_ports(6)?;
    let user = User::new(&[ports[1], ports[4]])?;
    let ca = user.done("", "cert ca ca").await?;
    user.done("", "cert operator admin --ca ca").await?;
    let ci = user.done("", "cert client ci --ca ca --name ci").await?["identity"].take();
    let line = user.run("", "token shop shop --ca ca").await?.success()?;
    let rules = format!(
        "mode = 'enforce'
         allow = [
           {{ who = ['token:shop'], prefix = 'bench', verbs = ['read', 'write'] }},
           {{ who = [{ci}], prefix = '', verbs = ['read'] }},
         ]
         [tokens]
         {line}"
    );
    fs::write(user.path("access.toml"), rules)?;
    let _nodes = tokio::try_join!(user.start_node(1, &ports[..3]), user.start_node(2, &ports[3..]))?;
    let made = user.soon("admin", "cluster init --groups 1 --replicas 1").await?;
    ensure!(made["cluster_id"].is_string() && made["cluster_id"] == ca["cluster_id"], "{made} {ca}");

    for (who, identity) in [("shop", json!("token:shop")), ("ci", ci)] {
        let caller = user.done(who, "whoami").await?;
        ensure!(caller["identity"] == identity && caller["may_operate"] == false, "{caller}");
    }
    let owner = user.done("shop", "put -p bench.a 1 --ttl 1h").await?["owner"].take();
    ensure!(user.done("ci", "get bench.a").await?["node"]["value"] == "1");
    user.done("", "--credentials shop lock bench.l -- \"$PROGRAM\" whoami -o json").await?;
    for api in ["async", "await", "unary", "forwarded"] {
        let report = user.soon("shop", &format!("bench --api {api} --rate 200 {BRIEF}")).await?;
        ensure!(report["runs"][0]["failed"] == 0, "{api}: {report}");
    }

    user.done("", "token shop unknown --ca ca").await?;
    user.done("", "cert client unnamed --ca ca --name unnamed").await?;
    user.done("", "cert ca other-ca").await?;
    user.done("", "cert operator foreign --ca other-ca").await?;
    let drop_owner = format!("drop-owner {owner}");
    for (who, line, code, text) in [
        ("shop", "put bank 1", 1, "token:shop may not write bank"),
        ("shop", "watch bank", 1, "token:shop may not read bank"),
        ("shop", "node drain 1", 1, "operates the cluster"),
        ("ci", &drop_owner, 1, "may not use this client id"),
        ("unnamed", "whoami", 1, "no rule names it"),
        ("unknown", "get bench.a", 3, "is not accepted"),
        ("foreign", "get bench.a", 3, "use the ca.crt of this cluster"),
        ("", "get bench.a", 3, "this port wants TLS"),
    ] {
        user.fails(who, line, code, text).await?;
    }
    ensure!(user.done("admin", &drop_owner).await?["count"] == 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_to_try_out_prints_its_credentials() -> Result<()> {
    host::needs("a separate cluster");
    let ports = free_ports(8)?;
    let first =
        ports.windows(3).find(|ports| ports[0] + 2 == ports[2]).context("no three ports in a row")?[0];
    let user = User::new(&[first + 1])?;
    let mut dev = tokio::process::Command::new(host::program("dtkv-node")?);
    dev.args(["dev", "--tls", "--nodes", "1", "--groups", "1", "--port", &first.to_string(), "--data"]);
    let _dev =
        dev.arg(user.path("data")).stdout(File::create(user.path("out"))?).kill_on_drop(true).spawn()?;
    let who = wait_until("the line to export", WAIT_TIMEOUT, async || {
        let out = fs::read_to_string(user.path("out"))?;
        let named = out.split_once("export DTKV_CREDENTIALS=").and_then(|(_, rest)| rest.split_once('\n'));
        Ok(named.map(|(directory, _)| directory.to_owned()).ok_or(out))
    })
    .await?;
    user.done(&who, "put hello world").await?;
    user.fails("", "get hello", 3, "this port wants TLS").await?;
    // The suite's own nodes speak plaintext, whatever credentials are exported.
    user.soon(&who, &format!("bench suite --only 1-group --rounds 1 {BRIEF}")).await.map(drop)
}
