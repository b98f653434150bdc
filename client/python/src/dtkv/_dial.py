"""Resolves the addresses of the nodes, and opens channels to them round-robin."""

import asyncio
import contextlib
import itertools
import random
import socket
from collections.abc import Mapping, Sequence
from typing import Any

from dtkv import _threads
from dtkv._addresses import Address
from dtkv._builtin import BuiltinChannel
from dtkv._channel import Channel, Endpoint, RpcError
from dtkv._credentials import Tls


class Dialer:
    def __init__(
        self,
        addresses: Sequence[Address],
        compresses: bool,
        interceptors: Sequence[Any],
        options: Mapping[str, str | int],
    ) -> None:
        self._addresses = itertools.cycle(random.sample(addresses, len(addresses)))
        self._rotations = {address: itertools.count(random.randrange(1 << 16)) for address in addresses}
        self._sizes = dict.fromkeys(addresses, 1)
        self._compresses = compresses
        self._grpcio = None
        if interceptors or options:
            # Imported late, so that other programs do not pay for loading grpcio.
            from dtkv._grpcio import Grpcio

            self._grpcio = Grpcio(interceptors, options, compresses)

    @property
    def count(self) -> int:
        """The number of IP addresses, as far as it is known."""
        return len(self._sizes) * max(self._sizes.values())

    def next_address(self) -> Address:
        return next(self._addresses)

    async def resolve(self, address: Address) -> list[Endpoint]:
        """Resolves an address. Each call rotates the IP addresses, whatever order DNS returns."""
        try:
            ips = sorted(await _look_up(address.host))
        except (OSError, UnicodeError) as error:
            raise RpcError("UNAVAILABLE", f"cannot resolve the name: {error}") from None
        self._sizes[address] = len(ips)
        first = next(self._rotations[address]) % len(ips)
        return [Endpoint(address.host, ip, address.port) for ip in ips[first:] + ips[:first]]

    async def open(self, endpoint: Endpoint, tls: Tls | None) -> Channel:
        if self._grpcio:
            return self._grpcio.open(endpoint, tls)
        return await BuiltinChannel.open(endpoint, tls, self._compresses)


async def _look_up(host: str) -> set[str]:
    """Resolves on a new thread, because asyncio's executor refuses work once the main thread has ended."""
    with contextlib.suppress(OSError):
        return _ips(host, socket.AI_NUMERICHOST)
    loop = asyncio.get_running_loop()
    answers = asyncio.Queue[set[str] | Exception]()

    def ask() -> None:
        answer: set[str] | Exception
        try:
            answer = _ips(host)
        except Exception as error:
            answer = error
        # The loop may have been closed meanwhile.
        with contextlib.suppress(RuntimeError):
            loop.call_soon_threadsafe(answers.put_nowait, answer)

    try:
        _threads.start_thread("dtkv-dns", ask)
    except RuntimeError:
        # Python starts no threads while it exits, but locks are still to be released.
        ask()
    answer = await answers.get()
    if isinstance(answer, Exception):
        raise answer
    return answer


def _ips(host: str, flags: int = 0) -> set[str]:
    found = _threads.original("_socket", "getaddrinfo")(host, None, 0, socket.SOCK_STREAM, 0, flags)
    return {str(address[0]) for *_, address in found}
