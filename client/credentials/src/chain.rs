//! Builds certificate chains, to name the certificate that causes a refusal. Nothing here grants trust: only `webpki`
//! does.

use crate::flaw::{Flaw, KEYS};
use crate::inspect::Certificate;
use crate::{CA, CERTIFICATE, Credentials, Files, Problem};
use rustls::pki_types::{CertificateDer, UnixTime};
use std::time::{SystemTime, UNIX_EPOCH};
use webpki::KeyUsage;

/// No verifier follows a longer chain.
const LINKS_MAX: usize = 10;

impl Credentials {
    /// The own certificate, its intermediate CAs, the trusted CA, and those above that in `ca.crt`.
    ///
    /// # Errors
    /// If the certificate does not lead to a trusted CA, or is not valid now.
    pub fn path(&self) -> Result<Vec<Certificate>, Problem> {
        Ok(completed(self.links_of(self.chain())?, &self.trusted()?))
    }

    /// The certificate of a client, and those of its intermediate CAs that lead to a trusted CA.
    ///
    /// # Errors
    /// As [`Credentials::issuer_of`].
    pub fn links_of(&self, chain: &[CertificateDer<'_>]) -> Result<Vec<Certificate>, Problem> {
        let verified = self.verify(chain, KeyUsage::client_auth(), UnixTime::now());
        let (links, _) = verified.map_err(|flaw| self.explain(chain, &flaw))?;
        links.iter().map(|der| Certificate::from_der(der)).collect()
    }

    /// Checks files as [`Credentials::new`] would at this time.
    pub(crate) fn check_at(files: Files, time: SystemTime) -> Result<(), Problem> {
        let own = Credentials::unverified(files)?;
        let time = UnixTime::since_unix_epoch(time.duration_since(UNIX_EPOCH).unwrap_or_default());
        let verified = own.verify(own.chain(), KeyUsage::client_auth(), time);
        verified.map(drop).map_err(|flaw| own.explain(own.chain(), &flaw))
    }

    fn trusted(&self) -> Result<Vec<Certificate>, Problem> {
        Certificate::all(CA, self.files().ca.as_deref().unwrap_or_default())
    }

    /// Finds the certificate in the chain that has the flaw, and describes the problem.
    pub(crate) fn culprit(&self, chain: &[CertificateDer<'_>], flaw: &Flaw) -> Option<Problem> {
        let own: Vec<_> = chain.iter().map_while(|der| Certificate::from_der(der).ok()).collect();
        let path = completed(vec![own.first()?.clone()], &[own, self.trusted().ok()?].concat());
        match flaw {
            Flaw::Expired | Flaw::NotValidYet => check_times(&path, SystemTime::now()).err(),
            Flaw::NameConstraint => check_names(&path[1..], &path[0].names).err().or_else(|| {
                let ca = path.iter().find(|ca| ca.constrains_subjects())?.title();
                Some(Problem(format!(
                    "{ca} has name constraints for dirName, which are not supported; use another CA"
                )))
            }),
            Flaw::Algorithm => unsupported_key(&path).or_else(|| unsupported_signature(&path)),
            // The signature of a short RSA key counts as wrong.
            Flaw::UnknownIssuer => unsupported_key(&path).or_else(|| {
                Some(Problem(format!("{CERTIFICATE} {flaw} (it needs the CA {:?})", path.last()?.issuer)))
            }),
            Flaw::Usage | Flaw::Other(_) => None,
        }
    }
}

/// Appends the CAs above the last certificate of `path`. If a CA was renewed with the same key, takes the certificate
/// that expires last.
pub(crate) fn completed(mut path: Vec<Certificate>, cas: &[Certificate]) -> Vec<Certificate> {
    while let Some(last) = path.last().filter(|last| !last.is_root() && path.len() < LINKS_MAX) {
        let parents = cas.iter().filter(|ca| !path.contains(ca) && last.descends_from(ca));
        let Some(parent) = parents.max_by_key(|ca| ca.not_after) else { break };
        path.push(parent.clone());
    }
    path
}

/// A `ca.crt` for clients: these CAs, and all above them in a CA's `chain`. Once OpenSSL has reached a CA in this
/// file, it wants every further link up to the root there too.
///
/// # Errors
/// If a file is damaged.
pub fn with_roots(trusted: &str, chain: Option<&str>) -> Result<String, Problem> {
    let mut cas = Certificate::all(CA, trusted)?;
    let mut pem = trusted.to_owned();
    let chain = chain.map(|chain| Certificate::all(CERTIFICATE, chain)).transpose()?.unwrap_or_default();
    for link in cas.clone().into_iter().flat_map(|ca| completed(vec![ca], &chain)) {
        if !cas.contains(&link) {
            pem = format!("{}\n{}", pem.trim_end(), link.pem());
            cas.push(link);
        }
    }
    Ok(pem)
}

/// Checks that every certificate of the chain is valid at this time. Unlike OpenSSL, `webpki` ignores the validity
/// period of a trusted CA.
///
/// # Errors
/// Names the highest invalid certificate, because renewing those below it would not help.
pub fn check_times(path: &[Certificate], now: SystemTime) -> Result<(), Problem> {
    let problem = |link: &Certificate| {
        let title = link.title();
        let [from, until] = link.dates();
        if link.not_after < now {
            return Some(format!("{title} has expired (on {until}); renew it"));
        }
        (now < link.not_before)
            .then(|| format!("{title} is not valid yet (only from {from}); check the clock of this machine"))
    };
    match path.iter().rev().find_map(problem) {
        Some(message) => Err(Problem(message)),
        None => Ok(()),
    }
}

pub(crate) fn check_names(cas: &[Certificate], names: &[String]) -> Result<(), Problem> {
    let refused =
        names.iter().find_map(|name| Some((cas.iter().find(|ca| !ca.permits(name))?.title(), name)));
    let Some((ca, name)) = refused else { return Ok(()) };
    Err(Problem(format!("the name constraints of {ca} forbid {name}; use a CA that permits this name")))
}

pub(crate) fn unsupported_key(path: &[Certificate]) -> Option<Problem> {
    let (link, key) = path.iter().find_map(|link| Some((link.title(), link.unsupported_key()?)))?;
    Some(Problem(format!("{link} has an unsupported key ({key}); use {KEYS}")))
}

fn unsupported_signature(path: &[Certificate]) -> Option<Problem> {
    let mut signed = path.iter().filter(|link| !link.is_root());
    let (link, algorithm) = signed.find_map(|link| Some((link.title(), link.unsupported_signature()?)))?;
    Some(Problem(format!(
        "{link} is signed with {algorithm}, which is not supported; sign it with SHA-256, SHA-384 or SHA-512"
    )))
}
