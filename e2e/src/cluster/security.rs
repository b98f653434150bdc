//! Certificates, tokens and rules for a cluster.

use super::Cluster;
use crate::checker::wait::wait_until;
use anyhow::{Context, Result};
use dtkv_client::{Client, ClientBuilder};
use dtkv_credentials::issue::{Authority, DAY};
use dtkv_credentials::names::{Name, Role};
use dtkv_credentials::{Files, fingerprint, token, write_file};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// How often nodes with TLS or rules read their files, in ms.
pub const RELOAD_MS: u64 = 200;
const CLIENT_TIMEOUT: Duration = Duration::from_secs(60);

/// The CA of a cluster, and a directory with credentials for each name: `n1` and so on for nodes, `operator`, and
/// `anyone`, which has only the CA.
pub struct Keys {
    directory: PathBuf,
    /// The cluster id that new certificates name.
    pub cluster_id: String,
    /// Signs new certificates.
    pub authority: Authority,
    /// The `ca.crt` of new directories.
    pub trusted: String,
}

impl Keys {
    /// Makes a CA for a new cluster.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn create(directory: PathBuf) -> Result<Keys> {
        let cluster_id = format!("{:032x}", rand::random::<u128>());
        let authority = Authority::create(&cluster_id, SystemTime::now() - DAY * 10, DAY * 20)?;
        let keys = Keys { directory, cluster_id, trusted: authority.certificate().pem(), authority };
        keys.store("anyone", &Files { ca: Some(keys.trusted.clone()), ..Files::default() })?;
        keys.issue("operator", Role::Operator)?;
        write_file(&keys.access_file(), "mode = \"off\"", false)?;
        Ok(keys)
    }

    /// The directory with this name.
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    /// The access file of all nodes.
    pub fn access_file(&self) -> PathBuf {
        self.path("access.toml")
    }

    /// A certificate for five days from `made` on, valid for loopback as well.
    ///
    /// # Errors
    /// When it cannot be made.
    pub fn files(&self, role: Role, made: SystemTime) -> Result<Files> {
        let name = Name::new(role, &self.cluster_id);
        let hosts = ["127.0.0.1", "localhost"].map(String::from);
        Ok(self.authority.issue(&name, &hosts, made, DAY * 5)?.with_ca(&self.trusted))
    }

    /// Gives a directory a new certificate.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn issue(&self, name: &str, role: Role) -> Result<PathBuf> {
        self.store(name, &self.files(role, SystemTime::now())?)
    }

    /// Gives a directory the CA and a new static token of the same name. Returns its line for `[tokens]`.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn token(&self, name: &str) -> Result<String> {
        let text = token::generate(name)?;
        self.store_token(name, &text)?;
        Ok(format!("{name} = {:?}", token::hash(&text)))
    }

    /// Gives a directory the CA and this token.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn store_token(&self, name: &str, token: &str) -> Result<PathBuf> {
        self.store(
            name,
            &Files { ca: Some(self.trusted.clone()), token: Some(token.to_owned()), ..Files::default() },
        )
    }

    /// Replaces all files of a directory at once, by switching a link.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn store(&self, name: &str, files: &Files) -> Result<PathBuf> {
        let version = self.path(&format!("versions/{:x}", rand::random::<u64>()));
        files.write(&version)?;
        let link = version.with_extension("link");
        std::os::unix::fs::symlink(&version, &link)?;
        std::fs::rename(link, self.path(name))?;
        Ok(self.path(name))
    }
}

pub(super) fn builder(credentials: Option<&Path>) -> ClientBuilder {
    match credentials {
        Some(directory) => {
            Client::builder().credentials(directory).credentials_interval(Duration::from_millis(RELOAD_MS))
        }
        None => Client::builder().without_credentials(),
    }
}

impl Cluster {
    /// The CA and the directories of credentials.
    ///
    /// # Panics
    /// For the shared cluster.
    pub fn keys(&self) -> &Keys {
        self.keys.as_ref().expect("the test has started the cluster")
    }

    /// Like [`Cluster::keys`], for changing the CA.
    ///
    /// # Panics
    /// For the shared cluster.
    pub fn keys_mut(&mut self) -> &mut Keys {
        self.keys.as_mut().expect("the test has started the cluster")
    }

    /// The credentials of [`Cluster::client`]: none in plaintext, the operator's with rules, and otherwise only the CA.
    pub fn credentials(&self) -> Option<&Path> {
        self.credentials.as_deref()
    }

    /// A client builder with [`Cluster::credentials`].
    pub fn builder(&self) -> ClientBuilder {
        builder(self.credentials())
    }

    /// A builder with the credentials of this name, and a timeout for a busy machine.
    pub fn builder_as(&self, name: &str) -> ClientBuilder {
        builder(Some(&self.keys().path(name))).request_timeout(CLIENT_TIMEOUT).connect_timeout(CLIENT_TIMEOUT)
    }

    /// Replaces the access file, and waits until all running nodes have loaded it.
    ///
    /// # Errors
    /// When one does not load it.
    pub async fn set_rules(&self, text: &str) -> Result<()> {
        write_file(&self.keys().access_file(), text, false)?;
        for id in self.running() {
            wait_until("the rules", CLIENT_TIMEOUT, async || {
                let access = self.admin(id).identity().await?.access.context("no state")?;
                Ok(if access.file_hash == fingerprint(text.as_bytes()) { Ok(()) } else { Err(access) })
            })
            .await?;
        }
        Ok(())
    }
}
