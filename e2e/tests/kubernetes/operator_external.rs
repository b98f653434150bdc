//! Clients outside the Kubernetes cluster, which know the address of a machine, but not the names of pods or Services.

use anyhow::{Context, Result, ensure};
use dtkv_crds::{DtKvCluster, External, ExternalType, names};
use dtkv_e2e::checker::wait::{poll_slowly, wait_until};
use dtkv_e2e::cluster::host;
use dtkv_e2e::kubernetes::managed::{LONG, Managed};
use dtkv_e2e::kubernetes::{Kubernetes, Namespace};
use k8s_openapi::api::core::v1::{Secret, Service};
use kube::ResourceExt;
use std::collections::BTreeSet;

const GROUPS: u32 = 4;
/// Disables DNS, because the machine's network can reach pods, but clients outside cannot resolve their names.
const NAMELESS: &str = "mount --bind /dev/null /etc/resolv.conf && exec \"$0\" \"$@\"";

const ACCESS: &str = "apiVersion: dtkv.dev/v1alpha1
kind: DtKvAccess
metadata: {name: outside}
spec:
  clusterRef: {name: store}
  who: [{token: {secretName: outside}}]
  allow: [{prefix: outside, verbs: [read, write]}]
";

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
    spec.tls = None;
    spec.access = None;
    managed.namespace.apply(ACCESS).await?;
    managed.create(spec).await?;
    managed.wait_converged().await?;
    let object = managed.wait(LONG, |object| endpoints(object).is_some()).await?;
    let endpoint = endpoints(&object).and_then(|all| all.into_iter().next()).context("an address")?;

    let cluster = managed.namespace.cluster();
    let directory = tempfile::tempdir_in(host::scratch_directory()?)?;
    for (name, content) in managed.namespace.get::<Secret>("outside").await?.data.context("credentials")? {
        std::fs::write(directory.path().join(name), content.0)?;
    }
    let credentials = directory.path().display().to_string();
    let dtkv = |address: &str, arguments: &[&str]| {
        outside(cluster, address, &[&["--credentials", credentials.as_str()][..], arguments].concat())
    };
    let nodes = managed.nodes().await?;
    let addresses = nodes.iter().filter_map(|node| node.status.clone()?.external_address);
    let addresses: BTreeSet<String> = addresses.collect();
    ensure!(addresses.len() == 3, "{addresses:?}");
    // The certificates get the external addresses once those are known.
    for address in addresses.iter().chain([&endpoint]) {
        poll_slowly("a client outside connects with TLS", LONG, async || {
            dtkv(address, &["whoami"]).map(Some)
        })
        .await?;
    }
    for group in 1..=GROUPS {
        // The leader may be on any node. Its external address must work for the client.
        dtkv(&endpoint, &["-g", &group.to_string(), "put", "outside", &endpoint])?;
    }
    let shown = dtkv(&endpoint, &["nodes"])?;
    ensure!(addresses.iter().all(|address| shown.contains(address)), "{addresses:?}\n{shown}");
    ensure!(!shown.contains(".svc:9332"), "an inner address is shown outside:\n{shown}");

    for address in &addresses {
        dtkv(address, &["-g", "1", "get", "outside"])?;
    }
    std::fs::remove_file(directory.path().join("token"))?;
    let anonymous = dtkv(&endpoint, &["-g", "1", "get", "outside"]);
    ensure!(
        anonymous.as_ref().is_err_and(|error| error.to_string().contains("without credentials")),
        "{anonymous:?}"
    );

    managed.edit(|spec| spec.external = None).await?;
    let own = [names::client_service(managed.name()), names::peers_service(managed.name())];
    let is_gone = async || Ok((services(&managed).await? == BTreeSet::from(own.clone())).then_some(()));
    wait_until("the Services for clients outside are gone", LONG, is_gone).await?;
    let ended = managed.wait_converged().await?;
    ensure!(ended.status.is_some_and(|status| status.external.is_none()), "the status still names addresses");
    managed.namespace.finish().await
}
