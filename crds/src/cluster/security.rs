//! Encryption, and whether access rules apply.

use crate::names;
use k8s_openapi::api::core::v1::Pod;
use kube::KubeSchema;
use kube::core::Rule;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Which connections are encrypted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub enum TlsMode {
    /// None.
    Disabled,
    /// Those between nodes, and those of clients that want it.
    #[default]
    Optional,
    /// All.
    Required,
}

/// What the ports of a node accept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub enum TlsStage {
    /// Only plaintext.
    #[default]
    Plaintext,
    /// Both. Only nodes at this stage can talk to nodes at all others.
    Mixed,
    /// TLS from nodes, and both from clients.
    Peers,
    /// Only TLS.
    Required,
}

impl TlsStage {
    /// All stages, from the weakest.
    pub const ALL: [TlsStage; 4] =
        [TlsStage::Plaintext, TlsStage::Mixed, TlsStage::Peers, TlsStage::Required];

    /// The value of the node's setting `tls.mode`.
    pub fn setting(self) -> &'static str {
        match self {
            TlsStage::Plaintext => "off",
            TlsStage::Mixed => "optional",
            TlsStage::Peers => "peers",
            TlsStage::Required => "required",
        }
    }

    /// The stage for a value of `tls.mode`.
    pub fn of_setting(value: &str) -> TlsStage {
        TlsStage::ALL.into_iter().find(|stage| stage.setting() == value).unwrap_or_default()
    }

    /// The TLS stage of a node's pod. It is read from the container's environment, which is immutable, unlike an
    /// annotation.
    pub fn of_pod(pod: &Pod) -> TlsStage {
        let containers = pod.spec.iter().flat_map(|spec| &spec.containers);
        let node = containers.filter(|container| container.name == names::CONTAINER_NODE);
        let mut variables = node.flat_map(|container| container.env.iter().flatten());
        let mode = variables.find(|variable| variable.name == names::VARIABLE_TLS_MODE);
        TlsStage::of_setting(mode.and_then(|mode| mode.value.as_deref()).unwrap_or_default())
    }
}

impl From<TlsMode> for TlsStage {
    fn from(mode: TlsMode) -> TlsStage {
        match mode {
            TlsMode::Disabled => TlsStage::Plaintext,
            TlsMode::Optional => TlsStage::Peers,
            TlsMode::Required => TlsStage::Required,
        }
    }
}

/// Encryption and certificates.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = one_signer())]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Tls {
    /// Disabled: nothing is encrypted, and every client may operate the cluster. Optional: nodes use mutual TLS, and
    /// clients TLS or plaintext. Required: clients must use TLS too. A change restarts the nodes one at a time, twice
    /// from or to Disabled. Omitted: Required for a new cluster of 0.27.0 or later, and otherwise status.tlsDefault.
    #[schemars(with = "TlsMode")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<TlsMode>,
    /// Secret with the CA that signs all certificates, in tls.crt and tls.key. The root of an intermediate CA follows it
    /// in tls.crt, or is in ca.crt. By default the operator creates a CA.
    #[schemars(length(min = 1, max = 253))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca_secret_name: Option<String>,
    /// Issuer of cert-manager that signs all certificates. It must provide ca.crt, so it cannot be an ACME issuer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<IssuerRef>,
    /// More DNS names and IP addresses for the certificates of all nodes.
    #[schemars(length(max = 32), inner(length(min = 1, max = 253)))]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub extra_names: Vec<String>,
    /// Leave localhost, loopback addresses and names without .svc out of certificates, for issuers that refuse them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub omit_short_names: Option<bool>,
    /// Type of the keys that cert-manager creates. Only with issuerRef; defaults to EcdsaP256.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_type: Option<KeyType>,
}

/// The algorithm and size of a private key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub enum KeyType {
    /// ECDSA on the curve P-256.
    #[default]
    EcdsaP256,
    /// ECDSA on the curve P-384.
    EcdsaP384,
    /// RSA with 2048 bits.
    Rsa2048,
    /// RSA with 3072 bits.
    Rsa3072,
    /// RSA with 4096 bits.
    Rsa4096,
}

