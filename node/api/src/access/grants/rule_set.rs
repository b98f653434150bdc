//! The rules that name one identity or one group of users. A lookup scans a few rules, and uses an index for more.

use super::Grant;
use super::index::Index;
use crate::access::Realm;
use dtkv_credentials::access_file::Verb;
use std::sync::{Arc, OnceLock};

/// A set of up to this many rules has no index, which spares most identities its memory and the hashing of each key.
const SCANNED_MAX: usize = 8;

#[derive(Debug)]
pub(super) struct RuleSet {
    /// The rules that audit each write, and then the others.
    grants: Vec<Arc<Grant>>,
    /// One for each [`Verb`]. The first lookup builds it, so an identity that makes no calls costs no index.
    indexes: [OnceLock<Box<Index>>; 3],
    pub may_operate: bool,
    pub has_keyspaces: bool,
}

impl RuleSet {
    pub fn new(mut grants: Vec<Arc<Grant>>) -> RuleSet {
        grants.sort_by_key(|grant| !grant.audits_each);
        RuleSet {
            may_operate: grants.iter().any(|grant| grant.verbs[Verb::Operate as usize]),
            has_keyspaces: grants.iter().any(|grant| grant.keyspaces.is_some()),
            indexes: Default::default(),
            grants,
        }
    }

    pub fn all(&self) -> &[Arc<Grant>] {
        &self.grants
    }

    /// The first rule that allows `verb` for `key` and all keys below it.
    #[inline]
    pub fn find(&self, verb: Verb, realm: &Realm, key: &[u8]) -> Option<&Arc<Grant>> {
        match self.index_for(verb) {
            Some(index) => index.find(realm, key).map(|rule| &self.grants[rule]),
            None => self.grants.iter().find(|grant| grant.covers(key) && grant.has(verb, realm)),
        }
    }

    /// Whether a rule allows `verb` for any keys of the realm.
    pub fn has(&self, verb: Verb, realm: &Realm) -> bool {
        match self.index_for(verb) {
            Some(index) => index.rules(realm).next().is_some(),
            None => self.grants.iter().any(|grant| grant.has(verb, realm)),
        }
    }

    /// The rules for writes in the realm, in any order and possibly repeated.
    pub fn writing(&self, realm: &Realm) -> Vec<&Arc<Grant>> {
        match self.index_for(Verb::Write) {
            Some(index) => index.rules(realm).map(|rule| &self.grants[rule]).collect(),
            None => self.grants.iter().filter(|grant| grant.has(Verb::Write, realm)).collect(),
        }
    }

    /// Whether [`Grant::is_touched`] holds for any rule.
    pub fn is_touched(&self, realm: &Realm, key: &[u8]) -> bool {
        match self.index_for(Verb::Write) {
            Some(index) => index.overlaps(realm, key),
            None => self.grants.iter().any(|grant| grant.is_touched(realm, key)),
        }
    }

    #[inline]
    fn index_for(&self, verb: Verb) -> Option<&Index> {
        if self.grants.len() <= SCANNED_MAX {
            return None;
        }
        let index: &Index =
            self.indexes[verb as usize].get_or_init(|| Box::new(Index::new(&self.grants, verb)));
        Some(index)
    }
}
