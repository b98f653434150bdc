"""Conditions and operations for `Store.txn`. Operations take the options of the methods of the same name."""

from typing import Literal, TypeAlias

from dtkv._values import encode, to_ms
from dtkv.v1 import kv_pb2 as pb

Condition: TypeAlias = pb.Compare
Operation: TypeAlias = pb.TxnOp
Relation: TypeAlias = Literal["==", "!=", "<", ">"]

_RELATIONS = {"==": "EQUAL", "!=": "NOT_EQUAL", "<": "LESS", ">": "GREATER"}


def _relation(sign: Relation) -> str:
    if sign not in _RELATIONS:
        raise ValueError(f"a relation is ==, !=, < or >, not {sign!r}")
    return _RELATIONS[sign]


def value(key: str, relation: Relation, value: str | bytes) -> Condition:
    """Compares the value of a key as bytes, so "10" < "9". No value equals that of a missing key."""
    return Condition(key=encode(key), relation=_relation(relation), value=encode(value))


def update_index(key: str, relation: Relation, index: int) -> Condition:
    """Compares the update index of a key, which is 0 if the key is missing."""
    return Condition(key=encode(key), relation=_relation(relation), update_index=index)


def create_index(key: str, relation: Relation, index: int) -> Condition:
    """Compares the create index of a key, which is 0 if the key is missing."""
    return Condition(key=encode(key), relation=_relation(relation), create_index=index)


def lock_token(key: str, relation: Relation, token: int) -> Condition:
    """Compares the fencing token of a lock's holder, which is 0 if the lock is free."""
    return Condition(key=encode(key), relation=_relation(relation), lock_token=token)


def get(key: str) -> Operation:
    return Operation(get=pb.GetRequest(key=encode(key)))


def put(
    key: str,
    value: str | bytes,
    *,
    create_parents: bool = False,
    expect_index: int | None = None,
    ttl: float | None = None,
    allow_empty: bool = False,
) -> Operation:
    request = pb.PutRequest(
        key=encode(key), value=encode(value), ttl_ms=to_ms(ttl), expect_index=expect_index
    )
    request.create_parents, request.allow_empty = create_parents, allow_empty
    return Operation(put=request)


def remove(
    key: str, *, recursive: bool = False, unrecoverable: bool = False, expect_index: int | None = None
) -> Operation:
    request = pb.RemoveRequest(
        key=encode(key), recursive=recursive, unrecoverable=unrecoverable, expect_index=expect_index
    )
    return Operation(remove=request)


def mkdir(key: str, *, create_parents: bool = False, ttl: float | None = None) -> Operation:
    return Operation(mkdir=pb.MkdirRequest(key=encode(key), create_parents=create_parents, ttl_ms=to_ms(ttl)))


def compare_and_set(
    key: str, expect: str | bytes | None, new: str | bytes | None, *, allow_empty: bool = False
) -> Operation:
    if expect is None and new is None:
        raise ValueError("compare_and_set needs an expected value, a new one, or both")
    before, after = (None if value is None else encode(value) for value in (expect, new))
    request = pb.CompareAndSetRequest(key=encode(key), expect=before, new=after, allow_empty=allow_empty)
    return Operation(compare_and_set=request)


def update_ttl(key: str, ttl: float) -> Operation:
    return Operation(update_ttl=pb.UpdateTtlRequest(key=encode(key), ttl_ms=to_ms(ttl)))
