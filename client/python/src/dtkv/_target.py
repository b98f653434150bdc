"""Calls to one keyspace or group, with retries."""

import asyncio
import logging
import random
import time
from collections.abc import AsyncGenerator, Callable, Iterator
from contextlib import aclosing
from dataclasses import dataclass, field, replace
from typing import Any, TypeVar
from urllib.parse import quote

from google.protobuf.message import Message

from dtkv._channel import Metadata, Response, RpcError
from dtkv._connection import Connection
from dtkv._errors import DidNotHappen, FailedAttempt, OutcomeUnknown
from dtkv._session import Session
from dtkv._values import Guard, encode
from dtkv.v1 import kv_pb2 as pb

Answer = TypeVar(
    "Answer",
    bound=pb.WriteResponse | pb.BatchWriteResponse | pb.TxnResponse | pb.LockResponse | pb.OwnedResponse,
)
Streamed = TypeVar(
    "Streamed", bound=pb.WatchStateResponse | pb.WatchEventsResponse | pb.WatchKeyspaceResponse
)

ATTEMPT_SECONDS_MIN, ATTEMPT_SECONDS, ATTEMPT_SECONDS_MAX = 0.5, 3.0, 48.0
PATIENCE_MAX = 8
# After a timeout, attempts get a second for so many bytes. That leaves room at 1 Mbit/s.
REQUEST_BYTES_PER_SECOND = 80_000
# A group forgets an idle client after an hour, and would then apply a retry again.
TIMEOUT_SECONDS_MAX = 1800
# Escaped, a longer key would not fit into the metadata.
PARTITION_BYTES_MAX = 2048

log = logging.getLogger("dtkv")


def pauses() -> Iterator[float]:
    """Growing, random pauses between attempts."""
    limit = 0.02
    while True:
        yield random.uniform(limit / 2, limit)
        limit = min(limit * 2, 0.5)


def checked_timeout(seconds: float) -> float:
    if not 0 < seconds <= TIMEOUT_SECONDS_MAX:
        raise ValueError(f"a timeout is above 0 and at most {TIMEOUT_SECONDS_MAX} seconds, not {seconds}")
    return seconds


@dataclass
class Patience:
    """On a narrow link, a large response looks like silence. So the next stream waits twice as long."""

    factor: int = 1


