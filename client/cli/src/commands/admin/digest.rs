//! `dtkv digest`: checks that the replicas of a group have the same tree. Digests are comparable only at the same
//! applied index, so the command samples the replicas repeatedly until they have an index in common.

use crate::args::DigestArgs;
use crate::commands::overview::{no_group, warn_of_silent_nodes};
use crate::context::Context;
use crate::output::{Report, table};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::admin::{Admin, GroupView};
use dtkv_client::v1::TreeDigestResponse;
use dtkv_client::v1::failure::Reason;
use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long to retry until all replicas have answered for the same index.
const COMMON_INDEX_TIMEOUT: Duration = Duration::from_secs(3);
const PAUSE_MIN: Duration = Duration::from_millis(50);
const GROUPS_AT_ONCE: usize = 32;

const ADVICE: &str = "\
A replica that differs from a majority repairs itself at the next comparison; see dtkv status.
Without a majority, choose the state to keep with dtkv group repair.
Please report this, with the logs of all nodes.
";

pub async fn digest(context: &Context, args: DigestArgs) -> Result<Exit, CommandError> {
    let report = context.admin().with_shards().groups().await?;
    if let Some(&id) = args.groups.iter().find(|id| !report.groups.iter().any(|g| g.group_id == **id)) {
        return Err(no_group(id, &report));
    }
    // All named groups were found, so it does not matter if other nodes did not answer.
    let listed = if args.groups.is_empty() { warn_of_silent_nodes(&report) } else { Exit::Done };
    let wanted = |id: u32| args.groups.is_empty() || args.groups.contains(&id);
    let groups = report.groups.into_iter().filter(|group| wanted(group.group_id)).map(GroupView::from);
    let admin = context.admin().with_timeout(context.settings.change_timeout);
    let until = Instant::now() + COMMON_INDEX_TIMEOUT.min(context.settings.timeout);
    let compared: Vec<_> = groups.map(|group| compare(&admin, group, until)).collect();
    let compared: Vec<Samples> = stream::iter(compared).buffered(GROUPS_AT_ONCE).try_collect().await?;
    let digests = Digests::of(&compared);
    context.print(&digests)?;
    Ok(if digests.exit() == Exit::Done { listed } else { digests.exit() })
}

/// Samples the replicas of a group until all have answered for the same index, or until the deadline.
async fn compare(admin: &Admin, group: GroupView, until: Instant) -> Result<Samples, CommandError> {
    let group_id = group.group_id;
    let mut samples = Samples { group_id, ..Samples::default() };
    // Replicas of former members no longer receive entries.
    let members = group.replicas.iter().filter(|replica| replica.member != "none");
    let (silent, hosts): (Vec<_>, Vec<_>) = members.partition(|replica| replica.role == "unreachable");
    samples.silent.extend(silent.iter().map(|replica| (replica.node_id, "does not answer".to_string())));
    loop {
        let began = Instant::now();
        let asked = hosts.iter().map(|host| host.node_id).filter(|node| !samples.silent.contains_key(node));
        let answers = asked.map(|node| async move { (node, admin.node(node).tree_digest(group_id).await) });
        for (node, answer) in join_all(answers).await {
            match answer {
                Ok(digest) => samples.record(node, digest),
                Err(error) if error.reason() == Reason::Forbidden => return Err(error.into()),
                Err(error) => drop(samples.silent.insert(node, error.message().to_string())),
            }
        }
        // A digest reads all records, and replicas before 0.10.0 apply nothing while it runs. So pause for as long as
        // it took.
        let pause = began.elapsed().max(PAUSE_MIN);
        if samples.is_conclusive() || Instant::now() + pause >= until {
            return Ok(samples);
        }
        sleep(pause).await;
    }
}

/// The answers of a group's replicas, from all rounds: a digest remains valid for its index.
#[derive(Default)]
struct Samples {
    group_id: u32,
    /// By applied index, then by node.
    digests: BTreeMap<u64, BTreeMap<u64, TreeDigestResponse>>,
    /// Nodes that gave no digest, and why.
    silent: BTreeMap<u64, String>,
}

impl Samples {
    fn record(&mut self, node: u64, digest: TreeDigestResponse) {
        self.digests.entry(digest.applied_index).or_default().insert(node, digest);
    }

