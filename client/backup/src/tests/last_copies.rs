//! For various histories of a cluster, tests which backups are whole, which ones pruning keeps, and which one is
//! `latest`.

use super::refused;
use crate::catalog::{Catalog, Keep, Listed, new_folder};
use crate::create::compare::{Evidence, compare};
use crate::manifest::{Group, Keyspace, Manifest, Missing, generation_text};
use crate::{Location, Result};
use dtkv_client::keyspace::CATALOG_GROUP;
use jiff::{Timestamp, ToSpan};

/// A storage that gets a backup every hour. Tests describe the cluster's next state in `next`.
struct Storage {
    catalog: Catalog,
    next: Manifest,
    evidence: Evidence,
}

fn group(id: u32, generation: u64, index: u64) -> Group {
    Group { id, generation: generation_text(generation), index, ..Group::default() }
}

fn keyspace(name: &str, number: u32) -> Keyspace {
    let shards = vec![group(CATALOG_GROUP + 1_000 * number, 100 + u64::from(number), 5)];
    Keyspace { name: name.into(), number, shards, ..Keyspace::default() }
}

impl Storage {
    /// A cluster with g1, g2 and the keyspace carts.
    fn new() -> Storage {
        let next = Manifest {
            cluster_id: "c".into(),
            began_at: Timestamp::now() - 100.hours(),
            whole: true,
            nodes: [(1, "first".into())].into(),
            groups: vec![group(1, 11, 5), group(2, 12, 5)],
            keyspaces: vec![keyspace("carts", 1)],
            last_keyspace_number: 1,
            catalog_generation: Some("catalog".into()),
            ..Manifest::default()
        };
        Storage { catalog: Catalog::default(), next, evidence: Evidence::default() }
    }

    fn with_backup() -> Storage {
        let mut storage = Storage::new();
        assert_eq!(storage.back_up(), "");
        storage.evidence.newest_at_ms = storage.next.began_at.as_millisecond() as u64;
        storage
    }

    /// Takes a backup, and returns the names of what is missing.
    fn back_up(&mut self) -> String {
        self.next.began_at += 1.hour();
        let folder = new_folder(&Location::in_memory(), &self.next.cluster_id, self.next.began_at);
        let mut manifest = Manifest { id: folder.name().into(), ..self.next.clone() };
        let earlier = self.catalog.backups.iter().filter(|it| it.manifest.cluster_id == manifest.cluster_id);
        let earlier = Vec::from_iter(earlier);
        compare(&mut manifest, &earlier, &std::mem::take(&mut self.evidence));
        let missing = manifest.missing_names();
        assert_eq!(manifest.whole, self.next.whole && missing.is_empty());
        self.catalog.backups.push(Listed::new(folder, manifest));
        missing
    }

    /// Acts like `create --keep-last 1`. Returns what is missing, and the number of backups that are left.
    async fn nightly(&mut self) -> (String, usize) {
        let missing = self.back_up();
        let expired = self.catalog.plan(Keep { last: 1, days: 0 }, Timestamp::now()).await.expired;
        self.catalog.backups.retain(|it| expired.iter().all(|folder| folder.name() != it.location.name()));
        (missing, self.catalog.backups.len())
    }

    fn latest(&self) -> Result<String> {
        Ok(self.catalog.latest()?.unwrap().manifest.id.clone())
    }

    fn first(&self) -> &Listed {
        &self.catalog.backups[0]
    }

    /// Makes the backups look like those of release 0.24.0.
    fn make_old(&mut self) {
        for Listed { manifest, .. } in &mut self.catalog.backups {
            (manifest.life, manifest.nodes, manifest.catalog_generation) = Default::default();
        }
    }
}

type Change = fn(&mut Storage);

#[tokio::test]
async fn what_is_lost_stays_until_a_person_names_it() {
    let all = "g1, g2, carts";
    let losses: [(&str, Change); 10] = [
        ("g2", |it| it.next.groups.truncate(1)),
        // Created again, or restored from another backup.
        ("g2", |it| it.next.groups[1] = group(2, 22, 900)),
        ("g2", |it| {
            it.next.groups[1] = Group { restored_from: Some("c/older/g2".into()), ..group(2, 22, 900) }
        }),
        ("carts", |it| (it.next.keyspaces, it.next.catalog_generation) = (vec![], Some("revived".into()))),
        // A shard that is destroyed while its keyspace stays.
        ("carts", |it| {
            (it.next.keyspaces[0].shards[0].generation, it.evidence.destroyed) = ("7".into(), [101].into())
        }),
        // The disks were rolled back.
        (all, |it| it.next.groups[0].index = 4),
        // The disks were rolled back to before carts was created. Another keyspace has since raised the last number
        // again.
        ("carts", |it| (it.next.keyspaces, it.evidence.newest_at_ms) = (vec![], 1)),
        // Set up again with the old id, and so with the old generations.
        (all, |it| it.next.nodes = [(1, "second".into())].into()),
        (all, |it| {
            it.make_old();
            it.evidence.newest_at_ms = 0;
        }),
        // A copy on other nodes.
        (all, |it| {
            let restored_from = Some(format!("{}/g1", it.first().name()));
            it.next.nodes = [(2, "copy".into())].into();
            it.next.keyspaces = vec![];
            it.next.groups = vec![Group { restored_from, ..group(1, 21, 900) }];
        }),
    ];
    for (case, (names, lose)) in losses.into_iter().enumerate() {
        for by_id in [false, true] {
            let mut storage = Storage::with_backup();
            let id = storage.first().manifest.id.clone();
            lose(&mut storage);
            for _ in 0..3 {
                assert_eq!(storage.nightly().await, (names.into(), 2), "{case}");
                storage.next.groups[0].index += 10;
                storage.evidence.newest_at_ms = 1;
            }
            assert_eq!(storage.first().manifest.id, id);
            refused(storage.latest(), &format!("lacks {names}"));
            storage.evidence.accepted =
                if by_id { [id].into() } else { names.split(", ").map(Into::into).collect() };
            assert_eq!(storage.nightly().await, (String::new(), 1), "{case}");
            storage.latest().unwrap();
        }
    }
}

