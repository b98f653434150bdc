//! The library for Java in its usual surroundings: Spring Boot, JUnit, and projects with an older gRPC and protobuf.

use super::scenario::{self, TREE, rules};
use super::watches::wait_cached;
use anyhow::{Context, Result, ensure};
use dtkv_checker::ports::free_ports;
use dtkv_e2e::cluster::{Cluster, host};
use dtkv_e2e::languages::{Balancer, Driver, Language, Network, Process, WAIT_TIMEOUT, bundles, projects};
use rustix::process::Signal;
use serde_json::json;

const APPLICATION_YAML: &str = "
shop:
  greeting: grüß dich
  max-items: 3
  servers: [a.example, b.example]
";

/// The example for Spring Boot, with the jars in this directory of the project.
fn shop(cluster: &Cluster, jars: &str, address: &str, arguments: &[&str]) -> Result<Process> {
    let project = projects()?.join("java").display().to_string();
    let java = format!("{project}/spring/java");
    let classes = format!("{project}/spring/target/classes");
    let path = format!("{classes}:{project}/{jars}/*");
    let options =
        ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dfile.encoding=UTF-8", "-Dstdout.encoding=UTF-8"];
    let words = [&[java.as_str()], &options[..], &["-cp", &path, "example.Shop"], arguments].concat();
    let credentials = cluster.keys().path("shop").display().to_string();
    let environment =
        [("DTKV_ENDPOINTS", address), ("DTKV_KEYSPACE", TREE), ("DTKV_CREDENTIALS", &credentials)];
    Process::start(&Vec::from_iter(words.into_iter().map(str::to_owned)), &environment)
}

/// With Spring Boot 4 and Spring Cloud, which refreshes the beans.
async fn beans_follow_changes(cluster: &Cluster, token: &str) -> Result<()> {
    let group = cluster.client().keyspace(TREE).with_timeout(WAIT_TIMEOUT);
    let mut shop = shop(cluster, "spring/lib", &cluster.node(1).client_address(), &[])?;
    shop.wait_for("environment: grüß dich\ngreeter: grüß dich\nproperties: [a.example, b.example], 3 items")
        .await?;

    group.put("app.shop.servers.2", "c.example").await?;
    shop.wait_for("changed: [shop.servers[2]]").await?;
    shop.wait_for("[a.example, b.example, c.example], 3 items").await?;

    group.put("app.shop.max-items", "many").await?;
    shop.wait_for("has failed to take a change of dtkv:app").await?;
    group.put("app.shop.greeting", "moin").await?;
    shop.wait_for("greeter: moin").await?;
    group.put("app.shop.max-items", "4").await?;
    shop.wait_for("4 items").await?;

    cluster.set_rules(&rules(&["sa:bank/teller"], token)).await?;
    shop.wait_for("is behind").await?;
    group.put("app.shop.greeting", "hello").await?;
    cluster.set_rules(&rules(&["token:shop"], token)).await?;
    shop.wait_for("environment: hello\ngreeter: hello").await?;

    group.remove("app.shop.greeting").await?;
    shop.wait_for("environment: none\ngreeter: none").await?;
    shop.signal(Signal::TERM)?;
    let output = shop.exit().await?;
    ensure!(output.code == Some(143), "{output:?}");
    Ok(())
}

/// With Spring Boot 4.0 alone, and the oldest gRPC and protobuf.
async fn only_an_optional_import_may_be_missing(cluster: &Cluster) -> Result<()> {
    let balancer = Balancer::start(cluster.endpoints()).await?;
    let start = |arguments: &[&str]| shop(cluster, "oldest/java/lib", balancer.address(), arguments);
    let output = start(&["--spring.config.import=dtkv:misspelled"])?.exit().await?;
    let is_explained = output.stderr.contains("no values below dtkv:misspelled in the keyspace tree");
    ensure!(output.code == Some(1) && is_explained, "{output:?}");

    balancer.set(Network::Down);
    let optional =
        ["--spring.config.location=optional:dtkv:app", "--spring.main.keep-alive=true", "--dtkv.timeout=2s"];
    let mut shop = start(&optional)?;
    shop.wait_for("environment: none").await?;
    cluster.client().keyspace(TREE).with_timeout(WAIT_TIMEOUT).put("app.shop.greeting", "late").await?;
    balancer.set(Network::Healthy);
    shop.wait_for("environment: late\ngreeter: none").await
}

async fn the_oldest_grpc_and_protobuf_work(cluster: &Cluster) -> Result<()> {
    let driver = Driver::start(Language::Java, &projects()?.join("java/oldest"))?;
    let options = json!({
        "addresses": cluster.endpoints(),
        "credentials": cluster.keys().path("shop"),
        "keyspace": TREE,
        "timeout_ms": WAIT_TIMEOUT.as_secs() * 1_000,
    });
    let store = driver.library().call("connect", options).await?;
    let cache = store.call("cache", json!({ "key": "~.values" })).await?;
    let lock = store.call("lock", json!({ "key": "~.lock", "ttl_ms": 60_000 })).await?;
    store.call("batch_put", json!({ "guard": lock.id, "items": [["~.values.a", "1"]] })).await?;
    let put = json!({ "op": "put", "key": "~.values.b", "value": "2" });
    store.call("txn", json!({ "if": [], "then": [put], "else": [] })).await?;
    let group = cluster.client().keyspace(TREE).with_timeout(WAIT_TIMEOUT);
    ensure!(wait_cached(&cache, &group, &driver.key("~.values")).await? == 2);
    store.refused("history", json!({ "key": "~" }), "NO_HISTORY").await?;
    store.close().await?;
    driver.finish().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spring_boot_follows_its_properties_with_the_oldest_and_newest_jars() -> Result<()> {
    if !Language::selected()?.contains(&Language::Java) {
        return Ok(());
    }
    let cluster = scenario::cluster("java", 1).await?;
    let token = cluster.keys().token("shop")?;
    cluster.set_rules(&rules(&["token:shop"], &token)).await?;
    let import = ["-K", TREE, "import", "-", "--format", "yaml", "--under", "app", "--separator", "."];
    cluster.dtkv_with_input(&import, APPLICATION_YAML).await?.success()?;

    beans_follow_changes(&cluster, &token).await?;
    only_an_optional_import_may_be_missing(&cluster).await?;
    the_oldest_grpc_and_protobuf_work(&cluster).await?;
    cluster.finish()
}

#[tokio::test]
async fn the_recipe_tests_a_program_against_a_node_of_its_own() -> Result<()> {
    host::needs("the library for Java");
    if !Language::selected()?.contains(&Language::Java) {
        return Ok(());
    }
    let ports = free_ports(8)?;
    let row = ports.windows(3).find(|ports| ports[0] + 2 == ports[2]).context("no three ports in a row")?;
    let programs = host::program_directory()?.display().to_string();
    let bundle = bundles()?.join("java").display().to_string();
    let java = format!("{bundle}/jre/bin/java");
    let path = format!("{bundle}/lib/*:{bundle}/testing/*");
    let port = format!("-Ddtkv.port={}", row[0]);
    let jvm =
        [java.as_str(), "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", port.as_str(), "-cp", path.as_str()];
    let launcher = "org.junit.platform.console.ConsoleLauncher";
    let junit = [launcher, "execute", "--disable-ansi-colors", "--select-class=example.CounterTest"];
    let words = Vec::from_iter(jvm.into_iter().chain(junit).map(str::to_owned));
    let output = Process::start(&words, &[("PATH", &programs)])?.exit().await?;
    ensure!(output.code == Some(0) && output.stdout.contains(" 1 tests successful"), "{output:?}");
    Ok(())
}
