//! Runs the page for users of etcd, Consul and ZooKeeper, with a real etcd.

use super::tour::prints_what_it_says;
use anyhow::{Result, ensure};
use dtkv_checker::ports::free_ports;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions, host, run_program};
use dtkv_e2e::languages::Process;
use std::path::Path;

const PAGE: &str = include_str!("../../../../client/docs/from-etcd-and-consul.md");

/// An empty value, a name with dots, and a key with both a value and a child.
const KEYS: [(&str, &str); 5] = [
    ("/app/db/password", ""),
    ("/app/db/url", "postgres://db/shop"),
    ("/app/hosts/web.example.org", "up"),
    ("/app/log", "info"),
    ("/app/log/sql", "debug"),
];

/// Returns an etcd that has the [`KEYS`], and the command that reaches it.
async fn start_etcd(directory: &Path) -> Result<(Process, String)> {
    let programs = host::installed("etcd/bin", "e2e/tools/etcd.sh")?;
    let ports = free_ports(2)?;
    let [clients, peers] = [ports[0], ports[1]].map(|port| format!("http://127.0.0.1:{port}"));
    let command = [
        programs.join("etcd").display().to_string(),
        format!("--data-dir={}/etcd", directory.display()),
        format!("--listen-client-urls={clients}"),
        format!("--advertise-client-urls={clients}"),
        format!("--listen-peer-urls={peers}"),
    ];
    // etcd 3.4 starts on Arm only with this variable, and ignores it elsewhere.
    let etcd = Process::start(&command, &[("ETCD_UNSUPPORTED_ARCH", "arm64")])?;
    let etcdctl = programs.join("etcdctl");
    let endpoints = format!("--endpoints={clients}");
    for (key, value) in KEYS {
        let put =
            async || run_program(&etcdctl, &[&endpoints, "put", key, value], "").await?.success().map(drop);
        wait_until("a put into etcd", WAIT_TIMEOUT, put).await?;
    }
    Ok((etcd, format!("'{}' {endpoints} --dial-timeout=60s --command-timeout=60s", etcdctl.display())))
}

/// Our column in the table of commands, from top to bottom.
async fn run_table(cluster: &Cluster) -> Result<()> {
    let commands = Vec::from_iter(PAGE.split("| `dtkv ").skip(1).filter_map(|rest| rest.split('`').next()));
    ensure!(commands.len() > 15, "only {} commands were found", commands.len());
    cluster.dtkv(&["keyspace", "create", "table"]).await?.success()?;
    let dtkv = host::program("dtkv")?.display().to_string();
    let address = cluster.node(1).client_address();
    let store = cluster.client().keyspace("table").with_timeout(WAIT_TIMEOUT);
    for command in commands {
        let words = [&dtkv, "-e", &address, "-K", "table"].into_iter().chain(command.split(' '));
        let mut process = Process::start(&Vec::from_iter(words.map(str::to_owned)), &[])?;
        // Like those of etcdctl, these two run until they are stopped.
        if command.starts_with("watch") {
            let sees_a_write = async || {
                store.put("a.x", "watched").await?;
                Ok(process.output()?.contains("watched"))
            };
            wait_until(command, WAIT_TIMEOUT, sees_a_write).await?;
        } else if command.starts_with("keep-alive") {
            ensure!(command.contains("--every"), "{command} renews only once");
            process.wait_for("renewed").await?;
        } else {
            let output = process.exit().await?;
            ensure!(output.code == Some(0), "{command}: {output:?}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn the_page_for_users_of_etcd_prints_what_it_says() -> Result<()> {
    let options = ClusterOptions::new(1, 1).in_plaintext();
    let cluster = Cluster::start("moving-in", "the page starts with a new cluster", options).await?;
    let directory = tempfile::tempdir()?;
    let (_etcd, etcdctl) = start_etcd(directory.path()).await?;
    prints_what_it_says(&PAGE.replace("$ etcdctl", &format!("$ {etcdctl}")), &cluster).await?;
    run_table(&cluster).await?;
    cluster.finish()
}
