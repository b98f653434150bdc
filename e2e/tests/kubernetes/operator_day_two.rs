//! Day-two operations on a running cluster: through its object, with `kubectl dtkv`, and with plain gRPC.

use super::workload::{RESTRICTED, RESTRICTED_CONTAINER};
use anyhow::{Context, Result, ensure};
use dtkv_crds::{DtKvRebalance, NodeState, RebalanceMode, RebalancePhase, condition, names};
use dtkv_e2e::checker::wait::{poll_slowly, wait_until};
use dtkv_e2e::cluster::{Output, host};
use dtkv_e2e::image::Kind;
use dtkv_e2e::kubernetes::managed::{LONG, Managed};
use dtkv_e2e::kubernetes::{Kubernetes, Namespace, tools};
use dtkv_e2e::released::check_output;
use dtkv_e2e::sample::Plain;
use flate2::read::GzDecoder;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{ChildStdout, Command};

/// Time limit for a program that may wait until a node is drained.
const PROGRAM_WITHIN: Duration = Duration::from_secs(120);
/// Long enough for several reconciles.
const A_WHILE: Duration = Duration::from_secs(8);

/// Number of voters on each node, according to the `DtKvNode` objects.
async fn voters(managed: &Managed) -> Result<BTreeMap<u64, u32>> {
    let hosted = |node: &dtkv_crds::DtKvNode| node.status.as_ref().and_then(|status| status.hosted_voters);
    let nodes = managed.nodes().await?;
    Ok(nodes.iter().map(|node| (node.spec.node_id, hosted(node).unwrap_or(0))).collect())
}

/// Waits until all nodes together report `wanted` voters. The operator updates their objects just after the cluster's.
async fn wait_voters(managed: &Managed, wanted: u32) -> Result<BTreeMap<u64, u32>> {
    let ask = async || {
        let voters = voters(managed).await?;
        Ok((voters.values().sum::<u32>() == wanted).then_some(voters))
    };
    wait_until(&format!("{wanted} voters on all nodes"), Duration::from_secs(20), ask).await
}

async fn uids(managed: &Managed) -> Result<BTreeMap<String, String>> {
    let pair = |pod: Pod| Some((pod.metadata.name?, pod.metadata.uid?));
    Ok(managed.pods().await?.into_iter().filter_map(pair).collect())
}

/// Requested and current size of the nodes' volume claims.
async fn sizes(managed: &Managed) -> Result<Vec<(String, String)>> {
    let selector = names::node_selector_text(managed.name());
    let size = |claim: PersistentVolumeClaim| {
        let asked = claim.spec?.resources?.requests?.remove("storage")?;
        Some((asked.0, claim.status?.capacity?.remove("storage")?.0))
    };
    let claims = managed.namespace.list::<PersistentVolumeClaim>(&selector).await?;
    Ok(claims.into_iter().filter_map(size).collect())
}

async fn nothing_happens_while_paused(managed: &Managed) -> Result<()> {
    managed.edit(|spec| spec.paused = true).await?;
    managed.edit(|spec| spec.nodes = 5).await?;
    let is_paused = |object: &dtkv_crds::DtKvCluster| {
        let status = object.status.clone().unwrap_or_default();
        let is_frozen = status.operation.is_some_and(|operation| operation.kind == "Frozen");
        status.observed_generation == object.metadata.generation && is_frozen
    };
    managed.wait(LONG, is_paused).await?;
    let a_while = tokio::time::sleep(A_WHILE);
    managed.more_writes(20).await?;
    a_while.await;
    ensure!(managed.ids().await? == [1, 2, 3, 4], "a paused cluster got nodes {:?}", managed.ids().await?);
    ensure!(managed.pods().await?.len() == 4, "a paused cluster got another pod");
    Ok(())
}

async fn volumes_grow(managed: &Managed) -> Result<()> {
    let before = uids(managed).await?;
    managed.edit(|spec| spec.storage.size.0 = "2Gi".to_owned()).await?;
    let ask = async || {
        let sizes = sizes(managed).await?;
        let has_grown = |(asked, has): &(String, String)| asked == "2Gi" && has == "2Gi";
        Ok((sizes.len() == 5 && sizes.iter().all(has_grown)).then_some(()))
    };
    poll_slowly("5 volumes have the new size", LONG, ask).await?;
    managed.wait_converged().await?;
    ensure!(uids(managed).await? == before, "a pod was recreated to resize its volume");
    Ok(())
}

