//! The CA of a company, with intermediates and name constraints, and an operator that loses its right to Secrets.

use crate::kubernetes::operator_security::{dtkv, file, plugin, secret_file, wait_tls};
use anyhow::{Result, ensure};
use dtkv_crds::names::{self, CA_WITH_ROOTS};
use dtkv_crds::{Tls, TlsMode, condition};
use dtkv_credentials::issue::DAY;
use dtkv_credentials::{CA, CERTIFICATE, KEY};
use dtkv_e2e::kubernetes::Namespace;
use dtkv_e2e::kubernetes::managed::{GRACE_LIMIT, LONG, Managed};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, GeneralSubtree, IsCa, KeyPair,
    NameConstraints,
};
use serde_json::json;
use std::time::SystemTime;

/// A change that makes the root CA unsuitable.
type Spoil = fn(&mut CertificateParams);

/// Gives the cluster the lowest of three CAs. It may sign only in these domains, and its root expires soon.
async fn give_ca(managed: &Managed, domains: &[&str], spoil: Spoil) -> Result<String> {
    let [mut root, policy, mut issuing] = ["Root", "Policy", "Issuing"].map(|name| {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params
    });
    root.not_after = (SystemTime::now() + 10 * DAY).into();
    spoil(&mut root);
    let permitted_subtrees = domains.iter().map(|it| GeneralSubtree::DnsName((*it).to_owned())).collect();
    issuing.name_constraints = Some(NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
    let root = CertifiedIssuer::self_signed(root, KeyPair::generate()?)?;
    let policy = CertifiedIssuer::signed_by(policy, KeyPair::generate()?, &root)?;
    let key = KeyPair::generate()?;
    let issuing = issuing.signed_by(&key, &policy)?.pem();
    let files =
        json!({CERTIFICATE: issuing.clone() + &policy.pem(), KEY: key.serialize_pem(), CA: root.pem()});
    let name = format!("ca-{:x}", rand::random::<u32>());
    let secret =
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": files});
    managed.namespace.apply(&secret.to_string()).await?;
    managed.edit(|spec| spec.tls.get_or_insert_default().ca_secret_name = Some(name.clone())).await?;
    Ok(issuing)
}

async fn an_unsuitable_ca_changes_nothing(managed: &Managed) -> Result<()> {
    let namespace = &managed.namespace;
    let files = async || {
        let trusted = file(&namespace.get("kv-trust").await?, CA);
        anyhow::Ok((trusted, secret_file(namespace, "kv-1-tls", CERTIFICATE).await?))
    };
    let before = files().await?;
    give_ca(managed, &["dtkv.internal"], |_| ()).await?;
    wait_tls(managed, "CertificatesFailed", &names::host("kv", namespace.name(), 1)).await?;
    let flaws: [(Spoil, &str); 3] = [
        (|root| root.is_ca = IsCa::Ca(BasicConstraints::Constrained(1)), "pathlen"),
        (|root| root.key_usages = vec![rcgen::KeyUsagePurpose::CrlSign], "keyCertSign"),
        (|root| root.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ClientAuth], "serverAuth"),
    ];
    for (spoil, named) in flaws {
        give_ca(managed, &["dtkv.internal", "svc"], spoil).await?;
        wait_tls(managed, "CertificatesFailed", named).await?;
    }
    ensure!(files().await? == before);
    Ok(())
}

async fn clients_get_the_root_and_nodes_do_not(managed: &Managed) -> Result<()> {
    let namespace = &managed.namespace;
    let issuing = give_ca(managed, &["dtkv.internal", "svc", "cluster.local"], |_| ()).await?;
    let trust = namespace.wait_for("kv-trust", LONG, |map| file(map, CA) == issuing).await?;
    wait_tls(managed, "CaExpiring", "Root").await?;
    wait_tls(managed, "CaExpiring", "may not sign: kv, ").await?;
    let bundle = tempfile::NamedTempFile::new()?;
    std::fs::write(&bundle, file(&trust, CA_WITH_ROOTS))?;
    let certificate = secret_file(namespace, "kv-1-tls", CERTIFICATE).await?;
    let verify = ["verify", "-purpose", "sslserver", "-CAfile", &bundle.path().to_string_lossy()];
    namespace.cluster().run("openssl", &verify, &certificate).await?.success()?;

    // A Secret that loses its root must not take it away from the clients.
    let given = namespace.kubectl(&["get", "dtkv/kv", "-o=jsonpath={.spec.tls.caSecretName}"]).await?;
    let damage = json!({"stringData": {CA: "damaged"}}).to_string();
    namespace.kubectl(&["patch", "secret", given.trim(), "-p", &damage]).await?;
    namespace.kubectl(&["delete", "pod", "kv-1"]).await?;
    namespace.wait_ready("kv-1", LONG).await?;
    dtkv(managed, "kv-1", "-g 1 put order 1").await?;
    ensure!(
        secret_file(namespace, "kv-1-tls", CERTIFICATE).await? == certificate,
        "renewed without a reason"
    );
    ensure!(file(&namespace.get("kv-trust").await?, CA_WITH_ROOTS) == file(&trust, CA_WITH_ROOTS));
    wait_tls(managed, "CaExpiring", "").await.map(drop)
}

/// A switch to `watchAllNamespaces` does the same, but that operator would manage the clusters of other tests.
async fn an_operator_without_secrets_reports_no_lost_quorum(managed: &Managed) -> Result<()> {
    managed
        .helm("upgrade", &["--reuse-values", "--set", "rbac.secrets=false,podLabels.restarted=yes"])
        .await?;
    let blind = managed.wait(LONG, |object| {
        let available =
            object.status.as_ref().and_then(|it| condition::get(&it.conditions, condition::AVAILABLE));
        available.is_some_and(|it| it.status == "Unknown" && it.message.contains("create role dtkv-secrets"))
    });
    ensure!(blind.await?.status.and_then(|it| it.serving_groups).as_deref() == Some("?/2"));
    let events = managed.namespace.events().await?;
    ensure!(events.contains("SecretsForbidden") && !events.contains("QuorumLost"), "{events}");
    plugin(managed, "connect -- dtkv -g 1 get order").await.map(drop)
}

#[tokio::test]
async fn the_ca_of_a_company_is_tried_before_it_is_trusted() -> Result<()> {
    let arguments = format!("extraArgs={{{GRACE_LIMIT},--ca-overlap=0s}}");
    let values = ["--set", &arguments];
    let managed = Managed::install(Namespace::create("company").await?, "kv", &values).await?;
    let mut spec = managed.spec(3, 2);
    spec.tls = Some(Tls::new(TlsMode::Required));
    managed.create(spec).await?;
    wait_tls(&managed, "Encrypted", "").await?;
    an_unsuitable_ca_changes_nothing(&managed).await?;
    clients_get_the_root_and_nodes_do_not(&managed).await?;
    an_operator_without_secrets_reports_no_lost_quorum(&managed).await?;
    managed.namespace.finish().await
}
