"""The blocking client. It runs the one for asyncio on a thread, and takes its signatures and docstrings."""

import asyncio
import os
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from functools import wraps
from typing import Any, Concatenate, Generic, ParamSpec, Self, TypeVar

from dtkv import _holds, _resource, _watches, aio
from dtkv._store import Consistency
from dtkv._values import Event, Guard, Leader, Node, Resync

P = ParamSpec("P")
T = TypeVar("T")
U = TypeVar("U")
Closable = TypeVar("Closable", bound=_resource.Resource | aio.Client)
Held = TypeVar("Held", bound=_holds.Hold)


class _Runner:
    """One thread for all clients of the process, which the first call starts."""

    def __init__(self) -> None:
        self._mutex = threading.Lock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._pid = 0

    def check_process(self) -> None:
        if self._pid not in (0, os.getpid()):
            raise RuntimeError(
                "dtkv was used before this process was forked; "
                "make the first call after the fork, or use the start method 'spawn'"
            )

    def __call__(self, start: Callable[[], Awaitable[T]]) -> T:
        self.check_process()
        with self._mutex:
            if not self._loop:
                self._loop, self._pid = asyncio.new_event_loop(), os.getpid()
                threading.Thread(target=self._loop.run_forever, name="dtkv", daemon=True).start()

        async def run() -> T:
            return await start()

        future = asyncio.run_coroutine_threadsafe(run(), self._loop)
        try:
            return future.result()
        finally:
            # After KeyboardInterrupt, a waiter must leave the queue of its lock.
            future.cancel()


_run = _Runner()


def _blocking(method: Callable[Concatenate[Any, P], Awaitable[T]]) -> Callable[Concatenate[Any, P], T]:
    return _opening(method, lambda result: result)


