"""The library in real programs, against the node in `DTKV_ENDPOINTS`. The scenario in e2e runs this."""

import os
import shlex
import signal
import socket
import subprocess
import sys
import tempfile
import time
import unittest
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from pathlib import Path

import dtkv

HERE = Path(__file__).parent
TIMEOUT_SECONDS = 60


class Check(unittest.TestCase):
    def setUp(self) -> None:
        self.root = f"shop.{uuid.uuid4().hex}"
        self.store = self.enterContext(dtkv.Client(timeout=TIMEOUT_SECONDS)).store()
        self.directory = self.enterContext(tempfile.TemporaryDirectory())

    def start(
        self, command: str, packages: str = "servers", fd: int = 0, **more: str
    ) -> subprocess.Popen[bytes]:
        """Starts Python with the packages in a directory beside this file."""
        paths = f"{HERE}{os.pathsep}{HERE / packages}"
        environment = {**os.environ, "ROOT": self.root, "PYTHONPATH": paths, "HOME": self.directory, **more}
        process = subprocess.Popen(
            [sys.executable, *shlex.split(command)],
            cwd=self.directory,
            env=environment,
            pass_fds=[fd],
            start_new_session=True,
        )
        self.addCleanup(self.kill, process)
        return process

    def kill(self, process: subprocess.Popen[bytes]) -> None:
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    def run_program(self, name: str, packages: str = "servers", **more: str) -> None:
        self.assertEqual(self.start(f"-m programs {name}", packages, 0, **more).wait(TIMEOUT_SECONDS), 0)

    def wait_until(self, condition: Callable[[], object]) -> None:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while not condition():
            self.assertLess(time.monotonic(), deadline, "it has not happened in time")
            time.sleep(0.05)

    def wait_for_contenders(self, count: int) -> None:
        self.wait_until(lambda: len([*self.store.list(f"{self.root}.lock")]) == count)


class Forks(Check):
    def test_children_that_do_not_use_the_library_are_unharmed(self) -> None:
        self.run_program("children_that_only_sleep")

    def test_a_pool_uses_the_store_and_cache_of_its_parent(self) -> None:
        self.run_program("pool")

    def test_a_child_ends_nothing_of_its_parent(self) -> None:
        self.run_program("child_that_leaves_the_blocks_of_its_parent")

    def test_a_child_needs_its_own_client_for_asyncio(self) -> None:
        self.run_program("child_of_asyncio")

    def test_grpcio_is_refused_in_a_child(self) -> None:
        self.run_program("grpcio_in_a_child", GRPC_ENABLE_FORK_SUPPORT="0")

    def test_a_thread_connects_after_the_main_one_has_ended(self) -> None:
        self.store.mkdir("shop")
        self.run_program("thread_that_outlives_the_main_one")
        self.assertTrue(self.store.get(self.root))


class Interrupts(Check):
    def test_time_limits_leave_no_locks(self) -> None:
        self.run_program("time_limits")

    def test_ctrl_c_ends_a_waiter_and_a_holder(self) -> None:
        programs = []
        for count in (1, 2):
            programs.append(self.start("-m programs holder"))
            self.wait_for_contenders(count)
        for count in (1, 0):
            programs[count].send_signal(signal.SIGINT)
            self.assertEqual(programs[count].wait(TIMEOUT_SECONDS), -signal.SIGINT)
            self.assertEqual(len([*self.store.list(f"{self.root}.lock")]), count)

    def test_greenlets_call_at_once_and_take_time_limits(self) -> None:
        self.run_program("greenlets")

    def test_a_cache_on_uvloop_outlives_its_connection(self) -> None:
        self.run_program("on_uvloop")

    def test_eventlet_is_refused(self) -> None:
        self.run_program("under_eventlet")


class Gunicorn(Check):
    def get(self, path: str) -> str:
        connection = HTTPConnection("127.0.0.1", self.port, timeout=TIMEOUT_SECONDS)
        self.addCleanup(connection.close)
        connection.request("GET", path)
        return connection.getresponse().read().decode()

    def serve(self, options: str) -> None:
        with socket.create_server(("127.0.0.1", 0)) as listener:
            self.port, fd = listener.getsockname()[1], listener.fileno()
            server = self.start(f"-m gunicorn --bind fd://{fd} {options} shop:web", fd=fd)
        self.assertEqual(self.get("/count"), "1")
        with ThreadPoolExecutor() as threads, self.store.lock(f"{self.root}.lock", ttl=600):
            waiting = threads.submit(self.get, "/count")
            self.wait_for_contenders(2)
            self.store.put(f"{self.root}.config.greeting", "bye")
            self.wait_until(lambda: self.get("/greeting") == "bye")
        self.assertEqual(waiting.result(), "2")
        server.terminate()
        self.assertEqual(server.wait(TIMEOUT_SECONDS), 0)

    def test_preloaded_workers(self) -> None:
        self.serve("--preload --workers 2 --max-requests 1")

    def test_gevent(self) -> None:
        self.serve("--worker-class gevent")

    def test_gevent_after_a_preload(self) -> None:
        self.serve("--worker-class gevent --preload")


class Celery(Check):
    def order(self, job: str, seconds: int = 600) -> str:
        id = uuid.uuid4().hex
        self.store.put(f"{self.root}.orders.{id}", f"{job} {seconds}", create_parents=True)
        self.wait_until(lambda: self.store.get(f"{self.root}.results.{id}"))
        result = self.store.get(f"{self.root}.results.{id}")
        assert result
        return result.text

    def work(self, pool: str) -> None:
        quiet = "--without-mingle --without-gossip --without-heartbeat"
        self.start(f"-m celery --quiet --app tasks worker --pool {pool} --concurrency 2 {quiet}")
        self.assertEqual([self.order("count"), self.order("count")], ["1", "2"])
        self.store.put(f"{self.root}.config.greeting", "bye")
        self.wait_until(lambda: self.order("greeting") == "bye")

    def test_prefork_with_a_soft_time_limit(self) -> None:
        self.work("prefork")
        with self.store.lock(f"{self.root}.lock", ttl=600):
            self.assertEqual(self.order("count", seconds=1), "out of time")
            self.wait_for_contenders(1)
        self.assertEqual(self.order("count"), "3")

    def test_gevent(self) -> None:
        self.work("gevent")


class Versions(Check):
    def test_the_newest_protobuf_and_grpcio(self) -> None:
        self.run_program("both_channels", DTKV_KEYSPACE="parts")

    def test_the_oldest_protobuf_and_grpcio(self) -> None:
        self.assertTrue((HERE / "oldest/grpc").is_dir())
        self.run_program("both_channels", "oldest", DTKV_KEYSPACE="parts")

    def test_the_recipe_for_tests(self) -> None:
        self.assertEqual(
            self.start(f"-m pytest -q -p no:cacheprovider {shlex.quote(str(HERE))}/testing").wait(
                TIMEOUT_SECONDS
            ),
            0,
        )


if __name__ == "__main__":
    unittest.main()