/// Runs a pod that uses the cluster's Service with plain gRPC, and returns its report.
async fn plain_grpc(managed: &Managed, groups: u32) -> Result<Plain> {
    let image = managed.namespace.cluster().image(Kind::Sample).await?;
    let service = names::client_service(managed.name());
    let namespace = managed.namespace.name();
    let endpoint = format!("{service}.{namespace}.svc:{}", names::PORT_CLIENT);
    let pod = format!(
        "apiVersion: v1
kind: Pod
metadata: {{name: grpc}}
spec:
  restartPolicy: Never
  {RESTRICTED}
  containers:
  - name: grpc
    image: {image}
    imagePullPolicy: IfNotPresent
    args: [grpc, --groups, '{groups}', --endpoints, '{endpoint}']
    {RESTRICTED_CONTAINER}
"
    );
    managed.namespace.apply(&pod).await?;
    let phase = |pod: &Pod| pod.status.as_ref().and_then(|status| status.phase.clone()).unwrap_or_default();
    let has_ended = |pod: &Pod| ["Succeeded", "Failed"].contains(&phase(pod).as_str());
    let ended = managed.namespace.wait_for("grpc", LONG, has_ended).await?;
    let log = managed.namespace.pod_log("grpc", false).await?;
    ensure!(phase(&ended) == "Succeeded", "{log}");
    serde_json::from_str(&log).context(log)
}

#[tokio::test]
async fn a_cluster_is_paused_and_gets_groups_replicas_and_larger_volumes_while_it_is_written_to() -> Result<()>
{
    if Kubernetes::skips("it resizes volumes").await? {
        return Ok(());
    }
    let managed = Managed::install(Namespace::create("day-two").await?, "store", &[]).await?;
    managed.create(managed.spec(4, 4)).await?;
    managed.wait_converged().await?;
    managed.start_writer().await?;

    managed.under_writer("paused", async || nothing_happens_while_paused(&managed).await).await?;
    let unpause = async || {
        managed.edit(|spec| spec.paused = false).await?;
        managed.wait_converged().await
    };
    managed.under_writer("unpaused, from 4 to 5 nodes", unpause).await?;
    ensure!(managed.ids().await? == [1, 2, 3, 4, 5]);

    let more_groups = async || {
        managed.edit(|spec| spec.groups.count = 6).await?;
        managed.wait_converged().await
    };
    managed.under_writer("from 4 to 6 groups", more_groups).await?;
    wait_voters(&managed, 18).await?;
    let plain = plain_grpc(&managed, 6).await?;
    ensure!(plain.read.keys().copied().eq(1..=6), "{plain:?}");
    ensure!(
        plain.hints > 0 && plain.refused.contains_key("NOT_LEADER"),
        "no follower rejected a call: {plain:?}"
    );
    println!("plain gRPC by {}: {} hints followed, refused {:?}", plain.endpoint, plain.hints, plain.refused);

    for (from, to) in [(3, 5), (5, 3)] {
        let resize = async || {
            managed.edit(|spec| spec.groups.replicas = to).await?;
            managed.wait_converged().await?;
            wait_voters(&managed, 6 * to).await
        };
        managed.under_writer(&format!("6 groups from {from} to {to} replicas"), resize).await?;
    }
    managed.under_writer("5 volumes from 1Gi to 2Gi", async || volumes_grow(&managed).await).await?;
    managed.verify().await?;
    managed.namespace.finish().await
}

/// Runs `kubectl dtkv` like a user: kubectl finds the plugin in `PATH`.
fn plugin(managed: &Managed, arguments: &[&str]) -> Result<Command> {
    let program = host::program("kubectl-dtkv")?;
    let directory = program.parent().context("a directory")?.display().to_string();
    let mut command = Command::new(tools::cached("kubectl"));
    command.args(["dtkv", "--namespace", managed.namespace.name()]).args(arguments).kill_on_drop(true);
    command.env("KUBECONFIG", managed.namespace.cluster().kubeconfig());
    command.env("PATH", format!("{directory}:{}", tools::search_path()));
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    Ok(command)
}

