//! Exports a recursive listing to a file, streaming node by node.

mod env;
mod lists;
mod nested;
mod quote;

use crate::format::{Format, PROPERTIES_MARK};
use crate::key::{self, Expiring};
use crate::notes::Notes;
use base64::prelude::{BASE64_STANDARD, Engine};
use dtkv_contract::Node;
use dtkv_text::names::{OWN_VALUE, key_to_path, path_to_key, unescape};
use std::io::{self, Write};

/// The text for one key, or why the format cannot hold it.
type Rendered = Result<String, &'static str>;

const BINARY_KEY: &str = "left out: this format cannot hold keys that are not UTF-8";
const BINARY_VALUE: &str = "left out: this format cannot hold values that are not UTF-8";

/// How to write a file.
#[derive(Clone, Debug, Default)]
pub struct ExportOptions {
    /// One of [`Format::EXPORTED`].
    pub format: Format,
    /// The exported key; empty for the root. Keys in the file are relative to it. A single value keeps its last segment.
    pub under: Vec<u8>,
    /// Write flat paths of unescaped names, with this between them.
    pub separator: Option<String>,
    /// Write flat keys that begin with this.
    pub prefix: String,
}

impl ExportOptions {
    fn is_nested(&self) -> bool {
        matches!(self.format, Format::Json | Format::Yaml)
            && self.format.separator(self.separator.as_deref()).is_none()
            && self.prefix.is_empty()
    }
}

/// What an export has written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exported {
    /// The values and empty directories in the file.
    pub keys: u64,
    /// The permanent keys that the format cannot hold. The notes name them.
    pub omitted: u64,
    /// Remarks for the user.
    pub notes: Vec<String>,
}

/// An export in progress.
pub struct Exporter<W> {
    to: W,
    options: ExportOptions,
    expiring: Expiring,
    /// The last directory, held back until the next node shows whether it is empty.
    last_dir: Option<Vec<u8>>,
    nested: nested::Nested,
    variables: env::Variables,
    keys: u64,
    omitted: u64,
    notes: Notes,
}

impl<W: Write> Exporter<W> {
    /// Writes the beginning of the file.
    ///
    /// # Errors
    /// Writing fails, or the format can only be read.
    pub fn new(mut to: W, mut options: ExportOptions) -> io::Result<Exporter<W>> {
        options.separator = options.format.separator(options.separator.as_deref());
        match (options.format, &options.separator) {
            (Format::Jsonl, None) => writeln!(to, r#"{{"dtkv_export":1}}"#)?,
            (Format::Jsonl, Some(separator)) => {
                writeln!(to, r#"{{"dtkv_export":1,"separator":{}}}"#, quote::json(separator))?
            }
            (Format::Properties, _) => writeln!(to, "{PROPERTIES_MARK}")?,
            (Format::Consul, _) => write!(to, "[")?,
            (Format::Json | Format::Yaml | Format::Env, _) => {}
            (format, _) => {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidInput,
                    format!("{format} can only be imported"),
                ));
            }
        }
        Ok(Exporter {
            to,
            nested: nested::Nested::new(options.format),
            options,
            expiring: Expiring::default(),
            last_dir: None,
            variables: env::Variables::default(),
            keys: 0,
            omitted: 0,
            notes: Notes::default(),
        })
    }

    /// Like [`Exporter::new`], but a directory with exactly the children `0` to `n`, or with none, becomes a list. The
    /// exporter then keeps the tree in memory, up to 256 MiB, and writes it at the end.
    ///
    /// # Errors
    /// The output is not nested JSON or YAML.
    pub fn with_lists(to: W, options: ExportOptions) -> io::Result<Exporter<W>> {
        if !options.is_nested() {
            let cause = "--lists needs the format json or yaml, without --separator and --prefix";
            return Err(io::Error::new(io::ErrorKind::InvalidInput, cause));
        }
        let mut exporter = Exporter::new(to, options)?;
        exporter.nested.lists = Some(lists::Lists::new(exporter.options.format == Format::Yaml));
        Ok(exporter)
    }

    /// Adds a node: first the exported one, then those of its recursive listing.
    ///
    /// # Errors
    /// Writing fails, or the tree is too large for [`Exporter::with_lists`].
    pub fn add(&mut self, node: &Node) -> io::Result<()> {
        if self.expiring.covers(&node.key) {
            return Ok(());
        }
        if self.expiring.begins_at(node) {
            self.notes.key("temporary nodes and locks are left out, with everything below them", &node.key);
            return Ok(());
        }
        if let Some(dir) = self.last_dir.take().filter(|dir| !key::is_below(&node.key, dir)) {
            self.write(&dir, None)?;
        }
        if !node.dir {
            return self.write(&node.key, Some(node.value.as_deref().unwrap_or_default()));
        }
        self.last_dir = key::is_below(&node.key, &self.options.under).then(|| node.key.to_vec());
        Ok(())
    }

