//! The dry run of a put-back: predicts the result of a write by reading its target. Quotas and write permissions are
//! not checked.

use super::{Target, parent};
use dtkv_client::v1::Code;
use dtkv_client::v1::failure::Reason;
use dtkv_client::{Error, Node};
use dtkv_contract::limits::check_key;

/// The code that a put or mkdir with `create_parents` would get now; `Success` for a directory that exists.
pub(super) async fn write(
    target: &Target,
    key: &[u8],
    is_value: bool,
    overwrite: bool,
) -> Result<Code, Error> {
    if let Err(code) = check_key(key) {
        return Ok(code);
    }
    if is_above_partitions(target, key) {
        return Ok(if is_value { Code::AbovePartition } else { Code::Success });
    }
    Ok(match target.group.get(key).await? {
        Some(Node { lock: true, dir: true, .. }) => Code::IsLockNode,
        Some(Node { lock: true, .. }) => Code::ParentIsLock,
        Some(Node { temp: true, .. }) => Code::IsTempNode,
        Some(Node { dir: true, .. }) if is_value => Code::DirExists,
        Some(Node { dir: true, .. }) => Code::Success,
        Some(_) if !is_value => Code::ValueExists,
        Some(_) if overwrite => Code::SuccessOverwrite,
        Some(_) => Code::CasMismatch,
        None => match nearest_above(target, key).await? {
            Some(Node { dir: false, .. }) => Code::ParentNotDir,
            Some(Node { lock: true, .. }) => Code::ParentIsLock,
            _ => Code::Success,
        },
    })
}

fn is_above_partitions(target: &Target, key: &[u8]) -> bool {
    target.keyspace.as_ref().is_some_and(|keyspace| keyspace.shard_of(key).is_none())
}

/// The nearest existing ancestor of a key. Returns `None` if the search reaches the root, or a key that the caller may
/// not read.
async fn nearest_above(target: &Target, key: &[u8]) -> Result<Option<Node>, Error> {
    let mut above = parent(key);
    while !above.is_empty() && !is_above_partitions(target, above) {
        match target.group.get(above).await {
            Ok(None) => above = parent(above),
            Err(error) if error.code() == Some(Code::Forbidden) || error.reason() == Reason::Forbidden => {
                break;
            }
            found => return found,
        }
    }
    Ok(None)
}
