//! Decides when the replicas of a group compare their states, and acts on the result.

use super::verdict::{self, Reports, Ruling};
use super::{ASK_TIMEOUT, RELEASE, Work};
use crate::group::Group;
use crate::group::consensus::types::Commands;
use crate::group::storage::replica::{Compared, Remedy};
use dtkv_contract::v1::Consistency;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1::TallyReport;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_base::storage_v1::Verdict;
use dtkv_node_base::storage_v1::verdict::Finding;
use futures::future::join_all;
use std::time::{Duration, Instant};

/// How long a leader waits for another replica to say whether it is damaged, before it offers its leadership anyway.
const PROBE_TIMEOUT: Duration = Duration::from_millis(100);
/// For this many of the longest election timeouts, a dispute waits for the voters that run but have no tally yet.
const LATE_VOTER_TIMEOUTS: u32 = 5;

impl Group {
    pub(super) fn comparison_work(&self, now: Instant) -> Option<Work> {
        let replica = &self.0.replica;
        let has_dispute = self.has_standing_dispute();
        let mut lacks_halt = false;
        if let Some(term) = self.leads() {
            match replica.halt_clock_ms(term) {
                Some(_) if !has_dispute => return Some(Work::EndHalt(term)),
                Some(_) => {}
                None => lacks_halt = has_dispute,
            }
        }
        let interval = self.0.options.compare_interval;
        let (written, compared) = replica.written_and_compared();
        let epoch = replica.epoch();
        let mut known = self.0.integrity.known.lock();
        // The replica is sound, so any repair has finished.
        known.repair_failure = None;
        known.source = None;
        if compared > known.latest.0 {
            known.latest = (compared, now);
        }
        let (latest, since) = known.latest;
        // A halted group takes no writes, but a voter that was away may be back.
        let is_regular = (written > latest || has_dispute)
            && interval.is_some_and(|interval| now.duration_since(since) >= interval);
        let has_verdict =
            (known.verdict.epoch, &*known.verdict.release) == (epoch, RELEASE) && !known.is_inconclusive;
        let is_open = latest > known.closed_index;
        drop(known);
        // Other voters may have a majority for one state, even while the last comparison waits for a former one.
        let has_other_voters = has_dispute && self.has_other_voters_than_at(latest);
        // Earlier releases would apply the entry differently, and could not answer. Without a checkpoint, there is no tally.
        let can_request = || replica.entry_format() > 0 && self.has_leader() && !replica.lacks_disk_space();
        if (is_regular || lacks_halt || has_other_voters || !is_open && !has_verdict) && can_request() {
            return Some(Work::Request(latest));
        }
        // A comparison can be evaluated only after its checkpoint has yielded the tally.
        (is_open && replica.compared().1 >= latest).then_some(Work::Evaluate(latest))
    }

    /// Whether the voters have changed since the comparison at this index. False until that has its tally.
    fn has_other_voters_than_at(&self, index: u64) -> bool {
        let compared = self.0.replica.compared().0.into_iter().find(|compared| compared.index == index);
        compared
            .is_some_and(|compared| compared.members.get_joint_config() != self.members().get_joint_config())
    }

    /// Makes the replica ask for comparisons until one has a result.
    pub(in crate::group) fn want_comparison(&self) {
        self.0.integrity.known.lock().is_inconclusive = true;
    }

    pub(super) async fn request_comparison(&self) {
        let applied = self.applied_index();
        let requested = match self.leader() {
            Some(leader) if leader != self.node_id() => {
                self.ask(leader, Body::CompareRequest(applied), ASK_TIMEOUT).await.map(drop)
            }
            _ => self.propose_comparison(applied).await,
        };
        if let Err(failure) = requested {
            tracing::debug!(group = %self.id(), %failure, "no comparison yet");
        }
    }

    /// Puts a comparison into the log, unless there is one after this index or was just proposed: a replica that lags asks
    /// again and again, and all tend to ask at the same time.
    pub(super) async fn propose_comparison(&self, after: u64) -> Result<(), Failure> {
        let format = self.0.replica.entry_format();
        let now = clock::now();
        if format == 0 || !self.is_leader() {
            return Err(Failure::not_leader(self.id(), self.leader()));
        }
        {
            let gap = Duration::from_millis(self.0.options.election_timeout_min_ms);
            let proposed_at = &mut self.0.integrity.known.lock().proposed_at;
            if self.0.replica.written_and_compared().1 > after || proposed_at.is_some_and(|at| now < at + gap)
            {
                return Ok(());
            }
            *proposed_at = Some(now);
        }
        let _use = self.keep_awake();
        self.check_quorum()?;
        // A new leader takes no entry before a quorum has confirmed it.
        self.0.reads.permit(Consistency::Linearizable, now + ASK_TIMEOUT).await?;
        let clock_ms = self.clock_for_comparison();
        let comparison = Commands { format, clock_ms, compares: true, ..Commands::default() };
        let proposed = self.raft().write(comparison).await;
        proposed.map_err(|_| Failure::stopping(self.id()))
    }

