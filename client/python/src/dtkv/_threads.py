"""Real threads and locks, also where gevent has replaced them by greenlets."""

import importlib
import sys
import threading
from collections.abc import Callable
from typing import Any, Protocol


class Waiter(Protocol):
    """Lets one caller wait for the library's thread."""

    def wait(self) -> None: ...

    def wake(self) -> None: ...


def has_gevent() -> bool:
    monkey = sys.modules.get("gevent.monkey")
    return monkey is not None and any(map(monkey.is_module_patched, ("socket", "threading")))


def refuse_eventlet() -> None:
    patcher = sys.modules.get("eventlet.patcher")
    if patcher is not None and any(map(patcher.is_monkey_patched, ("socket", "thread"))):
        raise RuntimeError("dtkv does not work after the monkey patching of eventlet; use gevent or threads")


def original(module: str, name: str) -> Any:
    """An item of the standard library, as it was before any monkey patching."""
    if monkey := sys.modules.get("gevent.monkey"):
        return monkey.get_original(module, name)
    return getattr(importlib.import_module(module), name)


def new_lock() -> threading.Lock:
    """A real lock. It blocks the whole thread, so its holder must not switch greenlets."""
    lock: threading.Lock = original("_thread", "allocate_lock")()
    return lock


def start_thread(name: str, work: Callable[[], object]) -> None:
    if has_gevent():
        original("_thread", "start_new_thread")(work, ())
    else:
        threading.Thread(target=work, name=name, daemon=True).start()


def new_waiter() -> Waiter:
    return _GreenletWaiter() if has_gevent() else _ThreadWaiter()


class _ThreadWaiter:
    """A bare lock, because an interrupt can leave a `threading.Event` locked."""

    def __init__(self) -> None:
        self._lock = new_lock()
        self._lock.acquire()

    def wait(self) -> None:
        self._lock.acquire()

    def wake(self) -> None:
        self._lock.release()


class _GreenletWaiter:
    def __init__(self) -> None:
        self._loop = importlib.import_module("gevent").get_hub().loop
        self._event = importlib.import_module("gevent.event").Event()

    def wait(self) -> None:
        # Without an active watcher, gevent would take the wait for a deadlock.
        with self._loop.async_() as watcher:
            watcher.start(lambda: None)
            try:
                self._event.wait()
            finally:
                watcher.stop()

    def wake(self) -> None:
        self._loop.run_callback_threadsafe(self._event.set)
