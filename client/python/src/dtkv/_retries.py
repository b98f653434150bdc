"""Retries with exponential backoff and growing timeouts, until a deadline."""

import asyncio
import logging
import random
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress

from google.protobuf.message import Message

from dtkv._connection import Connection
from dtkv._errors import DidNotHappen, FailedAttempt, OutcomeUnknown

ATTEMPT_SECONDS_MIN, ATTEMPT_SECONDS_MAX = 0.5, 48.0
# After a timeout, an attempt gets a second per this many bytes of its request. That is enough at 1 Mbit/s.
REQUEST_BYTES_PER_SECOND = 80_000

log = logging.getLogger("dtkv")


def pauses() -> Iterator[float]:
    """Exponential backoff with jitter."""
    limit = 0.02
    while True:
        yield random.uniform(limit / 2, limit)
        limit = min(limit * 2, 0.5)


class Retries:
    """Decides from the failures of one call whether it gets another attempt, when, and for how long."""

    def __init__(
        self,
        connection: Connection,
        method: str,
        request: Message,
        deadline: float,
        limit: float,
        is_write: bool,
    ) -> None:
        self.method, self.request = method, request
        self.connect_limit = self.limit = limit
        """The seconds that an attempt has to connect, and then for its answer."""
        self.unknown = False
        """Whether the outcome is unknown. Never reset: a later failure says nothing about an earlier one."""
        self.was_overloaded = False
        self._connection, self._deadline, self._is_write = connection, deadline, is_write
        self._cause: FailedAttempt | None = None
        self._backoff = pauses()
        self._misses = 0
        self._retry_at = 0.0

    @property
    def time_left(self) -> float:
        return self._deadline - time.monotonic()

    async def run[T](self, attempt: Callable[[], Awaitable[T]]) -> T:
        """Each attempt passes its failure to `record`, and then raises it."""
        while self.time_left > 0:
            try:
                with suppress(FailedAttempt):
                    return await attempt()
            except DidNotHappen as error:
                raise (OutcomeUnknown(error.name, error.detail) if self.unknown else error) from None
            await asyncio.sleep(min(self._retry_at, self._deadline) - time.monotonic())
            # uvloop's timers fire up to 1 ms early. An attempt with only that long would end as unknown.
            if self._retry_at >= self._deadline:
                break
        if self._cause:
            raise self._cause.as_error(self.unknown)
        raise DidNotHappen("TIMEOUT", "no time was left to send it", True)

    def record(self, failure: FailedAttempt, is_last: bool) -> None:
        """Raises the call's error if a retry cannot help. A last attempt is one that ends at the deadline."""
        self.unknown |= failure.unknown and self._is_write
        self.was_overloaded |= failure.name == "OVERLOADED"
        if not failure.transient and not self._may_find_group(failure):
            raise failure.as_error(self.unknown) from None
        log.debug("retrying %s after %s: %s", self.method, failure.name, failure.detail)
        # An attempt that the deadline has cut short would hide the cause.
        if not (self._cause and failure.timed_out and is_last):
            self._cause = failure
        if failure.timed_out:
            upload = ATTEMPT_SECONDS_MIN + self.request.ByteSize() // REQUEST_BYTES_PER_SECOND
            self.limit = max(min(self.limit * 2, ATTEMPT_SECONDS_MAX), upload)
        # The failure of a hedge must not shorten the wait that a node has asked for.
        retry_at = time.monotonic() + next(self._backoff) + failure.retry_after
        self._retry_at = max(self._retry_at, retry_at)

    def _may_find_group(self, failure: FailedAttempt) -> bool:
        if failure.name != "GROUP_NOT_FOUND":
            return False
        self._misses += 1
        return self._connection.keeps_searching(self._misses)
