//! An S3 server in the network of a cluster, where pods reach it.

use super::layout::node_address;
use super::shared::Kubernetes;
use anyhow::{Context, Result};
use dtkv_checker::ports::free_ports;
use rustix::process::{Pid, Signal, kill_process};
use std::fs::File;
use std::path::PathBuf;
use tempfile::TempDir;
use tokio::process::{Child, Command};

const NAME: &str = "backups";
const USER: &str = "dtkv-test";

/// A server with the empty bucket `backups`. Dropping it kills the process and removes its data.
pub struct Bucket {
    /// The server's URL.
    pub endpoint: String,
    /// The environment variables with the server's credentials, one on each line.
    pub credentials: String,
    process: Child,
    directory: TempDir,
}

impl Bucket {
    /// Starts the server, without waiting until it listens, because backups retry.
    ///
    /// # Errors
    /// When the cluster is not on this machine, or the server is not installed.
    pub fn start(cluster: &Kubernetes) -> Result<Bucket> {
        let directory = tempfile::tempdir()?;
        let secret = format!("{:032x}", rand::random::<u128>());
        let data = directory.path().join("data");
        let port = free_ports(1)?[0];
        std::fs::create_dir_all(data.join(NAME))?;
        let address = format!("{}:{port}", node_address(1));
        let log = File::create(cluster.logs().join(format!("s3-{port}.log")))?;
        let mut command = Command::from(cluster.inside(1, &crate::s3::program()?.display().to_string())?);
        command.args(["server", "--quiet", "--address", &address]).arg(data).env("HOME", directory.path());
        command.envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")]);
        command.envs([("MINIO_ROOT_USER", USER), ("MINIO_ROOT_PASSWORD", &secret)]);
        Ok(Bucket {
            endpoint: format!("http://{address}"),
            credentials: format!("AWS_ACCESS_KEY_ID={USER}\nAWS_SECRET_ACCESS_KEY={secret}\n"),
            process: command.stdout(log.try_clone()?).stderr(log).kill_on_drop(true).spawn()?,
            directory,
        })
    }

    /// Suspends the server, so that no backup can finish, or resumes it.
    ///
    /// # Errors
    /// When it has exited.
    pub fn set_frozen(&self, is_frozen: bool) -> Result<()> {
        let id = self.process.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?));
        Ok(kill_process(
            id.context("the S3 server has exited")?,
            if is_frozen { Signal::STOP } else { Signal::CONT },
        )?)
    }

    /// Where the server keeps an object.
    pub fn path(&self, object: &str) -> PathBuf {
        self.directory.path().join("data").join(NAME).join(object)
    }
}
