//! Calls a node with curl, and checks every response against the node's OpenAPI document.

use super::contract::Contract;
use anyhow::{Context, Result, ensure};
use dtkv_e2e::checker::wait::WAIT_TIMEOUT;
use dtkv_e2e::cluster::Cluster;
use serde_json::Value;
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

pub const JSON: &str = "-H 'Accept: application/json'";

/// A caller of one node.
#[derive(Clone)]
pub struct Curl {
    origin: String,
    /// The path of the group or keyspace.
    base: String,
    options: String,
    pub contract: Contract,
}

pub struct HttpResponse {
    pub status: u16,
    pub headers: Value,
    pub body: Vec<u8>,
    /// Null if the body is not JSON.
    pub json: Value,
}

impl Curl {
    /// A caller that uses plaintext.
    pub async fn new(cluster: &Cluster, node: u64) -> Result<Curl> {
        Curl::open(cluster, format!("http://{}", cluster.node(node).client_address()), String::new()).await
    }

    /// A caller that uses TLS, with which curl chooses HTTP/2.
    pub async fn with_tls(cluster: &Cluster, node: u64) -> Result<Curl> {
        let options = format!("--cacert {:?}", cluster.credentials().context("no CA")?.join("ca.crt"));
        Curl::open(cluster, format!("https://{}", cluster.node(node).client_address()), options).await
    }

    async fn open(cluster: &Cluster, origin: String, options: String) -> Result<Curl> {
        let base = format!("/v1/groups/{}", cluster.group());
        let curl = Curl { origin, base, options, contract: Contract(Value::Null) };
        Ok(Curl { contract: Contract(curl.expect("", "/v1/openapi.json", 200).await?.json), ..curl })
    }

    /// A copy that adds these options to every call.
    pub fn with(&self, options: &str) -> Curl {
        Curl { options: format!("{} {options}", self.options), ..self.clone() }
    }

    /// A copy whose relative paths are in this keyspace.
    pub fn within(&self, keyspace: &str) -> Curl {
        Curl { base: format!("/v1/keyspaces/{keyspace}"), ..self.clone() }
    }

    /// A relative path is below the group of the test, or a keyspace.
    fn absolute(&self, path: &str) -> String {
        if path.starts_with('/') { path.to_owned() } else { format!("{}/{path}", self.base) }
    }

    /// The options are written as in a shell.
    fn command(&self, options: &str, path: &str) -> Command {
        let mut command = Command::new("bash");
        let line = format!("exec curl -q -sgN -m 120 --noproxy '*' {} {options} \"$0\"", self.options);
        command.args(["-c", &line, &format!("{}{}", self.origin, self.absolute(path))]).kill_on_drop(true);
        command
    }

    pub async fn send(&self, options: &str, path: &str) -> Result<HttpResponse> {
        let report = r#"--fail-with-body -w '%{stderr}["%{method}", "%{http_code}", %{header_json}]'"#;
        let output = self.command(&format!("{report} {options}"), path).output().await?;
        let (method, status, headers): (String, String, Value) = serde_json::from_slice(&output.stderr)?;
        let json = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let answer = HttpResponse { status: status.parse()?, headers, body: output.stdout, json };
        let call =
            || format!("curl {} {options:.200} {path:.200}: {status} {:.400}", self.options, answer.text());
        ensure!(
            output.status.code() == Some(if answer.status < 400 { 0 } else { 22 }),
            "{}: {}",
            call(),
            output.status
        );
        self.contract.check(&method, &self.absolute(path), &answer).with_context(call)?;
        Ok(answer)
    }

    pub async fn expect(&self, options: &str, path: &str, status: u16) -> Result<HttpResponse> {
        let answer = self.send(options, path).await?;
        ensure!(
            answer.status == status,
            "curl {options:.200} {path:.200}: {} {:.400}",
            answer.status,
            answer.text()
        );
        Ok(answer)
    }

    /// Each step has options, a path, the status, and a part of the body.
    pub async fn steps(&self, steps: &[(&str, &str, u16, &str)]) -> Result<()> {
        for (options, path, status, part) in steps {
            let text = self.expect(options, path, *status).await?.text();
            ensure!(text.contains(part), "curl {options:.200} {path:.200}: no {part:?} in {text:.400}");
        }
        Ok(())
    }

    /// Starts a request that stays open until the result is dropped.
    pub fn start(&self, options: &str, path: &str) -> Result<Running> {
        let mut process = self.command(options, path).stdout(Stdio::piped()).spawn()?;
        let lines = BufReader::new(process.stdout.take().context("a pipe")?).lines();
        Ok(Running { _process: process, lines, contract: self.contract.clone(), last_id: String::new() })
    }
}

impl HttpResponse {
    /// The value of a header; empty if it is absent.
    pub fn header(&self, name: &str) -> &str {
        self.headers[name][0].as_str().unwrap_or_default()
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }
}

pub struct Running {
    _process: Child,
    lines: Lines<BufReader<ChildStdout>>,
    contract: Contract,
    last_id: String,
}

impl Running {
    pub async fn line(&mut self) -> Result<String> {
        let line = tokio::time::timeout(WAIT_TIMEOUT, self.lines.next_line())
            .await??
            .context("the response has ended")?;
        if let Some(id) = line.strip_prefix("id: ") {
            self.last_id = id.to_owned();
        }
        Ok(line)
    }

    /// The data of the next server-sent event.
    pub async fn event(&mut self) -> Result<Value> {
        let mut schema = "Event";
        loop {
            match self.line().await?.split_once(": ") {
                Some(("event", "error")) => schema = "Problem",
                Some(("data", data)) => {
                    let data = serde_json::from_str(data)?;
                    return self
                        .contract
                        .fits(&self.contract.0["components"]["schemas"][schema], &data)
                        .map(|()| data);
                }
                _ => {}
            }
        }
    }

    /// The option with which another watch continues this one.
    pub fn resumed(&self) -> String {
        format!("-H 'Last-Event-ID: {}'", self.last_id)
    }
}
