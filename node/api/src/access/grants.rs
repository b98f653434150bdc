//! The rules that apply to one identity.

use super::Realm;
use dtkv_credentials::access_file::{ALL_KEYSPACES, Audit, Rule, Verb};
use dtkv_node_base::planted::{self, Mistake};
use std::sync::Arc;

/// A refusal names at most this many rules, and a rule this many groups.
const SHOWN_MAX: usize = 8;

/// A rule without its list of identities.
#[derive(Debug)]
pub(super) struct Grant {
    prefix: Box<[u8]>,
    /// The numbered groups that the rule covers, sorted. `None` means all.
    groups: Option<Vec<u32>>,
    /// The keyspaces that the rule covers, sorted. If set, the rule covers no numbered group.
    keyspaces: Option<Vec<String>>,
    /// Whether each verb is allowed, indexed by [`Verb`].
    verbs: [bool; 3],
    pub audits_each: bool,
    /// The rule as shown to users, like "read, write order in g1".
    pub text: String,
}

/// What a caller may do with a key and all below it.
#[derive(Debug, serde::Serialize, schemars::JsonSchema)]
pub struct Right {
    /// Empty for all keys.
    prefix: String,
    /// Absent for all numbered groups.
    #[serde(skip_serializing_if = "Option::is_none")]
    groups: Option<Vec<u32>>,
    /// Names, or `*` for all. Absent for none.
    #[serde(skip_serializing_if = "Option::is_none")]
    keyspaces: Option<Vec<String>>,
    read: bool,
    write: bool,
}

impl Right {
    pub(super) fn all() -> Right {
        let keyspaces = Some(vec![ALL_KEYSPACES.to_owned()]);
        Right { prefix: String::new(), groups: None, keyspaces, read: true, write: true }
    }
}

impl Grant {
    pub fn new(rule: &Rule) -> Grant {
        let mut groups = rule.groups.clone();
        groups.iter_mut().for_each(|groups| groups.sort_unstable());
        let mut text = rule.verbs.iter().map(|verb| verb.name()).collect::<Vec<_>>().join(", ");
        if let Some(prefix) = &rule.prefix {
            text = format!("{text} {}", if prefix.is_empty() { "every key" } else { prefix });
        }
        if let Some(groups) = &groups {
            text = format!("{text} in {}", list(groups.iter().map(|id| format!("g{id}")), ", "));
        }
        let mut keyspaces = rule.keyspaces.clone();
        if let Some(names) = &mut keyspaces {
            names.sort_unstable();
            text = format!("{text} in keyspace {}", list(names.iter().cloned(), ", "));
        }
        Grant {
            keyspaces,
            prefix: rule.prefix.as_deref().unwrap_or_default().as_bytes().into(),
            groups,
            verbs: [Verb::Read, Verb::Write, Verb::Operate].map(|verb| rule.verbs.contains(&verb)),
            audits_each: rule.audit == Audit::Each,
            text,
        }
    }

    /// The rule as a right to keys. `None` if it allows neither reads nor writes.
    pub fn right(&self) -> Option<Right> {
        let [read, write, _] = self.verbs;
        let prefix = String::from_utf8_lossy(&self.prefix).into_owned();
        let groups = if self.keyspaces.is_some() { Some(Vec::new()) } else { self.groups.clone() };
        (read || write).then(|| Right { prefix, groups, keyspaces: self.keyspaces.clone(), read, write })
    }

    #[inline]
    pub fn has(&self, verb: Verb, realm: &Realm) -> bool {
        self.verbs[verb as usize] && self.is_for(realm)
    }

    #[inline]
    fn is_for(&self, realm: &Realm) -> bool {
        let has =
            |names: &[String], name: &str| names.binary_search_by(|other| other.as_str().cmp(name)).is_ok();
        match (realm, &self.keyspaces) {
            (Realm::Group(id), None) => {
                self.groups.as_ref().is_none_or(|groups| groups.binary_search(id).is_ok())
            }
            (Realm::Keyspace(name, _), Some(names)) => has(names, name) || has(names, ALL_KEYSPACES),
            (Realm::Nameless(_), Some(names)) => has(names, ALL_KEYSPACES),
            (Realm::Keyspace(..), None) => planted::has(Mistake::OldRuleOpensKeyspace),
            _ => false,
        }
    }