async fn dtkv(managed: &Managed, arguments: &[&str]) -> Result<Output> {
    run(plugin(managed, arguments)?).await.with_context(|| format!("kubectl dtkv {}", arguments.join(" ")))
}

async fn run(mut command: Command) -> Result<Output> {
    let output = tokio::time::timeout(PROGRAM_WITHIN, command.output()).await;
    let output = output.context("kubectl dtkv did not exit in time")??;
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    Ok(Output { code: output.status.code(), stdout: text(output.stdout), stderr: text(output.stderr) })
}

/// The output of a command that succeeds.
async fn said(managed: &Managed, arguments: &[&str]) -> Result<String> {
    let output = dtkv(managed, arguments).await?.success();
    output.with_context(|| arguments.join(" "))
}

/// The output of a command with `-o json`.
async fn json_of(managed: &Managed, arguments: &[&str]) -> Result<Value> {
    let said = said(managed, &[arguments, &["-o", "json"]].concat()).await?;
    let value = serde_json::from_str(&said).with_context(|| format!("{}: {said}", arguments.join(" ")))?;
    let mut name = arguments[..if arguments[0] == "rebalance" { 2 } else { 1 }].join(" ");
    // With --wait, the command prints the proposal.
    if arguments.starts_with(&["rebalance", "create"]) && arguments.contains(&"--wait") {
        name += " --wait";
    }
    check_output("kubectl-dtkv-json", &format!("kubectl dtkv {name}"), &value)?;
    Ok(value)
}

/// Checks that the command exits with this code, and that its error contains these words.
async fn refused(managed: &Managed, arguments: &[&str], code: i32, words: &[&str]) -> Result<()> {
    let output = dtkv(managed, arguments).await?;
    ensure!(output.code == Some(code), "{arguments:?}: {output:?}");
    for word in words {
        ensure!(output.stderr.contains(word), "{arguments:?}: {word:?} is not in {}", output.stderr);
    }
    Ok(())
}

/// Numbers of a list in the output.
fn numbers(list: &Value) -> BTreeSet<u64> {
    list.as_array().into_iter().flatten().filter_map(Value::as_u64).collect()
}

/// One row of a list, by its number.
async fn row(managed: &Managed, command: &str, field: &str, number: u64) -> Result<Value> {
    let rows = json_of(managed, &[command]).await?;
    let row = rows.as_array().into_iter().flatten().find(|row| row[field] == number).cloned();
    row.with_context(|| format!("{field} {number} is not in {rows}"))
}

async fn group(managed: &Managed, id: u64) -> Result<Value> {
    row(managed, "groups", "group_id", id).await
}

async fn node(managed: &Managed, id: u64) -> Result<Value> {
    row(managed, "nodes", "node_id", id).await
}

async fn status_nodes_and_groups_are_shown(managed: &Managed) -> Result<()> {
    let status = said(managed, &["status"]).await?;
    for words in ["4 of 4 nodes ready, 6 of 6 groups healthy", "operation: none", "store-4", "Available"] {
        ensure!(status.contains(words), "{words:?} is not in {status}");
    }
    let status = json_of(managed, &["status", "store"]).await?;
    ensure!(status["name"] == "store" && status["namespace"] == managed.namespace.name(), "{status}");
    ensure!(status["nodes_ready"] == 4 && status["groups"]["healthy"] == 6, "{status}");
    ensure!(status["paused"] == false && status["warnings"] == json!([]), "{status}");

    let nodes = json_of(managed, &["nodes"]).await?;
    let of = |field: &str| -> Vec<Value> {
        nodes.as_array().into_iter().flatten().map(|node| node[field].clone()).collect()
    };
    ensure!(of("name") == ["store-1", "store-2", "store-3", "store-4"], "{nodes}");
    ensure!(of("voters") == [6, 6, 6, 0], "{nodes}");
    ensure!(of("state").iter().all(|state| state == "Serving"), "{nodes}");
    ensure!(of("ready").iter().chain(&of("machine")).all(|it| *it == true || it.is_string()), "{nodes}");
    let nodes = said(managed, &["nodes"]).await?;
    ensure!(nodes.starts_with("NODE") && nodes.lines().count() == 5, "{nodes}");

    let groups = json_of(managed, &["groups"]).await?;
    let rows = groups.as_array().context("a list")?;
    let ids: Vec<u64> = rows.iter().filter_map(|row| row["group_id"].as_u64()).collect();
    ensure!(ids == [1, 2, 3, 4, 5, 6], "{groups}");
    for row in rows {
        ensure!(row["voters"] == json!([1, 2, 3]) && row["has_quorum"] == true, "{row}");
        ensure!(row["leader"].as_u64().is_some_and(|leader| leader <= 3), "{row}");
        ensure!(row["zones"].as_array().is_some_and(|zones| zones.len() == 3), "{row}");
    }
    let groups = said(managed, &["groups"]).await?;
    ensure!(groups.starts_with("GROUP") && groups.lines().count() == 7, "{groups}");
    for none in [["groups", "--unhealthy"].as_slice(), &["groups", "--on", "store-4"]] {
        let groups = said(managed, none).await?;
        ensure!(groups == "no matching groups\n", "{none:?}: {groups}");
    }
    Ok(())
}

