//! The state machine of a backup: when it starts, and how its status follows its pod. Pure.

use crate::backup::outcome::{ATTEMPTS, Outcome};
use crate::backup::pod::BACKUP_SECONDS_MAX;
use crate::backup::{NOT_PRUNED, NOT_WHOLE, SINCE, created};
use crate::cluster::specification::validate::is_at_least;
use dtkv_client::text::{count, size};
use dtkv_crds::BackupPhase::{self, Completed, Failed, Pending, Running};
use dtkv_crds::condition::{self, Outlook};
use dtkv_crds::{DtKvBackup, DtKvBackupStatus, DtKvCluster, shortened};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use serde::Deserialize;

/// How long a backup waits for a rollout or for replica moves before it starts anyway.
const DEFER_MAX: SignedDuration = SignedDuration::from_hours(1);
/// A backup that cannot start for this long fails, so that its schedule reports it.
const PENDING_MAX: SignedDuration = SignedDuration::from_hours(2);
/// A backup also fails if its pod's process does not start within this time.
const STARTING_MAX: SignedDuration = SignedDuration::from_mins(15);
/// Seconds between two attempts.
const RETRY_DELAY_SECONDS: u64 = 30;

/// The result of `dtkv backup create`.
#[derive(Deserialize)]
struct Created {
    id: String,
    cluster_id: String,
    groups: u32,
    bytes: u64,
    manifest_sha256: String,
    pruned: usize,
    prune_error: Option<String>,
    not_whole: Option<String>,
}

/// Why a backup cannot start now. `all` are the backups of its cluster, the oldest first.
pub fn blocking_reason(
    backup: &DtKvBackup,
    cluster: &DtKvCluster,
    all: &[DtKvBackup],
    now: Timestamp,
) -> Option<String> {
    let status = cluster.status.clone().unwrap_or_default();
    let first = all.iter().find(|it| it.phase() == Running).or(all.iter().find(|it| !it.has_ended()));
    let is_rolling = status.operation.is_some_and(|operation| operation.kind == "RollOut");
    if !is_at_least(&cluster.spec, SINCE) {
        Some(format!("backups require version {}.{}.0; upgrade the cluster", SINCE.0, SINCE.1))
    } else if status.bootstrapped_at.is_none() {
        Some("the cluster has no groups yet".to_owned())
    } else if let Some(other) = first.filter(|first| first.metadata.name != backup.metadata.name) {
        Some(format!("the backup {} comes first", other.name_any()))
    } else if (is_rolling || !status.moves.is_empty()) && now < created(backup) + DEFER_MAX {
        Some("nodes restart or replicas move; the backup begins afterwards, or after an hour".to_owned())
    } else {
        None
    }
}

/// Whether the retry delay after a failed attempt is over.
pub fn is_retry_due(status: &DtKvBackupStatus, grace_limit: Option<u64>, now: Timestamp) -> bool {
    let pause = std::time::Duration::from_secs(
        grace_limit.map_or(RETRY_DELAY_SECONDS, |limit| limit.min(RETRY_DELAY_SECONDS)),
    );
    status.ended_at.as_ref().is_none_or(|ended| now >= ended.0 + pause)
}

pub fn record_blocked(status: &mut DtKvBackupStatus, created: Timestamp, why: &str, now: Timestamp) {
    if now < status.ended_at.as_ref().map_or(created, |ended| ended.0) + PENDING_MAX {
        set(status, Pending, why)
    } else {
        end(status, Failed, &format!("it could not begin for {PENDING_MAX:#}; {why}"), now)
    }
}

pub fn record_started(status: &mut DtKvBackupStatus, pod: String, at: Timestamp) {
    *status.attempts.get_or_insert(0) += 1;
    status.pod = Some(pod);
    status.started_at = Some(Time(at));
    status.ended_at = None;
    set(status, Running, "its pod starts");
}

pub fn follow(status: &mut DtKvBackupStatus, outcome: Outcome, now: Timestamp) {
    let attempts = status.attempts.unwrap_or_default();
    let has_taken = |time| status.started_at.as_ref().is_some_and(|started| now >= started.0 + time);
    let is_late = has_taken(STARTING_MAX);
    match outcome {
        Outcome::Starting(None) if !is_late => {}
        Outcome::Starting(why) => {
            let text =
                format!("its pod does not start: {}", why.as_deref().unwrap_or("Kubernetes gives no reason"));
            if is_late { end(status, Failed, &text, now) } else { set(status, Running, &text) }
        }
        // The kubelet enforces this deadline too, unless its machine is dead.
        Outcome::Running if has_taken(SignedDuration::from_secs(BACKUP_SECONDS_MAX.into())) => {
            end(status, Failed, "its pod has not ended in time; check its machine, or raise the rate", now);
        }
        Outcome::Running => set(status, Running, "its pod runs"),
        Outcome::Succeeded(result) => match serde_json::from_str::<Created>(&result) {
            Ok(Created {
                id,
                cluster_id,
                groups,
                bytes,
                manifest_sha256,
                pruned,
                prune_error,
                not_whole,
            }) => {
                status.id = Some(format!("{cluster_id}/{id}"));
                status.manifest_sha256 = Some(manifest_sha256);
                status.groups = Some(groups);
                status.bytes = Some(bytes);
                let pruned = match prune_error {
                    Some(why) => format!("{NOT_PRUNED}: {why}"),
                    None => format!("{} removed", count(pruned, "older backup")),
                };
                let lack = not_whole.map(|why| format!("{NOT_WHOLE}: {why}; ")).unwrap_or_default();
                let extent = format!("{}, {}", count(groups as usize, "group"), size(bytes));
                end(status, Completed, &format!("{extent}; {lack}{pruned}"), now);
            }
            Err(error) => end(status, Failed, &format!("its pod has left no valid result: {error}"), now),
        },
        Outcome::Failed { why, is_final: false } | Outcome::Gone(why) if attempts < ATTEMPTS => {
            end(status, Pending, &format!("attempt {attempts} of {ATTEMPTS} failed: {why}"), now);
        }
        Outcome::Failed { why, .. } | Outcome::Gone(why) => end(status, Failed, &why, now),
    }
}

