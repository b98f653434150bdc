//! Offline verification of JWTs, for ServiceAccounts and OpenID Connect users. The key decides the algorithm, never the
//! token, which rules out algorithm confusion.

use super::discovery::Discovery;
use super::people::User;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED, ECDSA_P384_SHA384_FIXED, RSA_PKCS1_2048_8192_SHA256, RsaPublicKeyComponents,
    UnparsedPublicKey,
};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use dtkv_credentials::oidc::{Provider, listed_keys};
use dtkv_credentials::{Problem, access_file, token};
use dtkv_node_net::audit::shortened;
use serde::Deserialize;
use serde_json::Value;
use std::sync::Arc;

/// How far the issuer's clock may be ahead.
const CLOCK_SKEW_SECONDS: u64 = 60;
/// `ring` has no P-521.
const SUPPORTED: &str = "nodes support RS256 (from 2048 bits), ES256 and ES384, but not ES512";
const MALFORMED: &str = "it is neither one of `dtkv token` nor a JWT with iss, sub, aud and exp, such as an ID token or a projected token";

pub(super) struct Issuer {
    url: String,
    audiences: Vec<String>,
    keys: Keys,
    /// The OpenID Connect settings. `None` for an issuer of ServiceAccount tokens.
    provider: Option<Provider>,
}

enum Keys {
    Static(Arc<KeySet>),
    Discovered(Arc<Discovery>),
}

/// The usable keys of a JSON Web Key Set.
#[derive(Default, PartialEq)]
pub(super) struct KeySet(Vec<Key>);

#[derive(PartialEq)]
struct Key {
    id: Option<String>,
    material: Material,
}

#[derive(PartialEq)]
enum Material {
    Rsa {
        n: Vec<u8>,
        e: Vec<u8>,
    },
    /// An uncompressed point.
    P256(Vec<u8>),
    P384(Vec<u8>),
}

/// Whom a verified token names.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Subject {
    ServiceAccount(String),
    User(User),
}

/// A token whose signature has not been checked.
struct Token<'t> {
    signed: &'t str,
    signature: Vec<u8>,
    header: Value,
    claims: Claims,
    payload: Value,
}

#[derive(Deserialize)]
struct Claims {
    iss: String,
    sub: String,
    aud: AudienceClaim,
    /// Times may have a fraction (RFC 7519).
    exp: f64,
    nbf: Option<f64>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum AudienceClaim {
    One(String),
    Several(Vec<String>),
}

impl Issuer {
    pub fn new(issuer: &access_file::Issuer) -> Result<Issuer, Problem> {
        let keys = Keys::parse(&issuer.url, &issuer.keys)?;
        Ok(Issuer { url: issuer.url.clone(), audiences: vec![issuer.audience.clone()], keys, provider: None })
    }

    /// Creates the issuer for an OpenID Connect provider. Reuses the cached keys from `before`, so that a change of
    /// rules works while the provider is down.
    pub fn of_oidc(provider: &Provider, before: &[Issuer]) -> Result<Issuer, Problem> {
        let cached = before.iter().filter_map(Issuer::discovery).find(|it| it.serves(provider));
        let keys = match (&provider.keys, cached) {
            (Some(text), _) => Keys::parse(&provider.url, text)?,
            (None, Some(cached)) => Keys::Discovered(cached.clone()),
            (None, None) => Keys::Discovered(Arc::new(Discovery::new(provider))),
        };
        let url = provider.url.clone();
        let audiences = provider.audiences.clone();
        Ok(Issuer { url, audiences, keys, provider: Some(provider.clone()) })
    }

    pub fn discovery(&self) -> Option<&Arc<Discovery>> {
        match &self.keys {
            Keys::Static(_) => None,
            Keys::Discovered(discovery) => Some(discovery),
        }
    }

    pub fn warning(&self) -> Option<String> {
        let url = &self.url;
        let is_empty = self.keys().len() == 0;
        if let Some(problem) = self.discovery().and_then(|it| it.problem()) {
            let effect = if is_empty { "its tokens are refused" } else { "the cached keys stay in use" };
            return Some(format!("cannot fetch the keys of the issuer {url}, so {effect}: {problem}"));
        }
        (is_empty && self.discovery().is_none_or(|it| it.has_fetched())).then(|| {
            format!("cannot use any key of the issuer {url}, so its tokens are refused; {SUPPORTED}")
        })
    }

