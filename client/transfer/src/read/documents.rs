//! Merges the documents of a YAML or properties file as Spring Boot does: a later one overrides an earlier one. Maps are
//! merged, and a list is replaced as a whole.

use super::ReadOptions;
use super::profiles::{self, Kind, Setting};
use crate::error::{Error, Result};
use crate::{Document, Format, key};
use std::collections::HashMap;
use std::hash::BuildHasher;
use std::ops::Range;

/// The document structure that the readers record. All positions are indexes into the entries.
#[derive(Default)]
pub struct Documents {
    /// The first position and line of each document.
    starts: Vec<(usize, u32)>,
    /// The outermost lists in their order, with the lengths of their keys.
    lists: Vec<(Range<usize>, usize)>,
    settings: Vec<(usize, Kind)>,
    has_spring_keys: bool,
}

/// A document of the file.
pub struct Part {
    pub line: u32,
    pub settings: Vec<Setting>,
    entries: Range<usize>,
}

impl Documents {
    pub fn begin(&mut self, at: usize, line: u32) {
        self.starts.push((at, line));
    }

    /// Records a list. Call this after recording the lists nested in it, which it replaces.
    pub fn add_list(&mut self, entries: Range<usize>, key_bytes: usize) {
        self.lists.truncate(self.lists.partition_point(|(list, _)| list.start < entries.start));
        if !entries.is_empty() {
            self.lists.push((entries, key_bytes));
        }
    }

    /// `name` is the dotted name in the file, which begins with `spring`.
    pub fn add_spring_key(&mut self, at: usize, name: &str) {
        self.has_spring_keys = true;
        self.settings.extend(Kind::of(name).map(|kind| (at, kind)));
    }

    /// Removes the entries that are overridden, or belong to other profiles.
    pub fn merge(mut self, document: &mut Document, options: &ReadOptions, chosen: &[String]) -> Result<()> {
        let name = options.file_name.rsplit('/').next().unwrap_or_default();
        let is_spring = self.has_spring_keys
            || !chosen.is_empty()
            || ["application", "bootstrap"].iter().any(|start| name.starts_with(start));
        if chosen.is_empty() {
            let activating =
                self.settings.iter().filter(|(_, kind)| matches!(kind, Kind::Active | Kind::Include));
            for (at, _) in activating {
                let text =
                    "the files of these profiles, like application-NAME.yaml, are not read; import them too";
                document.notes.line(text, document.entries[*at].line);
            }
        }
        // Outside Spring, `#---` in a properties file is just a comment.
        let is_one = self.starts.len() < 2 || (document.format == Format::Properties && !is_spring);
        if is_one && chosen.is_empty() {
            return Ok(());
        }
        let parts = profiles::select(self.parts(document)?, chosen, &mut document.notes)?;
        if parts.len() > 1 {
            parts.iter().for_each(|part| document.notes.line("several documents are merged", part.line));
        }
        let mut is_kept = self.winners(&parts, document, is_spring)?;
        // Drop the profile conditions, which in the merged result would apply to all keys.
        for setting in parts.iter().flat_map(|part| &part.settings).filter(|it| it.kind == Kind::OnProfile) {
            is_kept[setting.at] = false;
        }
        let mut is_kept = is_kept.into_iter();
        document.entries.retain(|_| is_kept.next() == Some(true));
        Ok(())
    }

    fn parts(&mut self, document: &Document) -> Result<Vec<Part>> {
        let ends = self.starts.iter().skip(1).map(|(at, _)| *at).chain([document.entries.len()]);
        let mut settings = std::mem::take(&mut self.settings).into_iter().peekable();
        let mut parts = Vec::new();
        for (&(start, line), end) in self.starts.iter().zip(ends) {
            let mut part = Part { line, settings: Vec::new(), entries: start..end };
            while let Some((at, kind)) = settings.next_if(|(at, _)| *at < end) {
                let entry = &document.entries[at];
                let text = String::from_utf8_lossy(&document.spool.get(entry.value)?).into_owned();
                part.settings.push(Setting { kind, text, line: entry.line, at });
            }
            parts.push(part);
        }
        Ok(parts)
    }

    /// For each entry, whether it is in one of these documents and no later one overrides it.
    fn winners(&self, parts: &[Part], document: &mut Document, is_spring: bool) -> Result<Vec<bool>> {
        let Document { entries, spool, notes, under, .. } = document;
        let mut is_kept = vec![false; entries.len()];
        // Store hashes instead of keys, because there can be millions.
        let mut owners: HashMap<u64, usize> = HashMap::new();
        for part in parts.iter().rev() {
            for at in part.entries.clone() {
                let entry = &entries[at];
                let unit = self.unit(at, &entry.key, under.len());
                let hash = if is_spring {
                    owners.hasher().hash_one(profiles::relaxed(&String::from_utf8_lossy(unit)))
                } else {
                    owners.hasher().hash_one(unit)
                };
                let owner = *owners.entry(hash).or_insert(at);
                is_kept[at] = part.entries.contains(&owner);
                let later = &entries[owner];
                let is_single =
                    unit == &entry.key[..] && entry.key == later.key && entry.is_dir == later.is_dir;
                if is_kept[at] || (is_single && spool.get(entry.value)? == spool.get(later.value)?) {
                    continue;
                }
                if !is_spring {
                    let cause = format!(
                        "{} is also in an earlier document, on line {}; choose one document, as with --document 1, or \
                         let later ones override as in Spring with --profile default",
                        key::show(unit),
                        entry.line
                    );
                    return Err(Error::at(later.line, cause));
                }
                notes.key("a later document overrides an earlier one", unit);
            }
        }
        Ok(is_kept)
    }

    /// The key that is overridden as a whole: that of the outermost list around an entry, or else the entry's own.
    fn unit<'k>(&self, at: usize, key: &'k [u8], under_bytes: usize) -> &'k [u8] {
        let list = self.lists.get(self.lists.partition_point(|(list, _)| list.end <= at));
        let list = list.filter(|(list, _)| list.contains(&at));
        let key = list.and_then(|(_, bytes)| key.get(..*bytes)).unwrap_or(key);
        let index = (under_bytes..key.len()).find(|start| begins_with_index(&key[*start..]));
        &key[..index.unwrap_or(key.len())]
    }
}

/// Whether the text begins with an index like `[12]`, which is how properties name list items.
fn begins_with_index(text: &[u8]) -> bool {
    let Some(rest) = text.strip_prefix(b"[") else { return false };
    let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
    digits > 0 && rest.get(digits) == Some(&b']')
}
