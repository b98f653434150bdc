//! Programs that were written against earlier releases of the client.

use anyhow::{Context, Result};
use dtkv_client::{Error, Group};
use dtkv_compatibility::{administration, connecting, keys, locks, rates, temporary, transactions, watches};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};

/// Runs an example in a task of its own, as programs do.
async fn run(name: &str, example: impl Future<Output = Result<(), Error>> + Send + 'static) -> Result<()> {
    tokio::spawn(example).await.with_context(|| name.to_owned())?.with_context(|| name.to_owned())
}

/// The test's groups, which are empty.
fn groups(cluster: &Cluster) -> impl FnMut() -> Group + use<> {
    let mut groups = cluster.groups().into_iter().map(|id| cluster.client().group(id)).collect::<Vec<_>>();
    move || groups.pop().expect("a group for each example")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn programs_use_keys_as_before() -> Result<()> {
    let cluster = Cluster::share("released-keys", 8).await?;
    connecting::connect(cluster.endpoints()).await?;
    connecting::connect_with_options(cluster.endpoints(), cluster.cluster_id().to_owned()).await?;
    let mut group = groups(&cluster);
    run("write_and_read", keys::write_and_read(group())).await?;
    run("write_with_options", keys::write_with_options(group())).await?;
    run("compare_and_set", keys::compare_and_set(group())).await?;
    run("batches", keys::batches(group())).await?;
    run("list", keys::list(group())).await?;
    run("freshness", keys::freshness(group())).await?;
    run("transactions", transactions::commit(group())).await?;
    run("rates", rates::submit(group())).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn programs_own_lock_and_watch_as_before() -> Result<()> {
    let cluster = Cluster::share("released-watches", 6).await?;
    let mut group = groups(&cluster);
    run("own", temporary::own(group(), cluster.client().client_id())).await?;
    run("keep_alive", temporary::keep_alive(group())).await?;
    run("hold", locks::hold(group())).await?;
    run("elect", locks::elect(group())).await?;
    run("states", watches::states(group())).await?;
    run("events", watches::events(group())).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn programs_administer_as_before() -> Result<()> {
    let cluster =
        Cluster::start("released-admin", "a program makes it", ClusterOptions::new(3, 0).in_plaintext())
            .await?;
    let client = cluster.client();
    let id = administration::init(client.clone(), cluster.endpoints()).await?;
    run("look", administration::look(client.clone())).await?;
    run("change_a_group", administration::change_a_group(client.clone(), id.clone())).await?;
    run("change_nodes", administration::change_nodes(client.clone(), id)).await?;
    cluster.finish()
}
