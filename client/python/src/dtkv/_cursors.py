"""Positions of watches. As text, they are the same in the libraries for Go and Java."""

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from google.protobuf.empty_pb2 import Empty
from google.protobuf.unknown_fields import UnknownFieldSet

from dtkv.v1 import kv_pb2 as pb

# Within a partition, a position in its log. Above the partitions, an encoded position for each shard.
Cursor = pb.WatchCursor | bytes


class Position(NamedTuple):
    shard: int
    level: int
    next_index: int
    """The first index of which no event has arrived."""


def to_text(cursor: Cursor) -> str:
    if isinstance(cursor, bytes):
        return f"k{cursor.hex()}"
    return f"{cursor.index}.{cursor.skip}.{cursor.generation}"


def parse(text: str, is_keyspace: bool) -> Cursor:
    if is_keyspace and re.fullmatch(r"k(?:[0-9a-f]{2})+", text):
        return bytes.fromhex(text[1:])
    if re.fullmatch(r"[0-9]{1,20}\.[0-9]{1,10}\.[0-9]{1,20}", text):
        index, skip, generation = map(int, text.split("."))
        if max(index, generation) < 1 << 64 and skip < 1 << 32:
            return pb.WatchCursor(index=index, skip=skip, generation=generation)
    raise ValueError(f"{text[:80]!r} is not the cursor of an event of this store")


def after_each(events: Sequence[pb.WatchedEvent], before: Cursor | None, after: Cursor) -> Iterator[str]:
    """Where to continue after each event of a response."""
    if isinstance(after, bytes):
        # Only nodes can make such cursors, so a resumed watch may repeat some events of this response.
        yield from [to_text(before or after)] * (len(events) - 1)
    else:
        index, skip = (before.index, before.skip) if isinstance(before, pb.WatchCursor) else (0, 0)
        for event in events[:-1]:
            index, skip = event.index, skip + 1 if event.index == index else 1
            yield f"{index}.{skip}.{after.generation}"
    if events:
        yield to_text(after)


def positions(cursor: Cursor) -> list[Position]:
    if isinstance(cursor, pb.WatchCursor):
        return [Position(0, 0, cursor.index + (cursor.skip > 0))]
    return [_position(field.data) for field in _fields(cursor) if field.field_number == 1]


def has_reached(cursor: Cursor, goal: Cursor, incomplete: Mapping[int, int]) -> bool:
    """Whether all writes before the goal are complete. `incomplete` has each shard's partial write."""
    targets = positions(goal)
    # Shards may have split between the two cursors, so compare every pair that has keys in common.
    return all(
        incomplete.get(own.shard, own.next_index) >= target.next_index
        for own in positions(cursor)
        for target in targets
        if (own.shard ^ target.shard) % (1 << min(own.level, target.level)) == 0
    )


def _position(message: bytes) -> Position:
    fields = {field.field_number: field.data for field in _fields(message)}
    shard, level, index, skip = (fields.get(number, 0) for number in (1, 2, 4, 5))
    return Position(shard, level, index + (skip > 0))


def _fields(message: bytes) -> list[Any]:
    """Decodes without a schema, because no public `.proto` file describes the cursor of a keyspace."""
    parsed = Empty.FromString(message)
    fields: Any = UnknownFieldSet(parsed)
    return list(fields)
