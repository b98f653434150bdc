//! Translates one `DtKvAccess` into its part of the access file, and maintains its Secrets. An invalid item is left
//! out, and the others stay in force.

use super::certificates::{Certificates, ClientSecret};
use super::holder::Holder;
use super::keyspace_rules::Syntax;
use super::people::{self, Obstacle};
use super::rules;
use super::secret_ctx::SecretContext;
use super::tokens::{self, Accepted};
use crate::cluster::keyspaces::TOO_OLD;
use crate::failure::Failure;
use dtkv_crds::{DtKvAccess, Who};
use dtkv_credentials::access_file::{AccessFile, Hashes};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

/// The size of a token's entry in the file, with the longest name and three hashes.
const TOKEN_BYTES_MAX: usize = 400;

pub struct Grant {
    pub object: DtKvAccess,
    pub part: AccessFile,
    /// The items that were left out of the file, as reasons and messages.
    pub left_out: Vec<(&'static str, String)>,
    /// Why the remaining items may not work yet.
    pub obstacle: Option<(&'static str, String)>,
    /// Why one of its certificates is not up to date.
    pub unrenewed: Option<Failure>,
    /// The CAs of its certificates.
    pub authorities: Vec<String>,
    /// Whether one of its Secrets may have an outdated `ca.crt`.
    pub lacks_cas: bool,
    /// The identities of the valid items of `who`, by position.
    who: BTreeMap<usize, String>,
}

impl Grant {
    fn empty(object: DtKvAccess) -> Grant {
        let (part, who) = Default::default();
        Grant {
            object,
            part,
            left_out: Vec::new(),
            obstacle: None,
            unrenewed: None,
            authorities: Vec::new(),
            lacks_cas: false,
            who,
        }
    }

    /// An object that is left out as a whole.
    pub fn refused(object: DtKvAccess, reason: &'static str, why: &str) -> Grant {
        Grant { left_out: vec![(reason, why.to_owned())], ..Grant::empty(object) }
    }

    /// Translates an object, without its Secrets.
    pub fn of(object: &DtKvAccess, cluster_id: &str, syntax: Syntax, no_people: Option<&Obstacle>) -> Grant {
        let mut grant = Grant::empty(object.clone());
        for (at, who) in object.spec.who.iter().enumerate() {
            match (rules::identity(object, who, cluster_id), no_people) {
                (Ok(identity), Some((reason, why))) if people::is_named(&identity) => {
                    grant.left_out.push((reason, format!("spec.who[{at}]: {why}")));
                }
                (Ok(identity), _) if rules::is_wildcard(&identity) && !syntax.has_wildcards => {
                    grant
                        .left_out
                        .push(("NodesTooOld", format!("spec.who[{at}]: {}", rules::WILDCARD_TOO_OLD)));
                }
                (Ok(identity), _) => drop(grant.who.insert(at, identity)),
                (Err(why), _) => grant.left_out.push(("Invalid", format!("spec.who[{at}]: {why}"))),
            }
        }
        if grant.who.is_empty() {
            return grant;
        }
        for (at, allow) in object.spec.allow.iter().enumerate() {
            match rules::rule(grant.who.values().cloned().collect(), allow) {
                Ok(rule) if rule.keyspaces.is_some() && !syntax.has_keyspaces => {
                    grant.left_out.push(("NodesTooOld", format!("spec.allow[{at}]: {TOO_OLD}")));
                }
                Ok(rule) => grant.part.allow.push(rule),
                Err(why) => grant.left_out.push(("Invalid", format!("spec.allow[{at}]: {why}"))),
            }
        }
        grant
    }

    /// An upper bound on the grant's size in the ConfigMap, which also records its namespaces.
    pub fn bytes(&self) -> usize {
        let tokens = self.object.spec.who.iter().filter(|who| who.token.is_some()).count();
        self.part.render().len() + tokens * TOKEN_BYTES_MAX + json!(self.namespaces()).to_string().len()
    }

    /// The namespaces of its ServiceAccounts.
    pub fn namespaces(&self) -> BTreeSet<String> {
        self.who
            .values()
            .filter_map(|who| Some(who.strip_prefix("sa:")?.split_once('/')?.0.to_owned()))
            .collect()
    }

    /// Why the grant does not work as specified, as a reason and a message.
    pub fn problem(&self) -> Option<(&'static str, String)> {
        let Some((reason, _)) = self.left_out.first() else { return self.obstacle.clone() };
        let all: Vec<&str> = self.left_out.iter().map(|(_, why)| why.as_str()).collect();
        let extent = if self.part.allow.is_empty() { "left out" } else { "partly left out" };
        Some((reason, format!("{extent}: {}", all.join("; "))))
    }

    /// Maintains the grant's Secrets, and leaves out the clients that cannot get theirs.
    pub async fn with_secrets(
        mut self,
        secret_ctx: &SecretContext<'_>,
        certificates: &Certificates,
        accepted: Accepted<'_>,
    ) -> Grant {
        for (at, identity) in std::mem::take(&mut self.who) {
            let who = self.object.spec.who[at].clone();
            match self.keep_secret(secret_ctx, certificates, &who, accepted).await {
                Ok(()) => {}
                Err(Failure::Foreign(why)) => {
                    self.left_out.push(("SecretTaken", format!("spec.who[{at}]: {why}")));
                    continue;
                }
                Err(failure) => {
                    self.obstacle = Some(("SecretNotReady", failure.to_string()));
                    self.lacks_cas |= who.token.is_some();
                    if who.certificate.is_some() {
                        self.record_unrenewed(failure);
                    }
                }
            }
            if who.token.is_none_or(|token| self.part.tokens.contains_key(&token.secret_name)) {
                self.who.insert(at, identity);
            }
        }
        self.part.allow.iter_mut().for_each(|rule| rule.who = self.who.values().cloned().collect());
        self.part.allow.retain(|rule| !rule.who.is_empty());
        self
    }

    async fn keep_certificate(
        &mut self,
        secret_ctx: &SecretContext<'_>,
        certificates: &Certificates,
        holder: Holder,
    ) -> Result<(), Failure> {
        let ClientSecret { leaf, renewed, lacks_cas } = certificates.keep_client(secret_ctx, holder).await;
        self.lacks_cas |= lacks_cas;
        let Some(leaf) = leaf else { return renewed };
        // The issuing CA must stay trusted, especially if the certificate cannot be renewed.
        self.authorities.push(leaf.issuer);
        let Err(failure) = renewed else { return Ok(()) };
        if !failure.is_harmless() {
            self.obstacle =
                Some(("RenewalFailed", format!("{failure}; the current certificate still works")));
        }
        self.record_unrenewed(failure);
        Ok(())
    }

    fn record_unrenewed(&mut self, failure: Failure) {
        self.unrenewed = self.unrenewed.take().filter(|first| !first.is_harmless()).or(Some(failure));
    }

    async fn keep_secret(
        &mut self,
        secret_ctx: &SecretContext<'_>,
        certificates: &Certificates,
        who: &Who,
        accepted: Accepted<'_>,
    ) -> Result<(), Failure> {
        if let Some(secret) = &who.certificate {
            let holder = Holder::client(secret_ctx, &self.object, &secret.secret_name);
            return self.keep_certificate(secret_ctx, certificates, holder).await;
        }
        let Some(name) = who.token.as_ref().map(|secret| &secret.secret_name) else { return Ok(()) };
        let kept = tokens::reconcile(secret_ctx, &self.object, name, &certificates.trust, accepted).await;
        let hashes = kept.as_deref().unwrap_or(accepted.hashes(name));
        if !hashes.is_empty() && !matches!(kept, Err(Failure::Foreign(_))) {
            self.part.tokens.insert(name.clone(), Hashes::Several(hashes.to_vec()));
        }
        kept.map(drop)
    }
}
