//! Backups in real directories. The tests with nodes and an S3 server are in `e2e/tests/cluster/backups`.

mod empty_nodes;
mod last_copies;

use crate::catalog::{self, Catalog, Keep};
use crate::manifest::{self, Group, Manifest};
use crate::*;
use bytes::Bytes;
use dtkv_client::admin::{GroupInfo, GroupsReport};
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_client::v1::{GroupStatus, IdentityResponse, PeerProgress, RecordsSum};
use dtkv_contract::records::{Hasher, head};
use dtkv_planner::ReplicaCount;
use jiff::{Timestamp, ToSpan};
use std::fs;

const VALUE: &[u8] = b"not for everybody";

fn directory() -> (tempfile::TempDir, Location) {
    let directory = tempfile::tempdir().unwrap();
    let root = Location::open(&format!("{}/my backups 100%", directory.path().display()), &Access::default());
    (directory, root.unwrap())
}

fn key(byte: u8) -> Key {
    Key::parse(&[byte; 32]).unwrap()
}

fn of(cluster: &str, days_ago: i64) -> Manifest {
    let began_at = Timestamp::now() - (24 * days_ago).hours();
    Manifest { format: 1, cluster_id: cluster.into(), began_at, whole: true, ..Manifest::default() }
}

/// Writes a backup with a part for each record.
async fn write(root: &Location, mut manifest: Manifest, keys: &[&str], key: Option<&Key>) -> Location {
    let folder = catalog::new_folder(root, &manifest.cluster_id, manifest.began_at);
    let mut hasher = Hasher::default();
    let mut parts = Vec::new();
    for name in keys {
        let chunk = Bytes::from([&head(name.as_bytes(), VALUE), name.as_bytes(), VALUE].concat());
        hasher.add_chunk(&chunk, 1);
        parts.push(
            create::write_part(folder.of_group(1).join(name), vec![chunk], key.cloned()).await.unwrap(),
        );
    }
    let RecordsSum { records, bytes, digest } = hasher.sum();
    manifest.groups = vec![Group { id: 1, records, bytes, digest, parts, ..Group::default() }];
    manifest.key_id = key.map(Key::id);
    create::complete(&folder, &manifest, key).await.unwrap().location
}

async fn verify(folder: &Location, key: Option<&Key>) -> Result<()> {
    let backup = Backup::open(folder, key).await?;
    backup.verify(&[backup.group(1)?], &Progress::default()).await
}

#[track_caller]
fn refused<T>(result: Result<T>, words: &str) {
    let error = result.err().expect("an error");
    assert!(
        matches!(&error, Error::Refused(text) | Error::Invalid(text) if text.contains(words)),
        "{error:?}"
    );
}

/// Changes the manifest, as somebody could who has no key.
fn rewrite(folder: &Location, from: &str, to: &str) {
    let file = format!("{folder}/manifest.json");
    let seal = format!("{folder}/complete");
    let old = fs::read_to_string(&file).unwrap();
    let new = old.replace(from, to);
    assert_ne!(old, new);
    let sealed = fs::read_to_string(&seal).unwrap().replace(&sha256(old.as_bytes()), &sha256(new.as_bytes()));
    fs::write(seal, sealed).and(fs::write(file, new)).unwrap();
}

#[tokio::test]
async fn every_flipped_missing_or_added_byte_of_every_file_is_found() {
    for key in [None, Some(&key(1))] {
        let (_directory, root) = directory();
        let folder = write(&root, of("c", 0), &["a", "b"], key).await;
        let files = folder.files().await.unwrap();
        assert_eq!(files.len(), 4);
        for path in files.iter().map(|(file, _)| file.to_string()) {
            let good = fs::read(&path).unwrap();
            let variants = (0..good.len()).flat_map(|at| {
                let before = &good[..at];
                let after = &good[at + 1..];
                [
                    [before, &[good[at] ^ 1 << (at % 8)], after].concat(),
                    [before, after].concat(),
                    before.to_vec(),
                ]
            });
            for bad in variants.chain([[&good[..], b"\n"].concat()]) {
                fs::remove_file(&path).and(fs::write(&path, bad)).unwrap();
                refused(verify(&folder, key).await, "is damaged");
            }
            fs::remove_file(&path).unwrap();
            refused(
                verify(&folder, key).await,
                if path.ends_with("complete") { "not a complete" } else { "missing" },
            );
            fs::write(&path, good).unwrap();
        }
        verify(&folder, key).await.unwrap();
    }
}

