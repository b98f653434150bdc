//! Builds the pods that run `dtkv backup`. Pure.

use super::access::{Purpose, has_tls};
use super::outcome::ATTEMPTS;
use crate::cluster::build::Blueprint;
use crate::cluster::build::pod::{container_security, pod_security};
use dtkv_crds::{BackupLocation, BackupSource, DtKvBackup, DtKvCluster, DtKvClusterSpec, names};
use dtkv_credentials::{CA, CERTIFICATE, KEY as PRIVATE_KEY};
use kube::{Resource, ResourceExt};
use serde_json::{Value, json};
use std::fmt::Display;

pub const CONTAINER: &str = "backup";
const CREDENTIALS: &str = "/var/run/secrets/dtkv";
const KEY: &str = "/var/run/secrets/dtkv-backup";
/// The deadline of a backup pod. A hung pod would block all later backups.
pub const BACKUP_SECONDS_MAX: u32 = 12 * 3_600;

/// Builds the backup and restore pods of one cluster.
pub struct Pods<'a> {
    pub cluster: &'a DtKvCluster,
    pub node_image: &'a str,
    pub are_users_assigned: bool,
}

/// A pod name that includes part of the owner's uid. Otherwise a pod left by a deleted owner of the same name could be
/// mistaken for ours.
pub fn name(owner: &impl Resource, part: &str) -> String {
    format!("{}-{:.5}-{part}", owner.name_any(), owner.uid().unwrap_or_default())
}

