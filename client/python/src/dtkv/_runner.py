"""The thread that runs all blocking clients of a process. A forked child gets its own."""

import asyncio
import os
import selectors
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from dtkv import _threads

# A fork waits at most this long for the loop, which may be blocked on a lock that the forking thread holds.
FORK_WAIT_SECONDS = 2.0

# Not epoll, whose state a child shares with its parent.
if TYPE_CHECKING:
    _BaseSelector = selectors.SelectSelector
else:
    _BaseSelector = getattr(selectors, "PollSelector", selectors.SelectSelector)


class _Selector(_BaseSelector):
    """Lets a fork happen only while the loop waits, so that no child inherits a held lock of OpenSSL."""

    def __init__(self) -> None:
        if hasattr(selectors, "PollSelector"):
            # gevent's `poll` would work only on the thread that created it.
            self._selector_cls = _threads.original("select", "poll")
        super().__init__()
        self.busy = busy = _threads.original("_thread", "RLock")()
        if hasattr(os, "register_at_fork"):
            # None of these runs Python code, where an interrupt could skip the release.
            pause = partial(busy.acquire, timeout=FORK_WAIT_SECONDS)
            os.register_at_fork(before=pause, after_in_parent=busy.release, after_in_child=busy.release)

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        self.busy.release()
        try:
            return super().select(timeout)
        finally:
            self.busy.acquire()


class _Process:
    """The event loop of one process. Its thread starts on first use."""

    def __init__(self) -> None:
        self._mutex = _threads.new_lock()
        self._loop: asyncio.AbstractEventLoop | None = None

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        _threads.refuse_eventlet()
        # Without the mutex, so that a signal handler can make calls too.
        if self._loop:
            return self._loop
        with self._mutex:
            if not self._loop:
                selector = _Selector()
                loop = asyncio.SelectorEventLoop(selector)
                _threads.start_thread("dtkv", partial(_serve, loop, selector))
                self._loop = loop
            return self._loop


def _serve(loop: asyncio.AbstractEventLoop, selector: _Selector) -> None:
    with selector.busy:
        loop.run_forever()


# By process id, because some servers fork without running Python's hooks.
_processes: dict[int, _Process] = {}
# Keeps a parent's objects alive in a child, because freeing them would run the cleanup of the parent's calls.
_inherited: list[object] = []


def _this_process() -> _Process:
    return _processes.get(os.getpid()) or _processes.setdefault(os.getpid(), _Process())


def _forget_ancestors() -> None:
    """Runs after a fork, because a descendant may get the process id of an ancestor that has exited."""
    _inherited.extend(_processes.values())
    _processes.clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_forget_ancestors)


class PerProcess[T]:
    """A value that each forked child derives from that of its parent, on first use."""

    def __init__(self, value: T, derive: Callable[[T], T]) -> None:
        self._values, self._derive = {_this_process(): value}, derive

    @property
    def value(self) -> T:
        process = _this_process()
        if process not in self._values:
            self._values.setdefault(process, self._derive([*self._values.values()][-1]))
        return self._values[process]

    @value.setter
    def value(self, value: T) -> None:
        self._values[_this_process()] = value


class _Call[T]:
    """One blocking call. Its methods run on the library's thread.

    That thread also frees the task, whose finalizer would swallow an interrupt on the caller's thread.
    """

    result: T

    def __init__(self, start: Callable[[], Awaitable[T]], undo: Callable[[T], object] | None) -> None:
        self._start, self._undo = start, undo
        self._task: asyncio.Task[T] | None = None
        self._has_result = self._is_abandoned = False
        self.error: BaseException | None = None
        self.waiter = _threads.new_waiter()

    def begin(self) -> None:
        self._task = asyncio.create_task(self._work())
        self._task.add_done_callback(self._finish)

    def abandon(self) -> None:
        self._is_abandoned = True
        if self._task:
            self._task.cancel()
        self._undo_if_unwanted()

    async def _work(self) -> T:
        return await self._start()

    def _finish(self, task: asyncio.Task[T]) -> None:
        self._task = None
        try:
            self.result, self._has_result = task.result(), True
        except BaseException as error:
            self.error = error
        self._undo_if_unwanted()
        self.waiter.wake()

    def _undo_if_unwanted(self) -> None:
        if self._is_abandoned and self._has_result and self._undo:
            self._undo(self.result)


def run[T](start: Callable[[], Awaitable[T]], undo: Callable[[T], object] | None = None) -> T:
    """Waits for a coroutine. An interrupt cancels it or, if it has finished, passes its result to `undo`."""
    loop = _this_process().loop
    if asyncio._get_running_loop() is loop:
        raise RuntimeError("an interceptor, a log handler or a function for credentials cannot call dtkv")
    call = _Call(start, undo)
    try:
        loop.call_soon_threadsafe(call.begin)
        call.waiter.wait()
        if call.error:
            raise call.error
        return call.result
    except BaseException:
        loop.call_soon_threadsafe(call.abandon)
        raise


def run_soon(action: Callable[[], Any]) -> None:
    """Calls a function on the library's thread, and does not wait for it."""
    _this_process().loop.call_soon_threadsafe(action)
