//! The per-node RPCs for keyspaces, and a builder for transactions on the catalog.

use super::refused;
use crate::admin::NodeAdmin;
use crate::error::Error;
use crate::keyspace::catalog::{LAST_NUMBER, entry_key, rate_limits_key, replica_count_key};
use crate::keyspace::{CATALOG_GROUP, CLUSTER_SHARDS_MAX, KEYSPACES_MAX, NUMBER_MAX};
use crate::metadata::{FORWARD, FORWARD_ON};
use crate::v1::compare::Target;
use crate::v1::failure::Reason;
use crate::v1::txn_op::Op;
use crate::v1::{
    self, Code, Compare, IdentityResponse, Keyspace, KeyspaceReplicas, ListKeyspacesResponse, RateLimits,
    TxnOp,
};
use prost::Message;
use tokio::time::Instant;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response};

impl NodeAdmin {
    /// Returns the node's copy of the catalog; with `fresh`, the node updates it first. Nodes before 0.22.0 have no keyspaces.
    ///
    /// # Errors
    /// With `fresh`: `GroupNotReady` if the catalog cannot be read.
    pub async fn list_keyspaces(&self, fresh: bool) -> Result<ListKeyspacesResponse, Error> {
        let listed = self.read(v1::ListKeyspacesRequest { fresh }, async |mut admin, request| {
            match admin.list_keyspaces(request).await {
                Err(status) if status.code() == tonic::Code::Unimplemented => {
                    Ok(Response::new(Default::default()))
                }
                answer => answer,
            }
        });
        listed.await
    }

    /// Turns a new group, which this node leads, into a shard.
    ///
    /// # Errors
    /// `NotLeader`, or `Precondition` if the group was not created for a keyspace, or is another shard.
    pub async fn define_shard(&self, group_id: u32, shard: v1::Shard) -> Result<(), Error> {
        let request = v1::DefineShardRequest { epoch: self.admin.epoch, group_id, shard: Some(shard) };
        self.change(request, async |mut admin, request| admin.define_shard(request).await).await.map(drop)
    }

    /// Adds, changes or removes an entry of the catalog, but no shard. Returns false unless the entry is as `before`, and a
    /// new number is above all earlier ones. The node forwards the write to the leader.
    ///
    /// # Errors
    /// `Precondition` if the cluster would exceed a limit, or the operator epoch is outdated.
    #[doc(hidden)]
    pub async fn swap_keyspace(
        &self,
        before: Option<&Keyspace>,
        after: Option<&Keyspace>,
    ) -> Result<bool, Error> {
        match self.prepare_swap(before, after).await? {
            Some(change) => Ok(self.write_catalog(change, FORWARD_ON).await?.succeeded),
            None => Ok(false),
        }
    }

    /// Overwrites the rate limits of a keyspace, for an operator, which compares them again in every reconcile. The node
    /// forwards the write to the leader.
    ///
    /// # Errors
    /// `Precondition` if the operator epoch is outdated.
    #[doc(hidden)]
    pub async fn put_rate_limits(&self, name: &str, limits: RateLimits) -> Result<(), Error> {
        check_epoch(&self.identity().await?, self.admin.epoch)?;
        let change = Change::default().set_rate_limits(name, limits);
        self.write_catalog(change, FORWARD_ON).await.map(drop)
    }

    /// Builds the compare-and-set of an entry. Returns `None` if the new keyspace number has been used.
    pub(super) async fn prepare_swap(
        &self,
        before: Option<&Keyspace>,
        after: Option<&Keyspace>,
    ) -> Result<Option<Change>, Error> {
        check_epoch(&self.identity().await?, self.admin.epoch)?;
        let Keyspace { name, .. } = after.or(before).ok_or_else(|| Error::invalid("no entry was given"))?;
        let mut change = Change::default().if_entry(name, before).set_entry(name, after);
        if after.is_none() {
            change = change.set_rate_limits(name, RateLimits::default()).set_replica_count(name, None);
        }
        if let Some(new) = after.filter(|after| before.is_none_or(|before| before.number != after.number)) {
            let listed = self.list_keyspaces(true).await?;
            if new.number <= listed.last_number {
                return Ok(None);
            }
            check_limits(&listed, std::slice::from_ref(new))?;
            // Every addition raises that number, so none can come between the check and the write.
            change = change.if_last_number(listed.last_number).set_last_number(new.number);
        }
        Ok(Some(change))
    }

    /// Sends a transaction on the catalog. The response says whether its conditions held.
    pub(super) async fn write_catalog(
        &self,
        Change(txn): Change,
        forward: &'static str,
    ) -> Result<v1::TxnResponse, Error> {
        let address = self.address(Instant::now() + self.admin.timeout).await?;
        let kv = self.admin.shared().channels.kv(&address)?;
        let forward = MetadataValue::from_static(forward);
        // With an async closure that captures, the compiler cannot prove that callers are `Send`.
        let answer = self.change(
            v1::TxnRequest { group_id: CATALOG_GROUP, ..txn },
            move |_, mut request: Request<_>| {
                request.metadata_mut().insert(FORWARD, forward.clone());
                let mut kv = kv.clone();
                async move { kv.txn(request).await }
            },
        );
        let answer = answer.await.map_err(name_missing_right)?;
        if answer.code() == Code::Success { Ok(answer) } else { Err(Error::refused(answer.code())) }
    }
}