impl Pods<'_> {
    /// The pod for one attempt of a backup.
    pub fn backup(&self, name: &str, backup: &DtKvBackup) -> Value {
        let spec = &backup.spec;
        let keep = backup.spec.keep.unwrap_or_default();
        let ids: Vec<String> = spec.groups.iter().map(u32::to_string).collect();
        let groups = if ids.is_empty() {
            // A group whose nodes are all down must fail the backup, not be missing from it.
            option("expect-groups", self.cluster.status.as_ref().and_then(|status| status.groups_made))
        } else {
            option("groups", Some(ids.join(",")))
        };
        let options = [
            groups,
            option("rate", spec.rate.as_ref()),
            option("keep-last", keep.last),
            option("keep-days", keep.days),
        ];
        let mut pod =
            self.pod(name, backup, Purpose::Backup, &spec.to, arguments("create", &spec.to.url, options));
        pod["spec"]["restartPolicy"] = json!("Never");
        pod["spec"]["activeDeadlineSeconds"] = json!(BACKUP_SECONDS_MAX);
        if spec.to.unencrypted {
            set_variable(&mut pod, "DTKV_BACKUP_UNENCRYPTED", "true");
        }
        // The status shows an error only after a pod has ended. So early attempts fail fast, and only the last one
        // waits minutes for the bucket.
        let earlier = backup.status.as_ref().and_then(|status| status.attempts).unwrap_or_default();
        if earlier + 1 < ATTEMPTS {
            wait_for_bucket(&mut pod, "5s");
        }
        pod
    }

    /// The pod that restores a new cluster. The kubelet restarts it on failure, so it continues once a bucket or a
    /// Secret is fixed.
    pub fn restore(&self, source: &BackupSource) -> Value {
        let url = format!("{}/{}", source.from.url.trim_end_matches('/'), source.id);
        let count = option("group-count", Some(self.cluster.spec.groups.count));
        let arguments = arguments(
            "restore",
            &url,
            [flag("seeds-only", true), flag("copy", source.copy), flag("if-exists", source.optional), count],
        );
        let mut pod =
            self.pod(&name(self.cluster, "restore"), self.cluster, Purpose::Restore, &source.from, arguments);
        pod["spec"]["restartPolicy"] = json!("OnFailure");
        // A restore test fails at the first reported error, and no user waits for it, so it can wait longer for the
        // bucket.
        if self.cluster.is_restore_test() {
            wait_for_bucket(&mut pod, "5m");
        } else {
            ask_for_size(&mut pod, &self.cluster.spec);
        }
        pod
    }

    fn pod(
        &self,
        name: &str,
        owner: &impl Resource<DynamicType = ()>,
        purpose: Purpose,
        location: &BackupLocation,
        mut arguments: Vec<String>,
    ) -> Value {
        let cluster = self.cluster;
        let spec = &self.cluster.spec;
        arguments.extend(options_of(location));
        let mut metadata = location.pod_metadata.clone().unwrap_or_default();
        metadata.labels.extend(names::backup_labels(&cluster.name_any()));
        let secrets = [
            has_tls(cluster).then(|| credentials(cluster, purpose)),
            location.key_secret_name.as_ref().map(|name| secret("key", KEY, name)),
        ];
        let (volumes, mounts): (Vec<Value>, Vec<Value>) = secrets.into_iter().flatten().unzip();
        let usual = json!({"requests": {"cpu": "100m", "memory": "256Mi"}, "limits": {"memory": "512Mi"}});
        let container = json!({
            "name": CONTAINER,
            "image": spec.image(self.node_image),
            "imagePullPolicy": spec.image_pull_policy.as_str(),
            "command": ["/usr/bin/dtkv", "backup"],
            "args": arguments,
            "env": [{"name": "DTKV_ENDPOINTS", "value": self.endpoint()}],
            "envFrom": location.credentials_secret_name.as_ref().map(|name| [json!({"secretRef": {"name": name}})]),
            "resources": location.resources.as_ref().map_or(usual, |own| json!(own)),
            "volumeMounts": mounts,
            "securityContext": container_security(),
            "terminationMessagePolicy": "FallbackToLogsOnError",
        });
        json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {
                "name": name,
                "labels": metadata.labels,
                "annotations": metadata.annotations,
                "ownerReferences": [owner.controller_owner_ref(&())],
            },
            "spec": {
                "containers": [container],
                "volumes": volumes,
                "serviceAccountName": location.service_account_name,
                "automountServiceAccountToken": false,
                "enableServiceLinks": false,
                "imagePullSecrets": spec.image_pull_secrets,
                "nodeSelector": Blueprint::new(cluster, self.node_image).node_selector(),
                "affinity": {"nodeAffinity": spec.placement.affinity.as_ref().map(|it| &it.node_affinity)},
                "tolerations": spec.placement.tolerations,
                "securityContext": pod_security(self.are_users_assigned),
                // The process is safe to kill at any moment.
                "terminationGracePeriodSeconds": 1,
            },
        })
    }

    fn endpoint(&self) -> String {
        let scheme = if has_tls(self.cluster) { "https" } else { "http" };
        let namespace = self.cluster.namespace().unwrap_or_default();
        format!("{scheme}://{}", names::service_address(&self.cluster.name_any(), &namespace))
    }
}

/// Sets how long the pod waits for a bucket that has not answered yet.
fn wait_for_bucket(pod: &mut Value, time: &str) {
    set_variable(pod, "DTKV_BACKUP_WAIT", time);
}

/// Makes a restore report how many nodes it needs before it changes anything. Not for restore tests, which cannot get
/// more nodes.
fn ask_for_size(pod: &mut Value, spec: &DtKvClusterSpec) {
    let most = spec.nodes.max(spec.autoscale.as_ref().map_or(0, |autoscale| autoscale.max_nodes));
    set_variable(pod, "DTKV_RESTORE_REPLICAS", &spec.groups.replicas.to_string());
    set_variable(pod, "DTKV_RESTORE_NODES_MAX", &most.to_string());
}

/// Passes a setting as an environment variable, because earlier releases ignore unknown variables but refuse unknown
/// options.
fn set_variable(pod: &mut Value, name: &str, value: &str) {
    if let Some(variables) = pod["spec"]["containers"][0]["env"].as_array_mut() {
        variables.push(json!({"name": name, "value": value}));
    }
}

