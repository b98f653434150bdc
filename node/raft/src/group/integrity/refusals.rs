//! Refuses the requests that a state in doubt could answer wrongly.
//!
//! A replica that its leader contradicts answers no read. A disputed group is *halted*: any of its replicas may be the
//! wrong one, so it serves only stale reads, by which a person chooses the state to keep. Raft goes on meanwhile, because
//! a later comparison may find a majority.

use crate::group::Group;
use dtkv_contract::v1::Consistency;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;

const RETRY_AFTER_MS: u32 = 100;

impl Group {
    /// Whether this replica is disputed, and waits no longer for the voters that are late.
    pub(super) fn has_standing_dispute(&self) -> bool {
        self.0.replica.is_disputed() && self.0.integrity.known.lock().halts_at <= clock::now()
    }

    /// Whether the group serves only stale reads. Once the log has a halt, that lasts until the next term; see
    /// `ttl::halt`.
    pub(in crate::group) fn is_halted(&self) -> bool {
        let replica = &self.0.replica;
        self.has_standing_dispute() || replica.halt_clock_ms(replica.applied_term()).is_some()
    }

    /// The clock for a comparison that this leader proposes: the one at which the group was halted, or else 0.
    pub(super) fn clock_for_comparison(&self) -> u64 {
        let replica = &self.0.replica;
        match replica.halt_clock_ms(replica.applied_term()) {
            Some(clock_ms) => clock_ms,
            None if self.has_standing_dispute() => replica.clock_ms().max(1),
            None => 0,
        }
    }

    /// Checks that the replica may take a write, or a read with this consistency. For all but stale reads, a follower
    /// refers the caller to its leader.
    pub(in crate::group) fn check_serves(&self, consistency: Consistency) -> Result<(), Failure> {
        match consistency {
            Consistency::Stale => self.check_not_contradicted(),
            _ => self.check_not_in_doubt().map_err(|failure| self.refuse_write(failure)),
        }
    }

    /// Checks that the replica is neither contradicted nor halted.
    pub(in crate::group) fn check_not_in_doubt(&self) -> Result<(), Failure> {
        self.check_not_contradicted()?;
        if !self.is_halted() {
            return Ok(());
        }
        Err(not_ready(format!(
            "the replicas of {} differ, and no majority agrees, so it serves only stale reads; bring back all its \
             voters, or choose the state to keep with dtkv group repair",
            self.id()
        )))
    }

    fn check_not_contradicted(&self) -> Result<(), Failure> {
        if self.is_contradicted() { Err(not_ready(self.contradiction())) } else { Ok(()) }
    }
}

fn not_ready(message: String) -> Failure {
    Failure { retry_after_ms: Some(RETRY_AFTER_MS), ..Failure::new(Reason::GroupNotReady, message) }
}
