//! Reads the fields of certificates.

use crate::credentials::{PROVIDER, certificates};
use crate::{CERTIFICATE, Problem, fingerprint};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use std::net::IpAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use x509_parser::certificate::X509Certificate;
use x509_parser::error::X509Error;
use x509_parser::extensions::{GeneralName, GeneralSubtree, ParsedExtension};
use x509_parser::oid_registry as oid;
use x509_parser::parse_x509_certificate;
use x509_parser::public_key::PublicKey;
use x509_parser::time::ASN1Time;

const CURVES: [oid::Oid<'static>; 3] = [oid::OID_EC_P256, oid::OID_NIST_EC_P384, oid::OID_NIST_EC_P521];
const ECDSA_SIGNATURES: [oid::Oid<'static>; 3] =
    [oid::OID_SIG_ECDSA_WITH_SHA256, oid::OID_SIG_ECDSA_WITH_SHA384, oid::OID_SIG_ECDSA_WITH_SHA512];

/// A certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// SHA-256 in hex digits, as nodes report it.
    pub fingerprint: String,
    /// Like `O=Example, CN=Issuing CA`.
    pub subject: String,
    /// The subject of its CA.
    pub issuer: String,
    /// DNS names and IP addresses.
    pub names: Vec<String>,
    /// When it becomes valid.
    pub not_before: SystemTime,
    /// When it expires.
    pub not_after: SystemTime,
    /// Whether it may sign others.
    pub is_ca: bool,
    der: Vec<u8>,
}

impl Certificate {
    /// Reads one certificate in DER.
    ///
    /// # Errors
    /// If it is damaged.
    pub fn from_der(der: &[u8]) -> Result<Certificate, Problem> {
        let (_, parsed) = parse_x509_certificate(der)
            .map_err(|error| Problem(format!("a certificate is damaged: {error}")))?;
        let time = |time: ASN1Time| UNIX_EPOCH + Duration::from_secs(time.timestamp().max(0).unsigned_abs());
        let names = parsed.subject_alternative_name().ok().flatten();
        Ok(Certificate {
            fingerprint: fingerprint(der),
            subject: parsed.subject().to_string(),
            issuer: parsed.issuer().to_string(),
            names: names.iter().flat_map(|names| &names.value.general_names).filter_map(host).collect(),
            not_before: time(parsed.validity().not_before),
            not_after: time(parsed.validity().not_after),
            is_ca: parsed.is_ca(),
            der: der.to_vec(),
        })
    }

    /// Reads all certificates in PEM, at least one. `file` names them in errors.
    ///
    /// # Errors
    /// If there is none, or one is damaged.
    pub fn all(file: &str, pem: &str) -> Result<Vec<Certificate>, Problem> {
        certificates(file, pem)?.iter().map(|der| Certificate::from_der(der)).collect()
    }

    /// Whether `ca` has signed this certificate, regardless of validity periods.
    pub fn is_signed_by(&self, ca: &Certificate) -> bool {
        self.issuer == ca.subject && self.check_signature(ca).is_ok()
    }

    /// Whether the certificate is self-signed.
    pub fn is_root(&self) -> bool {
        self.descends_from(self)
    }

    /// Like [`Certificate::is_signed_by`], but the name is enough if the signature cannot be checked.
    pub(crate) fn descends_from(&self, ca: &Certificate) -> bool {
        self.issuer == ca.subject
            && (self.check_signature(ca) != Err(X509Error::SignatureVerificationError)
                || ca.unsupported_key().is_some())
    }

    fn check_signature(&self, ca: &Certificate) -> Result<(), X509Error> {
        let own = self.parsed();
        let ca = ca.parsed();
        if !ECDSA_SIGNATURES.contains(&own.signature_algorithm.algorithm) {
            return own.verify_signature(Some(ca.public_key()));
        }
        // x509-parser lacks P-521 and ECDSA with SHA-512, which handshakes accept.
        let key: &[u8] = &ca.public_key().subject_public_key.data;
        let content: &[u8] = own.tbs_certificate.as_ref();
        let signature: &[u8] = &own.signature_value.data;
        let algorithms = PROVIDER.signature_verification_algorithms.all;
        let is_valid = algorithms.iter().any(|it| it.verify_signature(key, content, signature).is_ok());
        if is_valid { Ok(()) } else { Err(X509Error::SignatureVerificationError) }
    }

    pub(crate) fn parsed(&self) -> X509Certificate<'_> {
        parse_x509_certificate(&self.der).expect("from_der has parsed it").1
    }

    /// The name of the certificate in messages. A root of X.509 version 1 is not marked as a CA.
    pub(crate) fn title(&self) -> String {
        if self.is_ca || self.is_root() {
            format!("the CA {:?}", self.subject)
        } else {
            CERTIFICATE.to_owned()
        }
    }

    /// The start and the end of its validity, for messages.
    pub(crate) fn dates(&self) -> [String; 2] {
        let validity = self.parsed().validity().clone();
        [validity.not_before, validity.not_after].map(|time| time.to_string())
    }

    pub(crate) fn key_id(&self) -> Option<&[u8]> {
        self.parsed().iter_extensions().find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0),
            _ => None,
        })
    }

    /// Whether its name constraints allow a DNS name or IP address below it.
    pub(crate) fn permits(&self, host: &str) -> bool {
        let [permitted, excluded]: [Vec<bool>; 2] = self
            .constraints()
            .map(|trees| trees.iter().filter_map(|tree| covers(&tree.base, host)).collect());
        (permitted.is_empty() || permitted.contains(&true)) && !excluded.contains(&true)
    }

    pub(crate) fn constrains_subjects(&self) -> bool {
        self.constraints().iter().flatten().any(|tree| matches!(tree.base, GeneralName::DirectoryName(_)))
    }

    /// The permitted names, and the excluded ones.
    fn constraints(&self) -> [Vec<GeneralSubtree<'_>>; 2] {
        let found =
            self.parsed().iter_extensions().find_map(|extension| match extension.parsed_extension() {
                ParsedExtension::NameConstraints(all) => {
                    Some([all.permitted_subtrees.clone(), all.excluded_subtrees.clone()])
                }
                _ => None,
            });
        found.unwrap_or_default().map(Option::unwrap_or_default)
    }

    pub(crate) fn unsupported_key(&self) -> Option<String> {
        let parsed = self.parsed();
        let key = parsed.public_key();
        let kind = &parsed.public_key().algorithm;
        match key.parsed() {
            Ok(PublicKey::RSA(rsa)) => {
                let bits = rsa.modulus.iter().skip_while(|byte| **byte == 0).count() * 8;
                (!(2048..=8192).contains(&bits)).then(|| format!("RSA with {bits} bits"))
            }
            Ok(PublicKey::EC(_)) => {
                match kind.parameters().and_then(|curve| oid::Oid::try_from(curve).ok()) {
                    Some(curve) if CURVES.contains(&curve) => None,
                    Some(curve) => Some(format!("ECDSA with the curve {curve}")),
                    None => Some("ECDSA without a named curve".to_owned()),
                }
            }
            _ => (kind.algorithm != oid::OID_SIG_ED25519).then(|| format!("algorithm {}", kind.algorithm)),
        }
    }

    pub(crate) fn unsupported_signature(&self) -> Option<&'static str> {
        match self.parsed().signature_algorithm.algorithm.to_id_string().as_str() {
            "1.2.840.113549.1.1.4" => Some("MD5"),
            "1.2.840.113549.1.1.5" | "1.2.840.10045.4.1" | "1.3.14.3.2.29" => Some("SHA-1"),
            "1.2.840.113549.1.1.14" | "1.2.840.10045.4.3.1" => Some("SHA-224"),
            _ => None,
        }
    }

    /// The certificate in PEM.
    pub fn pem(&self) -> String {
        let lines: String = self.der.chunks(48).map(|line| BASE64_STANDARD.encode(line) + "\n").collect();
        format!("-----BEGIN CERTIFICATE-----\n{lines}-----END CERTIFICATE-----\n")
    }
}

/// Whether a name constraint covers a host (RFC 5280, 4.2.1.10); `None` if it is for another kind of name.
fn covers(base: &GeneralName<'_>, host: &str) -> Option<bool> {
    let is_within = |range: &[u8], address: &[u8]| {
        let (network, mask) = range.split_at(range.len() / 2);
        network.len() == address.len()
            && (0..address.len()).all(|at| (network[at] ^ address[at]) & mask[at] == 0)
    };
    match (base, host.parse()) {
        (GeneralName::IPAddress(range), Ok(IpAddr::V4(address))) => Some(is_within(range, &address.octets())),
        (GeneralName::IPAddress(range), Ok(IpAddr::V6(address))) => Some(is_within(range, &address.octets())),
        (GeneralName::DNSName(domain), Err(_)) => {
            let host = host.to_ascii_lowercase();
            let domain = domain.to_ascii_lowercase();
            Some(
                domain.is_empty()
                    || host == domain
                    || host.ends_with(&format!(".{}", domain.trim_start_matches('.'))),
            )
        }
        _ => None,
    }
}

fn host(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            Some(v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from)).ok()?.to_string())
        }
        _ => None,
    }
}