pub fn set_conditions(status: &mut DtKvBackupStatus, generation: Option<i64>, now: Timestamp) {
    let phase = status.phase.unwrap_or(Pending);
    let outlook = match phase {
        Completed => Outlook::Ready,
        Failed => Outlook::Stalled,
        _ => Outlook::Waiting,
    };
    let message = status.message.as_deref().unwrap_or_default();
    condition::set_outlook(&mut status.conditions, outlook, &format!("{phase:?}"), message, generation, now);
    status.observed_generation = generation;
}

fn set(status: &mut DtKvBackupStatus, phase: BackupPhase, message: &str) {
    status.phase = Some(phase);
    status.message = Some(shortened(message));
}

pub fn end(status: &mut DtKvBackupStatus, phase: BackupPhase, message: &str, now: Timestamp) {
    status.ended_at = Some(Time(now));
    set(status, phase, message);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::tests::at;
    use dtkv_crds::{DtKvClusterSpec, Operation};

    fn after(outcome: Outcome, attempts: u32, second: i64) -> DtKvBackupStatus {
        let mut status = DtKvBackupStatus::default();
        for _ in 0..attempts {
            record_started(&mut status, "pod".to_owned(), at(0));
            follow(&mut status, outcome.clone(), at(second));
        }
        status
    }

    #[test]
    fn a_pod_that_vanishes_is_made_again_three_times_after_a_pause() {
        let status = after(Outcome::of(None, at(0)), 3, 10);
        assert_eq!(status.phase, Some(Pending));
        assert!(!is_retry_due(&status, None, at(39)) && is_retry_due(&status, None, at(40)));
        assert_eq!(after(Outcome::of(None, at(0)), 4, 10).phase, Some(Failed));
    }

    #[test]
    fn only_a_result_completes_a_backup() {
        let result =
            r#"{"id":"b","cluster_id":"c","groups":2,"bytes":9,"manifest_sha256":"f","pruned":0,"new":1}"#;
        let status = after(Outcome::Succeeded(result.to_owned()), 1, 0);
        assert_eq!((status.phase, status.id.as_deref()), (Some(Completed), Some("c/b")));
        let status =
            after(Outcome::Succeeded(result.replace(r#""new":1"#, r#""not_whole":"it lacks a""#)), 1, 0);
        assert_eq!(status.phase, Some(Completed));
        assert!(status.message.unwrap().contains("not whole: it lacks a"));
        assert_eq!(after(Outcome::Succeeded(String::new()), 1, 0).phase, Some(Failed));
        assert_eq!(after(Outcome::Failed { why: String::new(), is_final: true }, 1, 0).phase, Some(Failed));
    }

    #[test]
    fn nothing_waits_for_ever() {
        assert_eq!(after(Outcome::Running, 1, 12 * 3_600).phase, Some(Failed));
        assert_eq!(
            [899, 900].map(|s| after(Outcome::Starting(None), 1, s).phase),
            [Some(Running), Some(Failed)]
        );
        let mut status = DtKvBackupStatus::default();
        for (second, phase) in [(7_199, Pending), (7_200, Failed)] {
            record_blocked(&mut status, at(0), "no cluster", at(second));
            assert_eq!(status.phase, Some(phase));
        }
    }

    #[test]
    fn one_backup_runs_at_a_time_and_waits_an_hour_for_a_rollout() {
        let mut cluster = DtKvCluster::new("orders", DtKvClusterSpec::new("0.20.0"));
        let mut all = ["a", "b"].map(|name| DtKvBackup::new(name, Default::default()));
        let free = |cluster: &DtKvCluster, all: &[DtKvBackup; 2], second| {
            all.each_ref().map(|backup| blocking_reason(backup, cluster, all, at(second)).is_none())
        };
        assert_eq!(free(&cluster, &all, 9_000), [false, false]);
        let status = cluster.status.get_or_insert_default();
        let kind = format!("{:?}", dtkv_operator_decide::decision::OperationKind::RollOut);
        status.operation = Some(Operation { kind, step: None, waiting_for: None, since: None });
        status.bootstrapped_at = Some(Time(at(0)));
        assert_eq!(
            (free(&cluster, &all, 3_599), free(&cluster, &all, 3_600)),
            ([false, false], [true, false])
        );
        all[1].status = Some(after(Outcome::Running, 1, 0));
        assert_eq!(free(&cluster, &all, 3_600), [false, true]);
    }
}