#[tokio::test]
async fn a_backup_and_the_directories_created_for_it_are_private() {
    use std::os::unix::fs::PermissionsExt;
    let (_directory, root) = directory();
    let folder = catalog::new_folder(&root, "c", Timestamp::now());
    folder.make_private().await.unwrap();
    for created in [root, folder.parent(), folder] {
        let mode = fs::metadata(created.to_string()).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o700, "{created}");
    }
}

#[tokio::test]
async fn an_encrypted_backup_shows_nothing_and_cannot_be_changed_without_its_key() {
    let (_directory, root) = directory();
    let right = key(1);
    let plain = write(&root, of("c", 0), &["a"], None).await;
    let secret = write(&root, of("c", 0), &["a"], Some(&right)).await;
    let shows =
        |folder| fs::read(format!("{folder}/g1/a")).unwrap().windows(VALUE.len()).any(|bytes| bytes == VALUE);
    assert!(shows(&plain) && !shows(&secret));
    refused(verify(&secret, None).await, "--key-file");
    refused(verify(&secret, Some(&key(2))).await, &right.id());
    refused(verify(&plain, Some(&right)).await, "is not encrypted");
    rewrite(&secret, "\"voters\": 0", "\"voters\": 1");
    refused(verify(&secret, Some(&right)).await, "signature");
}

#[tokio::test]
async fn a_backup_without_a_key_does_not_follow_an_encrypted_one() {
    let (_directory, root) = directory();
    let check = async |new: Manifest| {
        let catalog = Catalog::read(&root).await?;
        let own =
            Vec::from_iter(catalog.backups.iter().filter(|it| it.manifest.cluster_id == new.cluster_id));
        create::encryption::check_downgrade(&root, &own, &catalog.unreadable, &new).await
    };
    write(&root, of("open", 9), &["a"], None).await;
    write(&root, of("c", 8), &["a"], Some(&key(1))).await;
    refused(check(of("c", 0)).await, "--unencrypted");
    refused(check(of("new", 0)).await, "--key-file");
    check(of("open", 0)).await.unwrap();

    write(&root, of("open", 7), &["a"], None).await;
    refused(check(Manifest { restored_from: Some("c".into()), ..of("new", 0) }).await, "is encrypted");
    write(&root, Manifest { whole: false, ..of("c", 6) }, &["a"], None).await;
    refused(check(of("c", 0)).await, "is encrypted");
    refused(check(Manifest { whole: false, ..of("c", 0) }).await, "is encrypted");
    write(&root, of("c", 5), &["a"], None).await;
    check(of("c", 0)).await.unwrap();

    let damaged = write(&root, of("c", 4), &["a"], Some(&key(1))).await;
    fs::write(format!("{damaged}/manifest.json"), "damaged").unwrap();
    refused(check(of("c", 0)).await, "its seal shows that it is encrypted");
    write(&root, of("c", 3), &["a"], None).await;
    check(of("c", 0)).await.unwrap();
    let damaged = write(&root, of("c", 2), &["a"], None).await;
    fs::write(format!("{damaged}/manifest.json"), "damaged").unwrap();
    check(of("c", 0)).await.unwrap();
    fs::write(format!("{damaged}/{}", manifest::COMPLETE_FILE), "damaged").unwrap();
    check(of("c", 0)).await.unwrap();
}

