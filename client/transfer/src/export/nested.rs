//! Writes sorted keys as nested maps of JSON or YAML.

use super::lists::Lists;
use super::{BINARY_VALUE, Rendered, quote};
use crate::{Format, NESTING_MAX};
use base64::prelude::{BASE64_STANDARD, Engine};
use std::io::{self, Write};

/// YAML needs a question mark before longer names.
const SIMPLE_NAME_BYTES_MAX: usize = 1000;
/// Words that some version of YAML does not read as strings.
const YAML_WORDS: [&str; 9] = ["y", "n", "yes", "no", "on", "off", "true", "false", "null"];

pub struct Nested {
    is_yaml: bool,
    has_keys: bool,
    /// The names of the maps around the last key.
    open: Vec<String>,
    /// With `--lists`: the buffer that collects all keys, and writes them at the end.
    pub lists: Option<Lists>,
}

impl Nested {
    pub fn new(format: Format) -> Nested {
        Nested { is_yaml: format == Format::Yaml, has_keys: false, open: Vec::new(), lists: None }
    }

    pub fn render(&mut self, names: &[String], value: Option<&[u8]>) -> Rendered {
        let (name, parents) = match names.split_last() {
            Some(split) if names.len() <= NESTING_MAX => split,
            _ => return Err("left out: the key has too many levels for a nested format"),
        };
        let value = match value.map(|bytes| str::from_utf8(bytes).map_err(|_| bytes)) {
            None if self.lists.is_some() => "[]".to_owned(),
            None => "{}".to_owned(),
            Some(Ok(text)) => quote::json(text),
            Some(Err(bytes)) if self.is_yaml => format!("!!binary {}", BASE64_STANDARD.encode(bytes)),
            Some(Err(_)) => return Err(BINARY_VALUE),
        };
        if let Some(lists) = &mut self.lists {
            lists.add(parents, name, value);
            return Ok(String::new());
        }
        let shared = self.open.iter().zip(parents).take_while(|(open, parent)| open == parent).count();
        let mut text = self.close(shared);
        text += match (self.is_yaml, self.has_keys) {
            (true, false) => "",
            (true, true) => "\n",
            (false, false) => "{\n",
            (false, true) => ",\n",
        };
        self.has_keys = true;
        for parent in &parents[shared..] {
            text += &self.label(parent);
            text += if self.is_yaml { "\n" } else { " {\n" };
            self.open.push(parent.clone());
        }
        Ok(format!("{text}{} {value}", self.label(name)))
    }

    pub fn finish(mut self, to: &mut impl Write) -> io::Result<()> {
        if let Some(lists) = self.lists {
            return lists.finish(to);
        }
        if !self.has_keys {
            return writeln!(to, "{{}}");
        }
        writeln!(to, "{}{}", self.close(0), if self.is_yaml { "" } else { "\n}" })
    }

    fn close(&mut self, depth: usize) -> String {
        let mut text = String::new();
        while self.open.len() > depth {
            self.open.pop();
            if !self.is_yaml {
                text += &format!("\n{}}}", self.indent());
            }
        }
        text
    }

    fn indent(&self) -> String {
        "  ".repeat(self.open.len() + usize::from(!self.is_yaml))
    }

    fn label(&self, name: &str) -> String {
        let indent = self.indent();
        format!("{indent}{}", label(name, &indent, self.is_yaml))
    }
}

/// A name with its colon. `indent` is that of its line.
pub fn label(name: &str, indent: &str, is_yaml: bool) -> String {
    let is_plain = is_yaml
        && name.starts_with(|c: char| c.is_ascii_alphabetic())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "_-./".contains(c))
        && !YAML_WORDS.iter().any(|word| name.eq_ignore_ascii_case(word));
    let name = if is_plain { name.to_owned() } else { quote::json(name) };
    if is_yaml && name.len() > SIMPLE_NAME_BYTES_MAX {
        format!("? {name}\n{indent}:")
    } else {
        format!("{name}:")
    }
}
