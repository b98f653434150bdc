//! Chooses the connection for each forwarded write, to avoid head-of-line blocking.
//!
//! A fair queue cannot reorder the megabytes in the buffers of HTTP/2 and TCP, which take seconds on a slow link. So
//! while the lane has a backlog of writes, small writes take the bypass. Each keyspace may have only a few bytes there,
//! which keeps the buffers of the bypass short.
//!
//! A write is *abandoned* if it was sent and its caller no longer waits for the answer. It may still arrive, so the
//! later writes of its group follow it on the same connection. Small renewals do not, or the uploads of another
//! keyspace could make locks expire.

use super::LARGE_BYTES_MIN;
use dtkv_node_base::clock;
use dtkv_node_base::ids::{FlowId, GroupId};
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use std::hash::Hash;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

/// More unanswered bytes than this are a backlog. They take 50 ms at 10 Mbit/s.
const BACKLOG_BYTES: usize = 64 << 10;
/// A larger write would delay the others on the bypass.
const SMALL_BYTES_MAX: usize = 16 << 10;

/// A client's write that is about to be forwarded.
#[derive(Clone, Copy, Debug)]
pub struct ForwardedWrite {
    pub group: GroupId,
    /// The encoded size.
    pub bytes: usize,
    /// Whether the write may renew a TTL or a lock. Only such a write overtakes the backlog of its own group.
    pub may_renew: bool,
    /// Whether the write may read values. Its answer can be large then, so it never takes the bypass.
    pub may_read: bool,
    /// Decides which abandoned writes this one must follow.
    pub kind: WriteKind,
}

/// The kinds of writes that have different ordering rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteKind {
    /// A frame of a stream, whose writes keep their order.
    Frame,
    /// A try-lock.
    TryLock,
    /// An unlock, or the drop of an owner.
    Release,
    /// Any other call.
    Other,
}

impl ForwardedWrite {
    pub(super) fn is_small_renewal(&self) -> bool {
        self.may_renew && self.bytes < LARGE_BYTES_MIN
    }

    /// The key of the byte budget on the bypass. Small renewals have their own, so that other writes of the keyspace
    /// cannot crowd them out.
    fn budget_key(&self) -> (FlowId, bool) {
        (FlowId::of(self.group.0), self.is_small_renewal())
    }
}

/// Whether a write can take the bypass.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Bypass {
    Unusable,
    Usable,
    /// Use the bypass even without a backlog of writes.
    Preferred,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Path {
    /// The lane. Later writes of the group may still take the bypass.
    Lane,
    /// The lane, as part of a backlog, because the write did not fit on the bypass.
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
    on_bypass: FxHashMap<(FlowId, bool), usize>,
    abandoned_on_lane: Abandoned,
    /// The releases among the writes in `abandoned_on_lane`.
    releases_on_lane: Abandoned,
    abandoned_on_bypass: Abandoned,
}

/// When each group last abandoned a write on one connection.
type Abandoned = FxHashMap<GroupId, Instant>;

/// Counts a write until it is dropped.
pub(super) struct Reservation {
    backlog: Arc<Backlog>,
    write: ForwardedWrite,
    path: Path,
    is_in_flight: AtomicBool,
}

impl Backlog {
    pub(super) fn reserve(self: &Arc<Self>, write: ForwardedWrite, bypass: Bypass) -> Reservation {
        let mut unanswered = self.0.lock();
        let path = unanswered.choose(write, bypass);
        unanswered.update(write, path, |bytes| bytes + write.bytes);
        Reservation { backlog: self.clone(), write, path, is_in_flight: AtomicBool::new(false) }
    }

    /// Forgets the writes that were abandoned on each connection up to these times.
    pub(super) fn forget_abandoned(&self, lane: Option<Instant>, bypass: Option<Instant>) {
        let mut unanswered = self.0.lock();
        unanswered.abandoned_on_lane.retain(|_, at| Some(*at) > lane);
        unanswered.releases_on_lane.retain(|_, at| Some(*at) > lane);
        unanswered.abandoned_on_bypass.retain(|_, at| Some(*at) > bypass);
    }
}

