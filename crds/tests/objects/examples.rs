//! Checks that every example is accepted unchanged, and that one of them uses every field.

use crate::schema::{definition, schema, store};
use dtkv_crds::{
    DtKvAccess, DtKvBackup, DtKvBackupSchedule, DtKvCluster, DtKvKeyspace, DtKvRebalance, DtKvUnsafeRecovery,
};
use serde_json::Value;
use std::path::Path;

fn examples() -> Vec<(String, Value)> {
    objects(&Path::new(env!("CARGO_MANIFEST_DIR")).join("examples"))
}

/// The objects of DtKV in the files of a directory, by name.
fn objects(directory: &Path) -> Vec<(String, Value)> {
    let files = std::fs::read_dir(directory).expect("directory").map(|entry| entry.expect("entry").path());
    let mut all: Vec<(String, Value)> = files
        .flat_map(|path| {
            let text = std::fs::read_to_string(&path).expect("file");
            let name = path.file_name().expect("name").to_string_lossy().into_owned();
            let read = |document| (name.clone(), serde_saphyr::from_str(document).expect("YAML"));
            text.split("\n---\n").map(read).collect::<Vec<_>>()
        })
        .collect();
    all.retain(|(_, object)| object["apiVersion"] != "v1");
    all.sort_by(|a, b| a.0.cmp(&b.0));
    all
}

fn example(name: &str) -> Value {
    examples().into_iter().find(|(found, _)| found == name).expect("example").1
}

/// Users may still have the examples of any release. The folder of a release holds only the examples that were new in
/// it, or had changed in more than the version.
#[test]
fn objects_of_earlier_releases_are_accepted() {
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
    for release in std::fs::read_dir(released).expect("directory") {
        let release = release.expect("entry");
        let version = release.file_name().to_string_lossy().into_owned();
        let with_version = |(name, object)| (format!("{version}/{name}"), object);
        accept(objects(&release.path()).into_iter().map(with_version).collect());
    }
}

#[test]
fn every_example_is_accepted() {
    accept(examples());
}

/// The README creates the minimal cluster, and `keyspace.yaml` then points its reader to the shared one.
#[test]
fn the_shared_cluster_can_replace_the_minimal_one() {
    let definition = definition("DtKvCluster");
    let old = store(schema(&definition), None, &example("minimal.yaml")).expect("accepted");
    store(schema(&definition), Some(&old), &example("shared.yaml")).expect("accepted as a change");
}

/// The growing cluster has fewer groups and smaller volumes, so it would be refused as a change of the README's
/// cluster.
#[test]
fn the_growing_cluster_can_run_beside_the_minimal_one() {
    assert_ne!(example("growing.yaml")["metadata"]["name"], example("minimal.yaml")["metadata"]["name"]);
}

#[test]
fn the_manifest_for_disasters_makes_the_backups_that_it_restores() {
    let mut all = examples();
    all.retain(|(name, _)| name == "restore-or-empty.yaml");
    let [(_, cluster), (_, schedule)] = &all[..] else { panic!("{all:?}") };
    assert_eq!(schedule["spec"]["to"], cluster["spec"]["bootstrap"]["backup"]["from"]);
    assert_eq!(schedule["spec"]["clusterRef"]["name"], cluster["metadata"]["name"]);
}

fn accept(objects: Vec<(String, Value)>) {
    for (name, object) in objects {
        let kind = object["kind"].as_str().expect("kind");
        let stored = store(schema(&definition(kind)), None, &object);
        let stored = stored.unwrap_or_else(|why| panic!("{name} is refused: {why}"));
        let read = match kind {
            "DtKvAccess" => serde_json::from_value::<DtKvAccess>(stored).map(drop),
            "DtKvCluster" => serde_json::from_value::<DtKvCluster>(stored).map(drop),
            "DtKvKeyspace" => serde_json::from_value::<DtKvKeyspace>(stored).map(drop),
            "DtKvRebalance" => serde_json::from_value::<DtKvRebalance>(stored).map(drop),
            "DtKvBackup" => serde_json::from_value::<DtKvBackup>(stored).map(drop),
            "DtKvBackupSchedule" => serde_json::from_value::<DtKvBackupSchedule>(stored).map(drop),
            "DtKvUnsafeRecovery" => serde_json::from_value::<DtKvUnsafeRecovery>(stored).map(drop),
            other => panic!("{name}: no examples of {other} are expected"),
        };
        read.unwrap_or_else(|why| panic!("{name} is not read back: {why}"));
    }
}

#[test]
fn what_is_stored_of_the_least_is_complete() {
    let mut least = example("minimal.yaml");
    least["spec"].as_object_mut().expect("an object").remove("keyspaces");
    let stored = store(schema(&definition("DtKvCluster")), None, &least).expect("accepted");
    let cluster: DtKvCluster = serde_json::from_value(stored.clone()).expect("read");
    assert_eq!(
        cluster.spec,
        dtkv_crds::DtKvClusterSpec::new(env!("CARGO_PKG_VERSION")),
        "the schema and the type agree"
    );
    let written = serde_json::to_value(&cluster.spec).expect("JSON");
    assert_eq!(stored["spec"], written, "nothing is added when the operator reads and writes it");
}

#[test]
fn the_definition_writes_no_mode_for_the_user() {
    let mut cluster = example("minimal.yaml");
    cluster["spec"]["tls"] = serde_json::json!({"caSecretName": "ours"});
    cluster["spec"]["access"] = serde_json::json!({});
    let stored = store(schema(&definition("DtKvCluster")), None, &cluster).expect("accepted");
    for part in ["tls", "access"] {
        assert_eq!(stored["spec"][part], cluster["spec"][part]);
    }
}

#[test]
fn one_example_names_every_field() {
    fn walk(path: &str, schema: &Value, value: &Value, absent: &mut Vec<String>) {
        for (name, field) in schema["properties"].as_object().into_iter().flatten() {
            let inner = format!("{path}.{name}");
            match value.get(name) {
                // It cannot be combined with issuerRef.
                None if name == "caSecretName" => {}
                // It cannot be combined with keys.
                None if name == "ca" => {}
                // It is in restore.yaml.
                None if name == "bootstrap" => {}
                None => absent.push(inner),
                // Kubernetes' own fields are not ours to list.
                Some(_) if ["affinity", "resources"].contains(&name.as_str()) => {}
                Some(found) => walk(&inner, field, found, absent),
            }
        }
    }
    for (kind, name) in [
        ("DtKvCluster", "everything.yaml"),
        ("DtKvRebalance", "rebalance-everything.yaml"),
        ("DtKvBackupSchedule", "backup-schedule.yaml"),
    ] {
        let definition = definition(kind);
        let mut absent = Vec::new();
        walk("spec", &schema(&definition)["properties"]["spec"], &example(name)["spec"], &mut absent);
        assert!(absent.is_empty(), "{name} lacks {absent:?}");
    }
}
