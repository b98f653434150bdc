//! The holders of certificates (nodes, the operator and clients), and the subject alternative names that each one
//! needs.

use super::secret::{self, ManagedSecret};
use super::secret_ctx::{SecretContext, owner};
use super::trust::Trust;
use crate::failure::Failure;
use dtkv_crds::{DtKvAccess, names};
use dtkv_credentials::issue::check_host;
use dtkv_credentials::names::{Name, Role};
use dtkv_operator_decide::observed::NodeId;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// The suffix of the name of a Secret that cert-manager writes.
pub const ISSUED: &str = ".dtkv-issued";

pub struct Holder {
    pub name: Name,
    /// Further DNS names and IP addresses.
    pub hosts: Vec<String>,
    pub secret: String,
    /// The Secret is deleted with this object.
    pub owner: OwnerReference,
}

impl Holder {
    fn new(secret_ctx: &SecretContext<'_>, role: Role, secret: String, owner: OwnerReference) -> Holder {
        Holder { name: Name::new(role, &secret_ctx.cluster_id), hosts: Vec::new(), secret, owner }
    }

    pub fn operator(secret_ctx: &SecretContext<'_>) -> Holder {
        Holder::new(
            secret_ctx,
            Role::Operator,
            names::operator_secret(&secret_ctx.name),
            owner(&secret_ctx.objects.cluster),
        )
    }

    pub fn client(secret_ctx: &SecretContext<'_>, access: &DtKvAccess, secret: &str) -> Holder {
        Holder::new(secret_ctx, Role::Client(secret.to_owned()), secret.to_owned(), owner(access))
    }

    pub fn node(secret_ctx: &SecretContext<'_>, id: NodeId, owner: OwnerReference) -> Holder {
        let SecretContext { name, namespace, context, .. } = secret_ctx;
        let peers = names::peers_service(name);
        let mut hosts = needed_hosts(secret_ctx, id);
        let has_short_names = secret_ctx.tls.omit_short_names != Some(true);
        for short in [format!("{}.{peers}", names::node(name, id)), names::client_service(name), peers] {
            let long = format!("{short}.{namespace}.svc");
            hosts.extend([format!("{long}.{}", context.cluster_domain), long.clone()]);
            if has_short_names {
                // Kubernetes clusters with another domain often serve the usual one too.
                hosts.extend([format!("{long}.cluster.local"), format!("{short}.{namespace}"), short]);
                hosts.extend(["localhost", "127.0.0.1", "::1"].map(str::to_owned));
            }
        }
        let holder = Holder::new(secret_ctx, Role::Node(id), names::node_secret(name, id), owner);
        Holder { hosts: hosts.into_iter().collect(), ..holder }
    }

    /// All names of the certificate, its identity first.
    pub fn names(&self) -> impl Iterator<Item = String> {
        std::iter::once(self.name.to_string()).chain(self.hosts.clone())
    }

    pub async fn read(&self, secret_ctx: &SecretContext<'_>) -> Result<ManagedSecret, Failure> {
        ManagedSecret::read(secret_ctx, &self.secret, secret::TLS, self.owner.clone()).await
    }

    /// The Secret that cert-manager writes.
    pub fn issued_secret(&self) -> String {
        format!("{}{ISSUED}", self.secret)
    }

    /// Reads the Secret that cert-manager writes. Our owner reference is not a controller, because an object has only
    /// one, and cert-manager can be configured to be it.
    pub async fn read_issued(&self, secret_ctx: &SecretContext<'_>) -> Result<ManagedSecret, Failure> {
        let owner = OwnerReference { controller: None, block_owner_deletion: None, ..self.owner.clone() };
        ManagedSecret::read(secret_ctx, &self.issued_secret(), secret::TLS, owner).await
    }

    /// The CA files of the holder's Secret. Only a client gets them, because its Secret is its whole credentials
    /// directory.
    pub fn trusted_files<'a>(&self, trust: &'a Trust) -> [(&'static str, Option<&'a str>); 2] {
        let is_client = matches!(self.name.role, Role::Client(_));
        trust.files().map(|(key, pem)| (key, if is_client { pem } else { None }))
    }
}

/// The names that a certificate must have at once. Only these justify issuing with a CA that is not yet trusted
/// everywhere.
pub fn urgent_names(secret_ctx: &SecretContext<'_>, holder: &Holder) -> BTreeSet<String> {
    let mut names = match holder.name.role {
        Role::Node(id) => needed_hosts(secret_ctx, id),
        _ => BTreeSet::new(),
    };
    names.retain(|name| secret_ctx.tls.extra_names.iter().all(|extra| canonical(extra) != *name));
    names.insert(holder.name.to_string());
    names
}

/// The names that a node advertises, or that the user has asked for. Its other names are conveniences.
pub fn needed_hosts(secret_ctx: &SecretContext<'_>, id: NodeId) -> BTreeSet<String> {
    let SecretContext { name, namespace, objects, .. } = secret_ctx;
    let external = objects.external.nodes.get(&id).into_iter().chain(&objects.external.endpoints);
    let external = external.filter_map(|address| Some(address.rsplit_once(':')?.0.trim_matches(['[', ']'])));
    let given = external.chain(secret_ctx.tls.extra_names.iter().map(String::as_str));
    let own = [names::host(name, namespace, id), format!("{}.{namespace}.svc", names::client_service(name))];
    given.filter(|host| is_free(host)).map(canonical).chain(own).collect()
}

/// Whether a host is valid, and cannot be taken for an identity.
pub fn is_free(host: &str) -> bool {
    check_host(host).is_ok() && !canonical(host).ends_with(".dtkv.internal")
}

/// Normalizes a host to the form in which it is read back from a certificate.
pub fn canonical(host: &str) -> String {
    host.parse().map_or_else(|_| host.trim_end_matches('.').to_ascii_lowercase(), |ip: IpAddr| ip.to_string())
}
