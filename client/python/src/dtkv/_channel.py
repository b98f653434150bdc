"""The interface of a gRPC connection. `_builtin` implements it, and `_grpcio` does on request."""

from collections.abc import AsyncGenerator, Mapping
from dataclasses import dataclass
from typing import Protocol, TypeVar

from google.protobuf.message import Message

Response = TypeVar("Response", bound=Message)
Metadata = tuple[tuple[str, str], ...]
Headers = Mapping[str, str]

# The largest response has 16 MiB, plus its envelope.
RESPONSE_BYTES_MAX = 20 << 20


@dataclass(frozen=True)
class Endpoint:
    """One of the IP addresses of a host."""

    host: str
    ip: str
    port: int

    @property
    def address(self) -> str:
        return with_port(self.host, self.port)

    @property
    def authority(self) -> str:
        """The address for HTTP/2, with an international name in Punycode."""
        return with_port(self._ascii_host, self.port)

    @property
    def server_name(self) -> str:
        """The host for SNI and the certificate, which have no trailing dot."""
        return self._ascii_host.rstrip(".")

    @property
    def _ascii_host(self) -> str:
        # This cannot fail: the host has been resolved, which encodes it in the same way.
        return self.host.encode("idna").decode()

    def __str__(self) -> str:
        return self.address if self.host == self.ip else f"{self.address} ({self.ip})"


def with_port(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


class RpcError(Exception):
    """A call that has ended without a response."""

    def __init__(
        self, status: str, message: str, details: bytes = b"", was_sent: bool = True, was_reset: bool = False
    ) -> None:
        super().__init__(status, message)
        self.status = status
        """The name of a gRPC status, like `UNAVAILABLE`."""
        self.message = message
        self.details = details
        """A `google.rpc.Status`, if the node has sent one."""
        self.was_sent = was_sent
        self.was_reset = was_reset
        """The status was derived from an RST_STREAM's error code, and says nothing about the request."""


class Channel(Protocol):
    """One connection. Its calls raise `RpcError`."""

    @property
    def is_open(self) -> bool:
        """Whether it takes further calls."""

    @property
    def calls_max(self) -> int:
        """The limit of concurrent calls. Further ones wait."""

    async def call(
        self, path: str, request: Message, kind: type[Response], metadata: Metadata, timeout: float
    ) -> tuple[Response, Headers]: ...

    def stream(
        self, path: str, request: Message, kind: type[Response], metadata: Metadata
    ) -> AsyncGenerator[tuple[Response, Headers]]: ...

    async def close(self) -> None: ...
