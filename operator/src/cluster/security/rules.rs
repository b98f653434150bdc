//! Translates a `DtKvAccess` into rules of the access file. Pure.

use dtkv_crds::{AccessMode, Allow, ClientSecret, DtKvAccess, Who, names};
use dtkv_credentials::access_file::{ANYONE, Audit, Mode, Rule, Verb};
use dtkv_credentials::names::{Name, Role};
use dtkv_credentials::token::check_name;
use kube::ResourceExt;

pub fn mode(mode: AccessMode) -> Mode {
    match mode {
        AccessMode::Off => Mode::Off,
        AccessMode::Log => Mode::Log,
        AccessMode::Enforce => Mode::Enforce,
    }
}

/// The rules of an object, or the first mistake in it.
pub fn of(access: &DtKvAccess, cluster_id: &str) -> Result<Vec<Rule>, String> {
    let named = |(at, who)| identity(access, who, cluster_id).map_err(|why| format!("spec.who[{at}]: {why}"));
    let who: Vec<String> = access.spec.who.iter().enumerate().map(named).collect::<Result<_, _>>()?;
    let checked = |(at, allow)| {
        let rule = rule(who.clone(), allow);
        rule.check().map(|()| rule).map_err(|why| format!("spec.allow[{at}]: {why}"))
    };
    access.spec.allow.iter().enumerate().map(checked).collect()
}

fn identity(access: &DtKvAccess, who: &Who, cluster_id: &str) -> Result<String, String> {
    let name = |ClientSecret { secret_name: name, .. }: &ClientSecret| {
        if names::is_own_secret(&access.spec.cluster_ref.name, name) {
            return Err(format!("the cluster itself needs the Secret {name}; choose another name"));
        }
        check_name(name).map(|()| name.clone()).map_err(|problem| problem.0)
    };
    match (&who.service_account, &who.certificate, &who.token, who.anyone == Some(true)) {
        (Some(account), None, None, false) => {
            let namespace = account.namespace.clone().or(access.namespace()).unwrap_or_default();
            Ok(format!("sa:{namespace}/{}", account.name))
        }
        (None, Some(secret), None, false) => {
            Ok(format!("cert:{}", Name::new(Role::Client(name(secret)?), cluster_id)))
        }
        (None, None, Some(secret), false) => Ok(format!("token:{}", name(secret)?)),
        (None, None, None, true) => Ok(ANYONE.to_owned()),
        _ => Err("set exactly one of serviceAccount, certificate, token and anyone".to_owned()),
    }
}

fn rule(who: Vec<String>, allow: &Allow) -> Rule {
    let verb = |verb: &dtkv_crds::Verb| match verb {
        dtkv_crds::Verb::Read => Verb::Read,
        dtkv_crds::Verb::Write => Verb::Write,
        dtkv_crds::Verb::Operate => Verb::Operate,
    };
    let audit = match allow.audit {
        dtkv_crds::Audit::Summary => Audit::Summary,
        dtkv_crds::Audit::Each => Audit::Each,
    };
    Rule {
        who,
        groups: allow.groups.clone(),
        prefix: allow.prefix.clone(),
        verbs: allow.verbs.iter().map(verb).collect(),
        audit,
    }
}
