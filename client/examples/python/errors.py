"""The two ways in which a call fails: the store refuses it with a code, or gives no answer."""

import grpc
from grpc_status import rpc_status

from dtkv.v1.kv_pb2 import Code, Failure

TRANSIENT = {
    Failure.NOT_LEADER,
    Failure.GROUP_NOT_READY,
    Failure.OVERLOADED,
    Failure.STOPPING,
    Failure.TIMEOUT,
    # The next attempt reads the token again.
    Failure.UNAUTHENTICATED,
}


def expect(code: Code.ValueType, *wanted: Code.ValueType) -> None:
    if code not in wanted:
        raise RuntimeError(f"the store refused: {Code.Name(code)}")


def failure_of(error: grpc.RpcError) -> Failure | None:
    """Returns None if the error comes from the gRPC library or a proxy."""
    status = rpc_status.from_call(error) if isinstance(error, grpc.Call) else None
    failure = Failure()
    if status and any(detail.Unpack(failure) for detail in status.details):
        return failure
    return None


def is_transient(error: grpc.RpcError) -> bool:
    if failure := failure_of(error):
        return failure.reason in TRANSIENT
    return error.code() not in (grpc.StatusCode.RESOURCE_EXHAUSTED, grpc.StatusCode.UNIMPLEMENTED)


def describe(error: grpc.RpcError) -> str:
    if failure := failure_of(error):
        outcome = "outcome unknown" if failure.outcome_unknown else "did not happen"
        return f"{Failure.Reason.Name(failure.reason)} ({outcome}): {failure.message}"
    return f"{error.code().name} (outcome unknown): {error.details()}"
