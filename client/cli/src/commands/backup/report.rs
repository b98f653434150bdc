//! The output of the commands for backups.

use super::ERROR_CHARS_MAX;
use super::prune::Pruned;
use crate::output::{count, pairs, show_short, size, table};
use dtkv_backup::catalog::{Catalog, Listed};
use dtkv_backup::manifest::{Group, Keyspace, Manifest, Missing, abbreviated_list};
use dtkv_backup::{Backup, Location};
use dtkv_cli::report::Confirmation;
use dtkv_client::admin::HistoryView;
use serde_json::{Value, json};
use std::collections::BTreeMap;

fn summary(location: &Location, manifest: &Manifest, groups: usize, bytes: u64) -> Value {
    json!({
        "id": manifest.id, "cluster_id": manifest.cluster_id, "url": location.to_string(), "groups": groups,
        "whole": manifest.whole, "bytes": bytes, "key_id": manifest.key_id, "version": manifest.version,
        "began_at": manifest.began_at, "ended_at": manifest.ended_at, "keyspaces": manifest.keyspaces.len(),
        "missing": manifest.missing.len(),
    })
}

/// Builds a report with this text. Its JSON is the summary of the backup plus `fields`.
pub fn about<const N: usize>(backup: &Backup, text: &str, fields: [(&str, Value); N]) -> Confirmation {
    let Backup { location, manifest, .. } = backup;
    let mut json = summary(location, manifest, manifest.groups.len(), manifest.stored_bytes());
    json["manifest_sha256"] = json!(backup.manifest_sha256);
    fields.into_iter().for_each(|(name, value)| json[name] = value);
    Confirmation::new(text.trim_end(), json)
}

fn extent(manifest: &Manifest) -> String {
    format!(
        "{}, {}",
        groups_and(manifest.groups.len(), manifest.keyspaces.len(), "keyspace"),
        size(manifest.stored_bytes())
    )
}

fn scope(manifest: &Manifest) -> &'static str {
    if manifest.whole { "whole cluster" } else { "selection" }
}

/// `8 groups`, `2 keyspaces`, or both.
pub fn groups_and(groups: usize, others: usize, noun: &str) -> String {
    match (groups, others) {
        (_, 0) => count(groups, "group"),
        (0, _) => count(others, noun),
        _ => format!("{} and {}", count(groups, "group"), count(others, noun)),
    }
}

pub fn created(backup: &Backup, pruned: &Pruned) -> Confirmation {
    let manifest = &backup.manifest;
    let lack = lack(&backup.manifest);
    let state = if lack.is_some() { "is usable, but not whole" } else { "is complete" };
    let mut lines = vec![format!("{} {state}: {}", backup.location, extent(manifest))];
    lines.extend(lack.clone());
    lines.extend(destroyed(manifest));
    if !pruned.removed.is_empty() {
        lines.push(format!("{} removed", count(pruned.removed.len(), "old backup")));
    }
    lines.extend(pruned.error.iter().map(|error| format!("old backups were not removed: {error}")));
    let short = |text: Option<String>| json!(text.map(|text| show_short(text.as_bytes(), ERROR_CHARS_MAX)));
    let fields = [
        ("pruned", json!(pruned.removed.len())),
        ("prune_error", short(pruned.error.clone())),
        ("not_whole", short(lack)),
        ("destroyed", json!(manifest.destroyed.len())),
    ];
    about(backup, &lines.join("\n"), fields)
}

/// What a backup of the cluster lacks, why, and what to do.
fn lack(manifest: &Manifest) -> Option<String> {
    let mut by_cause = BTreeMap::<_, Vec<&String>>::new();
    for Missing { name, is_lost, why, .. } in &manifest.missing {
        by_cause.entry((*is_lost, why)).or_default().push(name);
    }
    let line = |((is_lost, why), names): ((bool, &String), Vec<&String>)| {
        let advice =
            if is_lost { "; restore that, or name it with dtkv backup create --accept-loss" } else { "" };
        format!("it lacks {}: {why}{advice}", abbreviated_list(names.into_iter()))
    };
    (!by_cause.is_empty()).then(|| Vec::from_iter(by_cause.into_iter().map(line)).join("\n"))
}

fn destroyed(manifest: &Manifest) -> Option<String> {
    let names = abbreviated_list(manifest.destroyed.iter());
    (!names.is_empty()).then(|| format!("left out, because destroyed during the backup: {names}"))
}