    fn keys(&self) -> Arc<KeySet> {
        match &self.keys {
            Keys::Static(keys) => keys.clone(),
            Keys::Discovered(discovery) => discovery.keys(),
        }
    }

    fn has_signed(&self, token: &Token<'_>) -> bool {
        self.keys().0.iter().any(|key| key.has_signed(token.signed.as_bytes(), &token.signature))
    }

    /// Whether the token may be signed by a key that is newer than the cached ones.
    fn may_have_new_key(&self, token: &Token<'_>) -> bool {
        let is_cached = |id: &str| self.keys().0.iter().any(|key| key.id.as_deref() == Some(id));
        self.url == token.claims.iss
            && self.discovery().is_some()
            && !token.header["kid"].as_str().is_some_and(is_cached)
    }

    fn subject(&self, token: &Token<'_>) -> Result<Subject, String> {
        let Some(provider) = &self.provider else {
            let identity =
                token::service_account(&token.claims.sub).ok_or("its subject is not a ServiceAccount")?;
            return Ok(Subject::ServiceAccount(identity));
        };
        User::from_claims(provider, &token.claims.sub, &token.payload).map(Subject::User)
    }
}

impl Keys {
    fn parse(url: &str, text: &str) -> Result<Keys, Problem> {
        let keys = KeySet::parse(text.as_bytes())
            .map_err(|error| Problem(format!("the keys of {url} are not a JSON Web Key Set: {error}")))?;
        Ok(Keys::Static(Arc::new(keys)))
    }
}

impl KeySet {
    /// Skips unsupported kinds of keys, so that the others are still used.
    pub fn parse(json: &[u8]) -> serde_json::Result<KeySet> {
        let mut keys: Vec<Key> = listed_keys(json)?.iter().filter_map(Key::new).collect();
        // Sort, so that a change of order does not look like a key rotation.
        keys.sort_by(|a, b| a.id.cmp(&b.id));
        Ok(KeySet(keys))
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }
}

impl Key {
    fn new(key: &Value) -> Option<Key> {
        let bytes = |name: &str| decode(key[name].as_str()?);
        let point = || Some([vec![4], bytes("x")?, bytes("y")?].concat());
        let material = match (key["kty"].as_str()?, key["crv"].as_str()) {
            _ if key["use"] == "enc" => return None,
            ("RSA", _) => {
                let n: Vec<u8> = bytes("n")?.into_iter().skip_while(|byte| *byte == 0).collect();
                (256..=1024).contains(&n.len()).then_some(Material::Rsa { n, e: bytes("e")? })?
            }
            ("EC", Some("P-256")) => Material::P256(point()?),
            ("EC", Some("P-384")) => Material::P384(point()?),
            _ => return None,
        };
        Some(Key { id: key["kid"].as_str().map(str::to_owned), material })
    }

    fn has_signed(&self, message: &[u8], signature: &[u8]) -> bool {
        let verified = match &self.material {
            Material::Rsa { n, e } => {
                RsaPublicKeyComponents { n, e }.verify(&RSA_PKCS1_2048_8192_SHA256, message, signature)
            }
            Material::P256(point) => {
                UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, point).verify(message, signature)
            }
            Material::P384(point) => {
                UnparsedPublicKey::new(&ECDSA_P384_SHA384_FIXED, point).verify(message, signature)
            }
        };
        verified.is_ok()
    }
}

