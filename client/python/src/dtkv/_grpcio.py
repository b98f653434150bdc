"""Channels of grpcio, for clients with its interceptors or options."""

import os
import traceback
from collections.abc import AsyncGenerator, Mapping, Sequence
from typing import Any

import grpc
from google.protobuf.message import Message

from dtkv import _threads
from dtkv._channel import RESPONSE_BYTES_MAX, Endpoint, Headers, Metadata, Response, RpcError, with_port
from dtkv._credentials import Tls

OPTIONS = {
    # Otherwise a new channel would reuse the connection of the old one, and a Service the same node.
    "grpc.use_local_subchannel_pool": 1,
    # A proxy would see the tokens that are sent to loopback in plaintext.
    "grpc.enable_http_proxy": 0,
    "grpc.max_receive_message_length": RESPONSE_BYTES_MAX,
}
# The default of nodes. grpcio does not report their setting.
CALLS_MAX = 1000
NEEDED_FOR = "interceptors and channel_options need grpcio, which does not work"


class Grpcio:
    _first_pid = 0

    def __init__(
        self, interceptors: Sequence[Any], options: Mapping[str, str | int], compresses: bool
    ) -> None:
        for interceptor in interceptors:
            if not isinstance(interceptor, grpc.aio.ClientInterceptor):
                raise TypeError(f"expected an interceptor of grpc.aio, not {type(interceptor).__name__}")
        self._interceptors, self._options = interceptors, options
        self._compression = grpc.Compression.Gzip if compresses else None

    def open(self, endpoint: Endpoint, tls: Tls | None) -> GrpcioChannel:
        self._check_process()
        target = ("ipv6:" if ":" in endpoint.ip else "ipv4:") + with_port(endpoint.ip, endpoint.port)
        named = {"grpc.default_authority": endpoint.authority}
        if tls:
            named["grpc.ssl_target_name_override"] = endpoint.server_name
        options = [*{**OPTIONS, **named, **self._options}.items()]
        if not tls:
            return GrpcioChannel(
                grpc.aio.insecure_channel(target, options, self._compression, self._interceptors)
            )
        secrets = grpc.ssl_channel_credentials(tls.ca, tls.key, tls.certificate)
        return GrpcioChannel(
            grpc.aio.secure_channel(target, secrets, options, self._compression, self._interceptors)
        )

    @classmethod
    def _check_process(cls) -> None:
        """Refuses to run under gevent or after a fork, where grpcio would hang."""
        if _threads.has_gevent():
            raise RuntimeError(f"{NEEDED_FOR} under gevent; leave them out")
        cls._first_pid = cls._first_pid or os.getpid()
        if cls._first_pid != os.getpid():
            raise RuntimeError(
                f"{NEEDED_FOR} after a fork; leave them out, make their first call after the fork, "
                "or use the start method 'forkserver'"
            )


class GrpcioChannel:
    """A `Channel`. It connects with its first call."""

    calls_max = CALLS_MAX

    def __init__(self, channel: grpc.aio.Channel) -> None:
        self._channel = channel

    @property
    def is_open(self) -> bool:
        return self._channel.get_state() == grpc.ChannelConnectivity.READY

    async def call(
        self, path: str, request: Message, kind: type[Response], metadata: Metadata, timeout: float
    ) -> tuple[Response, Headers]:
        send = self._channel.unary_unary(path, type(request).SerializeToString, kind.FromString)
        call = send(request, timeout=timeout, metadata=metadata)
        try:
            return await call, _texts(await call.initial_metadata())
        except grpc.aio.AioRpcError as error:
            raise _converted(error) from None
        finally:
            # A traceback must not keep the socket open.
            del call

    async def stream(
        self, path: str, request: Message, kind: type[Response], metadata: Metadata
    ) -> AsyncGenerator[tuple[Response, Headers]]:
        send: Any = self._channel.unary_stream(path, type(request).SerializeToString, kind.FromString)
        call = send(request, metadata=metadata)
        try:
            async for response in call:
                yield response, _texts(await call.initial_metadata())
        except grpc.aio.AioRpcError as error:
            raise _converted(error) from None
        finally:
            call.cancel()
            del call

    async def close(self) -> None:
        await self._channel.close()


def _texts(metadata: Any) -> Headers:
    return {name: value for name, value in metadata or () if isinstance(value, str)}


def _converted(error: grpc.aio.AioRpcError) -> RpcError:
    # The traceback's frames refer to the call, which would keep the socket open as long as the error lives.
    traceback.clear_frames(error.__traceback__)
    trailers = error.trailing_metadata()
    details = trailers.get("grpc-status-details-bin") if trailers else None
    return RpcError(error.code().name, error.details() or "", details if isinstance(details, bytes) else b"")
