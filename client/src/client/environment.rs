//! The environment variables that all libraries read, and that the ConfigMap of a keyspace sets.

use super::{Client, ClientBuilder};
use crate::error::Error;
use crate::group::Group;

const DEFAULT_ENDPOINT: &str = "127.0.0.1:9332";
const UNNAMED: &str = "no keyspace or group is named; set DTKV_KEYSPACE, or DTKV_GROUP for a numbered group \
                       (up to 0.26.0, the default was group 1)";

impl Client {
    /// Connects with the default options to the endpoints of the environment; see [`ClientBuilder::connect_from_env`].
    ///
    /// # Errors
    /// See [`ClientBuilder::connect`].
    pub async fn from_env() -> Result<Client, Error> {
        Client::builder().connect_from_env().await
    }

    /// Returns the keyspace that `DTKV_KEYSPACE` names. Without one, it returns the numbered group in `DTKV_GROUP`.
    ///
    /// # Errors
    /// `InvalidRequest` if neither is set, or if `DTKV_GROUP` is not a number.
    pub fn store_from_env(&self) -> Result<Group, Error> {
        match variable("DTKV_KEYSPACE") {
            Some(name) => Ok(self.keyspace(name)),
            None => Ok(self.group(group_id(variable("DTKV_GROUP"))?)),
        }
    }
}

impl ClientBuilder {
    /// Connects to the endpoints in `DTKV_ADDRESS` or `DTKV_ENDPOINTS`, which are separated by commas. Without either, it
    /// connects to `127.0.0.1:9332`.
    ///
    /// # Errors
    /// See [`ClientBuilder::connect`].
    pub async fn connect_from_env(self) -> Result<Client, Error> {
        let list = variable("DTKV_ADDRESS").or_else(|| variable("DTKV_ENDPOINTS"));
        self.connect(endpoints(list)).await
    }
}

/// Reads an environment variable. An empty one counts as unset.
fn variable(name: &str) -> Option<String> {
    let value = std::env::var_os(name)?.to_string_lossy().trim().to_owned();
    (!value.is_empty()).then_some(value)
}

fn endpoints(list: Option<String>) -> Vec<String> {
    let entries = list.as_deref().unwrap_or(DEFAULT_ENDPOINT).split(',').map(str::trim);
    entries.filter(|entry| !entry.is_empty()).map(str::to_owned).collect()
}

fn group_id(text: Option<String>) -> Result<u32, Error> {
    let text = text.ok_or_else(|| Error::invalid(UNNAMED))?;
    let invalid =
        |_| Error::invalid(format!("DTKV_GROUP is {text:?}; set it to a number, or set DTKV_KEYSPACE"));
    text.parse().map_err(invalid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_may_have_blanks_and_a_last_comma_and_only_the_endpoints_have_a_default() {
        assert_eq!(endpoints(Some("a:1, b:2,".into())), ["a:1", "b:2"]);
        assert_eq!(endpoints(None), [DEFAULT_ENDPOINT]);
        assert_eq!(group_id(Some("7".into())).unwrap(), 7);
        assert!(group_id(None).unwrap_err().message().contains("DTKV_KEYSPACE, or DTKV_GROUP"));
        assert!(group_id(Some("config".into())).unwrap_err().message().contains("DTKV_KEYSPACE"));
    }
}
