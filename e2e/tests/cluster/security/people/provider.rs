//! A provider whose keys and availability a test controls. `long` has a real one.

use anyhow::Result;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use dtkv_credentials::names::Role;
use dtkv_credentials::{ClientCertificate, Credentials};
use dtkv_e2e::cluster::Cluster;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::SystemTime;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

pub const CONFIGURATION: &str = "/.well-known/openid-configuration";
pub const KEYS: &str = "/keys";

pub struct Key {
    id: String,
    pair: EcdsaKeyPair,
}

fn encode(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

impl Key {
    pub fn new() -> Key {
        let key = EcdsaKeyPair::generate_pkcs8(&ES256, &SystemRandom::new()).expect("a key");
        let pair = EcdsaKeyPair::from_pkcs8(&ES256, key.as_ref()).expect("a key");
        Key { id: rand::random::<u64>().to_string(), pair }
    }

    pub fn public(&self) -> Value {
        let (x, y) = self.pair.public_key().as_ref()[1..].split_at(32);
        json!({"kid": self.id, "kty": "EC", "crv": "P-256", "x": encode(x), "y": encode(y)})
    }

    pub fn sign(&self, claims: &Value) -> String {
        let header = json!({"alg": "ES256", "kid": self.id});
        let signed = format!("{}.{}", encode(header.to_string()), encode(claims.to_string()));
        let signature = self.pair.sign(&SystemRandom::new(), signed.as_bytes()).expect("a signature");
        format!("{signed}.{}", encode(signature))
    }
}

pub struct Provider {
    pub url: String,
    /// The provider's first signing key.
    pub key: Key,
    ca: String,
    state: Arc<Mutex<State>>,
    _server: JoinSet<()>,
}

#[derive(Default)]
struct State {
    /// The documents by path. Other paths get the status 503.
    documents: serde_json::Map<String, Value>,
    connections: usize,
    key_requests: usize,
}

impl Provider {
    pub async fn start(cluster: &Cluster) -> Result<Provider> {
        let credentials = Credentials::new(cluster.keys().files(Role::Node(99), SystemTime::now())?)?;
        let tls = TlsAcceptor::from(credentials.server_config(ClientCertificate::Ignored, "http/1.1")?);
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("https://{}", listener.local_addr()?);
        let state = Arc::<Mutex<State>>::default();
        let mut server = JoinSet::new();
        let shared = state.clone();
        server.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                shared.lock().connections += 1;
                tokio::spawn(answer(stream, tls.clone(), shared.clone()));
            }
        });
        let provider =
            Provider { url, key: Key::new(), ca: cluster.keys().trusted.clone(), state, _server: server };
        provider.publish(&[&provider.key]);
        Ok(provider)
    }

    pub fn publish(&self, keys: &[&Key]) {
        self.serve(KEYS, json!({"keys": Vec::from_iter(keys.iter().map(|key| key.public()))}));
        self.serve(CONFIGURATION, json!({"issuer": self.url, "jwks_uri": format!("{}{KEYS}", self.url)}));
    }

    pub fn serve(&self, path: &str, document: Value) {
        self.state.lock().documents.insert(path.to_owned(), document);
    }

    pub fn fail(&self) {
        self.state.lock().documents.clear();
    }

    pub fn connections(&self) -> usize {
        self.state.lock().connections
    }

    pub fn key_requests(&self) -> usize {
        self.state.lock().key_requests
    }

    /// The provider's section of the access file, without a CA or keys.
    pub fn bare_section(&self, name: &str) -> String {
        format!("[[oidc]]\nname = '{name}'\nurl = '{}'\naudiences = ['console', 'dtkv']\n", self.url)
    }

    pub fn section(&self, name: &str) -> String {
        format!("{}ca = '''{}'''\n", self.bare_section(name), self.ca)
    }

    pub fn static_section(&self, name: &str) -> String {
        format!("{}keys = '{}'\n", self.bare_section(name), json!({"keys": [self.key.public()]}))
    }

    /// Valid claims, with these changes.
    pub fn claims(&self, changes: Value) -> Value {
        let mut claims = json!({
            "iss": self.url, "sub": "7", "aud": "dtkv", "exp": u32::MAX,
            "email": "ann@Example.com", "email_verified": true, "groups": ["Everybody", "Shop Team"],
        });
        for (name, value) in changes.as_object().into_iter().flatten() {
            claims[name] = value.clone();
        }
        claims
    }

    pub fn token(&self, changes: Value) -> String {
        self.key.sign(&self.claims(changes))
    }
}

async fn answer(stream: TcpStream, tls: TlsAcceptor, state: Arc<Mutex<State>>) -> Result<()> {
    let mut stream = BufReader::new(tls.accept(stream).await?);
    let mut head = String::new();
    while stream.read_line(&mut head).await? > "\r\n".len() {}
    let path = head.split(' ').nth(1).unwrap_or_default();
    state.lock().key_requests += usize::from(path == KEYS);
    let document = state.lock().documents.get(path).map(Value::to_string);
    let (status, body) = document.map_or((503, String::new()), |body| (200, body));
    let response =
        format!("HTTP/1.1 {status} \r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    stream.write_all(response.as_bytes()).await?;
    Ok(stream.shutdown().await?)
}