@dataclass(frozen=True)
class Target:
    """Where calls go, and their options. Copies with other options share the sessions."""

    connection: Connection
    keyspace: str
    group: int
    timeout: float
    consistency: int = pb.LINEARIZABLE
    guard: Guard | None = None
    partition: str = ""
    reason: str = ""
    session: Session = field(default_factory=Session)
    spare_sessions: list[Session] = field(default_factory=list)

    async def read(self, method: str, request: Any, kind: type[Response]) -> Response:
        request.group_id, request.consistency = self.group, self.consistency
        return await self.call(f"Kv/{method}", request, kind)

    async def write(self, method: str, request: Any, kind: type[Answer]) -> Answer:
        """Applies the write once, however often it has to be sent."""
        request.group_id = self.group
        if self.guard:
            request.guard.CopyFrom(pb.Guard(lock=encode(self.guard.lock), fencing_token=self.guard.token))

        def prepare(may_have_happened: bool) -> None:
            request.session.client_id = self.session.identify(self.connection.owner_prefix)
            request.session.acknowledged_below = self.session.acknowledged_below
            request.session.retry = may_have_happened

        deadline, lowest = time.monotonic() + self.timeout, 0
        while True:
            try:
                async with asyncio.timeout(deadline - time.monotonic()):
                    request.session.sequence = await self.session.take(lowest)
            except TimeoutError:
                raise DidNotHappen("TIMEOUT", "too many earlier writes are unanswered", True) from None
            try:
                response = await self.call(f"Kv/{method}", request, kind, deadline, prepare)
            finally:
                self.session.settle(request.session.sequence)
            if response.code != pb.SESSION_EXPIRED:
                return response
            if request.session.retry:
                raise OutcomeUnknown("SESSION_EXPIRED", "the store no longer has the first answer", True)
            # No copy was applied, so a new number is safe. But `dtkv drop-owner` writes under our id, and
            # a number that it has used would get its answer.
            lowest = response.lowest_sequence + random.randrange(1 << 16, 1 << 20)

    async def renew(self, method: str, request: Any, kind: type[Answer], timeout: float) -> Answer:
        """A renewal is harmless to repeat, so it needs no number."""
        request.group_id, request.session.client_id = self.group, self.session.id
        return await replace(self, timeout=timeout).call(f"Kv/{method}", request, kind)

    async def call(
        self,
        method: str,
        request: Message,
        kind: type[Response],
        deadline: float | None = None,
        prepare_write: Callable[[bool], None] | None = None,
    ) -> Response:
        """Retries until the deadline. Without `prepare_write`, the call must be harmless to repeat."""
        deadline = deadline or time.monotonic() + self.timeout
        limit = connect_limit = min(max(self.timeout / 3, ATTEMPT_SECONDS_MIN), ATTEMPT_SECONDS)
        # A later definite failure says nothing about an earlier attempt, so this is never reset.
        unknown = False
        last: FailedAttempt | None = None
        backoff, misses = pauses(), 0
        metadata = self._metadata(is_write=prepare_write is not None)
        while (left := deadline - time.monotonic()) > 0:
            try:
                async with self.connection.attempt(min(connect_limit, left), is_last=left <= limit) as link:
                    if prepare_write:
                        prepare_write(unknown)
                    timeout = min(limit, deadline - time.monotonic())
                    return await self.connection.call(link, method, request, kind, metadata, timeout)
            except DidNotHappen as error:
                raise (OutcomeUnknown(error.name, error.detail) if unknown else error) from None
            except FailedAttempt as failure:
                unknown |= failure.unknown and prepare_write is not None
                misses += failure.name == "GROUP_NOT_FOUND"
                may_find = failure.name == "GROUP_NOT_FOUND" and self.connection.keeps_searching(misses)
                if not failure.transient and not may_find:
                    raise failure.as_error(unknown) from None
                log.debug("retrying %s after %s: %s", method, failure.name, failure.detail)
                # An attempt that the deadline has cut short would hide the cause.
                if not (last and failure.timed_out and left < limit):
                    last = failure
                if failure.timed_out:
                    upload = ATTEMPT_SECONDS_MIN + request.ByteSize() // REQUEST_BYTES_PER_SECOND
                    limit = max(min(limit * 2, ATTEMPT_SECONDS_MAX), upload)
                retry_at = time.monotonic() + next(backoff) + failure.retry_after
                await asyncio.sleep(min(retry_at, deadline) - time.monotonic())
                # Timers of uvloop fire up to 1 ms early, and so short an attempt has an unknown outcome.
                if retry_at >= deadline:
                    break
        raise last.as_error(unknown) if last else DidNotHappen("TIMEOUT", "no time was left to send it", True)

    async def stream(
        self, method: str, request: Message, kind: type[Streamed], patience: Patience | None = None
    ) -> AsyncGenerator[Streamed, None]:
        """Opens a watch once. It ends with `FailedAttempt`, also if the node falls silent."""
        patience = patience or Patience()
        async with self.connection.attempt(ATTEMPT_SECONDS, is_watch=True) as link:
            metadata = (*self.connection.metadata(), *self._metadata(), ("dtkv-missing-shards", "allow"))
            silence = 2 * ATTEMPT_SECONDS
            responses = link.channel.stream(f"/dtkv.v1.Kv/{method}", request, kind, metadata)
            async with aclosing(responses):
                while True:
                    silence *= patience.factor
                    try:
                        async with asyncio.timeout(silence):
                            response, headers = await anext(responses)
                    except StopAsyncIteration:
                        raise RpcError("UNAVAILABLE", "the watch has ended early") from None
                    except TimeoutError:
                        patience.factor = min(2 * patience.factor, PATIENCE_MAX)
                        raise RpcError("UNAVAILABLE", f"the watch was silent for {silence:g} s") from None
                    self.connection.follow_cluster(headers)
                    silence = max(2 * response.progress_interval_ms / 1000, ATTEMPT_SECONDS)
                    yield response

    def _metadata(self, is_write: bool = False) -> Metadata:
        metadata = {"dtkv-keyspace": self.keyspace}
        if self.keyspace and len(encode(self.partition)) <= PARTITION_BYTES_MAX:
            metadata["dtkv-partition"] = quote(encode(self.partition))
        if is_write:
            metadata["dtkv-reason"] = quote(encode(self.reason))
        return tuple((name, value) for name, value in metadata.items() if value)
