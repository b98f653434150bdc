//! Reads the fields of certificates.

use crate::credentials::certificates;
use crate::{Problem, fingerprint};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use std::net::IpAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;
use x509_parser::time::ASN1Time;

/// A certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// SHA-256 in hex digits, as nodes report it.
    pub fingerprint: String,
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

    /// Whether this CA has signed it, whatever the time.
    pub fn is_signed_by(&self, ca: &Certificate) -> bool {
        let (Ok((_, own)), Ok((_, ca))) =
            (parse_x509_certificate(&self.der), parse_x509_certificate(&ca.der))
        else {
            return false;
        };
        own.issuer() == ca.subject() && own.verify_signature(Some(ca.public_key())).is_ok()
    }

    /// The certificate in PEM.
    pub fn pem(&self) -> String {
        let lines: String = self.der.chunks(48).map(|line| BASE64_STANDARD.encode(line) + "\n").collect();
        format!("-----BEGIN CERTIFICATE-----\n{lines}-----END CERTIFICATE-----\n")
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