    pub(super) fn tally_report(&self, index: u64) -> TallyReport {
        let (compared, passed) = self.0.replica.compared();
        let tally =
            compared.iter().find(|compared| compared.index == index).map(|compared| compared.tally.into());
        let majority = self.0.integrity.known.lock().majority.filter(|(at, _)| *at == index);
        TallyReport {
            tally,
            majority: majority.map(|(_, tally)| tally.into()),
            is_missed: tally.is_none() && passed >= index,
            is_damaged: self.is_damaged(),
            is_applying: self.is_applying(),
        }
    }

    async fn ask_tally(&self, node: NodeId, index: u64, timeout: Duration) -> Option<TallyReport> {
        if node == self.node_id() {
            return Some(self.tally_report(index));
        }
        match self.ask(node, Body::TallyQuery(index), timeout).await {
            Ok(Some(Body::TallyReport(report))) => Some(report),
            _ => None,
        }
    }

    /// The status that the replica on `node` reports, or an empty report if it does not answer.
    pub(in crate::group) async fn probe_replica(&self, node: NodeId) -> TallyReport {
        self.ask_tally(node, 0, PROBE_TIMEOUT).await.unwrap_or_default()
    }

    /// Asks the voters for their tallies at the index of a comparison, and checks this replica against them.
    pub(super) async fn evaluate_comparison(&self, index: u64) {
        let Some(own) = self.0.replica.compared().0.into_iter().find(|compared| compared.index == index)
        else {
            return self.close_comparison(index, false);
        };
        let ask = async |node| Some((node, self.ask_tally(node, index, ASK_TIMEOUT).await?));
        let asked = own.members.voter_ids().chain([self.node_id()]);
        let reports: Reports = join_all(asked.map(ask)).await.into_iter().flatten().collect();
        let ruling = verdict::ruling(&own.members, &reports);
        if let Some(verdict) = self.conclude(&own, &ruling, &reports)
            && let Err(failure) = self.save_verdict(verdict).await
        {
            return tracing::warn!(group = %self.id(), %failure, "cannot store the result of a comparison");
        }
        let has_all =
            || own.members.voter_ids().all(|node| reports.get(&node).is_some_and(|r| r.tally.is_some()));
        match ruling {
            Ruling::Majority(_) => self.close_comparison(index, true),
            _ if verdict::is_open(&own.members, &reports) => {}
            _ => self.close_comparison(index, has_all()),
        }
    }

    fn conclude(&self, own: &Compared, ruling: &Ruling, reports: &Reports) -> Option<Verdict> {
        let id = self.id();
        let index = own.index;
        let epoch = own.epoch;
        let halts_at = clock::now() + self.wait_for_late_voters(own, reports);
        let mut known = self.0.integrity.known.lock();
        let mut agreed_index = known.verdict.agreed_index;
        let was_disputed = (known.verdict.epoch, known.verdict.finding()) == (epoch, Finding::Disputed);
        match ruling {
            Ruling::Majority(tally) => known.majority = Some((index, *tally)),
            Ruling::Dispute if was_disputed => known.halts_at = known.halts_at.min(halts_at),
            Ruling::Dispute => known.halts_at = halts_at,
            Ruling::TooFew => {}
        }
        drop(known);
        let tallies = verdict::describe(index, reports);
        let (finding, detail) = match *ruling {
            Ruling::Majority(tally) if tally == own.tally || planted::has(Mistake::DifferenceIgnored) => {
                agreed_index = index;
                (Finding::Agreed, String::new())
            }
            Ruling::Majority(tally) => {
                let detail = format!("its state differs from that of a majority: {tallies}");
                let agreeing = reports.iter().filter(|(_, report)| report.tally == Some(tally.into()));
                let remedy = Remedy::Peers(agreeing.map(|(node, _)| *node).collect());
                if !self.0.replica.mark_damaged(epoch, remedy, &detail) {
                    return None;
                }
                (Finding::Damaged, detail)
            }
            Ruling::Dispute => {
                if !was_disputed {
                    tracing::error!(group = %id, tallies, "the replicas differ, and no majority agrees so far");
                }
                (Finding::Disputed, format!("no majority has the same state: {tallies}"))
            }
            Ruling::TooFew => return None,
        };
        Some(Verdict { epoch, finding: finding.into(), detail, agreed_index, ..Verdict::default() })
    }

    /// How long the group still serves if these reports show a dispute. A voter that is only late may complete a
    /// majority.
    fn wait_for_late_voters(&self, own: &Compared, reports: &Reports) -> Duration {
        let has_tally = |node| reports.get(&node).is_some_and(|report| report.tally.is_some());
        if own.members.voter_ids().all(|node| has_tally(node) || self.0.peers.is_lost(node)) {
            return Duration::ZERO;
        }
        Duration::from_millis(self.0.options.election_timeout_max_ms) * LATE_VOTER_TIMEOUTS
    }

    fn close_comparison(&self, index: u64, is_conclusive: bool) {
        let mut known = self.0.integrity.known.lock();
        known.closed_index = index;
        known.is_inconclusive = !is_conclusive;
        known.is_read_back_due = true;
        self.0.metrics.comparisons.inc_by(is_conclusive.into());
    }
}
