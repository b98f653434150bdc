//! Two of three volumes are destroyed, and the third lacks some acknowledged writes.

use super::manual::Manual;
use super::{GROUPS, VALUES, create, is};
use crate::kubernetes::operator_security::{dtkv, plugin, refused};
use crate::kubernetes::workload::restarts;
use anyhow::{Context, Result, ensure};
use dtkv_crds::{DtKvUnsafeRecovery, RecoveryPhase};
use dtkv_e2e::checker::promise;
use dtkv_e2e::kubernetes::Namespace;
use dtkv_e2e::kubernetes::managed::{LONG, Managed};
use serde_json::Value;

/// The operator dies when some groups are revived, and the proposal would have another hash.
const DYING: &str = "extraEnv[0].name=DTKV_OPERATOR_DIE_AT,extraEnv[0].value=after-ReviveGroup:3";

/// Writes a key to every group, and returns the indexes.
async fn write(managed: &Managed, pod: &str, key: &str) -> Result<Vec<u64>> {
    let put = async |group| {
        let answer = dtkv(managed, pod, &format!("put {key} v -g {group} -o json --timeout 30s")).await?;
        serde_json::from_str::<Value>(&answer)?["index"].as_u64().context(answer)
    };
    futures::future::try_join_all((1..=GROUPS).map(put)).await
}

async fn reaches(managed: &Managed, phase: RecoveryPhase) -> Result<dtkv_crds::RecoveryProposal> {
    let has = |it: &DtKvUnsafeRecovery| it.status.as_ref().is_some_and(|status| status.phase == Some(phase));
    managed
        .namespace
        .wait_for("two-disks", LONG, has)
        .await?
        .status
        .and_then(|it| it.proposal)
        .context("a proposal")
}

#[tokio::test]
async fn groups_without_a_quorum_continue_after_an_approval_and_lose_what_was_named() -> Result<()> {
    let managed =
        Managed::install(Namespace::create("quorum").await?, "orders", &["--set", VALUES, "--set", DYING])
            .await?;
    let manual = Manual::open(&managed.namespace, None)?;
    let [destroy, propose, approve] = manual.steps("Recover from a lost quorum")?;
    create(&managed).await?;
    managed.wait_converged().await?;
    let kept = write(&managed, "orders-1", "kept").await?;
    // While the cluster is paused, node 1 gets no new pod.
    managed.edit(|spec| spec.paused = true).await?;
    managed
        .wait(LONG, |it| {
            it.status.as_ref().is_some_and(|status| status.observed_generation == it.metadata.generation)
        })
        .await?;
    managed.namespace.kubectl(&["delete", "pod", "orders-1"]).await?;
    let lost = write(&managed, "orders-2", "lost").await?;
    manual.run(&format!("{} --grace-period=1", destroy.trim())).await?;
    managed.edit(|spec| spec.paused = false).await?;
    managed.wait(LONG, is("GroupsWithoutQuorum")).await?;

    manual.run(&propose).await?;
    let proposal = reaches(&managed, RecoveryPhase::ProposalReady).await?;
    refused(
        plugin(&managed, "recovery approve two-disks 0123456789abcdef").await,
        "not the current proposal",
    )?;
    // This takes longer than any grace period of this operator.
    promise!(
        dtkv(&managed, "orders-1", "-g 1 put early v --timeout 5s").await.is_err(),
        "revived without an approval"
    );
    promise!(managed.ids().await? == [1, 2, 3], "nodes were replaced without an approval");

    manual.run(&format!("HASH={}{approve}", proposal.hash)).await?;
    let record = reaches(&managed, RecoveryPhase::Completed).await?;
    ensure!(record.hash == proposal.hash && record.groups.iter().all(|group| group.revived), "{record:?}");
    ensure!(
        managed.ids().await? == [1, 4, 5] && managed.operators().await?.iter().any(|pod| restarts(pod) > 0)
    );
    let new = write(&managed, "orders-4", "new").await?;
    for at in 0..GROUPS as usize {
        let named = &proposal.groups[at];
        promise!(
            kept[at] <= named.last_index && named.last_index < lost[at] && lost[at] < new[at],
            "{named:?}"
        );
        let keys = dtkv(&managed, "orders-5", &format!("ls -g {}", named.group)).await?;
        promise!(["kept", "lost", "new"].map(|key| keys.contains(key)) == [true, false, true], "{keys}");
    }
    managed.namespace.finish().await
}
