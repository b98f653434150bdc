//! The gRPC contract, as programs use it without the client: a node of one's own, and calls to it.
//!
//! Later versions may add fields to the messages that are built with `..Default::default()` here. The other messages
//! are built with every field named, so they must never gain one.

mod requests;
mod responses;
mod services;

use dtkv_client::v1::compare::{Relation, Target};
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::{self, Code, Consistency, DESCRIPTOR, EventKind, Role, WatchMode};

/// Checks the numbers and names of an enum of the contract, and everything that converts them.
macro_rules! check {
    ($kind:ident, $values:expr) => {
        for (value, number, name) in $values {
            let number: i32 = number;
            assert_eq!((i32::from(value), $kind::try_from(number)), (number, Ok(value)));
            assert_eq!((value.as_str_name(), $kind::from_str_name(name)), (name, Some(value)));
            assert!($kind::is_valid(number) && !$kind::is_valid(-1));
            #[allow(deprecated, reason = "programs may be older than `try_from`")]
            let same = $kind::from_i32(number);
            assert_eq!(same, Some(value));
        }
    };
}

/// Later versions may have further codes and reasons, see [`crate`].
#[test]
fn codes_and_reasons_keep_numbers_and_names() {
    let codes = [
        (Code::Success, 0, "SUCCESS"),
        (Code::NotFound, 1, "NOT_FOUND"),
        (Code::SuccessOverwrite, 2, "SUCCESS_OVERWRITE"),
        (Code::DirExists, 3, "DIR_EXISTS"),
        (Code::ValueExists, 4, "VALUE_EXISTS"),
        (Code::ParentNotDir, 5, "PARENT_NOT_DIR"),
        (Code::InvalidKey, 6, "INVALID_KEY"),
        (Code::InvalidValue, 7, "INVALID_VALUE"),
        (Code::ParentDirNotExists, 8, "PARENT_DIR_NOT_EXISTS"),
        (Code::HasChildren, 9, "HAS_CHILDREN"),
        (Code::KeyTooLong, 10, "KEY_TOO_LONG"),
        (Code::ValueTooLong, 11, "VALUE_TOO_LONG"),
        (Code::InstallSnapshot, 12, "INSTALL_SNAPSHOT"),
        (Code::CasMismatch, 13, "CAS_MISMATCH"),
        (Code::ClientReqError, 14, "CLIENT_REQ_ERROR"),
        (Code::RemoveWatch, 15, "REMOVE_WATCH"),
        (Code::RemoveAllWatch, 16, "REMOVE_ALL_WATCH"),
        (Code::NotOwner, 17, "NOT_OWNER"),
        (Code::NotTempNode, 18, "NOT_TEMP_NODE"),
        (Code::IsTempNode, 19, "IS_TEMP_NODE"),
        (Code::InvalidTtl, 20, "INVALID_TTL"),
        (Code::TtlIndexMismatch, 21, "TTL_INDEX_MISMATCH"),
        (Code::UnderTempDir, 22, "UNDER_TEMP_DIR"),
        (Code::ParentIsLock, 23, "PARENT_IS_LOCK"),
        (Code::NotLockNode, 24, "NOT_LOCK_NODE"),
        (Code::IsLockNode, 25, "IS_LOCK_NODE"),
        (Code::LockBySelf, 26, "LOCK_BY_SELF"),
        (Code::LockByOther, 27, "LOCK_BY_OTHER"),
        (Code::Fenced, 28, "FENCED"),
        (Code::SessionExpired, 29, "SESSION_EXPIRED"),
        (Code::Compacted, 30, "COMPACTED"),
        (Code::IndexAhead, 32, "INDEX_AHEAD"),
    ];
    check!(Code, codes);
    let reasons = [
        (Reason::Unspecified, 0, "UNSPECIFIED"),
        (Reason::NotLeader, 1, "NOT_LEADER"),
        (Reason::GroupNotFound, 2, "GROUP_NOT_FOUND"),
        (Reason::GroupNotReady, 3, "GROUP_NOT_READY"),
        (Reason::Overloaded, 4, "OVERLOADED"),
        (Reason::Stopping, 5, "STOPPING"),
        (Reason::Timeout, 6, "TIMEOUT"),
        (Reason::InvalidArgument, 7, "INVALID_ARGUMENT"),
        (Reason::Internal, 8, "INTERNAL"),
        (Reason::Precondition, 9, "PRECONDITION"),
        (Reason::GroupDestroyed, 10, "GROUP_DESTROYED"),
        (Reason::ClusterMismatch, 13, "CLUSTER_MISMATCH"),
    ];
    check!(Reason, reasons);
    assert_eq!((Code::default(), Reason::default()), (Code::Success, Reason::Unspecified));
}

