//! The CA that the operator signs with: its own, or that of `spec.tls.caSecretName`.

use super::holder::needed_hosts;
use super::secret::{self, ManagedSecret};
use super::secret_ctx::{SecretContext, owner, seconds};
use super::trust::{Trust, valid};
use crate::failure::Failure;
use crate::security::DAY;
use dtkv_crds::names::{self, ANNOTATION_ROTATE_CA};
use dtkv_credentials::issue::{Authority, Pair};
use dtkv_credentials::names::{Name, Role};
use dtkv_credentials::{CA, CERTIFICATE, KEY, Problem};
use dtkv_operator_decide::observed::Seconds;
use kube::ResourceExt;
use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

const LIFETIME: Duration = Duration::from_secs(5 * 365 * DAY);
const REPLACE_BEFORE: Seconds = 365 * DAY;
/// The Secret keys of the previous CA, which keeps signing until all nodes and clients trust the current one.
const PREVIOUS: [&str; 2] = ["previous.crt", "previous.key"];

pub struct Authorities {
    pub current: Authority,
    previous: Option<Authority>,
    /// Whether `current` was just created for a cluster with certificates, because the Secret had no usable CA.
    pub was_lost: bool,
}

impl Authorities {
    pub async fn reconcile(secret_ctx: &SecretContext<'_>, trust: &Trust) -> Result<Authorities, Failure> {
        match &secret_ctx.tls.ca_secret_name {
            Some(name) => Ok(Authorities {
                current: given(secret_ctx, name, trust).await?,
                previous: None,
                was_lost: false,
            }),
            None => own(secret_ctx, trust).await,
        }
    }

    /// The CA that signs now, and whether all nodes and clients trust it.
    pub fn signer(&self, trust: &Trust) -> (&Authority, bool) {
        let is_established = trust.signs(self.current.certificate());
        match &self.previous {
            Some(previous) if !is_established && trust.has(previous.certificate()) => (previous, true),
            _ => (&self.current, is_established),
        }
    }
}

async fn given(secret_ctx: &SecretContext<'_>, name: &str, trust: &Trust) -> Result<Authority, Failure> {
    let unusable = |why: &str| Failure::Unusable(format!("Secret {name} of spec.tls.caSecretName: {why}"));
    let found = secret_ctx.api.get(name).await?.ok_or_else(|| unusable("it does not exist; create it"))?;
    let pair =
        secret::pair(&found, [CERTIFICATE, KEY]).ok_or_else(|| unusable("it needs tls.crt and tls.key"))?;
    let load = || {
        let parents = secret::text(&found, CA).unwrap_or_default();
        let authority = Authority::load(pair.clone())?;
        let ca = authority.certificate();
        if trust.signs(ca) && seconds(ca.not_after) > secret_ctx.now {
            // Nodes need no CA above this one, so a damaged or expired copy of one must not stop the renewals.
            let usable = |pem: &str| valid(secret_ctx, pem).iter().map(|ca| ca.pem()).collect::<String>();
            let certificate = usable(&pair.certificate);
            let published: String = trust.parents_of(ca).iter().map(|parent| parent.pem()).collect();
            let known = certificate.clone() + &usable(parents) + &usable(&published);
            return Authority::load(Pair { certificate, key: pair.key })?.with_parents(&known);
        }
        let authority =
            if parents.trim().is_empty() { authority } else { authority.with_parents(parents)? };
        authority.check_usages()?;
        test_issue(secret_ctx, &authority).map(|()| authority)
    };
    load().map_err(|problem: Problem| unusable(&problem.0))
}

/// Issues and verifies a certificate of each kind, so that an unsuitable CA fails now and not when it begins to sign.
fn test_issue(secret_ctx: &SecretContext<'_>, authority: &Authority) -> Result<(), Problem> {
    let ids = secret_ctx.objects.nodes.keys().copied().chain([1]);
    let hosts: BTreeSet<String> = ids.flat_map(|id| needed_hosts(secret_ctx, id)).collect();
    for (role, hosts) in [
        (Role::Node(1), Vec::from_iter(hosts)),
        (Role::Operator, Vec::new()),
        (Role::Client("trial".to_owned()), Vec::new()),
    ] {
        authority.issue(
            &Name::new(role, &secret_ctx.cluster_id),
            &hosts,
            SystemTime::now(),
            Duration::from_secs(DAY),
        )?;
    }
    Ok(())
}

async fn own(secret_ctx: &SecretContext<'_>, trust: &Trust) -> Result<Authorities, Failure> {
    let cluster = &secret_ctx.objects.cluster;
    let mut stored =
        ManagedSecret::read(secret_ctx, &names::ca_secret(&secret_ctx.name), secret::TLS, owner(cluster))
            .await?;
    let left = |ca: &Authority| seconds(ca.certificate().not_after).saturating_sub(secret_ctx.now);
    let load = |keys| Authority::load(stored.pair(keys)?).ok().filter(|ca| left(ca) > 0);
    let request = cluster.annotations().get(ANNOTATION_ROTATE_CA).map(String::as_str);
    let is_requested = request.is_some() && request != stored.annotation(ANNOTATION_ROTATE_CA);
    let current = load([CERTIFICATE, KEY]);
    let previous = load(PREVIOUS);
    let was_lost = current.is_none() && !trust.pem.is_empty();
    let signs = current.as_ref().is_some_and(|ca| trust.signs(ca.certificate()));
    let (current, previous) = match current {
        Some(ca) if !is_requested && left(&ca) >= REPLACE_BEFORE => (ca, if signs { None } else { previous }),
        old => (
            Authority::create(&secret_ctx.cluster_id, SystemTime::now(), LIFETIME)?,
            if signs { old } else { previous },
        ),
    };
    let new = current.pair();
    let old = previous.as_ref().map(Authority::pair);
    let data = [
        (CERTIFICATE, Some(new.certificate.as_str())),
        (KEY, Some(new.key.as_str())),
        (PREVIOUS[0], old.map(|old| old.certificate.as_str())),
        (PREVIOUS[1], old.map(|old| old.key.as_str())),
    ];
    stored.write(secret_ctx, &data, &[(ANNOTATION_ROTATE_CA, request)]).await?;
    Ok(Authorities { current, previous, was_lost })
}
