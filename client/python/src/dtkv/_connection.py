"""The connection pool, which uses one node at a time. A retry after a failure gets a new connection."""

import asyncio
import math
import os
import socket
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from urllib.parse import quote

from google.protobuf.message import Message

from dtkv._addresses import Address
from dtkv._channel import Channel, Endpoint, Headers, Metadata, Response, RpcError
from dtkv._credentials import CredentialSource, Tls
from dtkv._dial import Dialer
from dtkv._errors import FailedAttempt, closed, inherited
from dtkv._values import encode
from dtkv.v1.admin_pb2 import WhoAmIRequest, WhoAmIResponse

CLUSTER_ID, RESTORED_FROM = "dtkv-cluster-id", "dtkv-restored-from"
WHO_AM_I = "Admin/WhoAmI"
# Every release has these methods, so even the first renewal is retried after a proxy's 404.
RENEWALS = ("Kv/UpdateTtl", "Kv/UpdateLease")
LABEL_CHARACTERS_MAX = 80
# A caller's own deadline or cancellation fails a connection only if that has been silent for this long.
SILENCE_SECONDS = 3.0
# The timeout for opening a connection, independent of the deadlines of its callers.
DIAL_SECONDS = 8.0
# Dials are staggered, as in Happy Eyeballs: the next one starts after this delay times the pending dials.
STAGGER_SECONDS = 0.25
# nginx allows 128 streams on a connection, and grpcio does not report that limit.
WATCHES_PER_LINK_MAX = 64
# A call looks for a missing group on every address plus this many, because an address may lead to many nodes.
EXTRA_SEARCHES = 3
SEARCH_PAUSE_SECONDS = 3.0


