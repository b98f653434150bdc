//! Compares the surviving replicas of a revival proposal with a backup. A group whose backup is newer should be
//! restored, not revived.

use crate::commands::admin::lost_option;
use dtkv_backup::Backup;
use dtkv_backup::manifest::Group;
use dtkv_cli::error::CommandError;
use dtkv_client::admin::Endangered;
use dtkv_client::admin::revival::Proposal;
use dtkv_client::keyspace::CATALOG_GROUP;
use std::collections::BTreeSet;

#[derive(Default)]
pub struct Comparison {
    /// The verdict on each group, and the commands that restore the outdated ones.
    pub lines: Vec<String>,
    /// The groups whose survivor is older than the backup.
    pub outdated: Vec<u32>,
}

impl Comparison {
    /// Takes the outdated groups out of the proposal, which changes its hash.
    pub fn new(
        backup: &Backup,
        proposal: &mut Proposal,
        endangered: &Endangered,
    ) -> Result<Comparison, CommandError> {
        let url = &backup.location;
        let manifest = &backup.manifest;
        if manifest.cluster_id != proposal.cluster_id {
            return Err(CommandError::refused(format!(
                "{url} is a backup of cluster {}, but this is cluster {}; name one of this cluster, or none",
                manifest.cluster_id, proposal.cluster_id
            )));
        }
        let mut lines = Vec::new();
        let mut outdated = Vec::new();
        for source in proposal.revivals.iter().map(|revival| revival.source) {
            let id = source.group_id;
            let index = source.last_index;
            let verdict = match manifest.groups_and_shards().find(|group| group.id == id) {
                // A backup has the catalog's entries, but not its group.
                None if id == CATALOG_GROUP => continue,
                None => "the backup does not have it".to_owned(),
                Some(saved) if u64::from_str_radix(&saved.generation, 16) != Ok(source.generation) => {
                    format!(
                        "the backup has another generation, at index {}, which cannot be compared",
                        saved.index
                    )
                }
                // Compare terms first: entries of an older term at the end of a log may never have been committed.
                Some(saved) if (saved.term, saved.index) > (source.last_term, index) => {
                    outdated.push(saved);
                    let node = source.node_id;
                    format!(
                        "the backup at index {} is newer than n{node} at index {index}, so it is not revived",
                        saved.index
                    )
                }
                Some(saved) => {
                    format!("the backup at index {} has nothing that the survivor lacks", saved.index)
                }
            };
            lines.push(format!("g{id}: {verdict}."));
        }
        if !outdated.is_empty() {
            lines.push(
                "Pause scheduled backups now: pruning removes the backups of a destroyed group.".into(),
            );
            lines.push(
                "Restore the groups that are older than the backup, after any others are revived:".into(),
            );
            // Without a revival there is no approval, so the first destroy removes the lost nodes.
            let give_up = if outdated.len() == proposal.revivals.len() { endangered.option() } else { None };
            lines.extend(restore_commands(&url.to_string(), proposal, &outdated, give_up));
        }
        let outdated: Vec<u32> = outdated.iter().map(|group| group.id).collect();
        proposal.revivals.retain(|revival| !outdated.contains(&revival.source.group_id));
        Ok(Comparison { lines, outdated })
    }
}

fn restore_commands(
    url: &str,
    proposal: &Proposal,
    groups: &[&Group],
    mut give_up: Option<String>,
) -> Vec<String> {
    let lost = lost_option(&proposal.lost_nodes);
    let part = |group: &&Group| match &group.shard {
        Some(shard) => format!(" --keyspaces {}", shard.keyspace),
        None => format!(" --groups {}", group.id),
    };
    let parts: BTreeSet<String> = groups.iter().map(part).collect();
    let destroy = |group: &&Group| {
        let give_up = give_up.take().map(|option| format!(" {option}")).unwrap_or_default();
        format!("  dtkv group destroy {} {lost}{give_up} --confirm {}", group.id, proposal.cluster_id)
    };
    let mut commands = vec![format!("  dtkv backup verify {url}")];
    commands.extend(groups.iter().map(destroy));
    // Pass `--lost`: without it, a survivor that has no group left and missed the backup would look like a new cluster.
    commands.push(format!("  dtkv backup restore {url}{} {lost}", String::from_iter(parts)));
    commands
}
