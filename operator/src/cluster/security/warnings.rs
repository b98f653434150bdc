//! Problems with certificates and rules that stop no node, but that the user has to know about.

use super::Security;
use crate::security::leaf::{LIFETIME, RENEW_BEFORE};
use dtkv_crds::names;
use dtkv_operator_decide::draft::list;
use jiff::Timestamp;
use kube::ResourceExt;
use std::time::{Duration, SystemTime};

pub const CA_EXPIRING: &str = "CaExpiring";

/// A reason and a message.
type Warning = (&'static str, String);

/// The warnings for the events of a cluster.
pub fn all(security: &Security, cluster: &str) -> Vec<Warning> {
    let mut all = of_ca(security);
    all.extend(left_out(security));
    let authorities = security.certificates.authorities.as_ref();
    if authorities.is_some_and(|it| it.was_lost) {
        let secret = names::ca_secret(cluster);
        all.push(("CaReplaced", format!("Secret {secret} had no usable CA, so the operator has created one; update your copies of ca.crt")));
    }
    all.extend(security.unretained.as_ref().map(|failure| {
        (
            "CaNotRetained",
            format!("the CA may be deleted with the cluster although its volumes stay: {failure}"),
        )
    }));
    all
}

/// The warnings that the condition `TlsReady` repeats.
pub fn of_ca(security: &Security) -> Vec<Warning> {
    let certificates = &security.certificates;
    let mut all = Vec::new();
    // By default, cert-manager replaces a CA with 30 days left, and nobody has to act during the overlap.
    let has_successor = certificates.trust.announced().next().is_some();
    let soon = SystemTime::now() + Duration::from_secs(if has_successor { RENEW_BEFORE } else { LIFETIME });
    if let Some(ca) = certificates.first_to_expire.as_ref().filter(|ca| ca.not_after < soon) {
        let end = Timestamp::try_from(ca.not_after).unwrap_or_default();
        all.push((
            CA_EXPIRING,
            format!("the CA {} expires at {end}, and all certificates with it; replace it", ca.subject),
        ));
    }
    if certificates.authorities.as_ref().is_some_and(|it| it.current.root().is_none()) {
        let advice = "clients that use OpenSSL need the root of the CA, which is missing, damaged or expired; put it as ca.crt into the Secret of spec.tls.caSecretName";
        all.push(("RootMissing", advice.to_owned()));
    }
    // Clients are most likely to use the shortest ones.
    let mut names = Vec::from_iter(&certificates.unsigned_names);
    names.sort_by_key(|name| name.len());
    if !names.is_empty() {
        all.push((
            "NamesLeftOut",
            format!("clients must not use names that the CA may not sign: {}", list(names)),
        ));
    }
    all
}

/// A warning that names the `DtKvAccess` objects whose rules are not all in the file, with the error of the first.
pub fn left_out(security: &Security) -> Option<Warning> {
    let faulty = || security.rules.grants.iter().filter(|grant| !grant.left_out.is_empty());
    let (_, first) = faulty().next()?.problem()?;
    Some(("RulesLeftOut", format!("DtKvAccess {}: {first}", list(faulty().map(|it| it.object.name_any())))))
}