fn options_of(location: &BackupLocation) -> impl Iterator<Item = String> {
    let all = [
        option("endpoint", location.endpoint.as_ref()),
        option("region", location.region.as_ref()),
        flag("allow-http", location.allow_http),
        flag("instance-credentials", location.instance_credentials),
        option("key-file", location.key_secret_name.as_ref().map(|_| format!("{KEY}/key"))),
        option("result-file", Some("/dev/termination-log")),
    ];
    // Escape `$`, or Kubernetes would expand `$(NAME)` to a value from the Secret.
    all.into_iter().flatten().map(|option| option.replace('$', "$$"))
}

fn arguments(verb: &str, url: &str, options: impl IntoIterator<Item = Option<String>>) -> Vec<String> {
    [verb.to_owned(), url.replace('$', "$$")].into_iter().chain(options.into_iter().flatten()).collect()
}

fn option(name: &str, value: Option<impl Display>) -> Option<String> {
    value.map(|value| format!("--{name}={value}"))
}

fn flag(name: &str, is_set: bool) -> Option<String> {
    is_set.then(|| format!("--{name}"))
}

/// The volume with the pod's certificate, and its mount.
fn credentials(cluster: &DtKvCluster, purpose: Purpose) -> (Value, Value) {
    let (own, mount) = secret("dtkv", CREDENTIALS, &purpose.access(cluster));
    if !purpose.acts_as_operator(cluster) {
        return (own, mount);
    }
    // The operator's Secret has no CAs.
    let name = cluster.name_any();
    let file = |key: &str| json!({"key": key, "path": key});
    let sources = json!([
        {"secret": {"name": names::operator_secret(&name), "items": [file(CERTIFICATE), file(PRIVATE_KEY)]}},
        {"configMap": {"name": names::trust(&name), "items": [file(CA)]}},
    ]);
    (json!({"name": "dtkv", "projected": {"sources": sources}}), mount)
}

