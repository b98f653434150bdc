//! Checked credentials, and every TLS configuration: TLS 1.3 without resumption, because a resumed session skips the
//! check of the certificate. The key exchange is post-quantum (X25519MLKEM768) if the peer supports it.

use crate::flaw::{Flaw, KEYS};
use crate::{CA, CERTIFICATE, Files, KEY, Problem, TOKEN, fingerprint, names, token};
use http::HeaderValue;
use rustls::client::Resumption;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use std::fmt;
use std::sync::{Arc, LazyLock};
use webpki::KeyUsage;

/// An explicit crypto provider. The process-wide default panics unless a program has exactly one provider.
pub(crate) static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
    use aws_lc_rs::cipher_suite::{
        TLS13_AES_128_GCM_SHA256, TLS13_AES_256_GCM_SHA384, TLS13_CHACHA20_POLY1305_SHA256,
    };
    // The fastest first; it is as strong as the keys of the certificates.
    let cipher_suites =
        vec![TLS13_AES_128_GCM_SHA256, TLS13_AES_256_GCM_SHA384, TLS13_CHACHA20_POLY1305_SHA256];
    Arc::new(CryptoProvider { cipher_suites, ..aws_lc_rs::default_provider() })
});

/// Whether a port wants a certificate from its callers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientCertificate {
    /// The port does not ask for a certificate.
    Ignored,
    /// The port asks for a certificate, and verifies it if the caller presents one.
    Optional,
    /// The port refuses callers without a valid certificate.
    Required,
}

/// One version of a directory of credentials. The default has none, and means plaintext.
#[derive(Default)]
pub struct Credentials {
    files: Files,
    trust: Option<Trust>,
    own: Option<Arc<CertifiedKey>>,
    names: Vec<String>,
    authorization: Option<HeaderValue>,
}

struct Trust {
    roots: Arc<RootCertStore>,
    /// In the order of the roots.
    fingerprints: Vec<String>,
    client: Arc<ClientConfig>,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Credentials({:?})", self.files)
    }
}

impl Credentials {
    /// Checks that key and certificate fit, that the certificate leads to a trusted CA, and that it is valid now.
    ///
    /// # Errors
    /// The first thing that is wrong.
    pub fn new(files: Files) -> Result<Credentials, Problem> {
        let credentials = Credentials::unverified(files)?;
        if credentials.own.is_some() {
            credentials.issuer_of(credentials.chain())?;
        }
        Ok(credentials)
    }

    /// Like [`Credentials::new`], but the certificate may be of any CA. A client's `ca.crt` says which nodes it
    /// trusts, and those may trust other CAs.
    ///
    /// # Errors
    /// The first thing that is wrong.
    pub fn for_client(files: Files) -> Result<Credentials, Problem> {
        let credentials = Credentials::unverified(files)?;
        match credentials.verify(credentials.chain(), KeyUsage::client_auth(), UnixTime::now()) {
            Ok(_) | Err(Flaw::UnknownIssuer) => Ok(credentials),
            Err(flaw) => Err(credentials.explain(credentials.chain(), &flaw)),
        }
    }

    pub(crate) fn unverified(files: Files) -> Result<Credentials, Problem> {
        let own = match (&files.certificate, &files.key) {
            (Some(certificate), Some(key)) => Some(Arc::new(certified_key(certificate, key)?)),
            (Some(_), None) => return Err(missing(KEY)),
            (None, Some(_)) => return Err(missing(CERTIFICATE)),
            (None, None) => None,
        };
        if own.is_some() && files.ca.is_none() {
            return Err(missing(CA));
        }
        Ok(Credentials {
            trust: files.ca.as_deref().map(|ca| Trust::new(ca, own.clone())).transpose()?,
            names: own.iter().flat_map(|own| names::of_certificate(&own.cert[0])).collect(),
            authorization: files.token.as_deref().map(authorization).transpose()?,
            own,
            files,
        })
    }

    /// The files from which these credentials were loaded.
    pub fn files(&self) -> &Files {
        &self.files
    }

    /// The own certificate and its intermediate CAs; empty without one.
    pub fn chain(&self) -> &[CertificateDer<'static>] {
        self.own.as_ref().map_or(&[], |own| &own.cert)
    }

