//! Issues and renews certificates.

use super::access::revocation;
use super::authority::Authorities;
use super::cert_manager::{self, MANAGED};
use super::fallback_ca::{self, Withdrawn};
use super::holder::{Holder, needed_hosts, urgent_names};
use super::offer::Offer;
use super::secret::{ManagedSecret, PAIR};
use super::secret_ctx::{CONCURRENCY_MAX, SecretContext, owner, seconds};
use super::trust::{Parents, Trust};
use crate::failure::Failure;
use crate::security::leaf::{LIFETIME, Leaf, Signer, is_due};
use dtkv_crds::names;
use dtkv_credentials::inspect::Certificate;
use dtkv_credentials::issue::Pair;
use dtkv_credentials::names::Role;
use dtkv_credentials::{CA, CERTIFICATE, Credentials, KEY};
use dtkv_operator_decide::observed::{NodeId, Seconds};
use futures::{StreamExt, stream};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

/// A window that is longer than the interval between two reconciles of an idle cluster.
const SOON: Seconds = 20;

#[derive(Default)]
pub struct Certificates {
    pub trust: Trust,
    /// The usable certificates of nodes and operator, by Secret.
    pub leaves: BTreeMap<String, Leaf>,
    pub operator: Option<Credentials>,
    /// The first failure that needs a person, or else the first of all.
    pub failure: Option<Failure>,
    /// Names of nodes that the newest CA may not sign.
    pub unsigned_names: BTreeSet<String>,
    /// The CA that expires first, of all between the certificates and their root.
    pub first_to_expire: Option<Certificate>,
    /// The CAs that the operator signs with; `None` if cert-manager issues, or after a failure.
    pub authorities: Option<Authorities>,
    /// Whether cert-manager has used an untrusted CA for the operator or a client in the last reconcile.
    pub has_unknown_ca: bool,
}

/// The state of a client's Secret after a reconcile.
pub struct ClientSecret {
    /// The certificate, if it is usable.
    pub leaf: Option<Leaf>,
    pub renewed: Result<(), Failure>,
    /// Whether the client may have an outdated `ca.crt`.
    pub lacks_cas: bool,
}

/// A holder with its Secrets.
struct Files {
    holder: Holder,
    in_use: ManagedSecret,
    offer: Option<Offer>,
}

/// Maintains the trust bundle and the certificates of nodes and operator. Certificates that cannot be renewed stay in
/// use.
pub async fn reconcile(secret_ctx: &SecretContext<'_>) -> Certificates {
    let mut all = Certificates::default();
    let Some(trust) = all.record_failure(Trust::read(secret_ctx).await) else { return all };
    all.trust = trust;
    let nodes = secret_ctx.objects.nodes.values().filter(|node| node.metadata.deletion_timestamp.is_none());
    let holders: Vec<Holder> = nodes
        .map(|node| Holder::node(secret_ctx, node.spec.node_id, owner(node)))
        .chain([Holder::operator(secret_ctx)])
        .collect();
    let reads: Vec<_> = holders.into_iter().map(|holder| Files::read(secret_ctx, holder)).collect();
    let read: Vec<_> = stream::iter(reads).buffered(CONCURRENCY_MAX).collect().await;
    let mut files = Vec::new();
    for (found, outcome) in read {
        all.record_failure(outcome);
        files.extend(found);
    }
    all.has_unknown_ca = secret_ctx.issuance(|known| std::mem::take(&mut known.has_unknown_ca));
    let advanced = match secret_ctx.tls.issuer_ref {
        Some(_) => all.trust_issuer(secret_ctx, &mut files).await,
        None => all.trust_authority(secret_ctx).await,
    };
    all.record_failure(advanced);
    for Files { holder, in_use: mut stored, offer } in files {
        let renewed = all.renew(secret_ctx, &holder, &mut stored, offer).await;
        all.record_failure(renewed);
        let (leaf, credentials) = match all.usable(&holder, stored.pair(PAIR)) {
            Ok(usable) => usable,
            Err(failure) => {
                // An earlier failure is likely to be the cause.
                all.failure.get_or_insert(failure);
                continue;
            }
        };
        let newest = all.authorities.as_ref().map(|it| &it.current);
        all.unsigned_names
            .extend(holder.hosts.into_iter().filter(|host| newest.is_some_and(|ca| !ca.may_sign(host))));
        let links = all.ca_chain(&credentials).into_iter();
        all.first_to_expire = links.chain(all.first_to_expire).min_by_key(|ca| ca.not_after);
        all.leaves.insert(holder.secret, leaf);
        if holder.name.role == Role::Operator {
            all.operator = Some(credentials);
        }
    }
    all
}

