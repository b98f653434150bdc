//! Connects to the store of a cluster, through the API server or directly.

pub mod credentials;
#[cfg(test)]
pub mod fake;

use crate::args::{Global, GroupArg, Login};
use crate::error::CommandError;
use crate::kubernetes::forward::Forward;
use crate::kubernetes::{Kubernetes, Objects};
use credentials::Directory;
use dtkv_client::admin::health::{self, Finding, Reports};
use dtkv_client::admin::{
    Admin, BackupsView, GroupInfo, GroupView, GroupsReport, KeyspaceView, NodeInfo, NodeView,
};
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_client::v1::{Keyspace, ListKeyspacesResponse};
use dtkv_client::{Client, ClientBuilder, Error};
use dtkv_crds::names;
use dtkv_credentials::Credentials;
use futures::future::try_join_all;
use std::collections::BTreeMap;
use std::time::Duration;

/// A client of the cluster's nodes that have a pod.
pub struct Store {
    client: Client,
    forwards: BTreeMap<u64, Forward>,
    has_pods: bool,
    timeout: Duration,
    change_timeout: Duration,
    /// Keeps the client's credentials on disk, if they are renewed.
    _credentials: Option<Directory>,
}

/// Display names such as `carts/3` or `catalog`, by group id.
pub type ShardNames = BTreeMap<u32, String>;

/// Nodes, keyspaces and groups as the store reports them.
#[derive(Clone, Debug, Default)]
pub struct Answers {
    /// All nodes that the store knows, by id.
    pub nodes: BTreeMap<u64, NodeView>,
    /// All groups, including shards and the catalog, sorted by id.
    pub groups: Vec<GroupView>,
    /// The names of all groups other than the numbered ones.
    pub shards: ShardNames,
    /// Sorted by name.
    pub keyspaces: Vec<KeyspaceView>,
    /// Number of keyspaces that the access rules hide from the user.
    pub keyspaces_hidden: u32,
    /// If the keyspaces cannot be listed, the reason.
    pub keyspaces_unknown: Option<String>,
    /// The problems that the health check found.
    pub findings: Vec<Finding>,
    /// What the nodes know about backups; `None` if none answered.
    pub backups: Option<BackupsView>,
    /// If no node answered, the reason.
    pub silence: Option<String>,
}

impl Answers {
    pub fn of(
        nodes: Vec<NodeInfo>,
        report: GroupsReport,
        listed: Result<ListKeyspacesResponse, Error>,
    ) -> Answers {
        let reports = Reports::new(&nodes, &report);
        let (reports, keyspaces_unknown) = match listed {
            Ok(listed) => (reports.with_keyspaces(listed), None),
            Err(error) => (reports, Some(error.message().to_owned())),
        };
        // Pass no time, which skips the expiry checks: the operator reports expiring certificates in a condition.
        let health = health::assess(&reports);
        let now_ms = jiff::Timestamp::now().as_millisecond().unsigned_abs();
        let identities: Vec<_> = nodes.iter().filter_map(|node| node.identity.as_ref().ok()).collect();
        Answers {
            backups: (!identities.is_empty()).then(|| BackupsView::new(identities, now_ms)),
            nodes: nodes
                .into_iter()
                .map(|node| (node.address.node_id, NodeView::new(node, &health)))
                .collect(),
            shards: report
                .groups
                .iter()
                .filter(|it| !it.is_numbered())
                .map(|it| (it.group_id, shard_name(it)))
                .collect(),
            keyspaces: KeyspaceView::all(&reports, &health),
            keyspaces_hidden: reports.keyspaces.map_or(0, |listed| listed.hidden),
            keyspaces_unknown,
            groups: report.groups.into_iter().map(|group| GroupView::new(group, &health)).collect(),
            findings: health.findings,
            silence: None,
        }
    }
}

fn shard_name(group: &GroupInfo) -> String {
    match (group.shard(), group.group_id) {
        (Some(shard), _) => format!("{}/{}", shard.keyspace, shard.number),
        (None, CATALOG_GROUP) => "catalog".to_owned(),
        (None, id) => format!("g{id}"),
    }
}

/// The group id of a shard. Rejects a number beyond the last shard, which could map to a shard of another keyspace.
pub fn shard_id(keyspace: &Keyspace, shard: u32) -> Result<u32, CommandError> {
    keyspace.group_ids().nth(shard as usize).ok_or_else(|| {
        let name = &keyspace.name;
        let last = keyspace.shards - 1;
        CommandError::usage(format!(
            "keyspace {name} has the shards 0 to {last}, not {shard}; nothing was done"
        ))
    })
}

pub fn no_keyspace(name: &str) -> CommandError {
    CommandError::usage(format!("there is no keyspace {name}"))
        .with_advice("That of a DtKvKeyspace is called NAMESPACE.NAME. To list all: kubectl dtkv keyspaces")
}

/// For each node, the address that it advertises and the forwarded port of this machine.
pub type Tunnels = BTreeMap<u64, (String, Forward)>;

/// Opens a port of this machine for each node that has a pod.
pub async fn tunnels(kubernetes: &Kubernetes, objects: &Objects) -> Result<Tunnels, CommandError> {
    let opened = objects.pod_ids().into_iter().map(|id| async move {
        let pod = names::node(objects.name(), id);
        let forward = Forward::start(kubernetes.api(), pod, names::PORT_CLIENT).await?;
        let advertised = names::client_address(objects.name(), &kubernetes.namespace, id);
        Ok::<_, CommandError>((id, (advertised, forward)))
    });
    Ok(try_join_all(opened).await?.into_iter().collect())
}

