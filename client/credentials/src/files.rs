//! A directory of credentials.

use crate::Problem;
use crate::credentials::certified_key;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fmt, fs};

/// File with every trusted CA.
pub const CA: &str = "ca.crt";
/// File with the own certificate, followed by intermediate CAs.
pub const CERTIFICATE: &str = "tls.crt";
/// File with the certificate's private key.
pub const KEY: &str = "tls.key";
/// File with a bearer token.
pub const TOKEN: &str = "token";

const FILE_BYTES_MAX: u64 = 1 << 20;
/// The delays before the files are read again, while the key does not match the certificate.
const PAUSES_MS: [u64; 4] = [5, 25, 100, 300];
/// The link that Kubernetes switches to replace all files of a volume at once.
const VOLUME_VERSION: &str = "..data";

/// The content of the files that exist.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Files {
    /// See [`CA`].
    pub ca: Option<String>,
    /// See [`CERTIFICATE`].
    pub certificate: Option<String>,
    /// See [`KEY`].
    pub key: Option<String>,
    /// See [`TOKEN`].
    pub token: Option<String>,
}

impl fmt::Debug for Files {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.present().map(|(name, _)| name)).finish()
    }
}

impl Files {
    /// Reads a directory. If it is replaced by switching a symlink, all files are of one version. Otherwise key and
    /// certificate change one after the other, so this blocks for up to half a second while they do not match.
    ///
    /// # Errors
    /// If the directory or a file in it cannot be read.
    pub fn read(directory: &Path) -> Result<Files, Problem> {
        for pause in PAUSES_MS {
            let files = Files::read_version(directory)?;
            match (&files.certificate, &files.key) {
                (Some(certificate), Some(key)) if certified_key(certificate, key).is_err() => {
                    std::thread::sleep(Duration::from_millis(pause));
                }
                _ => return Ok(files),
            }
        }
        Files::read_version(directory)
    }

    fn read_version(directory: &Path) -> Result<Files, Problem> {
        let resolve = || {
            let version =
                fs::canonicalize(directory.join(VOLUME_VERSION)).or_else(|_| fs::canonicalize(directory));
            version.map_err(|error| Problem(format!("the directory cannot be read: {error}")))
        };
        loop {
            let version = resolve()?;
            let read = |name: &str| {
                read_text(&version.join(name))
                    .map_err(|error| Problem(format!("{name} cannot be read: {error}")))
            };
            let files = Files {
                ca: read(CA)?,
                certificate: read(CERTIFICATE)?,
                key: read(KEY)?,
                token: read(TOKEN)?,
            };
            // The files of a replaced version disappear one by one.
            if resolve()? == version {
                return Ok(files);
            }
        }
    }

    /// Creates the directory and replaces these files in it, but only once all of them are on the disk.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn write(&self, directory: &Path) -> io::Result<()> {
        fs::create_dir_all(directory)?;
        let draft = |(name, text)| TempFile::new(&directory.join(name), text, matches!(name, KEY | TOKEN));
        self.present().map(draft).collect::<io::Result<Vec<_>>>()?.iter().try_for_each(TempFile::publish)
    }

    /// Name and content of each file.
    pub fn present(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let all = [(CA, &self.ca), (KEY, &self.key), (CERTIFICATE, &self.certificate), (TOKEN, &self.token)];
        all.into_iter().filter_map(|(name, text)| Some((name, text.as_deref()?)))
    }
}

/// Replaces a file atomically. With `is_secret`, only the owner can read it.
///
/// # Errors
/// If it cannot be written.
pub fn write_file(path: &Path, text: &str, is_secret: bool) -> io::Result<()> {
    TempFile::new(path, text, is_secret)?.publish()
}

/// A temporary file that is renamed to its target, for an atomic replacement.
struct TempFile {
    path: PathBuf,
    target: PathBuf,
}

impl TempFile {
    fn new(target: &Path, text: &str, is_secret: bool) -> io::Result<TempFile> {
        let path = target.with_extension(format!("{:x}", rand::random::<u64>()));
        let mut options = fs::OpenOptions::new();
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, if is_secret { 0o600 } else { 0o644 });
        let mut file = options.write(true).create_new(true).open(&path)?;
        let draft = TempFile { path, target: target.to_owned() };
        file.write_all(text.as_bytes())?;
        file.sync_all().map(|()| draft)
    }

    fn publish(&self) -> io::Result<()> {
        fs::rename(&self.path, &self.target)
    }
}

impl Drop for TempFile {
    fn drop(&mut self) {
        // After the rename, the temporary file no longer exists.
        let _ = fs::remove_file(&self.path);
    }
}

fn read_text(path: &Path) -> io::Result<Option<String>> {
    let mut bytes = Vec::new();
    match fs::File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?,
    };
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("it is larger than the limit of {FILE_BYTES_MAX} bytes")));
    }
    // PEM and tokens are ASCII, so this reads them in UTF-16 and with a byte-order mark as well.
    Ok(Some(bytes.into_iter().filter(|byte| byte.is_ascii() && *byte != 0).map(char::from).collect()))
}
