//! Offline verification of JWTs, for ServiceAccounts and OpenID Connect users. The key decides the algorithm, never the
//! token, which rules out algorithm confusion. `jsonwebtoken` checks signatures and audiences, but no times: streams
//! may outlive their tokens, and the library reads a clock of its own.

use super::discovery::Discovery;
use super::people::User;
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use dtkv_credentials::oidc::{Provider, listed_keys};
use dtkv_credentials::{Problem, access_file, token};
use dtkv_node_net::audit::shortened;
use jsonwebtoken::dangerous::insecure_decode_claims;
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, PublicKeyUse, RSAKeyParameters};
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use std::sync::Arc;

/// How far the issuer's clock may be ahead.
const CLOCK_SKEW_SECONDS: u64 = 60;
/// `jsonwebtoken` has no ES512.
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

struct Key {
    published: Jwk,
    algorithm: Algorithm,
    decoded: DecodingKey,
}

/// Whom a token with a valid signature is for.
#[derive(Debug, PartialEq)]
enum Audience {
    Accepted,
    Other,
}

/// Whom a verified token names.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Subject {
    ServiceAccount(String),
    User(User),
}

/// A token whose signature has not been checked.
struct Token<'t> {
    text: &'t str,
    /// Not the library's type, which refuses the algorithms that errors have to name.
    header: Value,
    claims: Claims,
    payload: Value,
}

#[derive(Deserialize)]
struct Claims {
    iss: String,
    sub: String,
    /// Times may have a fraction (RFC 7519).
    exp: f64,
    nbf: Option<f64>,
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
        self.check(token).is_some()
    }

    /// Whom the token is for, if a key of this issuer has signed it.
    fn check(&self, token: &Token<'_>) -> Option<Audience> {
        self.keys().0.iter().find_map(|key| key.check(token, &self.audiences))
    }

    /// Whether the token may be signed by a key that is newer than the cached ones.
    fn may_have_new_key(&self, token: &Token<'_>) -> bool {
        let is_cached = |id: &str| self.keys().0.iter().any(|key| key.id() == Some(id));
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
        let mut keys: Vec<Key> = listed_keys(json)?.into_iter().filter_map(Key::new).collect();
        // Sort, so that a change of order does not look like a key rotation.
        keys.sort_by(|a, b| a.id().cmp(&b.id()));
        Ok(KeySet(keys))
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }
}

impl Key {
    fn new(key: Value) -> Option<Key> {
        let published: Jwk = serde_json::from_value(key).ok()?;
        if published.common.public_key_use == Some(PublicKeyUse::Encryption) {
            return None;
        }
        let (algorithm, decoded) = match &published.algorithm {
            AlgorithmParameters::RSA(rsa) => (Algorithm::RS256, rsa_key(rsa)?),
            AlgorithmParameters::EllipticCurve(point) => {
                let algorithm = match point.curve {
                    EllipticCurve::P256 => Algorithm::ES256,
                    EllipticCurve::P384 => Algorithm::ES384,
                    _ => return None,
                };
                (algorithm, DecodingKey::from_jwk(&published).ok()?)
            }
            _ => return None,
        };
        Some(Key { published, algorithm, decoded })
    }

    fn id(&self) -> Option<&str> {
        self.published.common.key_id.as_deref()
    }

    /// Whom the token is for, if this key has signed it.
    fn check(&self, token: &Token<'_>, audiences: &[String]) -> Option<Audience> {
        let mut validation = Validation::new(self.algorithm);
        validation.validate_exp = false;
        validation.set_required_spec_claims(&["aud"]);
        validation.set_audience(audiences);
        let checked = jsonwebtoken::decode::<IgnoredAny>(token.text, &self.decoded, &validation);
        match checked.map_err(|error| error.into_kind()) {
            Ok(_) => Some(Audience::Accepted),
            // The library checks claims only after the signature.
            Err(ErrorKind::InvalidAudience | ErrorKind::MissingRequiredClaim(_)) => Some(Audience::Other),
            Err(_) => None,
        }
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Key) -> bool {
        self.published == other.published
    }
}

/// Some providers pad the modulus with a zero, which the library refuses. A key of an unsupported size is left out, so
/// that the status warns of it.
fn rsa_key(rsa: &RSAKeyParameters) -> Option<DecodingKey> {
    let modulus: Vec<u8> = decode(&rsa.n)?.into_iter().skip_while(|byte| *byte == 0).collect();
    let exponent = decode(&rsa.e)?;
    (256..=1024).contains(&modulus.len()).then(|| DecodingKey::from_rsa_raw_components(&modulus, &exponent))
}

