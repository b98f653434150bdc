"""The past of a keyspace: moments in it, and the changes of keys."""

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from dtkv._values import decode
from dtkv.v1 import kv_pb2 as pb

Moment = datetime | int
"""A time with a time zone or, within one partition, an index."""

EPOCH = datetime.fromtimestamp(0, UTC)


@dataclass(frozen=True, slots=True)
class Author:
    """The caller of a write. Each part may be empty, and the store has verified only the identity."""

    name: str
    identity: str
    host: str


@dataclass(frozen=True, slots=True)
class KeyState:
    """What a key was before or after a write."""

    kind: str
    """`ABSENT`, `VALUE`, `DIRECTORY`, or `UNKNOWN` below a directory that was too large to keep."""
    value: bytes | None
    """None unless the kind is `VALUE`; also with a `gap`, and with `keys_only`."""
    gap: str | None
    """`FORGOTTEN` or `TOO_LARGE` if the history lacks the content."""

    @property
    def text(self) -> str:
        """The value as UTF-8; empty if there is none."""
        return (self.value or b"").decode()


@dataclass(frozen=True, slots=True)
class Change:
    """What one write has done to one key."""

    key: str
    index: int
    time_ms: int
    author: Author
    reason: str
    before: KeyState
    after: KeyState

    @property
    def time(self) -> datetime:
        return EPOCH + timedelta(milliseconds=self.time_ms)


def to_moment(at: Moment) -> pb.Moment:
    if isinstance(at, datetime):
        if at.utcoffset() is None:
            raise ValueError("a time needs a time zone, as in datetime.now(UTC)")
        if at < EPOCH:
            raise ValueError(f"a time is in 1970 or later, not {at}")
        return pb.Moment(time_ms=(at - EPOCH) // timedelta(milliseconds=1))
    if isinstance(at, bool) or not isinstance(at, int):
        raise TypeError(f"a moment is a datetime or an index, not {type(at).__name__}")
    if not 0 <= at < 1 << 64:
        raise ValueError(f"{at} is not an index")
    return pb.Moment(index=at)


def to_change(change: pb.KeyChange, keys_only: bool) -> Change:
    return Change(
        key=decode(change.key),
        index=change.index,
        time_ms=change.time_ms,
        author=Author(change.author.name, change.author.identity, change.author.host),
        reason=change.reason,
        before=_to_state(change.before, keys_only),
        after=_to_state(change.after, keys_only),
    )


def _to_state(state: pb.KeyState, keys_only: bool) -> KeyState:
    # Later releases may add kinds and gaps.
    kinds = {number: name for name, number in pb.KeyState.Kind.items()}
    gaps = {number: name for name, number in pb.KeyState.Gap.items()}
    gap = gaps.get(state.gap, "UNKNOWN") if state.gap else None
    has_value = state.kind == pb.KeyState.VALUE and not gap and not keys_only
    return KeyState(kinds.get(state.kind, "UNKNOWN"), state.value if has_value else None, gap)
