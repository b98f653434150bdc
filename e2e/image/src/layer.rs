//! The file tree of an image, as a reproducible tar archive.

use anyhow::{Context, Result, ensure};
use flate2::Compression;
use std::collections::BTreeMap;
use std::io::Write;
use tar::{EntryType, Header};

/// User and group that run the program and own its data: the usual id of "nonroot" in container images.
pub const USER: u64 = 65_532;

/// A file, directory or link in a layer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    /// A directory, without its content.
    Directory {
        mode: u32,
        /// Id of both user and group.
        owner: u64,
    },
    /// A file owned by root.
    File { mode: u32, content: Vec<u8> },
    /// A symbolic link, with its target.
    Link(String),
}

/// A file tree. Entries are sorted by path, so a directory precedes its content.
#[derive(Clone, Debug, Default)]
pub struct Layer {
    entries: BTreeMap<String, Entry>,
}

impl Layer {
    /// Adds an entry and its parent directories.
    ///
    /// # Errors
    /// When the path is not absolute, or already has a different entry.
    pub fn add(&mut self, path: &str, entry: Entry) -> Result<()> {
        let inside = path.strip_prefix('/').with_context(|| format!("{path} is not an absolute path"))?;
        ensure!(
            !inside.is_empty() && !inside.split('/').any(|part| matches!(part, "" | "." | "..")),
            "{path:?} contains empty, `.` or `..` segments"
        );
        for (end, _) in inside.match_indices('/') {
            let above = self
                .entries
                .entry(inside[..end].to_owned())
                .or_insert(Entry::Directory { mode: 0o755, owner: 0 });
            ensure!(
                matches!(above, Entry::Directory { .. }),
                "{path}: /{} is not a directory",
                &inside[..end]
            );
        }
        let same = self.entries.get(inside).is_none_or(|before| *before == entry);
        ensure!(same, "{path} already exists with different content");
        self.entries.insert(inside.to_owned(), entry);
        Ok(())
    }

    /// The uncompressed archive.
    ///
    /// # Errors
    /// When a path is too long for the format.
    pub fn to_tar(&self) -> Result<Vec<u8>> {
        let mut tar = tar::Builder::new(Vec::new());
        for (path, entry) in &self.entries {
            append(&mut tar, path, entry).with_context(|| format!("/{path}"))?;
        }
        tar.into_inner().context("finish the layer")
    }

    /// Total size of all files.
    pub fn content_bytes(&self) -> usize {
        let size = |entry: &Entry| if let Entry::File { content, .. } = entry { content.len() } else { 0 };
        self.entries.values().map(size).sum()
    }
}

fn append(tar: &mut tar::Builder<Vec<u8>>, path: &str, entry: &Entry) -> Result<()> {
    let mut header = Header::new_ustar();
    header.set_mtime(0);
    header.set_uid(0);
    header.set_gid(0);
    match entry {
        Entry::Directory { mode, owner } => {
            header.set_entry_type(EntryType::Directory);
            header.set_mode(*mode);
            header.set_uid(*owner);
            header.set_gid(*owner);
            header.set_size(0);
            tar.append_data(&mut header, format!("{path}/"), std::io::empty())?;
        }
        Entry::File { mode, content } => {
            header.set_entry_type(EntryType::Regular);
            header.set_mode(*mode);
            header.set_size(content.len() as u64);
            tar.append_data(&mut header, path, content.as_slice())?;
        }
        Entry::Link(target) => {
            header.set_entry_type(EntryType::Symlink);
            header.set_mode(0o777);
            header.set_size(0);
            tar.append_link(&mut header, path, target)?;
        }
    }
    Ok(())
}

/// Compresses without a name or time in the header, so that the result is reproducible.
///
/// # Errors
/// Never in practice: it writes to memory.
pub fn gzip(bytes: &[u8], compression: Compression) -> Result<Vec<u8>> {
    let mut encoder = flate2::GzBuilder::new().mtime(0).write(Vec::new(), compression);
    encoder.write_all(bytes)?;
    encoder.finish().context("compress the layer")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(text: &str) -> Entry {
        Entry::File { mode: 0o644, content: text.as_bytes().to_vec() }
    }

    #[test]
    fn directories_come_first_and_the_order_of_adding_does_not_matter() {
        let paths = ["/usr/bin/a", "/etc/passwd", "/usr/b"];
        let build = |paths: &mut dyn Iterator<Item = &&str>| {
            let mut layer = Layer::default();
            paths.for_each(|path| layer.add(path, file("x")).expect("added"));
            layer.to_tar().expect("a tar")
        };
        let bytes = build(&mut paths.iter());
        assert_eq!(bytes, build(&mut paths.iter().rev()));
        let zip = || gzip(&bytes, Compression::default()).expect("gzip");
        assert_eq!(zip(), zip());
        let mut tar = tar::Archive::new(bytes.as_slice());
        let names: Vec<String> = tar
            .entries()
            .expect("entries")
            .map(|entry| entry.expect("entry").path().expect("path").display().to_string())
            .collect();
        assert_eq!(names, ["etc/", "etc/passwd", "usr/", "usr/b", "usr/bin/", "usr/bin/a"]);
    }

    #[test]
    fn paths_that_lead_elsewhere_are_refused() {
        let mut layer = Layer::default();
        for path in ["usr/bin/a", "/", "/usr/../etc/passwd", "/usr//a", "/usr/"] {
            assert!(layer.add(path, file("x")).is_err(), "{path}");
        }
        layer.add("/a", file("x")).expect("added");
        assert!(layer.add("/a", file("y")).is_err());
        assert!(layer.add("/a/b", file("y")).is_err());
        layer.add("/a", file("x")).expect("the same once more");
    }
}