impl Files {
    /// Reads a holder's Secrets. The Secret in use is returned even if the lookup of cert-manager's objects fails.
    async fn read(secret_ctx: &SecretContext<'_>, holder: Holder) -> (Option<Files>, Result<(), Failure>) {
        let mut files = match holder.read(secret_ctx).await {
            Ok(in_use) => Files { holder, in_use, offer: None },
            Err(failure) => return (None, Err(failure)),
        };
        let Some(issuer) = &secret_ctx.tls.issuer_ref else { return (Some(files), Ok(())) };
        let fetched =
            Offer::fetch(secret_ctx, issuer, &files.holder).await.map(|offer| files.offer = Some(offer));
        (Some(files), fetched)
    }
}

impl Certificates {
    pub fn of_node(&self, cluster: &str, id: NodeId) -> Option<&Leaf> {
        self.leaves.get(&names::node_secret(cluster, id))
    }

    /// Maintains the certificate of a client.
    pub async fn keep_client(&self, secret_ctx: &SecretContext<'_>, holder: Holder) -> ClientSecret {
        let (files, read) = Files::read(secret_ctx, holder).await;
        let is_foreign = matches!(read, Err(Failure::Foreign(_)));
        let Some(Files { holder, mut in_use, offer }) = files.filter(|_| !is_foreign) else {
            return ClientSecret { leaf: None, renewed: read, lacks_cas: !is_foreign };
        };
        let renewed = read.and(self.renew(secret_ctx, &holder, &mut in_use, offer).await);
        let lacks_cas = in_use.exists() && in_use.text(CA) != Some(self.trust.pem.as_str());
        match self.usable(&holder, in_use.pair(PAIR)) {
            Ok((leaf, _)) => ClientSecret { leaf: Some(leaf), renewed, lacks_cas },
            Err(failure) => ClientSecret { leaf: None, renewed: renewed.and(Err(failure)), lacks_cas },
        }
    }

    /// The chain of CAs above a certificate, up to the root, even beyond the CA that nodes trust.
    fn ca_chain(&self, credentials: &Credentials) -> Vec<Certificate> {
        let mut links: Vec<Certificate> =
            credentials.path().unwrap_or_default().into_iter().skip(1).collect();
        links.extend(links.last().map(|trusted| self.trust.parents_of(trusted)).unwrap_or_default());
        links
    }

    fn record_failure<T>(&mut self, outcome: Result<T, Failure>) -> Option<T> {
        let keep = |failure: Failure| {
            if self.failure.as_ref().is_none_or(|first| first.is_harmless() && !failure.is_harmless()) {
                self.failure = Some(failure);
            }
        };
        outcome.map_err(keep).ok()
    }

    /// Publishes the operator's signing CA in the trust bundle. The CA becomes available for signing only after that
    /// has succeeded.
    async fn trust_authority(&mut self, secret_ctx: &SecretContext<'_>) -> Result<(), Failure> {
        let authorities = Authorities::reconcile(secret_ctx, &self.trust).await?;
        let ca = authorities.current.certificate();
        let parents = authorities.current.path().iter().skip(1).map(Certificate::pem).collect();
        let parents = [(ca.fingerprint.clone(), parents)].into();
        self.trust.advance(secret_ctx, vec![ca.clone()], parents, secret_ctx.context.ca_overlap).await?;
        self.authorities = Some(authorities);
        Ok(())
    }

