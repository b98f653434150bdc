"""A connection that retries calls and numbers writes."""

from __future__ import annotations

import logging
import os
import random
import time
from collections.abc import Callable
from typing import Protocol, TypeVar

import grpc

from credentials import new_client_id, open_channel
from dtkv.v1.kv_pb2 import Session
from dtkv.v1.kv_pb2_grpc import KvStub
from errors import describe, failure_of, is_transient

ADDRESS = os.environ.get("DTKV_ADDRESS", "127.0.0.1:9332")
KEYSPACE = os.environ.get("DTKV_KEYSPACE", "")
# A call names a keyspace in its metadata, or else a numbered group in its request.
METADATA = (("dtkv-keyspace", KEYSPACE),) if KEYSPACE else ()
GROUP = 0 if KEYSPACE else int(os.environ.get("DTKV_GROUP", "1"))
ATTEMPT_SECONDS = 3
RETRY_SECONDS = 60
OPTIONS = [
    # Otherwise a new channel would reuse the connection of the old one.
    ("grpc.use_local_subchannel_pool", 1),
    # Pings end a watch whose node has vanished.
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 3_000),
    ("grpc.http2.ping_timeout_ms", 3_000),
    ("grpc.http2.max_pings_without_data", 0),
]


class Numbered(Protocol):
    @property
    def session(self) -> Session: ...


Request = TypeVar("Request")
Write = TypeVar("Write", bound=Numbered)
Response = TypeVar("Response")
Method = Callable[[KvStub], "grpc.UnaryUnaryMultiCallable[Request, Response]"]


class Store:
    """One client of one keyspace or group. It makes one call at a time, so give each thread its own."""

    def __init__(self, compression: grpc.Compression | None = None) -> None:
        self._sequence = 0
        self._compression = compression
        self._connect()
        self._client_id = self._retry(lambda _: new_client_id(self._channel, ATTEMPT_SECONDS))

    def _connect(self) -> None:
        self._channel = open_channel(ADDRESS, OPTIONS, self._compression)
        self.kv = KvStub(self._channel)

    def read(self, method: Method[Request, Response], request: Request) -> Response:
        return self._retry(lambda _: method(self.kv)(request, timeout=ATTEMPT_SECONDS, metadata=METADATA))

    def write(self, method: Method[Write, Response], request: Write) -> Response:
        """Applies the write once, however often it is sent. After an exception, the outcome is unknown."""
        self._sequence += 1
        request.session.client_id = self._client_id
        request.session.sequence = request.session.acknowledged_below = self._sequence

        def attempt(is_retry: bool) -> Response:
            request.session.retry = is_retry
            return method(self.kv)(request, timeout=ATTEMPT_SECONDS, metadata=METADATA)

        return self._retry(attempt)

    def _retry(self, attempt: Callable[[bool], Response]) -> Response:
        deadline = time.monotonic() + RETRY_SECONDS
        is_retry = False
        while True:
            try:
                return attempt(is_retry)
            except grpc.RpcError as error:
                if time.monotonic() > deadline:
                    raise
                self.recover(error)
                is_retry = True

    def recover(self, error: grpc.RpcError) -> None:
        """Prepares the next attempt, or raises if it cannot succeed."""
        if not is_transient(error):
            raise RuntimeError(describe(error)) from error
        logging.warning("retrying after %s", describe(error))
        failure = failure_of(error)
        time.sleep(random.uniform(0.05, 0.25) + (failure.retry_after_ms / 1000 if failure else 0))
        # A Service chooses a node for each connection, so only a new one gets away from a broken node.
        old = self._channel
        self._connect()
        old.close()
