"""Calls to one keyspace or group, with retries."""

import asyncio
import itertools
import random
import time
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, TypeVar
from urllib.parse import quote

from google.protobuf.message import Message

from dtkv._channel import Metadata, Response, RpcError
from dtkv._connection import Connection
from dtkv._errors import DidNotHappen, FailedAttempt, OutcomeUnknown
from dtkv._hedging import hedged
from dtkv._retries import ATTEMPT_SECONDS_MIN, Retries
from dtkv._session import Session
from dtkv._values import Guard, encode
from dtkv.v1 import kv_pb2 as pb
from dtkv.v1.admin_pb2 import GetKeyspaceRequest, Keyspace

Answer = TypeVar(
    "Answer",
    bound=pb.WriteResponse | pb.BatchWriteResponse | pb.TxnResponse | pb.LockResponse | pb.OwnedResponse,
)
Streamed = TypeVar(
    "Streamed", bound=pb.WatchStateResponse | pb.WatchEventsResponse | pb.WatchKeyspaceResponse
)

ATTEMPT_SECONDS = 3.0
TIMEOUT_FACTOR_MAX = 8
# A group forgets an idle client after an hour, and would then apply a retry again.
TIMEOUT_SECONDS_MAX = 1800
# Escaped, a longer key would not fit into the metadata.
PARTITION_BYTES_MAX = 2048


def checked_timeout(seconds: float) -> float:
    if not 0 < seconds <= TIMEOUT_SECONDS_MAX:
        raise ValueError(f"a timeout is above 0 and at most {TIMEOUT_SECONDS_MAX} seconds, not {seconds}")
    return seconds


@dataclass
class SilenceBackoff:
    """On a slow link, a large response looks like silence. So each timeout doubles the next stream's."""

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
                self.session.complete(request.session.sequence)
            if response.code != pb.SESSION_EXPIRED:
                return response
            if request.session.retry:
                raise OutcomeUnknown("SESSION_EXPIRED", "the store no longer has the first answer", True)
            # No attempt was applied, so a new number is safe. Jump far ahead: `dtkv drop-owner` writes under
            # our id, and reusing one of its numbers would return its cached answer.
            lowest = response.lowest_sequence + random.randrange(1 << 16, 1 << 20)

    async def renew(
        self, method: str, request: Any, kind: type[Answer], timeout: float, on_failure: Callable[[], None]
    ) -> tuple[Answer, float]:
        """Sends a renewal, and returns the answer with the time at which its request was sent.

        A renewal creates nothing and is idempotent, so it needs no sequence number, and can be hedged.
        `on_failure` is called for attempts that fail or lose to a hedge.
        """
        request.group_id, request.session.client_id = self.group, self.session.id
        retries = replace(self, timeout=timeout)._retries(f"Kv/{method}", request)
        attempts = itertools.count()

        async def attempt() -> Answer:
            is_retry = next(attempts) > 0
            try:
                response = await self._attempt(retries, kind)
            except Exception:
                on_failure()
                raise
            if is_retry:
                on_failure()
            return response

        return await retries.run(partial(hedged, attempt, retries, self.connection))

    async def describe_keyspace(self) -> Keyspace:
        """Any node answers this from memory."""
        request = GetKeyspaceRequest(name=self.keyspace)
        return await replace(self, keyspace="").call("Admin/GetKeyspace", request, Keyspace)

    async def call(
        self,
        method: str,
        request: Message,
        kind: type[Response],
        deadline: float | None = None,
        prepare_write: Callable[[bool], None] | None = None,
    ) -> Response:
        """Retries until the deadline. Without `prepare_write`, the call must be harmless to repeat."""
        retries = self._retries(method, request, deadline, is_write=prepare_write is not None)
        return await retries.run(partial(self._attempt, retries, kind, prepare_write))

    async def stream(
        self,
        method: str,
        request: Message,
        kind: type[Streamed],
        silence_backoff: SilenceBackoff | None = None,
    ) -> AsyncGenerator[Streamed]:
        """Opens a watch once. It ends with `FailedAttempt`, also if the node falls silent."""
        silence_backoff = silence_backoff or SilenceBackoff()
        method = f"Kv/{method}"
        async with self.connection.attempt(method, ATTEMPT_SECONDS, is_watch=True) as link:
            metadata = (*self.connection.metadata(), *self._metadata(), ("dtkv-missing-shards", "allow"))
            silence = 2 * ATTEMPT_SECONDS
            responses = link.channel.stream(f"/dtkv.v1.{method}", request, kind, metadata)
            async with aclosing(responses):
                while True:
                    silence *= silence_backoff.factor
                    try:
                        async with asyncio.timeout(silence):
                            response, headers = await anext(responses)
                    except StopAsyncIteration:
                        raise RpcError("UNAVAILABLE", "the watch has ended early") from None
                    except TimeoutError:
                        silence_backoff.factor = min(2 * silence_backoff.factor, TIMEOUT_FACTOR_MAX)
                        raise RpcError("UNAVAILABLE", f"the watch was silent for {silence:g} s") from None
                    self.connection.record_answer(method, headers)
                    silence = max(2 * response.progress_interval_ms / 1000, ATTEMPT_SECONDS)
                    yield response

    def _retries(
        self, method: str, request: Message, deadline: float | None = None, is_write: bool = False
    ) -> Retries:
        deadline = deadline or time.monotonic() + self.timeout
        limit = min(max(self.timeout / 3, ATTEMPT_SECONDS_MIN), ATTEMPT_SECONDS)
        return Retries(self.connection, method, request, deadline, limit, is_write)

    async def _attempt(
        self, retries: Retries, kind: type[Response], prepare_write: Callable[[bool], None] | None = None
    ) -> Response:
        method, left = retries.method, retries.time_left
        is_last = left <= retries.limit
        metadata = self._metadata(is_write=prepare_write is not None)
        try:
            async with self.connection.attempt(method, min(retries.connect_limit, left), is_last) as link:
                if prepare_write:
                    prepare_write(retries.unknown)
                timeout = min(retries.limit, retries.time_left)
                return await self.connection.call(link, method, retries.request, kind, metadata, timeout)
        except FailedAttempt as failure:
            retries.record(failure, is_last)
            raise

    def _metadata(self, is_write: bool = False) -> Metadata:
        metadata = {"dtkv-keyspace": self.keyspace}
        if self.keyspace and len(encode(self.partition)) <= PARTITION_BYTES_MAX:
            metadata["dtkv-partition"] = quote(encode(self.partition))
        if is_write:
            metadata["dtkv-reason"] = quote(encode(self.reason))
        return tuple((name, value) for name, value in metadata.items() if value)
