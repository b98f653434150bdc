//! Checks transactions against the rules of the contract.

use dtkv_contract::check::txn::check;
use dtkv_contract::packed::txn::Txn;
use dtkv_contract::packed::{self, Op};

/// Checks a packed transaction. Returns its packed result if that is already known, and `None` if it proceeds.
///
/// # Errors
/// The reason why the whole request is invalid.
pub fn check_packed(op: &Op<'_>) -> Result<Option<Vec<u8>>, String> {
    let txn = Txn::read(op.value).map_err(|e| format!("in the transaction, {e}"))?;
    let then_ops = branch(txn.then_ops, "then")?;
    let else_ops = branch(txn.else_ops, "else")?;
    let caller = op.session.map(|(client, _)| client);
    let refusal = check(&txn.compares, &then_ops, &else_ops, caller)?;
    Ok(refusal.map(|refusal| {
        let mut result = Vec::new();
        refusal.pack(&mut result);
        result
    }))
}

fn branch<'a>(ops: &'a [u8], name: &str) -> Result<Vec<Op<'a>>, String> {
    let ops: Result<_, _> = packed::ops(ops).collect();
    ops.map_err(|e| format!("in the {name}-operations of the transaction, {e}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_contract::packed::Kind;
    use dtkv_contract::packed::txn::{Compare, TxnResult};
    use dtkv_contract::v1::Code;

    fn txn(
        compares: &[Compare<'_>],
        then_ops: &[Op<'_>],
        else_ops: &[Op<'_>],
    ) -> Result<Option<Vec<u8>>, String> {
        let pack = |ops: &[Op<'_>]| {
            let mut bytes = Vec::new();
            ops.iter().for_each(|op| op.pack(&mut bytes));
            bytes
        };
        let mut value = Vec::new();
        Txn { compares: compares.to_vec(), then_ops: &pack(then_ops), else_ops: &pack(else_ops) }
            .pack(&mut value);
        check_packed(&Op::new(Kind::Txn, b"", &value))
    }

    const PUT: Op<'static> = Op {
        kind: Kind::Put,
        key: b"k",
        value: b"v",
        session: None,
        ttl_ms: None,
        expect_index: None,
        expect: None,
        has_new_value: false,
        create_parents: false,
        recursive: false,
        guard: None,
    };

    #[test]
    fn what_breaks_a_rule_is_answered_with_where_it_stands() {
        let bad = Op { key: b"k.", ..PUT };
        let answer = |code, succeeded, failed_op| {
            let mut bytes = Vec::new();
            TxnResult { code, succeeded, failed_op, results: &[] }.pack(&mut bytes);
            Ok(Some(bytes))
        };
        assert_eq!(txn(&[], &[PUT, Op::new(Kind::Get, b"", b"")], &[PUT]), Ok(None));
        assert_eq!(txn(&[], &[], &[]), Ok(None));
        assert_eq!(txn(&[], &[PUT, bad], &[]), answer(Code::InvalidKey, true, Some(1)));
        assert_eq!(txn(&[], &[PUT], &[bad]), answer(Code::InvalidKey, false, Some(0)));
        let compare = Compare {
            target: dtkv_contract::packed::txn::Target::Value,
            relation: dtkv_contract::packed::txn::Relation::Equal,
            key: b".",
            operand: b"",
        };
        assert_eq!(txn(&[compare], &[bad], &[]), answer(Code::InvalidKey, false, None));
    }

    #[test]
    fn transactions_that_are_none_are_refused_with_a_reason() {
        let big = vec![b'v'; 1 << 20];
        let cases = [
            (txn(&[], &[PUT; 600], &[PUT; 425]), "1025 compares and operations, the limit is 1024"),
            (txn(&[], &[Op { value: &big, ..PUT }; 4], &[]), "bytes, the limit is 4194304"),
            (txn(&[], &[Op::new(Kind::TryLock, b"l", b"")], &[]), "a transaction cannot contain TryLock"),
            (txn(&[], &[], &[Op { session: Some(([1; 16], 1)), ..PUT }]), "own session or guard"),
            (txn(&[], &[], &[Op { guard: Some((1, b"l")), ..PUT }]), "own session or guard"),
            (txn(&[], &[Op { recursive: true, ..PUT }], &[]), "does not take recursive"),
            (check_packed(&Op::new(Kind::Txn, b"", b"short")), "in the transaction"),
        ];
        for (refused, expected) in cases {
            let message = refused.expect_err("must be refused");
            assert!(message.contains(expected), "{message:?} lacks {expected:?}");
        }
    }
}