def _opening(
    method: Callable[Concatenate[Any, P], Awaitable[T]], wrap: Callable[[T], U]
) -> Callable[Concatenate[Any, P], U]:
    @wraps(method)
    def call(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> U:
        given: Any = [_collected(argument) for argument in args]
        named: Any = {name: _collected(argument) for name, argument in kwargs.items()}
        return wrap(_run(lambda: method(self._inner, *given, **named)))

    return call


def _collected(argument: object) -> object:
    """Runs a generator on the caller's thread, because it may block, or call the store itself."""
    if isinstance(argument, Iterable) and not isinstance(argument, Sequence | Mapping):
        return list(argument)
    return argument


def _iterating(
    method: Callable[Concatenate[Any, P], AsyncIterator[T]],
) -> Callable[Concatenate[Any, P], Iterator[T]]:
    @wraps(method)
    def call(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> Iterator[T]:
        return _iterate(method(self._inner, *args, **kwargs))

    return call


def _iterate(items: AsyncIterator[T]) -> Iterator[T]:
    try:
        while True:
            yield _run(items.__anext__)
    except StopAsyncIteration:
        return


class _Closing(Generic[Closable]):
    def __init__(self, inner: Closable) -> None:
        self._inner = inner

    def close(self) -> None:
        """Stops it, and releases what it has in the store. If that fails, it expires with its TTL."""
        _run(self._inner.close)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class _Hold(_Closing[Held]):
    wait_lost = _blocking(_holds.Hold.wait_lost)

    @property
    def held(self) -> bool:
        """Turns False before the TTL can have run out."""
        return self._inner.held

    @property
    def losses(self) -> int:
        """How often it has been lost."""
        return self._inner.losses


class Registration(_Hold[aio.Registration]):
    """A temporary value that renews itself. After a loss, it registers again as soon as the key is free."""

    wait_held = _blocking(aio.Registration.wait_held)


class Lock(_Hold[aio.Lock]):
    """One grant of a lock, which renews itself. Once it is lost, it stays lost."""

    def __init__(self, inner: aio.Lock) -> None:
        super().__init__(inner)
        self.token = inner.token
        """The fencing token, which is higher for every grant."""
        self.guard = inner.guard
        """For `Store.guarded`."""

    def __enter__(self) -> Self:
        _run(self._inner.__aenter__)
        return self


class Leadership(Lock):
    """The lock of an election, together with the leader's value."""


class _Feed(_Closing[_watches.Feed[T]]):
    def __iter__(self) -> Iterator[T]:
        return _iterate(self._inner)

    def next(self, timeout: float | None = None) -> T:
        """Raises `TimeoutError` after `timeout` seconds, which loses no item."""
        return _run(lambda: self._inner.next(timeout))


class Watch(_Feed[Event | Resync]):
    """Every change at or below a key."""

    @property
    def missing_shards(self) -> tuple[int, ...]:
        """The shards whose changes are held up, while those of the others arrive."""
        return self._inner.missing_shards


class Observer(_Feed[Leader | None]):
    """The leader of an election or None, now and whenever it changes. A slow reader gets the latest."""


class Cache(_Closing[aio.Cache], _watches.LiveMapping):
    """All values at or below a key, by their full keys. If its watch has failed for good, reads raise why."""

    snapshots = _iterating(aio.Cache.snapshots)

    @property
    def connected(self) -> bool:
        """False while it reconnects or lacks a shard, and so may be behind."""
        return self._live.connected

    @property
    def missing_shards(self) -> tuple[int, ...]:
        """The shards whose changes are held up, while those of the others arrive."""
        return self._live.missing_shards

    def snapshot(self) -> dict[str, bytes]:
        return self._live.snapshot()

    def __getitem__(self, key: str) -> bytes:
        return self._live[key]

    def __len__(self) -> int:
        return len(self._live)

    @property
    def _live(self) -> aio.Cache:
        # After a fork, no thread keeps the copy current.
        _run.check_process()
        return self._inner


class Store:
    """A keyspace or group. Times are in seconds. The outcome of an interrupted write is unknown."""

    def __init__(self, inner: aio.Store) -> None:
        self._inner = inner

    get = _blocking(aio.Store.get)
    put = _blocking(aio.Store.put)
    remove = _blocking(aio.Store.remove)
    mkdir = _blocking(aio.Store.mkdir)
    compare_and_set = _blocking(aio.Store.compare_and_set)
    update_ttl = _blocking(aio.Store.update_ttl)
    pages = _iterating(aio.Store.pages)
    batch_get = _blocking(aio.Store.batch_get)
    batch_put = _blocking(aio.Store.batch_put)
    batch_remove = _blocking(aio.Store.batch_remove)
    txn = _blocking(aio.Store.txn)
    leader = _blocking(aio.Store.leader)
    register = _opening(aio.Store.register, Registration)
    lock = _opening(aio.Store.lock, Lock)
    elect = _opening(aio.Store.elect, Leadership)
    observe = _opening(aio.Store.observe, Observer)
    watch = _opening(aio.Store.watch, Watch)
    cache = _opening(aio.Store.cache, Cache)

    def list(
        self, key: str = "", *, recursive: bool = False, keys_only: bool = False, page_size: int = 0
    ) -> Iterator[Node]:
        """The nodes in a directory, sorted. It reads one page at a time."""
        for page in self.pages(key, recursive=recursive, keys_only=keys_only, page_size=page_size):
            yield from page.nodes

    def with_timeout(self, seconds: float) -> "Store":
        """The same store with another limit for each request and its retries."""
        return Store(self._inner.with_timeout(seconds))

    def with_consistency(self, consistency: Consistency) -> "Store":
        """The same store with other reads."""
        return Store(self._inner.with_consistency(consistency))

    def guarded(self, guard: Guard) -> "Store":
        """The same store, whose writes raise `Fenced` once this grant of a lock has ended."""
        return Store(self._inner.guarded(guard))


class Client(_Closing[aio.Client]):
    """A connection to one cluster, for any number of threads. `dtkv.aio.Client` describes the arguments."""

    def __init__(
        self,
        addresses: str | Iterable[str] | None = None,
        *,
        credentials: str | os.PathLike[str] | None = None,
        timeout: float = 10,
        label: str = "",
        gzip: bool = False,
    ) -> None:
        super().__init__(
            aio.Client(addresses, credentials=credentials, timeout=timeout, label=label, gzip=gzip)
        )

    def keyspace(self, name: str) -> Store:
        """The keyspace with this name."""
        return Store(self._inner.keyspace(name))

    def group(self, id: int) -> Store:
        """The numbered group with this id."""
        return Store(self._inner.group(id))

    def store(self) -> Store:
        """The keyspace `DTKV_KEYSPACE`, or else the group `DTKV_GROUP`, by default 1."""
        return Store(self._inner.store())
