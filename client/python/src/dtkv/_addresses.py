"""The addresses of nodes, as users write them."""

import ipaddress
import os
import re
from collections.abc import Iterable
from dataclasses import dataclass

from dtkv._channel import with_port

DEFAULT = "127.0.0.1:9332"
FORM = re.compile(r"(?:(https?)://)?([\w.-]+|\[[\w:.]+\]):([0-9]{1,5})/?")


@dataclass(frozen=True)
class Address:
    host: str
    port: int
    scheme: str = ""
    """`http` forbids TLS, and `https` demands it."""

    @property
    def is_loopback(self) -> bool:
        try:
            return ipaddress.ip_address(self.host).is_loopback
        except ValueError:
            return self.host == "localhost"

    def __str__(self) -> str:
        return with_port(self.host, self.port)


def parse(addresses: str | Iterable[str] | None) -> list[Address]:
    if addresses is None:
        # DTKV_ADDRESS is the earlier name. It comes first, as in Go and Java.
        addresses = os.environ.get("DTKV_ADDRESS") or os.environ.get("DTKV_ENDPOINTS") or DEFAULT
    entries = addresses.split(",") if isinstance(addresses, str) else addresses
    texts = [entry.strip() for entry in entries if entry.strip()]
    return [_parse_one(text) for text in texts or [""]]


def _parse_one(text: str) -> Address:
    found = FORM.fullmatch(text)
    if not found or not 0 < int(found[3]) < 1 << 16:
        raise ValueError(f"an address is HOST:PORT, like {DEFAULT}, not {text!r}")
    return Address(found[2].strip("[]"), int(found[3]), found[1] or "")