async fn wrong_names_are_refused_with_words(managed: &Managed) -> Result<()> {
    refused(managed, &["status", "other"], 2, &["no DtKvCluster other", "it has store"]).await?;
    refused(managed, &["drain", "9"], 2, &["store has no node 9", "store-1, store-2"]).await?;
    refused(managed, &["transfer", "99", "store-1"], 3, &["group 99 does not exist"]).await?;
    refused(managed, &["move", "99", "1", "4", "--pause"], 3, &["group 99 does not exist"]).await?;
    ensure!(!managed.object().await?.spec.paused, "paused for a group that is not there");
    refused(managed, &["move", "1", "1", "4"], 1, &["Use --pause"]).await?;
    refused(managed, &["transfer", "1", "4"], 1, &["n4 is not a voter of group 1"]).await
}

async fn wait_phase(managed: &Managed, name: &str, phase: RebalancePhase) -> Result<DtKvRebalance> {
    let is_there =
        |object: &DtKvRebalance| object.status.as_ref().and_then(|status| status.phase) == Some(phase);
    managed.namespace.wait_for(name, LONG, is_there).await
}

/// The node that shares its zone with node 4. It differs between runs, because the volumes choose the first zones.
async fn neighbour_of_4(managed: &Managed) -> Result<u64> {
    let nodes = managed.nodes().await?;
    let (new, old) = nodes.split_last().context("no nodes")?;
    let found = old.iter().find(|node| node.spec.zone == new.spec.zone);
    Ok(found.context("node 4 is alone in its zone")?.spec.node_id)
}

async fn a_plan_is_carried_out_by_its_hash_only(managed: &Managed) -> Result<()> {
    let created = json_of(managed, &["rebalance", "create", "spread", "--wait"]).await?;
    let (status, proposal) = (&created["status"], &created["status"]["proposal"]);
    ensure!(status["phase"] == "ProposalReady", "{created}");
    let hash = proposal["hash"].as_str().context("a hash")?;
    let planned = proposal["first"].as_array().context("no moves are shown")?;
    let all = proposal["moves"].as_u64().unwrap_or(0) + proposal["transfers"].as_u64().unwrap_or(0);
    ensure!(planned.len() as u64 == all, "{created}");
    // Every group has a replica in each of the three zones, so replicas can only move within a zone.
    let neighbour = neighbour_of_4(managed).await?;
    let replicas: Vec<&Value> = planned.iter().filter(|one| one["leaderOnly"] == false).collect();
    let is_within_zone = |one: &&Value| one["from"] == neighbour && one["to"] == 4;
    ensure!(
        replicas.len() == 3 && replicas.iter().all(is_within_zone),
        "not 3 from {neighbour} to 4: {created}"
    );
    let shown = said(managed, &["rebalance", "show", "spread"]).await?;
    let approve = format!("kubectl dtkv rebalance approve spread {hash}");
    ensure!(shown.contains(&approve) && shown.contains("WHAT"), "{shown}");
    let list = said(managed, &["rebalance", "show"]).await?;
    ensure!(
        list.contains("spread") && list.contains(hash) && list.contains("waiting for approval"),
        "{list}"
    );

    let wrong = "0123456789abcdef";
    let words = [format!("is now {hash}, not {wrong}"), "nothing was approved".to_owned()];
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    refused(managed, &["rebalance", "approve", "spread", wrong], 1, &words).await?;
    let patch = json!({ "spec": { "approvedProposal": wrong } }).to_string();
    managed.namespace.kubectl(&["patch", "dtkvr", "spread", "--type=merge", "-p", &patch]).await?;
    let says = |object: &DtKvRebalance| {
        let status = object.status.clone().unwrap_or_default();
        let progressing = condition::get(&status.conditions, condition::PROGRESSING);
        progressing.is_some_and(|it| it.message.contains("not the current one"))
    };
    managed.namespace.wait_for("spread", LONG, says).await?;
    let shown = said(managed, &["rebalance", "show", "spread"]).await?;
    ensure!(shown.contains(&format!("The approval of {wrong} no longer applies")), "{shown}");
    tokio::time::sleep(A_WHILE).await;
    let waits = wait_phase(managed, "spread", RebalancePhase::ProposalReady).await?;
    let unchanged = waits.status.and_then(|status| status.proposal).context("a proposal")?.hash;
    ensure!(unchanged == hash && voters(managed).await?[&4] == 0, "something moved without an approval");

    let said = said(managed, &["rebalance", "approve", "spread", &hash[..6]]).await?;
    ensure!(said.contains("spread is approved"), "{said}");
    let done = wait_phase(managed, "spread", RebalancePhase::Completed).await?.status.unwrap_or_default();
    // Elections since the first proposal may have changed the number of leader transfers.
    let transfers = done.proposal.as_ref().context("a proposal")?.transfers;
    ensure!(done.done == done.total && done.total == Some(3 + transfers), "{done:?}");
    managed.wait_converged().await?;
    let hosted = wait_voters(managed, 18).await?;
    let share = |id| (id, if id == neighbour || id == 4 { 3 } else { 6 });
    ensure!(hosted == (1..=4).map(share).collect(), "{hosted:?}");
    Ok(())
}

