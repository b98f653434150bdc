//! Issues certificates, with ECDSA P-256 keys.

use crate::credentials::{certified_key, private_key};
use crate::inspect::Certificate;
use crate::names::{Name, Role, cluster_label};
use crate::{CERTIFICATE, Files, KEY, Problem, hex};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, PublicKeyData, SignatureAlgorithm, SigningKey,
};
use rustls::SignatureScheme;
use rustls::pki_types::ServerName;
use rustls::sign::Signer;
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
    /// At least the CA itself.
    chain: Vec<Certificate>,
    issuer: Issuer<'static, AnyKey>,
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
        let key = KeyPair::generate().map_err(failed)?;
        let certificate = params.self_signed(&key).map_err(failed)?.pem();
        Authority::load(Pair { certificate, key: key.serialize_pem() })
    }

    /// Uses an existing CA. Its key may be RSA, ECDSA or Ed25519, in PKCS #1, SEC 1 or PKCS #8.
    ///
    /// # Errors
    /// If it is no CA, or the key does not fit.
    pub fn load(pair: Pair) -> Result<Authority, Problem> {
        certified_key(&pair.certificate, &pair.key)?;
        let chain = Certificate::all(CERTIFICATE, &pair.certificate)?;
        if !chain[0].is_ca {
            return Err(Problem(format!("{CERTIFICATE} is not a CA; use a certificate with CA:TRUE")));
        }
        let issuer = Issuer::from_ca_cert_pem(&chain[0].pem(), AnyKey::new(&pair.key)?).map_err(failed)?;
        Ok(Authority { pair, chain, issuer })
    }

    /// Reads a CA from `tls.crt` and `tls.key` in a directory.
    ///
    /// # Errors
    /// If they are missing, or as [`Authority::load`].
    pub fn read(directory: &Path) -> Result<Authority, Problem> {
        let Files { certificate: Some(certificate), key: Some(key), .. } = Files::read(directory)? else {
            return Err(Problem(format!("{CERTIFICATE} or {KEY} is missing; `dtkv cert ca` makes them")));
        };
        Authority::load(Pair { certificate, key })
    }

    /// The cluster of a CA that [`Authority::create`] has made.
    pub fn cluster(&self) -> Option<String> {
        let (_, pem) = x509_parser::pem::parse_x509_pem(self.certificate().pem().as_bytes()).ok()?;
        let parsed = pem.parse_x509().ok()?;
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

    /// Issues a certificate for a name and further DNS names or IP addresses. It expires with the CA at the latest.
    ///
    /// # Errors
    /// If a host is invalid, or the CA has expired.
    pub fn issue(
        &self,
        name: &Name,
        hosts: &[String],
        now: SystemTime,
        lifetime: Duration,
    ) -> Result<Pair, Problem> {
        let end = self.certificate().not_after;
        if end <= now {
            return Err(Problem("the CA has expired; replace it".to_owned()));
        }
        let names: Vec<String> = std::iter::once(name.to_string()).chain(hosts.iter().cloned()).collect();
        names.iter().try_for_each(|name| check_host(name))?;
        let subject = names[0].split('.').next().unwrap_or_default().to_owned();
        let mut params = params(&subject, names, now, end.min(now + lifetime))?;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if matches!(name.role, Role::Node(_)) {
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        let key = KeyPair::generate().map_err(failed)?;
        let mut certificate = params.signed_by(&key, &self.issuer).map_err(failed)?.pem();
        certificate.extend(self.chain.iter().filter(|ca| !ca.is_signed_by(ca)).map(Certificate::pem));
        Ok(Pair { certificate, key: key.serialize_pem() })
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

fn params(
    subject: &str,
    names: Vec<String>,
    now: SystemTime,
    end: SystemTime,
) -> Result<CertificateParams, Problem> {
    let mut params = CertificateParams::new(names).map_err(failed)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, subject);
    (params.not_before, params.not_after) = ((now - BACKDATED).into(), end.into());
    Ok(params)
}

fn failed(error: rcgen::Error) -> Problem {
    Problem(format!("the certificate cannot be made: {error}"))
}

/// A key that rustls has read. rcgen reads only PKCS #8, but cert-manager and OpenSSL also write other formats.
struct AnyKey {
    signer: Box<dyn Signer>,
    public: rcgen::SubjectPublicKeyInfo,
    algorithm: &'static SignatureAlgorithm,
}

impl AnyKey {
    fn new(pem: &str) -> Result<AnyKey, Problem> {
        let unknown =
            || Problem(format!("{KEY} must be RSA with 2048 bits or more, ECDSA P-256 or P-384, or Ed25519"));
        let key =
            rustls::crypto::ring::sign::any_supported_type(&private_key(pem)?).map_err(|_| unknown())?;
        let schemes = [
            (SignatureScheme::ECDSA_NISTP256_SHA256, &rcgen::PKCS_ECDSA_P256_SHA256),
            (SignatureScheme::ECDSA_NISTP384_SHA384, &rcgen::PKCS_ECDSA_P384_SHA384),
            (SignatureScheme::ED25519, &rcgen::PKCS_ED25519),
            (SignatureScheme::RSA_PKCS1_SHA256, &rcgen::PKCS_RSA_SHA256),
        ];
        let fits = |(scheme, algorithm)| Some((key.choose_scheme(&[scheme])?, algorithm));
        let (signer, algorithm) = schemes.into_iter().find_map(fits).ok_or_else(unknown)?;
        let public =
            rcgen::SubjectPublicKeyInfo::from_der(&key.public_key().ok_or_else(unknown)?).map_err(failed)?;
        Ok(AnyKey { signer, public, algorithm })
    }
}

impl PublicKeyData for AnyKey {
    fn der_bytes(&self) -> &[u8] {
        self.public.der_bytes()
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.algorithm
    }
}

impl SigningKey for AnyKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        self.signer.sign(message).map_err(|_| rcgen::Error::RemoteKeyError)
    }
}
