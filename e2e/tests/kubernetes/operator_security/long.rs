//! Clusters whose certificates come from the real controllers of cert-manager or from a company's CA, and the migration to TLS.

mod cert_manager;
mod company_ca;
mod migration;

use super::{dtkv, file, secret_file, wait_tls};
use anyhow::{Result, ensure};
use dtkv_crds::{DtKvAccess, names};
use dtkv_credentials::inspect::Certificate;
use dtkv_credentials::issue::{Authority, DAY, Pair};
use dtkv_credentials::{CA, CERTIFICATE};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::poll_slowly;
use dtkv_e2e::kubernetes::managed::{GRACE_LIMIT, LONG, Managed, WRITER};
use dtkv_e2e::kubernetes::{Kubernetes, Namespace};
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use rcgen::{BasicConstraints, CertificateParams, GeneralSubtree, IsCa, KeyPair, NameConstraints};
use serde_json::{Value, json};
use std::time::SystemTime;

const WHY: &str = "installs the definitions of cert-manager";
/// A kubelet may take 90 s to update the files of a client.
const OVERLAP: &str = "--ca-overlap=120s";
const NODE: &str = "kv-1-tls";
/// The Secret of the writer.
const ALICE: &str = "alice";

const ACCESS: &str = "apiVersion: dtkv.dev/v1alpha1
kind: DtKvAccess
metadata: {name: alice}
spec:
  clusterRef: {name: kv}
  who: [{certificate: {secretName: alice}}]
  allow: [{prefix: '', verbs: [read, write]}]
";

async fn install(test: &str, overlap: &str) -> Result<Managed> {
    let arguments = format!("extraArgs={{{GRACE_LIMIT},{overlap}}}");
    Managed::install(Namespace::create(test).await?, "kv", &["--set", &arguments]).await
}

/// Creates a cluster, and a writer that mounts the Secret with its certificate.
async fn create(managed: &Managed, nodes: u32, tls: Value) -> Result<()> {
    let mut spec = managed.spec(nodes, 1);
    spec.groups.replicas = nodes;
    spec.tls = serde_json::from_value(tls)?;
    spec.access = serde_json::from_value(json!({"mode": "Enforce"}))?;
    managed.namespace.apply(ACCESS).await?;
    managed.create(spec).await?;
    wait_tls(managed, "Encrypted", "").await?;
    managed.start_writer_with(&[json!({"secret": {"name": ALICE}})]).await
}

fn with_issuer(name: &str) -> Value {
    json!({"mode": "Required", "issuerRef": {"name": name}})
}

async fn set_tls(managed: &Managed, tls: Value) -> Result<()> {
    let tls: Option<dtkv_crds::Tls> = serde_json::from_value(tls)?;
    managed.edit(|spec| spec.tls.clone_from(&tls)).await
}

async fn certificate(managed: &Managed, secret: &str) -> Result<String> {
    secret_file(&managed.namespace, secret, CERTIFICATE).await
}

/// Lets cert-manager renew a certificate, and waits until the Secret with its name has the new one.
async fn renew(managed: &Managed, name: &str) -> Result<String> {
    let old = certificate(managed, name).await?;
    cert_manager::renew(&managed.namespace, name).await?;
    let ask = async || Ok(Some(certificate(managed, name).await?).filter(|new| *new != old));
    poll_slowly(&format!("{name} is renewed"), LONG, ask).await
}

/// Waits for a condition. Until then, each new connection with the writer's present files must work.
async fn while_clients_connect(
    managed: &Managed,
    what: &str,
    is_reached: impl AsyncFn() -> Result<bool>,
) -> Result<()> {
    let ask = async || {
        let connected = dtkv(managed, WRITER, "--timeout 20s -g 1 ls").await;
        Ok((connected.is_err() || is_reached().await?).then_some(connected))
    };
    let connected = poll_slowly(what, LONG, ask).await?;
    promise!(connected.is_ok(), "a client was interrupted before {what}: {connected:?}");
    Ok(())
}

async fn is_signed(managed: &Managed, secret: &str, ca: &str) -> Result<bool> {
    let own = Certificate::all(CERTIFICATE, &certificate(managed, secret).await?)?;
    Ok(own[0].is_signed_by(&Certificate::all(CA, ca)?[0]))
}

#[tokio::test]
async fn a_ca_that_renews_itself_interrupts_no_client_with_a_certificate() -> Result<()> {
    if Kubernetes::skips(WHY).await? {
        return Ok(());
    }
    let managed = install("renewed-ca", OVERLAP).await?;
    let namespace = &managed.namespace;
    let _controllers = cert_manager::start(namespace, &[]).await?;
    cert_manager::issuer_with_renewed_ca(namespace, "company").await?;
    create(&managed, 3, with_issuer("company")).await?;

    let ca = renew(&managed, "company").await?;
    // One node's certificate is due first. The other certificates are not renewed.
    cert_manager::renew(namespace, "kv-2-tls").await?;
    for secret in [ALICE, NODE, "kv-2-tls", "kv-3-tls", "kv-operator-tls"] {
        let what = format!("the new CA has signed {secret}");
        while_clients_connect(&managed, &what, async || is_signed(&managed, secret, &ca).await).await?;
    }
    let is_alone = async || Ok(file(&namespace.get(&names::trust("kv")).await?, CA) == ca);
    while_clients_connect(&managed, "the old CA is no longer trusted", is_alone).await?;
    wait_tls(&managed, "Encrypted", "").await?;
    dtkv(&managed, WRITER, "-g 1 ls").await?;
    managed.more_writes(5).await?;
    managed.verify().await?;
    managed.namespace.finish().await
}

