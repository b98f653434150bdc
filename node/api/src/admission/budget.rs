//! Node-wide limits on resources that clients hold temporarily, such as bytes in flight, shared fairly among keyspaces.
//!
//! Each keyspace has a dynamic threshold: it may hold three times as much as is still free. So one alone gets three
//! quarters, busy ones get equal shares, and some is always left for the next.

use super::{Access, RETRY_AFTER_MS};
use dtkv_contract::keyspace::numbers_of;
use dtkv_node_base::counter::Subtract;
use dtkv_node_base::failure::{Failure, Limit};
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_base::threshold::DynamicThreshold;
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// The group id for reservations that count against no keyspace.
pub const NO_GROUP: GroupId = GroupId(0);

const SHARE_FACTOR: u64 = 3;
/// Earlier stages of the same request have reserved up to this multiple of its size. That alone must not exceed the
/// share.
const EARLIER_COPIES: usize = 2;
/// Accounts that hold nothing are dropped when there are more than this.
const ACCOUNTS_MAX: usize = 4_096;
/// An answer may always exceed what its request has reserved by this many bytes.
const ANSWER_SLACK_BYTES: usize = 4 << 10;

/// One limit of the node.
#[derive(Debug)]
pub struct Budget {
    name: Limit,
    /// The unit of the amounts, for messages.
    unit: &'static str,
    limit: usize,
    used: AtomicUsize,
    /// The amount that each keyspace holds, by keyspace number.
    accounts: RwLock<BTreeMap<u32, Arc<AtomicUsize>>>,
}

impl Budget {
    pub fn new(name: Limit, limit: usize, unit: &'static str) -> Arc<Budget> {
        Arc::new(Budget { name, unit, limit, used: AtomicUsize::new(0), accounts: RwLock::default() })
    }

    pub fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    pub fn used_by(&self, keyspace: u32) -> usize {
        self.accounts.read().get(&keyspace).map_or(0, |account| account.load(Relaxed))
    }

    fn account_of(&self, group: GroupId) -> Option<Arc<AtomicUsize>> {
        let (keyspace, _) = numbers_of(group.0)?;
        if let Some(account) = self.accounts.read().get(&keyspace) {
            return Some(account.clone());
        }
        let mut accounts = self.accounts.write();
        if accounts.len() >= ACCOUNTS_MAX {
            accounts.retain(|_, account| Arc::strong_count(account) > 1);
        }
        Some(accounts.entry(keyspace).or_default().clone())
    }

    /// Reserves bytes for an answer that already exists, even beyond the limit.
    pub fn force(self: &Arc<Budget>, amount: usize) -> BudgetPermit {
        self.used.fetch_add(amount, Relaxed);
        BudgetPermit { budget: self.clone(), account: None, amount, expected: 0 }
    }

    /// Reserves an amount for a request to this group.
    ///
    /// # Errors
    /// `OVERLOADED`, with a retry delay, if it exceeds the rest of the budget or the share of the keyspace.
    pub fn take(self: &Arc<Budget>, group: GroupId, amount: usize) -> Result<BudgetPermit, Failure> {
        let account = self.account_of(group);
        self.check_share(account.as_deref(), amount)?;
        let fits = |used: usize| used.checked_add(amount).filter(|sum| *sum <= self.limit);
        if let Err(used) = self.used.try_update(Relaxed, Relaxed, fits) {
            let Budget { unit, limit, .. } = &**self;
            let message =
                format!("this node has {used} {unit} and the call needs {amount} more; the limit is {limit}");
            return Err(Failure::overloaded(self.name, message, RETRY_AFTER_MS));
        }
        if let Some(account) = &account {
            account.fetch_add(amount, Relaxed);
        }
        Ok(BudgetPermit { budget: self.clone(), account, amount, expected: 0 })
    }

