//! ECDSA signatures are malleable: if `(r, s)` is valid, so is `(r, n - s)`, where `n` is the order of the curve. So the
//! holder of a certificate can compute a *twin* without the CA's key, which is just as valid and has another
//! fingerprint. A revocation by fingerprint must cover both. Verifiers accept only strict DER, which leaves no other way
//! to vary a certificate.

use crate::fingerprint;
use x509_parser::num_bigint::BigInt;

/// The orders of P-256, P-384 and P-521, in hex.
const ORDERS: [&str; 3] = [
    "ffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551",
    "ffffffffffffffffffffffffffffffffffffffffffffffffc7634d81f4372ddf581a0db248b0a77aecec196accc52973",
    "01fffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffa\
     51868783bf2f966b7fcc0148f709a5d03bb5c9b8899c47aebb6fb71e91386409",
];
const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const SEQUENCE: u8 = 0x30;

/// The fingerprints that the twin of a certificate in DER may have. A certificate does not name the curve of its CA, so
/// there is one for each curve; the wrong ones belong to no valid certificate.
pub fn fingerprints(der: &[u8]) -> Vec<String> {
    candidates(der).iter().map(|twin| fingerprint(twin)).collect()
}

pub(crate) fn candidates(der: &[u8]) -> Vec<Vec<u8>> {
    ORDERS.iter().filter_map(|order| with_negated_s(der, order)).collect()
}

/// Rewrites `SEQUENCE { content, algorithm, BIT STRING { SEQUENCE { r, s } } }`. Returns `None` for another kind of
/// signature.
fn with_negated_s(der: &[u8], order: &str) -> Option<Vec<u8>> {
    let (body, _) = split(SEQUENCE, der)?;
    let (_, after_content) = split(SEQUENCE, body)?;
    let (_, signature) = split(SEQUENCE, after_content)?;
    let (bits, _) = split(BIT_STRING, signature)?;
    // The first byte counts the unused bits.
    let (pair, _) = split(SEQUENCE, bits.get(1..)?)?;
    let (r, after_r) = split(INTEGER, pair)?;
    let (s, _) = split(INTEGER, after_r)?;

    let negated = BigInt::parse_bytes(order.as_bytes(), 16)? - BigInt::from_signed_bytes_be(s);
    let pair = [encode(INTEGER, r), encode(INTEGER, &negated.to_signed_bytes_be())].concat();
    let bits = [vec![0], encode(SEQUENCE, &pair)].concat();
    let mut twin = body[..body.len() - signature.len()].to_vec();
    twin.extend(encode(BIT_STRING, &bits));
    Some(encode(SEQUENCE, &twin))
}

/// The content of the first DER element, if that has this tag, and the bytes after the element.
fn split(tag: u8, der: &[u8]) -> Option<(&[u8], &[u8])> {
    let (&first, rest) = der.strip_prefix(&[tag])?.split_first()?;
    if first < 0x80 {
        return rest.split_at_checked(usize::from(first));
    }
    let (digits, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
    rest.split_at_checked(digits.iter().fold(0_usize, |length, digit| (length << 8) | usize::from(*digit)))
}

fn encode(tag: u8, content: &[u8]) -> Vec<u8> {
    let mut der = vec![tag];
    if content.len() < 0x80 {
        der.push(content.len() as u8);
    } else {
        let digits: Vec<u8> =
            content.len().to_be_bytes().into_iter().skip_while(|digit| *digit == 0).collect();
        der.push(0x80 | digits.len() as u8);
        der.extend(digits);
    }
    der.extend_from_slice(content);
    der
}