#[tokio::test]
async fn cert_manager_may_own_its_secrets_and_the_way_back_keeps_those_in_use() -> Result<()> {
    if Kubernetes::skips(WHY).await? {
        return Ok(());
    }
    let managed = install("owner-ref", OVERLAP).await?;
    let namespace = &managed.namespace;
    let mut controllers = cert_manager::start(namespace, &[]).await?;
    cert_manager::issuer_with_renewed_ca(namespace, "company").await?;
    create(&managed, 1, with_issuer("company")).await?;

    controllers.kill().await?;
    let _controllers = cert_manager::start(namespace, &["--enable-certificate-owner-ref"]).await?;
    let renewed = renew(&managed, NODE).await?;
    renew(&managed, ALICE).await?;
    let issued: Secret = namespace.get(&format!("{NODE}.dtkv-issued")).await?;
    ensure!(issued.owner_references().iter().any(|it| it.kind == "Certificate"), "{:?}", issued.metadata);

    set_tls(&managed, json!({"mode": "Required"})).await?;
    let label = format!("{}=kv", names::LABEL_CLUSTER);
    let are_gone =
        async || Ok(namespace.kubectl(&["get", "certificates", "-l", &label, "-o=name"]).await?.is_empty());
    while_clients_connect(&managed, "the Certificates are gone", are_gone).await?;
    let is_replaced = async || Ok(certificate(&managed, NODE).await? != renewed);
    while_clients_connect(&managed, "the operator's CA has signed", is_replaced).await?;
    managed.more_writes(5).await?;
    managed.namespace.finish().await
}

#[tokio::test]
async fn a_failed_renewal_is_reported_at_once() -> Result<()> {
    if Kubernetes::skips(WHY).await? {
        return Ok(());
    }
    let managed = install("failed-renewal", OVERLAP).await?;
    let namespace = &managed.namespace;
    let _controllers = cert_manager::start(namespace, &[]).await?;
    let ca = Authority::create("company", SystemTime::now(), 900 * DAY)?;
    cert_manager::issuer_with_ca(namespace, "company", ca.pair()).await?;
    create(&managed, 1, with_issuer("company")).await?;

    // The issuer stays ready, but cannot sign.
    let damaged = Pair { key: KeyPair::generate()?.serialize_pem(), ..ca.pair().clone() };
    cert_manager::issuer_with_ca(namespace, "company", &damaged).await?;
    for name in [ALICE, NODE] {
        cert_manager::renew(namespace, name).await?;
        let failure = format!("cannot issue Certificate {name}");
        wait_tls(&managed, "CertificatesFailed", &failure).await?;
        poll_slowly("an event", LONG, async || {
            Ok(namespace.events().await?.contains(&failure).then_some(()))
        })
        .await?;
    }
    let has_failed = |access: &DtKvAccess| json!(access.status).to_string().contains("RenewalFailed");
    namespace.wait_for(ALICE, LONG, has_failed).await?;
    dtkv(&managed, WRITER, "-g 1 ls").await?;

    cert_manager::issuer_with_ca(namespace, "company", ca.pair()).await?;
    for name in [ALICE, NODE] {
        renew(&managed, name).await?;
    }
    wait_tls(&managed, "Encrypted", "").await?;
    managed.namespace.finish().await
}

/// A CA that may sign the names that a node needs, but not its short ones.
fn strict_ca() -> Result<Pair> {
    let domains = ["dtkv.internal", "svc", "cluster.local"];
    let permitted_subtrees = domains.map(|it| GeneralSubtree::DnsName(it.to_owned())).into();
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.name_constraints = Some(NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
    let key = KeyPair::generate()?;
    Ok(Pair { certificate: params.self_signed(&key)?.pem(), key: key.serialize_pem() })
}

#[tokio::test]
async fn a_bad_issuer_replaces_no_certificate() -> Result<()> {
    if Kubernetes::skips(WHY).await? {
        return Ok(());
    }
    let managed = install("bad-issuer", "--ca-overlap=0s").await?;
    let namespace = &managed.namespace;
    let _controllers = cert_manager::start(namespace, &[]).await?;
    let ca = strict_ca()?;
    cert_manager::issuer_with_ca(namespace, "strict", &ca).await?;
    create(&managed, 1, json!({"mode": "Required"})).await?;
    let files = async || {
        let trusted = file(&namespace.get(&names::trust("kv")).await?, CA);
        anyhow::Ok([trusted, certificate(&managed, NODE).await?, certificate(&managed, ALICE).await?])
    };
    let before = files().await?;

    set_tls(&managed, with_issuer("strict")).await?;
    wait_tls(&managed, "CertificatesFailed", "name constraints").await?;
    namespace.kubectl(&["delete", "pod", "kv-1"]).await?;
    namespace.wait_ready("kv-1", LONG).await?;
    managed.more_writes(5).await?;
    promise!(files().await? == before, "a working file was replaced");

    managed.edit(|spec| spec.tls.get_or_insert_default().omit_short_names = Some(true)).await?;
    let ask = async || Ok(is_signed(&managed, NODE, &ca.certificate).await?.then_some(()));
    poll_slowly("the issuer signs without the short names", LONG, ask).await?;
    wait_tls(&managed, "Encrypted", "").await?;
    managed.namespace.finish().await
}