impl Token<'_> {
    fn parse(text: &str) -> Option<Token<'_>> {
        let (signed, signature) = text.rsplit_once('.')?;
        let (header, payload) = signed.split_once('.')?;
        let payload = decode(payload)?;
        Some(Token {
            signed,
            signature: decode(signature)?,
            header: decode(header).and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default(),
            claims: serde_json::from_slice(&payload).ok()?,
            payload: serde_json::from_slice(&payload).ok()?,
        })
    }

    fn is_for(&self, issuer: &Issuer) -> bool {
        match &self.claims.aud {
            AudienceClaim::One(audience) => issuer.audiences.contains(audience),
            AudienceClaim::Several(audiences) => audiences.iter().any(|it| issuer.audiences.contains(it)),
        }
    }

    /// The algorithm in the header, if it is not supported. The header is untrusted, so it never selects the
    /// verification.
    fn unsupported_algorithm(&self) -> Option<String> {
        let name = self.header["alg"].as_str().filter(|name| !["RS256", "ES256", "ES384"].contains(name))?;
        Some(shortened(name.as_bytes()))
    }
}

/// Returns the subject and the time of expiry, which the caller has to check.
pub(super) fn verify(issuers: &[Issuer], text: &str, now_seconds: u64) -> Result<(Subject, u64), String> {
    let token = Token::parse(text).ok_or(MALFORMED)?;
    let named = issuers.iter().filter(|issuer| issuer.url == token.claims.iss);
    let signers: Vec<&Issuer> = named.filter(|issuer| issuer.has_signed(&token)).collect();
    let first = signers.first().ok_or_else(|| why_unsigned(issuers, &token))?;
    // One URL may issue for both ServiceAccounts and people.
    let subjects = signers.iter().filter(|issuer| token.is_for(issuer)).map(|issuer| issuer.subject(&token));
    let Some(subject) = subjects.reduce(Result::or) else {
        return Err(format!("it is for another audience; ask for one for {}", first.audiences.join(" or ")));
    };
    if token.claims.nbf.is_some_and(|start| start as u64 > now_seconds + CLOCK_SKEW_SECONDS) {
        return Err("it is not valid yet; check the clock of this node".to_owned());
    }
    Ok((subject?, token.claims.exp as u64))
}

/// The cache whose refresh may bring the key of this token.
pub(super) fn stale_discovery<'i>(issuers: &'i [Issuer], text: &str) -> Option<&'i Arc<Discovery>> {
    let token = Token::parse(text).filter(|token| token.unsupported_algorithm().is_none())?;
    issuers.iter().find(|issuer| issuer.may_have_new_key(&token) && !issuer.has_signed(&token))?.discovery()
}

/// Explains why no key of its issuer verifies a token. Only a token with a valid signature learns what the access file
/// says.
fn why_unsigned(issuers: &[Issuer], token: &Token<'_>) -> String {
    let claimed = shortened(token.claims.iss.as_bytes());
    let mut others = issuers.iter().filter(|issuer| issuer.url != token.claims.iss);
    if let Some(Issuer { url, provider, .. }) = others.find(|issuer| issuer.has_signed(token)) {
        let section = if provider.is_some() { "oidc" } else { "issuer" };
        return format!(
            "its issuer is {claimed}, but the access file has its key under {url}; correct the url, or add an [[{section}]]"
        );
    }
    if let Some(algorithm) = token.unsupported_algorithm() {
        return format!("it is not signed in a supported way ({algorithm}); {SUPPORTED}");
    }
    match issuers.iter().find(|issuer| issuer.may_have_new_key(token)).and_then(Issuer::discovery) {
        Some(discovery) if discovery.problem().is_some() || !discovery.has_fetched() => {
            format!(
                "this node lacks its key, and cannot fetch the keys of {claimed} now; `dtkv status` says why"
            )
        }
        Some(_) => format!(
            "it is not signed by a current key of {claimed}; if the key is new, try again in a few seconds"
        ),
        None => format!("it is not signed by a key that this node has for its issuer {claimed}"),
    }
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
        assert_eq!(with(claims), Ok((Subject::ServiceAccount("sa:shop/cart".to_owned()), 7)));
        assert!(with(&claims.replace("cart", "bank")).unwrap_err().contains("not signed"));
    }

    #[test]
    fn an_es384_key_signs_for_each_issuer_that_lists_it() {
        use aws_lc_rs::signature::{ECDSA_P384_SHA384_FIXED_SIGNING as ES384, EcdsaKeyPair, KeyPair};
        let random = aws_lc_rs::rand::SystemRandom::new();
        let encode = |bytes: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(bytes);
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
