//! Creates the certificates of a cluster, and the kubeconfig files that contain them.

use super::layout::{API_PORT, CONTROL_PLANE, INSIDE, State, node_address, node_name};
use anyhow::{Context, Result};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, ExtendedKeyUsagePurpose,
    IsCa, KeyPair, KeyUsagePurpose, SanType,
};

type Authority = CertifiedIssuer<'static, KeyPair>;

/// The subject of a certificate. The API server derives permissions from its name and group.
struct Subject<'a> {
    file: &'a str,
    name: &'a str,
    group: Option<&'a str>,
    addresses: Vec<String>,
}

impl<'a> Subject<'a> {
    fn new(file: &'a str, name: &'a str) -> Subject<'a> {
        Subject { file, name, group: None, addresses: Vec::new() }
    }
}

/// Writes all certificates, and a kubeconfig for each component, into `pki/`.
///
/// # Errors
/// When a file cannot be written.
pub fn write_all(state: &State, nodes: u32) -> Result<()> {
    let authority = authority()?;
    state.write("pki/ca.crt", authority.pem())?;
    let service = "kubernetes.default.svc.cluster.local";
    let mut api_server = Subject::new("apiserver", "kube-apiserver");
    api_server.addresses = ["127.0.0.1", "10.96.0.1", CONTROL_PLANE, "localhost", "kubernetes", service]
        .into_iter()
        .chain(["kubernetes.default", "kubernetes.default.svc"])
        .map(str::to_owned)
        .collect();
    issue(state, &authority, &api_server)?;
    let masters = Some("system:masters");
    issue(state, &authority, &Subject { group: masters, ..Subject::new("admin", "admin") })?;
    issue(
        state,
        &authority,
        &Subject { group: masters, ..Subject::new("kubelet-client", "kube-apiserver") },
    )?;
    for component in ["kube-controller-manager", "kube-scheduler", "kube-proxy"] {
        issue(state, &authority, &Subject::new(component, &format!("system:{component}")))?;
    }
    for number in 1..=nodes {
        let file = node_name(number);
        let name = format!("system:node:{}", node_name(number));
        let addresses = vec![node_address(number), file.clone()];
        let group = Some("system:nodes");
        issue(state, &authority, &Subject { file: &file, name: &name, group, addresses })?;
    }
    let signing = KeyPair::generate().context("key of service accounts")?;
    state.write("pki/service-accounts.key", signing.serialize_pem())?;
    state.write("pki/service-accounts.pub", signing.public_key_pem())?;
    Ok(())
}

fn authority() -> Result<Authority> {
    let mut params = CertificateParams::default();
    params.distinguished_name = distinguished_name("dtkv-kubernetes", None);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature];
    let key = KeyPair::generate().context("key of the authority")?;
    Authority::self_signed(params, key).context("certificate of the authority")
}

fn distinguished_name(name: &str, group: Option<&str>) -> DistinguishedName {
    let mut distinguished = DistinguishedName::new();
    if let Some(group) = group {
        distinguished.push(DnType::OrganizationName, group);
    }
    distinguished.push(DnType::CommonName, name);
    distinguished
}

fn issue(state: &State, authority: &Authority, subject: &Subject<'_>) -> Result<()> {
    let mut params = CertificateParams::default();
    params.distinguished_name = distinguished_name(subject.name, subject.group);
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment];
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    params.subject_alt_names = subject
        .addresses
        .iter()
        .map(|address| match address.parse() {
            Ok(ip) => Ok(SanType::IpAddress(ip)),
            Err(_) => Ok(SanType::DnsName(address.as_str().try_into()?)),
        })
        .collect::<Result<_>>()?;
    let key = KeyPair::generate()?;
    let certificate =
        params.signed_by(&key, authority).with_context(|| format!("certificate of {}", subject.name))?;
    let file = subject.file;
    state.write(&format!("pki/{file}.crt"), certificate.pem())?;
    state.write(&format!("pki/{file}.key"), key.serialize_pem())?;
    let inside = kubeconfig(&format!("{CONTROL_PLANE}:{API_PORT}"), &format!("{INSIDE}/pki"), file);
    state.write(&format!("pki/{file}.kubeconfig"), inside)
}

/// Writes the kubeconfig for users and tests, and another one for programs inside the cluster's network.
///
/// # Errors
/// When it cannot be written.
pub fn write_admin(state: &State, port: u16) -> Result<()> {
    let pki = state.path("pki").display().to_string();
    state.write("kubeconfig", kubeconfig(&format!("127.0.0.1:{port}"), &pki, "admin"))?;
    state.write("inside.kubeconfig", kubeconfig(&format!("{CONTROL_PLANE}:{API_PORT}"), &pki, "admin"))
}

fn kubeconfig(server: &str, pki: &str, user: &str) -> String {
    format!(
        r#"apiVersion: v1
kind: Config
clusters:
- name: dtkv
  cluster: {{server: "https://{server}", certificate-authority: "{pki}/ca.crt"}}
users:
- name: {user}
  user: {{client-certificate: "{pki}/{user}.crt", client-key: "{pki}/{user}.key"}}
contexts:
- name: dtkv
  context: {{cluster: dtkv, user: {user}, namespace: default}}
current-context: dtkv
"#
    )
}