pub fn verified(backup: &Backup) -> Confirmation {
    about(backup, &format!("{} is undamaged: {}", backup.location, extent(&backup.manifest)), [])
}

pub fn list(catalog: &Catalog) -> Confirmation {
    let row = |Listed { location, manifest, groups, bytes, .. }: &Listed| {
        let groups = format!("{} {}", if manifest.whole { "all" } else { "only" }, groups.len());
        let key = manifest.key_id.clone().unwrap_or("-".into());
        [
            format!("{:.0}", manifest.began_at),
            groups,
            size(*bytes),
            key,
            location.to_string(),
            manifest.keyspaces.len().to_string(),
        ]
    };
    let text = table(
        &["BEGAN", "GROUPS", "SIZE", "KEY", "URL", "KEYSPACES"],
        &[2, 5],
        catalog.backups.iter().map(row),
    );
    let json =
        catalog.backups.iter().map(|it| summary(&it.location, &it.manifest, it.groups.len(), it.bytes));
    Confirmation::new(if catalog.backups.is_empty() { "no backups" } else { text.trim_end() }, json.collect())
}

pub fn details(backup: &Backup) -> Confirmation {
    let manifest = &backup.manifest;
    let mut text = pairs(&[
        ("backup", backup.location.to_string()),
        ("cluster", manifest.cluster_id.clone()),
        ("began", format!("{:.0}", manifest.began_at)),
        ("ended", format!("{:.0}", manifest.ended_at)),
        ("contains", format!("{} ({})", extent(manifest), scope(manifest))),
        ("key", manifest.key_id.clone().unwrap_or("not encrypted".into())),
        ("version", manifest.version.clone()),
    ]);
    text.extend(lack(manifest).into_iter().chain(destroyed(manifest)).map(|line| line + "\n"));
    let row = |group: &Group| {
        let numbers = [group.id.into(), group.index, group.voters.into(), group.records]
            .map(|number| number.to_string());
        numbers.into_iter().chain([group.memory_bytes, group.stored_bytes()].map(size))
    };
    let header = ["GROUP", "INDEX", "VOTERS", "RECORDS", "MEMORY", "SIZE"];
    if !manifest.keyspaces.is_empty() {
        text += &format!("\n{}", keyspaces_table(&manifest.keyspaces));
        text += &format!("\n{}", shards_table(&manifest.keyspaces));
    }
    if !manifest.groups.is_empty() {
        text += &format!("\n{}", table(&header, &[0, 1, 2, 3, 4, 5], manifest.groups.iter().map(row)));
    }
    about(backup, &text, [("manifest", json!(manifest))])
}

fn shards_table(keyspaces: &[Keyspace]) -> String {
    let mut rows = Vec::new();
    for Keyspace { name, shards, .. } in keyspaces {
        for (shard, number) in shards.iter().zip(0..) {
            let numbers = [number, shard.id.into(), shard.index, shard.voters.into(), shard.records];
            rows.push(Vec::from_iter(
                [name.clone()].into_iter().chain(numbers.map(|it: u64| it.to_string())),
            ));
        }
    }
    table(&["KEYSPACE", "SHARD", "GROUP", "INDEX", "VOTERS", "RECORDS"], &[1, 2, 3, 4, 5], rows)
}

fn keyspaces_table(keyspaces: &[Keyspace]) -> String {
    let row = |keyspace: &Keyspace| {
        let Keyspace { name, partition_depth, quota_bytes, shards, .. } = keyspace;
        let sum = |of: fn(&Group) -> u64| shards.iter().map(of).sum::<u64>();
        let quota = if *quota_bytes == 0 { "-".into() } else { size(*quota_bytes) };
        [
            name.clone(),
            partition_depth.to_string(),
            shards.len().to_string(),
            quota,
            sum(|shard| shard.records).to_string(),
            size(sum(|shard| shard.memory_bytes)),
            size(sum(Group::stored_bytes)),
            HistoryView::new(&keyspace.entry(), &[]).map_or("-".into(), |history| history.age()),
        ]
    };
    let header = ["KEYSPACE", "DEPTH", "SHARDS", "QUOTA", "RECORDS", "MEMORY", "SIZE", "HISTORY"];
    table(&header, &[1, 2, 3, 4, 5, 6], keyspaces.iter().map(row))
}
