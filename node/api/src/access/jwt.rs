//! Verifies the tokens of ServiceAccounts offline. The key decides the algorithm, never the token.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use dtkv_credentials::{Problem, access_file, token};
use dtkv_node_net::audit::shortened;
use ring::signature::{
    ECDSA_P256_SHA256_FIXED, ECDSA_P384_SHA384_FIXED, RSA_PKCS1_2048_8192_SHA256, RsaPublicKeyComponents,
    UnparsedPublicKey,
};
use serde::Deserialize;

/// How far the issuer's clock may be ahead.
const CLOCK_SKEW_SECONDS: u64 = 60;
/// `ring` has no P-521.
const SUPPORTED: &str = "nodes support RS256 (from 2048 bits), ES256 and ES384, but not ES512";

pub(super) struct Issuer {
    url: String,
    audience: String,
    keys: Vec<Key>,
}

enum Key {
    Rs256(RsaPublicKeyComponents<Vec<u8>>),
    Ecdsa(UnparsedPublicKey<Vec<u8>>),
}

#[derive(Deserialize)]
struct KeySet {
    keys: Vec<serde_json::Value>,
}

#[derive(Deserialize)]
struct Claims {
    iss: String,
    sub: String,
    aud: AudienceClaim,
    exp: u64,
    #[serde(default)]
    nbf: u64,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum AudienceClaim {
    One(String),
    Several(Vec<String>),
}

impl Issuer {
    /// Skips unsupported kinds of keys, so that the rest of the file is still used.
    pub fn new(issuer: &access_file::Issuer) -> Result<Issuer, Problem> {
        let set: KeySet = serde_json::from_str(&issuer.keys).map_err(|error| {
            Problem(format!("the keys of {} are not a JSON Web Key Set: {error}", issuer.url))
        })?;
        let keys = set.keys.iter().filter_map(Key::new).collect();
        Ok(Issuer { url: issuer.url.clone(), audience: issuer.audience.clone(), keys })
    }

    pub fn warning(&self) -> Option<String> {
        let url = &self.url;
        self.keys.is_empty().then(|| {
            format!("cannot use any key of the issuer {url}, so its tokens are refused; {SUPPORTED}")
        })
    }
}

impl Key {
    fn new(key: &serde_json::Value) -> Option<Key> {
        let bytes = |name: &str| decode(key[name].as_str()?);
        match key["kty"].as_str()? {
            "RSA" => {
                let n: Vec<u8> = bytes("n")?.into_iter().skip_while(|byte| *byte == 0).collect();
                (256..=1024)
                    .contains(&n.len())
                    .then_some(Key::Rs256(RsaPublicKeyComponents { n, e: bytes("e")? }))
            }
            "EC" => {
                let algorithm = match key["crv"].as_str()? {
                    "P-256" => &ECDSA_P256_SHA256_FIXED,
                    "P-384" => &ECDSA_P384_SHA384_FIXED,
                    _ => return None,
                };
                let uncompressed = [vec![4], bytes("x")?, bytes("y")?].concat();
                Some(Key::Ecdsa(UnparsedPublicKey::new(algorithm, uncompressed)))
            }
            _ => None,
        }
    }

