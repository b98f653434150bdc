//! Keeps modules and crates in layers: each uses only those of lower layers.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The modules of a crate by layer, the lowest first. Modules of one layer do not know each other; those of the
/// highest layer may use all.
pub struct Layers<'a>(pub &'a [&'a [&'a str]]);

impl Layers<'_> {
    /// Every use of a module in the same or a higher layer.
    ///
    /// # Errors
    /// When a source cannot be read.
    pub fn violations(&self, sources: &Path) -> io::Result<Vec<String>> {
        let mut all = Vec::new();
        for (module, path) in files(sources)? {
            let source = fs::read_to_string(&path)?;
            all.extend(
                self.of_module(&module, &source).iter().map(|what| format!("{}: {what}", path.display())),
            );
        }
        Ok(all)
    }

    /// The forbidden uses in one source file of a module.
    pub fn of_module(&self, module: &str, source: &str) -> Vec<String> {
        let Some(own) = self.layer(module) else {
            return vec![format!("{module} is in no layer; add it to the list")];
        };
        let is_top = own + 1 == self.0.len();
        let is_wrong = |used: &String| {
            // Any other name is an item of lib.rs, which only the highest layer may use.
            used != module && !is_top && self.layer(used).is_none_or(|layer| layer >= own)
        };
        used_modules(source)
            .into_iter()
            .filter(is_wrong)
            .map(|used| format!("{module} uses {used}"))
            .collect()
    }

    fn layer(&self, module: &str) -> Option<usize> {
        self.0.iter().position(|modules| modules.contains(&module))
    }
}

/// The names of all packages that `package` needs, directly or not, tests included. `lock` is the text of `Cargo.lock`.
///
/// # Panics
/// When `lock` has no such package.
pub fn needed_by<'a>(package: &'a str, lock: &'a str) -> BTreeSet<&'a str> {
    let mut direct: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for entry in lock.split("[[package]]").skip(1) {
        let first_word = |line: &'a str| line.split('"').nth(1)?.split(' ').next();
        let name = entry.lines().find_map(first_word).expect("a name");
        let dependencies = entry.lines().filter(|line| line.starts_with(" \""));
        direct.entry(name).or_default().extend(dependencies.filter_map(first_word));
    }
    let mut needed = BTreeSet::new();
    let mut next = vec![package];
    while let Some(name) = next.pop() {
        next.extend(direct[name].iter().filter(|dependency| needed.insert(**dependency)));
    }
    needed
}

/// Every source file with the top-level module that it belongs to.
fn files(root: &Path) -> io::Result<Vec<(String, PathBuf)>> {
    let mut found = Vec::new();
    let mut directories = vec![root.to_path_buf()];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(&directory)? {
            let path = entry?.path();
            if path.is_dir() {
                directories.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let first = path.strip_prefix(root).ok().and_then(|inside| inside.components().next());
                let name = first.map(|name| name.as_os_str().to_string_lossy()).unwrap_or_default();
                found.push((name.trim_end_matches(".rs").to_owned(), path));
            }
        }
    }
    Ok(found)
}

/// The modules of the same crate that a source names by `crate::`, also in groups of uses.
fn used_modules(source: &str) -> Vec<String> {
    let mut used = Vec::new();
    for line in source.lines().map(|line| line.split("//").next().unwrap_or_default()) {
        for (at, found) in line.match_indices("crate::") {
            // `$crate::` and `other_crate::` name other crates.
            let before = line[..at].chars().next_back();
            if before.is_some_and(|c| c.is_alphanumeric() || c == '_' || c == '$') {
                continue;
            }
            used.extend(names(&line[at + found.len()..]));
        }
    }
    used.sort();
    used.dedup();
    used
}

/// `a::b` gives a, `{a, b::c}` gives a and b.
fn names(path: &str) -> Vec<String> {
    let list = path.strip_prefix('{').map_or(path, |rest| rest.trim_end_matches(['}', ';']));
    let name = |part: &str| part.trim().chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
    let parts = if path.starts_with('{') { top_level_parts(list) } else { vec![list] };
    parts.into_iter().map(name).filter(|name: &String| !name.is_empty()).collect()
}

fn top_level_parts(list: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    let mut depth = 0;
    let mut start = 0;
    for (at, c) in list.char_indices() {
        match c {
            '{' => depth += 1,
            '}' => depth -= 1,
            ',' if depth == 0 => {
                parts.push(&list[start..at]);
                start = at + 1;
            }
            _ => {}
        }
    }
    parts.push(&list[start..]);
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAYERS: Layers<'static> = Layers(&[
        &["ids"],
        &["tree", "keyspace"],
        &["engine"],
        &["group"],
        &["store"],
        &["service"],
        &["main"],
    ]);

    #[test]
    fn a_bad_use_is_found() {
        for (module, source, expected) in [
            ("tree", "use crate::engine::Engine;", "tree uses engine"),
            ("tree", "use crate::keyspace;", "tree uses keyspace"),
            ("engine", "    let x = crate::group::raft::encode_entry(e);", "engine uses group"),
            ("engine", "use crate::{ids::NodeId, store::{Store, X}};", "engine uses store"),
            ("group", "use crate::service;", "group uses service"),
            ("store", "use crate::Node;", "store uses Node"),
            ("newcomer", "", "newcomer is in no layer"),
        ] {
            let found = LAYERS.of_module(module, source);
            assert!(found.iter().any(|what| what.starts_with(expected)), "{source}: {found:?}");
        }
    }

    #[test]
    fn good_uses_pass() {
        for (module, source) in [
            ("group", "use crate::{engine::Engine, ids::{GroupId, NodeId}, group::raft};"),
            ("group", "// crate::service would be wrong here"),
            ("tree", "use crate::ids::NodeId;"),
            ("tree", "use dtkv_client::packed; use other_crate::engine::X;"),
            ("main", "use crate::service;"),
        ] {
            assert_eq!(LAYERS.of_module(module, source), Vec::<String>::new(), "{source}");
        }
    }
}
