//! Validates operations without reading the tree. Clients do so before sending, nodes again before replication, so
//! that an invalid request costs no log entry.

pub mod txn;

use crate::limits::{
    BATCH_BYTES_MAX, BATCH_ITEMS_MAX, check_key, check_key_or_root, check_lock_key, check_ttl,
    check_value_with,
};
use crate::operation::option::{
    CREATE_PARENTS, EMPTY_VALUE, EXPECT_INDEX, EXPECT_VALUE, GUARD, NEW_VALUE, RECURSIVE, SESSION, TTL,
    UNRECOVERABLE,
};
use crate::operation::{KeyRule, Owner, ValueRule};
use crate::packed::{Kind, Op};
use crate::v1::Code;

/// Length of a value under [`ValueRule::Wait`].
const WAIT_BYTES: usize = 8;

/// Names of the options in error messages.
const NAMES: [(u8, &str); 7] = [
    (EXPECT_VALUE | NEW_VALUE, "an expectation"),
    (EXPECT_INDEX, "an expected index"),
    (CREATE_PARENTS, "create_parents"),
    (RECURSIVE, "recursive"),
    (SESSION, "a session"),
    (TTL, "a ttl"),
    (GUARD, "a guard"),
];

/// Checks that an operation has only the key, value and options that its kind accepts, and all that it requires.
/// [`check_owner`] checks the session.
///
/// # Errors
/// A message that names the field.
#[inline]
pub fn check_options(op: &Op<'_>) -> Result<(), String> {
    let kind = op.kind;
    let operation = op.kind.operation();
    let has_value = match operation.value {
        ValueRule::None | ValueRule::Internal => false,
        ValueRule::New => op.has_new_value,
        ValueRule::Stored | ValueRule::Wait | ValueRule::Operations => true,
    };
    if !op.value.is_empty() && !has_value {
        return Err(format!("{kind:?} does not take a value"));
    }
    if !op.key.is_empty() && operation.key == KeyRule::None {
        return Err(format!("{kind:?} does not take a key"));
    }
    let empty_value = if op.uses_empty_value() { EMPTY_VALUE } else { 0 };
    let unrecoverable = if op.is_unrecoverable() { UNRECOVERABLE } else { 0 };
    let wrong = op.options() & !(operation.takes | empty_value | unrecoverable);
    if wrong != 0 {
        let name = NAMES.iter().find(|(option, _)| wrong & option != 0).map_or("an option", |(_, name)| name);
        return Err(format!("{kind:?} does not take {name}"));
    }
    if operation.must_have(TTL) && op.ttl_ms.is_none() {
        return Err(format!("{kind:?} needs a ttl"));
    }
    if operation.value == ValueRule::Wait && op.value.len() != WAIT_BYTES {
        let length = op.value.len();
        return Err(format!("the value of {kind:?} has {length} bytes, it must have {WAIT_BYTES}"));
    }
    Ok(())
}

/// Checks that an operation which needs an owner has a session, which names the client.
///
/// # Errors
/// A message that asks for a session.
#[inline]
pub fn check_owner(op: &Op<'_>) -> Result<(), String> {
    let kind = op.kind;
    match op.session {
        None if kind.operation().must_have(SESSION) => {
            Err(format!("{kind:?} needs a session, which names the owner"))
        }
        None if op.ttl_ms.is_some() => {
            Err(format!("{kind:?} with a ttl needs a session, which names the owner"))
        }
        _ => Ok(()),
    }
}

/// Whether the result of this operation can depend on the client that sends it.
#[inline]
pub fn needs_owner(op: &Op<'_>) -> bool {
    op.ttl_ms.is_some() || op.kind.operation().owner != Owner::Irrelevant
}

/// Checks guard, TTL, value and key of one operation, in the documented order. The operations in a batch or
/// transaction have further rules.
///
/// # Errors
/// The code of the first rule that the operation breaks.
#[inline]
pub fn check_rules(op: &Op<'_>) -> Result<(), Code> {
    let operation = op.kind.operation();
    if !operation.is_for_clients() {
        return Err(Code::ClientReqError);
    }
    // A lock with an invalid key cannot exist, so no token for it is current.
    if op.guard.is_some_and(|(_, lock)| check_lock_key(lock).is_err()) {
        return Err(Code::Fenced);
    }
    if op.ttl_ms.is_some() || operation.must_have(TTL) {
        check_ttl(op.ttl_ms.unwrap_or(0))?;
    }
    match operation.value {
        ValueRule::Stored => check_value_with(op.value, op.uses_empty_value())?,
        ValueRule::Wait if wait_ms(op) > op.ttl_ms.unwrap_or(0) => return Err(Code::InvalidTtl),
        _ => {}
    }
    match operation.key {
        KeyRule::None => {}
        KeyRule::Node => check_key(op.key)?,
        KeyRule::NodeOrRoot => check_key_or_root(op.key)?,
        KeyRule::Lock => check_lock_key(op.key)?,
    }
    if operation.value == ValueRule::New { check_new_value(op) } else { Ok(()) }
}

fn wait_ms(op: &Op<'_>) -> u64 {
    op.value.try_into().map_or(0, u64::from_le_bytes)
}

/// A compare-and-set that expects no node must store a value.
fn check_new_value(op: &Op<'_>) -> Result<(), Code> {
    // No node has the index 0, so expecting it means that the key must not exist.
    let must_not_exist = op.expect_index.map_or(op.expect.is_none(), |index| index == 0);
    match (op.has_new_value, must_not_exist) {
        (true, _) => check_value_with(op.value, op.uses_empty_value()),
        (false, true) => Err(Code::InvalidValue),
        (false, false) => Ok(()),
    }
}

/// Checks the number of items in a batch, and the total size of their keys and values.
///
/// # Errors
/// A message that names the limit.
pub fn check_batch_size(items: usize, bytes: usize) -> Result<(), String> {
    if items == 0 || items > BATCH_ITEMS_MAX {
        return Err(format!("the batch has {items} items, it must have 1 to {BATCH_ITEMS_MAX} items"));
    }
    if bytes > BATCH_BYTES_MAX {
        return Err(format!(
            "the batch has {bytes} bytes of keys and values, the limit is {BATCH_BYTES_MAX} bytes; split it"
        ));
    }
    Ok(())
}

/// Checks that an operation can be in a batch whose first item has the kind `first`.
///
/// # Errors
/// A message that names the rule.
pub fn check_item(item: &Op<'_>, first: Kind) -> Result<(), String> {
    if item.kind != first || !item.kind.operation().in_batch {
        return Err("a batch holds either puts or removes; send other operations separately".to_owned());
    }
    if item.options() & (SESSION | GUARD | TTL | EXPECT_INDEX) != 0 {
        return Err("the items of a batch cannot have a session, guard, ttl or expected index of their own"
            .to_owned());
    }
    check_options(item)
}
