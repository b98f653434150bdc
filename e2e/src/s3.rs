//! An S3 server that checks signatures: MinIO, which `e2e/test` installs.

use crate::checker::wait::{WAIT_TIMEOUT, wait_until};
use crate::cluster::{host, http_get};
use anyhow::{Context, Result};
use dtkv_checker::ports::free_ports;
use std::fs::File;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use tempfile::TempDir;
use tokio::process::{Child, Command};

const BUCKET: &str = "backups";
const USER: &str = "dtkv-test";

/// The server's program.
///
/// # Errors
/// When it is not installed.
pub fn program() -> Result<PathBuf> {
    crate::cluster::host::installed("minio/bin/minio", "e2e/tools/s3.sh")
}

/// A server with one empty bucket. Dropping it kills the process and removes its data.
pub struct S3 {
    /// The address that the server listens on.
    pub address: SocketAddr,
    secret: String,
    _process: Child,
    _directory: TempDir,
}

impl S3 {
    /// Starts a server on a free port at this address of the machine.
    ///
    /// # Errors
    /// When it does not become ready.
    pub async fn start(ip: impl Into<IpAddr>) -> Result<S3> {
        let directory = tempfile::tempdir()?;
        let secret = format!("{:032x}", rand::random::<u128>());
        let data = directory.path().join("data");
        let log = directory.path().join("log");
        std::fs::create_dir_all(data.join(BUCKET))?;
        let address = SocketAddr::new(ip.into(), free_ports(1)?[0]);
        let output = File::create(&log)?;
        let mut command = Command::new(program()?);
        command.args(["server", "--quiet", "--address", &address.to_string()]).arg(data);
        command
            .env_clear()
            .env("HOME", directory.path())
            .envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")]);
        command.envs([("MINIO_ROOT_USER", USER), ("MINIO_ROOT_PASSWORD", &secret)]);
        let process = command.stdout(output.try_clone()?).stderr(output).kill_on_drop(true).spawn()?;
        let is_ready = async || {
            Ok(matches!(http_get(&address.to_string(), "/minio/health/cluster").await, Ok((200, _))))
        };
        wait_until("the S3 server", WAIT_TIMEOUT, is_ready)
            .await
            .with_context(|| host::end_of_log(&log, 20))?;
        Ok(S3 { address, secret, _process: process, _directory: directory })
    }

    /// The value of `--endpoint`.
    pub fn endpoint(&self) -> String {
        format!("http://{}", self.address)
    }

    /// The environment variables with the server's credentials.
    pub fn credentials(&self) -> [(&'static str, &str); 2] {
        [("AWS_ACCESS_KEY_ID", USER), ("AWS_SECRET_ACCESS_KEY", &self.secret)]
    }

    /// The URL of a folder in the server's bucket.
    pub fn url(&self) -> String {
        format!("s3://{BUCKET}/dtkv")
    }
}
