//! An index of rules: one trie of key segments for each keyspace and group. A lookup costs one step for each segment of
//! the key, however many rules there are.

use super::Grant;
use crate::access::Realm;
use dtkv_credentials::access_file::{ALL_KEYSPACES, Verb};
use dtkv_node_base::work;
use std::collections::HashMap;
use std::sync::Arc;

/// The rules for one verb, as their positions in a list.
#[derive(Debug, Default)]
pub(super) struct Index {
    /// `None` stands for all numbered groups.
    groups: HashMap<Option<u32>, Trie>,
    /// By name, or [`ALL_KEYSPACES`].
    keyspaces: HashMap<String, Trie>,
}

#[derive(Debug)]
struct Trie {
    /// An arena with the root first. Nested nodes would be dropped recursively, as deep as the longest prefix.
    nodes: Vec<Node>,
    rules: Vec<usize>,
}

#[derive(Debug, Default)]
struct Node {
    /// The first rule whose prefix ends here.
    rule: Option<usize>,
    children: HashMap<Box<[u8]>, usize>,
}

impl Index {
    pub fn new(grants: &[Arc<Grant>], verb: Verb) -> Index {
        let mut index = Index::default();
        for (rule, grant) in grants.iter().enumerate().filter(|(_, grant)| grant.verbs[verb as usize]) {
            match (&grant.keyspaces, &grant.groups) {
                (Some(names), _) => {
                    for name in names {
                        index.keyspaces.entry(name.clone()).or_default().insert(&grant.prefix, rule);
                    }
                }
                (None, Some(ids)) => {
                    for id in ids {
                        index.groups.entry(Some(*id)).or_default().insert(&grant.prefix, rule);
                    }
                }
                (None, None) => index.groups.entry(None).or_default().insert(&grant.prefix, rule),
            }
        }
        index
    }

    /// The first rule that covers `key`.
    pub fn find(&self, realm: &Realm, key: &[u8]) -> Option<usize> {
        self.tries(realm).filter_map(|trie| trie.find(key)).min()
    }

    /// The rules for any keys of the realm.
    pub fn rules(&self, realm: &Realm) -> impl Iterator<Item = usize> {
        self.tries(realm).flat_map(|trie| trie.rules.iter().copied())
    }

    /// Whether the prefix of a rule is above, at or below `key`.
    pub fn overlaps(&self, realm: &Realm, key: &[u8]) -> bool {
        // Every branch ends in a rule, so a node for the whole key has one at or below it.
        let path_length = 1 + segments(key).count();
        self.tries(realm).any(|trie| trie.find(key).is_some() || trie.path(key).count() == path_length)
    }

    fn tries(&self, realm: &Realm) -> impl Iterator<Item = &Trie> {
        let tries = match realm {
            Realm::Group(id) => [self.groups.get(&Some(*id)), self.groups.get(&None)],
            Realm::Keyspace(name, _) => [self.keyspaces.get(&**name), self.keyspaces.get(ALL_KEYSPACES)],
            Realm::Nameless(_) => [None, self.keyspaces.get(ALL_KEYSPACES)],
            Realm::Catalog => [None, None],
        };
        tries.into_iter().flatten()
    }
}

impl Default for Trie {
    fn default() -> Trie {
        Trie { nodes: vec![Node::default()], rules: Vec::new() }
    }
}

impl Trie {
    /// Adds a rule. Call it in the order of the rules.
    fn insert(&mut self, prefix: &[u8], rule: usize) {
        let mut at = 0;
        // Only the empty prefix has an empty segment, and it ends at the root.
        for segment in segments(prefix).filter(|segment| !segment.is_empty()) {
            let unused = self.nodes.len();
            at = *self.nodes[at].children.entry(Box::from(segment)).or_insert(unused);
            if at == unused {
                self.nodes.push(Node::default());
            }
        }
        self.nodes[at].rule.get_or_insert(rule);
        self.rules.push(rule);
    }

    fn find(&self, key: &[u8]) -> Option<usize> {
        self.path(key).filter_map(|node| node.rule).min()
    }

    /// The root, and the nodes for as many leading segments of `key` as the trie has.
    fn path<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = &'a Node> {
        let nodes = self.nodes.as_slice();
        let mut rest = segments(key);
        std::iter::successors(nodes.first(), move |node| {
            work::add(1);
            nodes.get(*node.children.get(rest.next()?)?)
        })
    }
}

fn segments(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    key.split(|byte| *byte == b'.')
}
