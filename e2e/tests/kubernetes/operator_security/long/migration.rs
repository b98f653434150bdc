//! From plaintext to TLS and back, while services write.

use crate::kubernetes::operator_security::{SECURE, dtkv, plugin, refused, trust, wait_tls};
use anyhow::{Context, Result, ensure};
use dtkv_crds::{Tls, TlsMode, condition, names};
use dtkv_e2e::checker::wait::poll_slowly;
use dtkv_e2e::kubernetes::Namespace;
use dtkv_e2e::kubernetes::managed::{LONG, Managed, WRITER, has_condition};
use k8s_openapi::api::core::v1::Pod;

/// Sets the mode. After one roll, the operator must wait for the current writer, which the next one would lock out.
async fn first_roll(managed: &Managed, mode: TlsMode, reason: &str) -> Result<()> {
    let writer: Pod = managed.namespace.get(managed.writer).await?;
    let address = writer.status.and_then(|status| status.pod_ip).context("the writer's address")?;
    let roll = async || {
        managed.edit(|spec| spec.tls = Some(Tls::new(mode))).await?;
        wait_tls(managed, reason, &address).await
    };
    let waiting = managed.under_writer(&format!("first roll to {mode:?}"), roll).await?;
    ensure!(has_condition(&waiting, condition::READY, "False"), "ready half way: {waiting:?}");
    Ok(())
}

async fn second_roll(managed: &Managed, annotation: &str, reason: &str) -> Result<()> {
    let roll = async || {
        managed
            .namespace
            .kubectl(&["annotate", "dtkv", managed.name(), &format!("{annotation}=true")])
            .await?;
        wait_tls(managed, reason, "").await
    };
    managed.under_writer(&format!("second roll, until {reason}"), roll).await.map(drop)
}

#[tokio::test]
async fn a_cluster_goes_from_plaintext_to_required_and_back_while_it_is_written_to() -> Result<()> {
    let mut managed = Managed::install(Namespace::create("migration").await?, "store", &[]).await?;
    let mut spec = managed.spec(3, 3);
    spec.tls = Some(Tls::new(TlsMode::Disabled));
    // Each node restarts four times.
    spec.upgrade.min_ready_seconds = 0;
    managed.create(spec).await?;
    wait_tls(&managed, "Disabled", "spec.tls.mode").await?;
    managed.start_writer().await?;

    first_roll(&managed, TlsMode::Required, "PlaintextClients").await?;
    managed.writer = SECURE;
    managed.start_writer_with(&[trust(&managed)]).await?;
    second_roll(&managed, names::ANNOTATION_REFUSE_PLAINTEXT, "Encrypted").await?;
    refused(dtkv(&managed, WRITER, "-g 1 ls").await, "TLS")?;
    poll_slowly("a status without warnings", LONG, async || plugin(&managed, "status").await.map(Some))
        .await?;
    ensure!(plugin(&managed, "connect -- dtkv -g 1 ls").await?.contains("sample"));

    first_roll(&managed, TlsMode::Disabled, "TlsClients").await?;
    managed.writer = WRITER;
    // Wait for two reports, so that the writer's lockout does not count as a stall of the next roll.
    managed.more_writes(5).await?;
    managed.more_writes(5).await?;
    second_roll(&managed, names::ANNOTATION_REFUSE_TLS, "Disabled").await?;
    managed.verify().await?;
    managed.verify_writes_of(SECURE).await?;
    managed.namespace.finish().await
}
