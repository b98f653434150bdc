"""Fixtures for pytest: one real node for all tests, and a directory of keys for each."""

import random
import subprocess
import uuid
from collections.abc import Iterator

import pytest

import dtkv


@pytest.fixture(scope="session")
def store(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dtkv.Store]:
    for _ in range(5):
        port = random.randrange(10_000, 30_000)  # another one if it is taken
        command = ["dtkv-node", "dev", "--nodes", "1", "--keyspace", "config", "--port", str(port)]
        directory = tmp_path_factory.mktemp("dtkv")
        with subprocess.Popen(command, cwd=directory, stdout=subprocess.PIPE, text=True) as node:
            try:
                if any("export DTKV_KEYSPACE" in line for line in node.stdout or ()):
                    with dtkv.Client(f"127.0.0.1:{port + 1}", credentials="") as client:
                        yield client.keyspace("config")
                    return
            finally:
                node.kill()
    pytest.fail("dtkv-node does not start")


@pytest.fixture
def directory(store: dtkv.Store) -> str:
    key = uuid.uuid4().hex
    store.mkdir(key)
    return key
