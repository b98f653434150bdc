//! The permissions that each gRPC method requires. The gate refuses a method that has no row here.

use crate::access::{Need, needs};
use crate::calls::owner::DropPartitionRequest;
use crate::calls::request::{compare_and_set_op, mkdir_op, put_op, remove_op, update_ttl_op};
use crate::calls::scan::ScanRequest;
use crate::calls::txn::read_op;
use crate::calls::usage::UsageRequest;
use dtkv_contract::packed::{Kind, Op};
use dtkv_contract::v1;

/// The permission that the gate checks before it reads a request. Calls on keys are checked again once their keys are
/// known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Requirement {
    Public,
    AnyRule,
    Operate,
}

#[rustfmt::skip]
const ROWS: &[(&str, Requirement, &[&str])] = &[
    ("dtkv.v1.Kv", Requirement::AnyRule, &[
        "Get", "Put", "List", "Remove", "Mkdir", "BatchPut", "BatchGet", "BatchGetPage", "BatchRemove", "CompareAndSet",
        "UpdateTtl", "KeepAlive", "DropOwner", "ListOwned", "TryLock", "Unlock", "UpdateLease", "Txn", "WatchState",
        "WatchEvents", "WatchKeyspace", "Watch", "Pipe", "Apply", "ListChanges", "GetAt", "ListAt", "Diff",
    ]),
    ("dtkv.v1.Kv", Requirement::Operate, &["ForgetHistory"]),
    ("dtkv.v1.Admin", Requirement::AnyRule, &[
        "Identity", "WhoAmI", "Limits", "ListGroups", "GroupStatus", "ListNodes", "ListExternalAddresses", "TreeDigest",
        "ListSetAside", "ReadSetAside", "BackupGroup", "RecordBackup", "GetKeyspace", "ListKeyspaces",
        "ListDestroyed",
    ]),
    ("dtkv.v1.Admin", Requirement::Operate, &[
        "AddNodes", "SetExternalAddresses", "JoinCluster", "Bootstrap", "AddLearner", "ChangeMembership",
        "TransferLeader", "SetLeaderEviction", "SetDraining", "DestroyReplica", "DestroyGroup", "Tombstone",
        "RecordGroups", "AcceptLoss", "RepairReplica", "RemoveSetAside", "RestoreGroup", "ReviveGroup", "DestroyGeneration",
        "SetAsideReplica", "RecordRestore", "SetRestoreState", "TombstoneLost", "DefineShard",
    ]),
    ("grpc.reflection.v1.ServerReflection", Requirement::AnyRule, &["ServerReflectionInfo"]),
    ("grpc.reflection.v1alpha.ServerReflection", Requirement::AnyRule, &["ServerReflectionInfo"]),
    ("grpc.health.v1.Health", Requirement::Public, &["Check", "Watch"]),
];

/// The name and the row of the call at this path.
pub(crate) fn row(path: &str) -> Option<(&'static str, Requirement)> {
    let (service, call) = path.strip_prefix('/')?.split_once('/')?;
    let mut rows = ROWS.iter().filter(|(name, ..)| *name == service);
    rows.find_map(|(_, row, calls)| Some((*calls.iter().find(|name| **name == call)?, *row)))
}

/// A request that reports the permissions it needs. Every unary call on keys must implement this.
pub(crate) trait Guarded {
    /// Whether it needs the right to operate.
    const OPERATES: bool = false;