#[tokio::test]
async fn unknown_fields_are_ignored_but_newer_foreign_and_inconsistent_backups_are_refused() {
    let (_directory, root) = directory();
    let changed = async |from, to| {
        let folder = write(&root, of("c", 0), &["a"], None).await;
        rewrite(&folder, from, to);
        verify(&folder, None).await
    };
    changed("\"whole\"", "\"later\": [{}], \"whole\"").await.unwrap();
    refused(changed("\"format\": 1", "\"format\": 3").await, "has format 3");
    let without_shards = r#""keyspaces": [{"name": "a", "number": 1, "kind": 0, "partition_depth": 0, "quota_bytes": 0, "shards": []}]"#;
    refused(changed("\"keyspaces\": []", without_shards).await, "not one whole keyspace");
    refused(changed("\"format\"", "\"schema\"").await, "does not describe a backup");
    refused(changed("\"records\": 1", "\"records\": 2").await, "expected 2 records");
    refused(changed("\"a\"", "\"../g1/a\"").await, "missing");
    refused(verify(&write(&root, of("c", 0), &["b", "a"], None).await, None).await, "out of order");
    refused(
        restore::check_format(&Group { data_format: 99, ..Group::default() }, &of("c", 0)),
        "data format 99",
    );
}

#[test]
fn rate_limits_are_optional_in_a_manifest() {
    let unlimited = serde_json::to_string(&manifest::Keyspace::default()).unwrap();
    assert!(!unlimited.contains("rate_limits"), "{unlimited}");
    let rate_limits = Some(manifest::RateLimits { operations_per_second: 500, bytes_per_second: 0 });
    let limited = serde_json::to_string(&manifest::Keyspace { rate_limits, ..Default::default() }).unwrap();
    let read = |text: &str| serde_json::from_str::<manifest::Keyspace>(text).unwrap().rate_limits;
    assert_eq!((read(&unlimited), read(&limited)), (None, rate_limits));
}

#[test]
fn a_small_part_cannot_expand_without_bound() {
    let decodes = |blocks| {
        part::decode(part::encode(vec![vec![0; 1 << 20].into(); blocks], None).unwrap(), None).is_some()
    };
    assert!(decodes(32) && !decodes(33));
}

