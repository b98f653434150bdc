//! A company's CAs and certificates, from `dtkv cert` and `check-config` to a running node.

use super::callers::{client, refused, rules};
use anyhow::{Context, Result, ensure};
use dtkv_client::v1::failure::Reason::Forbidden;
use dtkv_credentials::Files;
use dtkv_credentials::inspect::Certificate;
use dtkv_credentials::issue::{DAY, Pair};
use dtkv_credentials::names::{Name, Role};
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions, host, http_get, run_program};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, GeneralSubtree, IsCa, Issuer, KeyPair, NameConstraints,
    SanType,
};
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

fn leaf(subject: &str, names: &[&str]) -> Result<CertificateParams> {
    let mut params = CertificateParams::new(Vec::from_iter(names.iter().map(|name| name.to_string())))?;
    params.distinguished_name.push(DnType::CommonName, subject);
    Ok(params)
}

fn ca(subject: &str, end: SystemTime) -> Result<CertificateParams> {
    let mut params = leaf(subject, &[])?;
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.not_after = end.into();
    Ok(params)
}

/// Signs a certificate, and appends the CA's chain. Without a CA, the certificate is self-signed.
fn sign(params: CertificateParams, ca: Option<&Pair>) -> Result<Pair> {
    let key = KeyPair::generate()?;
    let certificate = match ca {
        Some(ca) => {
            let issuer = Issuer::from_ca_cert_pem(&ca.certificate, KeyPair::from_pem(&ca.key)?)?;
            params.signed_by(&key, &issuer)?.pem() + &ca.certificate
        }
        None => params.self_signed(&key)?.pem(),
    };
    Ok(Pair { certificate, key: key.serialize_pem() })
}

/// Runs a command line in which `@` stands for a directory, and checks its exit code and output.
async fn expect(directory: &Path, line: &str, code: i32, words: &[&str]) -> Result<()> {
    let line = Vec::from_iter(line.split(' ').map(|word| word.replace('@', &directory.to_string_lossy())));
    let program = if line[0] == "curl" { "curl".into() } else { host::program(&line[0])? };
    let output = run_program(&program, &Vec::from_iter(line[1..].iter().map(String::as_str)), "").await?;
    let is_shown = |words: &&str| output.stdout.contains(words) || output.stderr.contains(words);
    ensure!(output.code == Some(code) && words.iter().all(is_shown), "{line:?}: {words:?}: {output:?}");
    Ok(())
}

#[tokio::test]
async fn dtkv_cert_obeys_name_constraints_and_gives_the_root_only_to_clients() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let end = SystemTime::now() + DAY;
    let at = directory.path();
    let root = sign(ca("root", end)?, None)?;
    let mut issuing = ca("issuing", end)?;
    let permitted_subtrees =
        ["dtkv.internal", "test"].map(|name| GeneralSubtree::DnsName(name.into())).into();
    issuing.name_constraints = Some(NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
    let issuing = sign(issuing, Some(&root))?;
    let own = Certificate::all("", &issuing.certificate)?[0].pem();
    issuing.clone().with_ca(&own).write(&at.join("ca"))?;

    let node = "dtkv cert node @/n1 --id 1 --cluster-id c --ca";
    expect(at, "dtkv cert ca @/old", 0, &[]).await?;
    expect(at, &format!("{node} @/old --host n1.test"), 0, &["localhost, n1.test"]).await?;
    expect(at, &format!("{node} @/ca"), 0, &["::1, n1.test", "left out localhost,"]).await?;
    let before = Files::read(&at.join("n1"))?;
    expect(at, &format!("{node} @/ca --host n1.example"), 2, &["\"CN=issuing\" forbid n1.example"]).await?;
    let mut for_clients = ca("for clients", end)?;
    for_clients.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ClientAuth];
    sign(for_clients, Some(&root))?.with_ca(&root.certificate).write(&at.join("unfit"))?;
    expect(at, &format!("{node} @/unfit"), 2, &["lacks a key usage"]).await?;
    ensure!(Files::read(&at.join("n1"))? == before && before.ca == Some(own));
    std::fs::remove_file(at.join("ca/ca.crt"))?;
    for (name, command) in [("ci", "cert client --cluster-id c --name"), ("shop", "token")] {
        expect(at, &format!("dtkv {command} {name} @/{name} --ca @/ca"), 0, &[]).await?;
        ensure!(Files::read(&at.join(name))?.ca == before.ca, "{name}");
        ensure!(std::fs::read_to_string(at.join(name).join("ca-with-roots.crt"))? == issuing.certificate);
    }
    Ok(())
}

#[tokio::test]
async fn check_config_takes_rules_and_warns_of_what_cannot_work() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let at = directory.path();
    let allowed = rules("enforce", &[("token:a", "order*", "read")], &[]);
    let issuer = "[[issuer]]\nurl = 'u'\naudience = 'a'\nkeys = '{\"keys\": []}'";
    std::fs::write(at.join("rules"), format!("# Ours.\n{allowed}{issuer}"))?;
    std::fs::write(at.join("broken"), "mode = 'log'\n[[allow]")?;
    std::fs::write(at.join("node"), "[node]\nid = 1\n[tls]\nmode = 'required'")?;
    let of_rules = ["not a wildcard", "token:a is not in", "any key of the issuer u"];
    expect(at, "dtkv-node check-config @/rules", 0, &of_rules).await?;
    expect(at, "dtkv-node check-config @/broken", 1, &["access.file", "line 2"]).await?;
    let node = "dtkv-node check-config @/node --set tls.dir=@/no --set audit.file=@/no/a --set access.file=@";
    expect(at, &format!("{node}/rules"), 0, &of_rules).await?;
    expect(at, &format!("{node}/no"), 0, &["cannot use tls.dir", "of audit.file", "refuses clients"]).await
}

