//! Works again and again while it has one of a limited number of permits. Prints when each piece of work began and ended.

use dtkv_client::{Group, LockGuard};
use dtkv_examples::{Result, arguments, connect, report};
use std::process::ExitCode;
use std::time::{Duration, UNIX_EPOCH};
use tokio::task::JoinSet;

const TTL: Duration = Duration::from_secs(5);

#[tokio::main]
async fn main() -> ExitCode {
    report(run().await)
}

async fn run() -> Result {
    let [name, permits, work_ms] = arguments(["NAME", "PERMITS", "WORK_MS"])?;
    let work = Duration::from_millis(work_ms.parse()?);
    let store = connect().await?;
    loop {
        let permit = acquire(&store, &name, permits.parse()?).await?;
        let began = UNIX_EPOCH.elapsed()?;
        tokio::select! {
            () = tokio::time::sleep(work) => {}
            _ = permit.lost() => continue,
        }
        let ended = UNIX_EPOCH.elapsed()?;
        // This fails if the permit was lost meanwhile.
        match permit.release().await {
            Ok(()) => println!("worked {} {}", began.as_micros(), ended.as_micros()),
            Err(error) => eprintln!("{error}"),
        }
    }
}

/// Each permit is a lock. Contenders queue at a gate, and only the first of them waits for all permits at once.
async fn acquire(store: &Group, name: &str, permits: u32) -> Result<LockGuard> {
    let _gate = store.acquire(format!("{name}.gate"), TTL).await?;
    let mut attempts = JoinSet::new();
    for number in 0..permits {
        let store = store.clone();
        let key = format!("{name}.permit-{number}");
        attempts.spawn(async move { store.acquire(key, TTL).await });
    }
    // Dropping the other attempts leaves their queues, and releases what they have got.
    let first = attempts.join_next().await.ok_or("a semaphore needs at least one permit")?;
    Ok(first??)
}
