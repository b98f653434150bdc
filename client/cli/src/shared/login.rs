//! Labels a client with the user's login name, for the history and for temporary nodes. Nodes do not verify the name.

use dtkv_client::{Client, ClientBuilder};

/// A builder whose label is the login name. A named owner overrides the label.
pub fn client_builder() -> ClientBuilder {
    Client::builder().label(login_name().unwrap_or_default())
}

/// The login name from the environment. It does not fall back to the account: without a login, as in a container, that
/// is a shared one like `root`, which identifies nobody.
fn login_name() -> Option<String> {
    let mut names = ["LOGNAME", "USER"].into_iter().filter_map(|variable| std::env::var(variable).ok());
    names.find(|name| !name.is_empty())
}