#[tokio::test]
async fn what_was_continued_destroyed_or_replaced_is_pruned() {
    let changes: [Change; 8] = [
        |it| it.next.groups[0].index = 6,
        |it| it.next.nodes = [(4, "successor".into())].into(),
        |it| (it.next.groups, it.evidence.destroyed) = (vec![group(1, 11, 5)], [12].into()),
        |it| it.next.keyspaces.clear(),
        |it| (it.next.keyspaces, it.next.last_keyspace_number) = (vec![keyspace("carts", 2)], 2),
        |it| it.next.groups[1] = Group { revived_from: Some(generation_text(12)), ..group(2, 22, 900) },
        |it| {
            it.next.groups[1] =
                Group { restored_from: Some(format!("{}/g2", it.first().name())), ..group(2, 22, 9) }
        },
        |it| {
            it.make_old();
            it.next.keyspaces.clear();
            it.evidence.destroyed = [101].into();
        },
    ];
    for (case, change) in changes.into_iter().enumerate() {
        let mut storage = Storage::with_backup();
        change(&mut storage);
        assert_eq!(storage.back_up(), "", "{case}");
        // The nodes that knew of it may be gone by now.
        assert_eq!(storage.nightly().await, (String::new(), 1), "{case}");
    }
}

#[tokio::test]
async fn a_keyspace_that_is_left_out_keeps_its_last_copy_wherever_that_is() {
    let mut storage = Storage::with_backup();
    let leave_out = |storage: &mut Storage, name: &str| {
        storage.next.keyspaces = [keyspace("carts", 1), keyspace("new", 2)].into();
        storage.next.keyspaces.retain(|keyspace| keyspace.name != name);
        let missing = Missing { name: name.into(), is_keyspace: true, is_lost: false, why: String::new() };
        storage.next.missing = vec![missing];
        storage.next.last_keyspace_number = 2;
        storage.evidence.accepted = [name.into()].into();
    };
    leave_out(&mut storage, "carts");
    assert_eq!(storage.nightly().await, ("carts".into(), 2));
    for _ in 0..2 {
        leave_out(&mut storage, "new");
        assert_eq!(storage.nightly().await, ("new".into(), 3));
    }
}

#[tokio::test]
async fn pruning_keeps_what_an_earlier_release_has_lost() {
    let mut storage = Storage::with_backup();
    storage.next.groups.truncate(1);
    storage.back_up();
    storage.make_old();
    let manifest = &mut storage.catalog.backups[1].manifest;
    manifest.whole = true;
    manifest.missing = vec![];
    storage.evidence.newest_at_ms = 1;
    assert_eq!(storage.nightly().await, (String::new(), 2));
    assert_eq!(storage.first().groups, [1, 2]);
}

#[tokio::test]
async fn a_backup_of_an_earlier_release_belongs_to_the_life_around_it() {
    for (index, is_lost, missing, left) in [(6, false, "", 1), (6, true, "g3", 2), (4, false, "", 2)] {
        let mut storage = Storage::with_backup();
        storage.next.groups[0].index = index;
        storage.next.groups.push(group(3, 13, 5));
        storage.back_up();
        let old = &mut storage.catalog.backups[1].manifest;
        (old.life, old.nodes, old.catalog_generation) = Default::default();
        old.whole = true;
        old.missing = vec![];
        // A backup with a lower index may be from another cluster.
        assert_eq!(storage.latest().is_ok(), index > 5);
        storage.next.groups[0].index = 7;
        storage.next.groups.truncate(if is_lost { 2 } else { 3 });
        for _ in 0..2 {
            storage.evidence.newest_at_ms = 1;
            assert_eq!(storage.nightly().await, (missing.into(), left), "{index}");
        }
        assert_eq!(storage.latest().is_ok(), left == 1);
    }
}

#[tokio::test]
async fn two_clusters_with_one_id_keep_their_backups_and_latest_names_neither() {
    let mut storage = Storage::with_backup();
    storage.next.nodes = [(1, "copy".into())].into();
    storage.evidence.accepted = [storage.first().manifest.id.clone()].into();
    storage.back_up();
    for node in ["first", "copy", "first"] {
        storage.next.nodes = [(1, node.into())].into();
        assert_eq!(storage.nightly().await.1, 2);
    }
    refused(storage.latest(), "two clusters with the same id");
}

#[test]
fn latest_follows_a_restore_only_if_the_original_has_ended_with_that_backup() {
    // The restore uses the first backup. The original may take another one before or after it.
    for (takes_another, hours_later) in [(false, 1), (true, 0), (true, 2)] {
        let mut storage = Storage::with_backup();
        let restored_at = storage.next.began_at + hours_later.hours() + 1.minute();
        if takes_another {
            storage.back_up();
        }
        storage.next.groups[0].restored_from =
            (hours_later > 0).then(|| format!("{}/g1", storage.first().name()));
        storage.next.cluster_id = "drill".into();
        storage.next.restored_from = Some("c".into());
        storage.next.restored_at = Some(restored_at);
        storage.back_up();
        if takes_another {
            refused(storage.latest(), "/c/latest")
        } else {
            assert_eq!(storage.latest().unwrap(), storage.catalog.backups[1].manifest.id)
        }
    }
}
