"""The values of a cache, which never show a part of a write."""

from collections.abc import Iterable, Sequence

from dtkv._cursors import Cursor, has_reached
from dtkv._threads import new_lock
from dtkv._values import Event, Node


class Copy:
    """The values that a watch has delivered, without the entries of locks."""

    def __init__(self) -> None:
        self.values: dict[str, bytes] = {}
        self.version = 0
        self.mutex = new_lock()
        """Other threads hold this while they read."""
        self._held: dict[int, list[Event]] = {}
        """For each shard, the events of a write whose last event has not arrived."""
        self._staged: tuple[dict[str, bytes], Cursor] | None = None

    @property
    def is_staging(self) -> bool:
        return self._staged is not None

    @property
    def incomplete(self) -> dict[int, int]:
        """For each shard, the index of the write that has arrived only in part."""
        return {shard: held[0].index for shard, held in self._held.items()}

    def stage(self, nodes: Iterable[Node], goal: Cursor) -> None:
        """Takes a listing, which replaces the values once its watch has reached the goal."""
        self._staged = {it.key: it.value for it in nodes if it.value is not None and not it.lock}, goal
        self._held.clear()

    def apply(self, shard: int, events: Sequence[Event], cursor: Cursor) -> None:
        """Takes a response, and the cursor after it."""
        complete = self._complete_writes(shard, events)
        if not self._staged:
            with self.mutex:
                self.version += _change(self.values, complete)
            return
        values, goal = self._staged
        _change(values, complete)
        # Ignore incomplete writes beyond the goal: under steady large writes, most responses end in one.
        if has_reached(cursor, goal, self.incomplete):
            self.values, self._staged = values, None
            self.version += 1

    def _complete_writes(self, shard: int, events: Sequence[Event]) -> list[Event]:
        complete: list[Event] = []
        for event in events:
            self._held.setdefault(shard, []).append(event)
            if not event.more:
                complete += self._held.pop(shard)
        return complete


def _change(values: dict[str, bytes], events: Iterable[Event]) -> bool:
    """Returns whether any event concerned a value."""
    relevant = [event for event in events if not event.lock and not event.dir]
    for event in relevant:
        if event.value is None:
            values.pop(event.key, None)
        else:
            values[event.key] = event.value
    return bool(relevant)
