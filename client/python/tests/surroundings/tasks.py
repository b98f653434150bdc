"""A worker of Celery, with its broker in memory. Each task writes its result to a key."""

import threading
from collections.abc import Callable

import shop
from celery import Celery
from celery.exceptions import SoftTimeLimitExceeded
from celery.signals import worker_ready

# The broker in files can read a message before it is written.
app = Celery("shop", broker="memory://")
app.conf.broker_transport_options = {"polling_interval": 0.05}


def work(name: str, result_key: str) -> None:
    job: Callable[[], str] = getattr(shop, name)
    try:
        result = job()
    except SoftTimeLimitExceeded:
        result = "out of time"
    shop.store.put(result_key, result, create_parents=True)


task = app.task(name="work")(work)


def send_orders() -> None:
    """Turns each key `ROOT.orders.ID`, with a job and a time limit, into a task."""
    sent: set[str] = set()
    for orders in shop.store.cache(f"{shop.ROOT}.orders").snapshots():
        for key in orders.keys() - sent:
            name, seconds = orders[key].decode().split()
            task.apply_async((name, key.replace(".orders.", ".results.")), soft_time_limit=int(seconds))
            sent.add(key)


worker_ready.connect(lambda **_: threading.Thread(target=send_orders, daemon=True).start(), weak=False)
