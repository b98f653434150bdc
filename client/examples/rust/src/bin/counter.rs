//! Increments a counter with optimistic concurrency, and prints each new number.

use dtkv_client::v1::Code;
use dtkv_client::{Group, PutOptions};
use dtkv_examples::{Result, arguments, connect, report};
use std::process::ExitCode;
use std::time::Duration;

#[tokio::main]
async fn main() -> ExitCode {
    report(run().await)
}

async fn run() -> Result {
    let [key, pause_ms] = arguments(["KEY", "PAUSE_MS"])?;
    let pause = Duration::from_millis(pause_ms.parse()?);
    let store = connect().await?;
    loop {
        println!("{}", increment(&store, &key).await?);
        tokio::time::sleep(pause).await;
    }
}

/// Returns the new number.
async fn increment(store: &Group, key: &str) -> Result<u64> {
    loop {
        let (number, index) = read(store, key).await?;
        let options = PutOptions { create_parents: true, expect_index: Some(index) };
        match store.put_with(key, (number + 1).to_string(), options).await {
            Ok(_) => return Ok(number + 1),
            // A mismatch comes from another client, never from a retry.
            Err(error) if error.code() == Some(Code::CasMismatch) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

/// Returns the number and its update index. Both are 0 if the key is missing.
async fn read(store: &Group, key: &str) -> Result<(u64, u64)> {
    let Some(node) = store.get(key).await? else { return Ok((0, 0)) };
    let value = node.value.unwrap_or_default();
    Ok((str::from_utf8(&value)?.parse()?, node.update_index))
}
