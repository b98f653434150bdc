//! Keeps a service registered for as long as this process runs.

use dtkv_client::Registration;
use dtkv_examples::{Result, arguments, connect, report, shutdown};
use std::process::ExitCode;
use std::time::Duration;

#[tokio::main]
async fn main() -> ExitCode {
    report(run().await)
}

async fn run() -> Result {
    let [key, address] = arguments(["KEY", "ADDRESS"])?;
    let shutdown = shutdown()?;
    let store = connect().await?;
    let registration = store.register(key, address, Duration::from_secs(10)).await?;
    tokio::select! {
        result = print_losses(&registration) => result?,
        () = shutdown => {}
    }
    Ok(registration.release().await?)
}

async fn print_losses(registration: &Registration) -> Result {
    loop {
        println!("registered");
        eprintln!("lost: {}", registration.lost().await);
        // The client registers again by itself.
        registration.registered().await?;
    }
}
