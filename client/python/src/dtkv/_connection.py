"""Single attempts on one node at a time. After a failure, the next attempt gets a new connection."""

import asyncio
import itertools
import random
import socket
import time
import traceback
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import TypeVar
from urllib.parse import quote

import grpc
from google.protobuf.message import Message

from dtkv._credentials import Credentials
from dtkv._errors import FailedAttempt, closed
from dtkv.v1.admin_pb2 import WhoAmIRequest, WhoAmIResponse

Response = TypeVar("Response", bound=Message)
Metadata = tuple[tuple[str, str], ...]

CLUSTER_ID, RESTORED_FROM = "dtkv-cluster-id", "dtkv-restored-from"
SILENCE_SECONDS = 3.0
OPTIONS = (
    # Otherwise a new channel would reuse the connection of the old one, and a Service the same node.
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.service_config", '{"loadBalancingConfig": [{"pick_first": {"shuffleAddressList": true}}]}'),
    # A proxy would see the tokens that are sent to loopback in plaintext.
    ("grpc.enable_http_proxy", 0),
    # The largest response has 16 MiB, plus its envelope.
    ("grpc.max_receive_message_length", 20 << 20),
)


@dataclass(eq=False)
class Link:
    """A channel, which stays open until it has been replaced and its last call has ended."""

    address: str
    channel: grpc.aio.Channel
    users: int = 0
    has_answered: bool = False
    unanswered_since: float | None = None


class Connection:
    def __init__(self, addresses: Sequence[str], credentials: Credentials, label: str, gzip: bool) -> None:
        self._addresses = itertools.cycle(random.sample(addresses, len(addresses)))
        self._credentials = credentials
        self._tls = credentials.tls
        self._compression = grpc.Compression.Gzip if gzip else None
        self._metadata = {"dtkv-host": quote(socket.gethostname()), "dtkv-owner-name": quote(label)}
        self._current: Link | None = None
        self._links: set[Link] = set()
        self._is_closed = False
        self._drained = asyncio.Event()
        self.owner_prefix = b""

    def metadata(self) -> Metadata:
        if token := self._credentials.files.get("token"):
            return (*self._metadata.items(), ("authorization", f"Bearer {token.decode()}"))
        return tuple(self._metadata.items())

    @asynccontextmanager
    async def attempt(self, timeout: float) -> AsyncIterator[Link]:
        """Lends a link that has just worked, and turns gRPC errors into `FailedAttempt`."""
        link = self._choose()
        link.users += 1
        was_sent = False
        try:
            # If this harmless call cannot connect, the caller's write is known not to have happened.
            if not link.has_answered or link.channel.get_state() != grpc.ChannelConnectivity.READY:
                caller = await self.call(link, "Admin/WhoAmI", WhoAmIRequest(), WhoAmIResponse, (), timeout)
                self.owner_prefix, link.has_answered = caller.owner_prefix, True
            was_sent = True
            yield link
        except grpc.aio.AioRpcError as error:
            # Its frames refer to the call, which keeps the socket open for as long as the error is kept.
            traceback.clear_frames(error.__traceback__)
            failure = FailedAttempt(error, link.address, was_sent)
            if link is self._current and failure.blames_node:
                self._current = None
            raise failure from None
        finally:
            link.users -= 1
            await self._close_unused()

    async def call(
        self, link: Link, method: str, request: Message, kind: type[Response], more: Metadata, timeout: float
    ) -> Response:
        send = link.channel.unary_unary(
            f"/dtkv.v1.{method}", type(request).SerializeToString, kind.FromString
        )
        call = send(request, timeout=timeout, metadata=self.metadata() + more)
        link.unanswered_since = link.unanswered_since or time.monotonic()
        try:
            response: Response = await call
        except asyncio.CancelledError:
            # Callers that always give up before an attempt fails must not stay on a dead connection.
            since = link.unanswered_since
            if link is self._current and since and time.monotonic() - since >= SILENCE_SECONDS:
                self._current = None
            raise
        link.unanswered_since = None
        self.follow_cluster(await call.initial_metadata())
        return response

    def follow_cluster(self, headers: grpc.aio.Metadata) -> None:
        """Stays with the first cluster that answers, and moves on only to one that was restored from it."""
        own, theirs = self._metadata.get(CLUSTER_ID), headers.get(CLUSTER_ID)
        if theirs and own in (None, headers.get(RESTORED_FROM)):
            self._metadata[CLUSTER_ID] = str(theirs)

    async def close(self) -> None:
        """Waits for the attempts under way, so that their callers learn the outcome."""
        self._is_closed, self._current = True, None
        await self._close_unused()
        await self._drained.wait()

    def _choose(self) -> Link:
        if self._is_closed:
            raise closed("client")
        self._credentials.refresh(at_once=not self._current)
        if not self._current or self._tls != self._credentials.tls:
            address, self._tls = next(self._addresses), self._credentials.tls
            if any(self._tls):
                tls = grpc.ssl_channel_credentials(*self._tls)
                channel = grpc.aio.secure_channel(f"dns:///{address}", tls, OPTIONS, self._compression)
            else:
                channel = grpc.aio.insecure_channel(f"dns:///{address}", OPTIONS, self._compression)
            self._current = Link(address, channel)
            self._links.add(self._current)
        return self._current

    async def _close_unused(self) -> None:
        unused = {link for link in self._links if not link.users and link is not self._current}
        self._links -= unused
        for link in unused:
            await link.channel.close()
        if self._is_closed and not self._links:
            self._drained.set()
