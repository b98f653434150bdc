//! The worker process that runs one seed, with a watchdog thread.
//!
//! Dependencies read the clock and ask for random numbers too: hash maps, `select!`, HTTP/2, UUIDs. So this program replaces
//! `clock_gettime` and `getrandom` of the C library, and the product needs no seam for either.
//!
//! The tuned program has no atomic instructions. So the watchdog may only read what the seed's thread writes.

use super::job::Job;
use anyhow::{Result, bail};
use dtkv_node_base::planted::Plot;
use dtkv_simulation::time;
use dtkv_simulation::trace::Detail;
use rand::SeedableRng;
use rand::rngs::StdRng;
use std::time::Duration;

const STACK_BYTES: usize = 64 << 20;
/// A tick that takes this many real seconds counts as hung. The limit is high because the checks of all histories run
/// in the last tick.
const TICK_SECONDS_MAX: f64 = 60.0;

pub fn run(job: Job, detail: Detail) -> Result<bool> {
    let directory = std::env::temp_dir().join(format!("dtkv-simulation-{}", std::process::id()));
    mad_turmoil::rand::set_rng(StdRng::seed_from_u64(job.seed));
    let files = directory.clone();
    // A new thread, because this one may already have taken the keys for its hash maps.
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(move || {
        let clocks = mad_turmoil::time::SimClocksGuard::init();
        Plot::here().plant_all(&job.mistakes);
        let report = std::panic::catch_unwind(|| dtkv_simulation::run::run(job.plan(), detail, &files));
        drop(clocks);
        let _ = std::fs::remove_dir_all(&files);
        match report {
            Ok(report) => eprintln!("{}", serde_json::json!(report)),
            Err(_) => eprintln!("the simulation itself has panicked"),
        }
        std::process::exit(0);
    })?;
    let mut last = time::tick();
    let mut seconds = 0.0;
    // No timeout while tracing: the reader of the output may block the run for any time.
    while (seconds < TICK_SECONDS_MAX || detail > Detail::None) && !thread.is_finished() {
        let waited = seconds_in_run_queue();
        std::thread::sleep(Duration::from_secs(1));
        seconds += 1.0 - (seconds_in_run_queue() - waited);
        if std::mem::replace(&mut last, time::tick()) != last {
            seconds = 0.0;
        }
    }
    let _ = std::fs::remove_dir_all(&directory);
    bail!("a task loops or blocks at {}; --trace shows what came before", time::show(time::tick()))
}

/// How long the threads of this process have waited for a core. The watchdog subtracts that, so that a busy machine
/// does not fail a seed.
fn seconds_in_run_queue() -> f64 {
    let threads = std::fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    let waited = |thread: std::fs::DirEntry| {
        let figures = std::fs::read_to_string(thread.path().join("schedstat")).ok()?;
        figures.split(' ').nth(1)?.parse::<f64>().ok()
    };
    threads.filter_map(waited).sum::<f64>() / 1e9
}
