"""gRPC over asyncio's sockets. Unlike grpcio, it has no threads, so it is safe under `fork` and gevent."""

import asyncio
import gzip
import math
import struct
from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress
from typing import Self

from google.protobuf.message import DecodeError, Message

from dtkv._channel import RESPONSE_BYTES_MAX, Endpoint, Headers, Metadata, Response, RpcError
from dtkv._credentials import Tls
from dtkv._http2 import Http2, Stream
from dtkv._statuses import check_status, is_grpc

# Whether a message is compressed, and its size.
PREFIX = struct.Struct("!?I")


class BuiltinChannel:
    """A `Channel` on the library's own HTTP/2 client."""

    def __init__(self, http: Http2, headers: Metadata, compresses: bool) -> None:
        self._http, self._headers, self._compresses = http, headers, compresses
        self._loop = asyncio.get_running_loop()

    def __del__(self) -> None:
        # The loop would keep the socket of a client that was dropped without `close`.
        if self._http.is_open:
            with suppress(RuntimeError):
                self._loop.call_soon_threadsafe(self._http.close)

    @classmethod
    async def open(cls, endpoint: Endpoint, tls: Tls | None, compresses: bool) -> Self:
        http = Http2()
        name = endpoint.server_name if tls else None
        try:
            # Loading a client certificate needs a file descriptor, so it can fail just like the socket.
            context = tls.context() if tls else None
            await asyncio.get_running_loop().create_connection(
                lambda: http, endpoint.ip, endpoint.port, ssl=context, server_hostname=name
            )
            await http.wait_for_settings()
        except OSError as error:
            raise RpcError("UNAVAILABLE", f"cannot connect: {str(error) or type(error).__name__}") from None
        except BaseException:
            http.close()
            raise
        headers = (
            (":method", "POST"),
            (":scheme", "https" if tls else "http"),
            (":authority", endpoint.authority),
            ("content-type", "application/grpc"),
            ("te", "trailers"),
            ("user-agent", "dtkv-python"),
            ("grpc-encoding", "gzip" if compresses else "identity"),
        )
        return cls(http, headers, compresses)

    @property
    def is_open(self) -> bool:
        return self._http.is_open

    @property
    def calls_max(self) -> int:
        return self._http.streams_max

    async def call(
        self, path: str, request: Message, kind: type[Response], metadata: Metadata, timeout: float
    ) -> tuple[Response, Headers]:
        metadata += (("grpc-timeout", f"{max(math.ceil(timeout * 1000), 1)}m"),)
        answer = None
        try:
            async with asyncio.timeout(timeout), aclosing(self.stream(path, request, kind, metadata)) as all:
                async for answer in all:  # noqa: B007
                    pass
        except TimeoutError:
            raise RpcError("DEADLINE_EXCEEDED", f"no answer within {timeout:.3g} s") from None
        if not answer:
            raise RpcError("INTERNAL", "the call has ended without a response")
        return answer

    async def stream(
        self, path: str, request: Message, kind: type[Response], metadata: Metadata
    ) -> AsyncGenerator[tuple[Response, Headers]]:
        body = request.SerializeToString()
        if self._compresses:
            body = gzip.compress(body, compresslevel=6)
        headers = ((":path", path), *self._headers, *metadata)
        stream = await self._http.request(headers, PREFIX.pack(self._compresses, len(body)) + body)
        try:
            while prefix := await self._http.read(stream, PREFIX.size):
                if not is_grpc(stream.headers):
                    break
                yield await self._message(stream, prefix, kind), stream.headers
            check_status(stream.headers)
        finally:
            self._http.finish(stream)

    async def close(self) -> None:
        self._http.close()

    async def _message(self, stream: Stream, prefix: bytes, kind: type[Response]) -> Response:
        is_compressed, size = PREFIX.unpack(prefix)
        if size > RESPONSE_BYTES_MAX:
            raise RpcError("RESOURCE_EXHAUSTED", f"a response has {size} bytes; the limit is 20 MiB")
        data = await self._http.read(stream, size)
        if data is None:
            check_status(stream.headers)
        if data is None or is_compressed:
            raise RpcError("INTERNAL", "a response is incomplete, or compressed without our consent")
        try:
            return kind.FromString(data)
        except DecodeError as error:
            raise RpcError("INTERNAL", f"a response is damaged: {error}") from None
