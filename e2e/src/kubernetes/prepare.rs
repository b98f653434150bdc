//! Prepares a cluster for tests, once: loads the images of this workspace and installs the CRDs.

use super::managed::{DEFINITIONS, LONG, workspace};
use super::shared::Kubernetes;
use super::tools;
use crate::checker::wait::poll_slowly;
use crate::cluster::host;
use crate::image::{Kind, Recipe};
use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use tokio::sync::{Mutex, OnceCell};

/// Environment variable with the registry and path of the images, for an existing cluster.
pub const REPOSITORY: &str = "DTKV_IMAGE_REPOSITORY";

const TAG: &str = env!("CARGO_PKG_VERSION");
const KINDS: [Kind; 4] = [Kind::Node, Kind::Operator, Kind::Sample, Kind::Busybox];

/// The images and CRDs that a cluster already has.
#[derive(Debug, Default)]
pub struct Prepared {
    images: Mutex<Vec<Kind>>,
    definitions: OnceCell<()>,
}

impl Prepared {
    /// The state after [`Kubernetes::prepare`].
    pub fn everything() -> Prepared {
        Prepared { images: Mutex::new(KINDS.to_vec()), definitions: OnceCell::new_with(Some(())) }
    }
}

impl Kubernetes {
    /// Loads all images and installs the CRDs, for tests in other processes.
    ///
    /// # Errors
    /// When a program has not been built, or the cluster rejects a definition.
    pub async fn prepare(&self) -> Result<()> {
        let mut loaded = self.prepared.images.lock().await;
        tokio::try_join!(try_join_all(KINDS.map(|kind| self.load_image(kind))), self.definitions())?;
        loaded.extend(KINDS);
        Ok(())
    }

    /// Installs the CRDs on the first call, and again if a test has deleted them and then failed.
    ///
    /// # Errors
    /// When the cluster rejects them.
    pub async fn definitions(&self) -> Result<()> {
        self.prepared.definitions.get_or_try_init(|| self.install_definitions()).await?;
        let get = [&["get", "crd", "--output=name"], &DEFINITIONS[..]].concat();
        if self.run("kubectl", &get, "").await?.success().is_err() {
            self.install_definitions().await?;
        }
        Ok(())
    }

    async fn install_definitions(&self) -> Result<()> {
        let mut text = String::new();
        for definition in dtkv_crds::definitions()? {
            let path = workspace("crds").join(&definition.file);
            text.push_str(
                &std::fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?,
            );
            text.push_str("\n---\n");
        }
        self.run("kubectl", &["apply", "--server-side", "-f", "-"], &text).await?.success()?;
        let wait = ["wait", "--for=condition=Established", "--timeout=60s", "crd", "dtkvclusters.dtkv.dev"];
        self.run("kubectl", &wait, "").await?.success().map(drop)
    }

    /// Deletes the CRDs, and with them all custom resources in the cluster.
    ///
    /// # Errors
    /// When this is an existing cluster of the user, or a CRD remains.
    pub async fn delete_definitions(&self) -> Result<()> {
        ensure!(self.is_ours(), "the definitions in an existing cluster must not be deleted");
        let get = [&["get", "crd", "--ignore-not-found", "--output=name"], &DEFINITIONS[..]].concat();
        let present = self.run("kubectl", &get, "").await?.success()?;
        for definition in DEFINITIONS {
            if present.contains(definition) {
                self.wait_for_watch_cache(definition).await?;
            }
        }
        let delete = [&["delete", "crd", "--ignore-not-found", "--timeout=120s"], &DEFINITIONS[..]].concat();
        self.run("kubectl", &delete, "").await?.success().map(drop)
    }

    /// The API server fills the watch cache of a new CRD on its first use. If that use is the deletion, the finalizer's
    /// listing fails with "storage is (re)initializing", and Kubernetes 1.34 may not retry it for minutes.
    async fn wait_for_watch_cache(&self, definition: &str) -> Result<()> {
        let (plural, group) = definition.split_once('.').context("the name of a CRD lacks its group")?;
        // A plain `kubectl get` asks for pages, which the server reads from etcd while the cache is not ready.
        let path = format!("/apis/{group}/{}/{plural}", dtkv_crds::VERSION);
        let list = async || self.run("kubectl", &["get", "--raw", &path], "").await?.success().map(drop);
        poll_slowly(&format!("{definition} can be listed"), LONG, list).await
    }

    /// Returns the full name of an image. The first call builds the image and loads it into all nodes; an existing
    /// cluster pulls it from `DTKV_IMAGE_REPOSITORY` instead.
    ///
    /// # Errors
    /// When a program has not been built.
    pub async fn image(&self, kind: Kind) -> Result<String> {
        if self.state().is_err() {
            let repository = std::env::var(REPOSITORY);
            let repository =
                repository.with_context(|| format!("{REPOSITORY} must name the repository of the images"))?;
            return Ok(format!("{repository}/{}:{TAG}", kind.name()));
        }
        let mut loaded = self.prepared.images.lock().await;
        if !loaded.contains(&kind) {
            self.load_image(kind).await?;
            loaded.push(kind);
        }
        Ok(recipe()?.reference(kind))
    }

    async fn load_image(&self, kind: Kind) -> Result<()> {
        let recipe = recipe()?;
        let written = tokio::task::spawn_blocking(move || recipe.write(kind)).await??;
        self.load_images(&[written.path]).await
    }
}

fn recipe() -> Result<Recipe> {
    Ok(Recipe {
        bin_dir: host::program_directory()?,
        out: host::scratch_directory()?.join("images"),
        repository: "localhost/dtkv".to_owned(),
        tag: TAG.to_owned(),
        revision: None,
        pause: tools::cached("pause"),
    })
}
