//! The trust bundle: the ConfigMap with the CAs that nodes and clients trust, and the rotation phase of each.

use super::secret_ctx::{SecretContext, file, seconds};
use crate::failure::Failure;
use crate::security::leaf::URGENT;
use crate::security::trust::{Phase, Phases, RotationInput, advance};
use dtkv_crds::names::{self, CA_WITH_ROOTS};
use dtkv_credentials::CA;
use dtkv_credentials::inspect::Certificate;
use dtkv_operator_decide::observed::Seconds;
use k8s_openapi::api::core::v1::ConfigMap;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

/// The key with the phase of each CA, so that a rotation survives a restart of the operator.
const PHASES: &str = "phases.json";

/// The key with the [`Parents`], because the Secret of a replaced CA may be gone.
const PARENTS: &str = "parents.json";

/// For each trusted CA, by fingerprint, the chain above it up to its root, in PEM.
pub type Parents = BTreeMap<String, Vec<String>>;

#[derive(Default)]
pub struct Trust {
    /// The content of `ca.crt`.
    pub pem: String,
    /// `pem` plus the parents of intermediate CAs, without which OpenSSL refuses a chain. This is not the default,
    /// because every other CA below those parents could then issue node certificates.
    pub with_roots: String,
    /// The CAs in `ca.crt` that have not expired.
    pub phases: Phases,
    parents: Parents,
    live: Option<ConfigMap>,
}

impl Trust {
    pub async fn read(secret_ctx: &SecretContext<'_>) -> Result<Trust, Failure> {
        let live = secret_ctx.read_map(&names::trust(&secret_ctx.name)).await?;
        let pem = file(live.as_ref(), CA).to_owned();
        let recorded: Phases = serde_json::from_str(file(live.as_ref(), PHASES)).unwrap_or_default();
        let phase = |ca: &Certificate| recorded.get(&ca.fingerprint).copied().unwrap_or(Phase::Replaced);
        let phases = valid(secret_ctx, &pem).iter().map(|ca| (ca.fingerprint.clone(), phase(ca))).collect();
        let parents = serde_json::from_str(file(live.as_ref(), PARENTS)).unwrap_or_default();
        Ok(Trust { with_roots: with_parents(&pem, &parents), pem, phases, parents, live })
    }

    /// Advances the CA rotation by one step towards trusting only the `wanted` CAs.
    pub async fn advance(
        &mut self,
        secret_ctx: &SecretContext<'_>,
        wanted: Vec<Certificate>,
        their_parents: Parents,
        overlap: Seconds,
    ) -> Result<(), Failure> {
        if wanted.is_empty() {
            return Ok(());
        }
        let (in_secrets, published) = secret_ctx
            .context
            .remember(secret_ctx.objects.uid(), |known| (known.authorities.clone(), known.published.clone()));
        let input = RotationInput {
            wanted: &wanted.iter().map(|ca| ca.fingerprint.clone()).collect(),
            in_secrets: &in_secrets,
            published: &published,
            expiring: &self.expiring(secret_ctx),
            nodes: &secret_ctx.nodes.values().cloned().collect::<Vec<_>>(),
            now: secret_ctx.now,
            overlap,
        };
        let phases = advance(&self.phases, &input);
        // The wanted ones come first, so that a CA that was renewed with the same key counts as the issuer.
        let all = wanted.into_iter().chain(valid(secret_ctx, &self.pem));
        let mut missing: BTreeSet<&String> = phases.keys().collect();
        let pem: String = all.filter(|ca| missing.remove(&ca.fingerprint)).map(|ca| ca.pem()).collect();
        let parents = self.parents.clone().into_iter().chain(their_parents);
        let parents: Parents = parents.filter(|(ca, _)| phases.contains_key(ca)).collect();
        let with_roots = with_parents(&pem, &parents);
        let files = [
            (CA, pem.as_str()),
            (CA_WITH_ROOTS, &with_roots),
            (PHASES, &json!(phases).to_string()),
            (PARENTS, &json!(parents).to_string()),
        ];
        secret_ctx.write_map(&names::trust(&secret_ctx.name), self.live.as_ref(), &files).await?;
        self.pem = pem;
        self.with_roots = with_roots;
        self.phases = phases;
        self.parents = parents;
        Ok(())
    }

    /// The trusted CAs whose chain is about to expire.
    fn expiring(&self, secret_ctx: &SecretContext<'_>) -> BTreeSet<String> {
        let ends_soon = |ca: &Certificate| seconds(ca.not_after) < secret_ctx.now + URGENT;
        let trusted = valid(secret_ctx, &self.pem).into_iter();
        let expiring = trusted.filter(|ca| ends_soon(ca) || self.parents_of(ca).iter().any(ends_soon));
        expiring.map(|ca| ca.fingerprint).collect()
    }

    /// The CAs above a trusted one, up to the root.
    pub fn parents_of(&self, ca: &Certificate) -> Vec<Certificate> {
        self.parents
            .get(&ca.fingerprint)
            .and_then(|all| Certificate::all(CA, &all.concat()).ok())
            .unwrap_or_default()
    }

    /// The files for the Secret of a client.
    pub fn files(&self) -> [(&'static str, Option<&str>); 2] {
        [(CA, Some(&self.pem)), (CA_WITH_ROOTS, Some(&self.with_roots))]
    }

    /// The CAs that are in the bundle but do not sign yet, each with the time at which its overlap began.
    pub fn announced(&self) -> impl Iterator<Item = (&String, Seconds)> {
        self.phases.iter().filter_map(|(ca, phase)| Some((ca, phase.waits_since()?)))
    }

    pub fn has(&self, ca: &Certificate) -> bool {
        self.phases.contains_key(&ca.fingerprint)
    }

    pub fn signs(&self, ca: &Certificate) -> bool {
        self.phases.get(&ca.fingerprint) == Some(&Phase::Signing)
    }
}

fn with_parents(pem: &str, parents: &Parents) -> String {
    parents.values().flatten().fold(pem.to_owned(), |all, ca| if all.contains(ca) { all } else { all + ca })
}

/// The certificates in a `ca.crt` that have not expired.
pub fn valid(secret_ctx: &SecretContext<'_>, pem: &str) -> Vec<Certificate> {
    let all = Certificate::all(CA, pem).unwrap_or_default();
    all.into_iter().filter(|ca| seconds(ca.not_after) > secret_ctx.now).collect()
}
