//! A fake cert-manager with a CA issuer. Like the real one, it signs regardless of the CA's constraints and expiry.

use super::*;
use dtkv_credentials::issue::DAY;
use k8s_openapi::ByteString;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use std::time::SystemTime;

const ISSUER: &str = "cert-manager.io/issuer-name";

pub struct Ca {
    signer: CertifiedIssuer<'static, KeyPair>,
    /// The chain that follows the leaf certificate in `tls.crt`.
    chain: String,
    pub root: String,
}

pub fn params(names: Vec<String>, subject: &str, days: u32) -> CertificateParams {
    let mut params = CertificateParams::new(names).expect("names");
    params.distinguished_name.push(DnType::CommonName, subject);
    params.not_before = SystemTime::now().into();
    params.not_after = (SystemTime::now() + days * DAY).into();
    params
}

pub fn key() -> KeyPair {
    KeyPair::generate().expect("a key")
}

fn ca_params(subject: &str, days: u32) -> CertificateParams {
    let mut params = params(Vec::new(), subject, days);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
}

impl Ca {
    /// Creates a CA. All have the same subject, as a renewed CA does.
    pub fn new() -> Ca {
        Ca::with(|_| ())
    }

    pub fn with(change: impl FnOnce(&mut CertificateParams)) -> Ca {
        let mut params = ca_params("company", 90);
        change(&mut params);
        let signer = CertifiedIssuer::self_signed(params, key()).expect("a CA");
        Ca { root: signer.pem(), chain: String::new(), signer }
    }

    pub fn intermediate(&self, days: u32) -> Ca {
        let signer =
            CertifiedIssuer::signed_by(ca_params("issuing", days), key(), &self.signer).expect("a CA");
        Ca { root: self.root.clone(), chain: signer.pem(), signer }
    }

    pub fn has_signed(&self, server: &Server, name: &str) -> bool {
        let first = |pem: &str| inspect::Certificate::all(CERTIFICATE, pem).expect("PEM").remove(0);
        first(&secret(server, name).certificate.expect("a certificate"))
            .is_signed_by(&first(&self.signer.pem()))
    }

    /// Issues the certificates that are missing, or whose Secret names another issuer.
    pub fn issue_due(&self, server: &Server) {
        for name in server.names::<Certificate>() {
            let spec = request(server, &name).spec;
            let issued: Secret = server.get(spec["secretName"].as_str().expect("a name")).expect("a Secret");
            if issued.annotations().get(ISSUER).map(String::as_str) != spec["issuerRef"]["name"].as_str() {
                self.renew(server, &name);
            }
        }
    }

    pub fn renew(&self, server: &Server, name: &str) {
        let spec = request(server, name).spec;
        let all = ["dnsNames", "ipAddresses"].iter().filter_map(|field| spec[field].as_array()).flatten();
        let names = all.filter_map(|name| Some(name.as_str()?.to_owned())).collect();
        let key = key();
        let own = params(names, name, 30).signed_by(&key, &self.signer).expect("signed").pem();
        deliver(server, name, [&(own + &self.chain), &key.serialize_pem(), &self.root]);
    }
}

pub fn request(server: &Server, name: &str) -> Certificate {
    server.get(name).expect("a Certificate")
}

pub fn set_status(server: &Server, name: &str, status: Value) {
    let mut live = request(server, name);
    live.status = status;
    server.put(&live);
}

/// Writes certificate, key and CA into the Secret of a `Certificate`.
pub fn deliver(server: &Server, name: &str, files: [&str; 3]) {
    let spec = request(server, name).spec;
    let text = |value: &Value| value.as_str().expect("a name").to_owned();
    let mut issued: Secret = server.get(&text(&spec["secretName"])).expect("a Secret");
    let keys = [CERTIFICATE, KEY, CA].map(str::to_owned);
    issued.data = Some(keys.into_iter().zip(files.map(|file| ByteString(file.into()))).collect());
    issued.annotations_mut().insert(ISSUER.to_owned(), text(&spec["issuerRef"]["name"]));
    server.put(&issued);
    set_status(server, name, json!({"conditions": [{"type": "Ready", "status": "True"}]}));
}
