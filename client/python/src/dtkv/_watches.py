"""List-then-watch with resumption, and the cache and the observer that are built on it."""

import asyncio
import logging
import re
import time
from abc import abstractmethod
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, ItemsView, Iterator, Mapping, Sequence, ValuesView
from contextlib import aclosing
from dataclasses import replace
from functools import cached_property
from typing import Any, Self

from dtkv import _cursors
from dtkv._catch_up import CatchUp
from dtkv._copy import Copy
from dtkv._cursors import Cursor
from dtkv._errors import DidNotHappen, Error, FailedAttempt, Unexpected
from dtkv._listing import Listing, read_goal, read_listing, read_present
from dtkv._resource import Resource, Scope
from dtkv._retries import pauses
from dtkv._target import SilenceBackoff, Target
from dtkv._values import Event, Leader, Resync, encode, to_event
from dtkv.v1 import kv_pb2 as pb

# A watch whose group is not found tries at least this many other connections before it gives up.
MISSES_MIN = 5
RELIST_PAUSE_SECONDS = 1.0
# A quiet shard reports its progress only every 5 s.
PROGRESS_SECONDS_MAX = 10

log = logging.getLogger("dtkv")


class Follower(Resource):
    """Delivers every change once, and the whole state whenever changes are no longer in the history."""

    def __init__(
        self,
        scope: Scope,
        target: Target,
        key: str,
        with_state: bool = True,
        keys_only: bool = False,
        start: Cursor | None = None,
    ) -> None:
        super().__init__(scope, key)
        # With stale reads, a later page could be older than the index at which the watch begins.
        self._target = replace(target, consistency=pb.LINEARIZABLE)
        self._keys_only = keys_only
        self._needs_state = with_state and start is None
        # Empty and None mean "from now on".
        self._cursor = b"" if start is None and target.keyspace else start
        self._backoff, self._misses = pauses(), 0
        self._silence_backoff = SilenceBackoff()
        self._problem: Error | None = _loading()
        self._catch_up = CatchUp()
        self.missing_shards: tuple[int, ...] = ()
        """The shards whose changes are held up, while those of the others arrive."""

    @property
    def problem(self) -> Error | None:
        """Why it may be behind, or None."""
        try:
            self._check_running()
        except Error as error:
            return error
        return self._problem

    @property
    def connected(self) -> bool:
        """False while it may be behind; `problem` says why."""
        return not (self._problem or self._has_ended or self._is_inherited)

    @abstractmethod
    async def _on_listing(self, listing: Listing) -> None: ...

    @abstractmethod
    async def _on_events(self, shard: int, events: Sequence[Event], cursor: Cursor) -> None: ...

    async def _on_refusal(self, error: Error) -> None:
        """Handles a permanent error. An override returns instead of raising to keep the watch going."""
        raise error from None

    async def _on_unexpected(self) -> None:
        """Runs before the attempt that follows a foreign exception."""

    async def _run(self) -> None:
        deadline = time.monotonic() + self._target.timeout
        while True:
            try:
                await self._supervised(self._load_and_follow())
                self._needs_state = True
                raise _loading()
            except (FailedAttempt, Error) as failure:
                error = failure if isinstance(failure, Error) else failure.as_error()
                is_retryable = self._is_retryable(failure)
            if not self._is_ready and (not is_retryable or time.monotonic() >= deadline):
                raise error
            if self.connected and is_retryable:
                log.info("resuming the watch of %r after %s: %s", self._key, error.name, error.detail)
            self._catch_up.interrupt()
            self._problem = error
            self._notify()
            if not is_retryable:
                await self._on_refusal(error)
            if isinstance(error, Unexpected):
                await self._on_unexpected()
            await asyncio.sleep(next(self._backoff))

    async def _release(self) -> None:
        self._catch_up.end()

    async def _load_and_follow(self) -> None:
        if self._needs_state:
            listing = await read_listing(self._target, self._key, self._keys_only)
            self._cursor, self.missing_shards = listing.cursor, ()
            # A listing brings its own goal, which replaces that of the catch-up.
            self._catch_up.end()
            await self._on_listing(listing)
            self._needs_state = False
        await self._follow()

    def _is_retryable(self, failure: FailedAttempt | Error) -> bool:
        # Unlike a listing, a stream has not tried other nodes yet.
        if failure.name == "GROUP_NOT_FOUND" and (self._is_ready or isinstance(failure, FailedAttempt)):
            self._misses += 1
            return self._misses <= max(MISSES_MIN, self._target.connection.searches_max)
        return failure.transient or failure.name == "INTERNAL"

    async def _follow(self) -> None:
        """Returns if the watch cannot continue from its cursor."""
        fields: dict[str, Any] = {
            "keys": [encode(self._key)],
            "cursor": self._cursor,
            "keys_only": self._keys_only,
        }
        responses: AsyncGenerator[pb.WatchKeyspaceResponse | pb.WatchEventsResponse]
        if isinstance(self._cursor, bytes):
            responses = self._target.stream(
                "WatchKeyspace",
                pb.WatchKeyspaceRequest(**fields),
                pb.WatchKeyspaceResponse,
                self._silence_backoff,
            )
        else:
            request = pb.WatchEventsRequest(group_id=self._target.group, **fields)
            responses = self._target.stream(
                "WatchEvents", request, pb.WatchEventsResponse, self._silence_backoff
            )
        # Above the partitions, the first response is empty. It does not show that the link can carry large
        # ones, so it must not reset the timeout.
        skips_first = self._is_ready and isinstance(self._cursor, bytes) and self._silence_backoff.factor > 1
        async with aclosing(responses):
            async for response in responses:
                if skips_first:
                    skips_first = False
                    if not response.events and not response.HasField("end"):
                        continue
                self._silence_backoff.factor = 1
                shard = 0
                if isinstance(response, pb.WatchKeyspaceResponse):
                    shard = response.shard
                    self._record_missing(tuple(response.missing_shards))
                cursors = _cursors.after_each(response.events, self._cursor, response.cursor)
                pairs = zip(response.events, cursors, strict=True)
                events = [to_event(event, self._keys_only, cursor) for event, cursor in pairs]
                self._cursor = response.cursor
                if self.missing_shards:
                    self._catch_up.interrupt()
                if events or not response.HasField("end"):
                    await self._on_events(shard, events, response.cursor)
                if response.HasField("end"):
                    return
                self._backoff, self._misses = pauses(), 0

    async def _provide_goal(self) -> None:
        is_above_partitions = isinstance(self._cursor, bytes)
        backoff = pauses()
        while not self._catch_up.goal:
            try:
                read = read_present(self._target, self._key, is_above_partitions)
                self._catch_up.goal = await self._supervised(read)
            except Error as error:
                self._problem = error
                self._notify()
                await asyncio.sleep(next(backoff))
        self._check_current()
        self._notify()

    def _has_caught_up(self) -> bool:
        return self._catch_up.advance(self._cursor, {})

    def _check_current(self) -> None:
        if self._has_caught_up():
            self._problem = None

    def _record_missing(self, shards: tuple[int, ...]) -> None:
        if shards and shards != self.missing_shards:
            log.warning("the watch of %r goes on without the shards %s", self._key, list(shards))
        self.missing_shards = shards

    def _publish(self) -> None:
        if self.missing_shards:
            detail = f"the shards {list(self.missing_shards)} do not answer"
            self._problem = DidNotHappen("GROUP_NOT_READY", detail, True)
        else:
            self._catch_up.resume(self._provide_goal)
            self._check_current()
        super()._publish()


