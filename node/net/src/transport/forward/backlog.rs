//! Chooses the connection for each forwarded write.
//!
//! A fair queue cannot reorder the megabytes in the buffers of HTTP/2 and TCP, which take seconds on a narrow link. So while
//! the lane has a backlog of writes, small ones take the bypass. Each keyspace may have only a few bytes there, which keeps
//! the buffers of the bypass short.

use crate::transport::fair_queue::FlowId;
use dtkv_node_base::ids::GroupId;
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use std::hash::Hash;
use std::sync::Arc;

/// More unanswered bytes than this are a backlog. They take 50 ms at 10 Mbit/s.
const BACKLOG_BYTES: usize = 64 << 10;
/// A larger write would delay the others on the bypass.
const SMALL_BYTES_MAX: usize = 16 << 10;

/// A client's write that is about to be forwarded.
#[derive(Clone, Copy, Debug)]
pub struct ForwardedWrite {
    /// The group that it writes to.
    pub group: GroupId,
    /// Its encoded size.
    pub bytes: usize,
    /// Whether it may renew a TTL or a lock. Only such a write overtakes the backlog of its own group.
    pub may_renew: bool,
}

/// Whether a write can take the bypass.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Bypass {
    Unusable,
    Usable,
    /// Also without a backlog of writes.
    Preferred,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Path {
    /// The lane, ahead of any backlog.
    Lane,
    /// The lane, as part of a backlog.
    Backlog,
    Bypass,
}

/// The bytes of the unanswered writes to one peer.
#[derive(Debug, Default)]
pub(in crate::transport) struct Backlog(Mutex<Unanswered>);

#[derive(Debug, Default)]
struct Unanswered {
    on_lane: usize,
    in_backlog: FxHashMap<GroupId, usize>,
    on_bypass: FxHashMap<FlowId, usize>,
}

/// Counts a write until it is dropped.
pub(super) struct Reservation {
    backlog: Arc<Backlog>,
    write: ForwardedWrite,
    path: Path,
}

impl Backlog {
    pub(super) fn reserve(self: &Arc<Self>, write: ForwardedWrite, bypass: Bypass) -> Reservation {
        let mut unanswered = self.0.lock();
        let path = unanswered.choose(write, bypass);
        unanswered.update(write.group, path, |bytes| bytes + write.bytes);
        Reservation { backlog: self.clone(), write, path }
    }
}

impl Unanswered {
    fn choose(&self, write: ForwardedWrite, bypass: Bypass) -> Path {
        let is_wanted =
            bypass == Bypass::Preferred || (bypass == Bypass::Usable && self.on_lane > BACKLOG_BYTES);
        let may_overtake = write.may_renew || !self.in_backlog.contains_key(&write.group);
        let on_bypass = self.on_bypass.get(&FlowId::of(write.group.0)).copied().unwrap_or(0);
        let fits = write.bytes <= SMALL_BYTES_MAX && on_bypass + write.bytes <= BACKLOG_BYTES;
        if is_wanted && may_overtake && fits {
            return Path::Bypass;
        }
        if self.on_lane + write.bytes > BACKLOG_BYTES { Path::Backlog } else { Path::Lane }
    }

    /// Applies a change to each count that includes the writes of this group on this path.
    fn update(&mut self, group: GroupId, path: Path, change: impl Fn(usize) -> usize) {
        if path != Path::Bypass {
            self.on_lane = change(self.on_lane);
        }
        match path {
            Path::Lane => {}
            Path::Backlog => update_count(&mut self.in_backlog, group, change),
            Path::Bypass => update_count(&mut self.on_bypass, FlowId::of(group.0), change),
        }
    }
}

/// Keeps no count of zero, so that the map stays bounded.
fn update_count<K: Eq + Hash>(counts: &mut FxHashMap<K, usize>, key: K, change: impl Fn(usize) -> usize) {
    let count = change(counts.remove(&key).unwrap_or(0));
    if count > 0 {
        counts.insert(key, count);
    }
}

impl Reservation {
    pub fn takes_bypass(&self) -> bool {
        self.path == Path::Bypass
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let ForwardedWrite { group, bytes, .. } = self.write;
        self.backlog.0.lock().update(group, self.path, |count| count - bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(group: u32, bytes: usize) -> ForwardedWrite {
        ForwardedWrite { group: GroupId(group), bytes, may_renew: false }
    }

    #[test]
    fn small_writes_take_the_bypass_only_while_other_groups_have_a_backlog() {
        let backlog = Arc::new(Backlog::default());
        let reserve = |write| backlog.reserve(write, Bypass::Usable);
        let (earlier, upload) = (reserve(write(2, 100)), reserve(write(1, 500_000)));
        assert!(!earlier.takes_bypass() && !upload.takes_bypass());
        assert!(reserve(write(2, 100)).takes_bypass());
        assert!(!reserve(write(2, SMALL_BYTES_MAX + 1)).takes_bypass());
        assert!(!backlog.reserve(write(2, 100), Bypass::Unusable).takes_bypass());
        drop(upload);
        assert!(!reserve(write(2, 100)).takes_bypass());
    }

    #[test]
    fn only_a_renewal_overtakes_the_backlog_of_its_own_group() {
        let backlog = Arc::new(Backlog::default());
        let reserve = |write| backlog.reserve(write, Bypass::Usable);
        let _upload = reserve(write(1, 500_000));
        assert!(!reserve(write(1, 100)).takes_bypass());
        assert!(reserve(ForwardedWrite { may_renew: true, ..write(1, 100) }).takes_bypass());
    }

    #[test]
    fn one_keyspace_cannot_fill_the_bypass() {
        let backlog = Arc::new(Backlog::default());
        let reserve = |group| backlog.reserve(write(group, SMALL_BYTES_MAX), Bypass::Preferred);
        let flood = [1; 6].map(reserve);
        assert_eq!(flood.each_ref().map(Reservation::takes_bypass), [true, true, true, true, false, false]);
        assert!(reserve(2).takes_bypass());
        drop(flood);
        let left = backlog.0.lock();
        assert!(left.on_lane == 0 && left.in_backlog.is_empty() && left.on_bypass.is_empty());
    }
}
