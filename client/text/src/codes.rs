//! The meaning of each result code.

use dtkv_contract::v1::Code;

/// Explains a code and what to do about it, in one line.
pub fn explain(code: Code) -> &'static str {
    match code {
        Code::Success => "done",
        Code::SuccessOverwrite => "done; a previous value was replaced",
        Code::NotFound => "no node has this key; check the key, or create it first",
        Code::DirExists => "the key names a directory; choose another key, or remove the directory first",
        Code::ValueExists => "the key names a value; choose another key, or remove the value first",
        Code::ParentNotDir => "a node above the key is a value; only directories have children",
        Code::InvalidKey => {
            "keys are segments separated by single dots, without control characters or blanks, and not empty"
        }
        Code::InvalidValue => {
            "values have at least 1 byte unless the write allows an empty one; to delete a key use remove"
        }
        Code::ParentDirNotExists => {
            "the parent directory is missing; create it first, or use the option that creates parents"
        }
        Code::HasChildren => "the directory is not empty; remove its children first, or remove recursively",
        Code::KeyTooLong => "keys have at most 8192 bytes; shorten the key",
        Code::ValueTooLong => "values have at most 1048576 bytes; split the value",
        Code::CasMismatch => "the value is not the expected one; read it again before you retry",
        Code::ClientReqError => {
            "the store does not accept this request; check the options used with this operation"
        }
        Code::NotOwner => "another client owns this node; only its owner may change it",
        Code::NotTempNode => "the node is permanent; only temporary nodes have a TTL",
        Code::IsTempNode => "the node is temporary; use the operations for temporary nodes",
        Code::InvalidTtl => "the TTL is out of range; use 1 ms to 36500 days",
        Code::UnderTempDir => {
            "a directory above the key is temporary; create temporary nodes and locks outside of it"
        }
        Code::ParentIsLock => "a node above the key is a lock; choose a key outside of it",
        Code::NotLockNode => "the key names a node that is not a lock; choose another key for the lock",
        Code::IsLockNode => "the key names a lock; use the operations for locks",
        Code::LockBySelf => "this client already holds the lock; renew it instead",
        Code::LockByOther => "another client holds the lock; wait for it or try again later",
        Code::Fenced => "the lock is no longer held with this token; acquire it again before writing",
        Code::SessionExpired => {
            "the store no longer knows whether this write happened; write again only under a condition"
        }
        Code::Compacted => "the requested history is gone; start again from the current state",
        Code::Forbidden => {
            "no rule allows this caller the operation on this key; `dtkv whoami` shows its rules"
        }
        Code::IndexAhead => "the group has not reached this index; use one that it has returned",
        Code::CrossPartition => {
            "the keys are in different partitions, which may be on different nodes; keep a transaction, or a write and its \
             guard, within one. `dtkv keyspace show` says how many leading segments make a partition"
        }
        Code::AbovePartition => {
            "the key has fewer segments than a partition, so it is a directory that exists while something is below it; \
             use a longer key. `dtkv keyspace show` has the partition depth"
        }
        Code::WrongShard => "another shard has this key; name the keyspace instead of the group of a shard",
        Code::Unrecoverable => {
            "the history cannot hold these keys, so no rollback could bring them back; if that is meant, use the option \
             `unrecoverable`"
        }
        Code::InstallSnapshot | Code::RemoveWatch | Code::RemoveAllWatch | Code::TtlIndexMismatch => {
            "an internal code that clients should never see; please report it"
        }
    }
}
