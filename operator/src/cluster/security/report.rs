//! The conditions `TlsReady` and `AccessReady`, and the status of `DtKvAccess` objects.

mod publication;

use super::grant::Grant;
use super::secret_ctx::{LoadedByNode, answers, seconds};
use super::{Security, bundles, check, migration, warnings};
use crate::api::Namespaced;
use crate::cluster::objects::Objects;
use crate::cluster::{apply, status};
use crate::context::Context;
use crate::failure::Failure;
use crate::security::stage::{QUIET_PERIOD, Wait};
use crate::security::trust::Phase;
use dtkv_crds::condition::{self, ACCESS_READY, READY, TLS_DISABLED, TLS_READY, TRUST_PUBLISHED};
use dtkv_crds::{AccessMode, DtKvAccess, TlsMode, TlsStage, names};
use dtkv_operator_decide::decision::{Condition, Decision, Event, Truth};
use dtkv_operator_decide::draft::{list, nodes};
use dtkv_operator_decide::observed::{Loaded, NodeId};
use jiff::Timestamp;
use kube::ResourceExt;
use std::collections::BTreeMap;
use std::time::SystemTime;

/// Whether a condition holds, with its reason and message.
pub type Verdict = (bool, &'static str, String);

/// Compares what was written with what the nodes have loaded.
pub struct Report<'a> {
    security: &'a Security,
    objects: &'a Objects,
    answers: LoadedByNode,
    /// Whether a certificate of cert-manager is about to appear or to become usable.
    is_expecting: bool,
}

/// What the ConfigMaps and the status of `DtKvKeyspace` objects depend on.
pub struct ForKeyspaces<'a> {
    /// Whether the access file is enforced; `None` if it could not be written.
    pub is_enforced: Option<bool>,
    /// Whether every node, answering or not, is known to enforce that file.
    pub enforcement: Verdict,
    /// Why a node that answers may refuse clients that have rights.
    pub not_loaded: Option<String>,
    /// The errors in rules, by keyspace.
    pub left_out: &'a BTreeMap<String, String>,
    /// The files with CAs, without content if clients must not use TLS; `None` if they are unknown.
    pub trust: Option<[(&'static str, Option<&'a str>); 2]>,
}

impl<'a> Report<'a> {
    /// Creates a report from the nodes' last answers, as cached in `context`.
    pub fn new(security: &'a Security, context: &Context, objects: &'a Objects) -> Self {
        let expects_until = context.remember(objects.uid(), |known| known.issuance.expects_until);
        let is_expecting = seconds(SystemTime::now()) < expects_until;
        Report { security, objects, answers: answers(context, objects), is_expecting }
    }

    /// Whether the cluster uses TLS, and some certificate cannot be issued or renewed.
    pub fn lacks_renewals(&self) -> bool {
        self.objects.cluster.tls_stage() != TlsStage::Plaintext && self.security.reported().is_some()
    }

    /// Whether a node is about to get or to load new files.
    pub fn is_loading(&self) -> bool {
        let file = self.security.rules.file.as_ref();
        let lacks_rules = |node: &Loaded| file.is_some_and(|file| node.access_file != *file);
        let mut without_problems =
            self.answered().filter(|(_, it)| it.tls_problem.is_none() && it.access_problem.is_none());
        self.is_expecting
            || without_problems.any(|(id, node)| lacks_rules(node) || self.lacks_certificates(id, node))
    }

