"""The life cycle of everything that works in the background: locks, registrations, watches and caches."""

import asyncio
import contextlib
import os
from abc import ABC, abstractmethod
from collections.abc import Callable, Generator
from typing import Any, Self

from dtkv._errors import closed, inherited


class Scope:
    """The running resources of a client, which end with it."""

    def __init__(self) -> None:
        self.running: dict[asyncio.Task[None], Resource] = {}
        self.is_closed = False

    async def close(self) -> None:
        self.is_closed = True
        await asyncio.gather(*(resource.close() for resource in self.running.values()))


class Resource(ABC):
    """Starts with `await` or `async with`. Its own task cleans up, even if the caller is cancelled."""

    def __init__(self, scope: Scope) -> None:
        self._scope = scope
        self._task: asyncio.Task[None] | None = None
        self._changed = asyncio.Event()
        self._is_ready = self._has_ended = False
        self._error: Exception | None = None
        self._pid = 0

    def __await__(self) -> Generator[Any, None, Self]:
        return self._start().__await__()

    async def __aenter__(self) -> Self:
        return await self._start()

    async def _start(self) -> Self:
        if self._scope.is_closed:
            raise closed("client")
        if not self._task and not self._has_ended:
            self._pid = os.getpid()
            self._task = asyncio.create_task(self._main())
            self._scope.running[self._task] = self
            self._task.add_done_callback(self._scope.running.pop)
        try:
            await self._until(lambda: self._is_ready)
            if not self._is_ready or (self._has_ended and not self._error):
                self._check_running()
        except BaseException:
            await self.close()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Stops it, and releases what it has in the store. If that fails, it expires with its TTL."""
        self._begin_closing()
        if self._task and not self._is_inherited:
            await asyncio.wait([self._task])

    def _begin_closing(self) -> None:
        if self._is_inherited:
            return
        if self._task and not self._has_ended:
            self._task.cancel()
        self._has_ended = True
        self._notify()

    @property
    def _is_inherited(self) -> bool:
        """It runs in the process that has forked this one, and only that may end it."""
        return self._pid not in (0, os.getpid())

    @abstractmethod
    async def _run(self) -> None:
        """Does the work, and calls `_publish` whenever it has something for the user."""

    async def _release(self) -> None:  # noqa: B027
        """Runs once after `_run`, however that has ended."""

    async def _main(self) -> None:
        try:
            # A cancelled task would keep its traceback, and through it a gRPC call and its socket.
            with contextlib.suppress(asyncio.CancelledError):
                await self._run()
        except Exception as error:
            self._error = error
        finally:
            self._has_ended = True
            self._notify()
            await self._release()

    def _publish(self) -> None:
        self._is_ready = True
        self._notify()

    def _notify(self) -> None:
        self._changed.set()
        self._changed.clear()

    async def _until(self, condition: Callable[[], object], timeout: float | None = None) -> bool:
        """Waits until the condition holds or the resource has ended. Returns False after the timeout."""
        if not self._task or self._is_inherited:
            self._check_running()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout):
                while not (condition() or self._has_ended):
                    await self._changed.wait()
                return True
        return False

    def _check_running(self) -> None:
        name = type(self).__name__.lower()
        if self._has_ended:
            raise (self._error or closed(name)).with_traceback(None)
        if self._is_inherited:
            raise inherited(name)
        if not self._task:
            raise RuntimeError(f"start the {name} with `await` or `async with`")
