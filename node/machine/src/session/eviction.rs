//! Keeps the table within its limits: evicts answers and sessions in LRU order, and drops what has expired.

use super::{ClientId, Sessions, UNCOUNTED_BYTES, client};
use dtkv_node_base::disk_format::{FORMAT_MARKERS, FORMAT_RULES_IN_ENTRY};
use dtkv_node_base::planted::{self, Mistake};

/// The most idle sessions and markers that one trim drops.
const TRIMMED_AT_ONCE: usize = 4_096;

impl Sessions {
    /// Drops some idle sessions and markers, then evicts until the sessions take at most `bytes_max`.
    pub fn trim(&mut self, clock_ms: u64, bytes_max: u64) {
        self.forget_idle(clock_ms, TRIMMED_AT_ONCE);
        let is_too_large = |all: &Sessions| all.session_bytes() > bytes_max;
        if self.format >= FORMAT_MARKERS {
            // Evict whichever takes more, the sessions themselves or their answers. So many idempotency keys do not cost
            // a busy client its answers in flight, and a few large reads do not cost all keys theirs.
            let overhead_bytes = client::OVERHEAD_BYTES as u64 + UNCOUNTED_BYTES;
            self.evict_sessions(|all| is_too_large(all) && all.len() as u64 * overhead_bytes > bytes_max / 2);
            self.drop_answers(is_too_large);
            self.evict_sessions(is_too_large);
        } else {
            self.drop_answers(is_too_large);
        }
        self.clients.shrink_to(2 * self.clients.len());
    }

    /// Whether a trim would drop an idle session or marker at this value of the group clock.
    pub fn has_idle(&self, clock_ms: u64) -> bool {
        self.first_idle(clock_ms).is_some()
    }

    fn first_idle(&self, clock_ms: u64) -> Option<ClientId> {
        let idle = self.lru.oldest().filter(|(_, used_ms)| used_ms + self.bounds.idle_ms <= clock_ms);
        idle.map(|(id, _)| id).or_else(|| self.markers.first_expired(clock_ms))
    }

    pub(super) fn forget_idle(&mut self, clock_ms: u64, limit: usize) {
        for _ in 0..limit {
            let Some(id) = self.first_idle(clock_ms) else { return };
            self.forget(&id);
        }
    }

    /// Evicts large answers until the table is within its limit of bytes.
    pub(super) fn drop_answers_over_limit(&mut self) {
        if self.format >= FORMAT_RULES_IN_ENTRY && !planted::has(Mistake::SessionDroppedForBytes) {
            self.drop_answers(|all| all.bytes > all.bounds.bytes);
        }
    }

    /// Evicts sessions until the table is within its limits.
    pub(crate) fn evict_over_limit(&mut self) {
        debug_assert_eq!(self.lru.count(), self.clients.len(), "each session must have one last use");
        self.evict_sessions(|all| {
            all.len() - all.lru.pinned() > all.bounds.clients || all.bytes > all.bounds.bytes
        });
    }

    /// Shrinks the sessions that take more than an equal share.
    fn drop_answers(&mut self, is_too_large: impl Fn(&Sessions) -> bool) {
        while is_too_large(self) {
            let Some((_, id)) = self.large.pop_first() else { return };
            self.mark_changed(&id);
            if let Some(client) = self.clients.get_mut(&id) {
                self.bytes -= client.shrink_to(self.bounds.share());
            }
        }
    }

    fn evict_sessions(&mut self, is_too_large: impl Fn(&Sessions) -> bool) {
        while is_too_large(self) {
            let Some((id, used_ms)) = self.lru.oldest_unpinned() else { return };
            let marker = self.clients.get(&id).and_then(|client| client.marker());
            self.forget(&id);
            if self.format < FORMAT_MARKERS {
                self.suspect_until_ms = self.suspect_until_ms.max(used_ms + self.bounds.idle_ms);
            } else if let Some(marker) = marker.filter(|_| !planted::has(Mistake::MarkerNotKept)) {
                self.markers.insert(id, marker);
            }
        }
    }

    /// Removes the session or the marker of a client.
    pub(super) fn forget(&mut self, id: &ClientId) {
        self.mark_changed(id);
        let Some(client) = self.clients.remove(id) else { return self.markers.remove(id) };
        self.bytes -= client.bytes();
        self.lru.remove(*id, &client);
        self.large.remove(&(client.used.index, *id));
    }
}
