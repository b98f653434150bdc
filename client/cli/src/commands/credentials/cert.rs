//! `dtkv cert`: makes a CA, and certificates that it signs.

use super::{existing, in_directory, of_holder, write, write_roots};
use crate::args::{CertCommand, Leaf};
use crate::output::{self, Layout, Report};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_credentials::chain::check_times;
use dtkv_credentials::inspect::Certificate;
use dtkv_credentials::issue::{Authority, DAY};
use dtkv_credentials::names::{self, Name, Role};
use dtkv_credentials::{CA, CERTIFICATE, ClientCertificate, Credentials, Files, KEY, token};
use serde::Serialize;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

#[derive(Serialize)]
struct Issued {
    directory: String,
    cluster_id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    identity: Option<String>,
    hosts: Vec<String>,
    not_after_ms: u64,
    fingerprint: String,
}

impl Issued {
    fn new(directory: &Path, cluster_id: String, certificate: &Certificate) -> Issued {
        Issued {
            directory: directory.display().to_string(),
            cluster_id,
            identity: names::identity(&certificate.names),
            hosts: hosts_of(certificate),
            not_after_ms: certificate.not_after.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
                * 1000,
            fingerprint: certificate.fingerprint.clone(),
        }
    }
}

impl Report for Issued {
    fn text(&self) -> String {
        let mut rows = vec![
            ("directory", self.directory.clone()),
            ("cluster", self.cluster_id.clone()),
            ("identity", self.identity.clone().unwrap_or_default()),
            ("hosts", self.hosts.join(", ")),
            ("fingerprint", self.fingerprint.clone()),
            ("expires", output::time(self.not_after_ms)),
        ];
        rows.retain(|(_, value)| !value.is_empty());
        output::pairs(&rows)
    }
}

pub fn run(command: CertCommand, layout: Layout) -> Result<Exit, CommandError> {
    let issued = match command {
        CertCommand::Ca { dir, cluster_id, days } => create(&dir, cluster_id, days),
        CertCommand::Node { leaf, id, hosts } => issue(&leaf, Role::Node(id), hosts),
        CertCommand::Client { leaf, name } => {
            token::check_name(&name)?;
            issue(&leaf, Role::Client(name), Vec::new())
        }
        CertCommand::Operator(leaf) => issue(&leaf, Role::Operator, Vec::new()),
    };
    output::print(&issued?, layout)?;
    Ok(Exit::Done)
}

fn create(directory: &Path, cluster_id: Option<String>, days: u32) -> Result<Issued, CommandError> {
    if let Some((file, _)) = existing(directory)?.present().next() {
        let path = directory.join(file);
        return Err(CommandError::usage(format!(
            "{} exists; name another directory for a new CA",
            path.display()
        )));
    }
    let cluster_id = cluster_id.unwrap_or_else(|| output::hex(&rand::random::<[u8; 16]>()));
    let authority = Authority::create(&cluster_id, SystemTime::now(), DAY * days)?;
    write(&authority.pair().clone().with_ca(&authority.pair().certificate), directory)?;
    if !names::is_label(&cluster_id) {
        eprintln!(
            "dtkv: note: certificates hold only a hash of this id, so give it to dtkv cluster init as well"
        );
    }
    Ok(Issued::new(directory, cluster_id, authority.certificate()))
}