impl Token<'_> {
    fn parse(text: &str) -> Option<Token<'_>> {
        let (header, _) = text.split_once('.')?;
        let payload: Value = insecure_decode_claims(text).ok()?;
        Some(Token {
            text,
            header: decode(header).and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default(),
            claims: Claims::deserialize(&payload).ok()?,
            payload,
        })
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
    let signers: Vec<(&Issuer, Audience)> =
        named.filter_map(|issuer| Some((issuer, issuer.check(&token)?))).collect();
    let (first, _) = signers.first().ok_or_else(|| why_unsigned(issuers, &token))?;
    // One URL may issue for both ServiceAccounts and people.
    let addressed = signers.iter().filter(|(_, audience)| *audience == Audience::Accepted);
    let subjects = addressed.map(|(issuer, _)| issuer.subject(&token));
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

    /// Made with OpenSSL.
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
    fn a_modulus_may_have_leading_zeros_but_must_be_long_enough() {
        let modulus = decode(MODULUS).unwrap();
        let key = |n: &[u8]| {
            Key::new(serde_json::json!({"kty": "RSA", "n": BASE64_URL_SAFE_NO_PAD.encode(n), "e": "AQAB"}))
        };
        let claims = r#"{"iss":"i","aud":["a"],"sub":"system:serviceaccount:shop:cart","exp":7}"#;
        let signed = [r#"{"alg":"RS256"}"#, claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part)).join(".");
        let text = format!("{signed}.{SIGNATURE}");
        let padded = key(&[vec![0], modulus.clone()].concat()).unwrap();
        assert_eq!(padded.check(&Token::parse(&text).unwrap(), &["a".to_owned()]), Some(Audience::Accepted));
        assert!(key(&modulus[..128]).is_none());
    }

    #[test]
    fn a_token_can_neither_choose_its_algorithm_nor_omit_its_audience() {
        use aws_lc_rs::hmac;
        use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair};
        let encode = |bytes: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(bytes);
        let key = EcdsaKeyPair::generate(&ES256).unwrap();
        let public: &[u8] = key.public_key().as_ref();
        let keys = serde_json::json!({"keys": [
            {"kty": "EC", "crv": "P-256", "x": encode(&public[1..33]), "y": encode(&public[33..])},
            {"kty": "oct", "k": encode(public)},
        ]});
        let issuer = access_file::Issuer { url: "i".into(), audience: "a".into(), keys: keys.to_string() };
        let issuers = [Issuer::new(&issuer).unwrap()];
        let with = |algorithm: &str, audience: &str| {
            let header = format!(r#"{{"alg":"{algorithm}"}}"#);
            let claims = format!(r#"{{"iss":"i",{audience}"sub":"system:serviceaccount:a:b","exp":7}}"#);
            let signed = format!("{}.{}", encode(header.as_bytes()), encode(claims.as_bytes()));
            let signature = match algorithm {
                "HS256" => {
                    encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, public), signed.as_bytes()).as_ref())
                }
                _ => encode(
                    key.sign(&aws_lc_rs::rand::SystemRandom::new(), signed.as_bytes()).unwrap().as_ref(),
                ),
            };
            verify(&issuers, &format!("{signed}.{signature}"), 0)
        };
        assert!(with("ES256", r#""aud":"a","#).is_ok());
        for algorithm in ["HS256", "ES384", "RS256", "none"] {
            assert!(with(algorithm, r#""aud":"a","#).unwrap_err().contains("not signed"), "{algorithm}");
        }
        for audience in ["", r#""aud":null,"#, r#""aud":[],"#, r#""aud":7,"#, r#""aud":["a",7],"#] {
            assert!(with("ES256", audience).unwrap_err().contains("another audience"), "{audience}");
        }
    }

    #[test]
    fn an_es384_key_signs_for_each_issuer_that_lists_it() {
        use aws_lc_rs::signature::{ECDSA_P384_SHA384_FIXED_SIGNING as ES384, EcdsaKeyPair, KeyPair};
        let random = aws_lc_rs::rand::SystemRandom::new();
        let encode = |bytes: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(bytes);
        let key = EcdsaKeyPair::generate_pkcs8(&ES384, &random).unwrap();
        let key = EcdsaKeyPair::from_pkcs8(&ES384, key.as_ref()).unwrap();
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
