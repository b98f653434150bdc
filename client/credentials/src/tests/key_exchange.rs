//! The key exchange that a handshake negotiates.

use super::{authority, files};
use crate::credentials::certified_key;
use crate::names::Role;
use crate::{ClientCertificate, Credentials};
use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::{default_provider, kx_group};
use rustls::pki_types::ServerName;
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, NamedGroup, RootCertStore, ServerConfig};
use std::sync::Arc;
use std::time::SystemTime;
use tokio_rustls::{TlsAcceptor, TlsConnector};

async fn negotiated(client: Arc<ClientConfig>, server: Arc<ServerConfig>) -> NamedGroup {
    let (near, far) = tokio::io::duplex(64 << 10);
    let name = ServerName::try_from("n1.c.dtkv.internal").unwrap();
    let connecting = TlsConnector::from(client).connect(name, near);
    let accepting = TlsAcceptor::from(server).accept(far);
    let (connected, _accepted) = tokio::try_join!(connecting, accepting).unwrap();
    connected.get_ref().1.negotiated_key_exchange_group().unwrap().name()
}

#[tokio::test]
async fn the_key_exchange_is_post_quantum_unless_the_peer_lacks_that() {
    let ca = authority();
    let files = files(&ca, Role::Node(1), SystemTime::now());
    let key = certified_key(files.certificate.as_ref().unwrap(), files.key.as_ref().unwrap()).unwrap();
    let key = Arc::new(SingleCertAndKey::from(key));
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(crate::credentials::certificates("", &ca.pair().certificate).unwrap());

    let own = Credentials::new(files).unwrap();
    let client = own.client_config().unwrap();
    let server = own.server_config(ClientCertificate::Optional, "h2").unwrap();
    assert_eq!(negotiated(client.clone(), server.clone()).await, NamedGroup::X25519MLKEM768);

    for group in [kx_group::X25519, kx_group::SECP256R1, kx_group::SECP384R1] {
        let provider = Arc::new(CryptoProvider { kx_groups: vec![group], ..default_provider() });
        let classical_client = ClientConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots.clone())
            .with_no_client_auth();
        assert_eq!(negotiated(Arc::new(classical_client), server.clone()).await, group.name());
        let classical_server = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_cert_resolver(key.clone());
        assert_eq!(negotiated(client.clone(), Arc::new(classical_server)).await, group.name());
    }
}