impl Unanswered {
    fn choose(&self, write: ForwardedWrite, bypass: Bypass) -> Path {
        let on_bypass = self.on_bypass.get(&write.budget_key()).copied().unwrap_or(0);
        if write.bytes > SMALL_BYTES_MAX || on_bypass + write.bytes > BACKLOG_BYTES {
            return if self.on_lane + write.bytes > BACKLOG_BYTES { Path::Backlog } else { Path::Lane };
        }
        // Abandoned uploads still fill the buffers.
        let has_backlog = self.on_lane > BACKLOG_BYTES || !self.abandoned_on_lane.is_empty();
        let is_wanted = match bypass {
            Bypass::Unusable => false,
            Bypass::Usable => has_backlog || self.abandoned_on_bypass.contains_key(&write.group),
            Bypass::Preferred => true,
        };
        let must_follow =
            self.follows_abandoned(write) || (!write.may_renew && self.in_backlog.contains_key(&write.group));
        if is_wanted && !must_follow && !write.may_read { Path::Bypass } else { Path::Lane }
    }

    /// Whether a write has to stay behind one that was abandoned on the lane.
    fn follows_abandoned(&self, write: ForwardedWrite) -> bool {
        match write.kind {
            // A late release would end the lock while its owner believes that it holds it.
            WriteKind::TryLock if write.is_small_renewal() => {
                self.releases_on_lane.contains_key(&write.group)
            }
            WriteKind::Other if write.is_small_renewal() => false,
            _ => self.abandoned_on_lane.contains_key(&write.group),
        }
    }

