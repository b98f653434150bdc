//! `console`: runs the relay of `dtkv console` through forwarded ports.

use crate::args::{Global, Login};
use crate::error::{CommandError, Exit};
use crate::kubernetes::Kubernetes;
use crate::store::Store;
use dtkv_cli::console::{Console, ConsoleArgs};
use dtkv_cli::login::client_builder;

pub async fn run(
    kubernetes: &Kubernetes,
    global: &Global,
    name: Option<&str>,
    login: &Login,
    args: &ConsoleArgs,
) -> Result<Exit, CommandError> {
    let objects = kubernetes.objects(name).await?;
    let advice = format!("kubectl dtkv status {} shows the state of the cluster.", objects.name());
    if objects.pod_ids().is_empty() {
        return Err(
            CommandError::failed(format!("{} has no pods to connect to", objects.name())).with_advice(advice)
        );
    }
    let store = Store::open_renewing(kubernetes, &objects, global, login, client_builder()).await?;
    let console = Console::connect(store.client(), global.timeout()).await;
    let console = console.map_err(|e| {
        CommandError { exit: Exit::from(&e), message: store.why(e.message()) }.with_advice(advice)
    })?;
    console.run(args, global.output).await.map_err(|e| CommandError::failed(e.to_string()))?;
    Ok(Exit::Done)
}