    /// The DNS names of the own certificate.
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// Fingerprints of the trusted CAs.
    pub fn authorities(&self) -> &[String] {
        self.trust.as_ref().map_or(&[], |trust| &trust.fingerprints)
    }

    /// The metadata `authorization`, if there is a token.
    pub fn authorization(&self) -> Option<&HeaderValue> {
        self.authorization.as_ref()
    }

    /// The identity that nodes will see, or the [`token::account`] of a person. A token takes precedence over a certificate.
    pub fn identity(&self) -> Option<String> {
        match &self.files.token {
            Some(text) => token::claimed_owner(text.trim()),
            None => names::identity(&self.names),
        }
    }

    /// The fingerprint of the trusted CA to which the chain of a client leads.
    ///
    /// # Errors
    /// If there is none, or the chain is not valid now.
    pub fn issuer_of(&self, chain: &[CertificateDer<'_>]) -> Result<&str, Problem> {
        let verified = self.verify(chain, KeyUsage::client_auth(), UnixTime::now());
        verified.map(|(_, issuer)| issuer).map_err(|flaw| self.explain(chain, &flaw))
    }

    /// Returns the links that lead to a trusted CA, and the fingerprint of that CA.
    pub(crate) fn verify(
        &self,
        chain: &[CertificateDer<'_>],
        usage: KeyUsage,
        now: UnixTime,
    ) -> Result<(Vec<Vec<u8>>, &str), Flaw> {
        let (trust, (leaf, intermediates)) =
            self.trust.as_ref().zip(chain.split_first()).ok_or(Flaw::UnknownIssuer)?;
        let parsed = webpki::EndEntityCert::try_from(leaf).map_err(|error| Flaw::from(&error))?;
        let algorithms = PROVIDER.signature_verification_algorithms.all;
        let roots = &trust.roots.roots;
        let path = parsed.verify_for_usage(algorithms, roots, intermediates, now, usage, None, None);
        let path = path.map_err(|error| Flaw::from(&error))?;
        let at = roots.iter().position(|root| root == path.anchor()).ok_or(Flaw::UnknownIssuer)?;
        let links = path.intermediate_certificates().map(|ca| ca.der().to_vec());
        Ok((std::iter::once(leaf.to_vec()).chain(links).collect(), &trust.fingerprints[at]))
    }

    pub(crate) fn explain(&self, chain: &[CertificateDer<'_>], flaw: &Flaw) -> Problem {
        if chain.is_empty() {
            return missing(CERTIFICATE);
        }
        #[cfg(feature = "manage")]
        if let Some(problem) = self.culprit(chain, flaw) {
            return problem;
        }
        Problem(format!("{CERTIFICATE} {flaw}"))
    }

    /// The configuration for connecting; `None` without a CA.
    pub fn client_config(&self) -> Option<Arc<ClientConfig>> {
        self.trust.as_ref().map(|trust| trust.client.clone())
    }

    /// The configuration for a port that speaks this protocol.
    ///
    /// # Errors
    /// Without a certificate that is valid for servers.
    pub fn server_config(
        &self,
        wanted: ClientCertificate,
        protocol: &str,
    ) -> Result<Arc<ServerConfig>, Problem> {
        let own = self.own.clone().ok_or_else(|| missing(CERTIFICATE))?;
        let trust = self.trust.as_ref().ok_or_else(|| missing(CA))?;
        self.verify(&own.cert, KeyUsage::server_auth(), UnixTime::now())
            .map_err(|flaw| self.explain(&own.cert, &flaw))?;
        let verifier = WebPkiClientVerifier::builder_with_provider(trust.roots.clone(), PROVIDER.clone());
        let verifier = match wanted {
            ClientCertificate::Ignored => Ok(WebPkiClientVerifier::no_client_auth()),
            ClientCertificate::Optional => verifier.allow_unauthenticated().build(),
            ClientCertificate::Required => verifier.build(),
        };
        let mut config = ServerConfig::builder_with_provider(PROVIDER.clone())
            .with_protocol_versions(&[&TLS13])
            .expect("the provider has TLS 1.3")
            .with_client_cert_verifier(
                verifier.map_err(|error| Problem(format!("{CA} cannot be used: {error}")))?,
            )
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
        config.alpn_protocols = vec![protocol.into()];
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Arc::new(config))
    }
}

impl Trust {
    fn new(pem: &str, own: Option<Arc<CertifiedKey>>) -> Result<Trust, Problem> {
        let mut roots = RootCertStore::empty();
        let mut fingerprints = Vec::new();
        for certificate in certificates(CA, pem)? {
            fingerprints.push(fingerprint(&certificate));
            let number = fingerprints.len();
            roots
                .add(certificate)
                .map_err(|_| Problem(format!("certificate {number} in {CA} is malformed; replace it")))?;
        }
        let roots = Arc::new(roots);
        let builder = ClientConfig::builder_with_provider(PROVIDER.clone())
            .with_protocol_versions(&[&TLS13])
            .expect("the provider has TLS 1.3")
            .with_root_certificates(roots.clone());
        let mut client = match own {
            Some(own) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))),
            None => builder.with_no_client_auth(),
        };
        client.alpn_protocols = vec!["h2".into()];
        client.resumption = Resumption::disabled();
        Ok(Trust { roots, fingerprints, client: Arc::new(client) })
    }
}

