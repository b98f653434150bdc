//! Translates a `DtKvAccess` into rules of the access file. Pure.

use super::holder::ISSUED;
use super::people::PROVIDER;
use dtkv_crds::{AccessMode, Allow, ClientSecret, DtKvAccess, ServiceAccountRef, Who, names};
use dtkv_credentials::access_file::{ALL_ACCOUNTS, ANYONE, Audit, Mode, Rule, Verb, wildcard_of};
use dtkv_credentials::names::{Name, Role, is_label};
use dtkv_credentials::oidc::{self, NAME_BYTES_MAX};
use dtkv_credentials::token::check_name;
use kube::ResourceExt;

/// The first node version that accepts a wildcard for ServiceAccounts.
pub const WILDCARD_SINCE: (u64, u64) = (0, 27);
/// The message for a wildcard while a node would refuse it.
pub const WILDCARD_TOO_OLD: &str = "the ServiceAccount * requires 0.27.0 or later on all nodes; raise spec.version of the cluster, or wait for the upgrade to finish";

pub fn mode(mode: AccessMode) -> Mode {
    match mode {
        AccessMode::Off => Mode::Off,
        AccessMode::Log => Mode::Log,
        AccessMode::Enforce => Mode::Enforce,
    }
}

/// The identity that an item of `who` names, or why the item is invalid.
pub fn identity(access: &DtKvAccess, who: &Who, cluster_id: &str) -> Result<String, String> {
    let name = |ClientSecret { secret_name: name, .. }: &ClientSecret| {
        if names::is_own_secret(&access.spec.cluster_ref.name, name) || name.ends_with(ISSUED) {
            return Err(format!("the cluster itself needs the Secret {name}; choose another name"));
        }
        check_name(name).map(|()| name.clone()).map_err(|problem| problem.0)
    };
    let namespace =
        |account: &ServiceAccountRef| account.namespace.clone().or(access.namespace()).unwrap_or_default();
    let named = [
        who.service_account.as_ref().map(|account| service_account(&namespace(account), &account.name)),
        who.certificate
            .as_ref()
            .map(|it| Ok(format!("cert:{}", Name::new(Role::Client(name(it)?), cluster_id)))),
        who.token.as_ref().map(|secret| Ok(format!("token:{}", name(secret)?))),
        who.user.as_deref().map(user),
        who.group.as_deref().map(group),
        (who.anyone == Some(true)).then(|| Ok(ANYONE.to_owned())),
    ];
    let mut named = named.into_iter().flatten();
    match (named.next(), named.next()) {
        (Some(identity), None) => identity,
        _ => Err("set exactly one of serviceAccount, certificate, token, user, group and anyone".to_owned()),
    }
}

fn user(name: &str) -> Result<String, String> {
    if !oidc::is_user_name(name) {
        return Err(format!(
            "user must have at most {NAME_BYTES_MAX} bytes of letters, digits and ASCII punctuation, without blanks or double quotes"
        ));
    }
    Ok(oidc::user(PROVIDER, name))
}

fn group(name: &str) -> Result<String, String> {
    if !oidc::is_group_name(name) {
        return Err(format!("group must have at most {NAME_BYTES_MAX} bytes, without control characters"));
    }
    check_characters("group", name).map(|()| oidc::group(PROVIDER, name))
}

/// The identity of a ServiceAccount, or why its name is invalid.
pub fn service_account(namespace: &str, name: &str) -> Result<String, String> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-.".contains(c);
    let is_name = name == ALL_ACCOUNTS || (!name.is_empty() && name.chars().all(is_allowed));
    if !is_label(namespace) || !is_name {
        return Err(format!(
            "{namespace}/{name} cannot be a ServiceAccount; use a-z, 0-9 and -, or the name * for all"
        ));
    }
    Ok(format!("sa:{namespace}/{name}"))
}

/// Whether an identity stands for all ServiceAccounts of a namespace.
pub fn is_wildcard(identity: &str) -> bool {
    wildcard_of(identity).is_some_and(|wildcard| wildcard == identity)
}

/// The rule that lets `kubectl dtkv` operate a cluster.
pub fn operating(cluster: &str, namespace: &str) -> Rule {
    let who = vec![format!("sa:{namespace}/{}", names::operating_account(cluster))];
    Rule { who, verbs: vec![Verb::Operate], ..Rule::default() }
}

/// The rule for an item of `allow`, or why the item is invalid.
pub fn rule(who: Vec<String>, allow: &Allow) -> Result<Rule, String> {
    let verb = |verb: &dtkv_crds::Verb| match verb {
        dtkv_crds::Verb::Read => Verb::Read,
        dtkv_crds::Verb::Write => Verb::Write,
        dtkv_crds::Verb::Operate => Verb::Operate,
    };
    let audit = match allow.audit {
        dtkv_crds::Audit::Summary => Audit::Summary,
        dtkv_crds::Audit::Each => Audit::Each,
    };
    let rule = Rule {
        who,
        groups: allow.groups.clone(),
        keyspaces: allow.keyspaces.clone(),
        prefix: allow.prefix.clone(),
        verbs: allow.verbs.iter().map(verb).collect(),
        audit,
    };
    checked(rule)
}

/// Returns the rule if the nodes will accept it.
pub fn checked(rule: Rule) -> Result<Rule, String> {
    check_characters("prefix", rule.prefix.as_deref().unwrap_or_default())?;
    rule.check().map(|()| rule).map_err(|problem| problem.0)
}

/// Rejects characters that YAML refuses or changes. The API server parses an applied object as YAML, so one such
/// character would break the whole file.
pub fn check_characters(field: &str, text: &str) -> Result<(), String> {
    let is_unsafe =
        |it: &char| matches!(it, '\u{80}'..='\u{9f}' | '\u{2028}' | '\u{2029}' | '\u{fffe}' | '\u{ffff}');
    match text.chars().find(is_unsafe).map(u32::from) {
        Some(code) => Err(format!("{field} contains the control character U+{code:04X}; remove it")),
        None => Ok(()),
    }
}
