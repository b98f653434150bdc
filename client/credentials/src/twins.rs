//! ECDSA signatures are malleable: if `(r, s)` is valid, so is `(r, n - s)`, where `n` is the order of the curve. So the
//! holder of a certificate can compute a *twin* without the CA's key, which is just as valid and has another
//! fingerprint. A revocation by fingerprint must cover both. Verifiers accept only strict DER, which leaves no other way
//! to vary a certificate.

use crate::{der, fingerprint};
use x509_parser::asn1_rs::Tag;
use x509_parser::num_bigint::BigInt;

/// The orders of P-256, P-384 and P-521, in hex.
const ORDERS: [&str; 3] = [
    "ffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551",
    "ffffffffffffffffffffffffffffffffffffffffffffffffc7634d81f4372ddf581a0db248b0a77aecec196accc52973",
    "01fffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffa\
     51868783bf2f966b7fcc0148f709a5d03bb5c9b8899c47aebb6fb71e91386409",
];

/// The fingerprints that the twin of a certificate in DER may have. A certificate does not name the curve of its CA, so
/// there is one for each curve; the wrong ones belong to no valid certificate.
pub fn fingerprints(der: &[u8]) -> Vec<String> {
    candidates(der).iter().map(|twin| fingerprint(twin)).collect()
}

pub(crate) fn candidates(der: &[u8]) -> Vec<Vec<u8>> {
    ORDERS.iter().filter_map(|order| with_negated_s(der, order)).collect()
}

/// Rewrites `SEQUENCE { body, algorithm, BIT STRING { SEQUENCE { r, s } } }`. Returns `None` for another kind of
/// signature.
fn with_negated_s(certificate: &[u8], order: &str) -> Option<Vec<u8>> {
    let [body, algorithm, bits]: [&[u8]; 3] = der::elements(certificate)?.try_into().ok()?;
    // The first byte counts the unused bits.
    let pair = der::content(bits)?.get(1..)?;
    let [r, s]: [&[u8]; 2] = der::elements(pair)?.try_into().ok()?;

    let negated = BigInt::parse_bytes(order.as_bytes(), 16)? - BigInt::from_signed_bytes_be(der::content(s)?);
    let negated = der::encode(Tag::Integer, &[&negated.to_signed_bytes_be()]);
    let signature = der::encode(Tag::Sequence, &[r, &negated]);
    Some(der::certificate(body, algorithm, &signature))
}
