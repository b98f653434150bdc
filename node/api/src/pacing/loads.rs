//! The loads that nodes report to each other, and the rules for which keyspace gives way.

use super::Meter;
use crate::service::Service;
use dtkv_node_base::clock;
use prost::Message;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::runtime::Handle;

/// The methods with which a node asks another one for its [`Loads`], and for a [`Cut`].
pub(crate) const LOADS: &str = "Loads";
pub(crate) const CUT: &str = "Cut";

/// What one slow call leaves of the limit, and what one cut leaves at least.
const FACTOR: f64 = 0.85;
const FACTOR_MIN: f64 = 0.5;
/// A keyspace keeps this rate for each thread of a node.
const RATE_MIN: f64 = 10_000.0;
/// A keyspace that wants less of the whole cluster is never paced.
const DEMAND_MIN: f64 = 100_000.0;
/// A paced keyspace is taken to want this multiple of what it gets, so that it gives way before one that is only busy.
const PACED_DEMAND: f64 = 8.0;
/// A keyspace gives way only while it has this multiple of the other one's load.
const LOAD_RATIO_MIN: f64 = 2.0;

/// By the number of the keyspace.
#[derive(Message)]
pub(crate) struct Loads {
    #[prost(btree_map = "uint32, message", tag = "1")]
    pub keyspaces: BTreeMap<u32, Load>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Load {
    /// In µs of work a second.
    #[prost(double, tag = "1")]
    pub rate: f64,
    #[prost(bool, tag = "2")]
    pub is_paced: bool,
}

/// The answer is whether the keyspace could give way further.
#[derive(Message)]
pub(crate) struct Cut {
    #[prost(uint32, tag = "1")]
    keyspace: u32,
    #[prost(double, tag = "2")]
    factor: f64,
}

/// A keyspace with slow calls.
pub(crate) struct Slowed {
    pub keyspace: u32,
    meter: Arc<Meter>,
    pub calls: f64,
}

impl Slowed {
    /// If no other keyspace has given way, its latency counts as usual.
    pub fn settle(self, is_relieved: bool) {
        match is_relieved {
            true => self.meter.latency.lock().note_relief(clock::now()),
            false => self.meter.latency.lock().tolerate(self.calls, clock::now()),
        }
    }
}

impl Cut {
    pub fn new(keyspace: u32, slow_calls: f64) -> Cut {
        Cut { keyspace, factor: FACTOR.powf(slow_calls) }
    }
}

impl Loads {
    pub fn of(&self, keyspace: u32) -> Load {
        self.keyspaces.get(&keyspace).copied().unwrap_or_default()
    }

    pub fn add(&mut self, other: Loads) {
        for (keyspace, load) in other.keyspaces {
            let sum = self.keyspaces.entry(keyspace).or_default();
            sum.rate += load.rate;
            sum.is_paced |= load.is_paced;
        }
    }

    fn demand(&self, keyspace: u32) -> f64 {
        let Load { rate, is_paced } = self.of(keyspace);
        if is_paced { PACED_DEMAND * rate } else { rate }
    }

    pub fn busiest(&self, keyspaces: impl IntoIterator<Item = u32>) -> Option<u32> {
        let busy = keyspaces.into_iter().filter(|keyspace| self.demand(*keyspace) >= DEMAND_MIN);
        busy.max_by(|one, other| self.demand(*one).total_cmp(&self.demand(*other)))
    }

    pub fn must_give_way(&self, busy: u32, slowed: u32) -> bool {
        self.of(busy).rate > LOAD_RATIO_MIN * self.of(slowed).rate
    }
}

impl Service {
    pub(crate) async fn next_slowed(&self) -> Vec<Slowed> {
        self.0.meters.slow_call.notified().await;
        let slowed = |(keyspace, meter): (&u32, &Arc<Meter>)| {
            let calls = meter.latency.lock().take_slow_calls(clock::now())?;
            Some(Slowed { keyspace: *keyspace, meter: meter.clone(), calls })
        };
        self.0.meters.all.read().iter().filter_map(slowed).collect()
    }

    /// Answers [`LOADS`]. Idle keyspaces are left out.
    pub(crate) fn own_loads(&self) -> Loads {
        let now = clock::now();
        let load = |(keyspace, meter): (&u32, &Arc<Meter>)| {
            let mut pace = meter.pace.lock();
            let load = Load { rate: pace.load(now), is_paced: pace.is_paced(now) };
            (load.rate >= 1.0).then_some((*keyspace, load))
        };
        Loads { keyspaces: self.0.meters.all.read().iter().filter_map(load).collect() }
    }

    pub(crate) fn cut(&self, cut: &Cut) -> bool {
        let rate_min = RATE_MIN * Handle::current().metrics().num_workers() as f64;
        let meter = self.0.meters.all.read().get(&cut.keyspace).cloned();
        meter.is_some_and(|meter| meter.pace.lock().cut(cut.factor.max(FACTOR_MIN), rate_min, clock::now()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_paced_flood_gives_way_before_a_busy_keyspace_and_a_modest_one_never() {
        let [quiet, modest, busy, flood] = [1, 2, 3, 4];
        let mut loads = Loads::default();
        for (keyspace, rate) in [(quiet, 2e3), (modest, 5e4), (busy, 2e5), (flood, 3e4), (flood, 3e4)] {
            loads.add(Loads { keyspaces: [(keyspace, Load { rate, is_paced: keyspace == flood })].into() });
        }
        assert_eq!(
            [flood, busy, modest].map(|last| loads.busiest(1..=last)),
            [Some(flood), Some(busy), None]
        );
        assert_eq!(
            [quiet, busy, flood].map(|slowed| loads.must_give_way(flood, slowed)),
            [true, false, false]
        );
    }
}
