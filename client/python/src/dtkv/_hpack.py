"""Header compression (HPACK, RFC 7541) that keeps headers out of the debug log."""

import logging
from collections.abc import Iterable
from contextvars import ContextVar
from typing import cast

import hpack

from dtkv._frames import COMPRESSION_ERROR, ProtocolError

HEADER_BYTES_MAX = 256 << 10

_is_decoding = ContextVar("dtkv_is_decoding", default=False)


def _is_foreign(_: logging.LogRecord) -> bool:
    return not _is_decoding.get()


# hpack logs a dozen lines per response. A filter, unlike a log level, does not silence hpack's other users.
logging.getLogger("hpack.hpack").addFilter(_is_foreign)
logging.getLogger("hpack.table").addFilter(_is_foreign)


class Decoder:
    """Needs every header block of its connection, because later blocks refer to earlier ones."""

    def __init__(self) -> None:
        self._decoder = hpack.Decoder(HEADER_BYTES_MAX)

    def decode(self, block: bytes) -> dict[str, str]:
        token = _is_decoding.set(True)
        try:
            fields = cast(list[tuple[bytes, bytes]], self._decoder.decode(block, raw=True))
        except (hpack.HPACKError, ValueError, IndexError) as error:
            raise ProtocolError(str(error), COMPRESSION_ERROR) from None
        finally:
            _is_decoding.reset(token)
        # HTTP allows any bytes in a value, and Latin-1 keeps them all.
        return {name.decode("latin-1"): value.decode("latin-1") for name, value in fields}


def encode(headers: Iterable[tuple[str, str]]) -> bytes:
    """Encodes plain literals, with a table size of 0. hpack's encoder would write tokens to the debug log."""
    # RFC 7541: 0x20 sets the dynamic table size to 0 (6.3); 0x00 begins a literal without indexing (6.2.2).
    return b"\x20" + b"".join(b"\x00" + _literal(name) + _literal(value) for name, value in headers)


def _literal(text: str) -> bytes:
    """Encodes the length with a 7-bit prefix, and then the raw string (RFC 7541, 5.1 and 5.2)."""
    data = text.encode("ascii")
    if len(data) < 127:
        return len(data).to_bytes() + data
    length, rest = bytearray([127]), len(data) - 127
    while rest >= 128:
        length.append(128 | rest & 127)
        rest >>= 7
    return bytes([*length, rest]) + data
