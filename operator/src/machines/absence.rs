//! A failure detector that decides when a missing machine counts as gone. Its object may be missing only briefly,
//! because a machine that registers again deletes and recreates it, and a watch may lag behind.

use super::known::MachineInfo;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How long a machine has to be missing. Kubernetes waits equally long before it deletes the pods of such a machine.
pub const GONE_AFTER: Duration = Duration::from_secs(40);
/// How often to poll the API server for a missing machine.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// How often to poll for a machine that already counts as gone.
const GONE_POLL_INTERVAL: Duration = Duration::from_secs(60);
/// How long to keep polling after a reconcile last asked about the machine. Longer than the longest interval between
/// two reconciles.
const WANTED_FOR: Duration = Duration::from_secs(120);

/// The label with a machine's hostname, which may differ from the name of its object.
pub const HOSTNAME: &str = "kubernetes.io/hostname";

/// A single machine that a pod or a volume is bound to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MachineRef {
    /// Identified by the name of its object.
    Named(String),
    /// Identified by a label with a unique value for each machine.
    Labelled { key: String, value: String },
}

impl MachineRef {
    /// The name of the object or the value of the label.
    pub fn name(&self) -> &str {
        match self {
            MachineRef::Named(name) | MachineRef::Labelled { value: name, .. } => name,
        }
    }

    /// Whether `machine` is the one sought. A storage driver adds its label some time after the machine has registered,
    /// so a machine with that name or hostname counts too.
    pub fn is(&self, machine: &MachineInfo) -> bool {
        match self {
            MachineRef::Named(name) => machine.name == *name,
            MachineRef::Labelled { key, value } => {
                machine.is_called(value) || machine.labels.get(key) == Some(value)
            }
        }
    }
}

/// Machines that are needed but missing in the watch.
#[derive(Default)]
pub struct Absence(BTreeMap<MachineRef, Missing>);

struct Missing {
    /// When a reconcile last asked about the machine.
    wanted: Instant,
    /// When the API server was last asked.
    answered: Option<Instant>,
    /// Since when the API server has consistently answered that the machine does not exist.
    since: Option<Instant>,
}

impl Missing {
    fn is_gone(&self) -> bool {
        let (Some(since), Some(answered)) = (self.since, self.answered) else { return false };
        answered.duration_since(since) >= GONE_AFTER
    }
}

impl Absence {
    /// Whether a machine that is missing in the watch counts as gone. Also starts polling the API server for it.
    pub fn is_gone(&mut self, sought: &MachineRef, now: Instant) -> bool {
        let new = || Missing { wanted: now, answered: None, since: None };
        let missing = self.0.entry(sought.clone()).or_insert_with(new);
        missing.wanted = now;
        missing.is_gone()
    }

    /// The machines to ask the API server for now.
    pub fn due(&mut self, now: Instant) -> Vec<MachineRef> {
        self.0.retain(|_, missing| now.duration_since(missing.wanted) < WANTED_FOR);
        let pause = |missing: &Missing| if missing.is_gone() { GONE_POLL_INTERVAL } else { POLL_INTERVAL };
        let is_due = |missing: &Missing| missing.answered.is_none_or(|last| now >= last + pause(missing));
        self.0.iter().filter(|(_, missing)| is_due(missing)).map(|(sought, _)| sought.clone()).collect()
    }

    /// Records an answer of the API server: whether the machine is missing, or `None` if the call failed. Returns
    /// whether the machine counts as gone from now on.
    pub fn answered(&mut self, sought: &MachineRef, is_missing: Option<bool>, now: Instant) -> bool {
        // The machine has come back in the meantime.
        let Some(missing) = self.0.get_mut(sought) else { return false };
        let was_gone = missing.is_gone();
        missing.answered = Some(now);
        // A failed call does not bring back a machine that counts as gone.
        if is_missing == Some(false) || (is_missing.is_none() && !was_gone) {
            missing.since = None;
        } else {
            missing.since.get_or_insert(now);
        }
        !was_gone && missing.is_gone()
    }

    /// Ends the search for a machine that the watch reports.
    pub fn found(&mut self, machine: &MachineInfo) {
        self.0.retain(|sought, _| !sought.is(machine));
    }

    /// Restarts the 40 s of all machines that do not count as gone yet, because a machine may have appeared unnoticed
    /// while the watch was interrupted.
    pub fn restart_timers(&mut self) {
        self.0.values_mut().filter(|missing| !missing.is_gone()).for_each(|missing| missing.since = None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Asks as often as is due, from the given second to another, and returns when the machine turned out to be gone.
    fn ask(
        absence: &mut Absence,
        begun: Instant,
        seconds: std::ops::RangeInclusive<u64>,
        is_missing: Option<bool>,
    ) -> Option<u64> {
        let sought = MachineRef::Named("m".to_owned());
        let mut gone = None;
        for second in seconds {
            let now = begun + Duration::from_secs(second);
            absence.is_gone(&sought, now);
            for due in absence.due(now) {
                if absence.answered(&due, is_missing, now) {
                    gone = Some(second);
                }
            }
        }
        gone
    }

    fn is_gone(absence: &mut Absence) -> bool {
        absence.is_gone(&MachineRef::Named("m".to_owned()), Instant::now())
    }

    #[test]
    fn a_machine_is_gone_after_40_s_of_answers_that_there_is_none() {
        let mut absence = Absence::default();
        let begun = Instant::now();
        assert_eq!(ask(&mut absence, begun, 0..=39, Some(true)), None);
        assert!(!is_gone(&mut absence));
        assert_eq!(ask(&mut absence, begun, 40..=200, Some(true)), Some(40));
        assert!(is_gone(&mut absence));
    }

    #[test]
    fn any_other_answer_and_a_broken_watch_begin_the_40_s_anew() {
        let begun = Instant::now();
        for answer in [None, Some(false)] {
            let mut absence = Absence::default();
            assert_eq!(ask(&mut absence, begun, 0..=39, Some(true)), None);
            assert_eq!(ask(&mut absence, begun, 40..=49, answer), None);
            assert_eq!(ask(&mut absence, begun, 50..=200, Some(true)), Some(90), "{answer:?}");
        }
        let mut absence = Absence::default();
        assert_eq!(ask(&mut absence, begun, 0..=35, Some(true)), None);
        absence.restart_timers();
        assert_eq!(ask(&mut absence, begun, 36..=200, Some(true)), Some(80));
        absence.restart_timers();
        assert_eq!(ask(&mut absence, begun, 201..=300, None), None);
        assert!(is_gone(&mut absence), "what is gone stays so while nobody sees it");
        assert_eq!(ask(&mut absence, begun, 301..=400, Some(false)), None);
        assert!(!is_gone(&mut absence));
    }

    #[test]
    fn the_search_ends_for_machines_that_came_back_or_are_not_needed() {
        let mut absence = Absence::default();
        let begun = Instant::now();
        ask(&mut absence, begun, 0..=50, Some(true));
        absence.found(&MachineInfo { name: "m".to_owned(), ..MachineInfo::default() });
        assert!(absence.due(begun + Duration::from_secs(60)).is_empty());
        assert!(
            !absence.answered(&MachineRef::Named("m".to_owned()), Some(true), begun),
            "an answer that is late"
        );
        ask(&mut absence, begun, 60..=61, Some(true));
        assert!(absence.due(begun + Duration::from_secs(61) + WANTED_FOR).is_empty());
    }
}
