//! Connection and settings of a command.

use crate::args::{Guarded, Layout, Owner, Partition};
use crate::output::keys::NodeView;
use crate::output::{self, Report};
use crate::settings::{Credentials, Settings};
use dtkv_cli::error::CommandError;
use dtkv_cli::login::client_builder;
use dtkv_client::admin::Admin;
use dtkv_client::v1::failure::Reason;
use dtkv_client::{Client, ClientBuilder, Error, ErrorKind, Group, Node};

pub struct Context {
    pub client: Client,
    pub settings: Settings,
}

impl Context {
    /// Connects to the cluster. `sends_single_write` says whether the connection will send exactly one write.
    pub async fn connect(settings: Settings, sends_single_write: bool) -> Result<Context, CommandError> {
        // For exactly-once writes, the store keeps a deduplication session for an hour. That is too costly for a single
        // write under a random id: a script that calls dtkv often would evict the sessions of long-running clients.
        let is_numbered = settings.owner.is_some() || !sends_single_write;
        let client = connect(client_builder().exactly_once(is_numbered), &settings).await?;
        Ok(Context { client, settings })
    }

    /// A context on this connection with other settings.
    pub fn with(&self, settings: Settings) -> Context {
        Context { client: self.client.clone(), settings }
    }

    /// Another connection with the same settings and label, and a new random client id.
    pub async fn with_new_client_id(&self) -> Result<Context, CommandError> {
        let builder = match &self.settings.owner {
            Some(Owner::Name(name)) => Client::builder().label(name),
            _ => client_builder(),
        };
        let settings = Settings { owner: None, ..self.settings.clone() };
        Ok(Context { client: connect(builder, &settings).await?, settings })
    }

    /// Opens another connection as this owner. An id is used as given, without mapping it to the caller's identity.
    pub async fn as_owner(&self, owner: Owner) -> Result<Context, CommandError> {
        let builder = match &owner {
            Owner::Id(id) => client_builder().exact_client_id(*id),
            Owner::Name(name) => Client::builder().owner(name),
        };
        let settings = Settings { owner: None, ..self.settings.clone() };
        let client = connect(builder, &settings).await?;
        Ok(Context { client, settings: Settings { owner: Some(owner), ..settings } })
    }

    /// Prepares nodes for output. Long and JSON output also get the labels of the owners.
    pub async fn views(&self, nodes: Vec<Node>, is_long: bool) -> Vec<NodeView> {
        let labels = if is_long || !self.is_for_people() {
            self.group().owner_labels(&nodes).await.ok()
        } else {
            None
        };
        // Show the nodes even without labels: a caller may be allowed to list what it owns, but not to read it.
        let mut labels = labels.into_iter().flatten();
        let view = if self.settings.keyspace.is_some() { NodeView::in_keyspace } else { NodeView::from };
        nodes.into_iter().map(|node| view(node).labelled(labels.next().flatten())).collect()
    }

    /// The selected keyspace or group.
    pub fn group(&self) -> Group {
        self.group_of(&self.client)
    }

    /// The selected keyspace or group, narrowed by `--partition`.
    pub fn partition(&self, Partition { partition }: &Partition) -> Group {
        partition.iter().fold(self.group(), |group, key| group.in_partition(key))
    }

    /// The selected keyspace or group on another connection.
    pub fn group_of(&self, client: &Client) -> Group {
        let keyspace = self.settings.keyspace.as_ref().map(|name| client.keyspace(name));
        keyspace
            .unwrap_or_else(|| client.group(self.settings.group_id()))
            .with_consistency(self.settings.freshness.into())
            .with_timeout(self.settings.timeout)
            .with_reason(&self.settings.reason)
    }

    /// The selected group, for writes with this guard if there is one.
    pub fn guarded(&self, guarded: &Guarded) -> Group {
        match &guarded.guard {
            Some(guard) => self.group().guarded(&guard.0),
            None => self.group(),
        }
    }

    /// Like [`Context::guarded`], and optionally accepting empty values.
    pub fn writing(&self, guarded: &Guarded, allow_empty: bool) -> Group {
        let group = self.guarded(guarded);
        if allow_empty { group.with_empty_values() } else { group }
    }

    /// The client id of the owner that the user named. Fails if there is none, because commands for an owner are
    /// useless with a random id.
    pub fn named_owner(&self) -> Result<[u8; 16], CommandError> {
        let advice = "this command needs an owner; name it with --owner NAME or DTKV_OWNER";
        self.settings
            .owner
            .as_ref()
            .map(|_| self.client.client_id())
            .ok_or_else(|| CommandError::usage(advice))
    }

    pub fn admin(&self) -> Admin {
        self.client.admin().with_timeout(self.settings.timeout)
    }

    pub fn print(&self, report: &impl Report) -> Result<(), CommandError> {
        Ok(output::print(report, self.settings.layout)?)
    }

    /// Whether the output is text for people, not JSON.
    pub fn is_for_people(&self) -> bool {
        self.settings.layout == Layout::Table
    }
}

/// Connects with the options of the builder and of the settings.
pub async fn connect(builder: ClientBuilder, settings: &Settings) -> Result<Client, CommandError> {
    let builder = configured(builder, settings).await?;
    builder.connect(&settings.endpoints).await.map_err(|e| advised(e, settings))
}

/// Adds the options of the settings to a builder. Waits for a token command.
pub async fn configured(builder: ClientBuilder, settings: &Settings) -> Result<ClientBuilder, CommandError> {
    let builder = builder
        .request_timeout(settings.timeout)
        .connect_timeout(settings.timeout)
        .address_map(settings.address_map.clone())
        .consistency(settings.freshness.into());
    let builder = match &settings.owner {
        Some(owner) => builder.owner(&owner.to_string()),
        None => builder,
    };
    match &settings.credentials {
        Credentials::Default => Ok(builder),
        Credentials::Named(directory) => Ok(builder.credentials(directory)),
        Credentials::Command(command, directory) => {
            let builder = match directory {
                Some(directory) => builder.credentials(directory),
                None => builder,
            };
            command
                .configure(builder)
                .await
                .map_err(|problem| CommandError::usage(problem).with_advice("Run it yourself to see why."))
        }
        Credentials::None => Ok(builder.without_credentials()),
    }
}

/// Converts a failure to connect, and adds advice.
pub fn advised(e: Error, settings: &Settings) -> CommandError {
    // Other endpoints would not help with these.
    if e.has_unusable_credentials() || matches!(e.reason(), Reason::Unauthenticated | Reason::Forbidden) {
        return CommandError::from(e).with_advice(settings.credentials.advice());
    }
    let question = if e.kind() == ErrorKind::InvalidRequest { "" } else { "Is a node running there? " };
    let error = CommandError::from(e);
    let advice = "Name nodes with --endpoints HOST:PORT or DTKV_ENDPOINTS.";
    CommandError { message: format!("{}\n{question}{advice}", error.message), ..error }
}
