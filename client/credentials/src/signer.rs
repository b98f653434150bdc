//! Signs certificates with the key and the exact subject of a CA.
//!
//! rcgen rewrites a subject with repeated attributes, several in one RDN, or rare string types.
//! Verifiers compare the issuer byte for byte. So rcgen only drafts a certificate, and the issuer is put in afterwards.

use crate::flaw::KEYS;
use crate::inspect::Certificate;
use crate::{KEY, Problem};
use rcgen::{CertificateParams, Issuer, KeyIdMethod, KeyPair, PublicKeyData, SignatureAlgorithm, SigningKey};
use rustls::SignatureScheme;
use x509_parser::asn1_rs::{Any, FromDer};

const SEQUENCE: u8 = 0x30;
const BIT_STRING: u8 = 0x03;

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
        let fields = elements(elements(draft.der())?[0])?;
        let [version, serial, algorithm, _issuer, rest @ ..] = &fields[..] else {
            return Err(failed("its draft is incomplete"));
        };
        let body =
            encode(SEQUENCE, &[version, serial, algorithm, ca.parsed().subject().as_raw(), &rest.concat()]);
        let signature = encode(BIT_STRING, &[&[0], &self.key.sign(&body).map_err(failed)?]);
        Certificate::from_der(&encode(SEQUENCE, &[&body, algorithm, &signature]))
    }
}

pub(crate) fn failed(error: impl std::fmt::Display) -> Problem {
    Problem(format!("the certificate cannot be made: {error}"))
}

/// The elements of a sequence in DER, each with its header.
fn elements(sequence: &[u8]) -> Result<Vec<&[u8]>, Problem> {
    let mut rest = Any::from_der(sequence).map_err(failed)?.1.data;
    let mut all = Vec::new();
    while !rest.is_empty() {
        let (after, _) = Any::from_der(rest).map_err(failed)?;
        all.push(&rest[..rest.len() - after.len()]);
        rest = after;
    }
    Ok(all)
}

fn encode(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    if content.len() < 0x80 {
        return [vec![tag, content.len() as u8], content].concat();
    }
    let length: Vec<u8> = content.len().to_be_bytes().into_iter().skip_while(|byte| *byte == 0).collect();
    [vec![tag, 0x80 | length.len() as u8], length, content].concat()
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
