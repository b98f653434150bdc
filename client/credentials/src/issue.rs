//! Issues certificates, with ECDSA P-256 keys.

use crate::chain::{check_names, check_times, completed};
use crate::credentials::certified_key;
use crate::inspect::Certificate;
use crate::names::{Name, Role, cluster_label};
use crate::signer::{Signer, failed};
use crate::{CA, CERTIFICATE, Credentials, Files, KEY, Problem, hex};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    KeyUsagePurpose,
};
use rustls::pki_types::ServerName;
use std::path::Path;
use std::time::{Duration, SystemTime};

/// One day.
pub const DAY: Duration = Duration::from_secs(86_400);
/// Certificates are valid from this long before they are made, for clocks that are behind.
pub const BACKDATED: Duration = Duration::from_secs(3_600);
const SUBJECT: &str = "DtKV CA";

/// A certificate and its private key, in PEM.
#[derive(Clone, PartialEq, Eq)]
pub struct Pair {
    /// The certificate, followed by intermediate CAs.
    pub certificate: String,
    /// The key.
    pub key: String,
}

impl Pair {
    /// The files for its holder, who trusts these CAs.
    pub fn with_ca(self, ca: &str) -> Files {
        Files {
            ca: Some(ca.to_owned()),
            certificate: Some(self.certificate),
            key: Some(self.key),
            token: None,
        }
    }
}

/// A CA with its key.
pub struct Authority {
    pair: Pair,
    /// The CA itself and the others in its file, which may be cross-signed and lead to several roots.
    chain: Vec<Certificate>,
    /// From the CA itself to its root, as far as that is known.
    path: Vec<Certificate>,
    signer: Signer,
}

impl Authority {
    /// Creates a CA for a cluster.
    ///
    /// # Errors
    /// If no key can be made.
    pub fn create(cluster_id: &str, now: SystemTime, lifetime: Duration) -> Result<Authority, Problem> {
        // Verifiers tell the CAs of one cluster apart by their subjects.
        let mut params = params(
            &format!("{SUBJECT} {}", hex(&rand::random::<[u8; 4]>())),
            Vec::new(),
            now,
            now + lifetime,
        )?;
        params.distinguished_name.push(DnType::OrganizationalUnitName, cluster_label(cluster_id));
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = new_key()?;
        let certificate = params.self_signed(&key).map_err(failed)?.pem();
        Authority::load(Pair { certificate, key: key.serialize_pem() })
    }

    /// Uses an existing CA. Its key may be RSA, ECDSA or Ed25519, in PKCS #1, SEC 1 or PKCS #8.
    ///
    /// # Errors
    /// If it is no CA, or the key does not fit.
    pub fn load(pair: Pair) -> Result<Authority, Problem> {
        let key = certified_key(&pair.certificate, &pair.key)?.key;
        let chain = Certificate::all(CERTIFICATE, &pair.certificate)?;
        if !chain[0].is_ca {
            return Err(Problem(format!("{CERTIFICATE} is not a CA; use a certificate with CA:TRUE")));
        }
        let path = completed(chain[..1].to_vec(), &chain);
        Ok(Authority { pair, chain, path, signer: Signer::new(&*key)? })
    }

    /// Completes the chain up to the root from a `ca.crt`. Unrelated CAs in it are ignored.
    ///
    /// # Errors
    /// If the file is damaged.
    pub fn with_parents(self, pem: &str) -> Result<Authority, Problem> {
        let known = [self.chain.clone(), Certificate::all(CA, pem)?].concat();
        Ok(Authority { path: completed(known[..1].to_vec(), &known), ..self })
    }

    /// Reads a CA from `tls.crt` and `tls.key` in a directory, and its parents also from `ca.crt`.
    ///
    /// # Errors
    /// If they are missing, or as [`Authority::load`].
    pub fn read(directory: &Path) -> Result<Authority, Problem> {
        let Files { certificate: Some(certificate), key: Some(key), ca, .. } = Files::read(directory)? else {
            return Err(Problem(format!("{CERTIFICATE} or {KEY} is missing; `dtkv cert ca` makes them")));
        };
        let authority = Authority::load(Pair { certificate, key })?;
        match ca {
            Some(ca) => authority.with_parents(&ca),
            None => Ok(authority),
        }
    }

    /// The cluster of a CA that [`Authority::create`] has made.
    pub fn cluster(&self) -> Option<String> {
        let parsed = self.certificate().parsed();
        let is_ours = parsed.subject().iter_common_name().next()?.as_str().ok()?.starts_with(SUBJECT);
        let cluster = parsed.subject().iter_organizational_unit().next()?.as_str().ok()?;
        is_ours.then(|| cluster.to_owned())
    }

