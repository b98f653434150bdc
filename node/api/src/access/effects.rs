//! Pairs the operations of a request with their result codes, for the audit log.

use dtkv_contract::packed::Op;
use dtkv_contract::v1::Code;

/// A callback for each operation: gets the operation, its result code if known, and the number of tree nodes that it
/// affects.
pub(crate) trait Report: FnMut(&Op<'_>, Option<Code>, u32) {}

impl<F: FnMut(&Op<'_>, Option<Code>, u32)> Report for F {}

/// A request whose operations can be audited. The default methods suit reads, which have no effects.
pub(crate) trait Effects {
    type Answer;

    /// The log index at which the request was applied; 0 if it never reached the log.
    fn index(_answer: &Self::Answer) -> u64 {
        0
    }

    /// Reports the request's operations. Without an answer, reports all that may have happened.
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

/// Reports the items of a batch. `end` has the code of the batch, and those of its items unless it was refused as a
/// whole.
pub(crate) fn of_batch<'a>(
    items: impl Iterator<Item = Op<'a>>,
    mut end: Option<(Code, impl Iterator<Item = Code>)>,
    report: &mut impl Report,
) {
    for item in items {
        let code = match &mut end {
            Some((Code::Success, item_codes)) => item_codes.next(),
            Some((batch_code, _)) => Some(*batch_code),
            None => None,
        };
        report(&item, code, 1);
    }
}

/// The outcome of a transaction.
pub(crate) struct TxnOutcome {
    pub code: Code,
    pub succeeded: bool,
    pub failed_op: Option<usize>,
    /// The codes of the operations that were applied.
    pub codes: Vec<Code>,
}

/// Reports the operations of a transaction, except the branch that was not taken and operations that were rolled back
/// because another one failed.
pub(crate) fn of_txn<'a>(
    [then, otherwise]: [impl Iterator<Item = Op<'a>>; 2],
    end: Option<TxnOutcome>,
    report: &mut impl Report,
) {
    match end {
        Some(TxnOutcome { code: Code::Success, succeeded, codes, .. }) => {
            let taken = if succeeded { then } else { otherwise };
            taken.zip(codes).for_each(|(op, code)| report(&op, Some(code), 1));
        }
        Some(TxnOutcome { code, succeeded, failed_op: Some(at), .. }) => {
            let mut taken = if succeeded { then } else { otherwise };
            taken.nth(at).iter().for_each(|op| report(op, Some(code), 1));
        }
        end => then.chain(otherwise).for_each(|op| report(&op, end.as_ref().map(|end| end.code), 1)),
    }
}
