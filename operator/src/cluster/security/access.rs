//! Generates the nodes' access file from the `DtKvAccess` and `DtKvKeyspace` objects of a cluster. Rules whose objects
//! cannot be read stay unchanged, so a failure of the API server revokes no rights.

pub mod revocation;

use super::certificates::Certificates;
use super::grant::Grant;
use super::keyspace_rules::Syntax;
use super::people::{self, Obstacle};
use super::secret_ctx::{CONCURRENCY_MAX, SecretContext, file};
use super::tokens::Accepted;
use super::{bundles, issuer, keyspace_rules, migration, rules};
use crate::api::Namespaced;
use crate::failure::{Failure, is_not_found};
use crate::security::issuers::{self, Replaced};
use dtkv_crds::DtKvAccess;
use dtkv_crds::names::{self, ACCESS_FILE};
use dtkv_credentials::access_file::{ANYONE, AccessFile, Mode, Rule};
use dtkv_credentials::fingerprint;
use dtkv_credentials::names::is_label;
use futures::{StreamExt, stream};
use kube::ResourceExt;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

/// A ConfigMap holds 1 MiB; the rest is for the issuers' keys.
const RULES_BYTES_MAX: usize = 900 << 10;
/// The ConfigMap key of the [`Record`]. The record is separate from the access file, because nodes refuse unknown
/// fields.
const RECORD: &str = "record.json";

/// State that must survive a restart of the operator.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Record {
    /// The namespaces that may have the cluster's CAs.
    published_in: BTreeSet<String>,
    replaced_issuers: Replaced,
    /// How many rules at the end of the file come from `DtKvKeyspace` objects.
    keyspace_rules: usize,
}

#[derive(Default)]
pub struct Rules {
    /// The hash of the file in the ConfigMap.
    pub file: Option<String>,
    /// Whether the file refuses all clients without credentials.
    pub needs_identity: bool,
    /// Whether the file is enforced, so that calls without a matching rule are refused.
    pub is_enforced: bool,
    /// Whether the file is enforced and has no rule but that of `kubectl dtkv`.
    pub admits_nobody: bool,
    pub grants: Vec<Grant>,
    pub left_out_of_keyspaces: keyspace_rules::LeftOut,
    /// Why nodes cannot check the tokens of ServiceAccounts.
    pub lacks_issuer: Option<String>,
    /// Why the specified OpenID Connect provider is not in the file.
    pub lacks_provider: Option<Obstacle>,
    /// Why a specified revocation is not in the file.
    pub lacks_revocation: Option<Obstacle>,
    /// The CAs of the certificates of clients.
    pub authorities: Vec<String>,
    /// The namespaces that lack the current CAs; `None` if nothing was tried.
    pub unpublished: Option<BTreeMap<String, Failure>>,
    /// Why the file may be outdated.
    pub failure: Option<Failure>,
}

pub async fn without_tls(secret_ctx: &SecretContext<'_>) -> Rules {
    let why = "the cluster has no TLS; set its spec.tls.mode to Optional or Required";
    let objects = list(secret_ctx.api, &secret_ctx.name).await.unwrap_or_default().into_iter();
    let grants = objects.map(|it| Grant::refused(it, "TlsDisabled", why)).collect();
    Rules {
        grants,
        lacks_revocation: revocation::without_tls(&secret_ctx.objects.cluster),
        ..Rules::default()
    }
}

pub async fn reconcile(secret_ctx: &SecretContext<'_>, certificates: &Certificates) -> Rules {
    let mut rules = Rules::default();
    if let Err(failure) = rules.write(secret_ctx, certificates).await {
        rules.failure = Some(failure);
    }
    rules
}

