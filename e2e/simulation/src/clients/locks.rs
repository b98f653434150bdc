//! Competes for a lock, and makes fenced writes under it, sometimes after the lock has expired.

use super::Program;
use crate::plan::log_uniform;
use crate::time::{self, Ms};
use crate::trace::{self, ProcessId, reach, require};
use dtkv_client::v1::Code;

#[derive(Default)]
pub(super) struct Locks {
    grants: Vec<Grant>,
    /// The index and fencing token of each guarded write.
    writes: Vec<(u64, u64)>,
}

/// A time in which the lock reported itself as held to a client.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Grant {
    token: u64,
    from: Ms,
    until: Ms,
    holder: ProcessId,
}

/// Records a grant when its holder releases the lock, or is killed.
struct Holding<'a>(&'a Program, Grant);

impl Drop for Holding<'_> {
    fn drop(&mut self) {
        let grant = Grant { until: self.1.until.min(time::now()), ..self.1 };
        self.0.records.locks.borrow_mut().grants.push(grant);
    }
}

pub(super) async fn work(program: Program) {
    let lock = program.first_group().lock(program.first_group().key("lock")).expect("it is the only one");
    while let Some(group) = program.next_active_group(2_000, || program.first_group()).await {
        let hold = log_uniform(&mut rand::rng(), 500, 10_000);
        let wait = rand::random_range(0..3) * 4_000;
        let granted = lock.try_lock(time::ms(hold), time::ms(wait)).await;
        let Ok(Some(token)) = program.answered("a request for the lock", granted) else { continue };
        let from = time::now();
        let left = lock.lease_left().as_millis() as Ms;
        let grant =
            Grant { token: token.fencing_token(), from, until: from + left, holder: trace::running() };
        let holding = Holding(&program, grant);
        for _ in 0..2 {
            time::sleep(rand::random_range(0..hold * 3 / 4)).await;
            match group.guarded(&token).put(group.key("guarded"), "v").await {
                Err(error) if error.code() == Some(Code::Fenced) => trace::reach(reach::FENCED),
                result => {
                    if let Ok(written) = program.answered("a guarded put", result) {
                        program
                            .records
                            .locks
                            .borrow_mut()
                            .writes
                            .push((written.index, token.fencing_token()));
                    }
                }
            }
        }
        drop(holding);
        let _ = program.answered("an unlock", lock.unlock().await);
    }
}

/// Waits until the lock is granted, after all other holders have released it.
pub(super) async fn take_once(program: &Program) {
    trace::event("waiting for the lock");
    // This process has competed too, and a client allows only one object for a lock, so wait until that one is dropped.
    let lock = loop {
        match program.first_group().lock(program.first_group().key("lock")) {
            Ok(lock) => break lock,
            Err(_) => time::sleep(200).await,
        }
    };
    while !matches!(lock.try_lock(time::ms(1_000), time::ms(5_000)).await, Ok(Some(_))) {
        time::sleep(200).await;
    }
}

impl Locks {
    pub fn verify(&mut self) {
        self.grants.sort_unstable();
        for [earlier, later] in self.grants.array_windows() {
            let is_alone = if earlier.token == later.token {
                earlier.holder == later.holder
            } else {
                earlier.until <= later.from || earlier.until <= earlier.from
            };
            require!(is_alone, "a lock has one holder", "{earlier:?} and {later:?}");
        }
        self.writes.sort_unstable();
        for [(_, earlier), (index, later)] in self.writes.array_windows() {
            require!(
                earlier <= later,
                "old tokens are fenced",
                "token {later} wrote at {index}, after token {earlier}"
            );
        }
    }
}