/// A volume and its mount.
fn secret(volume: &str, path: &str, name: &str) -> (Value, Value) {
    (
        json!({"name": volume, "secret": {"secretName": name}}),
        json!({"name": volume, "mountPath": path, "readOnly": true}),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;

    fn variable(pod: &Value, name: &str) -> Value {
        let mut all = pod["spec"]["containers"][0]["env"].as_array().into_iter().flatten();
        all.find(|it| it["name"] == name).map_or(Value::Null, |it| it["value"].clone())
    }

    #[test]
    fn a_restore_gets_the_limits_of_its_cluster_unless_it_is_a_test() {
        let limits = |cluster: &DtKvCluster| {
            let pods = Pods { cluster, node_image: "node", are_users_assigned: false };
            let pod = pods.restore(&BackupSource::default());
            json!([variable(&pod, "DTKV_RESTORE_REPLICAS"), variable(&pod, "DTKV_RESTORE_NODES_MAX")])
        };
        let mut cluster = DtKvCluster::new("orders", DtKvClusterSpec::new("0.25.0"));
        assert_eq!(limits(&cluster), json!(["3", "3"]));
        cluster.spec.autoscale = serde_json::from_value(json!({"maxNodes": 12})).expect("a limit");
        assert_eq!(limits(&cluster), json!(["3", "12"]));
        let schedule = OwnerReference { kind: "DtKvBackupSchedule".into(), ..Default::default() };
        cluster.metadata.owner_references = Some(vec![schedule]);
        assert_eq!(limits(&cluster), json!([null, null]));
    }

    #[test]
    fn a_backup_expects_all_groups_and_gets_no_more_than_its_object_names() {
        let mut cluster = DtKvCluster::new("orders", DtKvClusterSpec::new("0.20.0"));
        cluster.status.get_or_insert_default().groups_made = Some(16);
        let mut backup = DtKvBackup::new("now", Default::default());
        backup.spec.to.url = "s3://b/$(AWS_SECRET_ACCESS_KEY)".to_owned();
        let labels = &mut backup.spec.to.pod_metadata.get_or_insert_default().labels;
        labels.extend(names::node_selector("other"));
        let pod = Pods { cluster: &cluster, node_image: "node", are_users_assigned: false }
            .backup("now-1", &backup);
        let expected = [
            "create",
            "s3://b/$$(AWS_SECRET_ACCESS_KEY)",
            "--expect-groups=16",
            "--result-file=/dev/termination-log",
        ];
        assert_eq!(pod["spec"]["containers"][0]["args"], json!(expected));
        assert_eq!(pod["metadata"]["labels"], json!(names::backup_labels("orders")));
        assert_eq!(pod["spec"]["volumes"], json!([]));
    }

    #[test]
    fn only_a_backup_that_says_so_may_drop_the_encryption() {
        let cluster = DtKvCluster::new("orders", DtKvClusterSpec::new("0.27.0"));
        let pods = Pods { cluster: &cluster, node_image: "node", are_users_assigned: false };
        let mut backup = DtKvBackup::new("now", Default::default());
        assert_eq!(variable(&pods.backup("now-1", &backup), "DTKV_BACKUP_UNENCRYPTED"), Value::Null);
        backup.spec.to.unencrypted = true;
        assert_eq!(variable(&pods.backup("now-1", &backup), "DTKV_BACKUP_UNENCRYPTED"), "true");
    }

    #[test]
    fn only_a_restore_that_no_rule_can_allow_gets_the_certificate_of_the_operator() {
        use dtkv_crds::{Access, AccessMode, TlsStage};
        let mut cluster = DtKvCluster::new("orders", DtKvClusterSpec::new("0.24.0"));
        cluster.status.get_or_insert_default().tls_stage = Some(TlsStage::Peers);
        let volumes = |cluster: &DtKvCluster| {
            let pods = Pods { cluster, node_image: "node", are_users_assigned: false };
            [
                pods.restore(&BackupSource::default()),
                pods.backup("now-1", &DtKvBackup::new("now", Default::default())),
            ]
            .map(|pod| pod["spec"]["volumes"][0].clone())
        };
        let [restore, backup] = volumes(&cluster);
        assert_eq!(restore["projected"]["sources"][0]["secret"]["name"], names::operator_secret("orders"));
        assert_eq!(backup["secret"]["secretName"], "orders-dtkv-backup");
        cluster.spec.access = Some(Access::new(AccessMode::Log));
        assert_eq!(volumes(&cluster)[0]["secret"]["secretName"], "orders-dtkv-restore");
    }

    #[test]
    fn only_a_pod_whose_failure_would_be_final_waits_minutes_for_its_bucket() {
        let wait = |pod: Value| variable(&pod, "DTKV_BACKUP_WAIT");
        let mut cluster = DtKvCluster::new("orders", DtKvClusterSpec::new("0.20.0"));
        let pods = Pods { cluster: &cluster, node_image: "node", are_users_assigned: false };
        let mut backup = DtKvBackup::new("now", Default::default());
        for (earlier, expected) in [(None, json!("5s")), (Some(2), json!("5s")), (Some(3), Value::Null)] {
            backup.status.get_or_insert_default().attempts = earlier;
            assert_eq!(wait(pods.backup("now-1", &backup)), expected, "{earlier:?}");
        }
        assert_eq!(wait(pods.restore(&BackupSource::default())), Value::Null);
        let schedule = OwnerReference { kind: "DtKvBackupSchedule".into(), ..Default::default() };
        cluster.metadata.owner_references = Some(vec![schedule]);
        let pods = Pods { cluster: &cluster, node_image: "node", are_users_assigned: false };
        assert_eq!(wait(pods.restore(&BackupSource::default())), "5m");
    }
}