impl Rules {
    async fn write(
        &mut self,
        secret_ctx: &SecretContext<'_>,
        certificates: &Certificates,
    ) -> Result<(), Failure> {
        let name = names::access(&secret_ctx.name);
        let map = secret_ctx.read_map(&name).await?;
        let text = file(map.as_ref(), ACCESS_FILE);
        let mut live = AccessFile::parse(text).ok();
        let hash = fingerprint(text.as_bytes());
        let mut record: Record = serde_json::from_str(file(map.as_ref(), RECORD)).unwrap_or_default();
        // Validate the namespaces, because they become parts of URLs.
        record.published_in.retain(|namespace| is_label(namespace));
        let of_keyspaces =
            live.as_mut().map(|it| it.allow.split_off(it.allow.len().saturating_sub(record.keyspace_rules)));
        let is_loaded =
            secret_ctx.nodes.values().all(|node| node.as_ref().is_some_and(|it| it.access_file == hash));
        let cluster = &secret_ctx.objects.cluster;
        let provider =
            people::wanted(cluster, &secret_ctx.nodes, live.as_ref().and_then(|it| it.oidc.first()));
        self.lacks_provider = people::specified(cluster).and(provider.clone().err());
        let (mut wanted, namespaces) = match list(secret_ctx.api, &secret_ctx.name).await {
            Ok(objects) => {
                let accepted = Accepted { file: live.as_ref(), is_loaded };
                let grants = grants_within_limit(objects, secret_ctx, provider.as_ref().err()).into_iter();
                let grants: Vec<_> =
                    grants.map(|it| it.with_secrets(secret_ctx, certificates, accepted)).collect();
                self.grants = stream::iter(grants).buffered(CONCURRENCY_MAX).collect().await;
                (self.combine(), self.grants.iter().flat_map(Grant::namespaces).collect())
            }
            // An empty file would revoke all tokens.
            Err(failure) if live.is_none() && !failure.is_denial() => return Err(failure),
            Err(failure) => {
                self.failure = Some(failure);
                (live.clone().unwrap_or_default(), record.published_in.clone())
            }
        };
        (wanted.revoked, self.lacks_revocation) = revocation::wanted(secret_ctx.objects);
        wanted.oidc = provider.into_iter().collect();
        if wanted.oidc.is_empty() {
            // Rules carried over from the live file may still name users or groups.
            people::remove_from(&mut wanted.allow);
        }
        let operating = rules::operating(&secret_ctx.name, &secret_ctx.namespace);
        // Rules carried over from the live file may have it already.
        if cluster.has_operating_account() && !wanted.allow.contains(&operating) {
            wanted.allow.push(operating.clone());
        }
        record.keyspace_rules = self.add_keyspaces(secret_ctx, &mut wanted, of_keyspaces.unwrap_or_default());
        wanted.mode = match rules::mode(secret_ctx.objects.cluster.access_mode()) {
            Mode::Enforce if migration::lacks_rules(secret_ctx.objects) => Mode::Log,
            mode => mode,
        };
        if wanted.mode != Mode::Off {
            wanted.issuer = live.unwrap_or_default().issuer;
            self.follow_issuer(secret_ctx, &mut wanted, &mut record).await;
        }
        let mut not_removed = bundles::set(secret_ctx, &(&record.published_in - &namespaces), None).await;
        not_removed.retain(|_, failure| !failure.is_denial());
        record.published_in = not_removed.into_keys().chain(namespaces.clone()).collect();
        let text = wanted.render();
        // A node that starts must find a file that it accepts.
        AccessFile::parse(&text)?;
        secret_ctx
            .write_map(&name, map.as_ref(), &[(ACCESS_FILE, &text), (RECORD, &json!(record).to_string())])
            .await?;
        self.file = Some(fingerprint(text.as_bytes()));
        self.is_enforced = wanted.mode == Mode::Enforce;
        self.admits_nobody = self.is_enforced && wanted.allow.iter().all(|rule| *rule == operating);
        self.needs_identity =
            self.is_enforced && wanted.allow.iter().flat_map(|rule| &rule.who).all(|who| who != ANYONE);
        if !certificates.trust.phases.is_empty() {
            self.unpublished = Some(bundles::set(secret_ctx, &namespaces, Some(&certificates.trust)).await);
        }
        Ok(())
    }

    /// Appends the tenants' keyspace rules within the space that the `DtKvAccess` rules leave. Returns the number of
    /// rules added.
    fn add_keyspaces(
        &mut self,
        secret_ctx: &SecretContext<'_>,
        file: &mut AccessFile,
        live: Vec<Rule>,
    ) -> usize {
        let syntax = Syntax::of(secret_ctx.objects);
        if !syntax.has_keyspaces {
            return 0;
        }
        let taken = self.grants.iter().map(Grant::bytes).sum::<usize>().max(file.render().len());
        let (rules, left_out) = keyspace_rules::rules(
            &secret_ctx.objects.keyspaces,
            live,
            syntax,
            RULES_BYTES_MAX.saturating_sub(taken),
        );
        self.left_out_of_keyspaces = left_out;
        file.allow.extend_from_slice(&rules);
        rules.len()
    }

    async fn follow_issuer(
        &mut self,
        secret_ctx: &SecretContext<'_>,
        file: &mut AccessFile,
        record: &mut Record,
    ) {
        match issuer::read(secret_ctx).await {
            Ok(current) => {
                let overlap = secret_ctx.context.ca_overlap;
                issuers::advance(
                    &mut file.issuer,
                    &mut record.replaced_issuers,
                    current,
                    secret_ctx.now,
                    overlap,
                );
            }
            Err(failure) => {
                self.lacks_issuer = file.issuer.is_empty().then(|| failure.to_string());
                for grant in self.grants.iter_mut().filter(|grant| !grant.namespaces().is_empty()) {
                    grant.obstacle.get_or_insert(("IssuerUnreadable", failure.to_string()));
                }
            }
        }
    }

    fn combine(&mut self) -> AccessFile {
        let mut file = AccessFile::default();
        for grant in &mut self.grants {
            file.allow.extend(grant.part.allow.clone());
            file.tokens.extend(grant.part.tokens.clone());
            self.authorities.append(&mut grant.authorities);
        }
        file
    }
}

/// Translates the objects into grants, and refuses those that would exceed the size limit of the file.
fn grants_within_limit(
    objects: Vec<DtKvAccess>,
    secret_ctx: &SecretContext<'_>,
    no_people: Option<&Obstacle>,
) -> Vec<Grant> {
    let syntax = Syntax::of(secret_ctx.objects);
    let mut free_bytes = RULES_BYTES_MAX;
    let fit = |object: DtKvAccess| {
        let grant = Grant::of(&object, &secret_ctx.cluster_id, syntax, no_people);
        let Some(left) = free_bytes.checked_sub(grant.bytes()) else {
            let why = format!("all rules together exceed {} KiB; use fewer", RULES_BYTES_MAX >> 10);
            return Grant::refused(object, "TooLarge", &why);
        };
        free_bytes = left;
        grant
    };
    objects.into_iter().map(fit).collect()
}

/// The `DtKvAccess` objects of a cluster, the oldest first, so that a new one displaces no other.
pub async fn list(api: &Namespaced, cluster: &str) -> Result<Vec<DtKvAccess>, Failure> {
    let mut ours = match api.list_lean(|it: &DtKvAccess| it.spec.cluster_ref.name == cluster).await {
        // The CRD is not installed.
        Err(Failure::Api { error, .. }) if is_not_found(&error) => Vec::new(),
        all => all?,
    };
    ours.sort_by_key(|it| (it.creation_timestamp(), it.name_any()));
    Ok(ours)
}
