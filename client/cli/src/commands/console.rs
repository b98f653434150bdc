//! `dtkv console`: runs the relay with the settings of the command line.

use crate::context;
use crate::settings::Settings;
use dtkv_cli::console::{Console, ConsoleArgs};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_cli::login::client_builder;
use dtkv_client::Client;
use dtkv_client::v1::failure::Reason;

pub async fn run(settings: &Settings, args: &ConsoleArgs) -> Result<Exit, CommandError> {
    // Connect lazily, because the nodes may refuse a user who has not yet entered a token in the browser.
    let client = context::configured(client_builder(), settings).await?.connect_lazily(&settings.endpoints);
    run_with(client.map_err(|e| context::advised(e, settings))?, settings, args).await
}

/// Uses a client that may already know the nodes.
pub async fn run_with(client: Client, settings: &Settings, args: &ConsoleArgs) -> Result<Exit, CommandError> {
    let console = Console::connect(client, settings.timeout).await.map_err(|e| match e.reason() {
        // The nodes are too old.
        Reason::Precondition => CommandError::failed(e.message()),
        _ => context::advised(e, settings),
    })?;
    console.run(args, settings.layout).await.map_err(|e| CommandError::failed(e.to_string()))?;
    Ok(Exit::Done)
}
