"""The client for asyncio. It belongs to one event loop, which also runs its renewals."""

import asyncio
import copy
import os
import re
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Self

from dtkv import _addresses
from dtkv._connection import Connection
from dtkv._credentials import CredentialSource, GivenCredentials
from dtkv._dial import Dialer
from dtkv._holds import Leadership, Lock, Registration
from dtkv._resource import Scope
from dtkv._store import Store
from dtkv._target import Target, checked_timeout
from dtkv._watches import Cache, Observer, Watch

if TYPE_CHECKING:
    from grpc.aio import ClientInterceptor

__all__ = ["Cache", "Client", "Leadership", "Lock", "Observer", "Registration", "Store", "Watch"]


class Client:
    """A connection to one cluster, which the first call opens.

    Args:
        addresses: `HOST:PORT` of nodes or of a Service, as a list or with commas. The default is
            `DTKV_ENDPOINTS`, or else `127.0.0.1:9332`.
        credentials: A directory with `ca.crt`, and `token` or `tls.crt` and `tls.key`; "" for none. The
            default is `DTKV_CREDENTIALS`, or else `/var/run/secrets/dtkv` if it exists. Or a
            `dtkv.Credentials`, or a function that returns the current ones without blocking.
        timeout: The limit of each request with its retries, in seconds.
        label: A name that readers see on the client's temporary nodes and locks.
        gzip: Compresses requests.
        interceptors: Those of `grpc.aio`, which see each attempt of a call.
        channel_options: Those of grpcio. With them or with interceptors, the client connects through
            grpcio, which is not safe with `fork` and gevent.
    """

    def __init__(
        self,
        addresses: str | Iterable[str] | None = None,
        *,
        credentials: GivenCredentials = None,
        timeout: float = 10,
        label: str = "",
        gzip: bool = False,
        interceptors: Iterable["ClientInterceptor"] = (),
        channel_options: Mapping[str, str | int] | Iterable[tuple[str, str | int]] = (),
    ) -> None:
        nodes = _addresses.parse(addresses)
        self._timeout = checked_timeout(timeout)
        source = CredentialSource(credentials, nodes)
        dialer = Dialer(nodes, gzip, tuple(interceptors), dict(channel_options))
        self._begin(Connection(dialer, source, label))

    def keyspace(self, name: str) -> Store:
        """The keyspace with this name."""
        if not re.fullmatch(r"[a-z0-9.-]{1,128}", name):
            raise ValueError(
                f"a keyspace has 1 to 128 lower-case letters, digits, - and . as its name, not {name!r}"
            )
        return self._store(name, 0)

    def group(self, id: int) -> Store:
        """The numbered group with this id."""
        return self._store("", id)

    def store(self) -> Store:
        """The keyspace `DTKV_KEYSPACE`, or else the group `DTKV_GROUP`. Without both, a `ValueError`."""
        if name := os.environ.get("DTKV_KEYSPACE"):
            return self.keyspace(name)
        group = os.environ.get("DTKV_GROUP")
        if not group:
            raise ValueError(
                "no keyspace or group is named; set DTKV_KEYSPACE, or DTKV_GROUP for a numbered group"
                " (up to 0.26.0, the default was group 1)"
            )
        if not group.isdecimal():
            raise ValueError(f"DTKV_GROUP is a number, not {group!r}; for a name, set DTKV_KEYSPACE")
        return self.group(int(group))

    async def close(self) -> None:
        """Releases the client's locks and registrations, ends its watches, and disconnects."""
        if not self._connection.is_inherited:
            await asyncio.shield(self._begin_closing())

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def _begin(self, connection: Connection) -> None:
        self._connection = connection
        self._scope = Scope()
        self._stores: dict[tuple[str, int], Store] = {}
        self._closing: asyncio.Task[None] | None = None

    def _for_child(self) -> Self:
        """A client with the same settings that shares no connection and no session with this one."""
        client = copy.copy(self)
        client._begin(self._connection.for_child())
        client._scope.is_closed = self._scope.is_closed
        return client

    def _begin_closing(self) -> asyncio.Task[None]:
        self._closing = self._closing or asyncio.create_task(self._close())
        return self._closing

    async def _close(self) -> None:
        await self._scope.close()
        await self._connection.close()

    def _store(self, keyspace: str, group: int) -> Store:
        # Reused, so that all calls to it share one session.
        new = Store(self._scope, Target(self._connection, keyspace, group, self._timeout))
        return self._stores.setdefault((keyspace, group), new)