    /// The last answer of each node.
    fn latest(&self) -> BTreeMap<u64, &TreeDigestResponse> {
        self.digests.values().flatten().map(|(node, digest)| (*node, digest)).collect()
    }

    /// The index to report: one at which digests differ, or else the one for which the most replicas answered.
    fn best_common_index(&self) -> Option<(u64, &BTreeMap<u64, TreeDigestResponse>)> {
        let weight = |(index, digests): &(&u64, &BTreeMap<u64, TreeDigestResponse>)| {
            (differ(digests), digests.len(), **index)
        };
        self.digests.iter().max_by_key(weight).map(|(index, digests)| (*index, digests))
    }

    fn is_conclusive(&self) -> bool {
        self.best_common_index()
            .is_none_or(|(_, digests)| differ(digests) || digests.len() == self.latest().len())
    }

    fn replicas(&self) -> Vec<ReplicaDigest> {
        let latest = self.latest();
        let nothing = BTreeMap::new();
        let (index, comparable) = self.best_common_index().unwrap_or((0, &nothing));
        let is_alone = latest.len() + self.silent.len() == 1;
        let mut replicas: Vec<ReplicaDigest> = latest
            .into_iter()
            .map(|(node, latest)| {
                let shown = comparable.get(&node).unwrap_or(latest);
                let verdict = match comparable.contains_key(&node) {
                    true if differ(comparable) => "different",
                    true if comparable.len() > 1 || is_alone => "same",
                    _ if comparable.len() <= 1 => "unknown",
                    _ if shown.applied_index < index => "behind",
                    _ => "ahead",
                };
                ReplicaDigest::new(self.group_id, node, shown, verdict)
            })
            .collect();
        replicas.extend(self.silent.iter().map(|(node, why)| ReplicaDigest {
            failure: Some(why.clone()),
            ..ReplicaDigest::new(self.group_id, *node, &TreeDigestResponse::default(), "unknown")
        }));
        replicas.sort_by_key(|replica| replica.node_id);
        replicas
    }
}

fn differ(digests: &BTreeMap<u64, TreeDigestResponse>) -> bool {
    let mut digests = digests.values().map(|digest| &digest.digest);
    let first = digests.next();
    digests.any(|digest| Some(digest) != first)
}

/// The tree of one replica.
#[derive(Serialize)]
struct ReplicaDigest {
    group_id: u32,
    node_id: u64,
    applied_index: u64,
    digest: String,
    /// Nodes of the tree, without the root.
    keys: u64,
    /// same, different, behind, ahead or unknown.
    verdict: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    failure: Option<String>,
}

impl ReplicaDigest {
    fn new(group_id: u32, node_id: u64, answer: &TreeDigestResponse, verdict: &'static str) -> ReplicaDigest {
        ReplicaDigest {
            group_id,
            node_id,
            applied_index: answer.applied_index,
            digest: answer.digest.clone(),
            keys: answer.nodes.saturating_sub(1),
            verdict,
            failure: None,
        }
    }
}

/// The output of `digest`.
#[derive(Serialize)]
struct Digests {
    /// same, different, or unknown if not all replicas could be compared.
    groups: BTreeMap<u32, &'static str>,
    replicas: Vec<ReplicaDigest>,
}

impl Digests {
    fn of(compared: &[Samples]) -> Digests {
        let replicas: Vec<ReplicaDigest> = compared.iter().flat_map(Samples::replicas).collect();
        let mut groups = BTreeMap::new();
        for replica in &replicas {
            let verdict = groups.entry(replica.group_id).or_insert("same");
            *verdict = match (*verdict, replica.verdict) {
                ("different", _) | (_, "different") => "different",
                ("same", "same") => "same",
                _ => "unknown",
            };
        }
        Digests { groups, replicas }
    }

    fn exit(&self) -> Exit {
        let has = |verdict| self.groups.values().any(|found| *found == verdict);
        match () {
            () if has("different") => Exit::Refused,
            () if has("unknown") => Exit::Failed,
            () => Exit::Done,
        }
    }
}