impl Store {
    /// Prepares a client for a command that takes less than the lifetime of a token. It connects when it is first used.
    pub async fn open(
        kubernetes: &Kubernetes,
        objects: &Objects,
        global: &Global,
    ) -> Result<Store, CommandError> {
        let mut builder = Client::builder();
        if let Some(found) = credentials::find(kubernetes, objects, &Login::default()).await? {
            let trust = names::trust(objects.name());
            let unusable = |problem| CommandError::failed(format!("ConfigMap {trust}: {problem}"));
            builder =
                builder.fixed_credentials(Credentials::for_client(found.files).map_err(unusable)?.into());
        }
        Store::open_with(kubernetes, objects, global, builder).await
    }

    /// Like [`Store::open`], with credentials that are renewed until the store is dropped.
    pub async fn open_renewing(
        kubernetes: &Kubernetes,
        objects: &Objects,
        global: &Global,
        login: &Login,
        mut builder: ClientBuilder,
    ) -> Result<Store, CommandError> {
        let directory =
            credentials::find(kubernetes, objects, login).await?.map(Directory::follow).transpose()?;
        if let Some(directory) = &directory {
            builder = builder.credentials(directory.path());
        }
        let store = Store::open_with(kubernetes, objects, global, builder).await?;
        Ok(Store { _credentials: directory, ..store })
    }

    async fn open_with(
        kubernetes: &Kubernetes,
        objects: &Objects,
        global: &Global,
        builder: ClientBuilder,
    ) -> Result<Store, CommandError> {
        let mut builder = builder.connect_timeout(global.timeout()).request_timeout(global.timeout());
        let status = objects.cluster.status.as_ref();
        if let Some(id) = status.and_then(|status| status.cluster_id.as_deref()) {
            // Pods that belong to another cluster refuse requests with this id.
            builder = builder.cluster_id(id);
        }
        let advertised = |id| names::client_address(objects.name(), &kubernetes.namespace, id);
        let mut endpoints: Vec<String> = objects.pod_ids().into_iter().map(advertised).collect();
        let mut forwards = BTreeMap::new();
        if !global.direct {
            for (id, (advertised, forward)) in tunnels(kubernetes, objects).await? {
                builder = builder.address_map([(advertised, forward.local().to_string())]);
                forwards.insert(id, forward);
            }
        }
        let has_pods = !endpoints.is_empty();
        if !has_pods {
            // Without any pod, requests fail with the name of the first node.
            endpoints.push(advertised(1));
        }
        let client = builder.connect_lazily(endpoints)?;
        Ok(Store {
            client,
            forwards,
            has_pods,
            timeout: global.timeout(),
            change_timeout: global.change_timeout(),
            _credentials: None,
        })
    }

    /// The client, whose forwarded ports close when the store is dropped.
    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// An admin client for queries, with the timeout of the command line.
    pub fn ask(&self) -> Admin {
        self.client.admin().with_timeout(self.timeout)
    }

    /// An admin client for changes, which uses the operator's `epoch` as a fencing token. Nodes refuse older epochs, so
    /// a change fails if another operator has taken over meanwhile.
    pub fn change(&self, epoch: u64) -> Admin {
        self.client.admin().with_epoch(epoch).with_timeout(self.change_timeout)
    }

    /// Resolves a command-line argument to a group id.
    pub async fn group_id(&self, group: &GroupArg) -> Result<u32, CommandError> {
        let Some(name) = &group.keyspace else { return Ok(group.group) };
        let all = self.ask().keyspaces(false).await?.keyspaces;
        shard_id(all.iter().find(|it| it.name == *name).ok_or_else(|| no_keyspace(name))?, group.group)
    }

    /// Asks all nodes for their state, groups and keyspaces.
    pub async fn answers(&self) -> Answers {
        if !self.has_pods {
            return Answers { silence: Some("no node has a pod".to_owned()), ..Answers::default() };
        }
        let admin = self.ask().with_shards();
        let (nodes, groups, listed) = tokio::join!(admin.nodes(), admin.groups(), admin.keyspaces(false));
        let mut nodes = match nodes {
            Ok(nodes) => nodes,
            Err(e) => return Answers { silence: Some(self.why(e.message())), ..Answers::default() },
        };
        for info in &mut nodes {
            let forward = self.forwards.get(&info.address.node_id).and_then(Forward::failure);
            if let (Err(error), Some(why)) = (&mut info.identity, forward) {
                *error = Error::did_not_happen(error.reason(), why);
            }
        }
        match groups {
            Ok(report) => Answers::of(nodes, report, listed),
            Err(e) => {
                let unknown = GroupsReport { is_partial: true, ..GroupsReport::default() };
                Answers { silence: Some(self.why(e.message())), ..Answers::of(nodes, unknown, Err(e)) }
            }
        }
    }

    /// Why no node answers. Errors of the forwarded ports are closer to the cause than `message`.
    pub fn why(&self, message: &str) -> String {
        let failures: Vec<String> = self.forwards.values().filter_map(Forward::failure).collect();
        if failures.is_empty() { message.to_owned() } else { failures.join("; ") }
    }

    /// The highest operator epoch that the cluster's status or any node has recorded.
    pub async fn epoch(&self, objects: &Objects) -> u64 {
        let recorded = objects.cluster.status.as_ref().and_then(|status| status.operator_epoch);
        let seen = self.answers().await.nodes.into_values().map(|node| node.operator_epoch).max();
        recorded.into_iter().chain(seen).max().unwrap_or(0)
    }
}
