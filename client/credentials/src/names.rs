//! The DNS names in certificates that identify their holder. They are never resolved.

use crate::fingerprint;
use rustls::pki_types::CertificateDer;
use std::fmt;

const DOMAIN: &str = ".dtkv.internal";

/// The role of a certificate's holder in a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Role {
    /// The store node with this id.
    Node(u64),
    /// The operator.
    Operator,
    /// A person or service with this name.
    Client(String),
}

/// A name like `n3.CLUSTER.dtkv.internal`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name {
    /// The role.
    pub role: Role,
    /// See [`cluster_label`].
    pub cluster: String,
}

impl Name {
    /// The name for a role in the cluster with this id.
    pub fn new(role: Role, cluster_id: &str) -> Name {
        Name { role, cluster: cluster_label(cluster_id) }
    }

    /// Parses a name of this form. Returns `None` for any other DNS name, including wildcards.
    pub fn parse(name: &str) -> Option<Name> {
        let (role, cluster) = name.strip_suffix(DOMAIN)?.rsplit_once('.')?;
        let role = match role.strip_suffix(".client") {
            Some(client) => Role::Client(client.to_owned()),
            None if role == "operator" => Role::Operator,
            None => Role::Node(role.strip_prefix('n')?.parse().ok()?),
        };
        let parsed = Name { role, cluster: cluster.to_owned() };
        (name.split('.').all(is_label) && parsed.to_string() == name).then_some(parsed)
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.role {
            Role::Node(id) => write!(f, "n{id}")?,
            Role::Operator => f.write_str("operator")?,
            Role::Client(name) => write!(f, "{name}.client")?,
        }
        write!(f, ".{}{DOMAIN}", self.cluster)
    }
}

/// The cluster id if it is a DNS label in lower case, and otherwise `x` and 32 hex digits of its SHA-256.
pub fn cluster_label(cluster_id: &str) -> String {
    if is_label(cluster_id) {
        cluster_id.to_owned()
    } else {
        format!("x{}", &fingerprint(cluster_id.as_bytes())[..32])
    }
}

/// Whether this is one label of a DNS name, in lower case.
pub fn is_label(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    (1..=63).contains(&text.len()) && text.bytes().all(is_allowed) && text.trim_matches('-') == text
}

/// The DNS names of a certificate, in lower case.
pub fn of_certificate(certificate: &CertificateDer<'_>) -> Vec<String> {
    let Ok(parsed) = webpki::EndEntityCert::try_from(certificate) else { return Vec::new() };
    parsed.valid_dns_names().map(str::to_ascii_lowercase).collect()
}

/// The identity of a certificate with these names: its first [`Name`], or else its first name.
pub fn identity(names: &[String]) -> Option<String> {
    let name = names.iter().find(|name| Name::parse(name).is_some()).or(names.first())?;
    Some(format!("cert:{name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_read_as_they_were_written() {
        for role in [Role::Node(3), Role::Operator, Role::Client("ci".into()), Role::Client("n1.shop".into())]
        {
            for cluster in ["0a8ef4f4-5f0c-4f6e-a1ed-1c5d0b8a3c55", "Größe", "a.b", ""] {
                let name = Name::new(role.clone(), cluster);
                assert_eq!(cluster_label(&name.cluster), name.cluster);
                assert_eq!(Name::parse(&name.to_string()), Some(name));
            }
        }
    }

    #[test]
    fn similar_names_have_no_role() {
        for start in
            ["*.c", "n1.*", "n01.c", "n+1.c", "n1.x.c", "x.operator.c", "*.client.c", "n1", ".client.c"]
        {
            assert_eq!(Name::parse(&format!("{start}{DOMAIN}")), None, "{start}");
        }
        assert_eq!(Name::parse("n1.c.dtkv.internal.example"), None);
    }
}
