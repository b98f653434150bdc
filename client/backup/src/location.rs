//! One interface to the storage of backups, whether a local directory or an object store.

mod cloud;
mod retry;

pub use cloud::Access;
pub use retry::{WAIT_BRIEFLY, WAIT_FOR_OUTAGE};

use crate::error::damaged;
use crate::{Error, Progress, Result, blocking};
use futures::{StreamExt, TryStreamExt, stream};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt, PutPayload, RetryError};
use retry::Retrier;
use std::fmt;
use std::path::{Component, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// Error messages are truncated to this length, because object stores may answer with entire web pages.
const CAUSE_CHARS_MAX: usize = 700;
/// The error codes of S3 and Google Cloud Storage, and of Azure.
const MISSING_BUCKET_CODES: [&str; 2] = ["NoSuchBucket", "ContainerNotFound"];

/// A file or folder in a directory or an object store.
#[derive(Clone)]
pub struct Location {
    store: Arc<dyn ObjectStore>,
    retrier: Arc<Retrier>,
    /// Like `s3://bucket`; empty for the file system.
    bucket: String,
    path: Path,
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.bucket, self.path)
    }
}

impl Location {
    /// Parses a path, or a URL with `s3://`, `gs://`, `az://` or `file://`. Sends no request.
    ///
    /// # Errors
    /// When the URL is not valid, or there are no credentials for it.
    pub fn open(url: &str, access: &Access) -> Result<Location> {
        let (scheme, rest) = url.split_once("://").unwrap_or(("file", url));
        let scheme = scheme.to_ascii_lowercase();
        let invalid =
            |error: &dyn fmt::Display| Error::Invalid(format!("cannot use {url:?} for backups: {error}"));
        if scheme == "file" {
            let path = absolute(rest).map_err(|error| invalid(&error))?;
            let path = Path::from_absolute_path(path).map_err(|error| invalid(&error))?;
            return Ok(Location {
                store: Arc::new(LocalFileSystem::new().with_fsync(true)),
                retrier: Arc::new(Retrier::new(String::new())),
                bucket: String::new(),
                path,
            });
        }
        cloud::check_no_secret(rest)?;
        let (bucket, path) = rest.split_once('/').unwrap_or((rest, ""));
        if bucket.is_empty() || !bucket.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c)) {
            return Err(invalid(&"the name of a bucket must follow ://; name a server with --endpoint"));
        }
        let path = Path::parse(path).map_err(|error| invalid(&error))?;
        let store = cloud::open(&scheme, bucket, access)?;
        let bucket = format!("{scheme}://{bucket}");
        let server =
            access.endpoint_for(&scheme).map(|endpoint| format!(" at {endpoint}")).unwrap_or_default();
        Ok(Location { store, retrier: Arc::new(Retrier::new(format!("{bucket}{server}"))), bucket, path })
    }

    /// Sets how long requests are retried until the object store has answered once; the default is [`WAIT_BRIEFLY`].
    /// Outages are reported to `progress`.
    #[must_use]
    pub fn waiting(self, initial_timeout: Duration, progress: &Progress) -> Location {
        Location { retrier: Arc::new(self.retrier.with(initial_timeout, progress.outages())), ..self }
    }

    /// An empty store in memory, for simulations.
    pub fn in_memory() -> Location {
        Location {
            store: Arc::new(object_store::memory::InMemory::new()),
            retrier: Arc::new(Retrier::new(String::new())),
            bucket: "memory:/".into(),
            path: Path::default(),
        }
    }

    /// The child with this name. The name is escaped, so it cannot lead out of this folder.
    #[must_use]
    pub fn join(&self, name: &str) -> Location {
        self.at(self.path.parts().chain([name.into()]).collect())
    }

    #[must_use]
    pub fn parent(&self) -> Location {
        self.at(self.path.parts().take(self.path.parts().count().saturating_sub(1)).collect())
    }

    /// The last segment of the path.
    pub fn name(&self) -> &str {
        self.path.filename().unwrap_or_default()
    }

    pub(crate) fn of_group(&self, id: u32) -> Location {
        self.join(&format!("g{id}"))
    }

    fn at(&self, path: Path) -> Location {
        Location { path, ..self.clone() }
    }

    fn directory(&self) -> Option<PathBuf> {
        self.bucket.is_empty().then(|| self.to_string().into())
    }

    /// Creates this folder and its missing parents without access for other users of the machine, because it will hold
    /// all values of the cluster.
    pub(crate) async fn make_private(&self) -> Result<()> {
        #[cfg(unix)]
        if let Some(directory) = self.directory() {
            let (this, path) = (self.clone(), directory.clone());
            blocking(move || {
                dtkv_host::private_directory::create(&path).map_err(|error| this.failed("write", error))
            })
            .await?;
            // The store sees no empty directory, so pruning would miss one that a crash leaves.
            self.join(crate::manifest::FILE).write(Vec::new()).await?;
            // Not even a group that shares the location may read a backup. Some file systems have no permissions.
            let _ = std::fs::set_permissions(directory, std::os::unix::fs::PermissionsExt::from_mode(0o700));
        }
        Ok(())
    }

    /// Writes the file atomically. The file is durable on return.
    pub(crate) async fn write(&self, content: Vec<u8>) -> Result<()> {
        let content = PutPayload::from(content);
        let written = self.retrier.retry(|| self.store.put(&self.path, content.clone())).await;
        written.map(drop).map_err(|error| self.failed("write", error))
    }

    /// Reads the whole file, or returns `None` if it does not exist.
    pub(crate) async fn read(&self, bytes_max: usize) -> Result<Option<Vec<u8>>> {
        let read = || async {
            let file = self.store.get(&self.path).await?;
            let size = file.meta.size;
            Ok(if size > bytes_max as u64 { Err(size) } else { Ok(file.bytes().await?) })
        };
        match self.retrier.retry(read).await {
            Ok(Ok(content)) => Ok(Some(content.into())),
            Ok(Err(size)) => Err(damaged(self, format!("it has {size} bytes, but the limit is {bytes_max}"))),
            Err(error) if is_missing_file(&error) => Ok(None),
            Err(error) => Err(self.failed("read", error)),
        }
    }

    pub(crate) async fn folders(&self) -> Result<Vec<Location>> {
        if self.directory().is_some_and(|directory| !directory.is_dir()) {
            return Err(Error::Refused(format!("there is no directory {self}")));
        }
        let listed = self.retrier.retry(|| self.store.list_with_delimiter(Some(&self.path))).await;
        let listed = listed.map_err(|error| self.failed("list", error))?;
        Ok(listed.common_prefixes.into_iter().map(|path| self.at(path)).collect())
    }

    /// Lists the files below this folder, recursively.
    pub(crate) async fn files(&self) -> Result<Vec<(Location, ObjectMeta)>> {
        let listed = self.retrier.retry(|| self.store.list(Some(&self.path)).try_collect()).await;
        let files: Vec<ObjectMeta> = listed.map_err(|error| self.failed("list", error))?;
        Ok(files.into_iter().map(|file| (self.at(file.location.clone()), file)).collect())
    }

    pub(crate) async fn delete_file(&self) -> Result<()> {
        match self.retrier.retry(|| self.store.delete(&self.path)).await {
            Err(error) if !is_missing_file(&error) => Err(self.failed("delete", error)),
            _ => Ok(()),
        }
    }

    pub(crate) async fn delete_folder(&self) -> Result<()> {
        // The store sees neither empty directories nor the files of interrupted writes.
        if let (Some(directory), this) = (self.directory(), self.clone()) {
            return blocking(move || match std::fs::remove_dir_all(directory) {
                Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                    Err(this.failed("delete", error))
                }
                _ => Ok(()),
            })
            .await;
        }
        // Each retry lists the files again, because some stores refuse to delete a file that no longer exists.
        let delete = || async {
            let files: Vec<ObjectMeta> = self.store.list(Some(&self.path)).try_collect().await?;
            let paths: Vec<_> = files.into_iter().map(|file| Ok(file.location)).collect();
            self.store.delete_stream(stream::iter(paths).boxed()).map_ok(drop).try_collect::<()>().await
        };
        self.retrier.retry(delete).await.map_err(|error| self.failed("delete", error))
    }

    fn failed(&self, verb: &str, error: impl std::error::Error) -> Error {
        let mut cause = error.to_string();
        let root =
            std::iter::successors(error.source(), |error| error.source()).last().map(ToString::to_string);
        cause.extend(root.filter(|root| !cause.contains(root)).map(|root| format!(": {root}")));
        let cause: String = cloud::without_secrets(&cause).chars().take(CAUSE_CHARS_MAX).collect();
        let suspects = if self.bucket.is_empty() {
            "free space and permissions"
        } else {
            "bucket, endpoint and credentials"
        };
        Error::Failed(format!("cannot {verb} {self}: {cause}; check {suspects}"))
    }
}

/// Whether only the file is missing. Object stores answer 404 for a missing bucket too, which must not look like an empty
/// location.
fn is_missing_file(error: &object_store::Error) -> bool {
    let body = retry::cause::<RetryError>(error).and_then(RetryError::body).unwrap_or_default();
    let lacks_bucket = MISSING_BUCKET_CODES.iter().any(|code| body.contains(&format!("<Code>{code}</Code>")));
    matches!(error, object_store::Error::NotFound { .. }) && !lacks_bucket
}

/// Makes a path absolute and resolves `..`, which the store rejects. The path need not exist.
fn absolute(path: &str) -> std::io::Result<PathBuf> {
    std::path::absolute(path)?.components().try_fold(PathBuf::new(), |path, part| match part {
        Component::ParentDir => path.join(part).canonicalize(),
        part => Ok(path.join(part)),
    })
}
