//! The cluster's condition `TrustPublished`. Clients that lack a new CA fail once it signs, so its rotation waits until
//! every ConfigMap and Secret that clients mount has it.

use super::Report;
use crate::cluster::security::bundles;
use crate::context::Context;
use crate::failure::{Failure, is_not_found};
use dtkv_crds::condition::{NEW_CA_WAITS, TRUST_PUBLISHED};
use dtkv_operator_decide::decision::{Condition, Decision, Event, Truth};
use dtkv_operator_decide::draft::list;
use kube::ResourceExt;
use std::collections::{BTreeMap, BTreeSet};

/// Namespaces that may lack the current CAs, each with a cause.
type Lacking = BTreeMap<String, String>;

impl Report<'_> {
    /// Records for the next rotation step whether all namespaces have the current CAs, and reports those that do not.
    /// `of_keyspaces` has the namespaces in which the ConfigMap of a keyspace could not be written.
    pub fn record_publication(&self, context: &Context, of_keyspaces: Lacking, decision: &mut Decision) {
        let trust = &self.security.certificates.trust;
        let mut lacking = self.without_bundle();
        lacking.extend(of_keyspaces);
        let mut unconfirmed = self.unconfirmed();
        unconfirmed.extend(lacking.clone());
        let published: BTreeSet<String> =
            if unconfirmed.is_empty() { trust.phases.keys().cloned().collect() } else { BTreeSet::new() };
        context.remember(self.objects.uid(), |known| known.published = published);
        if trust.phases.is_empty() {
            return;
        }
        // Other conditions report why a namespace is unconfirmed, so name it only if it delays a new CA.
        let (reason, effect, named) = if trust.announced().next().is_some() {
            (NEW_CA_WAITS, "the new CA does not sign until it is published in", unconfirmed)
        } else {
            ("NotPublished", "the current CAs are not published in", lacking)
        };
        let Some((first, cause)) = named.first_key_value() else { return };
        let message = format!("{effect} {}; {first}: {cause}", list(named.keys()));
        decision.events.push(Event { reason: "TrustNotPublished", note: message.clone(), warning: true });
        decision.conditions.push(Condition { kind: TRUST_PUBLISHED, status: Truth::False, reason, message });
    }

    /// The namespaces of `DtKvAccess` objects whose bundle could not be written. One that does not exist has no clients.
    fn without_bundle(&self) -> Lacking {
        let is_absent =
            |failure: &Failure| matches!(failure, Failure::Api { error, .. } if is_not_found(error));
        let failures = self.security.rules.unpublished.iter().flatten();
        let existing = failures.filter(|(_, failure)| !is_absent(failure));
        existing
            .map(|(namespace, failure)| (namespace.clone(), bundles::explain(namespace, failure).1))
            .collect()
    }

    /// The namespaces in which the operator could not even check what clients mount.
    fn unconfirmed(&self) -> Lacking {
        let rules = &self.security.rules;
        let mut all = Lacking::new();
        for (namespace, failure) in &self.objects.keyspaces.unread {
            all.insert(namespace.clone(), format!("see the condition KeyspacesObserved: {failure}"));
        }
        let own = self.objects.cluster.namespace().unwrap_or_default();
        if let Some(failure) = &rules.failure {
            all.insert(own, failure.to_string());
        } else if let Some(grant) = rules.grants.iter().find(|grant| grant.lacks_cas) {
            let name = grant.object.name_any();
            all.insert(own, format!("a Secret of DtKvAccess {name} is outdated; see its condition Ready"));
        }
        all
    }
}
