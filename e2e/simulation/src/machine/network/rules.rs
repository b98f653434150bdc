//! The faults of the network.

use crate::time::Ms;
use crate::trace::{self, ADMIN, PROCESSES, ProcessId};
use std::collections::BTreeSet;
use std::fmt;

/// A set of processes, as a bit mask.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ProcessSet(pub u16);

impl ProcessSet {
    pub fn of(process: ProcessId) -> ProcessSet {
        ProcessSet(1 << process)
    }

    pub fn contains(self, process: ProcessId) -> bool {
        self.0 >> process & 1 == 1
    }

    pub fn with(self, other: ProcessSet) -> ProcessSet {
        ProcessSet(self.0 | other.0)
    }

    pub fn without(self, other: ProcessSet) -> ProcessSet {
        ProcessSet(self.0 & !other.0)
    }

    pub fn iter(self) -> impl Iterator<Item = ProcessId> + Clone {
        (1..=ADMIN).filter(move |process| self.contains(*process))
    }
}

impl FromIterator<ProcessId> for ProcessSet {
    fn from_iter<I: IntoIterator<Item = ProcessId>>(processes: I) -> ProcessSet {
        processes.into_iter().map(ProcessSet::of).fold(ProcessSet::default(), ProcessSet::with)
    }
}

impl fmt::Display for ProcessSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.iter().map(trace::name).collect::<Vec<_>>().join(","))
    }
}

/// The packets that a fault strikes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Route {
    /// All from the first processes to the second.
    Packets(ProcessSet, ProcessSet),
    /// All on the connections that the first processes open to the second.
    Dialled(ProcessSet, ProcessSet),
    /// Those on one connection between these processes: in both directions, or only the answers.
    Connection { id: u64, processes: [ProcessId; 2], only_answers: bool },
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Route::Packets(from, to) => write!(f, "packets from {from} to {to}"),
            Route::Dialled(from, to) => write!(f, "connections that {from} dial to {to}"),
            Route::Connection { id, processes, only_answers } => {
                let [from, to] = processes.map(trace::name);
                let part = if *only_answers { "answers on " } else { "" };
                write!(f, "{part}connection {id} from {from} to {to}")
            }
        }
    }
}

/// The effect of a fault on the packets of its route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    Lost,
    /// New connections are refused. Existing ones keep working.
    Refused,
    LargeLost,
    DelayedMs(Ms),
    BytesPerSecond(u64),
    /// The DNS lookups of the dialling processes take this long, and then have this outcome.
    Lookups(LookupFault, Ms),
}

/// How a lookup ends while DNS has a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LookupFault {
    LateAnswer,
    ServerFailure,
    NoSuchName,
}

/// All effects on a packet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Conditions {
    pub is_lost: bool,
    pub is_refused: bool,
    pub loses_large: bool,
    pub delay: Ms,
    pub bytes_per_second: Option<u64>,
}

#[derive(Default)]
pub(crate) struct Rules {
    /// The active faults, each with its number.
    pub active: Vec<(usize, Route, Effect)>,
    /// Machines that send nothing, not even a reset.
    pub without_power: ProcessSet,
    /// Processes between which no fault applies.
    pub repaired: ProcessSet,
    /// One further pair between which no fault applies.
    pub repaired_way: Option<[ProcessId; 2]>,
    /// The pairs of (process, node) for which DNS has returned the node's address.
    pub resolved: BTreeSet<[ProcessId; 2]>,
}

impl Rules {
    fn is_repaired(&self, a: ProcessId, b: ProcessId) -> bool {
        (self.repaired.contains(a) && self.repaired.contains(b))
            || self.repaired_way.is_some_and(|way| way == [a, b] || way == [b, a])
    }

    /// What happens to the packets of one side of a connection, or of one that is being opened.
    pub(super) fn conditions(
        &self,
        connection: Option<u64>,
        processes: [ProcessId; 2],
        side: usize,
    ) -> Conditions {
        let sender = processes[side];
        let receiver = processes[1 - side];
        let mut conditions =
            Conditions { is_lost: self.without_power.contains(receiver), ..Conditions::default() };
        if self.is_repaired(sender, receiver) {
            return conditions;
        }
        for (_, route, effect) in &self.active {
            let applies = match *route {
                Route::Packets(from, to) => from.contains(sender) && to.contains(receiver),
                Route::Dialled(from, to) => from.contains(processes[0]) && to.contains(processes[1]),
                Route::Connection { id, only_answers, .. } => {
                    connection == Some(id) && (side == 1 || !only_answers)
                }
            };
            match *effect {
                _ if !applies => {}
                Effect::Lost => conditions.is_lost = true,
                Effect::Refused => conditions.is_refused = true,
                Effect::LargeLost => conditions.loses_large = true,
                Effect::DelayedMs(delay) => conditions.delay += delay,
                Effect::BytesPerSecond(rate) => conditions.bytes_per_second = Some(rate),
                Effect::Lookups(..) => {}
            }
        }
        conditions
    }

