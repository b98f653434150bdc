//! Bearer tokens: those of ServiceAccounts and of people, and static ones. All name their holder, so a client knows
//! its ids without asking.

use crate::names::is_label;
use crate::{Problem, hex, is_256_bits, sha256};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;

/// Maximum length of a token. Entra ID lists up to 200 groups, in about 12 KiB. The other headers of a call must fit
/// beside it into the 16 KiB that nodes allow with HTTP/2.
pub const BYTES_MAX: usize = 14 << 10;
pub(crate) const STATIC: &str = "dtkv_";

/// A new static token, `dtkv_NAME_` and 256 random bits.
///
/// # Errors
/// If the name is not a DNS name in lower case.
pub fn generate(name: &str) -> Result<String, Problem> {
    check_name(name)?;
    Ok(format!("{STATIC}{name}_{}", hex(&rand::random::<[u8; 32]>())))
}

/// Checks the name of a static token or client certificate.
///
/// # Errors
/// If it is not a DNS name in lower case.
pub fn check_name(name: &str) -> Result<(), Problem> {
    if name.len() <= 128 && name.split('.').all(is_label) {
        return Ok(());
    }
    Err(Problem(format!(
        "{name:?} is not a valid name; use at most 128 lowercase letters, digits, hyphens and dots, as in a DNS name"
    )))
}

/// The hash that the access file stores in place of a static token.
pub fn hash(token: &str) -> String {
    format!("sha256:{}", hex(&sha256(token.as_bytes())))
}

/// The first 16 hex digits of the [`hash`] of an accepted token, which identify it in the audit log.
///
/// Any part of a hash lets its readers test guesses offline. So the result is `None` for a static token without the 64
/// hex digits that [`generate`] gives it. Other tokens contain a signature, which cannot be guessed.
pub fn fingerprint(token: &str) -> Option<String> {
    let secret = token.strip_prefix(STATIC).and_then(|rest| rest.split_once('_'));
    let is_strong = secret.is_none_or(|(_, secret)| is_256_bits(secret));
    is_strong.then(|| hex(&sha256(token.as_bytes())[..8]))
}

/// The name in a static token; `None` for other tokens.
pub fn static_name(token: &str) -> Option<&str> {
    Some(token.strip_prefix(STATIC)?.split_once('_')?.0)
}

/// The identity for the subject of a ServiceAccount's token.
pub fn service_account(subject: &str) -> Option<String> {
    let (namespace, name) = subject.strip_prefix("system:serviceaccount:")?.split_once(':')?;
    Some(format!("sa:{namespace}/{name}"))
}

/// The string from which the client ids of a person are derived. Only nodes know which claim names the user, but
/// clients can read issuer and subject. Stored nodes contain such ids, so this must never change.
pub fn account(issuer: &str, subject: &str) -> String {
    format!("oidc:{issuer}#{subject}")
}

/// The identity that a token claims; `None` for that of a person. Nothing is verified.
pub fn claimed_identity(token: &str) -> Option<String> {
    match static_name(token) {
        Some(name) => Some(format!("token:{name}")),
        None => service_account(claims(token)?["sub"].as_str()?),
    }
}

/// The string from which the client ids of a token's holder are derived: its identity, or the [`account`] of a person.
/// Nothing is verified.
pub fn claimed_owner(token: &str) -> Option<String> {
    claimed_identity(token).or_else(|| {
        let claims = claims(token)?;
        Some(account(claims["iss"].as_str()?, claims["sub"].as_str()?))
    })
}

/// When a token claims to expire, in seconds since the Unix epoch.
pub fn claimed_expiry(token: &str) -> Option<u64> {
    Some(claims(token)?["exp"].as_f64()? as u64)
}

fn claims(token: &str) -> Option<serde_json::Value> {
    serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fingerprint_begins_the_hash_and_a_guessable_token_has_none() {
        for token in [generate("a").unwrap(), "header.claims.signature".to_owned()] {
            assert_eq!(fingerprint(&token).as_deref(), hash(&token).get(7..23));
        }
        for secret in [String::new(), "hunter2".to_owned(), "1".repeat(63), "password".repeat(8)] {
            assert_eq!(fingerprint(&format!("dtkv_a_{secret}")), None, "{secret}");
        }
    }
}
