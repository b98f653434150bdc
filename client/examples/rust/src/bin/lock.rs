//! Competes for a lock, and writes its fencing token to a key whenever it wins.

use dtkv_client::v1::Code;
use dtkv_examples::{Result, arguments, connect, report, shutdown};
use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

#[tokio::main]
async fn main() -> ExitCode {
    report(run().await)
}

async fn run() -> Result {
    let [name, key] = arguments(["LOCK", "KEY"])?;
    let mut shutdown = pin!(shutdown()?);
    let store = connect().await?;
    loop {
        let lock = tokio::select! {
            lock = store.acquire(&name, Duration::from_secs(10)) => lock?,
            () = &mut shutdown => return Ok(()),
        };
        let token = lock.token().fencing_token();
        println!("acquired {token}");

        // The lock can expire while this process is paused. The guard makes that safe.
        let written = store.guarded(lock.token()).put(&key, token.to_string()).await;
        if let Err(error) = written
            && error.code() != Some(Code::Fenced)
        {
            return Err(error.into());
        }

        tokio::select! {
            _ = lock.lost() => println!("lost {token}"),
            () = &mut shutdown => return Ok(lock.release().await?),
        }
    }
}