/// Parses the certificates in a PEM file, which must have at least one.
pub(crate) fn certificates(file: &str, pem: &str) -> Result<Vec<CertificateDer<'static>>, Problem> {
    // `cat` joins files that lack a final line end like this, and the parser would skip the second.
    let pem = pem.replace("----------BEGIN", "-----\n-----BEGIN");
    match CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>() {
        Ok(all) if !all.is_empty() => Ok(all),
        Ok(_) => Err(Problem(format!("{file} has no certificate; it must be PEM, with BEGIN CERTIFICATE"))),
        Err(_) => Err(Problem(format!("{file} is incomplete or damaged; write it again"))),
    }
}

fn private_key(pem: &str) -> Result<PrivateKeyDer<'static>, Problem> {
    // The parser's error may quote the file.
    PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|_| {
        Problem(format!("{KEY} has no complete private key; it must be PEM, without a passphrase"))
    })
}

pub(crate) fn certified_key(certificate: &str, key: &str) -> Result<CertifiedKey, Problem> {
    let chain = certificates(CERTIFICATE, certificate)?;
    let key = aws_lc_rs::sign::any_supported_type(&private_key(key)?).map_err(|_| {
        #[cfg(feature = "manage")]
        if let Ok(own) = crate::inspect::Certificate::from_der(&chain[0])
            && let Some(problem) = crate::chain::unsupported_key(&[own])
        {
            return problem;
        }
        Problem(format!("{KEY} is damaged, or of an unsupported kind; make a new one: {KEYS}"))
    })?;
    let fit =
        |link: &CertificateDer<'static>| CertifiedKey::new(vec![link.clone()], key.clone()).keys_match();
    let Err(error) = fit(&chain[0]) else { return Ok(CertifiedKey::new(chain, key)) };
    Err(Problem(match (chain.iter().position(|link| fit(link).is_ok()), error) {
        (Some(at), _) => format!(
            "{CERTIFICATE} is in the wrong order: {KEY} belongs to certificate {}; put that first, then its CAs",
            at + 1
        ),
        (None, rustls::Error::InvalidCertificate(why)) => format!("{CERTIFICATE} {}", Flaw::from(&why)),
        (None, _) => format!("{KEY} is not the key of {CERTIFICATE}; replace both"),
    }))
}

fn authorization(text: &str) -> Result<HeaderValue, Problem> {
    let text = text.trim();
    let is_valid =
        (1..=token::BYTES_MAX).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic());
    let mut value = match HeaderValue::from_str(&format!("Bearer {text}")) {
        Ok(value) if is_valid => value,
        _ => {
            return Err(Problem(format!(
                "{TOKEN} must hold one token of 1 to {} bytes and nothing else",
                token::BYTES_MAX
            )));
        }
    };
    value.set_sensitive(true);
    Ok(value)
}

fn missing(file: &str) -> Problem {
    Problem(format!("{file} is missing"))
}
