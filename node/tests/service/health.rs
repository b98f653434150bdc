//! Readiness, the health path and findings, with faults that real nodes have.

use crate::harness::{GROUP, Running, config, exchange, failure, new_directory, with_plot};
use dtkv_checker::wait::eventually;
use dtkv_client::Client;
use dtkv_client::admin::NodeAdmin;
use dtkv_client::admin::health::{FindingKind, Reports, assess};
use dtkv_contract::v1::{NodeAddress, PutRequest};
use dtkv_node_base::config::Config;
use dtkv_node_base::planted::Mistake;
use std::process::Command;
use std::time::Duration;

const CLUSTER: &str = "c";

async fn admin(node: &Running) -> NodeAdmin {
    node.client().await.admin().node(node.config.client_address().as_str())
}

/// n1 and n2 in one cluster, without groups.
async fn pair(change_n2: impl FnOnce(&mut Config)) -> [Running; 2] {
    let second = Running::start_empty(|config| {
        config.node.id = Some(2);
        change_n2(config);
    });
    let nodes = [Running::start_empty(|_| {}).await, second.await];
    let address = |(node_id, node): (u64, &Running)| NodeAddress {
        node_id,
        peer_address: node.config.peer_address(),
        client_address: node.config.client_address(),
    };
    let addresses: Vec<NodeAddress> = (1..).zip(&nodes).map(address).collect();
    for node in &nodes {
        admin(node).await.join_cluster(CLUSTER, addresses.clone()).await.expect("joined");
    }
    nodes
}

async fn readiness_becomes(node: &Running, status: u16, reason: &str) {
    eventually(&format!("{status} {reason}"), || async {
        let found = (node.get("/readyz").await, node.get_as_client("/v1/health").await.0);
        if found.0.0 == status && found.0.1.contains(reason) && found.1 == status {
            Ok(())
        } else {
            Err(found)
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_health_path_takes_any_load_balancer_and_reveals_nothing() {
    let node = Running::start_empty(|_| {}).await;
    assert_eq!((node.get("/readyz").await.0, node.get_as_client("/v1/health").await.0), (200, 503));
    assert_eq!(
        node.get("/readyz?joined").await,
        (503, "not ready: it has not joined a cluster\n".to_owned())
    );
    admin(&node).await.join_cluster("secret-id", Vec::new()).await.expect("joined");
    assert_eq!(node.get("/readyz?joined").await.0, 200);
    assert_eq!(node.get_as_client("/v1/health?any").await, (200, "{\"serving\":true}\n".to_owned()));
    let headers = "Authorization: Bearer wrong\r\nOrigin: http://balancer.example\r\n";
    for (method, status) in [("GET", 200), ("HEAD", 200), ("OPTIONS", 200), ("POST", 405)] {
        let answer = exchange(node.config.listen.client, method, "/v1/health", headers).await;
        assert!(
            answer.starts_with(&format!("HTTP/1.1 {status}")) && !answer.contains("secret-id"),
            "{answer}"
        );
    }
    assert!(node.get_as_client("/v1/openapi.json").await.1.contains("/v1/health"));
    node.stop().await;
}

#[test]
fn a_node_that_cannot_open_connections_is_named_and_not_ready() {
    with_plot(async |plot| {
        // The operating system accepts connections, but no process reads from them.
        let dead_end = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = dead_end.local_addr().expect("an address").to_string();
        let [n1, n2] = pair(|config| config.listen.advertised_peer = Some(address)).await;
        for node in [&n2, &n1] {
            eventually("the link in the status", || async {
                let (_, status) = node.get_as_client("/v1/status").await;
                let is_named =
                    status.contains("n1 cannot open connections to n2") && !status.contains("node_down");
                if is_named { Ok(()) } else { Err(status) }
            })
            .await;
        }
        readiness_becomes(&n1, 503, "cannot open connections").await;
        readiness_becomes(&n2, 200, "ready").await;

        let admin = n1.client().await.admin();
        let is_found = async || {
            let (nodes, groups) = tokio::try_join!(admin.nodes(), admin.groups()).expect("answers");
            let findings = assess(&Reports::new(&nodes, &groups)).findings;
            findings
                .iter()
                .any(|finding| finding.kind == FindingKind::CannotConnect && finding.nodes == [1, 2])
        };
        assert!(is_found().await);
        plot.plant(Some(Mistake::LinkJudgedByContact));
        eventually("the mistake to hide the link", || async { !is_found().await }).await;
        tokio::join!(n1.stop(), n2.stop());
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clone_is_not_ready_and_its_clients_learn_why() {
    const WHY: &str = "n1 reports that two processes";
    let [n1, n2] = pair(|_| {}).await;
    let settings = n2.config.clone();
    let copy = new_directory();
    let directory = n2.stop().await;
    let copied = Command::new("cp").arg("-a").arg(directory.join(".")).arg(&copy).status();
    assert!(copied.expect("cp runs").success());
    let n2 = Running::again(directory, settings).await;
    // Until n1 has accepted the original again, the clone could take its place.
    let original = admin(&n2).await;
    eventually("the link to n1", || async {
        let nodes = original.list_nodes().await.expect("a list").nodes;
        nodes.iter().any(|node| !node.self_ && node.connected)
    })
    .await;

    let mut settings = config(&copy);
    settings.node.id = Some(2);
    let clone = Running::again(copy, settings).await;
    readiness_becomes(&clone, 503, WHY).await;
    let put = PutRequest { group_id: GROUP, key: "k".into(), value: "v".into(), ..Default::default() };
    let refusal = failure(&clone.kv().await.put(put).await.expect_err("it is fenced"));
    assert!(refusal.message.contains(WHY) && !refusal.outcome_unknown, "{refusal:?}");
    eventually("the reason in the error of the library", || async {
        let builder = Client::builder().connect_timeout(Duration::from_millis(500));
        let error = builder.connect([clone.config.client_address()]).await.expect_err("it is fenced");
        if error.message().contains(WHY) { Ok(()) } else { Err(error.to_string()) }
    })
    .await;
    for node in [clone, n1, n2] {
        node.stop().await;
    }
}
