//! Names the person behind a command, for the history and for the labels of temporary nodes. Nodes do not verify the name.

use dtkv_client::{Client, ClientBuilder};

/// A builder whose label is the login name. An owner with a name replaces it.
pub fn client_builder() -> ClientBuilder {
    Client::builder().label(login_name().unwrap_or_default())
}

/// Without a login, as in a container, the account is a shared one like `root`, which would name nobody.
fn login_name() -> Option<String> {
    let mut names = ["LOGNAME", "USER"].into_iter().filter_map(|variable| std::env::var(variable).ok());
    names.find(|name| !name.is_empty())
}
