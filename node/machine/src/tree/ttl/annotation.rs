//! Annotations: information about the caller that a leader adds to an operation, since [`FORMAT_ANNOTATIONS`].
//!
//! | operation | annotation |
//! |---|---|
//! | put or mkdir with a TTL, try-lock, transaction | the label of the owner: an encoded `OwnerLabel` |
//! | keep-alive, drop-owner | the prefixes that the caller may write, separated by blanks; without it, all keys |
//!
//! An annotation is stored in the field for the expected value. None of these operations takes an expected value, so
//! clients cannot send an annotation themselves.

use crate::tree::ApplyContext;
use dtkv_contract::packed::txn::Txn;
use dtkv_contract::packed::{self, Kind, Op};
use dtkv_node_base::disk_format::FORMAT_ANNOTATIONS;
use std::sync::Arc;

/// A record has one byte for the length of a label.
const LABEL_BYTES_MAX: usize = u8::MAX as usize;

/// The kind of annotation that an operation takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Annotation {
    /// The label of the owner.
    Label,
    /// The prefixes that the caller may write.
    Prefixes,
}

impl Annotation {
    /// The kind that this operation takes, if any.
    #[inline]
    pub fn taken_by(op: &Op<'_>) -> Option<Annotation> {
        let has_any = |ops| packed::ops(ops).flatten().any(|op| creates_owned(&op));
        let is_labelled = match op.kind {
            Kind::KeepAlive | Kind::DropOwner => return Some(Annotation::Prefixes),
            Kind::Txn => Txn::read(op.value).is_ok_and(|txn| has_any(txn.then_ops) || has_any(txn.else_ops)),
            _ => creates_owned(op),
        };
        is_labelled.then_some(Annotation::Label)
    }

    /// The operation with this annotation.
    pub fn add<'a>(op: Op<'a>, annotation: Option<&'a [u8]>) -> Op<'a> {
        Op { expect: annotation, ..op }
    }
}

#[inline]
fn creates_owned(op: &Op<'_>) -> bool {
    op.ttl_ms.is_some() && matches!(op.kind, Kind::Put | Kind::Mkdir | Kind::TryLock)
}

fn read<'a>(at: ApplyContext, op: &Op<'a>) -> Option<&'a [u8]> {
    if at.format >= FORMAT_ANNOTATIONS { op.expect } else { None }
}

pub(in crate::tree) fn label(at: ApplyContext, op: &Op<'_>) -> Option<Arc<[u8]>> {
    read(at, op).filter(|label| label.len() <= LABEL_BYTES_MAX).map(Arc::from)
}

/// The prefixes that the caller may write, or `None` if it may write all keys.
pub(super) fn prefixes<'a>(at: ApplyContext, op: &Op<'a>) -> Option<impl Iterator<Item = &'a [u8]>> {
    Some(read(at, op)?.split(|byte| *byte == b' ').filter(|prefix| !prefix.is_empty()))
}

/// An operation of a transaction, with the label of that transaction.
pub(in crate::tree) fn inherit<'a>(op: Op<'a>, txn: &Op<'a>) -> Op<'a> {
    if creates_owned(&op) { Annotation::add(op, txn.expect) } else { op }
}