async fn leaderships_and_replicas_go_by_hand(managed: &Managed) -> Result<()> {
    let groups = json_of(managed, &["groups"]).await?;
    let from = neighbour_of_4(managed).await?;
    let is_on_it = |row: &&Value| numbers(&row["voters"]).contains(&from);
    let one =
        groups.as_array().into_iter().flatten().find(is_on_it).context("a group that is not on node 4")?;
    let id = one["group_id"].as_u64().context("a number")?;
    let leader = one["leader"].as_u64().context("a leader")?;
    let members = numbers(&one["voters"]);
    let heir = *members.iter().find(|id| **id != leader).context("another voter")?;
    let number = id.to_string();
    let done = json_of(managed, &["transfer", &number, &format!("store-{heir}")]).await?;
    let pinned_ms = done["pinned_ms"].as_u64().context("a number")?;
    ensure!(done == json!({ "group": id, "from": leader, "leader": heir, "pinned_ms": pinned_ms }), "{done}");
    ensure!(group(managed, id).await?["leader"] == heir);

    let done = json_of(managed, &["pause"]).await?;
    ensure!(done == json!({ "cluster": "store", "paused": true, "was": false }), "{done}");
    let status = dtkv(managed, &["status"]).await?;
    ensure!(status.code == Some(1) && status.stdout.contains("PAUSED"), "{status:?}");
    let said = said(managed, &["resume", "store"]).await?;
    ensure!(said == "store is no longer paused\n" && !managed.object().await?.spec.paused, "{said}");
    managed.wait_converged().await?;

    let done = json_of(managed, &["move", &number, &managed.pod(from), "4", "--pause"]).await?;
    ensure!(done == json!({ "group": id, "from": from, "to": 4, "paused": false }), "{done}");
    let one = group(managed, id).await?;
    let voters: BTreeSet<u64> = (1..=4).filter(|id| *id != from).collect();
    ensure!(numbers(&one["voters"]) == voters && one["learners"] == json!([]), "{one}");
    managed.wait_converged().await.map(drop)
}

