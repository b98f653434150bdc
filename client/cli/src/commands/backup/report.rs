//! The output of the commands for backups.

use crate::output::{count, count_of, pairs, show, size, table};
use dtkv_backup::catalog::{Catalog, Listed};
use dtkv_backup::manifest::{Group, Keyspace, Manifest};
use dtkv_backup::put_back::Outcome;
use dtkv_backup::{Backup, Location, restore};
use dtkv_cli::report::Confirmation;
use dtkv_client::explain;
use dtkv_client::v1::Code;
use serde_json::{Value, json};

fn summary(location: &Location, manifest: &Manifest, groups: usize, bytes: u64) -> Value {
    json!({
        "id": manifest.id, "cluster_id": manifest.cluster_id, "url": location.to_string(), "groups": groups,
        "whole": manifest.whole, "bytes": bytes, "key_id": manifest.key_id, "version": manifest.version,
        "began_at": manifest.began_at, "ended_at": manifest.ended_at, "keyspaces": manifest.keyspaces.len(),
    })
}

/// A text, and as JSON the summary of the backup with further fields.
fn about<const N: usize>(backup: &Backup, text: &str, fields: [(&str, Value); N]) -> Confirmation {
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

/// `8 groups`, `2 keyspaces`, or both.
fn groups_and(groups: usize, others: usize, noun: &str) -> String {
    match (groups, others) {
        (_, 0) => count(groups, "group"),
        (0, _) => count(others, noun),
        _ => format!("{} and {}", count(groups, "group"), count(others, noun)),
    }
}

pub fn created(backup: &Backup, pruned: Result<usize, String>) -> Confirmation {
    let pruning = match &pruned {
        Ok(0) => String::new(),
        Ok(removed) => format!("{} removed", count(*removed, "old backup")),
        Err(error) => format!("old backups were not removed: {error}"),
    };
    let text = format!("{} is complete: {}\n{pruning}", backup.location, extent(&backup.manifest));
    about(
        backup,
        &text,
        [("pruned", json!(pruned.as_ref().unwrap_or(&0))), ("prune_error", json!(pruned.err()))],
    )
}

pub fn verified(backup: &Backup) -> Confirmation {
    about(backup, &format!("{} is undamaged: {}", backup.location, extent(&backup.manifest)), [])
}

pub fn restored(
    backup: &Backup,
    &restore::Outcome { groups, shards, earlier }: &restore::Outcome,
) -> Confirmation {
    let mut text = format!("{} restored from {}", groups_and(groups, shards, "shard"), backup.location);
    if earlier > 0 {
        text += &format!("\n{} left unchanged, restored from it by an earlier run", count(earlier, "group"));
    }
    about(
        backup,
        &text,
        [
            ("restored", json!(groups)),
            ("restored_shards", json!(shards)),
            ("restored_earlier", json!(earlier)),
        ],
    )
}

pub fn list(catalog: &Catalog) -> Confirmation {
    let row = |Listed { location, manifest, groups, bytes }: &Listed| {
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
        ("contains", format!("{} {}", if manifest.whole { "all" } else { "only" }, extent(manifest))),
        ("key", manifest.key_id.clone().unwrap_or("not encrypted".into())),
        ("version", manifest.version.clone()),
    ]);
    let row = |group: &Group| {
        let numbers = [group.id.into(), group.index, group.voters.into(), group.records]
            .map(|number| number.to_string());
        numbers.into_iter().chain([group.memory_bytes, group.stored_bytes()].map(size))
    };
    let header = ["GROUP", "INDEX", "VOTERS", "RECORDS", "MEMORY", "SIZE"];
    if !manifest.keyspaces.is_empty() {
        text += &format!("\n{}", keyspaces_table(&manifest.keyspaces));
    }
    if !manifest.groups.is_empty() {
        text += &format!("\n{}", table(&header, &[0, 1, 2, 3, 4, 5], manifest.groups.iter().map(row)));
    }
    about(backup, &text, [("manifest", json!(manifest))])
}

fn keyspaces_table(keyspaces: &[Keyspace]) -> String {
    let row = |Keyspace { name, partition_depth, quota_bytes, shards, .. }: &Keyspace| {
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
        ]
    };
    let header = ["KEYSPACE", "DEPTH", "SHARDS", "QUOTA", "RECORDS", "MEMORY", "SIZE"];
    table(&header, &[1, 2, 3, 4, 5, 6], keyspaces.iter().map(row))
}

pub fn pruned(folders: &[Location], is_dry: bool) -> Confirmation {
    let urls: Vec<String> = folders.iter().map(Location::to_string).collect();
    let total =
        format!("{} {}", count(urls.len(), "backup"), if is_dry { "would be removed" } else { "removed" });
    Confirmation::new(
        [&urls[..], &[total]].concat().join("\n"),
        json!({ "removed": urls, "dry_run": is_dry }),
    )
}

pub fn put_back(outcome: &Outcome) -> Confirmation {
    let Outcome { values, directories, temporary, existing, refused, left } = outcome;
    let why = |code: Code| if code == Code::CasMismatch { "exists" } else { explain(code) };
    let mut text: String =
        left.iter().map(|(key, code)| format!("{}: {}\n", show(key), why(*code))).collect();
    text += &format!(
        "{} and {} put back",
        count_of(*values, "value", "values"),
        count_of(*directories, "directory", "directories")
    );
    for (number, what) in
        [(existing, "existing kept"), (refused, "refused"), (temporary, "temporary left out")]
    {
        text.extend((*number > 0).then(|| format!(", {number} {what}")));
    }
    let left: Value =
        left.iter().map(|(key, code)| json!({ "key": show(key), "code": code.as_str_name() })).collect();
    let json = json!({
        "values": values, "directories": directories, "temporary": temporary, "existing": existing, "refused": refused,
        "left": left,
    });
    Confirmation::new(text, json)
}
