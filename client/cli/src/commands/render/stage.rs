//! Stages the new files, so that `--check` can inspect them before they replace the old ones.
//!
//! One file is checked where it will be, under a hidden name. Several files may include each other by their real names, so
//! they get a symlink farm: a private directory with their absolute paths, in which all their neighbours are links.

use super::file::{with_real_directory, without_random_part};
use super::files::{Files, Next};
use dtkv_cli::error::CommandError;
use std::collections::BTreeSet;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::{fs, io};
use tempfile::TempDir;

/// Limits the links for one directory.
const ENTRIES_MAX: usize = 10_000;

pub struct Stage {
    /// The staged path of each file.
    pub paths: Vec<PathBuf>,
    farm: Option<TempDir>,
}

impl Stage {
    pub fn new(files: &Files, next: &Next) -> Result<Stage, CommandError> {
        let first = match files.iter().next() {
            Some(first) if files.len() > 1 => first,
            _ => {
                let paths = next.iter().flatten().map(|path| path.to_path_buf()).collect();
                return Ok(Stage { paths, farm: None });
            }
        };
        let farm = first.target.scratch_directory()?;
        let paths = fill(farm.path(), files, next)
            .map_err(|error| CommandError::failed(format!("cannot copy the files for the check: {error}")))?;
        Ok(Stage { paths, farm: Some(farm) })
    }

    /// Removes the random names from a message, so that the same failure is logged once.
    pub fn without_random_names(&self, message: &str) -> String {
        match (&self.farm, self.paths.first().and_then(|path| path.file_name())) {
            (Some(farm), _) => message.replace(&*farm.path().to_string_lossy(), ""),
            (None, Some(name)) => {
                let name = name.to_string_lossy();
                message.replace(&*name, &without_random_part(&name))
            }
            (None, None) => message.to_owned(),
        }
    }
}

fn fill(farm: &Path, files: &Files, next: &Next) -> io::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    let mut places = BTreeSet::new();
    for (file, next) in files.iter().zip(next) {
        // If the file is a link, others may include it by either name.
        let named = with_real_directory(&file.name)?;
        paths.push(inside(farm, &named));
        for place in BTreeSet::from([named, with_real_directory(file.target.path())?]) {
            fs::create_dir_all(inside(farm, place.parent().unwrap_or(&place)))?;
            fs::copy(next.as_deref().unwrap_or(file.target.path()), inside(farm, &place))?;
            places.insert(place);
        }
    }
    for directory in BTreeSet::from_iter(places.iter().flat_map(|place| place.ancestors().skip(1))) {
        // Tolerate errors further up: such a directory may be unreadable, or as large as /tmp, and is rarely needed.
        let has_file = places.iter().any(|place| place.parent() == Some(directory));
        match entries(directory) {
            Ok(entries) => entries.iter().try_for_each(|entry| link(farm, entry))?,
            Err(error) if has_file => {
                return Err(io::Error::other(format!("{}: {error}", directory.display())));
            }
            Err(_) => {}
        }
    }
    Ok(paths)
}

fn entries(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(directory)?.take(ENTRIES_MAX + 1).map(|entry| Ok(entry?.path()));
    let entries = entries.collect::<io::Result<Vec<_>>>()?;
    if entries.len() > ENTRIES_MAX {
        return Err(io::Error::other(format!(
            "it has more than {ENTRIES_MAX} entries; use another directory"
        )));
    }
    Ok(entries)
}

fn link(farm: &Path, entry: &Path) -> io::Result<()> {
    let is_own = entry.file_name().is_some_and(|name| name.to_string_lossy().contains(".dtkv-"));
    if is_own || inside(farm, entry).symlink_metadata().is_ok() {
        return Ok(());
    }
    // Copy the text of a relative link, so that it resolves to a staged file too.
    symlink(entry.read_link().as_deref().unwrap_or(entry), inside(farm, entry))
}

fn inside(farm: &Path, absolute: &Path) -> PathBuf {
    farm.join(absolute.strip_prefix("/").unwrap_or(absolute))
}
