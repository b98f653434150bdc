//! Translates a `DtKvAccess` into rules of the access file. Pure.

use super::holder::ISSUED;
use dtkv_crds::{AccessMode, Allow, ClientSecret, DtKvAccess, Who, names};
use dtkv_credentials::access_file::{ANYONE, Audit, Mode, Rule, Verb};
use dtkv_credentials::names::{Name, Role, is_label};
use dtkv_credentials::token::check_name;
use kube::ResourceExt;

pub fn mode(mode: AccessMode) -> Mode {
    match mode {
        AccessMode::Off => Mode::Off,
        AccessMode::Log => Mode::Log,
        AccessMode::Enforce => Mode::Enforce,
    }
}

/// The identity of an item of `who`, or its mistake.
pub fn identity(access: &DtKvAccess, who: &Who, cluster_id: &str) -> Result<String, String> {
    let name = |ClientSecret { secret_name: name, .. }: &ClientSecret| {
        if names::is_own_secret(&access.spec.cluster_ref.name, name) || name.ends_with(ISSUED) {
            return Err(format!("the cluster itself needs the Secret {name}; choose another name"));
        }
        check_name(name).map(|()| name.clone()).map_err(|problem| problem.0)
    };
    match (&who.service_account, &who.certificate, &who.token, who.anyone == Some(true)) {
        (Some(account), None, None, false) => {
            let namespace = account.namespace.clone().or(access.namespace()).unwrap_or_default();
            service_account(&namespace, &account.name)
        }
        (None, Some(secret), None, false) => {
            Ok(format!("cert:{}", Name::new(Role::Client(name(secret)?), cluster_id)))
        }
        (None, None, Some(secret), false) => Ok(format!("token:{}", name(secret)?)),
        (None, None, None, true) => Ok(ANYONE.to_owned()),
        _ => Err("set exactly one of serviceAccount, certificate, token and anyone".to_owned()),
    }
}

/// The identity of a ServiceAccount, or its mistake.
pub fn service_account(namespace: &str, name: &str) -> Result<String, String> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-.".contains(c);
    if !is_label(namespace) || name.is_empty() || !name.chars().all(is_allowed) {
        return Err(format!("{namespace}/{name} cannot be a ServiceAccount; use a-z, 0-9 and -"));
    }
    Ok(format!("sa:{namespace}/{name}"))
}

/// The rule for an item of `allow`, or its mistake.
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
    // The API server reads an applied object as YAML, which refuses or changes these. That would break the whole file.
    let is_unsafe =
        |it: &char| matches!(it, '\u{80}'..='\u{9f}' | '\u{2028}' | '\u{2029}' | '\u{fffe}' | '\u{ffff}');
    if let Some(character) = rule.prefix.iter().flat_map(|prefix| prefix.chars()).find(is_unsafe) {
        return Err(format!(
            "prefix contains the control character U+{:04X}; remove it",
            u32::from(character)
        ));
    }
    rule.check().map(|()| rule).map_err(|problem| problem.0)
}
