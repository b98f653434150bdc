//! A machine is disconnected from the network while a service writes.

use anyhow::{Context, Result};
use dtkv_e2e::kubernetes::managed::{LONG, Managed, has_condition};
use dtkv_e2e::kubernetes::{Kubernetes, Namespace};
use k8s_openapi::api::core::v1::Pod;

#[tokio::test]
async fn a_machine_that_is_cut_off_comes_back_and_nothing_was_lost() -> Result<()> {
    if Kubernetes::skips("it disconnects a node").await? {
        return Ok(());
    }
    let managed = Managed::install(Namespace::create_alone("cut-off").await?, "store", &[]).await?;
    managed.create(managed.spec(3, 4)).await?;
    managed.wait_converged().await?;
    managed.start_writer().await?;
    // Do not cut off the machines of the writer and the operator.
    let busy = |pod: &Pod| pod.spec.as_ref().and_then(|spec| spec.node_name.clone());
    let mut taken: Vec<String> = managed.operators().await?.iter().filter_map(busy).collect();
    taken.extend(busy(&managed.namespace.get::<Pod>("writer").await?));
    let free = managed.pods().await?.iter().filter_map(busy).find(|node| !taken.contains(node));
    let cluster = managed.namespace.cluster();
    let machine = cluster.node_number(&free.context("every machine has an operator or the writer")?)?;
    let cut = async || {
        cluster.cut_off(machine)?;
        managed.wait(LONG, |object| has_condition(object, "Degraded", "True")).await?;
        managed.more_writes(30).await
    };
    managed.under_writer("a machine cut off", cut).await?;
    let heal = async || {
        cluster.reconnect(machine)?;
        managed.wait_converged().await
    };
    managed.under_writer("the machine reconnected", heal).await?;
    managed.verify().await?;
    managed.namespace.finish().await
}