async fn a_node_is_emptied_and_filled_again(managed: &Managed) -> Result<()> {
    let said = said(managed, &["drain", "4", "--wait"]).await?;
    ensure!(said.contains("store-4 has no more groups"), "{said}");
    let drained = node(managed, 4).await?;
    ensure!(
        drained["voters"] == 0 && drained["state"] == "Drained" && drained["draining"] == true,
        "{drained}"
    );
    let done = json_of(managed, &["undrain", "store-4"]).await?;
    ensure!(done == json!({ "node": "store-4", "drain": false }), "{done}");
    let serves = |node: &dtkv_crds::DtKvNode| {
        let state = node.status.as_ref().and_then(|status| status.state);
        state == Some(NodeState::Serving) && !node.spec.offline
    };
    managed.namespace.wait_for("store-4", LONG, serves).await?;
    managed.wait_converged().await?;

    // A stopped plan stays stopped. The next plan gives the node its share.
    let other = json_of(managed, &["rebalance", "create", "other", "--wait"]).await?;
    let hash = other["status"]["proposal"]["hash"].as_str().context("a hash")?;
    json_of(managed, &["rebalance", "stop", "other"]).await?;
    wait_phase(managed, "other", RebalancePhase::Stopped).await?;
    refused(managed, &["rebalance", "approve", "other", hash], 1, &["cannot be undone"]).await?;
    ensure!(node(managed, 4).await?["voters"] == 0, "a plan that was stopped moved something");
    let back = ["rebalance", "create", "back", "--mode", "add-nodes", "--nodes", "4", "--yes"];
    ensure!(json_of(managed, &back).await? == json!({ "rebalance": "back" }));
    wait_phase(managed, "back", RebalancePhase::Completed).await?;
    managed.wait_converged().await?;
    let filled = node(managed, 4).await?;
    ensure!(filled["voters"] == 3 && filled["state"] == "Serving", "{filled}");
    Ok(())
}

async fn the_command_line_reaches_the_store_through_it(managed: &Managed, value: &str) -> Result<()> {
    let connect = |rest: &[&'static str]| [&["connect", "store", "--"], rest].concat();
    let put = ["dtkv", "-g", "2", "put", "-p", "note.alice", value];
    said(managed, &[&["connect", "store", "--"], &put[..]].concat()).await?;
    let read = said(managed, &connect(&["dtkv", "-g", "2", "get", "note.alice"])).await?;
    ensure!(read.trim_end() == value, "{read}");
    let output = dtkv(managed, &connect(&["sh", "-c", "exit 7"])).await?;
    ensure!(output.code == Some(7), "{output:?}");

    // Without a program, the command forwards until it is interrupted.
    let mut forwarding = plugin(managed, &["connect"])?.spawn().context("kubectl dtkv connect")?;
    let exports = exports(forwarding.stdout.take().context("standard output")?).await?;
    let mut get = Command::new(host::program("dtkv")?);
    get.args(["-g", "2", "get", "note.alice"]).envs(exports).kill_on_drop(true);
    let read = run(get).await?.success()?;
    ensure!(read.trim_end() == value, "{read}");
    let id = forwarding.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)).context("a process id")?;
    kill_process(id, Signal::INT)?;
    let ended = tokio::time::timeout(PROGRAM_WITHIN, forwarding.wait())
        .await
        .context("kubectl dtkv connect ignores SIGINT")??;
    ensure!(ended.code() == Some(0), "{ended:?}");
    Ok(())
}

/// The variables that the command prints for `export`, once it forwards.
async fn exports(output: ChildStdout) -> Result<Vec<(String, String)>> {
    let mut lines = BufReader::new(output).lines();
    let mut exports = Vec::new();
    let read = async {
        while let Some(line) = lines.next_line().await? {
            if let Some((name, value)) = line.strip_prefix("export ").and_then(|rest| rest.split_once('=')) {
                exports.push((name.to_owned(), value.to_owned()));
            }
            if line.starts_with("# forwarding") {
                break;
            }
        }
        anyhow::Ok(())
    };
    tokio::time::timeout(PROGRAM_WITHIN, read).await.context("nothing is forwarded")??;
    ensure!(exports.len() == 2, "{exports:?}");
    Ok(exports)
}

/// The files of a bundle, by path relative to its directory.
fn unpack(file: &Path) -> Result<BTreeMap<String, String>> {
    let mut archive = tar::Archive::new(GzDecoder::new(std::fs::File::open(file)?));
    let mut files = BTreeMap::new();
    for entry in archive.entries()? {
        let mut entry = entry?;
        let path = entry.path()?.display().to_string();
        let mut bytes = Vec::new();
        entry.read_to_end(&mut bytes)?;
        let (_, path) = path.split_once('/').context("a file beside the directory")?;
        files.insert(path.to_owned(), String::from_utf8_lossy(&bytes).into_owned());
    }
    Ok(files)
}

