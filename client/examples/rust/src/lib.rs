//! What the examples share.

use dtkv_client::{Client, Group};
use std::process::ExitCode;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

/// The result of an example.
pub type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Connects to `DTKV_ENDPOINTS`, and returns the keyspace in `DTKV_KEYSPACE`. Calls wait for up to a minute, which outlasts
/// elections and restarts.
pub async fn connect() -> Result<Group> {
    let client = Client::builder().request_timeout(Duration::from_secs(60)).connect_from_env().await?;
    Ok(client.store_from_env()?)
}

/// The arguments of the program, which must be as many as these names.
pub fn arguments<const N: usize>(names: [&str; N]) -> Result<[String; N]> {
    let given: Vec<String> = std::env::args().skip(1).collect();
    given.try_into().map_err(|_| format!("the arguments are: {}", names.join(" ")).into())
}

/// Returns a future that waits for SIGINT or SIGTERM.
pub fn shutdown() -> Result<impl Future<Output = ()>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    })
}

/// Prints an error as a sentence; `main` would print its `Debug` form.
pub fn report(result: Result) -> ExitCode {
    let Err(error) = result else { return ExitCode::SUCCESS };
    eprintln!("{error}");
    ExitCode::FAILURE
}
