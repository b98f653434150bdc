//! The output of `rebalance`.

use crate::output::Report;
use crate::store::ShardNames;
use crate::view::label;
use dtkv_client::text::{count, nodes, size, table};
use dtkv_crds::{DtKvRebalance, PlannedMove, Proposal, RebalanceKind, RebalancePhase};
use serde::{Serialize, Serializer};
use serde_json::json;

pub struct ProposalPage<'a>(pub &'a DtKvRebalance, pub ShardNames);

impl Serialize for ProposalPage<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let DtKvRebalance { metadata, spec, status } = self.0;
        json!({ "name": metadata.name, "spec": spec, "status": status }).serialize(to)
    }
}

impl Report for ProposalPage<'_> {
    fn text(&self) -> String {
        let DtKvRebalance { metadata, spec, status } = self.0;
        let name = metadata.name.as_deref().unwrap_or_default();
        let status = status.clone().unwrap_or_default();
        let on = if spec.nodes.is_empty() { String::new() } else { format!(" of {}", nodes(&spec.nodes)) };
        let mut text = format!(
            "{name} for {}: {}{on}, {}\n",
            spec.cluster_ref.name,
            mode_word(spec.mode),
            phase_word(status.phase)
        );
        if let Some(reason) = reason(self.0) {
            text += &format!("{reason}\n");
        }
        if let (Some(done), Some(total)) = (status.done, status.total) {
            text += &format!("{done} of {} started\n", count(total as usize, "move"));
        }
        let Some(proposal) = status.proposal.filter(|proposal| !proposal.hash.is_empty()) else {
            return text;
        };
        text += &format!("\nproposal {}: {}\n", proposal.hash, summary(&proposal));
        if !proposal.first.is_empty() {
            text += &format!(
                "\n{}",
                table(
                    &["GROUP", "FROM", "TO", "WHAT"],
                    &[0],
                    proposal.first.iter().map(|one| planned(one, &self.1))
                )
            );
            let all = (proposal.moves + proposal.transfers) as usize;
            if all > proposal.first.len() {
                text += &format!("and {} more\n", all - proposal.first.len());
            }
        }
        if status.phase == Some(RebalancePhase::ProposalReady) {
            if let Some(old) = outdated_approval(self.0) {
                text += &format!(
                    "\nThe approval of {old} no longer applies, because the proposal has changed since."
                );
            }
            text += &format!("\nto approve it: kubectl dtkv rebalance approve {name} {}\n", proposal.hash);
        }
        text
    }
}

pub struct ListPage<'a>(pub &'a [DtKvRebalance]);

impl Serialize for ListPage<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(self.0.iter().map(|object| ProposalPage(object, ShardNames::new())))
    }
}

impl Report for ListPage<'_> {
    fn text(&self) -> String {
        if self.0.is_empty() {
            return "there are no plans; to create one: kubectl dtkv rebalance create\n".to_owned();
        }
        let row = |object: &DtKvRebalance| {
            let status = object.status.clone().unwrap_or_default();
            let progress = match (status.done, status.total) {
                (Some(done), Some(total)) => format!("{done}/{total}"),
                _ => "-".to_owned(),
            };
            let proposal = status.proposal.unwrap_or_default();
            [
                object.metadata.name.clone().unwrap_or_default(),
                object.spec.cluster_ref.name.clone(),
                mode_word(object.spec.mode).to_owned(),
                match outdated_approval(object) {
                    Some(_) => "approval outdated".to_owned(),
                    None => phase_word(status.phase).to_owned(),
                },
                progress,
                proposal.moves.to_string(),
                proposal.transfers.to_string(),
                size(proposal.bytes),
                proposal.hash,
            ]
        };
        let header = ["NAME", "CLUSTER", "MODE", "PHASE", "BEGUN", "MOVES", "TRANSFERS", "BYTES", "PROPOSAL"];
        table(&header, &[4, 5, 6, 7], self.0.iter().map(row))
    }
}

/// The hash of the proposal that awaits approval, if it differs from `hash`.
pub fn other_than<'a>(object: &'a DtKvRebalance, hash: &str) -> Option<&'a str> {
    let status = object.status.as_ref()?;
    if status.phase != Some(RebalancePhase::ProposalReady) {
        return None;
    }
    let current = status.proposal.as_ref()?.hash.as_str();
    (current != hash).then_some(current)
}

/// The approved hash, if another proposal has replaced it.
fn outdated_approval(object: &DtKvRebalance) -> Option<&str> {
    object.spec.approved_proposal.as_deref().filter(|approved| other_than(object, approved).is_some())
}

fn planned(one: &PlannedMove, shards: &ShardNames) -> [String; 4] {
    let what = if one.leader_only { "leadership" } else { "replica" };
    [
        label(one.group, shards.get(&one.group)),
        format!("n{}", one.from),
        format!("n{}", one.to),
        what.to_owned(),
    ]
}

/// One line on a proposal: its moves, leader transfers, bytes to copy, and imbalance.
pub fn summary(proposal: &Proposal) -> String {
    let evenness = match (proposal.imbalance_before.as_str(), proposal.imbalance_after.as_str()) {
        ("", _) | (_, "") => String::new(),
        (before, after) => format!(", imbalance {before} before and {after} after"),
    };
    format!(
        "{}, {}, about {} to copy{evenness}",
        count(proposal.moves as usize, "replica move"),
        count(proposal.transfers as usize, "leader transfer"),
        size(proposal.bytes)
    )
}

/// The messages of the operator about a plan, if there are any.
pub fn reason(object: &DtKvRebalance) -> Option<String> {
    let conditions = object.status.as_ref()?.conditions.iter();
    let messages: Vec<String> =
        conditions.filter(|one| !one.message.is_empty()).map(|one| one.message.clone()).collect();
    (!messages.is_empty()).then(|| messages.join("; "))
}

pub fn phase_word(phase: Option<RebalancePhase>) -> &'static str {
    match phase {
        None | Some(RebalancePhase::Pending) => "waiting for a proposal",
        Some(RebalancePhase::ProposalReady) => "waiting for approval",
        Some(RebalancePhase::Running) => "running",
        Some(RebalancePhase::Stopped) => "stopped",
        Some(RebalancePhase::Completed) => "completed",
        Some(RebalancePhase::Failed) => "failed",
    }
}

fn mode_word(mode: RebalanceKind) -> &'static str {
    match mode {
        RebalanceKind::Full => "full",
        RebalanceKind::AddNodes => "add-nodes",
        RebalanceKind::RemoveNodes => "remove-nodes",
        RebalanceKind::LeadersOnly => "leaders-only",
        RebalanceKind::ZoneRepair => "zone-repair",
    }
}