@dataclass(eq=False)
class Link:
    """A channel that has answered. It stays open while it is the current one, or has calls."""

    address: Address
    endpoint: Endpoint
    tls: Tls | None
    """The credentials when it was opened."""
    channel: Channel
    users: int = 0
    watches: int = 0
    has_failed: bool = False
    unanswered_since: float | None = None

    @property
    def is_silent(self) -> bool:
        since = self.unanswered_since
        return since is not None and time.monotonic() - since >= SILENCE_SECONDS

    @property
    def has_watch_capacity(self) -> bool:
        return self.watches < min(max(self.channel.calls_max // 2, 1), WATCHES_PER_LINK_MAX)


class Connection:
    def __init__(self, dialer: Dialer, credentials: CredentialSource, label: str) -> None:
        self._dialer, self._credentials = dialer, credentials
        self._metadata = {
            "dtkv-host": quote(encode(socket.gethostname())),
            "dtkv-owner-name": quote(encode(label[:LABEL_CHARACTERS_MAX])),
        }
        self._current: Link | None = None
        self._links: set[Link] = set()
        self._dials: dict[asyncio.Task[None], float] = {}
        """The pending dials, with their start times."""
        self._last_dialed: Address | None = None
        self._waiting_attempts = 0
        self._adding_link = asyncio.Lock()
        self._searches_from = -math.inf
        self._known_methods = set(RENEWALS)
        """Methods that the nodes have. For these, `UNIMPLEMENTED` means that a proxy briefly lacks routes."""
        self._pid = 0
        self._loop: asyncio.AbstractEventLoop | None = None
        self._is_closed = False
        self._drained = asyncio.Event()
        self.owner_prefix = b""

    @property
    def is_inherited(self) -> bool:
        return self._pid not in (0, os.getpid())

    @property
    def searches_max(self) -> int:
        return self._dialer.count + EXTRA_SEARCHES

    @property
    def open_streams(self) -> int:
        """The calls and watches on all links, and those that wait for one."""
        return self._waiting_attempts + sum(link.users for link in self._links)

    def for_child(self) -> Connection:
        """A new connection to the same cluster."""
        connection = Connection(self._dialer, self._credentials, "")
        connection._metadata, connection._is_closed = self._metadata.copy(), self._is_closed
        connection._known_methods = self._known_methods.copy()
        return connection

    def metadata(self) -> Metadata:
        if token := self._credentials.token:
            return (*self._metadata.items(), ("authorization", f"Bearer {token}"))
        return tuple(self._metadata.items())

    def keeps_searching(self, misses: int) -> bool:
        """Whether a call should try another node, after `misses` nodes did not know its group."""
        if misses > self.searches_max:
            # A wrong id must not cause a storm of connections.
            self._searches_from = time.monotonic() + SEARCH_PAUSE_SECONDS
        return time.monotonic() >= self._searches_from

    @asynccontextmanager
    async def attempt(
        self, method: str, timeout: float, is_last: bool = False, is_watch: bool = False
    ) -> AsyncIterator[Link]:
        """Lends a link, and turns `RpcError` into `FailedAttempt`. A last attempt ends at the deadline."""
        self._waiting_attempts += 1
        try:
            link = await self._choose(timeout, is_watch)
        finally:
            self._waiting_attempts -= 1
        link.users += 1
        link.watches += is_watch
        try:
            yield link
        except RpcError as error:
            failure = FailedAttempt(
                error, link.endpoint, was_sent=True, method_exists=method in self._known_methods
            )
            if failure.timed_out and is_last:
                link.has_failed |= link.is_silent
            elif failure.name == "GROUP_NOT_FOUND" and not is_watch:
                link.has_failed |= time.monotonic() >= self._searches_from
            else:
                link.has_failed |= failure.blames_node
            if error.details and not failure.timed_out:
                link.unanswered_since = None
            raise failure from None
        except asyncio.CancelledError:
            # Callers that always give up before an attempt fails must not stay on a dead connection.
            link.has_failed |= link.is_silent and not is_watch
            raise
        finally:
            link.users -= 1
            link.watches -= is_watch
            await self._close_unused()

    async def call(
        self, link: Link, method: str, request: Message, kind: type[Response], more: Metadata, timeout: float
    ) -> Response:
        link.unanswered_since = link.unanswered_since or time.monotonic()
        path, metadata = f"/dtkv.v1.{method}", self.metadata() + more
        response, headers = await link.channel.call(path, request, kind, metadata, timeout)
        link.unanswered_since = None
        self.record_answer(method, headers)
        return response

    def record_answer(self, method: str, headers: Headers) -> None:
        self._known_methods.add(method)
        self._follow_cluster(headers)

    def _follow_cluster(self, headers: Headers) -> None:
        """Pins the client to the first cluster that answers, or to one that was restored from that."""
        own, theirs = self._metadata.get(CLUSTER_ID), headers.get(CLUSTER_ID)
        # The id is sent back as metadata, which must be ASCII.
        if theirs and theirs.isascii() and own in (None, headers.get(RESTORED_FROM)):
            self._metadata[CLUSTER_ID] = theirs

    async def close(self) -> None:
        """Waits for the attempts under way, so that their callers learn the outcome."""
        self._is_closed, self._current = True, None
        for dial in self._dials:
            dial.cancel()
        if self._dials:
            await asyncio.wait(self._dials)
        await self._close_unused()
        await self._drained.wait()

    async def _choose(self, timeout: float, is_watch: bool) -> Link:
        """Returns the link for an attempt. If this fails, nothing has been sent."""
        self._check_usable()
        self._credentials.refresh()
        if self._current and self._is_good(self._current) and not is_watch:
            return self._current
        try:
            async with asyncio.timeout(timeout):
                link = await self._wait_for_current()
                return await self._link_for_watch(link) if is_watch else link
        except TimeoutError:
            error = RpcError("DEADLINE_EXCEEDED", f"no connection within {timeout:.3g} s")
            raise FailedAttempt(error, self._last_dialed, was_sent=False) from None

    def _check_usable(self) -> None:
        if self._is_closed:
            raise closed("client")
        if not self._loop:
            self._pid, self._loop = os.getpid(), asyncio.get_running_loop()
        if self.is_inherited:
            raise inherited("client")
        if self._loop is not asyncio.get_running_loop():
            raise RuntimeError(
                "the client belongs to the event loop of its first call; make one for each loop"
            )

    def _is_good(self, link: Link) -> bool:
        return not link.has_failed and link.channel.is_open and link.tls == self._credentials.tls

    async def _wait_for_current(self) -> Link:
        failure = None
        while not (self._current and self._is_good(self._current)):
            self._check_usable()
            if failure:
                # Concurrent callers raise this same exception object, so reset its traceback.
                raise failure.with_traceback(None)
            stagger = STAGGER_SECONDS * len(self._dials)
            if not self._dials or time.monotonic() >= max(self._dials.values()) + stagger:
                self._begin_dial()
            done, _ = await asyncio.wait(
                self._dials, timeout=STAGGER_SECONDS, return_when=asyncio.FIRST_COMPLETED
            )
            for dial in done:
                if not dial.cancelled():
                    failure = dial.exception() or self._lost_at_once()
        return self._current

    def _lost_at_once(self) -> FailedAttempt:
        error = RpcError("UNAVAILABLE", "a new connection has failed at once")
        return FailedAttempt(error, self._last_dialed, was_sent=False)

    def _begin_dial(self) -> None:
        def forget(dial: asyncio.Task[None]) -> None:
            del self._dials[dial]
            # Retrieve the exception, or asyncio would log it if all callers have left.
            if not dial.cancelled():
                dial.exception()

        self._last_dialed = self._dialer.next_address()
        dial = asyncio.create_task(self._dial(self._last_dialed))
        dial.add_done_callback(forget)
        self._dials[dial] = time.monotonic()

    async def _dial(self, address: Address) -> None:
        """Opens a link. The first dial that succeeds provides the current link, and cancels the others."""
        self._credentials.refresh(at_once=True)
        try:
            async with asyncio.timeout(DIAL_SECONDS):
                self._current = await self._open_any(address)
        except TimeoutError:
            error = RpcError("DEADLINE_EXCEEDED", f"no connection within {DIAL_SECONDS:g} s")
            raise FailedAttempt(error, address, was_sent=False) from None
        for other in self._dials.keys() - {asyncio.current_task()}:
            other.cancel()

    async def _open_any(self, address: Address) -> Link:
        try:
            *endpoints, last = await self._dialer.resolve(address)
        except RpcError as error:
            raise FailedAttempt(error, address, was_sent=False) from None
        for endpoint in endpoints:
            with suppress(FailedAttempt):
                return await self._open(address, endpoint)
        return await self._open(address, last)

    async def _open(self, address: Address, endpoint: Endpoint) -> Link:
        tls, channel = self._credentials.tls, None
        try:
            channel = await self._dialer.open(endpoint, None if address.scheme == "http" else tls)
            # Probe with a read: if the connection fails here, the caller's write has definitely not happened.
            link = Link(address, endpoint, tls, channel)
            caller = await self.call(link, WHO_AM_I, WhoAmIRequest(), WhoAmIResponse, (), DIAL_SECONDS)
        except BaseException as error:
            if channel:
                await channel.close()
            if isinstance(error, RpcError):
                exists = WHO_AM_I in self._known_methods
                raise FailedAttempt(error, endpoint, was_sent=False, method_exists=exists) from None
            raise
        self.owner_prefix = caller.owner_prefix
        self._links.add(link)
        return link

    async def _link_for_watch(self, current: Link) -> Link:
        """Returns a link for a watch. Watches spill over to further links, to leave streams for calls."""
        if current.has_watch_capacity:
            return current
        async with self._adding_link:
            for link in self._links:
                if link.endpoint == current.endpoint and self._is_good(link) and link.has_watch_capacity:
                    return link
            return await self._open(current.address, current.endpoint)

    async def _close_unused(self) -> None:
        if self._current and self._current.has_failed:
            self._current = None
        unused = {link for link in self._links if not link.users and link is not self._current}
        self._links -= unused
        for link in unused:
            await link.channel.close()
        if self._is_closed and not self._links:
            self._drained.set()
