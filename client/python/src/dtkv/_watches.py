"""Watches that resume, and the cache and the observer that are built on them."""

import asyncio
import logging
import re
import threading
import time
from abc import abstractmethod
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, ItemsView, Iterator, Mapping, Sequence, ValuesView
from contextlib import aclosing
from dataclasses import replace
from functools import cached_property
from typing import Any, TypeVar

from dtkv._errors import Error, FailedAttempt, check
from dtkv._resource import Resource, Scope
from dtkv._target import Target, pauses
from dtkv._values import Event, Leader, Resync, encode, to_event, to_node
from dtkv.v1 import kv_pb2 as pb

# Within a partition a position in its log, and above the partitions an opaque one. None is "from now on".
Cursor = pb.WatchCursor | bytes | None

# A watch whose group is not found tries this many other connections before it takes the group for deleted.
MISSES_MAX = 5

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
        from_index: int | None = None,
    ) -> None:
        super().__init__(scope)
        # With stale reads, a later page could be older than the index at which the watch begins.
        self._target = replace(target, consistency=pb.LINEARIZABLE)
        self._key, self._keys_only = key, keys_only
        self._needs_state = with_state and from_index is None
        self._cursor: Cursor = b"" if target.keyspace else None
        if from_index is not None:
            self._cursor = pb.WatchCursor(index=from_index)
        self._backoff, self._misses = pauses(), 0
        self.connected = False
        """False while it reconnects or lacks a shard, and so may be behind."""
        self.missing_shards: tuple[int, ...] = ()
        """The shards whose changes are held up, while those of the others arrive."""

    @abstractmethod
    async def _deliver(self, changes: Sequence[Event | Resync]) -> None: ...

    async def _run(self) -> None:
        deadline = time.monotonic() + self._target.timeout
        while True:
            try:
                if self._needs_state:
                    await self._resync()
                await self._follow()
            except (FailedAttempt, Error) as failure:
                may_pass = failure.transient or failure.name == "INTERNAL"
                if failure.name == "GROUP_NOT_FOUND" and self._is_ready:
                    self._misses += 1
                    may_pass = self._misses <= MISSES_MAX
                if not may_pass or (not self._is_ready and time.monotonic() >= deadline):
                    raise (failure if isinstance(failure, Error) else failure.as_error()) from None
                if self.connected:
                    log.info("resuming the watch of %r after %s: %s", self._key, failure.name, failure.detail)
            finally:
                self.connected = False
            await asyncio.sleep(next(self._backoff))

    async def _resync(self) -> None:
        request = pb.ListRequest(key=encode(self._key), recursive=True, keys_only=self._keys_only)
        first = page = await self._target.read("List", request, pb.ListResponse)
        nodes = []
        while True:
            check(page.code, f"watch {self._key!r}", pb.NOT_FOUND, pb.PARENT_NOT_DIR)
            nodes += [to_node(node) for node in page.nodes]
            if not page.continuation:
                break
            request.continuation = page.continuation
            page = await self._target.read("List", request, pb.ListResponse)
        if first.code == pb.PARENT_NOT_DIR:
            single = await self._target.read("Get", pb.GetRequest(key=request.key), pb.GetResponse)
            if single.node.HasField("value"):
                nodes = [replace(to_node(single.node), value=None if self._keys_only else single.node.value)]
        self._cursor = first.watch_cursor or pb.WatchCursor(index=first.index + 1)
        self._needs_state, self.connected, self.missing_shards = False, True, ()
        await self._deliver([Resync(nodes)])

    async def _follow(self) -> None:
        """Returns if the watch cannot continue from its cursor."""
        fields: dict[str, Any] = {
            "keys": [encode(self._key)],
            "cursor": self._cursor,
            "keys_only": self._keys_only,
        }
        responses: AsyncGenerator[pb.WatchKeyspaceResponse | pb.WatchEventsResponse, None]
        if isinstance(self._cursor, bytes):
            responses = self._target.stream(
                "WatchKeyspace", pb.WatchKeyspaceRequest(**fields), pb.WatchKeyspaceResponse
            )
        else:
            request = pb.WatchEventsRequest(group_id=self._target.group, **fields)
            responses = self._target.stream("WatchEvents", request, pb.WatchEventsResponse)
        async with aclosing(responses):
            async for response in responses:
                if isinstance(response, pb.WatchKeyspaceResponse):
                    self._note_missing(tuple(response.missing_shards))
                self._cursor, self.connected = response.cursor, not self.missing_shards
                await self._deliver([to_event(event, self._keys_only) for event in response.events])
                if response.HasField("end"):
                    self._needs_state = True
                    return
                self._backoff, self._misses = pauses(), 0

    def _note_missing(self, shards: tuple[int, ...]) -> None:
        if shards and shards != self.missing_shards:
            log.warning("the watch of %r goes on without the shards %s", self._key, list(shards))
        self.missing_shards = shards


