//! What a request has done, operation by operation.

use dtkv_contract::packed::Op;
use dtkv_contract::v1::Code;

/// Takes a single operation, its code if that is known, and the number of nodes that it concerns.
pub(crate) trait Report: FnMut(&Op<'_>, Option<Code>, u32) {}

impl<F: FnMut(&Op<'_>, Option<Code>, u32)> Report for F {}

/// A request. The defaults are for reads.
pub(crate) trait Effects {
    type Answer;

    /// The index at which it was applied; 0 if it never reached the log.
    fn index(_answer: &Self::Answer) -> u64 {
        0
    }

    /// Reports its operations. Without an answer, these are all that may have happened.
    fn effects(&self, _answer: Option<&Self::Answer>, _report: &mut impl Report) {}
}

impl<E: Effects> Effects for &E {
    type Answer = E::Answer;

    fn index(answer: &E::Answer) -> u64 {
        E::index(answer)
    }

    fn effects(&self, answer: Option<&E::Answer>, report: &mut impl Report) {
        E::effects(self, answer, report);
    }
}

/// `end` has the code of the batch, and those of its items unless it was refused as a whole.
pub(crate) fn of_batch<'a>(
    items: impl Iterator<Item = Op<'a>>,
    mut end: Option<(Code, impl Iterator<Item = Code>)>,
    report: &mut impl Report,
) {
    for item in items {
        report(
            &item,
            end.as_mut()
                .and_then(|(code, codes)| if *code == Code::Success { codes.next() } else { Some(*code) }),
            1,
        );
    }
}

/// How a transaction has ended.
pub(crate) struct TxnEnd {
    pub code: Code,
    pub succeeded: bool,
    pub failed_op: Option<usize>,
    /// Of the operations that were applied.
    pub codes: Vec<Code>,
}

/// Leaves out the branch that was not taken, and the operations that were undone because another one failed.
pub(crate) fn of_txn<'a>(
    [then, otherwise]: [impl Iterator<Item = Op<'a>>; 2],
    end: Option<TxnEnd>,
    report: &mut impl Report,
) {
    match end {
        Some(TxnEnd { code: Code::Success, succeeded, codes, .. }) => {
            let taken = if succeeded { then } else { otherwise };
            taken.zip(codes).for_each(|(op, code)| report(&op, Some(code), 1));
        }
        Some(TxnEnd { code, succeeded, failed_op: Some(at), .. }) => {
            let mut taken = if succeeded { then } else { otherwise };
            taken.nth(at).iter().for_each(|op| report(op, Some(code), 1));
        }
        end => then.chain(otherwise).for_each(|op| report(&op, end.as_ref().map(|end| end.code), 1)),
    }
}
