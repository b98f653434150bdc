//! `backup`: creates and shows `DtKvBackup` objects.

use crate::args::{BackupArgs, BackupCommand, Global};
use crate::error::{CommandError, Exit, after, from_api};
use crate::kubernetes::Kubernetes;
use crate::output::{self, Confirmation};
use crate::view::age_ms;
use dtkv_client::text::{age, pairs, table};
use dtkv_crds::{BackupPhase, DtKvBackup, DtKvBackupSchedule, DtKvBackupSpec};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use kube::api::{ListParams, LogParams, ObjectMeta};
use serde_json::{Value, json};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub async fn run(
    kubernetes: &Kubernetes,
    global: &Global,
    command: BackupCommand,
) -> Result<Exit, CommandError> {
    let report = match command {
        BackupCommand::Create(args) => create(kubernetes, args).await?,
        BackupCommand::Ls => {
            list(kubernetes.api().list(&ListParams::default()).await.map_err(from_api)?.items)
        }
        BackupCommand::Show { name } => describe(kubernetes, &kubernetes.get(&name).await?).await,
    };
    output::print(&report, global.output)?;
    Ok(Exit::Done)
}

async fn create(kubernetes: &Kubernetes, args: BackupArgs) -> Result<Confirmation, CommandError> {
    let cluster = kubernetes.cluster(args.cluster.name.as_deref()).await?.name_any();
    let schedules = kubernetes.api().list(&ListParams::default()).await.map_err(from_api)?.items;
    let spec = specification(&cluster, schedules, &args)?;
    let generate_name = args.name.is_none().then(|| format!("{cluster}-"));
    let metadata = ObjectMeta { name: args.name, generate_name, ..ObjectMeta::default() };
    let mut backup = kubernetes.create(&DtKvBackup { metadata, spec, status: None }).await?;
    let name = backup.name_any();
    let mut shown = String::new();
    while args.wait && !backup.has_ended() {
        let line = progress(kubernetes, &backup).await;
        if line != shown {
            eprintln!("{name}: {line}");
            shown = line;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        backup = kubernetes.get(&name).await.map_err(|error| after(error, format!("{name} was created")))?;
    }
    match backup.phase() {
        BackupPhase::Failed => Err(CommandError::failed(format!("{name} has failed: {}", message(&backup)))),
        _ => Ok(describe(kubernetes, &backup).await),
    }
}

/// Builds the spec of a manual backup. It copies the schedule's destination and rate, and the options override the
/// destination. It does not copy the retention rules, so a manual backup never prunes other backups.
fn specification(
    cluster: &str,
    mut schedules: Vec<DtKvBackupSchedule>,
    args: &BackupArgs,
) -> Result<DtKvBackupSpec, CommandError> {
    schedules.retain(|it| {
        it.spec.cluster_ref.name == cluster && (args.schedule.is_none() || args.schedule == it.metadata.name)
    });
    let usage = |text: String| {
        Err(CommandError::usage(text).with_advice("To list the schedules: kubectl get dtkvbs"))
    };
    let mut spec = DtKvBackupSpec::default();
    match (&schedules[..], &args.schedule) {
        ([only], _) => (spec.to, spec.rate) = (only.spec.to.clone(), only.spec.rate.clone()),
        ([], Some(name)) => return usage(format!("{cluster} has no schedule {name}")),
        ([], None) if args.to.is_some() => {}
        ([], None) => return usage(format!("{cluster} has no schedule; name a bucket with --to")),
        _ => return usage(format!("{cluster} has several schedules; name one with --schedule")),
    }
    spec.cluster_ref.name = cluster.to_owned();
    spec.to.url = args.to.clone().unwrap_or(spec.to.url);
    spec.to.endpoint = args.endpoint.clone().or(spec.to.endpoint);
    spec.to.credentials_secret_name = args.credentials_secret.clone().or(spec.to.credentials_secret_name);
    if args.key_secret.is_some() || args.unencrypted {
        spec.to.key_secret_name.clone_from(&args.key_secret);
        spec.to.unencrypted = args.unencrypted;
    }
    Ok(spec)
}

fn message(backup: &DtKvBackup) -> String {
    backup.status.as_ref().and_then(|it| it.message.clone()).unwrap_or("waiting for the operator".to_owned())
}

/// The last log line of the backup's running pod, or else the message in its status. The plugin reads the log itself,
/// because the operator has no permission to.
async fn progress(kubernetes: &Kubernetes, backup: &DtKvBackup) -> String {
    let last =
        LogParams { container: Some("backup".to_owned()), tail_lines: Some(1), ..LogParams::default() };
    if let Some(pod) = backup.status.as_ref().and_then(|status| status.pod.as_ref())
        && backup.phase() == BackupPhase::Running
        && let Ok(line) = kubernetes.api::<Pod>().logs(pod, &last).await
        && !line.is_empty()
    {
        return line.trim_end().to_owned();
    }
    message(backup)
}

fn ago(time: Option<Time>) -> String {
    time.map_or("never".to_owned(), |time| format!("{} ago", age(age_ms(&time, Timestamp::now()))))
}

fn to_json(backup: &DtKvBackup) -> Value {
    json!({ "name": backup.metadata.name, "spec": backup.spec, "status": backup.status })
}

async fn describe(kubernetes: &Kubernetes, backup: &DtKvBackup) -> Confirmation {
    let spec = &backup.spec;
    let status = backup.status.clone().unwrap_or_default();
    let mut rows = vec![
        ("backup", format!("{} of {}", backup.name_any(), spec.cluster_ref.name)),
        ("phase", format!("{:?}: {}", backup.phase(), progress(kubernetes, backup).await)),
        ("url", spec.to.url.clone()),
        ("key", spec.to.key_secret_name.as_ref().map_or("none".to_owned(), |name| format!("Secret {name}"))),
    ];
    if let Some(id) = status.id {
        rows.extend([
            ("id", id),
            ("began", ago(status.started_at)),
            ("restore tested", ago(status.restored_at)),
        ]);
    }
    Confirmation::new(pairs(&rows).trim_end().to_owned(), to_json(backup))
}

fn list(mut backups: Vec<DtKvBackup>) -> Confirmation {
    backups.sort_by_key(ResourceExt::creation_timestamp);
    let row = |it: &DtKvBackup| {
        let cluster = it.spec.cluster_ref.name.clone();
        let phase = format!("{:?}", it.phase());
        // `restored_at` is when the backup passed a restore test.
        let tested = ago(it.status.as_ref().and_then(|status| status.restored_at.clone()));
        [it.name_any(), cluster, phase, ago(it.creation_timestamp()), tested, message(it)]
    };
    let text = if backups.is_empty() {
        "no backups; to make one: kubectl dtkv backup create".to_owned()
    } else {
        table(
            &["NAME", "CLUSTER", "PHASE", "CREATED", "RESTORE TESTED", "MESSAGE"],
            &[],
            backups.iter().map(row),
        )
    };
    Confirmation::new(text.trim_end().to_owned(), backups.iter().map(to_json).collect::<Value>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_takes_the_place_of_its_own_schedule_and_prunes_nothing() {
        let schedule = |name: &str, cluster: &str| {
            let to = json!({"url": "s3://a", "keySecretName": name});
            let spec =
                json!({"clusterRef": {"name": cluster}, "schedule": "@daily", "to": to, "keep": {"last": 1}});
            DtKvBackupSchedule::new(name, serde_json::from_value(spec).expect("a schedule"))
        };
        let all = || vec![schedule("a", "orders"), schedule("b", "users"), schedule("c", "users")];
        let elsewhere = BackupArgs { to: Some("s3://b".to_owned()), ..BackupArgs::default() };
        let spec = specification("orders", all(), &elsewhere).expect("one schedule");
        assert_eq!(
            (&*spec.to.url, spec.to.key_secret_name.as_deref(), spec.keep),
            ("s3://b", Some("a"), None)
        );
        let plain = BackupArgs { unencrypted: true, ..BackupArgs::default() };
        let plain = specification("orders", all(), &plain).expect("one schedule").to;
        assert_eq!((plain.key_secret_name, plain.unencrypted), (None, true));
        assert!(specification("users", all(), &elsewhere).is_err());
        assert!(specification("other", all(), &elsewhere).is_ok());
        assert!(specification("other", all(), &BackupArgs::default()).is_err());
    }
}