Item = TypeVar("Item")


class Feed(Follower, AsyncIterator[Item]):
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


class Watch(Feed[Event | Resync]):
    """Every change at or below a key."""

    async def _deliver(self, changes: Sequence[Event | Resync]) -> None:
        self._items.extend(changes)
        self._publish()
        # For a slow reader, further events wait in the store.
        await self._until(lambda: not self._items)


class Copy:
    """The values that a watch has delivered, without the entries of locks."""

    def __init__(self) -> None:
        self.values: dict[str, bytes] = {}
        self.version = 0
        self._listed_at: dict[str, int] = {}

    def apply(self, change: Event | Resync) -> None:
        if isinstance(change, Resync):
            self.values = {n.key: n.value for n in change.nodes if n.value is not None and not n.lock}
            self._listed_at = {node.key: node.update_index for node in change.nodes}
        # Later pages of a listing are newer than the first events, which must not take a value back.
        elif change.lock or change.dir or change.index < self._listed_at.get(change.key, 0):
            return
        elif change.value is None:
            self.values.pop(change.key, None)
        else:
            self.values[change.key] = change.value
        self.version += 1


class LiveMapping(Mapping[str, bytes]):
    """Iterates over a snapshot, because the content can change at any time."""

    @abstractmethod
    def snapshot(self) -> dict[str, bytes]:
        """A copy that does not change."""

    def __iter__(self) -> Iterator[str]:
        return iter(self.snapshot())

    def items(self) -> ItemsView[str, bytes]:
        return self.snapshot().items()

    def values(self) -> ValuesView[bytes]:
        return self.snapshot().values()


class Cache(Follower, LiveMapping):
    """All values at or below a key, by their full keys. If its watch has failed for good, reads raise why."""

    def __init__(self, scope: Scope, target: Target, key: str) -> None:
        super().__init__(scope, target, key)
        self._copy = Copy()
        # Other threads must not see half of a response.
        self._mutex = threading.Lock()

    def __getitem__(self, key: str) -> bytes:
        self._check_running()
        with self._mutex:
            return self._copy.values[key]

    def __len__(self) -> int:
        self._check_running()
        with self._mutex:
            return len(self._copy.values)

    def snapshot(self) -> dict[str, bytes]:
        self._check_running()
        with self._mutex:
            return self._copy.values.copy()

    async def snapshots(self) -> AsyncIterator[dict[str, bytes]]:
        """A snapshot now and after changes, until the cache is closed. A slow reader gets the latest."""
        seen = 0

        def is_newer() -> bool:
            return self._copy.version > seen

        while await self._until(is_newer) and (self._error or not self._has_ended):
            seen = self._copy.version
            yield self.snapshot()

    async def _deliver(self, changes: Sequence[Event | Resync]) -> None:
        with self._mutex:
            for change in changes:
                self._copy.apply(change)
        self._publish()


class Observer(Feed[Leader | None]):
    """The leader of an election or None, now and whenever it changes. A slow reader gets the latest."""

    def __init__(self, scope: Scope, target: Target, key: str) -> None:
        super().__init__(scope, target, key)
        self._copy = Copy()
        self._leader: Leader | None = None

    async def _deliver(self, changes: Sequence[Event | Resync]) -> None:
        for change in changes:
            self._copy.apply(change)
        leader = leader_among(self._key, self._copy.values)
        if leader != self._leader or not self._is_ready:
            self._leader = leader
            self._items.clear()
            self._items.append(leader)
            self._publish()


def leader_among(election: str, values: Mapping[str, bytes]) -> Leader | None:
    """The highest token wins, because the value of an earlier leader can outlast its lock."""
    name = re.compile(re.escape(election) + r"\.leader-([0-9]{1,20})")
    leaders = (
        Leader(value, int(found[1])) for key, value in values.items() if (found := name.fullmatch(key))
    )
    return max(leaders, key=lambda leader: leader.token, default=None)
