//! Replaces a file atomically, by writing a temporary file and renaming it. A marker file records that a reload is due,
//! so that a crash cannot lose it.

use super::access::Access;
use dtkv_cli::error::CommandError;
use std::ffi::OsString;
use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{PermissionsExt, chown, fchown};
use std::path::{Path, PathBuf};
use tempfile::{TempDir, TempPath};

/// The most symbolic links to follow, as in Linux.
const LINKS_MAX: usize = 40;
/// The prefix of the temporary file. A random part and the real name follow, because checks may depend on the
/// extension.
const NEXT_VERSION: &str = ".dtkv-new-";
const RANDOM_BYTES: usize = 6;

/// The file that a path leads to. It need not exist.
pub struct Target {
    path: PathBuf,
}

impl Target {
    /// Follows symbolic links, so that they stay links.
    pub fn find(named: &Path) -> Result<Target, CommandError> {
        let invalid = |what: &str| CommandError::usage(format!("{} {what}", named.display()));
        if named == Path::new("-") || named.metadata().is_ok_and(|metadata| !metadata.is_file()) {
            return Err(invalid("is not a regular file; name one, or none to print the result"));
        }
        let mut path = std::path::absolute(named)?;
        for _ in 0..LINKS_MAX {
            let Ok(next) = path.read_link() else { return Ok(Target { path }) };
            path = path.with_file_name(next);
        }
        Err(invalid("is a loop of symbolic links; remove it"))
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the file has this content.
    pub fn has(&self, content: &[u8]) -> Result<bool, CommandError> {
        if self.metadata()?.is_none_or(|metadata| metadata.len() != content.len() as u64) {
            return Ok(false);
        }
        Ok(self.read()?.as_deref() == Some(content))
    }

    pub fn read(&self) -> Result<Option<Vec<u8>>, CommandError> {
        match fs::read(&self.path) {
            Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
            result => result.map(Some).map_err(failure("read", &self.path)),
        }
    }

    /// Applies the mode and owner to a file whose content does not change.
    pub fn set_access(&self, access: Access) -> Result<(), CommandError> {
        let Some(old) = self.metadata()? else { return Ok(()) };
        let Access { mode, user, group } = access.missing_in(&old);
        if user.or(group).is_some() {
            chown(&self.path, user, group).map_err(|e| self.owner_failure(access, e))?;
        }
        let Some(mode) = mode else { return Ok(()) };
        fs::set_permissions(&self.path, Permissions::from_mode(mode))
            .map_err(failure("set the mode of", &self.path))
    }

    pub fn create_directory(&self) -> Result<(), CommandError> {
        fs::create_dir_all(self.directory()).map_err(failure("create the directory", self.directory()))
    }

    pub fn check_directory(&self) -> Result<(), CommandError> {
        if self.directory().try_exists().is_ok_and(|exists| !exists) {
            let directory = self.directory().display();
            let message = format!("the directory {directory} does not exist; create it, or add --parents");
            return Err(CommandError::failed(message));
        }
        Ok(())
    }

    /// Writes the next version to a temporary file beside the target. Dropping the result removes that file.
    pub fn prepare(&self, content: &[u8], given: Access) -> Result<TempPath, CommandError> {
        self.check_directory()?;
        let access = self.metadata()?.map_or(given, |old| given.or(&old));
        // Keep the file private until it has its owner and mode. If no mode is given, the umask decides.
        let first_mode = if access.mode.is_some() { 0o600 } else { 0o666 };
        let created = self.create_next(first_mode, |builder| builder.tempfile_in(self.directory()));
        let (mut file, path) = created?.into_parts();
        file.write_all(content).map_err(failure("write a file in", self.directory()))?;
        let Access { user, group, .. } = access.missing_in(&file.metadata()?);
        if user.or(group).is_some() {
            fchown(&file, user, group).map_err(|e| self.owner_failure(given, e))?;
        }
        if let Some(mode) = access.mode {
            file.set_permissions(Permissions::from_mode(mode))
                .map_err(failure("set the mode of", &self.path))?;
        }
        file.sync_all().map_err(failure("write a file in", self.directory()))?;
        Ok(path)
    }

    /// Creates a private directory beside the file. It is named like a temporary file, so it is cleaned up like one
    /// after a crash.
    pub fn scratch_directory(&self) -> Result<TempDir, CommandError> {
        self.create_next(0o700, |builder| builder.tempdir_in(self.directory()))
    }

    fn create_next<T>(
        &self,
        mode: u32,
        create: impl FnOnce(&tempfile::Builder) -> io::Result<T>,
    ) -> Result<T, CommandError> {
        let name = self.dotted_name();
        let mut builder = tempfile::Builder::new();
        builder
            .prefix(NEXT_VERSION)
            .rand_bytes(RANDOM_BYTES)
            .suffix(&name)
            .permissions(Permissions::from_mode(mode));
        // Keep only the kind of the error: its message has the random name, and so would be logged anew each time.
        create(&builder).map_err(|e| failure("create a file in", self.directory())(e.kind().into()))
    }

    fn owner_failure(&self, given: Access, error: io::Error) -> CommandError {
        let verb = if given.user.or(given.group).is_some() { "set" } else { "keep" };
        let advice = "Run dtkv as root, or as the owner of the file and a member of its group.";
        failure(&format!("{verb} the owner and group of"), &self.path)(error).with_advice(advice)
    }

    /// Removes the temporary files of killed renders, which may contain secrets. The caller must hold the lock.
    pub fn remove_leftovers(&self) {
        for entry in fs::read_dir(self.directory()).into_iter().flatten().flatten() {
            if self.is_next_version(entry.file_name().as_encoded_bytes()) {
                let _ = fs::remove_file(entry.path()).or_else(|_| fs::remove_dir_all(entry.path()));
            }
        }
    }

    fn is_next_version(&self, name: &[u8]) -> bool {
        let end = name.strip_prefix(NEXT_VERSION.as_bytes()).and_then(|rest| rest.get(RANDOM_BYTES..));
        let is_of_0_25 = name.starts_with(self.hidden_name("new-").as_encoded_bytes());
        end == Some(self.dotted_name().as_encoded_bytes()) || is_of_0_25
    }

    pub fn record_due_reload(&self) -> Result<(), CommandError> {
        File::create_new(self.reload_marker()).map(drop).map_err(failure("create", &self.reload_marker()))
    }

    pub fn remove(&self) -> Result<(), CommandError> {
        fs::remove_file(&self.path).map_err(failure("remove", &self.path))
    }

    pub fn replace(&self, next: TempPath) -> Result<(), CommandError> {
        if let Err(refused) = next.persist(&self.path) {
            let is_mounted = refused.error.kind() == ErrorKind::ResourceBusy;
            let error = failure("replace", &self.path)(refused.error);
            return Err(if is_mounted {
                error.with_advice("Mount its directory instead of the file.")
            } else {
                error
            });
        }
        Ok(())
    }

    pub fn sync_directory(&self) {
        // Some file systems cannot sync a directory. After a power loss, the old file is then rendered again.
        let _ = File::open(self.directory()).and_then(|directory| directory.sync_all());
    }

    pub fn needs_reload(&self) -> bool {
        self.reload_marker().symlink_metadata().is_ok()
    }

    pub fn reloaded(&self) -> Result<(), CommandError> {
        match fs::remove_file(self.reload_marker()) {
            Err(e) if e.kind() != ErrorKind::NotFound => Err(failure("remove", &self.reload_marker())(e)),
            _ => Ok(()),
        }
    }

    pub fn metadata(&self) -> Result<Option<Metadata>, CommandError> {
        match self.path.metadata() {
            Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
            result => result.map(Some).map_err(failure("read", &self.path)),
        }
    }

    fn directory(&self) -> &Path {
        self.path.parent().unwrap_or(Path::new("/"))
    }

    /// The file that a [`FileLock`](super::file_lock::FileLock) locks.
    pub fn lock_path(&self) -> PathBuf {
        self.directory().join(self.hidden_name("lock"))
    }

    /// The marker file that exists while a reload is due.
    fn reload_marker(&self) -> PathBuf {
        self.directory().join(self.hidden_name("reload"))
    }

    /// A name that neither `include *` nor `include *.conf` matches.
    fn hidden_name(&self, end: &str) -> OsString {
        let mut name = self.dotted_name();
        name.push(format!(".dtkv-{end}"));
        name
    }

    fn dotted_name(&self) -> OsString {
        let mut name = OsString::from(".");
        name.push(self.path.file_name().unwrap_or_default());
        name
    }
}

/// Masks the random part in the name of a temporary file, for messages.
pub fn without_random_part(name: &str) -> String {
    let end = name.get(NEXT_VERSION.len() + RANDOM_BYTES..).unwrap_or_default();
    format!("{NEXT_VERSION}{}{end}", "X".repeat(RANDOM_BYTES))
}

/// Makes a path absolute, and resolves links and `..` in those of its directories that exist.
pub fn with_real_directory(path: &Path) -> io::Result<PathBuf> {
    let path = std::path::absolute(path)?;
    let real = |above: &Path| Some(above.canonicalize().ok()?.join(path.strip_prefix(above).ok()?));
    let found = path.ancestors().skip(1).find_map(real);
    Ok(found.unwrap_or(path))
}

fn failure(verb: &str, path: &Path) -> impl FnOnce(io::Error) -> CommandError + use<> {
    let what = format!("cannot {verb} {}", path.display());
    move |e| CommandError::failed(format!("{what}: {e}"))
}
