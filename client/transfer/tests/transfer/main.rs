//! Files go through reading, the comparison and export, as they do in the command line.

#![allow(clippy::unwrap_used)]

mod atomic;
mod diff;
mod documents;
mod export;
mod names;
mod read;

use dtkv_contract::Node;
use dtkv_transfer::{
    Change, Diff, DiffOptions, Error, ExportOptions, Exported, Exporter, Format, Plan, ReadOptions,
};
use proptest::prelude::*;
use std::collections::BTreeMap;

/// Values and directories by their segments, and so in the order of a listing.
#[derive(Clone, Debug, Default, PartialEq)]
struct Tree(BTreeMap<Vec<Vec<u8>>, Option<Vec<u8>>>);

fn segments(key: &[u8]) -> Vec<Vec<u8>> {
    key.split(|byte| *byte == b'.').map(<[u8]>::to_vec).collect()
}

impl Tree {
    /// Builds a tree from words like `a.b=1`, or `c` for a directory.
    fn of(words: &str) -> Tree {
        let mut tree = Tree::default();
        for word in words.split_whitespace() {
            let (key, value) =
                word.split_once('=').map_or((word, None), |(key, value)| (key, Some(value.into())));
            assert!(tree.put(key.as_bytes(), value));
        }
        tree
    }

    /// Returns whether a store would accept it.
    fn put(&mut self, key: &[u8], value: Option<Vec<u8>>) -> bool {
        dtkv_contract::limits::check_key(key).unwrap();
        let path = segments(key);
        let fits = (1..path.len()).all(|end| self.0.entry(path[..end].to_vec()).or_default().is_none())
            && self.0.get(&path).is_none_or(|old| old.is_some() == value.is_some());
        self.0.extend(fits.then_some((path, value)));
        fits
    }

    fn remove(&mut self, key: &[u8]) {
        let path = segments(key);
        self.0.remove(&path).unwrap();
        assert!(!self.0.keys().any(|other| other.starts_with(&path)), "it has children");
    }

    /// The nodes in listing order. Those named `TEMP` and `LOCK` are a temporary node and a lock.
    fn nodes(&self) -> impl Iterator<Item = Node> {
        self.0.iter().map(|(path, value)| Node {
            key: path.join(&b'.').into(),
            value: value.clone().map(Into::into),
            dir: value.is_none(),
            temp: path.last().unwrap() == b"TEMP",
            lock: path.last().unwrap() == b"LOCK",
            ..Node::default()
        })
    }

    fn plan(&self, file: impl AsRef<[u8]>, read: &ReadOptions, options: DiffOptions) -> Result<Plan, Error> {
        self.compare(Diff::new(dtkv_transfer::read(file.as_ref(), read)?, options)?)
    }

    fn compare(&self, mut diff: Diff) -> Result<Plan, Error> {
        for lookup in diff.lookups() {
            for node in self.nodes() {
                let is_below =
                    lookup.key.is_empty() || segments(&node.key).starts_with(&segments(&lookup.key));
                if node.key == lookup.key || (lookup.is_recursive && is_below) {
                    diff.see(&node)?;
                }
            }
        }
        Ok(diff.finish())
    }

    /// Applies the first steps of a plan.
    fn apply(&mut self, plan: &Plan, steps: usize) {
        self.apply_changes(plan, plan.changes().take(steps));
    }

    fn apply_changes(&mut self, plan: &Plan, changes: impl Iterator<Item = std::io::Result<Change>>) {
        use dtkv_transfer::{Action, own_value};
        let mut moves = plan.moves();
        for Change { action, key, value, .. } in changes.map(Result::unwrap) {
            match action {
                Action::Removed => self.remove(&key),
                Action::Moved => {
                    self.remove(&key);
                    assert!(self.put(&own_value(&key), Some(moves.next().unwrap().unwrap().value)));
                }
                Action::Collapsed => {
                    self.remove(&own_value(&key));
                    self.remove(&key);
                    assert!(self.put(&key, value));
                }
                _ => assert!(self.put(&key, value)),
            }
        }
    }

    fn export(&self, format: Format, separator: Option<&str>) -> (String, Exported) {
        let options =
            ExportOptions { format, separator: separator.map(Into::into), ..ExportOptions::default() };
        let mut file = Vec::new();
        let mut exporter = Exporter::new(&mut file, options).unwrap();
        self.nodes().for_each(|node| exporter.add(&node).unwrap());
        let exported = exporter.finish().unwrap();
        (String::from_utf8(file).unwrap(), exported)
    }
}

fn named(name: &str) -> ReadOptions {
    ReadOptions { file_name: name.into(), ..ReadOptions::default() }
}

/// Imports into an empty store.
fn import(file: impl AsRef<[u8]>, options: &ReadOptions) -> Result<Tree, Error> {
    let mut tree = Tree::default();
    tree.apply(&tree.plan(file, options, DiffOptions::default())?, usize::MAX);
    Ok(tree)
}

fn notes(file: impl AsRef<[u8]>, name: &str) -> String {
    Tree::default().plan(file, &named(name), DiffOptions::default()).unwrap().notes().join("\n")
}

fn trees(
    key: impl Strategy<Value = Vec<u8>>,
    value: impl Strategy<Value = Option<Vec<u8>>>,
) -> impl Strategy<Value = Tree> {
    prop::collection::vec((key, value), 1..10).prop_map(|entries| {
        let mut tree = Tree::default();
        for (key, value) in entries {
            tree.put(&key, value);
        }
        tree
    })
}

fn bytes(pattern: &str) -> impl Strategy<Value = Vec<u8>> + use<> {
    prop::string::bytes_regex(pattern).unwrap()
}

/// Generates keys of up to four segments that match this pattern.
fn keys(segment: &str) -> impl Strategy<Value = Vec<u8>> + use<> {
    bytes(&format!(r"({segment})(\.({segment})){{0,3}}"))
}