#[tokio::test]
async fn check_config_demands_rules_beyond_loopback_and_accepts_the_file_that_it_offers() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let at = directory.path();
    let node = at.join("node");
    let settings =
        "[node]\nid = 1\n[listen]\nclient = '10.0.0.1:9332'\n[tls]\nmode = 'required'\ndir = 'tls'";
    std::fs::write(&node, settings)?;
    let path = node.display().to_string();
    let refused = run_program(&host::program("dtkv-node")?, &["check-config", path.as_str()], "").await?;
    ensure!(refused.code == Some(1) && refused.stderr.contains("access.file: is required"), "{refused:?}");
    let offered = refused.stderr.split_once("\n\n").map_or("", |(_, file)| file);
    for text in [offered, "mode = \"off\""] {
        std::fs::write(at.join("rules"), text)?;
        expect(at, "dtkv-node check-config @/node --set access.file=@/rules", 0, &[]).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_names_callers_without_a_name_and_the_ca_that_expires() -> Result<()> {
    let options = ClusterOptions::new(1, 1).with_rules();
    let mut cluster = Cluster::start("company-ca", "its CAs expire", options).await?;
    let keys = cluster.keys();
    let now = SystemTime::now();
    let http = cluster.node(1).http_address();
    let root = sign(ca("root", now + DAY * 99)?, None)?;
    let expired = sign(ca("old", now - DAY)?, None)?;
    let of_people = sign(ca("people", now + DAY * 99)?, None)?;
    let for_clients = format!("{}{}{}", keys.trusted, root.certificate, expired.certificate);
    let name = Name::new(Role::Node(1), &keys.cluster_id).to_string();
    let renew = |cluster: &Cluster, ca: &Pair| {
        let pair = sign(leaf("n1", &[&name, "127.0.0.1"])?, Some(ca))?;
        cluster.keys().store("n1", &pair.with_ca(&format!("{for_clients}{}", of_people.certificate)))
    };
    let readiness = async |code: u16, words: &str| {
        let is_reached = async || {
            let (status, text) = http_get(&http, "/readyz").await?;
            ensure!(status == code && text.contains(words), "{status}: {text}");
            Ok(())
        };
        wait_until(words, WAIT_TIMEOUT, is_reached).await
    };
    let status = async |words: &str| {
        wait_until(words, WAIT_TIMEOUT, async || Ok(cluster.dtkv(&["status"]).await?.stdout.contains(words)))
            .await
    };
    cluster.set_rules(&rules("enforce", &[("cert:ann.test", "ann", "read")], &[])).await?;
    keys.store("operator", &Files { ca: Some(for_clients.clone()), ..keys.files(Role::Operator, now)? })?;
    renew(&cluster, &sign(ca("issuing", now + DAY)?, Some(&root))?)?;
    status("whose CA \"CN=issuing\" expires in 23 h").await?;
    let end = (now + DAY).duration_since(UNIX_EPOCH)?.as_secs();
    ensure!(cluster.metric(1, "dtkv_tls_not_after_timestamp_seconds{what=\"ca\"}").await? == end as f64);

    // The CA of these clients is not in their own ca.crt.
    let team = sign(ca("team", now + DAY)?, Some(&of_people))?;
    let at = keys.path("");
    let address = cluster.node(1).client_address();
    keys.store("ann", &sign(leaf("ann", &["ann.test"])?, Some(&team))?.with_ca(&for_clients))?;
    ensure!(client(&cluster, "ann").await?.admin().node(1).who_am_i().await?.not_after == end);
    expect(&at, &format!("dtkv -e {address} --credentials @/ann digest"), 1, &["ann.test may not"]).await?;
    for names in [vec![], vec![SanType::URI("spiffe://test/bob".try_into()?)]] {
        let mut bob = leaf("bob", &[])?;
        let words = "has no DNS name";
        bob.subject_alt_names = names;
        keys.store("bob", &sign(bob, Some(&team))?.with_ca(&for_clients))?;
        refused(client(&cluster, "bob").await, Forbidden, words)?;
        let curl = "curl -sS --noproxy * --cacert @/bob/ca.crt --cert @/bob/tls.crt --key @/bob/tls.key";
        expect(&at, &format!("{curl} https://{address}/v1/status"), 0, &["CN=bob", words]).await?;
    }
    wait_until("the audit", WAIT_TIMEOUT, async || Ok(cluster.node(1).log().contains("CN=bob"))).await?;

    renew(&cluster, &expired)?;
    status("the CA \"CN=old\" has expired").await?;
    readiness(200, "").await.context("the valid files stay in use")?;
    cluster.node_mut(1).kill()?;
    cluster.restart(1).await?;
    readiness(503, "the CA \"CN=old\" has expired").await?;
    renew(&cluster, &root)?;
    readiness(200, "").await?;
    renew(&cluster, &sign(ca("brief", SystemTime::now() + Duration::from_secs(4))?, Some(&root))?)?;
    readiness(503, "the CA \"CN=brief\" has expired").await?;
    cluster.finish()
}
