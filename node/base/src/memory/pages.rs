//! Makes the allocator return the pages that have become free.
//!
//! mimalloc gives each thread pages of its own, and only that thread can return them. It does so after every 10,000
//! allocations that miss its fast path, so a node that refuses writes would keep them for ever. The function that does it at
//! once cannot be called from safe code.

use std::hint::black_box;
use tokio::task::JoinSet;

/// The default of mimalloc's option `generic_collect`.
const ALLOCATIONS: usize = 10_000;
/// After this many, a thread takes back what other threads have freed for it. mimalloc 2 hard-codes this number.
const RECLAIM_ALLOCATIONS: usize = 100;
/// Too large for the fast path.
const BYTES: usize = 2 << 10;
/// Blocking threads are used in rotation, so a few at a time soon reach all. They own the pages of the states that they
/// loaded.
const BLOCKING_THREADS: usize = 4;

/// Makes the threads of the runtime return their free pages, in a fraction of a millisecond each. It may miss some
/// threads, so call it regularly.
pub async fn release_pages() {
    if dtkv_host::is_simulated() {
        return;
    }
    let threads = tokio::runtime::Handle::current().metrics().num_workers();
    let mut tasks: JoinSet<()> = (0..2 * threads).map(|_| async { release_own_pages() }).collect();
    (0..BLOCKING_THREADS).for_each(|_| drop(tasks.spawn_blocking(release_own_pages)));
    while tasks.join_next().await.is_some() {}
}

/// Lets this thread reuse the buffers that it has handed to other threads, once those have freed them. Without it, a thread
/// that allocates nothing else keeps a hundred of them, however large. Takes a few microseconds.
pub fn reclaim_buffers() {
    allocate(RECLAIM_ALLOCATIONS);
}

fn release_own_pages() {
    allocate(ALLOCATIONS);
}

fn allocate(times: usize) {
    (0..times).for_each(|_| drop(black_box(Vec::<u8>::with_capacity(BYTES))));
}
