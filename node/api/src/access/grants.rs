//! The rules that apply to one identity.

use dtkv_credentials::access_file::{Audit, Rule, Verb};
use std::sync::Arc;

/// A refusal names at most this many rules, and a rule this many groups.
const SHOWN_MAX: usize = 8;

/// A rule without its list of identities.
#[derive(Debug)]
pub(super) struct Grant {
    prefix: Box<[u8]>,
    /// Sorted; `None`: all.
    groups: Option<Vec<u32>>,
    /// By [`Verb`].
    verbs: [bool; 3],
    pub audits_each: bool,
    /// Like "read, write order in g1".
    pub text: String,
}

/// What a caller may do with a key and all below it.
#[derive(Debug, serde::Serialize, schemars::JsonSchema)]
pub struct Right {
    /// Empty for all keys.
    prefix: String,
    /// Absent for all groups.
    #[serde(skip_serializing_if = "Option::is_none")]
    groups: Option<Vec<u32>>,
    read: bool,
    write: bool,
}

impl Right {
    pub(super) const ALL: Right = Right { prefix: String::new(), groups: None, read: true, write: true };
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
        Grant {
            prefix: rule.prefix.as_deref().unwrap_or_default().as_bytes().into(),
            groups,
            verbs: [Verb::Read, Verb::Write, Verb::Operate].map(|verb| rule.verbs.contains(&verb)),
            audits_each: rule.audit == Audit::Each,
            text,
        }
    }

    /// None for a rule that is not about keys.
    pub fn right(&self) -> Option<Right> {
        let [read, write, _] = self.verbs;
        let prefix = String::from_utf8_lossy(&self.prefix).into_owned();
        (read || write).then(|| Right { prefix, groups: self.groups.clone(), read, write })
    }

    #[inline]
    pub fn has(&self, verb: Verb, group: u32) -> bool {
        self.verbs[verb as usize]
            && self.groups.as_ref().is_none_or(|groups| groups.binary_search(&group).is_ok())
    }

    /// Whether a write of this key, or the removal of all below it, reaches a key that the rule may write.
    pub fn is_touched(&self, group: u32, key: &[u8]) -> bool {
        let is_above = self.prefix.strip_prefix(key).is_some_and(|rest| rest.starts_with(b"."));
        self.has(Verb::Write, group) && (is_above || self.covers(key))
    }

    /// Compares single bytes first, because this runs for every rule and operation.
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

    /// The first rule that allows this for a key and all below it.
    #[inline]
    pub fn find(&self, verb: Verb, group: u32, key: &[u8]) -> Option<&Arc<Grant>> {
        self.0.iter().find(|grant| grant.covers(key) && grant.has(verb, group))
    }

    /// The first rule for any keys of the group.
    pub fn any_in(&self, group: u32) -> Option<&Arc<Grant>> {
        self.0.iter().find(|grant| grant.has(Verb::Read, group) || grant.has(Verb::Write, group))
    }

    /// The rules for writes in the group.
    pub fn writing(&self, group: u32) -> impl Iterator<Item = &Arc<Grant>> {
        self.0.iter().filter(move |grant| grant.has(Verb::Write, group))
    }

    /// Their prefixes, separated by blanks; None if one covers every key.
    pub fn writable_prefixes(&self, group: u32) -> Option<Vec<u8>> {
        let prefixes =
            self.writing(group).map(|grant| (!grant.prefix.is_empty()).then_some(&grant.prefix[..]));
        Some(prefixes.collect::<Option<Vec<_>>>()?.join(&b' '))
    }

    pub fn may_operate(&self) -> bool {
        self.0.iter().any(|grant| grant.verbs[Verb::Operate as usize])
    }

    /// Describes the rules, for the message of a refusal.
    pub fn text(&self) -> String {
        match self.0.is_empty() {
            true => "none".to_owned(),
            false => list(self.0.iter().map(|grant| grant.text.clone()), "; "),
        }
    }
}

fn list(items: impl ExactSizeIterator<Item = String>, separator: &str) -> String {
    let more = items.len().saturating_sub(SHOWN_MAX);
    let shown = items.take(SHOWN_MAX).collect::<Vec<_>>().join(separator);
    if more == 0 { shown } else { format!("{shown} and {more} more") }
}