/// Rewrites a refusal to name the missing right. The node names the `Txn` call, but the user has not asked for a
/// transaction.
fn name_missing_right(error: Error) -> Error {
    const CALL: &str = "call Txn, which operates the cluster";
    if error.reason() != Reason::Forbidden || !error.is_definite() {
        return error;
    }
    let message = error.message().replace(CALL, "change keyspaces, which needs the right to operate");
    Error::did_not_happen(Reason::Forbidden, message)
}

/// A transaction on the catalog.
#[derive(Clone, Default)]
pub(super) struct Change(v1::TxnRequest);

impl Change {
    /// Compares all bytes, so that this release never drops a field of a later one.
    pub fn if_entry(self, name: &str, entry: Option<&Keyspace>) -> Change {
        self.when(entry_key(name), entry.map(Keyspace::encode_to_vec))
    }

    /// Requires this last keyspace number; 0 requires a new catalog.
    pub fn if_last_number(self, number: u32) -> Change {
        self.when(LAST_NUMBER.into(), (number > 0).then(|| number.to_string().into()))
    }

    pub fn if_rate_limits(self, name: &str, record: Option<Vec<u8>>) -> Change {
        self.when(rate_limits_key(name), record)
    }

    pub fn if_replica_count(self, name: &str, record: Option<Vec<u8>>) -> Change {
        self.when(replica_count_key(name), record)
    }

    pub fn get(mut self, key: String) -> Change {
        let get = v1::GetRequest { key: key.into(), ..Default::default() };
        self.0.then_ops.push(TxnOp { op: Some(Op::Get(get)) });
        self
    }

    /// A keyspace without limits has no record.
    pub fn set_rate_limits(self, name: &str, limits: RateLimits) -> Change {
        let record = (!limits.is_unlimited()).then(|| limits.encode_to_vec());
        self.set(rate_limits_key(name), record)
    }

    pub fn set_replica_count(self, name: &str, count: Option<KeyspaceReplicas>) -> Change {
        self.set(replica_count_key(name), count.map(|count| count.encode_to_vec()))
    }

    pub fn set_entry(self, name: &str, entry: Option<&Keyspace>) -> Change {
        self.set(entry_key(name), entry.map(Keyspace::encode_to_vec))
    }

    pub fn set_last_number(self, number: u32) -> Change {
        self.set(LAST_NUMBER.into(), Some(number.to_string().into()))
    }

    fn when(mut self, key: String, value: Option<Vec<u8>>) -> Change {
        let target = value.map_or(Target::UpdateIndex(0), |value| Target::Value(value.into()));
        self.0.compares.push(Compare { key: key.into(), target: Some(target), ..Compare::default() });
        self
    }

    fn set(mut self, key: String, value: Option<Vec<u8>>) -> Change {
        let op = match (key.into(), value.map(Into::into)) {
            (key, Some(value)) => {
                Op::Put(v1::PutRequest { key, value, create_parents: true, ..Default::default() })
            }
            (key, None) => Op::Remove(v1::RemoveRequest { key, ..Default::default() }),
        };
        self.0.then_ops.push(TxnOp { op: Some(op) });
        self
    }
}

/// Fences a superseded operator early. Writes of keys carry no epoch, so the node itself would refuse only a later
/// step.
pub(super) fn check_epoch(node: &IdentityResponse, epoch: u64) -> Result<(), Error> {
    match (epoch, node.operator_epoch) {
        (own, seen) if own >= seen => Ok(()),
        (0, _) => Err(refused(
            "an operator manages this cluster; create, change and destroy its keyspaces with a DtKvKeyspace",
        )),
        (own, seen) => Err(refused(format!(
            "operator epoch {own} is older than {seen}: another operator has taken over"
        ))),
    }
}

/// Checks that the catalog stays within its limits with these entries, which replace those with the same names.
pub(super) fn check_limits(listed: &ListKeyspacesResponse, new: &[Keyspace]) -> Result<(), Error> {
    let kept = listed.keyspaces.iter().filter(|old| new.iter().all(|new| new.name != old.name));
    let (keyspaces, shards) =
        kept.chain(new).fold((0, 0), |sum, it| (sum.0 + 1, it.shards_with_split().saturating_add(sum.1)));
    if keyspaces > KEYSPACES_MAX {
        return Err(refused(format!(
            "a cluster has at most {KEYSPACES_MAX} keyspaces, and this one would have {keyspaces}; destroy one first"
        )));
    }
    if shards > CLUSTER_SHARDS_MAX {
        return Err(refused(format!(
            "a cluster has at most {CLUSTER_SHARDS_MAX} shards, and this one would have {shards}; use fewer, or destroy a keyspace"
        )));
    }
    match new.iter().find(|new| !new.is_valid()) {
        Some(new) if new.number > NUMBER_MAX => Err(refused(format!(
            "at most {NUMBER_MAX} keyspaces can ever be created in a cluster; use an existing one, or another cluster"
        ))),
        Some(new) => Err(Error::invalid(format!(
            "{:?} has an invalid name, number, depth or number of shards",
            new.name
        ))),
        None => Ok(()),
    }
}
