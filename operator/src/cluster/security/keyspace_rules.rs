//! Translates `DtKvKeyspace` objects into rules of the access file. Pure.
//!
//! A rule names only the keyspace of its object, which no other namespace can have. So rules do not depend on the catalog.

use crate::cluster::keyspaces::{self, Keyspaces};
use crate::cluster::objects::Objects;
use crate::cluster::specification::validate::is_version_at_least;
use dtkv_crds::{DtKvKeyspace, KeyspaceAccess, KeyspaceVerb, names};
use dtkv_credentials::access_file::{AccessFile, Audit, Rule, Verb};
use kube::ResourceExt;
use std::collections::BTreeMap;

/// Maximum size of one namespace's rules in the file.
const NAMESPACE_BYTES_MAX: usize = 64 << 10;

/// The first error of each object, by the name of its keyspace.
pub type LeftOut = BTreeMap<String, String>;

/// Whether all nodes accept rules for keyspaces. Uses their last known versions, so that a silent node causes no rights
/// to be revoked.
pub fn are_readable(objects: &Objects) -> bool {
    let mut versions = objects.nodes.values().filter_map(|node| node.status.as_ref()?.version.as_deref());
    keyspaces::are_supported(&objects.cluster) && versions.all(|it| is_version_at_least(it, keyspaces::SINCE))
}

/// The rules that fit into `free_bytes` bytes. Namespaces that could not be read keep their rules from `live`.
pub fn rules(keyspaces: &Keyspaces, live: Vec<Rule>, mut free_bytes: usize) -> (Vec<Rule>, LeftOut) {
    let mut wanted = live;
    let mut left_out = LeftOut::new();
    wanted.retain(|rule| keyspaces.unread.contains_key(namespace(rule)));
    for object in keyspaces.objects.iter().filter(|object| !object.asks_to_destroy()) {
        for (at, access) in object.spec.access.iter().enumerate() {
            match rule(object, access) {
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

fn rule(object: &DtKvKeyspace, access: &KeyspaceAccess) -> Result<Rule, String> {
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
