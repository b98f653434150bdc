"""The operations on a keyspace or group."""

import builtins
from collections.abc import AsyncIterator, Iterable, Mapping
from dataclasses import replace
from typing import Literal, get_args

from dtkv import _batches, _cursors
from dtkv import txn as ops
from dtkv._errors import check, code_name
from dtkv._history import Change, Moment, to_change, to_moment
from dtkv._holds import Leadership, Lock, Registration
from dtkv._resource import Scope
from dtkv._target import Target, checked_timeout
from dtkv._values import Guard, Leader, Node, Page, TxnResult, Written, encode, found_node, to_node
from dtkv._watches import Cache, Observer, Watch, leader_among
from dtkv.v1 import kv_pb2 as pb

Consistency = Literal["linearizable", "lease", "stale"]

REASON_BYTES_MAX = 512


class Store:
    """A keyspace or group. Times are in seconds. The outcome of a cancelled write is unknown."""

    def __init__(self, scope: Scope, target: Target) -> None:
        self._scope, self._target = scope, target

    def with_timeout(self, seconds: float) -> Store:
        """The same store with another limit for each request and its retries."""
        return Store(self._scope, replace(self._target, timeout=checked_timeout(seconds)))

    def with_consistency(self, consistency: Consistency) -> Store:
        """The same store, whose reads have this consistency."""
        if consistency not in get_args(Consistency):
            raise ValueError(f"a consistency is linearizable, lease or stale, not {consistency!r}")
        return Store(
            self._scope, replace(self._target, consistency=pb.Consistency.Value(consistency.upper()))
        )

    def with_reason(self, reason: str) -> Store:
        """The same store, whose writes have this reason in the history and the audit."""
        if (size := len(encode(reason))) > REASON_BYTES_MAX:
            raise ValueError(f"a reason has at most {REASON_BYTES_MAX} bytes, not {size}")
        return Store(self._scope, replace(self._target, reason=reason))

    def guarded(self, guard: Guard) -> Store:
        """The same store, whose writes raise `Fenced` once this grant of a lock has ended."""
        if not isinstance(guard, Guard):
            raise TypeError(f"expected a Guard, such as lock.guard, not {type(guard).__name__}")
        return Store(self._scope, replace(self._target, guard=guard))

    async def get(self, key: str, *, at: Moment | None = None) -> Node | None:
        """Returns None if the key does not exist. With `at`, it reads the key's history."""
        if at is None:
            response = await self._target.read("Get", ops.get(key).get, pb.GetResponse)
        else:
            request = pb.GetAtRequest(key=encode(key), moment=to_moment(at))
            response = await self._target.read("GetAt", request, pb.GetResponse)
        check(response.code, f"get {key!r}", pb.NOT_FOUND)
        return found_node(response)

    async def put(
        self,
        key: str,
        value: str | bytes,
        *,
        create_parents: bool = False,
        expect_index: int | None = None,
        ttl: float | None = None,
        allow_empty: bool = False,
    ) -> Written:
        """Raises `Conflict` unless the node has the update index `expect_index`, which is 0 if it is missing.

        A value with a `ttl` expires; `register` creates one that is renewed.
        """
        op = ops.put(
            key,
            value,
            create_parents=create_parents,
            expect_index=expect_index,
            ttl=ttl,
            allow_empty=allow_empty,
        )
        response = await self._target.write("Put", op.put, pb.WriteResponse)
        check(response.code, f"put {key!r}", pb.SUCCESS_OVERWRITE)
        return Written(response.index, response.code == pb.SUCCESS)

    async def remove(
        self,
        key: str,
        *,
        recursive: bool = False,
        unrecoverable: bool = False,
        expect_index: int | None = None,
    ) -> bool:
        """Returns whether the key existed. `unrecoverable` removes even what the history cannot hold."""
        op = ops.remove(key, recursive=recursive, unrecoverable=unrecoverable, expect_index=expect_index)
        response = await self._target.write("Remove", op.remove, pb.WriteResponse)
        check(response.code, f"remove {key!r}", pb.NOT_FOUND)
        return response.code == pb.SUCCESS

    async def mkdir(self, key: str, *, create_parents: bool = False, ttl: float | None = None) -> Written:
        """Creates a directory unless it exists."""
        op = ops.mkdir(key, create_parents=create_parents, ttl=ttl)
        response = await self._target.write("Mkdir", op.mkdir, pb.WriteResponse)
        check(response.code, f"create {key!r}", pb.DIR_EXISTS)
        return Written(response.index, response.code == pb.SUCCESS)

    async def compare_and_set(
        self, key: str, expect: str | bytes | None, new: str | bytes | None, *, allow_empty: bool = False
    ) -> bool:
        """Returns whether the value was as expected, and so was replaced. None stands for a missing key."""
        op = ops.compare_and_set(key, expect, new, allow_empty=allow_empty)
        response = await self._target.write("CompareAndSet", op.compare_and_set, pb.WriteResponse)
        check(response.code, f"set {key!r}", pb.CAS_MISMATCH)
        return response.code == pb.SUCCESS

    async def update_ttl(self, key: str, ttl: float) -> None:
        """Gives a temporary node from `put` or `mkdir` a new TTL, starting now."""
        response = await self._target.write(
            "UpdateTtl", ops.update_ttl(key, ttl).update_ttl, pb.WriteResponse
        )
        check(response.code, f"renew {key!r}")

    async def pages(
        self,
        key: str = "",
        *,
        recursive: bool = False,
        keys_only: bool = False,
        page_size: int = 0,
        continuation: bytes = b"",
        at: Moment | None = None,
    ) -> AsyncIterator[Page]:
        """A directory in pages of at most 1 MiB, each read at its own index. A missing directory is empty."""
        method = "List" if at is None else "ListAt"
        request = pb.ListRequest() if at is None else pb.ListAtRequest(moment=to_moment(at))
        request.key, request.limit = encode(key), page_size
        request.recursive, request.keys_only = recursive, keys_only
        while True:
            request.continuation = continuation
            response = await self._target.read(method, request, pb.ListResponse)
            check(response.code, f"list {key!r}", pb.NOT_FOUND)
            yield Page([to_node(node) for node in response.nodes], response.index, response.continuation)
            if not (continuation := response.continuation):
                return

    async def list(
        self,
        key: str = "",
        *,
        recursive: bool = False,
        keys_only: bool = False,
        page_size: int = 0,
        at: Moment | None = None,
    ) -> AsyncIterator[Node]:
        """The nodes in a directory, sorted. It reads one page at a time."""
        async for page in self.pages(
            key, recursive=recursive, keys_only=keys_only, page_size=page_size, at=at
        ):
            for node in page.nodes:
                yield node

    async def history(
        self, key: str = "", *, recursive: bool = False, keys_only: bool = False, page_size: int = 0
    ) -> AsyncIterator[Change]:
        """The changes of a key, the newest first. It reads one page at a time."""
        request = pb.ListChangesRequest(
            key=encode(key), recursive=recursive, keys_only=keys_only, limit=page_size
        )
        while True:
            response = await self._target.read("ListChanges", request, pb.ListChangesResponse)
            for change in response.changes:
                yield to_change(change, keys_only)
            if not response.continuation:
                return
            request.continuation = response.continuation

    async def batch_get(self, keys: Iterable[str]) -> builtins.list[Node | None]:
        """A node or None for each key, in order."""
        return await _batches.read(self._target, _batches.without_values(keys))

    async def batch_put(
        self,
        items: Mapping[str, str | bytes] | Iterable[tuple[str, str | bytes]],
        *,
        create_parents: bool = False,
        allow_empty: bool = False,
    ) -> builtins.list[str]:
        """Returns `SUCCESS` or `SUCCESS_OVERWRITE` for each item, in order.

        There is no rollback. If any item fails, the error has the `results` of all. It is a `PartialBatch`
        unless no item was written.
        """

        def request(part: _batches.Items) -> pb.BatchPutRequest:
            pairs = (pb.KeyValue(key=key, value=value) for key, value in part)
            return pb.BatchPutRequest(items=pairs, create_parents=create_parents, allow_empty=allow_empty)

        pairs = items.items() if isinstance(items, Mapping) else items
        return await _batches.write(
            self._target, "BatchPut", [(encode(k), encode(v)) for k, v in pairs], request
        )

    async def batch_remove(self, keys: Iterable[str]) -> builtins.list[str]:
        """Returns `SUCCESS` or `NOT_FOUND` for each key, in order. Fails as `batch_put` does."""

        def request(part: _batches.Items) -> pb.BatchRemoveRequest:
            return pb.BatchRemoveRequest(keys=(key for key, _ in part))

        return await _batches.write(self._target, "BatchRemove", _batches.without_values(keys), request)

    async def txn(
        self,
        *,
        when: Iterable[ops.Condition] = (),
        then: Iterable[ops.Operation] = (),
        otherwise: Iterable[ops.Operation] = (),
    ) -> TxnResult:
        """Applies all of `then` if the conditions hold, and else all of `otherwise`; see `dtkv.txn`."""
        request = pb.TxnRequest(compares=when, then_ops=then, else_ops=otherwise)
        response = await self._target.write("Txn", request, pb.TxnResponse)
        failed = f"operation {response.failed_op} of " if response.HasField("failed_op") else ""
        check(response.code, f"apply {failed}the transaction")
        codes = [code_name(result.code) for result in response.results]
        return TxnResult(response.succeeded, response.index, codes, [*map(found_node, response.results)])

    def register(
        self,
        key: str,
        value: str | bytes,
        *,
        ttl: float = 10,
        wait: float | None = None,
        allow_empty: bool = False,
    ) -> Registration:
        """Keeps a temporary value, and creates its parents. It waits for another owner's key like `lock`."""
        request = ops.put(key, value, ttl=ttl, create_parents=True, allow_empty=allow_empty).put
        return Registration(self._scope, self._target, request, wait)

    def lock(self, key: str, *, ttl: float = 10, wait: float | None = None) -> Lock:
        """Waits for a lock, and creates its parents. Raises `Taken` after `wait`; with 0 it tries once."""
        return Lock(self._scope, self._target, key, ttl, wait)

    def elect(
        self, key: str, value: str | bytes, *, ttl: float = 10, wait: float | None = None
    ) -> Leadership:
        """Waits like `lock` until the caller leads the election `key`, and publishes its value."""
        return Leadership(self._scope, self._target, key, encode(value), ttl, wait)

    async def leader(self, key: str) -> Leader | None:
        """The current leader of an election."""
        return leader_among(key, {n.key: n.value async for n in self.list(key) if n.value is not None})

    def observe(self, key: str) -> Observer:
        """Follows the leader of an election."""
        return Observer(self._scope, self._target, key)

    def watch(
        self,
        key: str = "",
        *,
        with_state: bool = True,
        keys_only: bool = False,
        from_index: int | None = None,
        cursor: str | None = None,
    ) -> Watch:
        """Follows a key and all below it: first a `Resync` with the state, then an `Event` for each change.

        It can instead continue after the `cursor` of an earlier event of the same key, or, within one
        partition, begin with the changes at `from_index`.
        """
        if cursor is not None and from_index is not None:
            raise ValueError("a watch begins at a cursor or at an index; pass only one of them")
        start: _cursors.Cursor | None = None
        if cursor is not None:
            start = _cursors.parse(cursor, bool(self._target.keyspace))
        elif from_index is not None:
            start = pb.WatchCursor(index=from_index)
        return Watch(self._scope, self._target, key, with_state, keys_only, start)

    def cache(self, key: str = "") -> Cache:
        """Loads the values at or below a key, and keeps them current."""
        return Cache(self._scope, self._target, key)