    fn needs(&self, need: &mut dyn FnMut(Need<'_>));
}

macro_rules! guarded {
    (|$request:ident, $need:ident| $($message:ident [$($field:ident),*] => $keys:expr;)*) => {$(
        impl Guarded for v1::$message {
            fn needs(&self, mut need: &mut dyn FnMut(Need<'_>)) {
                let ($request, $need) = (self, &mut need);
                $keys;
                $($request.$field.iter().for_each(|part| part.needs($need));)*
            }
        }
    )*};
}

guarded! {
    |request, need|
    Session [] => need(Need::Owner(&request.client_id));
    Guard [] => need(Need::Read(&request.lock));
    Compare [] => need(Need::Read(&request.key));
    KeyValue [] => need(Need::Write(&request.key));
    TxnOp [] => request.op.iter().for_each(|op| needs(&read_op(op).0, need));

    GetRequest [] => need(Need::Read(&request.key));
    ListRequest [] => need(Need::Read(&request.key));
    BatchGetRequest [] => request.keys.iter().for_each(|key| need(Need::Read(key)));
    ListOwnedRequest [] => need(Need::Owned(&request.client_id));
    PutRequest [guard, session] => needs(&put_op(request), need);
    RemoveRequest [guard, session] => needs(&remove_op(request), need);
    MkdirRequest [guard, session] => needs(&mkdir_op(request), need);
    CompareAndSetRequest [guard, session] => needs(&compare_and_set_op(request), need);
    UpdateTtlRequest [guard, session] => needs(&update_ttl_op(request), need);
    BatchPutRequest [items, guard, session] => need(Need::Group);
    BatchRemoveRequest [guard, session] => request.keys.iter().for_each(|key| need(Need::Write(key)));
    KeepAliveRequest [session] => need(Need::AnyWrite);
    DropOwnerRequest [session] => need(Need::AnyWrite);
    TryLockRequest [session] => needs(&Op::new(Kind::TryLock, &request.key, &request.wait_ms.to_le_bytes()), need);
    UnlockRequest [guard, session] => need(Need::Write(&request.key));
    UpdateLeaseRequest [guard, session] => need(Need::Write(&request.key));
    TxnRequest [compares, then_ops, else_ops, guard, session] => need(Need::Group);
    ApplyRequest [edits, guard, session] => need(Need::Group);
    ListChangesRequest [] => need(Need::Read(&request.key));
    GetAtRequest [] => need(Need::Read(&request.key));
    ListAtRequest [] => need(Need::Read(&request.key));
    DiffRequest [] => need(Need::Read(&request.key));
}

impl Guarded for v1::Edit {
    fn needs(&self, need: &mut dyn FnMut(Need<'_>)) {
        need(Need::Read(&self.key));
        if self.after.is_some() {
            need(Need::Write(&self.key));
        }
    }
}

impl Guarded for v1::ForgetHistoryRequest {
    const OPERATES: bool = true;

    fn needs(&self, _: &mut dyn FnMut(Need<'_>)) {}
}

impl Guarded for DropPartitionRequest {
    fn needs(&self, need: &mut dyn FnMut(Need<'_>)) {
        v1::DropOwnerRequest { group_id: self.group_id, session: self.session.clone() }.needs(need);
    }
}

impl Guarded for UsageRequest {
    fn needs(&self, need: &mut dyn FnMut(Need<'_>)) {
        need(Need::Group);
    }
}

impl Guarded for ScanRequest {
    fn needs(&self, need: &mut dyn FnMut(Need<'_>)) {
        need(Need::Read(&self.key));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;

    #[test]
    fn every_call_of_the_contract_has_a_row_and_changes_operate() {
        let files = prost_types::FileDescriptorSet::decode(v1::DESCRIPTOR).unwrap().file;
        let mut calls = 0;
        for file in &files {
            for (service, method) in file.service.iter().flat_map(|s| s.method.iter().map(move |m| (s, m))) {
                let input = method.input_type().rsplit('.').next().unwrap();
                let request = file.message_type.iter().find(|message| message.name() == input).unwrap();
                let has_epoch = request.field.iter().any(|field| field.name() == "epoch");
                let is_for_people = [
                    "RepairReplica",
                    "RemoveSetAside",
                    "RestoreGroup",
                    "SetRestoreState",
                    "RecordRestore",
                    "ForgetHistory",
                ]
                .contains(&method.name());
                let expected =
                    if has_epoch || is_for_people { Requirement::Operate } else { Requirement::AnyRule };
                let path = format!("/dtkv.v1.{}/{}", service.name(), method.name());
                assert_eq!(row(&path), Some((method.name(), expected)), "{path}");
                calls += 1;
            }
        }
        let ours = ROWS.iter().filter(|(service, ..)| service.starts_with("dtkv."));
        assert_eq!(ours.map(|(.., calls)| calls.len()).sum::<usize>(), calls);
    }
}