    fn has_signed(&self, message: &[u8], signature: &[u8]) -> bool {
        match self {
            Key::Rs256(key) => key.verify(&RSA_PKCS1_2048_8192_SHA256, message, signature).is_ok(),
            Key::Ecdsa(key) => key.verify(message, signature).is_ok(),
        }
    }
}

/// Returns the identity and the time of expiry, which the caller has to check.
pub(super) fn verify(issuers: &[Issuer], text: &str, now_seconds: u64) -> Result<(String, u64), String> {
    let (signed, claims, signature) =
        split(text).ok_or("it is neither one of `dtkv token` nor a projected token of a ServiceAccount")?;
    let has_signed =
        |issuer: &&Issuer| issuer.keys.iter().any(|key| key.has_signed(signed.as_bytes(), &signature));
    let (named, others): (Vec<_>, Vec<_>) = issuers.iter().partition(|issuer| issuer.url == claims.iss);
    let signers: Vec<&Issuer> = named.into_iter().filter(has_signed).collect();
    let Some(first) = signers.first() else {
        let claimed = shortened(claims.iss.as_bytes());
        // Only the holder of a real token learns what the file says.
        return Err(match (others.into_iter().find(has_signed), unsupported_algorithm(signed)) {
            (Some(Issuer { url, .. }), _) => format!(
                "its issuer is {claimed}, but the access file has its key under {url}; correct the url, or add an [[issuer]]"
            ),
            (None, Some(algorithm)) => {
                format!("it is not signed in a supported way ({algorithm}); {SUPPORTED}")
            }
            (None, None) => {
                format!("it is not signed by a key that the access file has for its issuer {claimed}")
            }
        });
    };
    let audiences = match &claims.aud {
        AudienceClaim::One(audience) => std::slice::from_ref(audience),
        AudienceClaim::Several(audiences) => audiences,
    };
    if !signers.iter().any(|issuer| audiences.contains(&issuer.audience)) {
        return Err(format!("it is for another audience; ask for one for {}", first.audience));
    }
    if claims.nbf > now_seconds + CLOCK_SKEW_SECONDS {
        return Err("it is not valid yet; check the clock of this node".to_owned());
    }
    Ok((token::service_account(&claims.sub).ok_or("its subject is not a ServiceAccount")?, claims.exp))
}

/// Only for messages.
fn unsupported_algorithm(signed: &str) -> Option<String> {
    let header: serde_json::Value = serde_json::from_slice(&decode(signed.split_once('.')?.0)?).ok()?;
    let name = header["alg"].as_str().filter(|name| !["RS256", "ES256", "ES384"].contains(name))?;
    Some(shortened(name.as_bytes()))
}

fn split(text: &str) -> Option<(&str, Claims, Vec<u8>)> {
    let (signed, signature) = text.rsplit_once('.')?;
    let claims = serde_json::from_slice(&decode(signed.split_once('.')?.1)?).ok()?;
    Some((signed, claims, decode(signature)?))
}

fn decode(text: &str) -> Option<Vec<u8>> {
    BASE64_URL_SAFE_NO_PAD.decode(text).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Made with OpenSSL, because `ring` makes no RSA keys.
    const MODULUS: &str = "\
        1UL8WKaf_pxhtVXcyZOIWNSuEZGWHK7ZfU2HZuP-PtVIYv0Od1CSKiLGlSagUKUMkTyzPDD3B67PtGlNOuRFDGWPG4V9qZTojE6p\
        U3oHXB45d65ThdPQe9qA4TLB2Y3pEE22TeGNTIUYpMfhFl7pZXOQsRcuPsOAP6C37evTkiHWW2-4RCMRov0xV9pMbvgMpJWUCKXp\
        zbMLwY-LjgVWy9ZWambE2CSLTcYkqbguWKstOh6xtKNgQ2gHnNEr070EmWDv9LfdLUPNyNG-fPQkOjr_u3Xj0qqHHN_DKU7hPAj_\
        OaOLv7jANtw3-Qbsvof0f6Sa65mNq0hLhlw8SM8V8Q";
    const SIGNATURE: &str = "\
        WlBbDFO-lCWYlcP8ra8L5sG4JJ4PO1PBhoXSspfA0rT9Nf91o6NBX0jHXlnVQ3jytUoSoPmio_MkwPgCZ9TdClOhEADeL3QdMYVe\
        A9rRhuYx8W1_RLimmyGbGjcana-w5KMUtEprxAT5IDdfzrO3exDLPpProgRFn-7YlJ2Zt6P4UVW2ndEpm0PdrwTH2PeTl47CmSgv\
        2N26kvRTmcRJwmRv_CqZvD4DYfzrqhtvbKKraOYB9PA-fyiQeHx4jMrG8fhIfFwZ1-_SkkXUhdL7RcTDcqLAlo2UdcG-io---6yn\
        aXGWN_cV3MF1se7B_ktv3MqhdNjSezKcIj6Zrd3e5Q";

    #[test]
    fn an_rsa_key_accepts_only_what_it_has_signed() {
        let keys = serde_json::json!({"keys": [{"kty": "RSA", "n": MODULUS, "e": "AQAB"}]}).to_string();
        let issuers =
            [Issuer::new(&access_file::Issuer { url: "i".into(), audience: "a".into(), keys }).unwrap()];
        let claims = r#"{"iss":"i","aud":["a"],"sub":"system:serviceaccount:shop:cart","exp":7}"#;
        let with = |claims: &str| {
            let signed =
                [r#"{"alg":"RS256"}"#, claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part)).join(".");
            verify(&issuers, &format!("{signed}.{SIGNATURE}"), 0)
        };
        assert_eq!(with(claims), Ok(("sa:shop/cart".to_owned(), 7)));
        assert!(with(&claims.replace("cart", "bank")).unwrap_err().contains("not signed"));
    }

    #[test]
    fn an_es384_key_signs_for_each_issuer_that_lists_it() {
        use ring::signature::{ECDSA_P384_SHA384_FIXED_SIGNING as ES384, EcdsaKeyPair, KeyPair};
        let (random, encode) =
            (ring::rand::SystemRandom::new(), |bytes: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(bytes));
        let key = EcdsaKeyPair::generate_pkcs8(&ES384, &random).unwrap();
        let key = EcdsaKeyPair::from_pkcs8(&ES384, key.as_ref(), &random).unwrap();
        let (x, y) = key.public_key().as_ref()[1..].split_at(48);
        let keys =
            serde_json::json!({"keys": [{"kty": "EC", "crv": "P-384", "x": encode(x), "y": encode(y)}]});
        let issuers = ["old", "new"].map(|url| {
            Issuer::new(&access_file::Issuer {
                url: url.into(),
                audience: "a".into(),
                keys: keys.to_string(),
            })
            .unwrap()
        });
        let of = |url: &str| {
            let claims = format!(r#"{{"iss":"{url}","aud":"a","sub":"system:serviceaccount:a:b","exp":7}}"#);
            let signed = format!("{}.{}", encode(br#"{"alg":"ES384"}"#), encode(claims.as_bytes()));
            let signature = encode(key.sign(&random, signed.as_bytes()).unwrap().as_ref());
            verify(&issuers, &format!("{signed}.{signature}"), 0)
        };
        assert!(of("old").is_ok() && of("new").is_ok());
        assert!(of("other").unwrap_err().contains("is other, but the access file has its key under old"));
    }
}
