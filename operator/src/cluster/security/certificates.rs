//! Issues and renews certificates.

use super::authority::Authorities;
use super::cert_manager;
use super::holder::{Holder, canonical, needed_hosts};
use super::keeper::{AT_ONCE, Keeper, owner, seconds};
use super::secret::Stored;
use super::trust::{self, Parents, Trust};
use crate::failure::Failure;
use crate::security::leaf::{LIFETIME, Leaf, Signer, is_due};
use dtkv_crds::names;
use dtkv_credentials::inspect::Certificate;
use dtkv_credentials::issue::Pair;
use dtkv_credentials::names::Role;
use dtkv_credentials::{CA, CERTIFICATE, Credentials, KEY};
use dtkv_operator_decide::observed::NodeId;
use futures::{StreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

const PAIR: [&str; 2] = [CERTIFICATE, KEY];

#[derive(Default)]
pub struct Certificates {
    pub trust: Trust,
    /// The usable certificates of nodes and operator, by Secret.
    pub leaves: BTreeMap<String, Leaf>,
    pub operator: Option<Credentials>,
    /// The first failure.
    pub failure: Option<Failure>,
    /// Names of nodes that the newest CA may not sign.
    pub unsigned_names: BTreeSet<String>,
    /// The CA that expires first, of all between the certificates and their root.
    pub first_to_expire: Option<Certificate>,
    pub authorities: Option<Authorities>,
}

/// Keeps the trusted CAs and the certificates of nodes and operator. Those that cannot be renewed are still used.
pub async fn keep(keeper: &Keeper<'_>) -> Certificates {
    let mut all = Certificates::default();
    let Some(trust) = all.note(Trust::read(keeper).await) else { return all };
    all.trust = trust;
    let nodes = keeper.objects.nodes.values().filter(|node| node.metadata.deletion_timestamp.is_none());
    let holders: Vec<Holder> = nodes
        .map(|node| Holder::node(keeper, node.spec.node_id, owner(node)))
        .chain([Holder::operator(keeper)])
        .collect();
    let reads: Vec<_> = holders.iter().map(|holder| holder.read(keeper)).collect();
    let read: Vec<_> = stream::iter(reads).buffered(AT_ONCE).collect().await;
    let secrets: Vec<Option<Stored>> = read.into_iter().map(|stored| all.note(stored)).collect();
    let advanced = all.advance(keeper, &secrets).await;
    all.note(advanced);
    for (holder, stored) in holders.into_iter().zip(secrets) {
        let Some(mut stored) = stored else { continue };
        let renewed = all.renew(keeper, &holder, &mut stored).await;
        all.note(renewed);
        let Some((leaf, credentials)) = all.note(all.usable(&holder, stored.pair(PAIR))) else { continue };
        let newest = all.authorities.as_ref().map(|it| &it.current);
        all.unsigned_names
            .extend(holder.hosts.into_iter().filter(|host| newest.is_some_and(|ca| !ca.may_sign(host))));
        let links = all.links(&credentials).into_iter();
        all.first_to_expire = links.chain(all.first_to_expire).min_by_key(|ca| ca.not_after);
        all.leaves.insert(holder.secret, leaf);
        if holder.name.role == Role::Operator {
            all.operator = Some(credentials);
        }
    }
    all
}

impl Certificates {
    pub fn of_node(&self, cluster: &str, id: NodeId) -> Option<&Leaf> {
        self.leaves.get(&names::node_secret(cluster, id))
    }

    /// Keeps the certificate of a client.
    pub async fn keep_client(&self, keeper: &Keeper<'_>, holder: &Holder) -> Result<Leaf, Failure> {
        let mut stored = holder.read(keeper).await?;
        self.renew(keeper, holder, &mut stored).await?;
        Ok(self.usable(holder, stored.pair(PAIR))?.0)
    }

    /// The CAs above a certificate, including those above the one that nodes trust.
    fn links(&self, credentials: &Credentials) -> Vec<Certificate> {
        let mut links: Vec<Certificate> =
            credentials.path().unwrap_or_default().into_iter().skip(1).collect();
        links.extend(links.last().map(|trusted| self.trust.parents_of(trusted)).unwrap_or_default());
        links
    }

    fn note<T>(&mut self, outcome: Result<T, Failure>) -> Option<T> {
        outcome.map_err(|failure| self.failure = self.failure.take().or(Some(failure))).ok()
    }

    /// A CA is kept for signing only after it has been published.
    async fn advance(&mut self, keeper: &Keeper<'_>, secrets: &[Option<Stored>]) -> Result<(), Failure> {
        if keeper.tls.issuer_ref.is_some() {
            let files = secrets.iter().filter_map(|stored| stored.as_ref()?.text(CA));
            let wanted = files.flat_map(|pem| trust::valid(keeper, pem)).collect();
            return self.trust.advance(keeper, wanted, Parents::new()).await;
        }
        let authorities = Authorities::keep(keeper, &self.trust).await?;
        let ca = authorities.current.certificate();
        let parents = authorities.current.path().iter().skip(1).map(Certificate::pem).collect();
        self.trust.advance(keeper, vec![ca.clone()], [(ca.fingerprint.clone(), parents)].into()).await?;
        self.authorities = Some(authorities);
        Ok(())
    }

    async fn renew(&self, keeper: &Keeper<'_>, holder: &Holder, stored: &mut Stored) -> Result<(), Failure> {
        if let Some(issuer) = &keeper.tls.issuer_ref {
            return cert_manager::request(keeper, issuer, holder, stored).await;
        }
        let Some(authorities) = &self.authorities else { return Ok(()) };
        cert_manager::release(keeper, holder, stored).await?;
        let (authority, is_established) = authorities.signer(&self.trust);
        let ca = authority.certificate();
        let signer =
            Signer { fingerprint: &ca.fingerprint, expires: seconds(authority.not_after()), is_established };
        // The Secret of a client is its whole directory of credentials.
        let is_client = matches!(holder.name.role, Role::Client(_));
        let trusted = self.trust.files().map(|(key, pem)| (key, pem.filter(|_| is_client)));
        let needed = match holder.name.role {
            Role::Node(id) => needed_hosts(keeper, id),
            _ => BTreeSet::new(),
        };
        let hosts: Vec<String> =
            holder.hosts.iter().filter(|host| authority.may_sign(host)).cloned().collect();
        // Only a name that cannot wait is a reason to use a CA that some do not trust yet.
        let urgent = &needed - &keeper.tls.extra_names.iter().map(|name| canonical(name)).collect();
        let names = hosts.iter().filter(|host| is_established || urgent.contains(*host));
        let names = names.cloned().chain([holder.name.to_string()]).collect();
        if self
            .usable(holder, stored.pair(PAIR))
            .is_ok_and(|(leaf, _)| !is_due(&leaf, &names, &signer, keeper.now))
        {
            stored.write(keeper, &trusted, &[]).await?;
        } else {
            let pair =
                authority.issue(&holder.name, &hosts, SystemTime::now(), Duration::from_secs(LIFETIME))?;
            // The old certificate stays unless the new one works.
            self.usable(holder, Some(pair.clone()))?;
            let own = [(CERTIFICATE, Some(pair.certificate.as_str())), (KEY, Some(pair.key.as_str()))];
            stored.write(keeper, &[trusted, own].concat(), &[]).await?;
        }
        match needed.iter().find(|host| !hosts.contains(host)) {
            Some(host) => Err(Failure::Unusable(format!(
                "certificates lack {host}, which the CA may not sign; use another name or CA"
            ))),
            None => Ok(()),
        }
    }

    /// Checks a certificate as its holder will.
    fn usable(&self, holder: &Holder, pair: Option<Pair>) -> Result<(Leaf, Credentials), Failure> {
        let check = || {
            let missing = || Failure::Unusable("it has no certificate yet".to_owned());
            let pair = pair.ok_or_else(missing)?;
            let credentials = Credentials::new(pair.with_ca(&self.trust.pem))?;
            let own = Certificate::from_der(credentials.chain().first().ok_or_else(missing)?)?;
            let leaf = Leaf {
                issuer: credentials.issuer_of(credentials.chain())?.to_owned(),
                expires: seconds(own.not_after),
                fingerprint: own.fingerprint,
                names: own.names.into_iter().collect(),
            };
            Ok((leaf, credentials))
        };
        check().map_err(|why: Failure| Failure::Unusable(format!("Secret {}: {why}", holder.secret)))
    }
}
