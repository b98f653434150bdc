"""An application for gunicorn and Celery. Like many, it connects while it is imported, before the fork."""

import os
from collections.abc import Callable, Iterable
from typing import Any

import dtkv

ROOT = os.environ["ROOT"]

store = dtkv.Client(timeout=60).store()
store.put(f"{ROOT}.config.greeting", "hello", create_parents=True)
config = store.cache(f"{ROOT}.config")


def greeting() -> str:
    return config[f"{ROOT}.config.greeting"].decode()


def count() -> str:
    with store.lock(f"{ROOT}.lock", ttl=600) as lock:
        node = store.get(f"{ROOT}.count")
        number = str(int(node.text) + 1 if node else 1)
        store.guarded(lock.guard).put(f"{ROOT}.count", number)
    return number


def web(environ: dict[str, Any], start_response: Callable[[str, list[Any]], object]) -> Iterable[bytes]:
    answer = {"/greeting": greeting, "/count": count}[environ["PATH_INFO"]]()
    start_response("200 OK", [])
    return [answer.encode()]