async fn a_bundle_has_everything_but_secrets(managed: &Managed, secrets: &[&str]) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("store.tar.gz");
    let path = file.display().to_string();
    let namespace = managed.namespace.name();
    let made = json_of(managed, &["bundle", &path, "--operator-namespace", namespace]).await?;
    let files = unpack(&file)?;
    ensure!(made["files"] == files.len() && made["left_out"] == json!([]), "{made}");
    let objects = ["cluster", "nodes", "rebalances", "pods", "volume-claims", "services", "config", "events"];
    let mut wanted: Vec<String> = objects.iter().map(|name| format!("objects/{name}.json")).collect();
    wanted.extend(["bundle.json", "status.txt", "status.json"].map(str::to_owned));
    wanted.extend(["store/nodes.json", "store/groups.json"].map(str::to_owned));
    for id in 1..=4 {
        wanted.push(format!("logs/store-{id}.node.log"));
        wanted.push(format!("metrics/store-{id}.prom"));
        wanted.push(format!("store/known-to-n{id}.txt"));
    }
    for path in wanted {
        let content = files.get(&path).with_context(|| format!("{path} is not in {:?}", files.keys()))?;
        ensure!(content.len() > 2, "{path} is empty");
    }
    let has = |start: &str| files.keys().any(|path| path.starts_with(start));
    ensure!(has("logs/dtkv-operator-") && has("metrics/dtkv-operator-"), "{:?}", files.keys());
    ensure!(
        files["objects/rebalances.json"].contains("spread") && files["status.txt"].contains("4 of 4 nodes")
    );
    ensure!(files["objects/pods.json"].contains("BACKUP_PASSWORD"), "the variable itself is to be seen");
    for (path, content) in &files {
        let found = secrets.iter().find(|secret| content.contains(**secret));
        ensure!(found.is_none(), "{found:?} is in {path}");
    }
    println!("a bundle of {} files in {} bytes", files.len(), made["bytes"]);
    Ok(())
}

#[tokio::test]
async fn users_manage_a_cluster_with_kubectl_dtkv_and_approved_plans() -> Result<()> {
    let managed = Managed::install(Namespace::create("by-hand").await?, "store", &[]).await?;
    let password = "hunter2-of-the-backup";
    let value = "a-value-for-nobody-else";
    let mut spec = managed.spec(3, 6);
    spec.rebalance.mode = RebalanceMode::Manual;
    spec.rebalance.balance_leaders = false;
    let variable = json!({ "name": "BACKUP_PASSWORD", "value": password });
    let pod = json!({ "containers": [{ "name": names::CONTAINER_NODE, "env": [variable] }] });
    spec.pod_template.spec = pod.as_object().cloned();
    managed.create(spec).await?;
    managed.wait_converged().await?;
    managed.start_writer().await?;
    managed.edit(|spec| spec.nodes = 4).await?;
    managed.wait_converged().await?;
    tokio::time::sleep(A_WHILE).await;
    let hosted = voters(&managed).await?;
    ensure!(hosted == BTreeMap::from([(1, 6), (2, 6), (3, 6), (4, 0)]), "moved by itself: {hosted:?}");

    let step = async || status_nodes_and_groups_are_shown(&managed).await;
    managed.under_writer("status, nodes and groups", step).await?;
    let step = async || wrong_names_are_refused_with_words(&managed).await;
    managed.under_writer("wrong names", step).await?;
    let step = async || a_plan_is_carried_out_by_its_hash_only(&managed).await;
    managed.under_writer("a plan approved", step).await?;
    let step = async || leaderships_and_replicas_go_by_hand(&managed).await;
    managed.under_writer("transfer, pause and move", step).await?;
    let step = async || a_node_is_emptied_and_filled_again(&managed).await;
    managed.under_writer("drain and undrain", step).await?;
    let step = async || the_command_line_reaches_the_store_through_it(&managed, value).await;
    managed.under_writer("connect", step).await?;
    let step = async || {
        a_bundle_has_everything_but_secrets(&managed, &[password, value, "note.alice", "PRIVATE KEY"]).await
    };
    managed.under_writer("bundle", step).await?;
    managed.verify().await?;
    managed.namespace.finish().await
}
