"""Errors, classified by outcome: a definite failure, or an unknown outcome."""

from collections.abc import Sequence
from typing import Self

from google.protobuf.message import DecodeError
from google.rpc.status_pb2 import Status

from dtkv._channel import RpcError
from dtkv.v1 import kv_pb2 as pb


class Error(Exception):
    """A failed call: either `DidNotHappen` or `OutcomeUnknown`."""

    results: Sequence[str | Error] = ()
    """After a batch of writes: for each item its code, or the error of its part."""

    def __init__(self, name: str, detail: str, transient: bool = False) -> None:
        super().__init__(name, detail, transient)
        self.name = name
        """The store's code or reason, like `FORBIDDEN`, or else the gRPC status, like `UNAVAILABLE`."""
        self.detail = detail
        self.transient = transient
        """The cause may pass by itself. The library has already retried until the timeout."""


class DidNotHappen(Error):
    """The call has changed nothing, and never will."""

    def __str__(self) -> str:
        return f"{self.name}: {self.detail} (it did not happen)"


class Refused(DidNotHappen):
    """The store has refused the operation with the code in `name`."""


class Conflict(Refused):
    """The node is not as the write expected."""


class Fenced(Refused):
    """The grant that guards the write has ended."""


class Taken(Refused):
    """Another owner has the lock or the temporary node."""


class NoHistory(DidNotHappen):
    """The keyspace keeps no history, or that lacks this moment or value."""


class OutcomeUnknown(Error):
    """The write may have been applied, or may still be, even after a later read."""

    def __str__(self) -> str:
        advice = "the outcome is unknown, and the write can still arrive; write again only under a condition"
        return f"{self.name}: {self.detail} ({advice})"


class PartialBatch(OutcomeUnknown):
    """Some items of a batch have failed, and others were applied or may have been. See `results`."""

    def __str__(self) -> str:
        return f"{self.name}: {self.detail} (the batch may be applied in part; see results)"


class Unexpected(DidNotHappen):
    """A failed attempt of background work, whose cause is none of the library's errors."""

    @classmethod
    def of(cls, cause: BaseException) -> Self:
        return cls("INTERNAL", f"unexpected {type(cause).__name__}: {cause}", True)


_TYPES = {"CAS_MISMATCH": Conflict, "FENCED": Fenced, "LOCK_BY_OTHER": Taken, "NOT_OWNER": Taken}
_ADVICE = {
    "ABOVE_PARTITION": "the key has fewer names than a partition of this keyspace",
    "CAS_MISMATCH": "the node is not as expected; read it again",
    "DIR_EXISTS": "the key is a directory",
    "FENCED": "the lock is no longer held; acquire it again before writing",
    "HAS_CHILDREN": "the directory is not empty; pass recursive=True",
    "INVALID_KEY": "a key is names joined by single dots, without blanks or control characters; see escape()",
    "INVALID_TTL": "a TTL lasts from 1 ms to 36,500 days",
    "INVALID_VALUE": "an empty value needs allow_empty=True, and nodes of 0.23.0 or later",
    "IS_LOCK_NODE": "the key is or contains a lock, which only its holder can release",
    "IS_TEMP_NODE": "the node is temporary; only its owner can write it, with a TTL",
    "KEY_TOO_LONG": "a key has at most 8,192 bytes, and that of a lock 8,159",
    "LOCK_BY_OTHER": "another owner holds the lock",
    "NOT_FOUND": "the key does not exist, or has expired",
    "NOT_LOCK_NODE": "the key is a value or directory; give the lock its own key",
    "NOT_OWNER": "the temporary node belongs to another owner; wait until it expires",
    "NOT_TEMP_NODE": "the node is permanent; remove it first",
    "PARENT_DIR_NOT_EXISTS": "the parent directory is missing; call mkdir, or pass create_parents=True",
    "PARENT_IS_LOCK": "the key is below a lock; put it beside the lock",
    "PARENT_NOT_DIR": "there is a value in place of a directory",
    "UNDER_TEMP_DIR": "a temporary directory cannot contain locks or temporary nodes",
    "UNRECOVERABLE": "the history cannot hold these keys; if that is meant, pass unrecoverable=True",
    "VALUE_EXISTS": "the key is a value; remove it first",
    "VALUE_TOO_LONG": "a value has at most 1 MiB, and a transaction reads at most 4 MiB",
}
# The message of a node at its connection limit, in every release. Another node may serve the call at once.
_CONNECTION_LIMIT = "client connections, which is its limit"
_TRANSIENT = {
    pb.Failure.NOT_LEADER,
    pb.Failure.GROUP_NOT_READY,
    pb.Failure.OVERLOADED,
    pb.Failure.STOPPING,
    pb.Failure.TIMEOUT,
    # The next attempt reads the credentials again, and goes to another node.
    pb.Failure.UNAUTHENTICATED,
    pb.Failure.CLUSTER_MISMATCH,
}


