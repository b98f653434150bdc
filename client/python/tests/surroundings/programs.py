"""programs.py NAME: small programs that need a process of their own. Each fails if the library does."""

import asyncio
import contextlib
import multiprocessing
import os
import random
import signal
import socket
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import TestCase

import dtkv

ROOT = os.environ["ROOT"]
GRPCIO = {"grpc.primary_user_agent": "shop"}

check = TestCase()
forks = multiprocessing.get_context("fork")


def exit_codes(job: Callable[[], object], count: int) -> list[int | None]:
    children = [forks.Process(target=job) for _ in range(count)]
    for child in children:
        child.start()
    for child in children:
        child.join()
    return [child.exitcode for child in children]


def children_that_only_sleep() -> None:
    with dtkv.Client(timeout=60) as client, client.store().cache(ROOT):
        for _ in range(10):
            client.store().put(f"{ROOT}.state", "next", create_parents=True)
            check.assertEqual(exit_codes(lambda: time.sleep(0.03), 3), [0] * 3)


def pool() -> None:
    import shop

    with shop.store.elect(f"{ROOT}.election", "me", ttl=600), forks.Pool(3) as workers:
        check.assertEqual(sorted(workers.starmap(shop.count, [()] * 9)), [*"123456789"])
        shop.store.put(f"{ROOT}.config.greeting", "bye")
        # No worker has read its cache yet, so the first read must be current.
        check.assertEqual(workers.apply(shop.greeting), "bye")

    # With their parent's session, all but one would get the answer of another write.
    def write() -> None:
        shop.store.put(f"{ROOT}.children.{os.getpid()}", "1", create_parents=True)

    check.assertEqual(exit_codes(write, 3), [0] * 3)
    write()
    check.assertEqual(len([*shop.store.list(f"{ROOT}.children")]), 4)


def child_that_leaves_the_blocks_of_its_parent() -> None:
    with dtkv.Client(timeout=60) as client:
        store = client.store()
        with store.lock(f"{ROOT}.lock", ttl=600) as lock, store.watch(f"{ROOT}.state") as watch:
            watch.next()
            if not (child := os.fork()):
                check.assertFalse(lock.held)
                check.assertRaisesRegex(RuntimeError, "forked", watch.next)
                sys.exit()
            check.assertEqual(os.waitpid(child, 0)[1], 0)
            store.guarded(lock.guard).put(f"{ROOT}.state", "still mine")
            check.assertIsInstance(watch.next(), dtkv.Event)


def child_of_asyncio() -> None:
    async def use(client: dtkv.aio.Client) -> None:
        await client.store().get(ROOT)

    async def child(inherited: dtkv.aio.Client) -> None:
        with check.assertRaisesRegex(RuntimeError, "forked"):
            await use(inherited)
        async with dtkv.aio.Client(timeout=60) as client:
            await use(client)

    async def parent() -> None:
        async with dtkv.aio.Client(timeout=60) as client, client.store().cache(ROOT):
            check.assertEqual(exit_codes(lambda: asyncio.run(child(client)), 1), [0])
            await use(client)

    asyncio.run(parent())


def on_uvloop() -> None:
    import uvloop

    def break_connections() -> None:
        port = int(os.environ["DTKV_ENDPOINTS"].rpartition(":")[2])
        broken = 0
        for name in os.listdir("/proc/self/fd"):
            with (
                contextlib.suppress(OSError),
                socket.fromfd(int(name), socket.AF_INET, socket.SOCK_STREAM) as own,
            ):
                if own.getpeername()[1:] == (port,):
                    own.shutdown(socket.SHUT_RDWR)
                    broken += 1
        check.assertGreater(broken, 0)

    async def work() -> None:
        async with dtkv.aio.Client(timeout=60) as client, client.store().cache(ROOT) as cache:
            break_connections()
            await client.store().put(f"{ROOT}.state", "after", create_parents=True)
            while cache.get(f"{ROOT}.state") != b"after":
                await asyncio.sleep(0.05)

    uvloop.run(work())


