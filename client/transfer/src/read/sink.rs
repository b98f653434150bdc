//! Turns the names that readers find into keys, and enforces the limits.

use super::ReadOptions;
use super::documents::Documents;
use super::names::{Names, repeated};
use crate::document::{Entry, check_length};
use crate::error::{Error, Result};
use crate::spool::SpoolRef;
use crate::{Action, Document, Format, NESTING_MAX, key};
use dtkv_contract::limits::VALUE_BYTES_MAX;
use dtkv_text::names::path_to_key;
use dtkv_text::text::{size, slash_hint};

/// Bounds the total size of the keys. They stay in memory, and nesting lets a small file repeat a long name many times.
const KEYS_BYTES_MAX: usize = 512 << 20;

pub struct Sink<'a> {
    pub options: &'a ReadOptions,
    pub document: Document,
    pub documents: Documents,
    pub separator: Option<String>,
    /// Whether the file has keys already escaped as in the store, so that `%20` means a space, and is not literal text.
    pub has_keys: bool,
    /// Whether `dtkv export` wrote the file, so that its keys need no advice.
    pub is_export: bool,
    /// The keys of the lists in this document.
    lists: Names,
    key_bytes: usize,
    value_bytes: usize,
}

/// A position in the file's tree of names.
pub struct Path {
    key: Vec<u8>,
    nesting: usize,
    line: u32,
    /// Whether the name ends with the separator.
    is_folder: bool,
    /// The dotted name in the file, if it is `spring` or below it. Options like `--separator` do not change it.
    spring_name: Option<String>,
}

impl<'a> Sink<'a> {
    pub fn new(format: Format, options: &'a ReadOptions) -> Sink<'a> {
        let document = Document { format, under: options.under.clone(), ..Document::default() };
        let separator = format.separator(options.separator.as_deref());
        let documents = Documents::default();
        let has_keys = matches!(format, Format::Jsonl | Format::Csv);
        Sink {
            options,
            document,
            documents,
            separator,
            has_keys,
            is_export: false,
            lists: Names::default(),
            key_bytes: 0,
            value_bytes: 0,
        }
    }

    pub fn note(&mut self, text: &'static str, line: u32) {
        self.document.notes.line(text, line);
    }

    pub fn root(&self, line: u32) -> Path {
        Path { key: self.options.under.clone(), nesting: 0, line, is_folder: false, spring_name: None }
    }

    pub fn begin_document(&mut self, line: u32) {
        self.lists = Names::default();
        self.documents.begin(self.document.entries.len(), line);
    }

    pub fn child(&mut self, parent: &Path, name: impl AsRef<[u8]>, line: u32) -> Result<Path> {
        if parent.nesting == NESTING_MAX {
            return Err(too_deep(line));
        }
        let is_top = parent.nesting == 0;
        let is_folder = self.separator.as_ref().is_some_and(|end| name.as_ref().ends_with(end.as_bytes()));
        let spring_name = self.spring_name(parent, name.as_ref());
        let name = if is_top { self.top_name(name.as_ref(), line)? } else { name.as_ref() };
        check_length(name, line)?;
        if str::from_utf8(name).is_ok_and(|name| name.trim() != name) {
            self.note("blanks and no-break spaces around a name are part of it", line);
        }
        self.note_other_levels(name, is_top, line);
        let rest = match &self.separator {
            Some(separator) if is_top || !name.is_empty() => path_to_key(name, separator).into_bytes(),
            None if is_top => key::segments(name)
                .map(|name| self.segment(name, false, line))
                .collect::<Vec<_>>()
                .join(&b'.'),
            _ => self.segment(name, true, line),
        };
        let key = key::join(&parent.key, &rest);
        check_length(&key, line)?;
        Ok(Path { key, nesting: parent.nesting + 1, line, is_folder, spring_name })
    }

    fn segment(&mut self, name: &[u8], has_dots: bool, line: u32) -> Vec<u8> {
        let plain = key::to_segment(name);
        if self.has_keys || !name.contains(&b'%') {
            return plain;
        }
        let segment = key::from_name(name, has_dots);
        if segment != plain {
            self.note(
                "a % that looks like an escape becomes %25 in the key, so that export returns the name",
                line,
            );
        }
        segment
    }

    fn spring_name(&self, parent: &Path, name: &[u8]) -> Option<String> {
        if !matches!(self.document.format, Format::Yaml | Format::Properties) {
            return None;
        }
        let text = || String::from_utf8_lossy(name);
        match parent.nesting {
            0 => (key::segments(name).next() == Some(b"spring")).then(|| text().into_owned()),
            _ => parent.spring_name.as_ref().map(|parent| format!("{parent}.{}", text())),
        }
    }

    /// Adds a note for a name that the file's own program may split into several levels.
    fn note_other_levels(&mut self, name: &[u8], is_top: bool, line: u32) {
        match self.document.format {
            _ if self.separator.is_some() => {}
            Format::Yaml if !is_top && name.contains(&b'.') => {
                self.note(
                    "dots in nested names become %2E; for levels as in Spring, add --separator .",
                    line,
                );
            }
            Format::Json if name.contains(&b':') && self.options.file_name.contains("appsettings") => {
                self.note("colons are part of a name; for levels as in .NET, add --separator :", line);
            }
            _ => {}
        }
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
            let key = key::show(&path.key);
            let bytes = value.len();
            let cause =
                format!("the value of {key} has {bytes} bytes, but the limit is {VALUE_BYTES_MAX}; split it");
            return Err(Error::at(path.line, cause));
        }
        if let Some(name) = &path.spring_name
            && !value.trim_ascii().is_empty()
        {
            self.documents.add_spring_key(self.document.entries.len(), name);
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
        let key: &[u8] =
            if path.is_folder { path.key.strip_suffix(b".%").unwrap_or(&path.key) } else { &path.key };
        if key::is_below(key, &self.options.under) { self.add(key, None, path.line) } else { Ok(()) }
    }

    /// Reads the content of a map or list. An empty one becomes an empty directory.
    pub fn nest(&mut self, path: &Path, content: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        let before = self.document.entries.len();
        content(self)?;
        if self.document.entries.len() == before { self.dir(path) } else { Ok(()) }
    }

    /// Like [`Sink::nest`], for a list that a later document can replace.
    pub fn list(&mut self, path: &Path, content: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        // Dotted names can reach one key in several ways.
        if let Some(first) = self.lists.line_of(&path.key) {
            return Err(repeated(&path.key, first, path.line));
        }
        self.lists.insert(&path.key, true, path.line);
        let before = self.document.entries.len();
        self.nest(path, content)?;
        self.documents.add_list(before..self.document.entries.len(), path.key.len());
        Ok(())
    }

    /// Checks `--document` against the number of documents in the file.
    pub fn check_document(&self, count: u32) -> Result<()> {
        if self.options.document > Some(count) {
            return Err(Error::new(format!("--document can be at most {count} for this file")));
        }
        Ok(())
    }

    fn add(&mut self, key: &[u8], value: Option<&[u8]>, line: u32) -> Result<()> {
        check_length(key, line)?;
        let is_dir = value.is_none();
        let value = value.unwrap_or_default();
        self.key_bytes += key.len();
        self.value_bytes += value.len();
        if let Some(limit) = self.exceeded() {
            return Err(Error::at(line, format!("the file has more than {limit}; split it")));
        }
        let value = self.document.spool.push(value)?;
        let old = SpoolRef::default();
        self.document.entries.push(Entry {
            key: key.into(),
            value,
            line,
            is_dir,
            action: Action::Created,
            old,
            frees_space: false,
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
