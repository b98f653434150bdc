//! Records the stage of new pods. It is part of their revision, so the ordinary rolling update does the rest.

use super::Security;
use super::keeper::LoadedByNode;
use crate::api::Namespaced;
use crate::cluster::identity::{self, Kept};
use crate::cluster::objects::Objects;
use crate::failure::Failure;
use crate::security::stage::{self, Member, Wait};
use dtkv_crds::{AccessMode, DtKvCluster, TlsMode, TlsStage, names};
use kube::ResourceExt;
use std::collections::BTreeSet;

pub fn members(objects: &Objects, answers: &LoadedByNode) -> Vec<Member> {
    let ids: BTreeSet<_> = objects.nodes.keys().chain(objects.pods.keys()).collect();
    let member = |id| Member {
        pod: objects.pods.get(id).map(TlsStage::of_pod),
        loaded: answers.get(id).cloned().flatten(),
    };
    ids.into_iter().map(member).collect()
}

/// Whether some pod has no TLS yet, and so no access file. Its node would refuse all clients while another enforces.
pub fn lacks_rules(objects: &Objects) -> bool {
    let mut stages = objects.pods.values().map(TlsStage::of_pod);
    objects.cluster.tls_stage() <= TlsStage::Mixed && stages.any(|stage| stage == TlsStage::Plaintext)
}

/// Whether the user has chosen the mode, or relies on it.
pub fn is_specified(cluster: &DtKvCluster) -> bool {
    cluster.spec.tls.is_some() || cluster.access_mode() != AccessMode::Off
}

/// The annotation that ends the wait for clients.
pub fn annotation(cluster: &DtKvCluster) -> &'static str {
    match cluster.tls_mode() {
        TlsMode::Disabled => names::ANNOTATION_REFUSE_TLS,
        _ => names::ANNOTATION_REFUSE_PLAINTEXT,
    }
}

pub fn next(
    cluster: &DtKvCluster,
    current: TlsStage,
    members: &[Member],
    security: &Security,
) -> Result<TlsStage, Wait> {
    let is_forced = cluster.annotations().get(annotation(cluster)).is_some_and(|value| value == "true");
    // Plaintext clients have no identity, so such rules have cut them off already.
    let is_pointless = security.rules.needs_identity;
    stage::next(current, cluster.tls_mode().into(), members, is_forced || is_pointless)
}

/// Takes the next step, and returns whether the cluster has a stage.
pub async fn advance(
    api: &Namespaced,
    cluster: &mut DtKvCluster,
    members: &[Member],
    security: &Security,
) -> Result<bool, Failure> {
    let kept = Kept::of(cluster);
    let current =
        kept.tls_stage.or(stage::found(members)).or(kept.bootstrapped_at.map(|_| TlsStage::Plaintext));
    let stage = match (current, security.failure()) {
        (None, None) => cluster.tls_mode().into(),
        // A manifest without TLS must work with a role without Secrets.
        (None, Some(failure)) if failure.is_denial() && !is_specified(cluster) => TlsStage::Plaintext,
        (None, Some(_)) => return Ok(false),
        (Some(TlsStage::Plaintext), Some(_)) => TlsStage::Plaintext,
        (Some(current), _) => next(cluster, current, members, security).unwrap_or(current),
    };
    // A cluster that never had TLS gets no record, because older definitions lack the field.
    if stage != cluster.tls_stage() {
        let record = |kept: &mut Kept| {
            kept.tls_stage = Some(stage);
            Ok(())
        };
        identity::change(api, cluster, record).await?;
        tracing::info!(cluster = cluster.name_any(), ?stage, "new pods get another TLS stage");
    }
    Ok(true)
}
