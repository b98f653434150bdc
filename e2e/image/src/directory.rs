//! Adds a directory of this machine to an image, with the shared libraries that its files need.

use super::layer::{Entry, Layer};
use super::program::{add_libraries, libraries};
use anyhow::{Context, Result};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// Adds all files below `root` at `destination`. Links become copies.
///
/// # Errors
/// When a file cannot be read.
pub fn add_directory(layer: &mut Layer, root: &Path, destination: &str) -> Result<()> {
    let mut needed = Vec::new();
    let mut pending = vec![root.to_owned()];
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            for entry in path.read_dir()? {
                pending.push(entry?.path());
            }
            continue;
        }
        let content = std::fs::read(&path).with_context(|| format!("read {}", path.display()))?;
        if content.starts_with(b"\x7fELF") {
            // `ldd` fails for the JVM's modules, which rely on libraries that the JVM has already loaded.
            needed.extend(libraries(&path).unwrap_or_default());
        }
        let mode = if path.metadata()?.permissions().mode() & 0o100 == 0 { 0o644 } else { 0o755 };
        layer.add(
            &format!("{destination}/{}", path.strip_prefix(root)?.display()),
            Entry::File { mode, content },
        )?;
    }
    needed.retain(|library| !library.starts_with(root));
    needed.sort();
    needed.dedup();
    add_libraries(layer, &needed)
}