impl Report for Digests {
    fn text(&self) -> String {
        let row = |replica: &ReplicaDigest| {
            let known = |text: String| if replica.failure.is_some() { "-".to_string() } else { text };
            [
                replica.group_id.to_string(),
                format!("n{}", replica.node_id),
                known(replica.applied_index.to_string()),
                known(replica.keys.to_string()),
                replica.failure.clone().unwrap_or_else(|| replica.digest.clone()),
                replica.verdict.to_string(),
            ]
        };
        let header = ["GROUP", "NODE", "APPLIED", "KEYS", "DIGEST", "VERDICT"];
        let mut text = table(&header, &[0, 2, 3], self.replicas.iter().map(row));
        let is_apart = |replica: &ReplicaDigest| {
            replica.failure.is_none() && !matches!(replica.verdict, "same" | "different")
        };
        if self.replicas.iter().any(is_apart) {
            text +=
                "\nonly replicas at the same index can be compared; try again when there are fewer writes\n";
        }
        let differing = self.groups.iter().filter(|(_, verdict)| **verdict == "different");
        let ids: Vec<String> = differing.map(|(id, _)| format!("g{id}")).collect();
        if !ids.is_empty() {
            let ids = ids.join(", ");
            text += &format!("\nreplicas differ in {ids}\n{ADVICE}");
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A group whose nodes answered with these indexes and digests.
    fn samples(group_id: u32, answers: &[(u64, u64, &str)], silent: &[u64]) -> Samples {
        let mut samples = Samples { group_id, ..Samples::default() };
        for &(node, applied_index, digest) in answers {
            samples.record(node, TreeDigestResponse { applied_index, digest: digest.into(), nodes: 5 });
        }
        samples.silent = silent.iter().map(|node| (*node, "no answer".to_string())).collect();
        samples
    }

    fn check(answers: &[(u64, u64, &str)], silent: &[u64], wanted: &[&str], group: &str, exit: Exit) {
        let digests = Digests::of(&[samples(1, answers, silent)]);
        let verdicts: Vec<&str> = digests.replicas.iter().map(|replica| replica.verdict).collect();
        assert_eq!((verdicts, digests.groups[&1], digests.exit()), (wanted.to_vec(), group, exit));
    }

    #[test]
    fn only_replicas_at_the_same_index_are_called_same() {
        check(&[(1, 9, "a"), (2, 9, "a")], &[], &["same", "same"], "same", Exit::Done);
        check(&[(1, 9, "a")], &[], &["same"], "same", Exit::Done);
        check(&[(1, 9, "a")], &[2], &["unknown", "unknown"], "unknown", Exit::Failed);
        check(&[(1, 9, "a"), (2, 8, "b")], &[], &["unknown", "unknown"], "unknown", Exit::Failed);
        let one_behind = [(1, 9, "a"), (2, 9, "a"), (3, 8, "b")];
        check(&one_behind, &[], &["same", "same", "behind"], "unknown", Exit::Failed);
        let one_ahead = [(1, 10, "c"), (2, 9, "a"), (3, 9, "a")];
        check(&one_ahead, &[], &["ahead", "same", "same"], "unknown", Exit::Failed);
        let differing = [(1, 9, "a"), (2, 9, "b"), (3, 8, "c")];
        check(&differing, &[], &["different", "different", "behind"], "different", Exit::Refused);
    }

    #[test]
    fn answers_of_different_rounds_are_compared() {
        let mut samples = samples(1, &[(1, 9, "a"), (2, 8, "b")], &[]);
        assert!(!samples.is_conclusive());
        samples.record(2, TreeDigestResponse { applied_index: 9, digest: "a".into(), nodes: 5 });
        samples.record(1, TreeDigestResponse { applied_index: 10, digest: "c".into(), nodes: 5 });
        assert!(samples.is_conclusive());
        assert!(
            samples.replicas().iter().all(|replica| replica.verdict == "same" && replica.applied_index == 9)
        );
    }

    #[test]
    fn different_trees_are_reported() {
        let groups = [samples(1, &[(1, 9, "aa")], &[]), samples(2, &[(1, 9, "aa"), (2, 9, "bb")], &[3])];
        let wanted = "\
GROUP  NODE  APPLIED  KEYS  DIGEST     VERDICT
    1  n1          9     4  aa         same
    2  n1          9     4  aa         different
    2  n2          9     4  bb         different
    2  n3          -     -  no answer  unknown

replicas differ in g2
";
        assert_eq!(Digests::of(&groups).text(), format!("{wanted}{ADVICE}"));
    }
}