impl KeyType {
    /// The algorithm and the size, as cert-manager names them.
    pub fn algorithm_and_size(self) -> (&'static str, u32) {
        match self {
            KeyType::EcdsaP256 => ("ECDSA", 256),
            KeyType::EcdsaP384 => ("ECDSA", 384),
            KeyType::Rsa2048 => ("RSA", 2048),
            KeyType::Rsa3072 => ("RSA", 3072),
            KeyType::Rsa4096 => ("RSA", 4096),
        }
    }
}

impl Tls {
    /// This mode, with a CA that the operator creates.
    pub fn new(mode: TlsMode) -> Tls {
        Tls { mode: Some(mode), ..Tls::default() }
    }
}

/// An issuer of cert-manager.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct IssuerRef {
    /// Name of the issuer.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Issuer (the default), ClusterIssuer, or the kind of an external issuer.
    #[schemars(length(min = 1, max = 63))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    /// API group of an external issuer.
    #[schemars(length(min = 1, max = 253))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
}

/// What happens to a call that no `DtKvAccess` allows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub enum AccessMode {
    /// Reads and writes succeed.
    #[default]
    Off,
    /// Reads and writes succeed, and are logged and counted.
    Log,
    /// It is refused.
    Enforce,
}

/// Whether access rules apply.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Access {
    /// Off: every client may read and write. Log: the same, and calls that no DtKvAccess allows are logged and
    /// counted. Enforce: they are refused. A change restarts no node. Omitted: Off without TLS, Enforce for a new
    /// cluster of 0.27.0 or later, and otherwise status.accessDefault.
    #[schemars(with = "AccessMode")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<AccessMode>,
    /// OpenID Connect provider whose users and groups DtKvAccess can name. A change restarts no node. Requires version
    /// 0.26.0 on all nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oidc: Option<Oidc>,
    /// SHA-256 fingerprints of client certificates that nodes refuse in every mode, in hex, with or without colons.
    /// Their open connections are closed. A change restarts no node. Requires version 0.27.0 on all nodes.
    #[schemars(length(max = 256), inner(length(max = 95), pattern(FINGERPRINT)))]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub revoked_certificates: Vec<String>,
}

/// An OpenID Connect provider.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = issuer_has_tls(), validation = one_source_of_keys())]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Oidc {
    /// The issuer, exactly as in the claim iss. Nodes fetch its keys by discovery.
    #[schemars(length(max = 1024))]
    pub url: String,
    /// Client ids whose tokens are accepted.
    #[schemars(length(min = 1, max = 16), inner(length(min = 1, max = 255)))]
    pub audiences: Vec<String>,
    /// Claim that names the user. Defaults to email.
    #[schemars(length(min = 1, max = 255))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user_claim: Option<String>,
    /// Claim that lists the user's groups, or a path like realm_access.roles. Defaults to groups.
    #[schemars(length(min = 1, max = 255))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub groups_claim: Option<String>,
    /// Accept an e-mail address without email_verified. Only for providers whose users cannot choose their address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trust_unverified_email: Option<bool>,
    /// CAs of the provider's server, in PEM. Defaults to the public CAs.
    #[schemars(length(min = 1, max = 32768))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    /// JSON Web Key Set, for nodes that cannot reach the provider. With it, the provider is never contacted.
    #[schemars(length(min = 1, max = 32768))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys: Option<String>,
}

impl Access {
    /// Access control in this mode, without an OpenID Connect provider.
    pub fn new(mode: AccessMode) -> Access {
        Access { mode: Some(mode), ..Access::default() }
    }
}

const FINGERPRINT: &str = "^([0-9a-fA-F]{2}:?){31}[0-9a-fA-F]{2}$";

impl super::DtKvClusterSpec {
    /// The fingerprints in `access.revokedCertificates`, as the user has spelled them.
    pub fn revoked_certificates(&self) -> &[String] {
        self.access.as_ref().map(|access| access.revoked_certificates.as_slice()).unwrap_or_default()
    }
}

fn one_signer() -> Rule {
    Rule::new("!has(self.caSecretName) || !has(self.issuerRef)")
        .message("spec.tls.caSecretName and spec.tls.issuerRef cannot be combined")
}

fn issuer_has_tls() -> Rule {
    Rule::new("self.url.startsWith('https://')").message("spec.access.oidc.url must begin with https://")
}

fn one_source_of_keys() -> Rule {
    Rule::new("!has(self.ca) || !has(self.keys)")
        .message("spec.access.oidc.ca and spec.access.oidc.keys cannot be combined")
}