def time_limits() -> None:
    class TimeLimit(Exception):
        pass

    def on_alarm(*_: object) -> None:
        raise TimeLimit

    def lock(name: object) -> None:
        with store.lock(f"{ROOT}.{name}", ttl=600):
            pass

    signal.signal(signal.SIGALRM, on_alarm)
    with dtkv.Client(timeout=60) as client:
        store, seconds = client.store(), 0.01
        for number in range(200):
            # The limit converges to about the time of one round.
            try:
                signal.setitimer(signal.ITIMER_REAL, random.uniform(1e-5, seconds))
                lock(number)
                signal.setitimer(signal.ITIMER_REAL, 0)
                seconds *= 0.8
            except TimeLimit:
                seconds *= 1.05
        # Python itself can interrupt the first instruction of `__enter__` and `__exit__`.
        while len(left := [*store.list(ROOT)]) > 2:
            print(len(left), "locks are left", file=sys.stderr)
            time.sleep(0.5)


def holder() -> None:
    with dtkv.Client(timeout=60) as client, client.store().lock(f"{ROOT}.lock", ttl=600) as lock:
        lock.wait_lost()


def grpcio_in_a_child() -> None:
    with dtkv.Client(timeout=60, channel_options=GRPCIO) as client:
        store = client.store()
        store.get(ROOT)
        codes = exit_codes(lambda: check.assertRaisesRegex(RuntimeError, "after a fork", store.get, ROOT), 1)
        check.assertEqual(codes, [0])


def greenlets() -> None:
    import gevent.monkey

    gevent.monkey.patch_all()
    with dtkv.Client(timeout=60) as client, client.store().lock(f"{ROOT}.lock", ttl=2) as lock:
        store = client.store()
        with check.assertRaises(gevent.Timeout), gevent.Timeout(0.2):
            store.lock(f"{ROOT}.lock", ttl=600)
        gevent.joinall([gevent.spawn(store.put, f"{ROOT}.{it}", "1") for it in range(50)], raise_error=True)
        # Renewals go on while a greenlet keeps the thread for longer than the TTL.
        gevent.monkey.get_original("time", "sleep")(2.5)
        store.guarded(lock.guard).put(f"{ROOT}.state", "still mine")
        check.assertEqual(len([*store.list(f"{ROOT}.lock")]), 1)
        # Django refuses queries while a loop runs on their thread.
        check.assertRaises(RuntimeError, asyncio.get_running_loop)
    files = len(os.listdir("/proc/self/fd"))
    with dtkv.Client(timeout=60) as client:
        client.store().get(ROOT)
    while len(os.listdir("/proc/self/fd")) > files:
        gevent.sleep(0.05)
    with dtkv.Client(channel_options=GRPCIO) as client:
        check.assertRaisesRegex(RuntimeError, "under gevent", client.store().get, ROOT)


def under_eventlet() -> None:
    import eventlet

    eventlet.monkey_patch()
    check.assertRaisesRegex(RuntimeError, "eventlet", dtkv.Client().store().get, ROOT)


def both_channels() -> None:
    options: Any
    for options in ({}, GRPCIO):
        with (
            dtkv.Client(timeout=60, gzip=True, channel_options=options) as client,
            client.store().cache(ROOT),
        ):
            store = client.store()
            values = {f"{ROOT}.part.{number}": os.urandom(1 << 19) for number in range(5)}
            store.batch_put(values, create_parents=True)
            check.assertEqual(store.cache(ROOT).snapshot(), values)
            check.assertRaisesRegex(dtkv.DidNotHappen, "FORBIDDEN", store.get, "bank.a.b")
    check.assertIn("grpc", sys.modules)


def thread_that_outlives_the_main_one() -> None:
    def work() -> None:
        time.sleep(0.2)
        with contextlib.closing(dtkv.Client(address, timeout=60)) as client:
            client.store().put(ROOT, "late")

    address = os.environ["DTKV_ENDPOINTS"].replace("127.0.0.1", "localhost")
    ThreadPoolExecutor().submit(work)


if __name__ == "__main__":
    globals()[sys.argv[1]]()