/// These enums must never gain a value, because programs match on them exhaustively.
#[test]
fn other_enums_keep_their_values() {
    let number = |consistency| match consistency {
        Consistency::Linearizable => 0,
        Consistency::Lease => 1,
        Consistency::Stale => 2,
    };
    let all = [Consistency::Linearizable, Consistency::Lease, Consistency::Stale];
    let names = ["LINEARIZABLE", "LEASE", "STALE"];
    let all = [0, 1, 2].map(|at| (all[at], number(all[at]), names[at]));
    check!(Consistency, all);

    let number = |mode| match mode {
        WatchMode::WatchState => 0,
        WatchMode::WatchEvents => 1,
    };
    let all = [(WatchMode::WatchState, "WATCH_STATE"), (WatchMode::WatchEvents, "WATCH_EVENTS")];
    let all = all.map(|(mode, name)| (mode, number(mode), name));
    check!(WatchMode, all);

    let number = |kind| match kind {
        EventKind::EventUnspecified => 0,
        EventKind::EventPut => 1,
        EventKind::EventRemove => 2,
        EventKind::EventExpire => 3,
        EventKind::EventMkdir => 4,
    };
    let all = [
        (EventKind::EventUnspecified, "EVENT_UNSPECIFIED"),
        (EventKind::EventPut, "EVENT_PUT"),
        (EventKind::EventRemove, "EVENT_REMOVE"),
        (EventKind::EventExpire, "EVENT_EXPIRE"),
        (EventKind::EventMkdir, "EVENT_MKDIR"),
    ];
    let all = all.map(|(kind, name)| (kind, number(kind), name));
    check!(EventKind, all);
    assert_eq!(v1::EventKind::from(dtkv_client::EventKind::Expire), EventKind::EventExpire);

    let number = |role| match role {
        Role::Unspecified => 0,
        Role::Leader => 1,
        Role::Follower => 2,
        Role::Candidate => 3,
        Role::Learner => 4,
        Role::Shutdown => 5,
    };
    let all = [
        (Role::Unspecified, "ROLE_UNSPECIFIED"),
        (Role::Leader, "LEADER"),
        (Role::Follower, "FOLLOWER"),
        (Role::Candidate, "CANDIDATE"),
        (Role::Learner, "LEARNER"),
        (Role::Shutdown, "SHUTDOWN"),
    ];
    let all = all.map(|(role, name)| (role, number(role), name));
    check!(Role, all);

    let number = |relation| match relation {
        Relation::Equal => 0,
        Relation::NotEqual => 1,
        Relation::Less => 2,
        Relation::Greater => 3,
    };
    let all = [
        (Relation::Equal, "EQUAL"),
        (Relation::NotEqual, "NOT_EQUAL"),
        (Relation::Less, "LESS"),
        (Relation::Greater, "GREATER"),
    ];
    let all = all.map(|(relation, name)| (relation, number(relation), name));
    check!(Relation, all);

    let operand = |target| match target {
        Target::Value(value) => value.len() as u64,
        Target::UpdateIndex(number) | Target::CreateIndex(number) | Target::LockToken(number) => number,
    };
    assert_eq!([Target::Value("ab".into()), Target::LockToken(7)].map(operand), [2, 7]);
}

#[test]
fn the_descriptor_is_there_for_reflection() {
    let service = b"dtkv.v1";
    assert!(DESCRIPTOR.windows(service.len()).any(|part| part == service));
}
