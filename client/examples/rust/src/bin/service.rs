//! Registers itself and follows its configuration.

use dtkv_client::names::escape;
use dtkv_examples::{Result, arguments, connect, report, shutdown};
use serde::Deserialize;
use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

#[derive(Deserialize)]
struct Config {
    greeting: String,
}

#[tokio::main]
async fn main() -> ExitCode {
    report(run().await)
}

async fn run() -> Result {
    let [name, address] = arguments(["NAME", "ADDRESS"])?;
    let mut shutdown = pin!(shutdown()?);
    let store = connect().await?;
    let key = format!("services.{}", escape(name));
    let registration = store.register(key, address, Duration::from_secs(10)).await?;

    let mut cache = store.cache("config").await?;
    let mut snapshot = cache.snapshot();
    loop {
        match snapshot.deserialize::<Config>() {
            Ok(config) => println!("greeting: {}", config.greeting),
            Err(error) => eprintln!("the configuration is not valid: {error}"),
        }
        tokio::select! {
            changed = cache.changed() => snapshot = changed,
            () = &mut shutdown => return Ok(registration.release().await?),
        }
    }
}