    /// The security state that the reports on keyspaces need.
    pub fn for_keyspaces(&self) -> ForKeyspaces<'a> {
        let cluster = &self.objects.cluster;
        let rules = &self.security.rules;
        let trust = &self.security.certificates.trust;
        let enforces = cluster.access_mode() == AccessMode::Enforce;
        let is_behind = self.answered().any(|(_, node)| rules.file.as_ref() != Some(&node.access_file));
        // A client uses TLS as soon as it finds a CA, so it switches only when all pods accept the new way.
        let mut stages = self.objects.pods.values().map(TlsStage::of_pod).chain([cluster.tls_stage()]);
        let uses_tls = match cluster.tls_mode() {
            TlsMode::Disabled => stages.any(|stage| stage == TlsStage::Required),
            _ => stages.all(|stage| stage != TlsStage::Plaintext),
        };
        let is_known = self.security.has_stage && !(uses_tls && trust.phases.is_empty());
        let not_loaded = match (enforces, is_behind) {
            (false, _) => None,
            (true, true) => Some(self.access().2),
            (true, false) => rules.lacks_issuer.clone(),
        };
        let files = trust.files().map(|(key, pem)| (key, if uses_tls { pem } else { None }));
        ForKeyspaces {
            is_enforced: (rules.file.is_some() || !enforces).then_some(rules.is_enforced),
            enforcement: self.enforcement(),
            not_loaded,
            left_out: &rules.left_out_of_keyspaces,
            trust: is_known.then_some(files),
        }
    }

    /// Why there are no certificates, for users.
    pub fn obstacle(&self) -> Option<String> {
        self.security.failure().map(|failure| self.failed(failure).2)
    }

    /// Adds conditions and warnings. `Ready` is false until the specified mode is reached.
    pub fn add_to(&self, decision: &mut Decision) {
        let cluster = &self.objects.cluster;
        if cluster.status.as_ref().is_none_or(|status| status.cluster_id.is_none()) {
            return;
        }
        let condition = |kind, (holds, reason, message): Verdict| Condition {
            kind,
            status: if holds { Truth::True } else { Truth::False },
            reason,
            message,
        };
        let tls = condition(TLS_READY, self.tls());
        let is_unaware = tls.reason == TLS_DISABLED && cluster.spec.tls_mode().is_none();
        if is_unaware || self.security.reported().is_some_and(|failure| !failure.is_harmless()) {
            let reason = if is_unaware { "NotEncrypted" } else { tls.reason };
            decision.events.push(Event { reason, note: tls.message.clone(), warning: true });
        }
        if migration::is_specified(cluster) && cluster.tls_stage() != cluster.tls_mode().into() {
            let is_misleading = |it: &Condition| it.status == Truth::True || !self.security.has_stage;
            for ready in decision.conditions.iter_mut().filter(|it| it.kind == READY && is_misleading(it)) {
                *ready = Condition { kind: READY, ..tls.clone() };
            }
        }
        if self.security.failure().is_some() {
            for unknown in decision.conditions.iter_mut().filter(|it| it.reason == "StoreUnreachable") {
                unknown.message =
                    format!("the operator cannot ask the nodes, which may still serve: {}", tls.message);
            }
        }
        let all = warnings::all(self.security, &cluster.name_any()).into_iter();
        decision.events.extend(all.map(|(reason, note)| Event { reason, note, warning: true }));
        decision.conditions.push(tls);
        if cluster.access_mode() != AccessMode::Off || !cluster.spec.revoked_certificates().is_empty() {
            let rules = &self.security.rules;
            let obstacle = rules.lacks_revocation.as_ref().or(rules.lacks_provider.as_ref()).cloned();
            let verdict = match (self.access(), obstacle, warnings::left_out(self.security)) {
                ((true, ..) | (_, "Loading", _), Some((reason, message)), _)
                | ((true, ..), _, Some((reason, message))) => (false, reason, message),
                (verdict, ..) => verdict,
            };
            decision.conditions.push(condition(ACCESS_READY, verdict));
        }
    }

    /// Writes the status of each `DtKvAccess` if it has changed.
    ///
    /// # Errors
    /// The first failure, after all have been tried.
    pub async fn write_grants(&self, api: &Namespaced, now: Timestamp) -> Result<(), Failure> {
        let mut outcome = Ok(());
        for grant in &self.security.rules.grants {
            let object = &grant.object;
            let generation = grant.object.metadata.generation;
            let (holds, reason, message) =
                grant.problem().map_or_else(|| self.access(), |(reason, why)| (false, reason, why));
            let mut wanted = object.status.clone().unwrap_or_default();
            wanted.observed_generation = generation;
            wanted.identities = grant.part.allow.first().map(|rule| rule.who.clone()).unwrap_or_default();
            condition::set(&mut wanted.conditions, READY, holds.into(), reason, message, generation, now);
            match self.published(grant) {
                Some((holds, reason, message)) => {
                    condition::set(
                        &mut wanted.conditions,
                        TRUST_PUBLISHED,
                        holds.into(),
                        reason,
                        message,
                        generation,
                        now,
                    );
                }
                None => wanted.conditions.retain(|it| it.type_ != TRUST_PUBLISHED),
            }
            let live = object.status.as_ref().map(apply::json);
            outcome = outcome.and(status::write::<DtKvAccess>(api, &object.name_any(), live, &wanted).await);
        }
        outcome
    }

    /// The condition `TrustPublished` of a grant. It is separate from `Ready`, because applications may get the CAs in
    /// another way.
    fn published(&self, grant: &Grant) -> Option<Verdict> {
        let namespaces = grant.namespaces();
        let cluster = &self.objects.cluster;
        if namespaces.is_empty() {
            return None;
        }
        let failures = self.security.rules.unpublished.as_ref()?;
        if let Some((namespace, failure)) = failures.iter().find(|(it, _)| namespaces.contains(*it)) {
            let (reason, message) = bundles::explain(namespace, failure);
            return Some((false, reason, message));
        }
        let key = names::audience(&cluster.name_any(), &cluster.namespace().unwrap_or_default());
        let place = format!("ConfigMap {} in {}", names::CA_BUNDLES, list(namespaces));
        Some((
            true,
            "Published",
            format!("{key} is the audience of tokens, and the key of the CAs in {place}"),
        ))
    }

    fn answered(&self) -> impl Iterator<Item = (NodeId, &Loaded)> {
        self.answers.iter().filter_map(|(id, node)| Some((*id, node.as_ref()?)))
    }

    fn lacks_certificates(&self, id: NodeId, node: &Loaded) -> bool {
        let certificates = &self.security.certificates;
        let trusted = &certificates.trust.phases;
        let has_trust = node.authorities.len() == trusted.len()
            && node.authorities.iter().all(|ca| trusted.contains_key(ca));
        let leaf = certificates.of_node(&self.objects.cluster.name_any(), id);
        leaf.is_some_and(|leaf| leaf.fingerprint != node.certificate || !has_trust)
    }

    fn load_failure(&self, problem: fn(&Loaded) -> Option<&String>) -> Option<Verdict> {
        self.answered()
            .find_map(|(id, node)| Some((false, "NotLoaded", format!("node {id}: {}", problem(node)?))))
    }

    fn tls(&self) -> Verdict {
        let failed = self.security.reported().map(|failure| self.failed(failure));
        if let Some(verdict) = failed
            .or_else(|| self.load_failure(|node| node.tls_problem.as_ref()))
            .or_else(|| self.migration())
        {
            return verdict;
        }
        let cluster = &self.objects.cluster;
        let state = match cluster.tls_mode() {
            TlsMode::Disabled => {
                let first = if check::has_tls(&cluster.spec) { "" } else { "upgrade the nodes and " };
                let risk = "nothing is encrypted, and every client may operate the cluster";
                return (
                    false,
                    TLS_DISABLED,
                    format!("{risk}; {first}set spec.tls.mode to Optional or Required"),
                );
            }
            _ if self.answered().next().is_none() => {
                return (false, "NodesSilent", "no node has answered over TLS".to_owned());
            }
            TlsMode::Optional => "nodes use mutual TLS, and clients TLS or plaintext",
            TlsMode::Required => "all connections use TLS",
        };
        let remarks = warnings::of_ca(self.security);
        let state = remarks.iter().fold(state.to_owned(), |all, (_, remark)| format!("{all}; {remark}"));
        let behind: Vec<NodeId> = self
            .answered()
            .filter(|(id, node)| self.lacks_certificates(*id, node))
            .map(|(id, _)| id)
            .collect();
        match self.rotation() {
            Some(step) => (true, "RotatingCa", format!("{state}; {step}")),
            None if remarks.iter().any(|(reason, _)| *reason == warnings::CA_EXPIRING) => {
                (true, warnings::CA_EXPIRING, state)
            }
            None if behind.is_empty() => (true, "Encrypted", state),
            None => {
                (true, "Renewing", format!("{state}; waiting for {} to load new certificates", nodes(behind)))
            }
        }
    }

    fn failed(&self, failure: &Failure) -> Verdict {
        let cluster = &self.objects.cluster;
        let text = failure.to_string();
        let is_open = self.security.has_stage && cluster.tls_stage() == TlsStage::Plaintext;
        let risk = if is_open { "NOTHING IS ENCRYPTED: " } else { "" };
        if !failure.is_not_permitted() || !text.contains("resource \"secrets\"") {
            let reason = if failure.is_harmless() { "CertificatesPending" } else { "CertificatesFailed" };
            return (false, reason, format!("{risk}{text}"));
        }
        let options = "--verb=get,create,patch --resource=secrets";
        let commands = failure.granting(&cluster.namespace().unwrap_or_default(), "dtkv-secrets", options);
        let message =
            format!("{risk}the operator may not keep certificates in Secrets; allow it: {commands}");
        (false, "SecretsForbidden", message)
    }

    fn migration(&self) -> Option<Verdict> {
        let cluster = &self.objects.cluster;
        let stage = cluster.tls_stage();
        let mode = cluster.tls_mode();
        let members = migration::members(self.objects, &self.answers);
        if stage == mode.into() && members.iter().all(|member| member.pod.is_none_or(|pod| pod == stage)) {
            return None;
        }
        let Err(Wait::Clients(addresses)) = migration::next(cluster, stage, &members, self.security) else {
            return Some((
                false,
                "Migrating",
                format!("on the way to {mode:?}: waiting for all pods to run at stage {stage:?}"),
            ));
        };
        let (reason, way, advice) = match mode {
            TlsMode::Disabled => ("TlsClients", "TLS", "switch them to plaintext"),
            _ => ("PlaintextClients", "plaintext", "give them credentials"),
        };
        let seen = if addresses.is_empty() {
            String::new()
        } else {
            format!("clients speak {way}: {}; {advice}; ", list(addresses))
        };
        let minutes = QUIET_PERIOD / 60;
        let annotation = migration::annotation(cluster);
        let wait = format!(
            "waiting until no node has seen a {way} client for {minutes} minutes, or for the annotation {annotation}=true"
        );
        Some((false, reason, seen + &wait))
    }

    fn rotation(&self) -> Option<&'static str> {
        let has = |test: fn(&Phase) -> bool| self.security.certificates.trust.phases.values().any(test);
        let certificates = &self.security.certificates;
        let is_in_use = |ca: &String| {
            certificates.leaves.values().any(|leaf| leaf.issuer == *ca)
                || self.security.rules.authorities.contains(ca)
        };
        if certificates.trust.announced().any(|(ca, _)| is_in_use(ca)) {
            Some(
                "ca.crt has a new CA, of which some certificates are in use; the others follow when all nodes have loaded it and the overlap has passed",
            )
        } else if has(|phase| phase.waits_since().is_some()) {
            Some(
                "ca.crt has a new CA, of which nodes get certificates when all have loaded it and the overlap has passed",
            )
        } else if has(|phase| *phase == Phase::Replaced) {
            Some("certificates of the old CA are being replaced")
        } else {
            has(|phase| *phase != Phase::Signing)
                .then_some("the old CA leaves ca.crt when the overlap has passed")
        }
    }

    fn enforcement(&self) -> Verdict {
        match self.objects.cluster.access_mode() {
            AccessMode::Enforce => self.access(),
            mode => {
                let risk = "the rules are not in force, and every client of the cluster can read and write the keyspace";
                (
                    false,
                    "NotEnforced",
                    format!("{risk}, because the cluster's spec.access.mode is {mode:?}, not Enforce"),
                )
            }
        }
    }

    fn access(&self) -> Verdict {
        let rules = &self.security.rules;
        let failed = rules.failure.as_ref().map(|failure| (false, "NotWritten", failure.to_string()));
        if let Some(verdict) = failed.or_else(|| self.load_failure(|node| node.access_problem.as_ref())) {
            return verdict;
        }
        let loaded =
            self.answered().filter(|(_, node)| rules.file.as_ref() == Some(&node.access_file)).count();
        let all = self.objects.nodes.len();
        let (reason, message) = match self.objects.cluster.access_mode() {
            AccessMode::Enforce if migration::lacks_rules(self.objects) => {
                return (false, "Loading", "not enforced until all pods have restarted with TLS".to_owned());
            }
            AccessMode::Enforce => ("InForce", format!("in force on {loaded} of {all} nodes")),
            mode => (
                "NotEnforced",
                format!(
                    "loaded on {loaded} of {all} nodes; not enforced, because spec.access.mode is {mode:?}"
                ),
            ),
        };
        if loaded >= all.max(1) { (true, reason, message) } else { (false, "Loading", message) }
    }
}
