//! Finds writes that rely on the fencing token of an [inherited](super::inherited) lock.
//!
//! The lost writes may have released that lock and fenced its token. Only the holder knows, and shows it by renewing the
//! lock. Until then, the token passes only for renewing or releasing the lock itself.
//!
//! A leader checks this before it proposes a write, so the refusal never enters the deduplication cache. The applied state
//! is enough for that, however far it lags: a generation begins with all its inherited tokens.

use super::ClientId;
use super::inherited::INHERITED;
use crate::tree::Tree;
use dtkv_contract::packed::txn::{Target, Txn};
use dtkv_contract::packed::{self, Kind, Op};

/// A fencing token, and the key of its lock.
type Grant<'a> = (u64, &'a [u8]);

/// The grants that these operations rely on, in guards and in the compares of transactions.
pub fn grants_relied_on(ops: &[u8]) -> impl Iterator<Item = Grant<'_>> {
    packed::ops(ops).flatten().flat_map(|op| {
        let is_on_lock = matches!(op.kind, Kind::TryLock | Kind::UpdateLease | Kind::Unlock);
        let guard = op.guard.filter(|(_, lock)| !(is_on_lock && op.key == *lock));
        let txn = (op.kind == Kind::Txn).then(|| Txn::read(op.value).ok()).flatten();
        let compares = txn.into_iter().flat_map(|txn| txn.compares);
        let of_tokens = compares.filter(|compare| compare.target == Target::LockToken);
        guard.into_iter().chain(of_tokens.filter_map(|compare| Some((compare.number()?, compare.key))))
    })
}

impl Tree {
    /// The key of an inherited lock whose token these operations rely on. A renewal among them counts, because a frame is
    /// refused as a whole, and that renewal would otherwise never arrive.
    pub fn unrenewed_lock<'o>(&self, ops: &'o [u8]) -> Option<&'o [u8]> {
        let is_unrenewed = |grant: &Grant<'_>| {
            self.inherited_holder(*grant).is_some_and(|holder| !renews(ops, *grant, holder))
        };
        grants_relied_on(ops).find(is_unrenewed).map(|(_, lock)| lock)
    }

    fn inherited_holder(&self, (token, lock): Grant<'_>) -> Option<ClientId> {
        let node = &self.slab[self.holder(self.find_own(lock)?)?];
        let ttl = node.ttl.as_ref()?;
        (ttl.ttl_index == INHERITED && node.lock_entry()?.token == token).then_some(ttl.owner)
    }
}

/// Whether the holder renews its grant in one of these operations.
fn renews(ops: &[u8], grant @ (_, lock): Grant<'_>, holder: ClientId) -> bool {
    let scope = packed::ops(ops).flatten().next().filter(|first| first.kind == Kind::Scope);
    let is_by_holder = |op: &Op<'_>| {
        op.session.or(scope.and_then(|scope| scope.session)).is_some_and(|(client, _)| client == holder)
    };
    packed::ops(ops).flatten().any(|op| {
        op.kind == Kind::UpdateLease
            && op.key == lock
            && op.guard.is_none_or(|guard| guard == grant)
            && is_by_holder(&op)
    })
}
