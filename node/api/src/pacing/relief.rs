//! Makes the busiest keyspace give way when the calls of another one are slow.
//!
//! Its calls may enter at any node, and load this one through replication. So the node with the slow calls asks all nodes for
//! their loads, and then for a cut. A lost message only delays the cut, and a limit ends by itself.

use super::Meter;
use crate::calls::decode;
use crate::calls::forward::Hop;
use crate::service::Service;
use bytes::Bytes;
use dtkv_contract::keyspace::numbers_of;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use futures::future::join_all;
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;

/// The methods with which a node asks another one for its [`Loads`], and for a [`Cut`].
pub(crate) const LOADS: &str = "Loads";
pub(crate) const CUT: &str = "Cut";

/// The time for a cut to show its effect.
const INTERVAL: Duration = Duration::from_millis(100);
const TIMEOUT: Duration = Duration::from_secs(1);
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
    keyspaces: BTreeMap<u32, Load>,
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
struct Cut {
    #[prost(uint32, tag = "1")]
    keyspace: u32,
    #[prost(double, tag = "2")]
    factor: f64,
}

/// A keyspace with slow calls.
struct Slowed {
    keyspace: u32,
    meter: Arc<Meter>,
    calls: f64,
}

impl Loads {
    pub fn of(&self, keyspace: u32) -> Load {
        self.keyspaces.get(&keyspace).copied().unwrap_or_default()
    }

    fn add(&mut self, other: Loads) {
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

    fn busiest(&self, keyspaces: impl IntoIterator<Item = u32>) -> Option<u32> {
        let busy = keyspaces.into_iter().filter(|keyspace| self.demand(*keyspace) >= DEMAND_MIN);
        busy.max_by(|one, other| self.demand(*one).total_cmp(&self.demand(*other)))
    }

    fn must_give_way(&self, busy: u32, slowed: u32) -> bool {
        self.of(busy).rate > LOAD_RATIO_MIN * self.of(slowed).rate
    }
}

impl Service {
    pub(crate) async fn relieve_slowed_keyspaces(&self) -> Infallible {
        loop {
            self.0.meters.slow_call.notified().await;
            let slowed = self.take_slowed();
            let relieved = self.cut_for(&slowed).await.unwrap_or_default();
            for Slowed { keyspace, meter, calls } in slowed {
                match relieved.contains(&keyspace) {
                    true => meter.latency.lock().note_relief(clock::now()),
                    false => meter.latency.lock().tolerate(calls, clock::now()),
                }
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    fn take_slowed(&self) -> Vec<Slowed> {
        let slowed = |(keyspace, meter): (&u32, &Arc<Meter>)| {
            let calls = meter.latency.lock().take_slow_calls(clock::now())?;
            Some(Slowed { keyspace: *keyspace, meter: meter.clone(), calls })
        };
        self.0.meters.all.read().iter().filter_map(slowed).collect()
    }

    /// Returns the keyspaces for which another one has given way.
    async fn cut_for(&self, slowed: &[Slowed]) -> Option<BTreeSet<u32>> {
        let (mut loads, groups) = (self.own_loads(), self.0.store.groups());
        let hosted = groups.iter().filter_map(|group| Some(numbers_of(group.id().0)?.0));
        let present: BTreeSet<u32> = hosted.chain(loads.keyspaces.keys().copied()).collect();
        if present.len() < 2 || slowed.is_empty() || !self.0.options.paces_keyspaces {
            return None;
        }
        self.ask_all(LOADS, &()).await.into_iter().for_each(|of_peer| loads.add(of_peer));
        let keyspace = loads.busiest(present)?;
        let entitled = || slowed.iter().filter(|slowed| loads.must_give_way(keyspace, slowed.keyspace));
        let calls = entitled().map(|slowed| slowed.calls).reduce(f64::max)?;
        let cut = Cut { keyspace, factor: FACTOR.powf(calls) };
        let is_cut_here = self.cut(&cut);
        let is_cut_elsewhere = self.ask_all(CUT, &cut).await.contains(&true);
        (is_cut_here || is_cut_elsewhere).then(|| entitled().map(|slowed| slowed.keyspace).collect())
    }

    /// The answers of the peers that give one. Those of 0.24.0 and earlier do not.
    async fn ask_all<A: Message + Default>(&self, method: &'static str, question: &impl Message) -> Vec<A> {
        let peers = self.peers().filter(|peer| self.0.transport.can_forward(*peer));
        let answers = peers.map(|peer| self.forward(Hop::own(peer, method, GroupId(0), TIMEOUT), question));
        join_all(answers).await.into_iter().flatten().collect()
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

    /// Answers [`CUT`].
    pub(crate) fn answer_cut(&self, question: Bytes) -> Result<Vec<u8>, Failure> {
        Ok((self.0.options.paces_keyspaces && self.cut(&decode(question)?)).encode_to_vec())
    }

    fn cut(&self, cut: &Cut) -> bool {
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
