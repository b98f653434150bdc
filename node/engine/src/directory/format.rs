//! The FORMAT file, which says which builds can read the directory.

use crate::EngineError;
use dtkv_node_base::disk_format::FORMAT_VERSION;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

/// The format of a new directory.
pub(crate) const FIRST: u32 = 1;

const FILE: &str = "FORMAT";
const PREFIX: &str = "dtkv data format ";

/// The format of a directory; None if it has none yet.
pub(crate) fn read(path: &Path) -> Result<Option<u32>, EngineError> {
    let file = path.join(FILE);
    let text = match fs::read(&file) {
        Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(EngineError::io(&file, e)),
    };
    match text.strip_prefix(PREFIX).and_then(|v| v.trim_end().parse().ok()) {
        Some(found) if found > FORMAT_VERSION => {
            Err(EngineError::NewerFormat { path: path.to_owned(), found, known: FORMAT_VERSION })
        }
        Some(found) if found > 0 => Ok(Some(found)),
        _ => Err(EngineError::BadFormat { file, found: text.chars().take(80).collect() }),
    }
}

/// Writes the format atomically.
pub(crate) fn write(path: &Path, version: u32) -> io::Result<()> {
    let fresh = path.join("FORMAT.new");
    let mut file = File::create(&fresh)?;
    writeln!(file, "{PREFIX}{version}")?;
    file.sync_all()?;
    fs::rename(&fresh, path.join(FILE))?;
    sync_directory(path)
}

/// Makes new and renamed files in a directory durable.
pub(crate) fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn directory() -> tempfile::TempDir {
        tempfile::tempdir().unwrap()
    }

    #[test]
    fn an_empty_directory_has_no_format_and_keeps_the_one_written() {
        let dir = directory();
        assert_eq!(read(dir.path()).unwrap(), None);
        for format in FIRST..=FORMAT_VERSION {
            write(dir.path(), format).unwrap();
            assert_eq!(read(dir.path()).unwrap(), Some(format));
        }
        assert_eq!(fs::read_to_string(dir.path().join(FILE)).unwrap(), "dtkv data format 11\n");
    }

    #[test]
    fn a_newer_format_is_refused() {
        let dir = directory();
        write(dir.path(), FORMAT_VERSION + 1).unwrap();
        let error = read(dir.path()).unwrap_err();
        assert!(matches!(error, EngineError::NewerFormat { found: 12, known: 11, .. }), "{error}");
        assert!(error.to_string().contains("run the newer build"));
    }

    #[test]
    fn anything_else_in_the_file_is_refused() {
        for text in ["", "1", "dtkv data format", "dtkv data format x", "dtkv data format 0\n"] {
            let dir = directory();
            fs::write(dir.path().join(FILE), text).unwrap();
            assert!(matches!(read(dir.path()), Err(EngineError::BadFormat { .. })), "{text:?}");
        }
    }
}
