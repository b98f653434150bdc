//! From `spec.access.revokedCertificates` to the access file and to new certificates.

use super::rights::{grant, rules};
use super::*;
use dtkv_credentials::twins;

async fn cluster_of(version: &str, access_mode: &str) -> (Server, Arc<Context>) {
    let (server, context) = prepared(json!({"tls": {"mode": "Required"}, "access": {"mode": access_mode}}));
    edit(&server, |spec| spec.version = version.to_owned());
    grant(&server, "app", "orders", json!([{"certificate": {"secretName": "ci"}}]), "");
    often(&context).await;
    (server, context)
}

pub fn revoke(server: &Server, fingerprints: &[String]) {
    edit(server, |spec| spec.access.get_or_insert_default().revoked_certificates = fingerprints.to_vec());
}

/// The certificate in a Secret, in DER.
pub fn certificate(server: &Server, name: &str) -> Vec<u8> {
    let files = Files { ca: Some(file(server, "orders-trust", CA)), ..secret(server, name) };
    Credentials::new(files).expect("usable").chain()[0].to_vec()
}

fn set_node_version(server: &Server, version: &str) {
    let mut node: DtKvNode = server.get("orders-2").expect("a node");
    node.status.get_or_insert_default().version = Some(version.to_owned());
    server.put(&node);
}

#[tokio::test]
async fn revocations_wait_until_every_node_knows_them_and_the_condition_says_so() {
    let (server, context) = cluster_of("0.26.0", "Off").await;
    revoke(&server, &[["AB"; 32].join(":")]);
    for (specified, of_node, is_written) in
        [("0.26.0", "0.26.0", false), ("0.27.0", "0.26.0", false), ("0.27.0", "0.27.0", true)]
    {
        edit(&server, |spec| spec.version = specified.to_owned());
        set_node_version(&server, of_node);
        once(&context).await.expect("a reconcile");
        let text = file(&server, "orders-access", names::ACCESS_FILE);
        let (status, reason, message) = condition_of(&server, condition::ACCESS_READY);
        assert_eq!(text.contains("revoked"), is_written, "{text}");
        // No node answers, so none has loaded the file.
        let expected = if is_written { "Loading" } else { "NodesTooOld" };
        assert_eq!((status.as_str(), reason.as_str()), ("False", expected), "{message}");
    }
    assert_eq!(rules(&server).revoked.certificates, ["ab".repeat(32)]);

    revoke(&server, &[]);
    once(&context).await.expect("a reconcile");
    assert!(rules(&server).revoked.is_empty());
    assert_eq!(condition_of(&server, condition::ACCESS_READY).0, "");
}

#[tokio::test]
async fn no_other_mistake_or_failure_delays_a_revocation() {
    let (server, context) = cluster_of("0.27.0", "Enforce").await;
    edit(&server, |spec| spec.resources.requests = quantities("memory", "much"));
    revoke(&server, &["ab".repeat(32), "cert:ci".to_owned()]);
    once(&context).await.expect("a reconcile");
    assert_eq!(rules(&server).revoked.certificates, ["ab".repeat(32)]);
    assert!(condition_of(&server, condition::ACCESS_READY).2.contains("revokedCertificates[1] is left out"));

    server.refuse(Method::GET, "/dtkvaccesses");
    revoke(&server, &["cd".repeat(32)]);
    once(&context).await.expect("a reconcile");
    assert_eq!(rules(&server).revoked.certificates, ["cd".repeat(32)]);
}

#[tokio::test]
async fn a_revoked_certificate_is_replaced_in_its_secret_whichever_twin_is_listed() {
    let (server, context) = cluster_of("0.27.0", "Enforce").await;
    let all = || ["ci", "orders-operator-tls", "orders-1-tls"].map(|name| certificate(&server, name));
    let [client, operator, node] = all();
    let old_key = secret(&server, "ci").key;
    revoke(&server, &[vec![fingerprint(&client)], twins::fingerprints(&operator)].concat());
    once(&context).await.expect("a reconcile");
    let after = all();
    assert!(after[0] != client && after[1] != operator && after[2] == node);
    assert!(secret(&server, "ci").key != old_key);
    assert_at_rest(&server).await;
}

#[tokio::test]
async fn a_cluster_without_tls_says_that_it_revokes_nothing() {
    let (server, context) = running(json!({"tls": {"mode": "Disabled"}, "access": {"mode": "Off"}})).await;
    revoke(&server, &["ab".repeat(32)]);
    once(&context).await.expect("a reconcile");
    assert_eq!(condition_of(&server, condition::ACCESS_READY).1, "TlsDisabled");
}