def _loading() -> Error:
    return DidNotHappen("LOADING", "the keys are being read, and their watch has not caught up yet", True)


class Feed[Item](Follower, AsyncIterator[Item]):
    """An iterator that ends when it is closed."""

    @cached_property
    def _items(self) -> deque[Item]:
        return deque()

    async def next(self, timeout: float | None = None) -> Item:
        """Raises `TimeoutError` after `timeout` seconds. Neither that nor a cancellation loses an item."""
        if not await self._until(lambda: self._items, timeout):
            raise TimeoutError(f"nothing has changed at {self._key!r} within {timeout} s")
        self._check_running()
        self._notify()
        return self._items.popleft()

    async def __anext__(self) -> Item:
        await self._until(lambda: self._items)
        if self._has_ended and not self._error:
            raise StopAsyncIteration
        return await self.next()

    def _put_back(self, item: Item) -> None:
        """Requeues an item that an interrupted caller has not received."""
        self._items.appendleft(item)
        self._notify()


class Watch(Feed[Event | Resync]):
    """Every change at or below a key."""

    async def _on_listing(self, listing: Listing) -> None:
        await self._deliver([Resync(listing.nodes, _cursors.to_text(listing.cursor))])

    async def _on_events(self, shard: int, events: Sequence[Event], cursor: Cursor) -> None:
        await self._deliver(events)

    async def _deliver(self, changes: Sequence[Event | Resync]) -> None:
        self._items.extend(changes)
        self._publish()
        # Backpressure: until the reader has taken these, further events wait in the store.
        await self._until(lambda: not self._items)


