//! Replaces a file in one step, and remembers on disk that a reload is due.

use dtkv_cli::error::CommandError;
use std::ffi::OsString;
use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};
use tempfile::TempPath;

/// As in Linux.
const LINKS_MAX: usize = 40;
/// The name of a next version has this, a random part and the real name, since checks may go by the extension.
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

    pub fn refuse_template(&self, template: &Path) -> Result<(), CommandError> {
        let identity = |path: &Path| path.metadata().ok().map(|metadata| (metadata.dev(), metadata.ino()));
        if identity(template).is_some() && identity(template) == identity(&self.path) {
            return Err(CommandError::usage("the result would overwrite its template; name another file"));
        }
        Ok(())
    }

    /// Whether the file has this content.
    pub fn has(&self, text: &str) -> Result<bool, CommandError> {
        if self.metadata()?.is_none_or(|metadata| metadata.len() != text.len() as u64) {
            return Ok(false);
        }
        Ok(fs::read(&self.path).map_err(failure("read", &self.path))? == text.as_bytes())
    }

    pub fn set_mode(&self, mode: Option<u32>) -> Result<(), CommandError> {
        match (mode, self.metadata()?) {
            (Some(mode), Some(old)) if old.mode() & 0o7777 != mode => {
                fs::set_permissions(&self.path, Permissions::from_mode(mode))
                    .map_err(failure("set the mode of", &self.path))
            }
            _ => Ok(()),
        }
    }

    /// Writes the next version beside the file. Dropping it removes it.
    pub fn prepare(&self, text: &str, mode: Option<u32>) -> Result<TempPath, CommandError> {
        if self.directory().try_exists().is_ok_and(|exists| !exists) {
            let directory = self.directory().display();
            return Err(CommandError::failed(format!("the directory {directory} does not exist; create it")));
        }
        let old = self.metadata()?;
        let mode = mode.or(old.as_ref().map(|old| old.mode() & 0o7777));
        // Nobody may open it before it has its owner and mode. Without a mode, the umask decides.
        let first_mode = Permissions::from_mode(if mode.is_some() { 0o600 } else { 0o666 });
        let created = tempfile::Builder::new()
            .prefix(NEXT_VERSION)
            .rand_bytes(RANDOM_BYTES)
            .suffix(&self.dotted_name())
            .permissions(first_mode)
            .tempfile_in(self.directory());
        // The error would name the random file, and differ each time.
        let created = created.map_err(|e| io::Error::from(e.kind()));
        let (mut file, path) = created.map_err(failure("create a file in", self.directory()))?.into_parts();
        file.write_all(text.as_bytes()).map_err(failure("write a file in", self.directory()))?;
        if let Some(old) = old {
            keep_owner(&file, &old).map_err(|e| {
                let advice = "Run dtkv as root, or as the owner of the file and a member of its group.";
                failure("keep the owner and group of", &self.path)(e).then(advice)
            })?;
        }
        if let Some(mode) = mode {
            file.set_permissions(Permissions::from_mode(mode))
                .map_err(failure("set the mode of", &self.path))?;
        }
        file.sync_all().map_err(failure("write a file in", self.directory()))?;
        Ok(path)
    }

    /// Removes the next versions that killed renders have left, which may contain secrets. The caller has the turn.
    pub fn remove_leftovers(&self) {
        for entry in fs::read_dir(self.directory()).into_iter().flatten().flatten() {
            if self.is_next_version(entry.file_name().as_encoded_bytes()) {
                let _ = fs::remove_file(entry.path());
            }
        }
    }

    fn is_next_version(&self, name: &[u8]) -> bool {
        let end = name.strip_prefix(NEXT_VERSION.as_bytes()).and_then(|rest| rest.get(RANDOM_BYTES..));
        let is_of_0_25 = name.starts_with(self.hidden_name("new-").as_encoded_bytes());
        end == Some(self.dotted_name().as_encoded_bytes()) || is_of_0_25
    }

    /// The note of a due reload comes first, so that no crash leaves a new file without it.
    pub fn replace(&self, next: TempPath, needs_reload: bool) -> Result<(), CommandError> {
        let is_new_note = needs_reload && !self.needs_reload();
        if is_new_note {
            File::create_new(self.note()).map_err(failure("create", &self.note()))?;
        }
        if let Err(refused) = next.persist(&self.path) {
            if is_new_note {
                self.reloaded()?;
            }
            let is_mounted = refused.error.kind() == ErrorKind::ResourceBusy;
            let error = failure("replace", &self.path)(refused.error);
            return Err(if is_mounted {
                error.then("Mount its directory instead of the file.")
            } else {
                error
            });
        }
        // Some file systems cannot sync a directory. After a power loss, the old file is then rendered again.
        let _ = File::open(self.directory()).and_then(|directory| directory.sync_all());
        Ok(())
    }

    pub fn needs_reload(&self) -> bool {
        self.note().symlink_metadata().is_ok()
    }

    pub fn reloaded(&self) -> Result<(), CommandError> {
        match fs::remove_file(self.note()) {
            Err(e) if e.kind() != ErrorKind::NotFound => Err(failure("remove", &self.note())(e)),
            _ => Ok(()),
        }
    }

    fn metadata(&self) -> Result<Option<Metadata>, CommandError> {
        match self.path.metadata() {
            Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
            result => result.map(Some).map_err(failure("read", &self.path)),
        }
    }

    fn directory(&self) -> &Path {
        self.path.parent().unwrap_or(Path::new("/"))
    }

    /// The file that a [`Turn`](super::turn::Turn) locks.
    pub fn lock_path(&self) -> PathBuf {
        self.directory().join(self.hidden_name("lock"))
    }

    fn note(&self) -> PathBuf {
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

fn keep_owner(file: &File, old: &Metadata) -> io::Result<()> {
    let new = file.metadata()?;
    if (new.uid(), new.gid()) == (old.uid(), old.gid()) {
        return Ok(());
    }
    fchown(file, Some(old.uid()), Some(old.gid()))
}

fn failure(verb: &str, path: &Path) -> impl FnOnce(io::Error) -> CommandError + use<> {
    let what = format!("cannot {verb} {}", path.display());
    move |e| CommandError::failed(format!("{what}: {e}"))
}
