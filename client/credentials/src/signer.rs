//! Signs certificates with the key and the exact subject of a CA.
//!
//! rcgen rewrites a subject with repeated attributes, several in one RDN, or rare string types.
//! Verifiers compare the issuer byte for byte. So rcgen only drafts a certificate, and the issuer is put in afterwards.

use crate::flaw::KEYS;
use crate::inspect::Certificate;
use crate::{KEY, Problem, der};
use rcgen::{CertificateParams, Issuer, KeyIdMethod, KeyPair, PublicKeyData, SignatureAlgorithm, SigningKey};
use rustls::SignatureScheme;
use x509_parser::asn1_rs::Tag;

pub(crate) struct Signer {
    key: Box<dyn rustls::sign::Signer>,
    algorithm: &'static SignatureAlgorithm,
}

impl Signer {
    pub fn new(key: &dyn rustls::sign::SigningKey) -> Result<Signer, Problem> {
        let schemes = [
            (SignatureScheme::ECDSA_NISTP256_SHA256, &rcgen::PKCS_ECDSA_P256_SHA256),
            (SignatureScheme::ECDSA_NISTP384_SHA384, &rcgen::PKCS_ECDSA_P384_SHA384),
            (SignatureScheme::ECDSA_NISTP521_SHA512, &rcgen::PKCS_ECDSA_P521_SHA512),
            (SignatureScheme::ED25519, &rcgen::PKCS_ED25519),
            (SignatureScheme::RSA_PKCS1_SHA256, &rcgen::PKCS_RSA_SHA256),
        ];
        let fits = |(scheme, algorithm)| Some(Signer { key: key.choose_scheme(&[scheme])?, algorithm });
        schemes.into_iter().find_map(fits).ok_or_else(|| Problem(format!("{KEY} must be {KEYS}")))
    }

    pub fn sign(
        &self,
        mut leaf: CertificateParams,
        key: &KeyPair,
        ca: &Certificate,
    ) -> Result<Certificate, Problem> {
        let mut issuer = CertificateParams::default();
        if let Some(id) = ca.key_id() {
            issuer.key_identifier_method = KeyIdMethod::PreSpecified(id.to_vec());
            leaf.use_authority_key_identifier_extension = true;
        }
        let draft = leaf.signed_by(key, &Issuer::new(issuer, Unsigned(self.algorithm))).map_err(failed)?;
        let fields = der::elements(draft.der()).and_then(|parts| der::elements(parts.first().copied()?));
        let Some([version, serial, algorithm, _issuer, rest @ ..]) = fields.as_deref() else {
            return Err(failed("its draft is incomplete"));
        };
        let body = der::encode(
            Tag::Sequence,
            &[version, serial, algorithm, ca.parsed().subject().as_raw(), &rest.concat()],
        );
        let signature = self.key.sign(&body).map_err(failed)?;
        Certificate::from_der(&der::certificate(&body, algorithm, &signature))
    }
}

pub(crate) fn failed(error: impl std::fmt::Display) -> Problem {
    Problem(format!("the certificate cannot be made: {error}"))
}

/// Gives a draft its algorithm, but no signature.
struct Unsigned(&'static SignatureAlgorithm);

impl PublicKeyData for Unsigned {
    fn der_bytes(&self) -> &[u8] {
        &[]
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.0
    }
}

impl SigningKey for Unsigned {
    fn sign(&self, _: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        Ok(Vec::new())
    }
}
