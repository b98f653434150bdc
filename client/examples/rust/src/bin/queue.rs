//! A worker of a queue. It takes jobs from `NAME.jobs`, and puts their results into `NAME.results`.

use dtkv_client::v1::Code;
use dtkv_client::{Group, ListOptions, LockGuard, TxnOp};
use dtkv_examples::{Result, arguments, connect, report};
use std::process::ExitCode;
use std::time::Duration;

const TTL: Duration = Duration::from_secs(5);
/// Workers choose among so many of the first jobs, so this should exceed their number.
const JOBS_AT_ONCE: u32 = 64;

#[tokio::main]
async fn main() -> ExitCode {
    report(run().await)
}

async fn run() -> Result {
    let [name, work_ms] = arguments(["NAME", "WORK_MS"])?;
    let work = Duration::from_millis(work_ms.parse()?);
    let store = connect().await?;
    // Reports new jobs, and claims that end.
    let mut changes = store.watch(&name);
    loop {
        match claim(&store, &name).await? {
            Some((id, claim)) => process(&store, &name, &id, claim, work).await?,
            None => drop(changes.next().await?),
        }
    }
}

/// Locks the first job that no other worker has, and returns its id.
async fn claim(store: &Group, name: &str) -> Result<Option<(String, LockGuard)>> {
    let jobs = children(store, &format!("{name}.jobs"), JOBS_AT_ONCE).await?;
    // A claim that is bound to fail would cost a write.
    let claimed = children(store, &format!("{name}.claims"), 0).await?;
    for id in jobs.into_iter().filter(|id| !claimed.contains(id)) {
        if let Some(claim) = store.try_acquire(format!("{name}.claims.{id}"), TTL).await? {
            return Ok(Some((id, claim)));
        }
    }
    Ok(None)
}

async fn process(store: &Group, name: &str, id: &str, claim: LockGuard, work: Duration) -> Result {
    let job_key = format!("{name}.jobs.{id}");
    // Another worker may have finished the job since it was listed.
    let Some(job) = store.get(&job_key).await? else { return Ok(()) };
    tokio::time::sleep(work).await;
    let result = job.value.unwrap_or_default().to_ascii_uppercase();

    // Both happen or neither, and only while this worker has the claim and the job is unchanged.
    let remove_job = TxnOp::remove(&job_key).expect_index(job.update_index);
    let put_result = TxnOp::put(format!("{name}.results.{id}"), result).create_parents();
    match store.guarded(claim.token()).txn().then(remove_job).then(put_result).commit().await {
        Ok(_) => println!("done {id}"),
        Err(error) if matches!(error.code(), Some(Code::Fenced | Code::CasMismatch)) => {
            eprintln!("{id}: {error}")
        }
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

/// The names in a directory, sorted.
async fn children(store: &Group, directory: &str, limit: u32) -> Result<Vec<String>> {
    let page =
        match store.list(directory, ListOptions { limit, keys_only: true, ..ListOptions::default() }).await {
            Err(error) if error.code() == Some(Code::NotFound) => return Ok(Vec::new()),
            page => page?,
        };
    let names = page.nodes.iter().map(|node| String::from_utf8_lossy(&node.key[directory.len() + 1..]));
    Ok(names.map(String::from).collect())
}