#[test]
fn a_key_file_may_be_saved_in_any_way() {
    let hex = "ab".repeat(32);
    let base64 = format!("{}q6s=", "q6ur".repeat(10));
    let utf16 = format!("\u{feff}{hex}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for saved in [utf16, hex.to_uppercase().into_bytes(), format!("\u{feff}\n{base64}\r\n\r\n").into_bytes()]
    {
        assert_eq!(Key::parse(&saved).map(|key| key.id()), Some(key(0xab).id()), "{saved:?}");
    }
    assert!(["", "password\n", &hex[2..]].iter().all(|text| Key::parse(text.as_bytes()).is_none()));
}

#[tokio::test]
async fn pruning_keeps_what_either_rule_wants_and_all_that_it_does_not_understand() {
    let (_directory, root) = directory();
    let mut whole = Vec::new();
    for days_ago in [40, 20, 10, 5] {
        whole.push(write(&root, of("c", days_ago), &["a"], None).await.to_string());
    }
    for kept in [of("other", 90), of("c", -300), Manifest { whole: false, ..of("c", 1) }] {
        write(&root, kept, &["a"], None).await;
    }
    rewrite(&write(&root, of("c", 2), &["a"], None).await, "\"format\": 1", "\"format\": 3");
    root.join("c").join("photos").join("1").write(vec![1]).await.unwrap();
    let running = write(&root, of("c", 3), &["a"], None).await;
    running.join(manifest::COMPLETE_FILE).delete_file().await.unwrap();
    let catalog = Catalog::read(&root).await.unwrap();
    let now = Timestamp::now();
    for (last, days, count) in [(9, 0, 0), (3, 7, 1), (1, 15, 2), (0, 0, 3)] {
        let expired = catalog.plan(Keep { last, days }, now).await.expired;
        assert_eq!(
            expired.iter().map(Location::to_string).collect::<Vec<_>>(),
            whole[..count],
            "{last} {days}"
        );
    }
    let expired = catalog.plan(Keep { last: 1, days: 0 }, now + 25.hours()).await.expired;
    assert!(catalog::remove(expired).await.errors.is_empty());
    let left = Catalog::read(&root).await.unwrap();
    assert_eq!((left.backups.len(), left.unreadable.len(), left.incomplete.len()), (4, 1, 0));
    assert!(fs::exists(format!("{root}/c/photos/1")).unwrap());
}

#[tokio::test]
async fn latest_follows_restores_and_never_guesses() {
    let (_directory, root) = directory();
    let latest =
        async |folder: &Location| Ok(Catalog::read(folder).await?.latest()?.unwrap().location.to_string());
    write(&root, of("first", 9), &[], None).await;
    let second =
        write(&root, Manifest { restored_from: Some("first".into()), ..of("second", 5) }, &[], None).await;
    write(&root, Manifest { whole: false, ..of("second", 4) }, &[], None).await;
    assert_eq!(latest(&root).await.unwrap(), second.to_string());
    write(&root, of("other", 7), &[], None).await;
    refused(latest(&root).await, "unrelated");
    assert_eq!(latest(&second.parent()).await.unwrap(), second.to_string());
    write(&root, of("second", 1), &[], None).await.join(manifest::FILE).write(vec![]).await.unwrap();
    refused(latest(&second.parent()).await, "damaged");
    refused(latest(&write(&root, of("hasty", -1), &[], None).await.parent()).await, "in the future");
}

#[tokio::test]
async fn a_backup_that_the_storage_refuses_stops_nothing() {
    let (_directory, root) = directory();
    let mut all = Vec::new();
    for days_ago in [4, 3, 2, 1] {
        all.push(write(&root, of("c", days_ago), &["a"], None).await);
    }
    // Not even root can read a link to itself, or delete a directory as a file.
    let seal = |number: usize| format!("{}/complete", all[number]);
    fs::remove_file(seal(0)).and(std::os::unix::fs::symlink("complete", seal(0))).unwrap();
    let catalog = Catalog::read(&root).await.unwrap();
    assert!(matches!(catalog.unreadable[..], [(_, Error::Failed(_))]));
    assert_eq!(catalog.latest().unwrap().unwrap().location.name(), all[3].name());
    fs::remove_file(seal(1)).and(fs::create_dir(seal(1))).unwrap();
    let removal =
        catalog::remove(catalog.plan(Keep { last: 1, days: 0 }, Timestamp::now()).await.expired).await;
    assert_eq!((removal.errors.len(), removal.removed[0].name()), (1, all[2].name()));
}

#[test]
fn a_keyspace_with_one_replica_does_not_make_one_silent_node_hide_groups() {
    let group = |group_id: u32, voters: &[u64]| {
        let replicas = vec![GroupStatus { of_keyspaces: group_id >= CATALOG_GROUP, ..Default::default() }];
        let voters = voters.to_vec();
        GroupInfo { group_id, leader: None, term: 1, voters, learners: vec![], replicas, missing: vec![] }
    };
    for first in [1, CATALOG_GROUP] {
        let groups = vec![group(first, &[1, 2, 3]), group(CATALOG_GROUP + 1_000, &[1])];
        let report = GroupsReport { groups, unreachable: vec![], is_partial: true };
        assert_eq!([1, 3].map(|silent| create::select::hides_groups(&report, silent)), [false, true]);
    }
}

#[test]
fn credentials_in_the_wrong_form_are_not_shown() {
    for name in ["GOOGLE_APPLICATION_CREDENTIALS", "GOOGLE_SERVICE_ACCOUNT_KEY"] {
        let variables = [(name.into(), "\"hidden\"".into())].into();
        let error = Location::open("gs://bucket", &Access { variables, ..Access::default() })
            .err()
            .unwrap()
            .to_string();
        assert!(error.contains(name) && !error.contains("hidden"), "{error}");
    }
}

#[test]
fn a_url_or_endpoint_that_would_expose_secrets_is_refused() {
    let variables = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_ALLOW_HTTP"]
        .map(|name| (name.into(), "true".into()));
    let open = |url, endpoint: &str| {
        Location::open(
            url,
            &Access {
                endpoint: Some(endpoint.into()),
                variables: variables.clone().into(),
                ..Access::default()
            },
        )
    };
    assert_eq!(open("S3://bucket/a/", "http://[::1]:9000").unwrap().to_string(), "s3://bucket/a");
    refused(open("s3://bucket", "http://store.invalid"), "--allow-http");
    refused(open("s3://bucket", "store.invalid:9000"), "must be a URL");
    refused(open("s3://me:secret@bucket", "https://store.invalid"), "environment variables");
    refused(open("ftp://bucket", "https://store.invalid"), "not supported");
    refused(open("gs://bucket", "https://store.invalid"), "no credentials");
}

#[test]
fn a_prefix_covers_whole_levels() {
    for (key, prefix, to, expected) in [
        ("a.b", "a", "x.y", Some("x.y.b")),
        ("a", "a", "x", Some("x")),
        ("a.b", "", "x", Some("x.a.b")),
        ("a.b", "a", "", Some("b")),
        ("ab", "a", "a", None),
    ] {
        let options = put_back::Options { prefix: prefix.into(), to: to.into(), ..Default::default() };
        assert_eq!(put_back::moved(key.as_bytes(), &options), expected.map(Vec::from), "{key}");
    }
}

#[test]
fn current_followers_are_asked_first_and_each_attempt_begins_elsewhere() {
    let peer = |node_id, match_index, last_contact_ms| PeerProgress {
        node_id,
        match_index,
        last_contact_ms,
        ..Default::default()
    };
    let peers = vec![peer(2, 0, 0), peer(3, 5_000, 0), peer(4, 5_000, u64::MAX)];
    let leader = GroupStatus { node_id: 1, commit_index: 5_000, peers, ..Default::default() };
    assert_eq!([0, 1].map(|attempt| create::sources(&leader, attempt)), [[3, 1, 2], [1, 3, 2]]);
}

#[test]
fn a_backup_records_the_voters_that_a_group_should_have() {
    let default = ReplicaCount::default();
    let requested = ReplicaCount::requested;
    let derived = ReplicaCount { count: 5, is_requested: false };
    assert_eq!(create::voters_to_restore(default, 3, 0), 3, "nodes of earlier releases have no records");
    assert_eq!(create::voters_to_restore(default, 1, 0), 1, "the cluster has one node");
    assert_eq!(create::voters_to_restore(default, 1, 3), 3, "it is restored, and has not grown yet");
    assert_eq!(create::voters_to_restore(requested(3), 2, 0), 3, "it has lost a voter");
    assert_eq!(create::voters_to_restore(derived, 4, 0), 5, "the child of a split has lost a voter");
    assert_eq!(create::voters_to_restore(requested(1), 1, 3), 1, "it was shrunk on purpose");
    assert_eq!(create::voters_to_restore(requested(3), 5, 3), 5, "it has grown");
}

#[test]
fn a_backup_is_complete_no_later_than_by_the_clock_of_any_node() {
    let began_at = jiff::Timestamp::from_second(100).unwrap();
    let complete_at_ms = |clocks_s: &[u64]| {
        let node =
            |seconds: &u64| IdentityResponse { next_first_index: seconds * 1_000_000, ..Default::default() };
        let complete_at = crate::create::complete_at(began_at, &Vec::from_iter(clocks_s.iter().map(node)));
        Manifest { began_at, complete_at: Some(complete_at), ..Manifest::default() }.complete_at_ms()
    };
    assert_eq!([complete_at_ms(&[101, 40]), complete_at_ms(&[0, 900])], [40_000, 100_000]);
    assert_eq!(Manifest { began_at, ..Manifest::default() }.complete_at_ms(), 100_000);
}
