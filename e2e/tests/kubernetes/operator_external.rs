//! Clients outside the Kubernetes cluster, which know the address of a machine, but not the names of pods or Services.

use anyhow::{Context, Result, ensure};
use dtkv_crds::{DtKvCluster, External, ExternalType, names};
use dtkv_e2e::checker::wait::{poll_slowly, wait_until};
use dtkv_e2e::cluster::host;
use dtkv_e2e::kubernetes::managed::{LONG, Managed};
use dtkv_e2e::kubernetes::{Kubernetes, Namespace};
use k8s_openapi::api::core::v1::{ConfigMap, Service};
use kube::ResourceExt;
use std::collections::BTreeSet;

const GROUPS: u32 = 4;
/// Disables DNS, because the machine's network can reach pods, but clients outside cannot resolve their names.
const NAMELESS: &str = "mount --bind /dev/null /etc/resolv.conf && exec \"$0\" \"$@\"";

/// Runs `dtkv` on a node, outside the pod network.
fn outside(cluster: &Kubernetes, endpoint: &str, arguments: &[&str]) -> Result<String> {
    let mut command = cluster.inside(1, "sh")?;
    command.args(["-c", NAMELESS]).arg(host::program("dtkv")?);
    let output = command.args(["--timeout", "20s", "-e", endpoint]).args(arguments).output()?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "dtkv {}: {said}", arguments.join(" "));
    Ok(String::from_utf8(output.stdout)?)
}

/// The external endpoints, if the status contains all of them.
fn endpoints(object: &DtKvCluster) -> Option<Vec<String>> {
    let external = object.status.as_ref()?.external.as_ref()?;
    let is_complete = external.waiting_for.is_none() && !external.endpoints.is_empty();
    is_complete.then(|| external.endpoints.clone())
}

async fn services(managed: &Managed) -> Result<BTreeSet<String>> {
    let all =
        managed.namespace.list::<Service>(&format!("{}={}", names::LABEL_CLUSTER, managed.name())).await?;
    Ok(all.iter().map(ResourceExt::name_any).collect())
}

#[tokio::test]
async fn clients_outside_reach_every_group_through_ports_of_machines() -> Result<()> {
    if Kubernetes::skips("it runs a program on a node").await? {
        return Ok(());
    }
    let managed = Managed::install(Namespace::create("external").await?, "store", &[]).await?;
    let mut spec = managed.spec(3, GROUPS);
    spec.external = Some(External::new(ExternalType::NodePort));
    managed.create(spec).await?;
    managed.wait_converged().await?;
    let object = managed.wait(LONG, |object| endpoints(object).is_some()).await?;
    let endpoint = endpoints(&object).and_then(|all| all.into_iter().next()).context("an address")?;

    let cluster = managed.namespace.cluster();
    for group in 1..=GROUPS {
        // The leader may be on any node. Its external address must work for the client.
        outside(cluster, &endpoint, &["-g", &group.to_string(), "put", "outside", &endpoint])?;
    }
    let nodes = managed.nodes().await?;
    let addresses = nodes.iter().filter_map(|node| node.status.clone()?.external_address);
    let addresses: BTreeSet<String> = addresses.collect();
    ensure!(addresses.len() == 3, "{addresses:?}");
    let shown = outside(cluster, &endpoint, &["nodes"])?;
    ensure!(addresses.iter().all(|address| shown.contains(address)), "{addresses:?}\n{shown}");
    ensure!(!shown.contains(".svc:9332"), "an inner address is shown outside:\n{shown}");

    // The certificates name the external addresses.
    let trust: ConfigMap = managed.namespace.get(&names::trust(managed.name())).await?;
    let directory = tempfile::tempdir_in(host::scratch_directory()?)?;
    std::fs::write(directory.path().join("ca.crt"), &trust.data.context("a CA")?["ca.crt"])?;
    let credentials = directory.path().display().to_string();
    for address in &addresses {
        let get = async || {
            outside(cluster, address, &["--credentials", &credentials, "-g", "1", "get", "outside"]).map(Some)
        };
        poll_slowly("a client outside connects with TLS", LONG, get).await?;
    }

    managed.edit(|spec| spec.external = None).await?;
    let own = [names::client_service(managed.name()), names::peers_service(managed.name())];
    let is_gone = async || Ok((services(&managed).await? == BTreeSet::from(own.clone())).then_some(()));
    wait_until("the Services for clients outside are gone", LONG, is_gone).await?;
    let ended = managed.wait_converged().await?;
    ensure!(ended.status.is_some_and(|status| status.external.is_none()), "the status still names addresses");
    managed.namespace.finish().await
}
