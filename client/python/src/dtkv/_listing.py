"""Reads the state from which a watch begins."""

from dataclasses import dataclass, replace

from dtkv._cursors import Cursor, positions
from dtkv._errors import DidNotHappen, check
from dtkv._target import Target
from dtkv._values import Node, encode, to_node
from dtkv.v1 import kv_pb2 as pb

PAGE_BYTES, NODE_OVERHEAD_BYTES_MAX = 1 << 20, 512


@dataclass(frozen=True)
class Listing:
    """The state of a key. It is no snapshot: its pages may have been read at different moments."""

    nodes: list[Node]
    cursor: Cursor
    """No part is older than this."""
    last_index: int
    is_one_page: bool


async def read_listing(target: Target, key: str, keys_only: bool) -> Listing:
    request = pb.ListRequest(key=encode(key), recursive=True, keys_only=keys_only)
    first = page = await target.read("List", request, pb.ListResponse)
    nodes = []
    while True:
        check(page.code, f"watch {key!r}", pb.NOT_FOUND, pb.PARENT_NOT_DIR)
        nodes += [to_node(node) for node in page.nodes]
        if not page.continuation:
            break
        request.continuation = page.continuation
        page = await target.read("List", request, pb.ListResponse)
    last_index = page.index
    if first.code == pb.PARENT_NOT_DIR:
        single = await target.read("Get", pb.GetRequest(key=request.key), pb.GetResponse)
        last_index = single.index
        if single.node.HasField("value"):
            nodes = [replace(to_node(single.node), value=None if keys_only else single.node.value)]
    cursor = first.watch_cursor or pb.WatchCursor(index=first.index + 1)
    return Listing(nodes, cursor, last_index, not first.continuation)


async def read_goal(target: Target, key: str, listing: Listing) -> Cursor:
    """The position from which the listing, with the events since its cursor, is a snapshot."""
    if isinstance(listing.cursor, bytes):
        size = sum(
            len(encode(it.key)) + len(it.value or b"") + NODE_OVERHEAD_BYTES_MAX for it in listing.nodes
        )
        # If so, the node has read each shard only once, and the listing is a snapshot already.
        if listing.is_one_page and size * len(positions(listing.cursor)) <= PAGE_BYTES:
            return listing.cursor
        return await read_present(target, key, is_above_partitions=True)
    last = listing.last_index
    if last >= listing.cursor.index:
        # Aim at the key's last change. The watch learns of later indexes only from a progress report.
        present = await target.read("Get", pb.GetRequest(key=encode(key)), pb.GetResponse)
        last = min(last, present.node.update_index or last)
    return pb.WatchCursor(index=last + 1)


async def read_present(target: Target, key: str, is_above_partitions: bool) -> Cursor:
    """The position after every change of the key that was committed before this call."""
    if is_above_partitions:
        request = pb.ListRequest(key=encode(key), limit=1, keys_only=True)
        page = await target.read("List", request, pb.ListResponse)
        if not page.watch_cursor:
            raise DidNotHappen("INTERNAL", f"the listing of {key!r} has no cursor")
        return page.watch_cursor
    read = await target.read("Get", pb.GetRequest(key=encode(key)), pb.GetResponse)
    check(read.code, f"watch {key!r}", pb.NOT_FOUND, pb.PARENT_NOT_DIR)
    # An event reports the last change below the key at once, but later indexes need a progress report.
    last_change = read.node.update_index if read.HasField("node") else read.index
    return pb.WatchCursor(index=last_change + 1)