    /// Applies a change to each count that includes this write on this path.
    fn update(&mut self, write: ForwardedWrite, path: Path, change: impl Fn(usize) -> usize) {
        if path != Path::Bypass {
            self.on_lane = change(self.on_lane);
        }
        match path {
            Path::Lane => {}
            Path::Backlog => update_count(&mut self.in_backlog, write.group, change),
            Path::Bypass => update_count(&mut self.on_bypass, write.budget_key(), change),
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

    /// Sets whether the write is in flight. If it is when the reservation is dropped, it counts as abandoned.
    pub fn set_in_flight(&self, is_in_flight: bool) {
        self.is_in_flight.store(is_in_flight, Ordering::Relaxed);
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let write = self.write;
        let mut unanswered = self.backlog.0.lock();
        unanswered.update(write, self.path, |count| count - write.bytes);
        if self.is_in_flight.load(Ordering::Relaxed) {
            let abandoned = match self.path {
                Path::Lane | Path::Backlog => &mut unanswered.abandoned_on_lane,
                Path::Bypass => &mut unanswered.abandoned_on_bypass,
            };
            let now = clock::now();
            abandoned.insert(write.group, now);
            if write.kind == WriteKind::Release && self.path != Path::Bypass {
                unanswered.releases_on_lane.insert(write.group, now);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(group: u32, bytes: usize) -> ForwardedWrite {
        ForwardedWrite {
            group: GroupId(group),
            bytes,
            may_renew: false,
            may_read: false,
            kind: WriteKind::Other,
        }
    }

    fn renewal(group: u32) -> ForwardedWrite {
        ForwardedWrite { may_renew: true, ..write(group, 100) }
    }

    #[test]
    fn only_its_own_group_follows_a_write_that_was_abandoned_on_the_lane() {
        let backlog = Arc::new(Backlog::default());
        backlog.reserve(write(1, 100), Bypass::Usable).set_in_flight(true);
        backlog.forget_abandoned(None, Some(clock::now()));
        assert!(!backlog.reserve(write(1, 100), Bypass::Preferred).takes_bypass());
        assert!(backlog.reserve(write(2, 100), Bypass::Usable).takes_bypass());
        backlog.forget_abandoned(Some(clock::now()), None);
        assert!(backlog.reserve(write(1, 100), Bypass::Preferred).takes_bypass());
    }

    #[test]
    fn small_renewals_overtake_an_abandoned_put_unless_they_are_in_a_frame() {
        let backlog = Arc::new(Backlog::default());
        let takes_bypass = |write| backlog.reserve(write, Bypass::Usable).takes_bypass();
        backlog.reserve(write(1, 20_000), Bypass::Usable).set_in_flight(true);
        assert!(takes_bypass(renewal(1)));
        assert!(takes_bypass(ForwardedWrite { kind: WriteKind::TryLock, ..renewal(1) }));
        assert!(!takes_bypass(ForwardedWrite { kind: WriteKind::Frame, ..renewal(1) }));
        assert!(!takes_bypass(ForwardedWrite { bytes: LARGE_BYTES_MIN, ..renewal(1) }));
    }

    #[test]
    fn a_try_lock_follows_an_abandoned_release() {
        let backlog = Arc::new(Backlog::default());
        let takes_bypass = |write| backlog.reserve(write, Bypass::Preferred).takes_bypass();
        let release = ForwardedWrite { kind: WriteKind::Release, ..write(1, 100) };
        let try_lock = ForwardedWrite { kind: WriteKind::TryLock, ..renewal(1) };
        backlog.reserve(release, Bypass::Usable).set_in_flight(true);
        assert!(!takes_bypass(try_lock) && takes_bypass(renewal(1)));
        backlog.forget_abandoned(Some(clock::now()), None);
        assert!(takes_bypass(try_lock));
    }

    #[test]
    fn small_writes_follow_one_that_was_abandoned_on_the_bypass() {
        let backlog = Arc::new(Backlog::default());
        let takes_bypass = |write| backlog.reserve(write, Bypass::Usable).takes_bypass();
        backlog.reserve(renewal(1), Bypass::Preferred).set_in_flight(true);
        assert!(takes_bypass(write(1, 100)));
        assert!(!takes_bypass(write(1, 500_000)) && !takes_bypass(write(2, 100)));
        backlog.forget_abandoned(None, Some(clock::now()));
        assert!(!takes_bypass(write(1, 100)));
    }

    #[test]
    fn a_steady_writer_returns_to_the_bypass_after_its_large_write() {
        let backlog = Arc::new(Backlog::default());
        let reserve = |write| backlog.reserve(write, Bypass::Usable);
        let _upload = reserve(write(1, 500_000));
        let large = reserve(write(2, 20_000));
        let follower = reserve(write(2, 100));
        assert!(!follower.takes_bypass());
        drop(large);
        assert!(reserve(write(2, 100)).takes_bypass());
    }

    #[test]
    fn a_write_that_reads_never_takes_the_bypass() {
        let backlog = Arc::new(Backlog::default());
        let reading = ForwardedWrite { may_read: true, ..renewal(1) };
        assert!(!backlog.reserve(reading, Bypass::Preferred).takes_bypass());
    }

    #[test]
    fn small_writes_take_the_bypass_only_while_other_groups_have_a_backlog() {
        let backlog = Arc::new(Backlog::default());
        let reserve = |write| backlog.reserve(write, Bypass::Usable);
        let earlier = reserve(write(2, 100));
        let upload = reserve(write(1, 500_000));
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
        assert!(reserve(renewal(1)).takes_bypass());
    }

    #[test]
    fn one_keyspace_cannot_fill_the_bypass() {
        let backlog = Arc::new(Backlog::default());
        let reserve = |group| backlog.reserve(write(group, SMALL_BYTES_MAX), Bypass::Preferred);
        let flood = [1; 6].map(reserve);
        assert_eq!(flood.each_ref().map(Reservation::takes_bypass), [true, true, true, true, false, false]);
        assert!(reserve(2).takes_bypass());
        assert!(backlog.reserve(renewal(1), Bypass::Preferred).takes_bypass());
        drop(flood);
        let left = backlog.0.lock();
        assert!(left.on_lane == 0 && left.in_backlog.is_empty() && left.on_bypass.is_empty());
    }
}
