//! OpenID Connect Discovery: reads a provider's configuration and then its keys, both over TLS.

use crate::access::jwt::KeySet;
use dtkv_credentials::oidc::Provider;
use dtkv_node_net::audit::shortened;
use reqwest::redirect::Policy;
use reqwest::{Client, StatusCode};
use rustls::{ClientConfig, RootCertStore};
use serde::Deserialize;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

/// The timeout for each of the two documents.
const TIMEOUT: Duration = Duration::from_secs(10);
const DOCUMENT_BYTES_MAX: usize = 256 << 10;
/// Bounds the CPU time of a forged token, which is tried against every key.
const KEYS_MAX: usize = 100;

#[derive(Deserialize)]
struct Configuration {
    issuer: String,
    jwks_uri: String,
}

pub(super) async fn keys(provider: &Provider) -> Result<KeySet, String> {
    let client = client(provider).await?;
    let url = format!("{}/.well-known/openid-configuration", provider.url.trim_end_matches('/'));
    let Configuration { issuer, jwks_uri } = serde_json::from_slice(&get(&client, &url).await?)
        .map_err(|_| format!("{url} is not JSON with issuer and jwks_uri"))?;
    if issuer != provider.url {
        return Err(format!(
            "it calls itself {}; the url must be exactly that",
            shortened(issuer.as_bytes())
        ));
    }
    let shown = shortened(jwks_uri.as_bytes());
    if !jwks_uri.starts_with("https://") {
        return Err(format!("its jwks_uri {shown} does not begin with https://"));
    }
    let keys = KeySet::parse(&get(&client, &jwks_uri).await?);
    let keys = keys.map_err(|_| format!("{shown} is not a JSON Web Key Set"))?;
    if keys.len() > KEYS_MAX {
        return Err(format!("{shown} has {} keys, and the limit is {KEYS_MAX}", keys.len()));
    }
    Ok(keys)
}

async fn client(provider: &Provider) -> Result<Client, String> {
    let roots = match provider.roots().map_err(|problem| problem.0)? {
        Some(roots) => roots,
        None => dtkv_host::thread::spawn_blocking(public_roots).await.map_err(|error| cause(&error))?,
    };
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    let tls = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()
        .map_err(|error| cause(&error))?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Client::builder()
        .tls_backend_preconfigured(tls)
        .https_only(true)
        .redirect(Policy::none())
        .user_agent(concat!("dtkv-node/", env!("CARGO_PKG_VERSION")))
        .timeout(TIMEOUT)
        .build()
        .map_err(|error| cause(&error))
}

/// The CAs of the system, or built-in ones where it has none, as in our images. Blocks.
fn public_roots() -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if roots.is_empty() {
        roots.add_parsable_certificates(webpki_root_certs::TLS_SERVER_ROOT_CERTS.iter().cloned());
    }
    roots
}

async fn get(client: &Client, url: &str) -> Result<Vec<u8>, String> {
    let shown = shortened(url.as_bytes());
    let failed = |error: reqwest::Error| format!("{shown}: {}", cause(&error));
    let mut response = client.get(url).header("accept", "application/json").send().await.map_err(failed)?;
    if response.status() != StatusCode::OK {
        return Err(format!("{shown} answers with HTTP status {}", response.status()));
    }
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(failed)? {
        if body.len() + chunk.len() > DOCUMENT_BYTES_MAX {
            return Err(format!("{shown} is larger than the limit of {DOCUMENT_BYTES_MAX} bytes"));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

/// The innermost error, since the outer ones only say that a request has failed.
fn cause(error: &(dyn Error + 'static)) -> String {
    match error.source() {
        Some(source) => cause(source),
        None => error.to_string().replace("UnknownIssuer", "its CA is unknown; give it as ca"),
    }
}
