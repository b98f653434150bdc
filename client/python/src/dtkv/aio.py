"""The client for asyncio. It belongs to one event loop, which also runs its renewals."""

import asyncio
import os
import re
from collections.abc import Iterable
from typing import Self

from dtkv._connection import Connection
from dtkv._credentials import Credentials
from dtkv._holds import Leadership, Lock, Registration
from dtkv._resource import Scope
from dtkv._store import Store
from dtkv._target import Target, checked_timeout
from dtkv._watches import Cache, Observer, Watch

__all__ = ["Cache", "Client", "Leadership", "Lock", "Observer", "Registration", "Store", "Watch"]


class Client:
    """A connection to one cluster, which the first call opens.

    Args:
        addresses: `HOST:PORT` of nodes or of a Service, as a list or with commas. The default is
            `DTKV_ENDPOINTS`, or else `127.0.0.1:9332`.
        credentials: A directory with `ca.crt`, and `token` or `tls.crt` and `tls.key`; "" for none. The
            default is `DTKV_CREDENTIALS`, or else `/var/run/secrets/dtkv` if it exists.
        timeout: The limit of each request with its retries, in seconds.
        label: A name that readers see on the client's temporary nodes and locks.
        gzip: Compresses requests.
    """

    def __init__(
        self,
        addresses: str | Iterable[str] | None = None,
        *,
        credentials: str | os.PathLike[str] | None = None,
        timeout: float = 10,
        label: str = "",
        gzip: bool = False,
    ) -> None:
        if addresses is None:
            # DTKV_ADDRESS is the earlier name. It comes first, as in Go and Java.
            addresses = os.environ.get("DTKV_ADDRESS") or os.environ.get("DTKV_ENDPOINTS") or "127.0.0.1:9332"
        nodes = [a.strip() for a in (addresses.split(",") if isinstance(addresses, str) else addresses)]
        for node in nodes or [""]:
            found = re.fullmatch(r"(?:[\w.-]+|\[[\w:.]+\]):([0-9]{1,5})", node)
            if not found or not 0 < int(found[1]) < 1 << 16:
                raise ValueError(f"an address is HOST:PORT, like 127.0.0.1:9332, not {node!r}")
        self._timeout = checked_timeout(timeout)
        self._connection = Connection(nodes, Credentials(credentials, nodes), label, gzip)
        self._scope = Scope()
        self._stores: dict[tuple[str, int], Store] = {}
        self._closing: asyncio.Task[None] | None = None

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
        """The keyspace `DTKV_KEYSPACE`, or else the group `DTKV_GROUP`, by default 1."""
        if name := os.environ.get("DTKV_KEYSPACE"):
            return self.keyspace(name)
        group = os.environ.get("DTKV_GROUP") or "1"
        if not group.isdecimal():
            raise ValueError(f"DTKV_GROUP is a number, not {group!r}; for a name, set DTKV_KEYSPACE")
        return self.group(int(group))

    async def close(self) -> None:
        """Releases the client's locks and registrations, ends its watches, and disconnects."""
        self._closing = self._closing or asyncio.create_task(self._close())
        await asyncio.shield(self._closing)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def _close(self) -> None:
        await self._scope.close()
        await self._connection.close()

    def _store(self, keyspace: str, group: int) -> Store:
        # Reused, so that all calls to it share one session.
        new = Store(self._scope, Target(self._connection, keyspace, group, self._timeout))
        return self._stores.setdefault((keyspace, group), new)
