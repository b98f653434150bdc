//! Backups, restores and lost quorums, with required TLS and enforced rules. The commands are those of the manual.

mod backups;
mod keyspaces;
mod long {
    mod growth;
}
mod manual;
mod quorum;

use anyhow::Result;
use dtkv_crds::{Access, AccessMode, DtKvCluster, Tls, TlsMode, condition};
use dtkv_e2e::kubernetes::managed::Managed;

const GROUPS: u32 = 4;
/// One process, with short pauses between the attempts of a backup.
const VALUES: &str = "crds.install=false,replicaCount=1,extraArgs={--grace-limit=2}";

async fn create(managed: &Managed) -> Result<()> {
    let mut spec = managed.spec(3, GROUPS);
    spec.tls = Some(Tls::new(TlsMode::Required));
    spec.access = Some(Access::new(AccessMode::Enforce));
    managed.create(spec).await
}

/// Whether `Ready` has this reason.
fn is(reason: &str) -> impl Fn(&DtKvCluster) -> bool {
    move |cluster| {
        let ready = cluster.status.as_ref().and_then(|it| condition::get(&it.conditions, condition::READY));
        ready.is_some_and(|ready| ready.reason == reason)
    }
}
