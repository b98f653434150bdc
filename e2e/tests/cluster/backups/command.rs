//! Shared by the tests of backups: runs `dtkv` in a directory of its own.

use anyhow::{Result, ensure};
use dtkv_client::Group;
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::WAIT_TIMEOUT;
use dtkv_e2e::cluster::{Cluster, Output, host};
use serde_json::Value;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::File;
use std::io::Read;
use std::path::PathBuf;
use std::process::Stdio;
use tempfile::TempDir;
use tokio::process::{Child, Command};

/// A shell with nothing of the user's environment, so that no test uses real credentials.
pub struct Shell {
    pub directory: TempDir,
    variables: BTreeMap<&'static str, OsString>,
}

impl Shell {
    pub fn new(cluster: &Cluster) -> Result<Shell> {
        let mut shell = Shell { directory: tempfile::tempdir()?, variables: BTreeMap::new() };
        shell.set("PATH", format!("{}:/usr/bin:/bin", host::program_directory()?.display()));
        shell.set("HOME", shell.path(""));
        shell.set("DTKV_ENDPOINTS", cluster.endpoints().join(","));
        shell.set("DTKV_CREDENTIALS", cluster.credentials().unwrap_or("".as_ref()));
        Ok(shell)
    }

    pub fn set(&mut self, name: &'static str, value: impl Into<OsString>) {
        self.variables.insert(name, value.into());
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn start(&self, script: &str) -> Result<Child> {
        let mut command = Command::new("bash");
        command.args(["-ec", script]).current_dir(&self.directory).env_clear().envs(&self.variables);
        Ok(command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?)
    }

    pub async fn run(&self, script: &str) -> Result<String> {
        finish(self.start(script)?).await?.success()
    }

    pub async fn json(&self, line: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.run(&format!("{line} -o json")).await?)?)
    }

    /// Requires this exit code and these words. Returns all output.
    pub async fn fails(&self, script: &str, code: i32, words: &str) -> Result<String> {
        let output = finish(self.start(script)?).await?;
        let text = output.stdout + &output.stderr;
        promise!(output.code != Some(0), "{script} succeeded: {text}");
        ensure!(output.code == Some(code) && text.contains(words), "{script}: {:?}: {text}", output.code);
        Ok(text)
    }
}

pub async fn finish(child: Child) -> Result<Output> {
    let output = tokio::time::timeout(4 * WAIT_TIMEOUT, child.wait_with_output()).await??;
    let [stdout, stderr] =
        [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    Ok(Output { code: output.status.code(), stdout, stderr })
}

/// A random value of the largest size. The kernel generates it faster than an unoptimized RNG would.
pub fn random_value() -> Result<Vec<u8>> {
    let mut value = vec![0; 1 << 20];
    File::open("/dev/urandom")?.read_exact(&mut value)?;
    Ok(value)
}

/// Writes values of the largest size that cannot be compressed.
pub async fn fill(group: &Group, mib: usize) -> Result<()> {
    let value = random_value()?;
    for number in 0..mib {
        group.clone().with_timeout(WAIT_TIMEOUT).put(format!("large{number}"), &value).await?;
    }
    Ok(())
}

pub async fn value(group: &Group, key: &str) -> Result<Option<String>> {
    let value = group.clone().with_timeout(WAIT_TIMEOUT).get(key).await?.and_then(|node| node.value);
    Ok(value.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
}
