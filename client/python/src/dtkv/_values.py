"""The result types of calls, and their conversion from and to protobuf messages."""

import math
from dataclasses import dataclass, field

from dtkv.v1 import kv_pb2 as pb


@dataclass(frozen=True, slots=True)
class Node:
    """A value or a directory."""

    key: str
    value: bytes | None
    """None for a directory, and with `keys_only`."""
    dir: bool
    temp: bool
    lock: bool
    child_count: int
    create_index: int
    update_index: int
    create_time_ms: int
    update_time_ms: int
    ttl: float | None
    """The seconds until a temporary node expires."""
    owner: bytes | None

    @property
    def text(self) -> str:
        """The value as UTF-8; empty if there is none."""
        return (self.value or b"").decode()


@dataclass(frozen=True, slots=True)
class Page:
    """A part of a listing. If `continuation` is not empty, it leads to the next one."""

    nodes: list[Node]
    index: int
    continuation: bytes


@dataclass(frozen=True, slots=True)
class Written:
    """The index of a write, and whether it has created the node."""

    index: int
    created: bool


@dataclass(frozen=True, slots=True)
class TxnResult:
    """Whether the conditions held, and for each operation that was applied its code and what it has read."""

    succeeded: bool
    index: int
    codes: list[str]
    nodes: list[Node | None]


@dataclass(frozen=True, slots=True)
class Guard:
    """One grant of a lock: its key and fencing token."""

    lock: str
    token: int


@dataclass(frozen=True, slots=True)
class Leader:
    """The winner of an election: its value and fencing token."""

    value: bytes
    token: int


@dataclass(frozen=True, slots=True)
class Event:
    """One change."""

    kind: str
    """`PUT`, `REMOVE`, `EXPIRE` or `MKDIR`."""
    key: str
    value: bytes | None
    dir: bool
    lock: bool
    index: int
    prev_index: int
    time_ms: int
    more: bool = field(default=False, compare=False, repr=False)
    """Further events of the same write follow."""
    cursor: str = field(default="", compare=False, repr=False)
    """For `Store.watch`, to continue after this event."""

    @property
    def text(self) -> str:
        """The value as UTF-8; empty if there is none."""
        return (self.value or b"").decode()


@dataclass(frozen=True, slots=True)
class Resync:
    """The current state of a watched key. It replaces all that the watch has delivered before."""

    nodes: list[Node]
    cursor: str = field(default="", compare=False, repr=False)
    """For `Store.watch`, to continue after this state."""


def encode(text: str | bytes) -> bytes:
    if isinstance(text, str):
        return text.encode(errors="surrogateescape")
    if not isinstance(text, bytes):
        raise TypeError(f"expected str or bytes, not {type(text).__name__}")
    return text


def decode(key: bytes) -> str:
    return key.decode(errors="surrogateescape")


def to_ms(seconds: float | None) -> int | None:
    if seconds is not None and not 0 < seconds < math.inf:
        raise ValueError(f"a TTL is a positive number of seconds, not {seconds}")
    return None if seconds is None else math.ceil(seconds * 1000)


def to_node(node: pb.Node) -> Node:
    return Node(
        key=decode(node.key),
        value=node.value if node.HasField("value") else None,
        dir=node.dir,
        temp=node.temp,
        lock=node.lock,
        child_count=node.child_count,
        create_index=node.create_index,
        update_index=node.update_index,
        create_time_ms=node.create_time_ms,
        update_time_ms=node.update_time_ms,
        ttl=node.ttl_remaining_ms / 1000 if node.HasField("ttl_remaining_ms") else None,
        owner=node.owner or None,
    )


def found_node(result: pb.GetResponse | pb.BatchGetItem | pb.TxnOpResult) -> Node | None:
    return to_node(result.node) if result.HasField("node") else None


def to_event(event: pb.WatchedEvent, keys_only: bool, cursor: str = "") -> Event:
    kind = pb.EventKind.Name(event.kind).removeprefix("EVENT_")
    value = event.value if event.kind == pb.EVENT_PUT and not keys_only else None
    return Event(
        kind=kind,
        key=decode(event.key),
        value=value,
        dir=event.dir,
        lock=event.lock,
        index=event.index,
        prev_index=event.prev_index,
        time_ms=event.time_ms,
        more=event.more,
        cursor=cursor,
    )