    /// The longest round trip that faults add to a connection which this process dials.
    pub fn longest_round_trip(&self, process: ProcessId) -> Ms {
        let delay = |to, side| self.conditions(None, [process, to], side).delay;
        (0..PROCESSES).filter(|to| *to != process).map(|to| delay(to, 0) + delay(to, 1)).fold(0, Ms::max)
    }

    /// What happens when a process looks up the name of a node.
    pub fn lookup_fault(&self, [process, node]: [ProcessId; 2]) -> Option<(LookupFault, Ms)> {
        let fault = self.active.iter().find_map(|(_, route, effect)| match (*route, *effect) {
            (Route::Dialled(from, to), Effect::Lookups(fault, delay)) => {
                (from.contains(process) && to.contains(node)).then_some((fault, delay))
            }
            _ => None,
        });
        if self.is_repaired(process, node) { None } else { fault }
    }

    /// Whether a process is expected to know the address of a node. Once it has had an answer, however late, a fault of
    /// DNS is no excuse.
    fn can_resolve(&self, pair: [ProcessId; 2]) -> bool {
        self.resolved.contains(&pair) || self.lookup_fault(pair).is_none()
    }

    /// Whether nothing is wrong between two processes, except for dead connections, which they can replace.
    pub fn is_clean(&self, a: ProcessId, b: ProcessId) -> bool {
        let is_slowed = |(_, route, effect): &(usize, Route, Effect)| {
            matches!(route, Route::Connection { processes, .. } if processes.contains(&a) && processes.contains(&b))
                && *effect != Effect::Lost
        };
        let ways = [([a, b], 0), ([a, b], 1), ([b, a], 0), ([b, a], 1)];
        ways.into_iter()
            .all(|(processes, side)| self.conditions(None, processes, side) == Conditions::default())
            && self.can_resolve([a, b])
            && self.can_resolve([b, a])
            && (self.is_repaired(a, b) || !self.active.iter().any(is_slowed))
    }

    /// Whether one of two processes cannot dial the other at all, while connections in the opposite direction have no
    /// fault.
    pub fn is_clean_one_way(&self, a: ProcessId, b: ProcessId) -> bool {
        let is_struck = |(_, route, _): &(usize, Route, Effect)| matches!(route, Route::Connection { processes, .. } if processes.contains(&a) && processes.contains(&b));
        let only_dials = |from, to| {
            let is_clean = |side| self.conditions(None, [from, to], side) == Conditions::default();
            is_clean(0)
                && is_clean(1)
                && self.can_resolve([from, to])
                && (self.is_cut(to, from) || self.conditions(None, [to, from], 0).is_refused)
        };
        (only_dials(a, b) || only_dials(b, a)) && !self.active.iter().any(is_struck)
    }

    /// Whether no call of one process to another can be answered.
    pub fn is_cut(&self, from: ProcessId, to: ProcessId) -> bool {
        [0, 1].into_iter().any(|side| self.conditions(None, [from, to], side).is_lost)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_of_dns_excuses_a_link_only_until_the_first_answer() {
        let route = Route::Dialled(ProcessSet::of(1), ProcessSet::of(2));
        let active = vec![(1, route, Effect::Lookups(LookupFault::LateAnswer, 5_000))];
        let mut rules = Rules { active, ..Rules::default() };
        assert!(!rules.is_clean(2, 1) && rules.is_clean(1, 3));
        rules.resolved.insert([1, 2]);
        assert!(rules.is_clean(2, 1));
    }

    #[test]
    fn one_clean_way_needs_the_other_to_fail_altogether() {
        let one = ProcessSet::of(1);
        let two = ProcessSet::of(2);
        let is_clean_one_way = |route, effect| {
            Rules { active: vec![(1, route, effect)], ..Rules::default() }.is_clean_one_way(1, 2)
        };
        assert!(is_clean_one_way(Route::Dialled(one, two), Effect::Refused));
        assert!(is_clean_one_way(Route::Dialled(two, one), Effect::Lost));
        assert!(!is_clean_one_way(Route::Dialled(one, two), Effect::DelayedMs(900)));
        assert!(!is_clean_one_way(Route::Packets(one, two), Effect::Lost));
    }
}
