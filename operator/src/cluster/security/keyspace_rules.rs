//! Translates `DtKvKeyspace` objects into rules of the access file. Pure.
//!
//! A rule names only the keyspace of its object, which no other namespace can have. So rules do not depend on the catalog.

use super::rules::{WILDCARD_SINCE, WILDCARD_TOO_OLD};
use crate::cluster::keyspaces::{self, Keyspaces};
use crate::cluster::objects::Objects;
use dtkv_crds::{DtKvKeyspace, KeyspaceAccess, KeyspaceVerb, names};
use dtkv_credentials::access_file::{ALL_ACCOUNTS, AccessFile, Audit, Rule, Verb};
use kube::ResourceExt;
use std::collections::BTreeMap;

/// Maximum size of one namespace's rules in the file.
const NAMESPACE_BYTES_MAX: usize = 64 << 10;

/// The first error of each object, by the name of its keyspace.
pub type LeftOut = BTreeMap<String, String>;

/// The syntax that all nodes accept. A node refuses a whole file for one rule that it cannot read.
#[derive(Clone, Copy)]
pub struct Syntax {
    pub has_keyspaces: bool,
    pub has_wildcards: bool,
}

impl Syntax {
    pub fn of(objects: &Objects) -> Syntax {
        Syntax {
            has_keyspaces: objects.are_at_least(keyspaces::SINCE),
            has_wildcards: objects.are_at_least(WILDCARD_SINCE),
        }
    }
}

/// The rules that fit into `free_bytes` bytes. Namespaces that could not be read keep their rules from `live`.
pub fn rules(
    keyspaces: &Keyspaces,
    live: Vec<Rule>,
    syntax: Syntax,
    mut free_bytes: usize,
) -> (Vec<Rule>, LeftOut) {
    let mut wanted = live;
    let mut left_out = LeftOut::new();
    wanted.retain(|rule| keyspaces.unread.contains_key(namespace(rule)));
    for object in keyspaces.objects.iter().filter(|object| !object.asks_to_destroy()) {
        for (at, access) in object.spec.access.iter().enumerate() {
            match rule(object, access, syntax) {
                Ok(rule) => wanted.push(rule),
                Err(why) => {
                    left_out.entry(object.keyspace()).or_insert(format!("spec.access[{at}]: {why}"));
                }
            }
        }
    }
    let mut namespaces = BTreeMap::<String, Vec<(usize, Rule)>>::new();
    for rule in wanted {
        let bytes = AccessFile { allow: vec![rule.clone()], ..AccessFile::default() }.render().len();
        namespaces.entry(namespace(&rule).to_owned()).or_default().push((bytes, rule));
    }
    // Max-min fairness: serve the smallest namespaces first, and let the others share the space that is left.
    let mut namespaces: Vec<_> = namespaces.into_values().collect();
    namespaces.sort_by_cached_key(|rules| rules.iter().map(|(bytes, _)| bytes).sum::<usize>());
    let mut fitting = Vec::new();
    for (waiting, rules) in (1..=namespaces.len()).rev().zip(namespaces) {
        let share = NAMESPACE_BYTES_MAX.min(free_bytes / waiting);
        let mut taken = 0;
        for (bytes, rule) in rules {
            if taken + bytes <= share {
                taken += bytes;
                fitting.push(rule);
            } else {
                let why = || {
                    format!(
                        "the rules of this namespace exceed {} KiB; use fewer in spec.access",
                        share >> 10
                    )
                };
                left_out.entry(keyspace(&rule).to_owned()).or_insert_with(why);
            }
        }
        free_bytes -= taken;
    }
    (fitting, left_out)
}

fn keyspace(rule: &Rule) -> &str {
    rule.keyspaces.iter().flatten().next().map_or("", String::as_str)
}

fn namespace(rule: &Rule) -> &str {
    names::namespace_of_keyspace(keyspace(rule)).unwrap_or_default()
}

fn rule(object: &DtKvKeyspace, access: &KeyspaceAccess, syntax: Syntax) -> Result<Rule, String> {
    if access.service_account == ALL_ACCOUNTS && !syntax.has_wildcards {
        return Err(WILDCARD_TOO_OLD.to_owned());
    }
    let verb = |verb: &KeyspaceVerb| match verb {
        KeyspaceVerb::Read => Verb::Read,
        KeyspaceVerb::Write => Verb::Write,
    };
    let rule = Rule {
        who: vec![super::rules::service_account(
            &object.namespace().unwrap_or_default(),
            &access.service_account,
        )?],
        groups: None,
        keyspaces: Some(vec![object.keyspace()]),
        prefix: Some(access.prefix.clone()),
        verbs: access.verbs.iter().map(verb).collect(),
        audit: Audit::Summary,
    };
    super::rules::checked(rule)
}