fn issue(leaf: &Leaf, role: Role, mut hosts: Vec<String>) -> Result<Issued, CommandError> {
    let in_ca = in_directory(&leaf.ca);
    let authority = Authority::read(&leaf.ca).map_err(&in_ca)?;
    let trusted = Files::read(&leaf.ca).map_err(&in_ca)?.ca.unwrap_or_else(|| authority.certificate().pem());
    let cluster_id = leaf.cluster_id.clone().or_else(|| authority.cluster()).ok_or_else(|| {
        CommandError::usage(format!("the CA in {} names no cluster; give --cluster-id", leaf.ca.display()))
    })?;
    let name = Name::new(role, &cluster_id);
    let old = to_renew(leaf, &name, &authority)?;
    let is_node = matches!(name.role, Role::Node(_));
    if is_node {
        // Keep the old hosts: a renewal that dropped them would lock out all clients.
        if hosts.is_empty() {
            hosts.extend(old.iter().flat_map(hosts_of).filter(|host| !LOOPBACK.contains(&host.as_str())));
        }
        let loopback = LOOPBACK.into_iter().filter(|host| authority.may_sign(host));
        let unique: BTreeSet<String> = hosts.into_iter().chain(loopback.map(String::from)).collect();
        hosts = unique.into_iter().collect();
    }
    let pair = authority.issue(&name, &hosts, SystemTime::now(), DAY * leaf.days)?;
    let checked = Credentials::new(pair.with_ca(&trusted)).map_err(&in_ca)?;
    let certificate = Certificate::from_der(&checked.chain()[0])?;
    check_times(&checked.path()?, SystemTime::now()).map_err(&in_ca)?;
    if is_node {
        checked.server_config(ClientCertificate::Required, "h2").map_err(&in_ca)?;
    }
    let trusted_before = existing(&leaf.dir)?.ca;
    write(checked.files(), &leaf.dir)?;
    if old.is_some() && trusted_before.is_some_and(|before| !has_any_of(&before, checked.authorities())) {
        eprintln!(
            "dtkv: note: {} has moved to another CA, so nodes and clients of the old one will refuse it; if --ca was \
             wrong, renew it with the right one",
            leaf.dir.display()
        );
    }
    if !is_node {
        write_roots(&trusted, Some(&authority.pair().certificate), &leaf.dir)?;
    } else if let Err(problem) = authority.check_usages() {
        eprintln!("dtkv: note: clients like Python and Node.js will refuse this node, because {problem}");
    }
    let left_out = Vec::from_iter(LOOPBACK.into_iter().filter(|host| is_node && !authority.may_sign(host)));
    if !left_out.is_empty() {
        eprintln!("dtkv: note: left out {}, which the CA may not sign", left_out.join(", "));
    }
    if !is_node && authority.root().is_none() {
        eprintln!(
            "dtkv: note: clients like Python and Node.js need the root; append it to the CA's {CERTIFICATE}"
        );
    }
    if certificate.not_after == authority.not_after() {
        eprintln!(
            "dtkv: note: the certificate expires with its CA; dtkv cert ca --help says how to replace that"
        );
    }
    Ok(Issued::new(&leaf.dir, cluster_id, &certificate))
}

/// Returns the certificate that the new one replaces. Refuses one with another name, so that a mistyped directory
/// cannot overwrite another holder's key.
fn to_renew(leaf: &Leaf, name: &Name, authority: &Authority) -> Result<Option<Certificate>, CommandError> {
    match of_holder(&leaf.dir)? {
        (Files { certificate: None, key: None, .. }, _) => Ok(None),
        (_, Some(old)) if old.names.contains(&name.to_string()) => Ok(Some(old)),
        (_, old) => {
            let is_of_other_ca = old.as_ref().is_some_and(|old| !old.is_signed_by(authority.certificate()));
            let old_names = old.map(|old| old.names).unwrap_or_default();
            let of_same_role =
                old_names.iter().filter_map(|it| Name::parse(it)).find(|it| it.role == name.role);
            let mut advice = format!("name another directory, or remove its {CERTIFICATE} and {KEY}");
            if matches!(name.role, Role::Node(_)) {
                advice.push_str(" and give each --host again");
            }
            if is_of_other_ca {
                advice = format!("another CA has signed it, so check --ca first; otherwise {advice}");
            } else if let Some(Name { cluster, .. }) = of_same_role {
                // After a restore, the cluster has another id than the one for which its CA was made.
                advice = format!(
                    "if that is your cluster, as after a restore, give --cluster-id {cluster}; otherwise {advice}"
                );
            }
            Err(CommandError::usage(format!(
                "{} belongs to {}, not to cert:{name}; {advice}",
                leaf.dir.display(),
                names::identity(&old_names).as_deref().unwrap_or("an unknown holder")
            )))
        }
    }
}

/// Whether a bundle of CAs has one with any of these fingerprints.
fn has_any_of(bundle: &str, fingerprints: &[String]) -> bool {
    let authorities = Certificate::all(CA, bundle).unwrap_or_default();
    authorities.iter().any(|authority| fingerprints.contains(&authority.fingerprint))
}

fn hosts_of(certificate: &Certificate) -> Vec<String> {
    certificate.names.iter().filter(|name| Name::parse(name).is_none()).cloned().collect()
}
