//! Clusters that many tests share. A separate program starts the cluster, prints how tests find it, and stops it when
//! its standard input is closed, which also happens if the test runner crashes.

use super::kind::Kind;
use anyhow::{Context, Result, bail, ensure};
use std::path::Path;
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

/// See `dtkv-test-cluster --help`.
const PROGRAM: &str = "dtkv-test-cluster";

/// This variable names the directory with the programs that tests and clusters start.
pub const PROGRAMS: &str = "DTKV_BIN_DIR";

/// If this variable is set, tests use the user's Kubernetes cluster and none is started.
const USERS_KUBERNETES: &str = "DTKV_KUBECONFIG";

/// The cluster that tests of a kind share, as an argument for the program.
pub fn name(kind: Kind) -> Option<&'static str> {
    match kind {
        Kind::Process => None,
        Kind::Store => Some("store"),
        Kind::Kubernetes | Kind::KubernetesAlone => {
            std::env::var_os(USERS_KUBERNETES).is_none().then_some("kubernetes")
        }
    }
}

/// A running shared cluster.
pub struct Shared {
    /// Environment variables for the tests that use it.
    pub environment: Vec<(String, String)>,
    process: Child,
}

impl Shared {
    /// Starts a cluster.
    ///
    /// # Errors
    /// When it does not start.
    pub async fn start(name: &'static str, programs: &Path) -> Result<Shared> {
        let path = programs.join(PROGRAM);
        let mut command = Command::new(&path);
        command.env(PROGRAMS, programs);
        // Keeps Ctrl-C from reaching the cluster, which must stop after its tests.
        command.arg(name).stdin(Stdio::piped()).stdout(Stdio::piped()).process_group(0);
        let mut process = command.spawn().with_context(|| format!("start {}", path.display()))?;
        let mut lines =
            BufReader::new(process.stdout.take().context("read the output of the cluster")?).lines();
        let mut environment = Vec::new();
        while let Some(line) = lines.next_line().await? {
            match line.split_once('=') {
                Some((variable, value)) => environment.push((variable.to_owned(), value.to_owned())),
                None if line == "ready" => return Ok(Shared { environment, process }),
                None => bail!("unexpected output of {PROGRAM}: {line:?}"),
            }
        }
        bail!("the shared cluster ({name}) did not start: {}", process.wait().await?)
    }

    /// Stops the cluster.
    ///
    /// # Errors
    /// When the cluster had a problem, like a node that panicked.
    pub async fn stop(mut self) -> Result<()> {
        drop(self.process.stdin.take());
        let status = self.process.wait().await.context("wait for the shared cluster")?;
        ensure!(status.success(), "the shared cluster had a problem ({status}): see its output above");
        Ok(())
    }
}
