//! The holders of certificates (nodes, the operator and clients), and the subject alternative names that each one
//! needs.

use super::keeper::{Keeper, owner};
use super::secret::{self, Stored};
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
    fn new(keeper: &Keeper<'_>, role: Role, secret: String, owner: OwnerReference) -> Holder {
        Holder { name: Name::new(role, &keeper.cluster_id), hosts: Vec::new(), secret, owner }
    }

    pub fn operator(keeper: &Keeper<'_>) -> Holder {
        Holder::new(
            keeper,
            Role::Operator,
            names::operator_secret(&keeper.name),
            owner(&keeper.objects.cluster),
        )
    }

    pub fn client(keeper: &Keeper<'_>, access: &DtKvAccess, secret: &str) -> Holder {
        Holder::new(keeper, Role::Client(secret.to_owned()), secret.to_owned(), owner(access))
    }

    pub fn node(keeper: &Keeper<'_>, id: NodeId, owner: OwnerReference) -> Holder {
        let Keeper { name, namespace, context, .. } = keeper;
        let peers = names::peers_service(name);
        let mut hosts = needed_hosts(keeper, id);
        let has_short_names = keeper.tls.omit_short_names != Some(true);
        for short in [format!("{}.{peers}", names::node(name, id)), names::client_service(name), peers] {
            let long = format!("{short}.{namespace}.svc");
            hosts.extend([format!("{long}.{}", context.cluster_domain), long.clone()]);
            if has_short_names {
                // Kubernetes clusters with another domain often serve the usual one too.
                hosts.extend([format!("{long}.cluster.local"), format!("{short}.{namespace}"), short]);
                hosts.extend(["localhost", "127.0.0.1", "::1"].map(str::to_owned));
            }
        }
        let holder = Holder::new(keeper, Role::Node(id), names::node_secret(name, id), owner);
        Holder { hosts: hosts.into_iter().collect(), ..holder }
    }

    /// All names of the certificate, its identity first.
    pub fn names(&self) -> impl Iterator<Item = String> {
        std::iter::once(self.name.to_string()).chain(self.hosts.clone())
    }

    pub async fn read(&self, keeper: &Keeper<'_>) -> Result<Stored, Failure> {
        Stored::read(keeper, &self.secret, secret::TLS, self.owner.clone()).await
    }

    /// The Secret that cert-manager writes.
    pub fn issued_secret(&self) -> String {
        format!("{}{ISSUED}", self.secret)
    }

    /// Reads the Secret that cert-manager writes. Our owner reference is not a controller, because an object has only
    /// one, and cert-manager can be configured to be it.
    pub async fn read_issued(&self, keeper: &Keeper<'_>) -> Result<Stored, Failure> {
        let owner = OwnerReference { controller: None, block_owner_deletion: None, ..self.owner.clone() };
        Stored::read(keeper, &self.issued_secret(), secret::TLS, owner).await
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
pub fn urgent_names(keeper: &Keeper<'_>, holder: &Holder) -> BTreeSet<String> {
    let mut names = match holder.name.role {
        Role::Node(id) => needed_hosts(keeper, id),
        _ => BTreeSet::new(),
    };
    names.retain(|name| keeper.tls.extra_names.iter().all(|extra| canonical(extra) != *name));
    names.insert(holder.name.to_string());
    names
}

/// The names that a node advertises, or that the user has asked for. Its other names are conveniences.
pub fn needed_hosts(keeper: &Keeper<'_>, id: NodeId) -> BTreeSet<String> {
    let Keeper { name, namespace, objects, .. } = keeper;
    let external = objects.external.nodes.get(&id).into_iter().chain(&objects.external.endpoints);
    let external = external.filter_map(|address| Some(address.rsplit_once(':')?.0.trim_matches(['[', ']'])));
    let given = external.chain(keeper.tls.extra_names.iter().map(String::as_str));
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
