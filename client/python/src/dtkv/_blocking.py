"""The blocking client. It runs the asyncio client on a thread, and reuses its signatures and docstrings."""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from functools import wraps
from typing import TYPE_CHECKING, Any, Concatenate, Self

from dtkv import _holds, _resource, _watches, aio
from dtkv._credentials import GivenCredentials
from dtkv._errors import Error
from dtkv._history import Moment
from dtkv._runner import PerProcess, run, run_soon
from dtkv._store import Consistency
from dtkv._values import Event, Guard, Leader, Node, Resync

if TYPE_CHECKING:
    from grpc.aio import ClientInterceptor


def _blocking[**P, T](
    method: Callable[Concatenate[Any, P], Awaitable[T]],
) -> Callable[Concatenate[Any, P], T]:
    @wraps(method)
    def call(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> T:
        given: Any = [_collected(argument) for argument in args]
        named: Any = {name: _collected(argument) for name, argument in kwargs.items()}
        inner = self._inner
        return run(lambda: method(inner, *given, **named))

    return call


def _opening[**P, T, Opened: _Closing[Any]](
    method: Callable[Concatenate[Any, P], Awaitable[T]], wrap: Callable[[T], Opened]
) -> Callable[Concatenate[Any, P], Opened]:
    @wraps(method)
    def call(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> Opened:
        inner = self._inner
        return _open(lambda: method(inner, *args, **kwargs), wrap)

    return call


def _open[T, Opened: _Closing[Any]](start: Callable[[], Awaitable[T]], wrap: Callable[[T], Opened]) -> Opened:
    """Opens a resource, and closes it again if the caller is interrupted before receiving it."""

    # This runs on the library's thread, where no signal handler can interrupt it.
    async def opened() -> Opened:
        return wrap(await start())

    return run(opened, undo=lambda result: result._inner._begin_closing())


def _collected(argument: object) -> object:
    """Runs a generator on the caller's thread, because it may block, or call the store itself."""
    if isinstance(argument, Iterable) and not isinstance(argument, Sequence | Mapping):
        return list(argument)
    return argument


def _iterating[**P, T](
    method: Callable[Concatenate[Any, P], AsyncIterator[T]],
) -> Callable[Concatenate[Any, P], Iterator[T]]:
    @wraps(method)
    def call(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> Iterator[T]:
        return _iterate(method(self._inner, *args, **kwargs))

    return call


def _iterate[T](items: AsyncIterator[T], undo: Callable[[T], object] | None = None) -> Iterator[T]:
    try:
        while True:
            yield run(items.__anext__, undo)
    except StopAsyncIteration:
        return


class _Closing[Closable: _resource.Resource | aio.Client]:
    def __init__(self, inner: Closable) -> None:
        self._opened = inner

    @property
    def _inner(self) -> Closable:
        return self._opened

    def close(self) -> None:
        """Stops the background work, and releases any nodes in the store. If that fails, they expire."""
        try:
            run(self._inner.close)
        except BaseException:
            self._close_in_background()
            raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        # An interrupt can also arrive at the start of `close`.
        try:
            self.close()
        except BaseException:
            self._close_in_background()
            raise

    def _close_in_background(self) -> None:
        run_soon(self._inner._begin_closing)


class _Hold[Held: _holds.Hold](_Closing[Held]):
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
    set = _blocking(aio.Registration.set)


class Lock(_Hold[aio.Lock]):
    """One grant of a lock, which renews itself. Once it is lost, it stays lost."""

    def __init__(self, inner: aio.Lock) -> None:
        super().__init__(inner)
        self.token = inner.token
        """The fencing token, which is higher for every grant."""
        self.guard = inner.guard
        """For `Store.guarded`."""

    def __enter__(self) -> Self:
        try:
            self._inner._enter()
        except _holds.EnteredTwice:
            raise
        except BaseException:
            self._close_in_background()
            raise
        return self


class Leadership(Lock):
    """The lock of an election, together with the leader's value."""

    proclaim = _blocking(aio.Leadership.proclaim)


class _Feed[T](_Closing[_watches.Feed[T]]):
    def __iter__(self) -> Iterator[T]:
        return _iterate(self._inner, undo=self._inner._put_back)

    def next(self, timeout: float | None = None) -> T:
        """Raises `TimeoutError` after `timeout` seconds. Neither that nor an interrupt loses an item."""
        return run(lambda: self._inner.next(timeout), undo=self._inner._put_back)


class Watch(_Feed[Event | Resync]):
    """Every change at or below a key."""

    @property
    def missing_shards(self) -> tuple[int, ...]:
        """The shards whose changes are held up, while those of the others arrive."""
        return self._inner.missing_shards


class Observer(_Feed[Leader | None]):
    """The leader of an election or None, now and whenever it changes. A slow reader gets the latest."""


class Cache(_Closing[aio.Cache], _watches.LiveMapping):
    """All values at or below a key, by their full keys. While it is behind, reads return the last state."""

    def __init__(self, inner: aio.Cache, store: Store) -> None:
        super().__init__(inner)
        self._store, self._is_loaded = store, PerProcess(True, lambda _: False)

    @property
    def connected(self) -> bool:
        """False while it may be behind; `problem` says why."""
        return self._live.connected

    @property
    def problem(self) -> Error | None:
        """Why it may be behind, or None."""
        return self._live.problem

    @property
    def missing_shards(self) -> tuple[int, ...]:
        """The shards whose changes are held up, while those of the others arrive."""
        return self._live.missing_shards

    def snapshot(self) -> dict[str, bytes]:
        """A copy that does not change, and has each write wholly or not at all."""
        return self._live.snapshot()

    def snapshots(self) -> Iterator[dict[str, bytes]]:
        """A snapshot now and after changes, until the cache is closed. A slow reader gets the latest."""
        return _iterate(self._live.snapshots())

    def close(self) -> None:
        """Stops following the store."""
        self._is_loaded.value = True
        super().close()

    def __getitem__(self, key: str) -> bytes:
        return self._live[key]

    def __len__(self) -> int:
        return len(self._live)

    @property
    def _live(self) -> aio.Cache:
        if not self._is_loaded.value:
            run(self._load_in_child)
            self._is_loaded.value = True
        return self._inner

    async def _load_in_child(self) -> None:
        if self._opened._is_inherited:
            self._opened = self._opened._for_child(self._store._inner._scope, self._store._inner._target)
        await self._opened._wait_loaded()


class Store:
    """A keyspace or group. Times are in seconds. The outcome of an interrupted write is unknown."""

    def __init__(self, make: Callable[[], aio.Store]) -> None:
        self._stores = PerProcess(make(), lambda _: make())

    @property
    def _inner(self) -> aio.Store:
        return self._stores.value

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
    history = _iterating(aio.Store.history)

    def cache(self, key: str = "") -> Cache:
        """Loads the values at or below a key, and keeps them current."""
        inner = self._inner
        return _open(lambda: inner.cache(key), lambda opened: Cache(opened, self))

    def list(
        self,
        key: str = "",
        *,
        recursive: bool = False,
        keys_only: bool = False,
        page_size: int = 0,
        at: Moment | None = None,
    ) -> Iterator[Node]:
        """The nodes in a directory, sorted. It reads one page at a time."""
        for page in self.pages(key, recursive=recursive, keys_only=keys_only, page_size=page_size, at=at):
            yield from page.nodes

    def with_timeout(self, seconds: float) -> Store:
        """The same store with another limit for each request and its retries."""
        return Store(lambda: self._inner.with_timeout(seconds))

    def with_consistency(self, consistency: Consistency) -> Store:
        """The same store, whose reads have this consistency."""
        return Store(lambda: self._inner.with_consistency(consistency))

    def with_reason(self, reason: str) -> Store:
        """The same store, whose writes have this reason in the history and the audit."""
        return Store(lambda: self._inner.with_reason(reason))

    def guarded(self, guard: Guard) -> Store:
        """The same store, whose writes raise `Fenced` once this grant of a lock has ended."""
        return Store(lambda: self._inner.guarded(guard))


class Client(_Closing[aio.Client]):
    """A connection to one cluster, for any number of threads. `dtkv.aio.Client` describes the arguments.

    A forked child can use the client and its stores and caches; it gets a connection of its own.
    """

    def __init__(
        self,
        addresses: str | Iterable[str] | None = None,
        *,
        credentials: GivenCredentials = None,
        timeout: float = 10,
        label: str = "",
        gzip: bool = False,
        interceptors: Iterable["ClientInterceptor"] = (),
        channel_options: Mapping[str, str | int] | Iterable[tuple[str, str | int]] = (),
    ) -> None:
        inner = aio.Client(
            addresses,
            credentials=credentials,
            timeout=timeout,
            label=label,
            gzip=gzip,
            interceptors=interceptors,
            channel_options=channel_options,
        )
        super().__init__(inner)
        self._clients = PerProcess(inner, aio.Client._for_child)

    @property
    def _inner(self) -> aio.Client:
        return self._clients.value

    def keyspace(self, name: str) -> Store:
        """The keyspace with this name."""
        return Store(lambda: self._inner.keyspace(name))

    def group(self, id: int) -> Store:
        """The numbered group with this id."""
        return Store(lambda: self._inner.group(id))

    def store(self) -> Store:
        """The keyspace `DTKV_KEYSPACE`, or else the group `DTKV_GROUP`. Without both, a `ValueError`."""
        return Store(lambda: self._inner.store())