def code_name(code: int) -> str:
    # Later releases add codes.
    known = pb.Code.DESCRIPTOR.values_by_number.get(code)
    return known.name if known else f"CODE_{code}"


def check(code: int, what: str, *accepted: int) -> None:
    """Raises `Refused` unless the code is `SUCCESS` or accepted."""
    if code != pb.SUCCESS and code not in accepted:
        raise refusal(code_name(code), what)


def refusal(name: str, what: str) -> Refused:
    advice = _ADVICE.get(name, "the store has refused it")
    return _TYPES.get(name, Refused)(name, f"cannot {what[:200]}: {advice}")


def closed(what: str) -> DidNotHappen:
    return DidNotHappen("CLOSED", f"the {what} is closed")


def inherited(what: str) -> RuntimeError:
    return RuntimeError(f"the {what} belongs to the process that forked this one; open another one here")


class FailedAttempt(Exception):
    """Classifies one gRPC error: whether it is transient, and whether the outcome is unknown."""

    def __init__(self, error: RpcError, address: object, was_sent: bool, method_exists: bool = False) -> None:
        was_sent &= error.was_sent
        self.name = error.status
        self.detail = f"{address}: {error.message}"
        self.transient = _is_transient(error, method_exists)
        self.unknown = was_sent and error.status != "UNIMPLEMENTED"
        self.timed_out = error.status == "DEADLINE_EXCEEDED"
        self.retry_after = 0.0
        if failure := _failure(error.details):
            if failure.reason in pb.Failure.Reason.values():
                self.name = pb.Failure.Reason.Name(failure.reason)
            self.detail = failure.message
            self.transient = failure.reason in _TRANSIENT
            self.unknown = was_sent and failure.outcome_unknown
            self.retry_after = 0.0 if self.blames_connection_limit else failure.retry_after_ms / 1000

    @property
    def blames_connection_limit(self) -> bool:
        return self.name == "OVERLOADED" and _CONNECTION_LIMIT in self.detail

    @property
    def blames_node(self) -> bool:
        """Whether to leave the node, because another one may do better, if only for later calls."""
        if self.name == "OVERLOADED":
            return self.blames_connection_limit
        return self.transient or self.name in ("INTERNAL", "GROUP_NOT_FOUND")

    def as_error(self, unknown: bool = False) -> Error:
        definite = NoHistory if self.name == "NO_HISTORY" else DidNotHappen
        return (OutcomeUnknown if unknown else definite)(self.name, self.detail, self.transient)


def _is_transient(error: RpcError, method_exists: bool) -> bool:
    """Whether an error without a node's details is transient."""
    if error.status == "UNIMPLEMENTED":
        # This also stands for the 404 of a proxy that has just started.
        return method_exists
    return error.status != "RESOURCE_EXHAUSTED" or error.was_reset


def _failure(details: bytes) -> pb.Failure | None:
    """Decodes a node's failure. Errors of the connection or of a proxy have none."""
    failure = pb.Failure()
    try:
        return failure if any(d.Unpack(failure) for d in Status.FromString(details).details) else None
    except DecodeError:
        return None