    /// Like [`Budget::take`]. Until the answer exists, it also reserves the bytes that the request is expected to
    /// create and read, capped so that they can fit into the budget.
    ///
    /// # Errors
    /// See [`Budget::take`].
    pub fn take_expecting(
        self: &Arc<Budget>,
        group: GroupId,
        bytes: usize,
        expected: usize,
    ) -> Result<BudgetPermit, Failure> {
        let expected = expected.min(self.limit.saturating_sub(bytes) / 2);
        let mut permit = self.take(group, bytes + expected)?;
        permit.expected = expected;
        Ok(permit)
    }

    fn check_share(&self, account: Option<&AtomicUsize>, amount: usize) -> Result<(), Failure> {
        let account = account.filter(|_| !planted::has(Mistake::ShareIgnored));
        let Some(own) = account.map(|account| account.load(Relaxed)) else { return Ok(()) };
        let used_after = self.used().saturating_add(amount);
        let threshold = DynamicThreshold::new(SHARE_FACTOR, self.limit as u64, used_after as u64);
        if own <= amount.saturating_mul(EARLIER_COPIES) || threshold.allows((own + amount) as u64) {
            return Ok(());
        }
        let Budget { unit, limit, .. } = self;
        let message = format!(
            "the keyspace has {own} {unit} on this node, which is its share of {limit}; use fewer at a time, or ask \
             another node"
        );
        Err(Failure::overloaded(self.name, message, RETRY_AFTER_MS))
    }
}

/// A reservation in a budget. Dropping it releases the amount: with the answer, or when the client stops waiting.
#[derive(Debug)]
pub struct BudgetPermit {
    budget: Arc<Budget>,
    account: Option<Arc<AtomicUsize>>,
    amount: usize,
    /// The part of the amount that is reserved only until the answer exists.
    expected: usize,
}

impl BudgetPermit {
    /// The bytes that all other requests and answers have in flight.
    pub fn of_others(&self) -> usize {
        let used = self.budget.used();
        debug_assert!(used >= self.amount, "the budget must include each hold: {used} < {}", self.amount);
        used.saturating_sub(self.amount)
    }

    /// The total that the request's keyspace holds. `None` for a numbered group.
    pub fn of_keyspace(&self) -> Option<usize> {
        self.account.as_ref().map(|account| account.load(Relaxed))
    }

    /// Checks that the node can keep an answer. Many small requests may have been admitted before the first large
    /// answer exists.
    ///
    /// # Errors
    /// If the answer is larger than expected and others have exceeded the budget already. A read is `OVERLOADED`, also
    /// beyond the share of its keyspace. A write is not, because it has been applied, and callers repeat what is refused
    /// as `OVERLOADED`.
    pub fn check_headroom(&self, bytes: usize, access: Access) -> Result<(), Failure> {
        if bytes <= self.amount + ANSWER_SLACK_BYTES {
            return Ok(());
        }
        if access == Access::Read {
            self.budget.check_share(self.account.as_deref(), bytes)?;
        }
        let used = self.budget.used();
        let limit = self.budget.limit;
        if used <= limit {
            return Ok(());
        }
        let message =
            format!("{used} bytes of requests and answers are in flight on this node, the limit is {limit}");
        Err(match access {
            Access::Read => Failure::overloaded(self.budget.name, message, RETRY_AFTER_MS),
            Access::Write => Failure::internal(format!(
                "{message}, so it dropped an answer of {bytes} bytes; a read shows the result"
            ))
            .unknown(),
        })
    }

    /// Reserves the bytes of the answer in place of those that were expected. This never fails; the node refuses later
    /// requests instead.
    pub fn grow(&mut self, bytes: usize) {
        let expected = std::mem::take(&mut self.expected);
        self.resize(self.amount - expected + bytes);
    }

    fn resize(&mut self, amount: usize) {
        let before = std::mem::replace(&mut self.amount, amount);
        for sum in std::iter::once(&self.budget.used).chain(self.account.as_deref()) {
            if amount >= before {
                sum.fetch_add(amount - before, Relaxed)
            } else {
                sum.subtract(before - amount, Relaxed)
            };
        }
    }
}

impl Drop for BudgetPermit {
    fn drop(&mut self) {
        self.resize(0);
    }
}