class Mirror(Follower):
    """Keeps a copy of the values, and publishes whenever that is current."""

    def __init__(self, scope: Scope, target: Target, key: str) -> None:
        super().__init__(scope, target, key)
        self._copy = Copy()
        self._catch_up_by = 0.0

    async def _on_listing(self, listing: Listing) -> None:
        self._copy.stage(listing.nodes, await read_goal(self._target, self._key, listing))
        self._catch_up_by = time.monotonic() + self._target.timeout + PROGRESS_SECONDS_MAX
        await self._on_events(0, (), listing.cursor)

    async def _on_events(self, shard: int, events: Sequence[Event], cursor: Cursor) -> None:
        self._copy.apply(shard, events, cursor)
        if not self._copy.is_staging:
            return self._publish()
        self._problem = _loading()
        if not self._is_ready and time.monotonic() >= self._catch_up_by:
            raise self._problem

    def _has_caught_up(self) -> bool:
        return not self._copy.is_staging and self._catch_up.advance(self._cursor, self._copy.incomplete)

    async def _on_unexpected(self) -> None:
        # The copy may lack events that the cursor has passed.
        self._needs_state = True
        await asyncio.sleep(RELIST_PAUSE_SECONDS)


class LiveMapping(Mapping[str, bytes]):
    """Iterates over a snapshot, because the content can change at any time."""

    @abstractmethod
    def snapshot(self) -> dict[str, bytes]:
        """A copy that does not change, and has each write wholly or not at all."""

    def __iter__(self) -> Iterator[str]:
        return iter(self.snapshot())

    def items(self) -> ItemsView[str, bytes]:
        return self.snapshot().items()

    def values(self) -> ValuesView[bytes]:
        return self.snapshot().values()


class Cache(Mirror, LiveMapping):
    """All values at or below a key, by their full keys. While it is behind, reads return the last state."""

    _last_refusal = ""

    def __getitem__(self, key: str) -> bytes:
        self._check_running()
        with self._copy.mutex:
            return self._copy.values[key]

    def __len__(self) -> int:
        self._check_running()
        with self._copy.mutex:
            return len(self._copy.values)

    def snapshot(self) -> dict[str, bytes]:
        self._check_running()
        with self._copy.mutex:
            return self._copy.values.copy()

    async def snapshots(self) -> AsyncIterator[dict[str, bytes]]:
        """A snapshot now and after changes, until the cache is closed. A slow reader gets the latest."""
        seen = 0

        def is_newer() -> bool:
            return self._copy.version > seen

        while await self._until(is_newer) and (self._error or not self._has_ended):
            seen = self._copy.version
            yield self.snapshot()

    async def _on_refusal(self, error: Error) -> None:
        if error.name != self._last_refusal:
            log.warning(
                "the cache of %r is behind, and keeps trying: %s: %s", self._key, error.name, error.detail
            )
        self._last_refusal, self._needs_state = error.name, True
        await asyncio.sleep(RELIST_PAUSE_SECONDS)

    async def _on_events(self, shard: int, events: Sequence[Event], cursor: Cursor) -> None:
        await super()._on_events(shard, events, cursor)
        # A listing alone does not show that the refusal is over, but a response of a stream does.
        if not self._needs_state:
            self._last_refusal = ""

    def _for_child(self, scope: Scope, target: Target) -> Self:
        """A cache for a forked process. It has these values until it has loaded its own."""
        cache = type(self)(scope, target, self._key)
        cache._copy.values, cache._copy.version = self._copy.values, 1
        cache._is_ready, cache._has_ended = True, self._has_ended
        return cache

    async def _wait_loaded(self) -> None:
        """Waits until the cache is current, or has failed once."""
        await self._start()
        await self._until(lambda: not self._problem or self._problem.name != "LOADING", self._target.timeout)


class Observer(Mirror, Feed[Leader | None]):
    """The leader of an election or None, now and whenever it changes. A slow reader gets the latest."""

    _leader: Leader | None = None

    def _publish(self) -> None:
        leader = leader_among(self._key, self._copy.values)
        if leader != self._leader or not self._is_ready:
            self._leader = leader
            self._items.clear()
            self._items.append(leader)
        super()._publish()

    def _put_back(self, item: Leader | None) -> None:
        if not self._items:
            super()._put_back(item)


def leader_among(election: str, values: Mapping[str, bytes]) -> Leader | None:
    """The highest token wins, because the value of an earlier leader can outlast its lock."""
    name = re.compile(re.escape(election) + r"\.leader-([0-9]{1,20})")
    leaders = (
        Leader(value, int(found[1])) for key, value in values.items() if (found := name.fullmatch(key))
    )
    return max(leaders, key=lambda leader: leader.token, default=None)
