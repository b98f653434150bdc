//! Translates `spec.access.revokedCertificates` into the access file. Pure.

use crate::cluster::objects::Objects;
use crate::cluster::security::people::Obstacle;
use dtkv_crds::DtKvCluster;
use dtkv_credentials::access_file::{Revoked, certificate_fingerprint};
use dtkv_credentials::{Credentials, fingerprint, twins};
use std::collections::BTreeSet;

/// The first node version with revocations. Earlier nodes refuse a whole access file that has any.
const SINCE: (u64, u64) = (0, 27);
const FIELD: &str = "spec.access.revokedCertificates";

/// The section to write, and why it lacks something that is specified.
pub fn wanted(objects: &Objects) -> (Revoked, Option<Obstacle>) {
    let specified = objects.cluster.spec.revoked_certificates();
    if !specified.is_empty() && !objects.are_at_least(SINCE) {
        let advice = "raise spec.version of the cluster, or wait for the upgrade to finish";
        let why =
            format!("{FIELD} is not in force, because it requires 0.27.0 or later on all nodes; {advice}");
        return (Revoked::default(), Some(("NodesTooOld", why)));
    }
    let invalid = specified.iter().position(|text| certificate_fingerprint(text).is_err());
    let obstacle =
        invalid.map(|at| ("Invalid", format!("{FIELD}[{at}] is left out; it must have 64 hex digits")));
    (Revoked { certificates: fingerprints(&objects.cluster).into_iter().collect() }, obstacle)
}

/// Why the revocations of a cluster without TLS are not in force, if it has any.
pub fn without_tls(cluster: &DtKvCluster) -> Option<Obstacle> {
    let why = format!("{FIELD} has no effect without TLS; set spec.tls.mode, or remove the field");
    (!cluster.spec.revoked_certificates().is_empty()).then_some(("TlsDisabled", why))
}

/// Whether nodes refuse this certificate once they have the revocations.
pub fn covers(cluster: &DtKvCluster, credentials: &Credentials) -> bool {
    let revoked = fingerprints(cluster);
    let Some(own) = credentials.chain().first().filter(|_| !revoked.is_empty()) else { return false };
    revoked.contains(&fingerprint(own)) || twins::fingerprints(own).iter().any(|twin| revoked.contains(twin))
}

fn fingerprints(cluster: &DtKvCluster) -> BTreeSet<String> {
    cluster.spec.revoked_certificates().iter().filter_map(|text| certificate_fingerprint(text).ok()).collect()
}
