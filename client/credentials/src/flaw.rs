//! Why a chain of certificates is refused, in words that name the remedy.

use crate::{CA, CERTIFICATE};
use rustls::CertificateError;
use std::fmt;

/// The keys that both CAs and their certificates may have.
pub(crate) const KEYS: &str = "RSA with 2048 to 8192 bits, ECDSA P-256, P-384 or P-521, or Ed25519";

/// A verifier's reason for a refusal, which does not identify the certificate. Its text continues "the certificate
/// ...".
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Flaw {
    Expired,
    NotValidYet,
    UnknownIssuer,
    Algorithm,
    Usage,
    NameConstraint,
    Other(String),
}

impl From<&webpki::Error> for Flaw {
    fn from(error: &webpki::Error) -> Flaw {
        use webpki::Error::*;
        let other = |text: &str| Flaw::Other(text.to_owned());
        match error {
            CertExpired { .. } | InvalidCertValidity => Flaw::Expired,
            CertNotValidYet { .. } => Flaw::NotValidYet,
            UnknownIssuer | InvalidSignatureForPublicKey => Flaw::UnknownIssuer,
            UnsupportedSignatureAlgorithmContext(_) | UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
                Flaw::Algorithm
            }
            RequiredEkuNotFoundContext(_) | EmptyEkuExtension => Flaw::Usage,
            NameConstraintViolation => Flaw::NameConstraint,
            UnsupportedCertVersion => {
                other("or one of its CAs is X.509 version 1; issue version 3, with a subjectAltName")
            }
            CaUsedAsEndEntity => {
                other("is a CA (CA:TRUE); use a certificate with CA:FALSE that a CA has signed")
            }
            EndEntityUsedAsCa => other("is signed by a certificate that is not a CA; use a CA with CA:TRUE"),
            PathLenConstraintViolated => {
                other("has more intermediate CAs than the pathlen of a CA allows; let a higher CA sign it")
            }
            UnsupportedCriticalExtension => other(
                "or one of its CAs has an unsupported critical extension; issue it with that not critical",
            ),
            error => Flaw::Other(format!("or one of its CAs is malformed ({error}); issue it again")),
        }
    }
}

impl From<&CertificateError> for Flaw {
    fn from(error: &CertificateError) -> Flaw {
        use CertificateError::*;
        let unexplained = || Flaw::Other(format!("is refused: {error}"));
        match error {
            Expired | ExpiredContext { .. } => Flaw::Expired,
            NotValidYet | NotValidYetContext { .. } => Flaw::NotValidYet,
            UnknownIssuer | BadSignature => Flaw::UnknownIssuer,
            UnsupportedSignatureAlgorithmContext { .. }
            | UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => Flaw::Algorithm,
            InvalidPurpose | InvalidPurposeContext { .. } => Flaw::Usage,
            BadEncoding => Flaw::from(&webpki::Error::BadDer),
            Other(other) => other.0.downcast_ref::<webpki::Error>().map_or_else(unexplained, Flaw::from),
            _ => unexplained(),
        }
    }
}

impl fmt::Display for Flaw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Flaw::Expired => f.write_str("or one of its CAs has expired; renew it"),
            Flaw::NotValidYet => f.write_str("or one of its CAs is not valid yet; check the clocks"),
            Flaw::UnknownIssuer => write!(f, "is not signed by a CA in {CA}; add its CA there, or its intermediate CAs to {CERTIFICATE}"),
            Flaw::Algorithm => write!(f, "or one of its CAs has an unsupported signature; sign with SHA-256, SHA-384 or SHA-512, and {KEYS}"),
            Flaw::Usage => f.write_str("or one of its CAs lacks a key usage; clients need `client auth`, and nodes `server auth` as well"),
            Flaw::NameConstraint => f.write_str("has a name that the name constraints of its CA forbid; issue it without that name"),
            Flaw::Other(text) => f.write_str(text),
        }
    }
}