    /// Certificate and key, to be stored.
    pub fn pair(&self) -> &Pair {
        &self.pair
    }

    /// The CA's certificate.
    pub fn certificate(&self) -> &Certificate {
        &self.chain[0]
    }

    /// The CA itself and those above it, as far as they are known.
    pub fn path(&self) -> &[Certificate] {
        &self.path
    }

    /// The top of the chain, if it is known. Clients built on OpenSSL need it; nodes do not.
    pub fn root(&self) -> Option<&Certificate> {
        self.path.last().filter(|top| top.is_root())
    }

    /// When the first CA of the chain expires.
    pub fn not_after(&self) -> SystemTime {
        self.path.iter().map(|ca| ca.not_after).fold(self.certificate().not_after, SystemTime::min)
    }

    /// Whether the name constraints of all CAs of the chain allow a DNS name or IP address.
    pub fn may_sign(&self, host: &str) -> bool {
        self.path.iter().all(|ca| ca.permits(host))
    }

    /// Checks that each CA of the chain may stand above the certificate of a node. OpenSSL demands this, but nodes do
    /// not check it for a CA that they trust.
    ///
    /// # Errors
    /// The first CA that may not, and why.
    pub fn check_usages(&self) -> Result<(), Problem> {
        for (below, ca) in (0..).zip(&self.path) {
            let parsed = ca.parsed();
            let depth = parsed.basic_constraints().ok().flatten().and_then(|it| it.value.path_len_constraint);
            let extended = parsed.extended_key_usage().ok().flatten();
            let flaw = if parsed.key_usage().ok().flatten().is_some_and(|it| !it.value.key_cert_sign()) {
                "lacks the key usage keyCertSign"
            } else if extended.is_some_and(|it| !(it.value.server_auth && it.value.client_auth)) {
                "has extended key usages, but not both serverAuth and clientAuth"
            } else if depth.is_some_and(|depth| depth < below) {
                "has more CAs below it than its pathlen allows"
            } else {
                continue;
            };
            return Err(Problem(format!("{} {flaw}; use another CA", ca.title())));
        }
        Ok(())
    }

    /// Issues and verifies a certificate for a name and further DNS names or IP addresses. It expires at
    /// [`Authority::not_after`] at the latest.
    ///
    /// # Errors
    /// If a name is invalid or forbidden, a CA has expired, or a node that trusts this CA would refuse the result.
    pub fn issue(
        &self,
        name: &Name,
        hosts: &[String],
        now: SystemTime,
        lifetime: Duration,
    ) -> Result<Pair, Problem> {
        let end = self.not_after();
        if end < now {
            check_times(&self.path, now)?;
        }
        let names: Vec<String> = std::iter::once(name.to_string()).chain(hosts.iter().cloned()).collect();
        names.iter().try_for_each(|name| check_host(name))?;
        check_names(&self.path, &names)?;
        let subject = names[0].split('.').next().unwrap_or_default().to_owned();
        let mut params = params(&subject, names, now, end.min(now + lifetime))?;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if matches!(name.role, Role::Node(_)) {
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        let key = new_key()?;
        let mut certificate = self.signer.sign(params, &key, self.certificate())?.pem();
        let cas = self.chain.iter().chain(self.path.iter().filter(|ca| !self.chain.contains(ca)));
        certificate.extend(cas.filter(|ca| !ca.is_root()).map(Certificate::pem));
        let pair = Pair { certificate, key: key.serialize_pem() };
        Credentials::check_at(pair.clone().with_ca(&self.certificate().pem()), now)?;
        Ok(pair)
    }
}

/// Checks a name for a certificate.
///
/// # Errors
/// If it is neither a DNS name, which may begin with `*.`, nor an IP address.
pub fn check_host(host: &str) -> Result<(), Problem> {
    match ServerName::try_from(host.strip_prefix("*.").unwrap_or(host)) {
        Ok(_) => Ok(()),
        Err(_) => {
            Err(Problem(format!("{host:?} is neither a DNS name nor an IP address; give it without a port")))
        }
    }
}

/// Names the curve, because the default of rcgen changes between releases.
fn new_key() -> Result<KeyPair, Problem> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(failed)
}

fn params(
    subject: &str,
    names: Vec<String>,
    now: SystemTime,
    end: SystemTime,
) -> Result<CertificateParams, Problem> {
    let mut params = CertificateParams::new(names).map_err(failed)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, subject);
    params.not_before = (now - BACKDATED).into();
    params.not_after = end.into();
    Ok(params)
}