    /// Trusts the CAs with which cert-manager has issued working certificates for nodes.
    async fn trust_issuer(
        &mut self,
        secret_ctx: &SecretContext<'_>,
        files: &mut [Files],
    ) -> Result<(), Failure> {
        let offered = files.iter().filter_map(|it| Some(&it.offer.as_ref()?.stored));
        let secrets: Vec<&ManagedSecret> = files.iter().map(|it| &it.in_use).chain(offered).collect();
        let withdrawn = Withdrawn::reconcile(secret_ctx, &self.trust, &secrets).await?;
        let mut wanted = Vec::new();
        for Files { holder, offer, .. } in files {
            let Some(offer) = offer else { continue };
            let Ok(issued) = &offer.issued else { continue };
            if let Some(Err(failure)) = withdrawn.as_ref().map(|it| it.check(&issued.cas)) {
                offer.issued = Err(failure);
            } else if holder.name.role != Role::Operator || secret_ctx.objects.nodes.is_empty() {
                wanted.extend_from_slice(&issued.cas);
            }
        }
        if wanted.is_empty() {
            return if withdrawn.is_some() { self.trust_authority(secret_ctx).await } else { Ok(()) };
        }
        // Of two CAs with the same key, the first counts as the issuer.
        wanted.sort_by_key(|ca| Reverse(ca.not_after));
        let has_clients = !secret_ctx.issuance(|known| known.admits_nobody);
        let overlap = if has_clients { secret_ctx.context.ca_overlap } else { 0 };
        self.trust.advance(secret_ctx, wanted, Parents::new(), overlap).await?;
        if self
            .trust
            .announced()
            .any(|(_, since)| since.saturating_add(overlap).abs_diff(secret_ctx.now) < SOON)
        {
            secret_ctx.expect_certificates();
        }
        fallback_ca::prepare(secret_ctx, &self.trust).await
    }

    async fn renew(
        &self,
        secret_ctx: &SecretContext<'_>,
        holder: &Holder,
        stored: &mut ManagedSecret,
        offer: Option<Offer>,
    ) -> Result<(), Failure> {
        if let Some(authorities) = &self.authorities {
            if secret_ctx.tls.issuer_ref.is_none() {
                cert_manager::release(secret_ctx, holder, stored).await?;
            }
            self.sign(secret_ctx, authorities, holder, stored).await?;
        }
        match offer {
            // While the issuer is not trusted, only nodes request certificates from it. Those show whether it has
            // another CA.
            Some(_) if self.authorities.is_some() && !matches!(holder.name.role, Role::Node(_)) => Ok(()),
            Some(offer) => offer.take(secret_ctx, self, holder, stored).await,
            // A client must follow the CAs of the nodes even if its certificate cannot be renewed.
            None if stored.exists()
                && !self.trust.phases.is_empty()
                && stored.annotation(MANAGED).is_none() =>
            {
                stored.write(secret_ctx, &holder.trusted_files(&self.trust), &[]).await
            }
            None => Ok(()),
        }
    }

    async fn sign(
        &self,
        secret_ctx: &SecretContext<'_>,
        authorities: &Authorities,
        holder: &Holder,
        stored: &mut ManagedSecret,
    ) -> Result<(), Failure> {
        let (authority, is_established) = authorities.signer(&self.trust);
        let ca = authority.certificate();
        let signer =
            Signer { fingerprint: &ca.fingerprint, expires: seconds(authority.not_after()), is_established };
        let trusted = holder.trusted_files(&self.trust);
        let needed = match holder.name.role {
            Role::Node(id) => needed_hosts(secret_ctx, id),
            _ => BTreeSet::new(),
        };
        let hosts: Vec<String> =
            holder.hosts.iter().filter(|host| authority.may_sign(host)).cloned().collect();
        let urgent = urgent_names(secret_ctx, holder);
        let names = hosts.iter().filter(|host| is_established || urgent.contains(*host));
        let names = names.cloned().chain([holder.name.to_string()]).collect();
        let is_kept = self.usable(holder, stored.pair(PAIR)).is_ok_and(|(leaf, credentials)| {
            !is_due(&leaf, &names, &signer, secret_ctx.now)
                && !revocation::covers(&secret_ctx.objects.cluster, &credentials)
        });
        if is_kept {
            stored.write(secret_ctx, &trusted, &[]).await?;
        } else {
            let pair =
                authority.issue(&holder.name, &hosts, SystemTime::now(), Duration::from_secs(LIFETIME))?;
            // The old certificate stays unless the new one works.
            self.usable(holder, Some(pair.clone()))?;
            let own = [(CERTIFICATE, Some(pair.certificate.as_str())), (KEY, Some(pair.key.as_str()))];
            stored.write(secret_ctx, &[trusted, own].concat(), &[]).await?;
        }
        match needed.iter().find(|host| !hosts.contains(host)) {
            Some(host) => Err(Failure::Unusable(format!(
                "certificates lack {host}, which the CA may not sign; use another name or CA"
            ))),
            None => Ok(()),
        }
    }

    /// Validates a certificate in the same way as its holder will.
    pub fn usable(&self, holder: &Holder, pair: Option<Pair>) -> Result<(Leaf, Credentials), Failure> {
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
