//! Validates a certificate that cert-manager has issued, in the same way as its holder will.

use super::holder::{Holder, needed_hosts};
use super::secret::{ManagedSecret, PAIR};
use super::secret_ctx::{SecretContext, seconds};
use crate::failure::Failure;
use crate::security::offer::{ISSUANCE_TIMEOUT, Validity};
use dtkv_credentials::chain::check_times;
use dtkv_credentials::inspect::Certificate;
use dtkv_credentials::issue::Pair;
use dtkv_credentials::names::Role;
use dtkv_credentials::{CA, CERTIFICATE, ClientCertificate, Credentials, Problem};
use dtkv_operator_decide::observed::Seconds;
use std::time::SystemTime;

/// A validated certificate, which works for every peer that trusts its CAs.
pub struct Issued {
    pub pair: Pair,
    /// The CAs in its `ca.crt` that have not expired.
    pub cas: Vec<Certificate>,
    pub term: Validity,
    /// The earliest expiry among the CAs in its chain.
    pub ca_ends: Seconds,
}

impl Issued {
    pub fn check(
        secret_ctx: &SecretContext<'_>,
        holder: &Holder,
        stored: &ManagedSecret,
    ) -> Result<Issued, Failure> {
        let name = &holder.secret;
        let Some(pair) = stored.pair(PAIR).filter(|pair| !pair.certificate.is_empty()) else {
            return Err(Failure::Waiting(format!("cert-manager has not issued Certificate {name}")));
        };
        let unusable = |Problem(why)| {
            Failure::Unusable(format!("Certificate {name} was issued, but cannot be used: {why}"))
        };
        let own = Certificate::all(CERTIFICATE, &pair.certificate).map_err(unusable)?.remove(0);
        // The issuer's clock may be ahead.
        if own.not_before > SystemTime::now() && seconds(own.not_before) < secret_ctx.now + ISSUANCE_TIMEOUT {
            return Err(Failure::Waiting(format!("Certificate {name} is not valid yet")));
        }
        verify(secret_ctx, holder, &own, pair, stored.text(CA).unwrap_or_default()).map_err(unusable)
    }
}

fn verify(
    secret_ctx: &SecretContext<'_>,
    holder: &Holder,
    own: &Certificate,
    pair: Pair,
    ca: &str,
) -> Result<Issued, Problem> {
    if ca.is_empty() {
        return Err(Problem("the issuer provides no ca.crt; use an issuer with a private CA".to_owned()));
    }
    if own.is_root() {
        return Err(Problem("it is self-signed; use an issuer with a private CA".to_owned()));
    }
    let credentials = Credentials::new(pair.clone().with_ca(ca))?;
    let path = credentials.path()?;
    check_times(&path, SystemTime::now())?;
    let mut needed = vec![holder.name.to_string()];
    if let Role::Node(id) = holder.name.role {
        credentials.server_config(ClientCertificate::Required, "h2")?;
        needed.extend(needed_hosts(secret_ctx, id));
    }
    if let Some(name) = needed.iter().find(|name| !own.names.contains(name)) {
        return Err(Problem(format!("it lacks {name}; let the issuer sign this name")));
    }
    Ok(Issued { pair, cas: super::trust::valid(secret_ctx, ca), term: term(&path), ca_ends: end(&path[1..]) })
}

/// The validity period of a chain, leaf first. It ends when the first certificate of the chain expires.
pub fn term(path: &[Certificate]) -> Validity {
    Validity { begins: path.first().map_or(0, |own| seconds(own.not_before)), ends: end(path) }
}

fn end(links: &[Certificate]) -> Seconds {
    links.iter().map(|link| seconds(link.not_after)).min().unwrap_or(0)
}
