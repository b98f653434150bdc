"""The life cycle of everything that works in the background: locks, registrations, watches and caches."""

import asyncio
import contextlib
import logging
import math
import os
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine, Generator
from contextvars import Context
from typing import Any, Self

from dtkv._errors import Error, FailedAttempt, Unexpected, closed, inherited

TRACEBACK_INTERVAL_SECONDS = 60

log = logging.getLogger("dtkv")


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

    def __init__(self, scope: Scope, key: str) -> None:
        self._scope, self._key = scope, key
        self._task: asyncio.Task[None] | None = None
        self._changed = asyncio.Event()
        self._is_ready = self._has_ended = False
        self._error: Exception | None = None
        self._pid = 0
        self._logged_at: dict[type[BaseException], float] = {}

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
        """Stops the background work, and releases any nodes in the store. If that fails, they expire."""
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
    def _name(self) -> str:
        return type(self).__name__.lower()

    @property
    def _is_inherited(self) -> bool:
        """Whether the resource runs in the parent of this forked process. Only the parent may end it."""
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
            if self._is_ready and not isinstance(error, Error):
                log.exception("the %s of %r has ended", self._name, self._key)
        finally:
            self._has_ended = True
            self._notify()
            await self._release()

    async def _supervised[T](self, attempt: Coroutine[Any, Any, T]) -> T:
        """Runs one attempt. After the start, no caller waits, so foreign exceptions become `Unexpected`."""
        # Otherwise all later calls would join the trace of the request that has started the resource.
        context = Context() if self._is_ready else None
        try:
            return await asyncio.create_task(attempt, context=context)
        except Error, FailedAttempt:
            raise
        # grpcio and interceptors can raise `CancelledError` although nobody has cancelled this task.
        except (Exception, asyncio.CancelledError) as cause:
            caller = asyncio.current_task()
            if not self._is_ready or (caller and caller.cancelling()):
                raise
            raise self._unexpected(cause) from None

    def _unexpected(self, cause: BaseException) -> Unexpected:
        """Wraps an exception, and logs its traceback, rate-limited for each type."""
        now = time.monotonic()
        if now >= self._logged_at.get(type(cause), -math.inf) + TRACEBACK_INTERVAL_SECONDS:
            self._logged_at[type(cause)] = now
            log.error("an attempt of the %s of %r has failed", self._name, self._key, exc_info=cause)
        return Unexpected.of(cause)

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
        if self._has_ended:
            raise (self._error or closed(self._name)).with_traceback(None)
        if self._is_inherited:
            raise inherited(self._name)
        if not self._task:
            raise RuntimeError(f"start the {self._name} with `await` or `async with`")
