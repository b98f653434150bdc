//! Reads all pages of the repository, and finds the code in them.

use anyhow::{Context, Result, ensure};
use std::fs;
use std::path::{Path, PathBuf};

pub struct Page {
    pub path: PathBuf,
    /// The page's lines; those of code blocks are marked.
    pub lines: Vec<Line>,
}

pub struct Line {
    /// Counted from 1.
    pub number: usize,
    /// The text, without the line ending.
    pub text: String,
    /// The language of the enclosing code block, which may be empty.
    pub block: Option<String>,
}

/// The root of the repository.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Every page that people read.
pub fn all() -> Result<Vec<Page>> {
    let paths = files("", "md")?;
    ensure!(paths.len() > 10, "only {} pages below {}", paths.len(), root().display());
    paths.into_iter().map(read).collect()
}

/// The files with this extension in a folder of the repository and below it.
pub fn files(folder: impl AsRef<Path>, extension: &str) -> Result<Vec<PathBuf>> {
    let directory = root().join(folder);
    let mut found = Vec::new();
    for entry in fs::read_dir(&directory).with_context(|| format!("read {}", directory.display()))? {
        let entry = entry?;
        let path = entry.path();
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_ours = !name.starts_with('.') && name != "target" && name != "node_modules";
        if is_ours && entry.file_type()?.is_dir() {
            found.extend(files(path, extension)?);
        } else if is_ours && path.extension().is_some_and(|own| own == extension) {
            found.push(path);
        }
    }
    Ok(found)
}

fn read(path: PathBuf) -> Result<Page> {
    let text = fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?;
    let mut block: Option<String> = None;
    let mut lines = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        match (line.trim().strip_prefix("```"), &block) {
            (Some(_), Some(_)) => block = None,
            (Some(language), None) => block = Some(language.to_owned()),
            (None, _) => lines.push(Line { number, text: line.to_owned(), block: block.clone() }),
        }
    }
    ensure!(block.is_none(), "{}: a code block has no end", path.display());
    Ok(Page { path, lines })
}

/// The spans between backquotes in a line of text.
pub fn inline_code(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}
