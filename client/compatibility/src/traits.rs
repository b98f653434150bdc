//! What programs do with values of each type: share them between tasks, clone, compare, print, hash and send them.

use dtkv_client::admin::*;
use dtkv_client::input::{Decoder, Lines, Unreadable};
use dtkv_client::packed::{delivery, expiry, lock, scope, txn};
use dtkv_client::placement::{GroupPlacement, Layout, NodeLoad, PlacementError};
use dtkv_client::v1::admin_client::AdminClient;
use dtkv_client::v1::admin_server::{Admin as AdminService, AdminServer};
use dtkv_client::v1::kv_client::KvClient;
use dtkv_client::v1::kv_server::{Kv, KvServer};
use dtkv_client::{packed, v1, *};
use std::fmt::{Debug, Display};
use std::hash::Hash;
use tonic::transport::Channel;

/// Compiles only if each type has the traits.
macro_rules! implement {
    ($($bounds:path),+ => $($kind:ty),+ $(,)?) => {
        const _: fn() = || {
            fn check<T: Send + Sync $(+ $bounds)+>() {}
            $(check::<$kind>();)+
        };
    };
}

implement!(Clone, Debug => Client, Group, Lock, Txn, EventWatchBuilder, ClientBuilder, Error);
implement!(Clone => Admin, NodeAdmin);
implement!(Debug => KeepAlive, AutoRenewalLock, Unreadable, Decoder);
implement!(futures::Stream, Unpin => StateWatch, EventWatch);
implement!(
    Iterator =>
    packed::Ops<'static>, delivery::Deliveries<'static>, Lines<std::io::Empty>,
);
implement!(Sized => packed::Results<'static>);
implement!(std::error::Error, Display => Error, PlacementError, packed::Malformed, Unreadable);

implement!(
    Copy, Debug, Eq =>
    Written, Removed, Made, Renewed, Owned, CasOutcome, Expect<'static>, New<'static>, ErrorKind, LockState, Relation,
    packed::Kind, packed::Op<'static>, packed::Malformed, packed::PackedResult<'static>, packed::PackedNode<'static>,
    delivery::DeliveryKind, delivery::Delivery<'static>, delivery::WatchIds<'static>, expiry::Expired<'static>,
    lock::LockEntry, scope::Scope, txn::Target, txn::Relation, txn::Compare<'static>, txn::TxnResult<'static>,
    PutOptions, MkdirOptions, RemoveOptions, NodeLoad,
);
implement!(
    Clone, Debug, Eq =>
    Node, Page, ListOptions, ReadAnswer, BatchRead, BatchWritten, OpResult, OpAnswer, Compare, TxnOp, TxnDone,
    State, Presence, Event, Leadership, LockToken, GroupPlacement, Layout, PlacementError, InitProgress, InitReport,
    Target, txn::Txn<'static>,
);
implement!(Clone, Debug, PartialEq => Change, Resync);
implement!(Clone, Debug => ClusterInit, GroupInfo, GroupsReport, NodeInfo, KeepAliveStatus);
implement!(Clone, Debug, serde::Serialize => GroupView, NodeView, ReplicaView);
implement!(
    Default =>
    ClientBuilder, PutOptions, MkdirOptions, RemoveOptions, ListOptions, StateWatchOptions, Node, Page,
    KeepAliveStatus, GroupsReport, NodeLoad, packed::PackedNode<'static>, Decoder,
);
implement!(Hash, Eq => LockToken, EventKind);
implement!(Copy, Debug => StateWatchOptions, EventKind);

implement!(
    Copy, Debug, Default, Hash, Ord =>
    v1::Code, v1::Consistency, v1::WatchMode, v1::EventKind, v1::Role, v1::failure::Reason, v1::compare::Relation,
    Consistency,
);
implement!(Clone, Debug, Hash, Eq => v1::compare::Target, v1::txn_op::Op);
implement!(
    Copy, Eq, Hash, prost::Message, Default =>
    v1::WriteResponse, v1::OwnedResponse, v1::LockResponse, v1::WatchOpened, v1::WatchCreated, v1::WatchProgress,
    v1::IdentityRequest, v1::LimitsRequest, v1::LimitsResponse, v1::ListGroupsRequest, v1::GroupStatusRequest,
    v1::PeerProgress, v1::ListNodesRequest, v1::AddNodesResponse, v1::ListExternalAddressesRequest,
    v1::SetExternalAddressesResponse, v1::JoinClusterResponse, v1::BootstrapResponse, v1::MembershipResponse,
    v1::TransferLeaderRequest, v1::TransferLeaderResponse, v1::SetLeaderEvictionRequest,
    v1::SetLeaderEvictionResponse, v1::SetDrainingRequest, v1::SetDrainingResponse, v1::DestroyReplicaRequest,
    v1::DestroyReplicaResponse, v1::DestroyGroupResponse, v1::TombstoneRequest, v1::TombstoneResponse,
    v1::TreeDigestRequest,
);
implement!(
    Clone, Eq, Hash, prost::Message, Default =>
    v1::Session, v1::Guard, v1::Node, v1::PutRequest, v1::GetRequest, v1::GetResponse, v1::ListRequest,
    v1::RemoveRequest, v1::MkdirRequest, v1::KeyValue, v1::BatchWriteResponse, v1::BatchGetRequest, v1::BatchGetItem,
    v1::BatchRemoveRequest, v1::CompareAndSetRequest, v1::UpdateTtlRequest, v1::KeepAliveRequest,
    v1::DropOwnerRequest, v1::ListOwnedRequest, v1::TryLockRequest, v1::UnlockRequest, v1::UpdateLeaseRequest,
    v1::Compare, v1::TxnOp, v1::TxnOpResult, v1::Frame, v1::FrameReply, v1::Failure, v1::NodeAddress, v1::WatchCreate,
    v1::WatchEnded, v1::IdentityResponse, v1::NodeStatus, v1::ExternalAddress, v1::BootstrapRequest,
    v1::AddLearnerRequest, v1::ChangeMembershipRequest, v1::DestroyGroupRequest, v1::TreeDigestResponse,
);
implement!(
    Clone, PartialEq, prost::Message, Default =>
    v1::ListResponse, v1::BatchPutRequest, v1::BatchGetResponse, v1::TxnRequest, v1::TxnResponse, v1::WatchRequest,
    v1::WatchResponse, v1::ListGroupsResponse, v1::GroupStatus, v1::ListNodesResponse, v1::AddNodesRequest,
    v1::ListExternalAddressesResponse, v1::SetExternalAddressesRequest, v1::JoinClusterRequest,
);
implement!(Clone, Debug => KvClient<Channel>, AdminClient<Channel>);

/// A server implemented by a user's program.
#[derive(Debug)]
struct OwnNode;
impl Kv for OwnNode {}
impl AdminService for OwnNode {}
implement!(Clone, Debug => KvServer<OwnNode>, AdminServer<OwnNode>);
