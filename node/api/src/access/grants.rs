//! The rules that apply to one identity.

mod index;
mod rule_set;
#[cfg(test)]
mod tests;

use super::Realm;
use dtkv_credentials::access_file::{ALL_KEYSPACES, Audit, Rule, Verb};
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_base::work;
use rule_set::RuleSet;
use std::collections::HashSet;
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
            text = format!("{text} in {}", list(groups.iter().map(|id| format!("g{id}"))));
        }
        let mut keyspaces = rule.keyspaces.clone();
        if let Some(names) = &mut keyspaces {
            names.sort_unstable();
            text = format!("{text} in keyspace {}", list(names.iter().cloned()));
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
    fn has(&self, verb: Verb, realm: &Realm) -> bool {
        work::add(1);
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
    fn is_touched(&self, realm: &Realm, key: &[u8]) -> bool {
        let is_above = self.prefix.strip_prefix(key).is_some_and(|rest| rest.starts_with(b"."));
        self.has(Verb::Write, realm) && (is_above || self.covers(key))
    }

    /// Whether `key` is at or below the prefix. Compares single bytes first, because a scan runs this for every rule
    /// and operation.
    #[inline]
    fn covers(&self, key: &[u8]) -> bool {
        work::add(1);
        let (length, Some(last)) = (self.prefix.len(), self.prefix.last()) else { return true };
        key.get(length - 1) == Some(last)
            && key.get(length).is_none_or(|byte| *byte == b'.')
            && key.starts_with(&self.prefix)
    }
}

/// The rules of an identity, as a union of sets: its own, that of `anyone`, and those of a user's groups. Identities
/// share these sets, so neither loading the rules nor authenticating a caller copies them.
///
/// Rules that audit each write come first, so that no other rule hides a write from them. Otherwise the order is that
/// of the sets.
#[derive(Clone, Debug, Default)]
pub(super) struct Grants(Vec<Arc<RuleSet>>);

impl Grants {
    pub fn new(grants: Vec<Arc<Grant>>) -> Grants {
        if grants.is_empty() { Grants::default() } else { Grants(vec![Arc::new(RuleSet::new(grants))]) }
    }

    pub fn union<'a>(parts: impl IntoIterator<Item = &'a Grants>) -> Grants {
        let mut seen = HashSet::new();
        let sets = parts.into_iter().flat_map(|part| &part.0);
        Grants(sets.filter(|set| seen.insert(Arc::as_ptr(set))).cloned().collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Each rule once, in order.
    pub fn all(&self) -> impl Iterator<Item = &Arc<Grant>> {
        let mut seen = HashSet::new();
        let audited = self.0.iter().flat_map(|set| set.all().iter().take_while(|grant| grant.audits_each));
        let every = self.0.iter().flat_map(|set| set.all());
        audited.chain(every).filter(move |grant| seen.insert(Arc::as_ptr(grant)))
    }

    /// The first rule that allows `verb` for `key` and all keys below it.
    #[inline]
    pub fn find(&self, verb: Verb, realm: &Realm, key: &[u8]) -> Option<&Arc<Grant>> {
        self.0.iter().filter_map(|set| set.find(verb, realm, key)).min_by_key(|grant| !grant.audits_each)
    }

    /// Whether a rule allows `verb` for any keys of the realm.
    pub fn has(&self, verb: Verb, realm: &Realm) -> bool {
        self.0.iter().any(|set| set.has(verb, realm))
    }

    /// Whether there is a rule for any keys of the realm.
    pub fn has_any_in(&self, realm: &Realm) -> bool {
        self.has(Verb::Read, realm) || self.has(Verb::Write, realm)
    }

    /// Whether a write of this key, or the removal of all below it, reaches a key that a rule may write.
    pub fn is_touched(&self, realm: &Realm, key: &[u8]) -> bool {
        self.0.iter().any(|set| set.is_touched(realm, key))
    }

    /// The prefixes of the rules for writes, separated by spaces. `None` if one rule covers every key.
    pub fn writable_prefixes(&self, realm: &Realm) -> Option<Vec<u8>> {
        if self.find(Verb::Write, realm, b"").is_some() {
            return None;
        }
        let writing = self.0.iter().flat_map(|set| set.writing(realm));
        let mut prefixes: Vec<&[u8]> = writing.map(|grant| &grant.prefix[..]).collect();
        prefixes.sort_unstable();
        prefixes.dedup();
        Some(prefixes.join(&b' '))
    }

    pub fn has_keyspaces(&self) -> bool {
        self.0.iter().any(|set| set.has_keyspaces)
    }

    pub fn may_operate(&self) -> bool {
        self.0.iter().any(|set| set.may_operate)
    }

    /// Describes the first rules, for the message of a refusal. Counting the others would visit them all.
    pub fn text(&self) -> String {
        let texts: Vec<&str> = self.all().take(SHOWN_MAX + 1).map(|grant| grant.text.as_str()).collect();
        match texts.len() {
            0 => "none".to_owned(),
            1..=SHOWN_MAX => texts.join("; "),
            _ => format!("{} and more", texts[..SHOWN_MAX].join("; ")),
        }
    }
}

fn list(items: impl ExactSizeIterator<Item = String>) -> String {
    let more = items.len().saturating_sub(SHOWN_MAX);
    let shown = items.take(SHOWN_MAX).collect::<Vec<_>>().join(", ");
    if more == 0 { shown } else { format!("{shown} and {more} more") }
}
