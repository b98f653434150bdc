//! Splits and joins DER, for changes to a certificate that leave its other bytes as they are.

use x509_parser::asn1_rs::{Any, FromDer, Tag, ToDer};

/// The content of the first element, without its header.
pub(crate) fn content(der: &[u8]) -> Option<&[u8]> {
    Some(Any::from_der(der).ok()?.1.data)
}

/// The elements of a sequence, each with its header.
pub(crate) fn elements(sequence: &[u8]) -> Option<Vec<&[u8]>> {
    let mut rest = content(sequence)?;
    let mut all = Vec::new();
    while !rest.is_empty() {
        let (after, _) = Any::from_der(rest).ok()?;
        all.push(&rest[..rest.len() - after.len()]);
        rest = after;
    }
    Some(all)
}

pub(crate) fn encode(tag: Tag, parts: &[&[u8]]) -> Vec<u8> {
    Any::from_tag_and_data(tag, &parts.concat()).to_der_vec().expect("writing to a vector cannot fail")
}

/// A certificate from its three elements. The signature lacks its header.
pub(crate) fn certificate(body: &[u8], algorithm: &[u8], signature: &[u8]) -> Vec<u8> {
    // The first byte counts the unused bits.
    let bits = encode(Tag::BitString, &[&[0], signature]);
    encode(Tag::Sequence, &[body, algorithm, &bits])
}
