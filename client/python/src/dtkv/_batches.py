"""Splits batches into parts that one request can carry."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from contextlib import asynccontextmanager

from google.protobuf.message import Message

from dtkv._errors import DidNotHappen, Error, OutcomeUnknown, PartialBatch, check, code_name, refusal
from dtkv._target import Target
from dtkv._values import Node, decode, encode, found_node
from dtkv.v1 import kv_pb2 as pb

ITEMS_MAX = 1024
BYTES_MAX = 4 << 20
CREATED_BYTES_MAX, CREATED_NODE_BYTES = 20 << 20, 256
PARTS_AT_ONCE = 16
# With more in flight, the parts would share a slow link, and all time out.
BYTES_AT_ONCE = 4 << 20

ABOVE = "ABOVE_PARTITION"
# A remove that finds nothing has reached its goal.
DONE = ("SUCCESS", "SUCCESS_OVERWRITE", "NOT_FOUND")

Items = Sequence[tuple[bytes, bytes]]


class Budget:
    """A weighted semaphore for the bytes in flight. A part always gets through if it is the only one."""

    def __init__(self) -> None:
        self._used = 0
        self._freed = asyncio.Event()

    @asynccontextmanager
    async def take(self, size: int) -> AsyncIterator[None]:
        while self._used and self._used + size > BYTES_AT_ONCE:
            self._freed.clear()
            await self._freed.wait()
        self._used += size
        try:
            yield
        finally:
            self._used -= size
            self._freed.set()


def without_values(keys: Iterable[str]) -> Items:
    if isinstance(keys, str):
        raise TypeError("a batch takes a list of keys, not one key")
    return [(encode(key), b"") for key in keys]


def split(items: Items, positions: Iterable[int]) -> Iterator[list[int]]:
    part: list[int] = []
    size = created = 0
    for at in positions:
        key, value = items[at]
        # An upper bound for the node and all its parents.
        creates = (key.count(b".") + 1) * (CREATED_NODE_BYTES + len(key))
        size, created = size + len(key) + len(value), created + creates
        if part and (len(part) == ITEMS_MAX or size > BYTES_MAX or created > CREATED_BYTES_MAX):
            yield part
            part, size, created = [], len(key) + len(value), creates
        part.append(at)
    if part:
        yield part


async def read(target: Target, items: Items) -> list[Node | None]:
    nodes: list[Node | None] = []
    for part in split(items, range(len(items))):
        keys = [items[at][0] for at in part]
        while keys:
            page = await target.read("BatchGetPage", pb.BatchGetRequest(keys=keys), pb.BatchGetResponse)
            for key, item in zip(keys, page.items, strict=False):
                check(item.code, f"get {decode(key)!r}", pb.NOT_FOUND)
                nodes.append(found_node(item))
            del keys[: len(page.items)]
    return nodes


async def write(target: Target, method: str, items: Items, request: Callable[[Items], Message]) -> list[str]:
    """Sends the items of each partition in order, and begins no part once one has failed."""
    depth = await _depth(target) if len(items) > 1 else 0
    not_sent = DidNotHappen("NOT_SENT", "another part has failed")
    results: list[str | Error] = [ABOVE if key.count(b".") + 1 < depth else not_sent for key, _ in items]
    within = [at for at, result in enumerate(results) if result is not_sent]
    partitions = _by_partition(items, within, depth)
    if target.guard and len(partitions) > 1:
        raise DidNotHappen("CROSS_PARTITION", "a guarded batch must stay within the partition of its lock")
    errors: list[Error] = []
    budget = Budget()

    async def send(part: Items) -> Sequence[str | Error]:
        try:
            response = await target.write(method, request(part), pb.BatchWriteResponse)
            check(response.code, "apply the batch")
            return [code_name(code) for code in response.codes]
        except Error as error:
            # For a single item, the depth was not looked up.
            if error.name == ABOVE and len(items) == 1:
                return [ABOVE]
            errors.append(error)
            return [error] * len(part)

    async def work(queue: Iterator[list[int]]) -> None:
        for positions in (part for partition in queue for part in split(items, partition)):
            part = [items[at] for at in positions]
            async with budget.take(sum(len(key) + len(value) for key, value in part)):
                if errors:
                    return
                for at, outcome in zip(positions, await send(part), strict=True):
                    results[at] = outcome

    if len(partitions) > 1:
        await work(iter([within]))
        # Nodes up to 0.24.0 take one partition at a time.
        if errors and isinstance(errors[0], DidNotHappen) and errors[0].name == "CROSS_PARTITION":
            errors.clear()
            results = [result if isinstance(result, str) else not_sent for result in results]
    queue = ([at for at in positions if results[at] is not_sent] for positions in partitions)
    await asyncio.gather(*(work(queue) for _ in partitions[:PARTS_AT_ONCE]))
    if any(result not in DONE for result in results):
        raise _failure(items, results, errors)
    return [result for result in results if isinstance(result, str)]


def _failure(items: Items, results: Sequence[str | Error], errors: Sequence[Error]) -> Error:
    """The error of a whole batch: that of the part that stopped it, or else that of the first failed item."""
    failed = [(key, result) for (key, _), result in zip(items, results, strict=True) if result not in DONE]
    key, first = failed[0]
    cause = errors[0] if errors else first
    if isinstance(cause, str):
        cause = refusal(cause, f"write {decode(key)!r}")
    is_untouched = all(result not in DONE and not isinstance(result, OutcomeUnknown) for result in results)
    kind = type(cause) if is_untouched else PartialBatch
    error = kind(cause.name, f"{cause.detail}; {len(failed)} of {len(items)} items failed", cause.transient)
    error.results = results
    return error


async def _depth(target: Target) -> int:
    """Fetches the partition depth. Not cached, because a keyspace can be created again with another."""
    if not target.keyspace:
        return 0
    return (await target.describe_keyspace()).partition_depth


def _by_partition(items: Items, positions: Iterable[int], depth: int) -> list[list[int]]:
    partitions: dict[tuple[bytes, ...], list[int]] = {}
    for at in positions:
        key, _ = items[at]
        partitions.setdefault(tuple(key.split(b".", depth)[:depth]), []).append(at)
    return list(partitions.values())