    /// Writes the end of the file.
    ///
    /// # Errors
    /// Writing fails.
    pub fn finish(mut self) -> io::Result<Exported> {
        if let Some(dir) = self.last_dir.take() {
            self.write(&dir, None)?;
        }
        match self.options.format {
            Format::Json | Format::Yaml => self.nested.finish(&mut self.to)?,
            Format::Jsonl => writeln!(self.to, r#"{{"dtkv_end":{}}}"#, self.keys)?,
            Format::Consul => writeln!(self.to, "\n]")?,
            _ => {}
        }
        self.to.flush()?;
        Ok(Exported { keys: self.keys, omitted: self.omitted, notes: self.notes.texts() })
    }

    /// Writes a value, or an empty directory.
    fn write(&mut self, full: &[u8], value: Option<&[u8]>) -> io::Result<()> {
        if value.is_none() && matches!(self.options.format, Format::Env | Format::Properties) {
            self.notes.key("left out: this format cannot hold empty directories", full);
            return Ok(());
        }
        let key =
            key::relative(full, &self.options.under).or_else(|| key::segments(full).last()).unwrap_or(full);
        match self.render(key, value) {
            Ok(text) => {
                self.to.write_all(text.as_bytes())?;
                self.keys += 1;
            }
            Err(why) => {
                self.notes.key(why, full);
                self.omitted += 1;
            }
        }
        self.nested.lists.as_ref().map_or(Ok(()), lists::Lists::check_size)
    }

    fn render(&mut self, key: &[u8], value: Option<&[u8]>) -> Rendered {
        let format = self.options.format;
        let has_paths = self.options.separator.is_some();
        if self.options.is_nested() {
            self.note_shape(key, value.is_none());
            let names: Result<Vec<_>, _> = self.names(key, true).into_iter().map(String::from_utf8).collect();
            return self.nested.render(&names.map_err(|_| BINARY_KEY)?, value);
        }
        let name = self.flat_name(key, value.is_none());
        // A path marks a directory by the separator at its end.
        let value = value.or(has_paths.then_some(b""));
        if format == Format::Jsonl {
            let content = value.map_or(r#""dir":true"#.to_owned(), |value| quote::field("value", value));
            return Ok(format!("{{{},{content}}}\n", quote::field("key", &name)));
        }
        let name = String::from_utf8(name).map_err(|_| BINARY_KEY)?;
        let text = || str::from_utf8(value.unwrap_or_default()).map_err(|_| BINARY_VALUE);
        match format {
            Format::Env => self.variables.render(&name, text()?, &mut self.notes),
            Format::Properties => Ok(quote::property(&name, text()?)),
            Format::Consul => {
                let comma = if self.keys == 0 { "" } else { "," };
                let key = quote::json(&name);
                let value = BASE64_STANDARD.encode(value.unwrap_or_default());
                Ok(format!(
                    "{comma}\n\t{{\n\t\t\"key\": {key},\n\t\t\"flags\": 0,\n\t\t\"value\": \"{value}\"\n\t}}"
                ))
            }
            _ => self.nested.render(&[name], value),
        }
    }

    /// Adds notes where the nested output may differ in shape from the file that was imported.
    fn note_shape(&mut self, key: &[u8], is_dir: bool) {
        if key::without_own_value(key) != key {
            self.notes.key("nested formats keep the child %value; --separator puts it back", key);
        }
        if self.nested.lists.is_none() {
            if let Some(list) = key::lineage(key).find_map(|item| item.strip_suffix(b".0")) {
                self.notes.key("numbered children are written as a map; --lists makes a list of them", list);
            }
        } else if is_dir {
            self.notes.key("an empty directory is written as [], although it may have been {}", key);
        }
    }

    /// Unescapes the segments of a key to names. Only nested names below the top level may contain dots.
    fn names(&mut self, key: &[u8], is_nested: bool) -> Vec<Vec<u8>> {
        let mut names = Vec::new();
        for segment in key::segments(key) {
            let name = key::to_name(segment, is_nested && !names.is_empty());
            if name.windows(3).any(|code| matches!(code, b"%2E" | b"%25")) && name != unescape(segment) {
                self.notes.key("a name keeps %2E for a dot or %25 for %; --separator . unescapes them", key);
            }
            names.push(name);
        }
        names
    }

    fn flat_name(&mut self, key: &[u8], is_dir: bool) -> Vec<u8> {
        let owner = if is_dir { key } else { key::without_own_value(key) };
        let name = match &self.options.separator {
            Some(separator) => {
                let mut path = key_to_path(key, separator);
                if path_to_key(&path, separator).as_bytes() != owner && key != OWN_VALUE.as_bytes() {
                    self.notes.key("a name with the separator or an unescaped % imports as another key", key);
                }
                if is_dir {
                    path.extend(separator.bytes());
                }
                path
            }
            None if self.options.format == Format::Jsonl => key.to_vec(),
            None => self.names(owner, false).join(&b'.'),
        };
        [self.options.prefix.as_bytes(), &name].concat()
    }
}
