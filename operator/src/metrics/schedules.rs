//! Metrics of backup schedules. They come from the status, so they outlive the process.

use prometheus::{IntGaugeVec, Registry};

/// The state of one schedule. Times are in seconds since the Unix epoch; 0 = never.
#[derive(Default)]
pub struct Values {
    /// When the schedule was created.
    pub created: i64,
    /// When a backup last completed.
    pub last_success: i64,
    /// When two scheduled times will have passed without another success.
    pub overdue: i64,
    /// When a restore test last passed.
    pub restored: i64,
    /// Whether the latest restore test has failed.
    pub has_failed_test: bool,
}

type Family = (&'static str, &'static str, fn(&Values) -> i64);

const FAMILIES: [Family; 5] = [
    ("dtkv_operator_backup_schedule_created_timestamp_seconds", "When a schedule was created.", |it| {
        it.created
    }),
    (
        "dtkv_operator_backup_last_success_timestamp_seconds",
        "When a backup of a schedule last completed; 0 if none has.",
        |it| it.last_success,
    ),
    (
        "dtkv_operator_backup_overdue_timestamp_seconds",
        "The second planned time after the last success of a schedule; 0 while it is suspended.",
        |it| it.overdue,
    ),
    (
        "dtkv_operator_restore_test_last_success_timestamp_seconds",
        "When a restore test of a schedule last passed; 0 if none has.",
        |it| it.restored,
    ),
    ("dtkv_operator_restore_test_failed", "1 if the latest restore test of a schedule has failed.", |it| {
        it.has_failed_test.into()
    }),
];

/// The metrics of all schedules. Cheap to clone.
#[derive(Clone)]
pub struct Schedules([IntGaugeVec; FAMILIES.len()]);

impl Schedules {
    pub(super) fn new(registry: &Registry) -> Schedules {
        Schedules(
            FAMILIES.map(|(name, help, _)| super::gauges(registry, name, help, &["namespace", "schedule"])),
        )
    }

    /// Reports the state of a schedule.
    pub fn set(&self, namespace: &str, schedule: &str, values: &Values) {
        for (gauges, (_, _, value)) in self.0.iter().zip(FAMILIES) {
            gauges.with_label_values(&[namespace, schedule]).set(value(values));
        }
    }

    /// Removes the metrics of a deleted schedule.
    pub fn forget(&self, namespace: &str, schedule: &str) {
        for gauges in &self.0 {
            let _ = gauges.remove_label_values(&[namespace, schedule]);
        }
    }
}