    /// Whether a write of this key, or the removal of all below it, reaches a key that the rule may write.
    pub fn is_touched(&self, realm: &Realm, key: &[u8]) -> bool {
        let is_above = self.prefix.strip_prefix(key).is_some_and(|rest| rest.starts_with(b"."));
        self.has(Verb::Write, realm) && (is_above || self.covers(key))
    }

    /// Whether `key` is at or below the prefix. Compares single bytes first, because this runs for every rule and
    /// operation.
    #[inline]
    fn covers(&self, key: &[u8]) -> bool {
        let (length, Some(last)) = (self.prefix.len(), self.prefix.last()) else { return true };
        key.get(length - 1) == Some(last)
            && key.get(length).is_none_or(|byte| *byte == b'.')
            && key.starts_with(&self.prefix)
    }
}

/// The rules of an identity. Those that audit each write come first, so that no other rule hides a write from them.
#[derive(Debug, Default)]
pub(super) struct Grants(Vec<Arc<Grant>>);

impl Grants {
    pub fn new(mut grants: Vec<Arc<Grant>>) -> Grants {
        grants.sort_by_key(|grant| !grant.audits_each);
        Grants(grants)
    }

    pub fn all(&self) -> &[Arc<Grant>] {
        &self.0
    }

    /// The first rule that allows `verb` for `key` and all keys below it.
    #[inline]
    pub fn find(&self, verb: Verb, realm: &Realm, key: &[u8]) -> Option<&Arc<Grant>> {
        self.0.iter().find(|grant| grant.covers(key) && grant.has(verb, realm))
    }

    /// The first rule for any keys of the realm.
    pub fn any_in(&self, realm: &Realm) -> Option<&Arc<Grant>> {
        self.0.iter().find(|grant| grant.has(Verb::Read, realm) || grant.has(Verb::Write, realm))
    }

    /// The rules for writes in the realm.
    pub fn writing(&self, realm: &Realm) -> impl Iterator<Item = &Arc<Grant>> {
        self.0.iter().filter(move |grant| grant.has(Verb::Write, realm))
    }

    /// The prefixes of the rules for writes, separated by spaces. `None` if one rule covers every key.
    pub fn writable_prefixes(&self, realm: &Realm) -> Option<Vec<u8>> {
        let prefixes =
            self.writing(realm).map(|grant| (!grant.prefix.is_empty()).then_some(&grant.prefix[..]));
        Some(prefixes.collect::<Option<Vec<_>>>()?.join(&b' '))
    }

    pub fn has_keyspaces(&self) -> bool {
        self.0.iter().any(|grant| grant.keyspaces.is_some())
    }

    pub fn may_operate(&self) -> bool {
        self.0.iter().any(|grant| grant.verbs[Verb::Operate as usize])
    }

    /// Describes the rules, for the message of a refusal.
    pub fn text(&self) -> String {
        if self.0.is_empty() {
            "none".to_owned()
        } else {
            list(self.0.iter().map(|grant| grant.text.clone()), "; ")
        }
    }
}

fn list(items: impl ExactSizeIterator<Item = String>, separator: &str) -> String {
    let more = items.len().saturating_sub(SHOWN_MAX);
    let shown = items.take(SHOWN_MAX).collect::<Vec<_>>().join(separator);
    if more == 0 { shown } else { format!("{shown} and {more} more") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_rule_that_names_keyspaces_opens_them() {
        let shard = 1_000_001_000;
        let keyspace = |name: &str| Realm::Keyspace(name.into(), Some(1_000_001_000));
        let realms = [
            Realm::Group(1),
            keyspace("shop"),
            keyspace("shop.carts"),
            Realm::Nameless(shard),
            Realm::Catalog,
        ];
        let opened = |groups, name: Option<&str>| {
            let keyspaces = name.map(|name| vec!["z".to_owned(), name.to_owned()]);
            let grant = Grant::new(&Rule { groups, keyspaces, verbs: vec![Verb::Read], ..Rule::default() });
            Vec::from_iter((0..realms.len()).filter(|at| grant.has(Verb::Read, &realms[*at])))
        };
        assert_eq!([opened(None, None), opened(Some(vec![1, shard]), None)], [[0], [0]]);
        assert_eq!(opened(None, Some("shop")), [1]);
        assert_eq!(opened(None, Some("*")), [1, 2, 3]);
        let _planted = Mistake::OldRuleOpensKeyspace.plant();
        assert_ne!(opened(None, None), [0]);
    }
}
