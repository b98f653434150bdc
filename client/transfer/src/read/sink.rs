//! Turns the names that readers find into keys, and enforces the limits.

use super::ReadOptions;
use crate::document::{Entry, check_length};
use crate::error::{Error, Result};
use crate::spool::Place;
use crate::{Action, Document, Format, NESTING_MAX, key};
use dtkv_contract::limits::VALUE_BYTES_MAX;
use dtkv_text::names::path_to_key;
use dtkv_text::text::{size, slash_hint};

/// Keys stay in memory, and nesting lets a small file repeat a long name many times.
const KEYS_BYTES_MAX: usize = 512 << 20;

pub struct Sink<'a> {
    pub options: &'a ReadOptions,
    pub document: Document,
    pub separator: Option<String>,
    /// Whether `dtkv export` wrote the file, so that its keys need no advice.
    pub is_export: bool,
    key_bytes: usize,
    value_bytes: usize,
}

/// A place in the file.
pub struct Path {
    key: Vec<u8>,
    nesting: usize,
    line: u32,
    /// Whether the name ends with the separator.
    is_folder: bool,
}

impl<'a> Sink<'a> {
    pub fn new(format: Format, options: &'a ReadOptions) -> Sink<'a> {
        let document = Document { format, under: options.under.clone(), ..Document::default() };
        let separator = format.separator(options.separator.as_deref());
        Sink { options, document, separator, is_export: false, key_bytes: 0, value_bytes: 0 }
    }

    pub fn note(&mut self, text: &'static str, line: u32) {
        self.document.notes.line(text, line);
    }

    pub fn root(&self, line: u32) -> Path {
        Path { key: self.options.under.clone(), nesting: 0, line, is_folder: false }
    }

    pub fn child(&mut self, parent: &Path, name: impl AsRef<[u8]>, line: u32) -> Result<Path> {
        if parent.nesting == NESTING_MAX {
            return Err(too_deep(line));
        }
        let is_top = parent.nesting == 0;
        let is_folder = self.separator.as_ref().is_some_and(|end| name.as_ref().ends_with(end.as_bytes()));
        let name = if is_top { self.top_name(name.as_ref(), line)? } else { name.as_ref() };
        check_length(name, line)?;
        if str::from_utf8(name).is_ok_and(|name| name.trim() != name) {
            self.note("blanks and no-break spaces around a name are part of it", line);
        }
        let rest = match &self.separator {
            Some(separator) if is_top || !name.is_empty() => path_to_key(name, separator).into_bytes(),
            None if is_top => key::segments(name).map(key::to_segment).collect::<Vec<_>>().join(&b'.'),
            _ => key::to_segment(name),
        };
        let key = key::join(&parent.key, &rest);
        check_length(&key, line)?;
        Ok(Path { key, nesting: parent.nesting + 1, line, is_folder })
    }

    fn top_name<'n>(&mut self, name: &'n [u8], line: u32) -> Result<&'n [u8]> {
        let prefix = &self.options.strip_prefix;
        let Some(name) = name.strip_prefix(prefix.as_bytes()) else {
            let cause = format!(
                "{} does not begin with {prefix}; shorten --strip-prefix, or remove the key",
                key::show(name)
            );
            return Err(Error::at(line, cause));
        };
        match self.separator.as_deref() {
            _ if self.is_export => {}
            Some("/") if name.starts_with(b"/") => {
                self.note("a leading slash becomes the level %; end --strip-prefix with / to drop it", line);
            }
            None if slash_hint(name).is_some() => {
                self.note("slashes make levels only with --separator /", line)
            }
            _ => {}
        }
        Ok(name)
    }

    /// Adds a key of a format without nesting.
    pub fn pair(&mut self, name: impl AsRef<[u8]>, value: impl AsRef<[u8]>, line: u32) -> Result<()> {
        let path = self.child(&self.root(line), name, line)?;
        self.value(&path, value.as_ref())
    }

    pub fn value(&mut self, path: &Path, value: &[u8]) -> Result<()> {
        if path.nesting == 0 {
            return Err(Error::at(
                path.line,
                "a value has no key; check the format, or store it with dtkv put",
            ));
        }
        if value.len() > VALUE_BYTES_MAX {
            let (key, bytes) = (key::show(&path.key), value.len());
            let cause =
                format!("the value of {key} has {bytes} bytes, but the limit is {VALUE_BYTES_MAX}; split it");
            return Err(Error::at(path.line, cause));
        }
        if path.is_folder && value.is_empty() && !self.options.keep_folders {
            self.dir(path)
        } else if path.key == self.options.under {
            self.add(&key::own_value(&path.key), Some(value), path.line)
        } else {
            self.add(&path.key, Some(value), path.line)
        }
    }

    pub fn dir(&mut self, path: &Path) -> Result<()> {
        let key = path.key.strip_suffix(b".%").filter(|_| path.is_folder).unwrap_or(&path.key);
        if key::is_below(key, &self.options.under) { self.add(key, None, path.line) } else { Ok(()) }
    }

    /// Reads the content of a map or list. Without any, it is an empty directory.
    pub fn nest(&mut self, path: &Path, content: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        let before = self.document.entries.len();
        content(self)?;
        if self.document.entries.len() == before { self.dir(path) } else { Ok(()) }
    }

    fn add(&mut self, key: &[u8], value: Option<&[u8]>, line: u32) -> Result<()> {
        check_length(key, line)?;
        let (is_dir, value) = (value.is_none(), value.unwrap_or_default());
        self.key_bytes += key.len();
        self.value_bytes += value.len();
        if let Some(limit) = self.exceeded() {
            return Err(Error::at(line, format!("the file has more than {limit}; split it")));
        }
        let (value, old) = (self.document.spool.push(value)?, Place::default());
        self.document.entries.push(Entry {
            key: key.into(),
            value,
            line,
            is_dir,
            action: Action::Created,
            old,
        });
        Ok(())
    }

    fn exceeded(&self) -> Option<String> {
        let ReadOptions { keys_max, bytes_max, .. } = *self.options;
        if self.document.entries.len() == keys_max {
            Some(format!("{keys_max} keys"))
        } else if self.key_bytes + self.value_bytes > bytes_max {
            Some(format!("{} of full keys and values", size(bytes_max as u64)))
        } else {
            (self.key_bytes > KEYS_BYTES_MAX).then(|| format!("{} of full keys", size(KEYS_BYTES_MAX as u64)))
        }
    }
}

pub fn too_deep(line: u32) -> Error {
    Error::at(line, format!("the file is nested more than {NESTING_MAX} levels deep; use dotted keys"))
}
