"""Decides when a watch is current again after an interruption.

A resumed stream does not say where its backlog ends. So a linearizable read fetches the store's indexes as a
goal, and the watch is behind until it has applied all events up to them.
"""

import asyncio
from collections.abc import Callable, Coroutine, Mapping
from typing import Any

from dtkv._cursors import Cursor, has_reached


class CatchUp:
    def __init__(self) -> None:
        self.goal: Cursor | None = None
        self._is_behind = False
        self._reader: asyncio.Task[None] | None = None

    def interrupt(self) -> None:
        """Starts over. An earlier goal is discarded, because it lacks the writes of this interruption."""
        self.end()
        self._is_behind = True

    def end(self) -> None:
        if self._reader:
            self._reader.cancel()
        self.goal = None
        self._is_behind = False
        self._reader = None

    def resume(self, provide_goal: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Starts a task that reads the goal, so that a failing or hanging read delays no events."""
        if self._is_behind and not self._reader:
            self._reader = asyncio.create_task(provide_goal())

    def advance(self, cursor: Cursor | None, incomplete: Mapping[int, int]) -> bool:
        """Returns whether the watch is current."""
        if self.goal and cursor and has_reached(cursor, self.goal, incomplete):
            self.end()
        return not self._is_behind
