"""The frames of HTTP/2 (RFC 9113), and the checks that need no state of a connection."""

import struct
from typing import NamedTuple

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
# Types of frames.
DATA, HEADERS, PRIORITY, RST_STREAM, SETTINGS = range(5)
PUSH_PROMISE, PING, GOAWAY, WINDOW_UPDATE, CONTINUATION = range(5, 10)
# Their flags.
END_STREAM, ACK, END_HEADERS, PADDED, HAS_PRIORITY = 0x1, 0x1, 0x4, 0x8, 0x20
# Settings.
ENABLE_PUSH, MAX_CONCURRENT_STREAMS, INITIAL_WINDOW_SIZE, MAX_FRAME_SIZE = 2, 3, 4, 5
# Error codes.
NO_ERROR, PROTOCOL_ERROR, FLOW_CONTROL_ERROR, FRAME_SIZE_ERROR = 0, 1, 3, 6
REFUSED_STREAM, CANCEL, COMPRESSION_ERROR, ENHANCE_YOUR_CALM, INADEQUATE_SECURITY = 7, 8, 9, 11, 12

HEAD_BYTES, PRIORITY_BYTES = 9, 5
ID_MAX = WINDOW_BYTES_MAX = (1 << 31) - 1

_NEEDS_STREAM = {DATA, HEADERS, PRIORITY, RST_STREAM, CONTINUATION}
_FORBIDS_STREAM = {SETTINGS, PING, GOAWAY}
_FIXED_SIZES = {PRIORITY: PRIORITY_BYTES, RST_STREAM: 4, PING: 8, WINDOW_UPDATE: 4}
_SETTING_RANGES = {
    ENABLE_PUSH: range(2),
    INITIAL_WINDOW_SIZE: range(WINDOW_BYTES_MAX + 1),
    MAX_FRAME_SIZE: range(1 << 14, 1 << 24),
}


class ProtocolError(Exception):
    """A connection error: the peer has broken the protocol."""

    def __init__(self, message: str, code: int = PROTOCOL_ERROR) -> None:
        super().__init__(message)
        self.code = code


class Frame(NamedTuple):
    """A received frame. Its methods raise `ProtocolError`."""

    kind: int
    flags: int
    id: int
    payload: bytes

    def check(self) -> None:
        if self.kind == PUSH_PROMISE:
            raise ProtocolError("the peer pushes a stream, although that is disabled")
        if self.kind in (_FORBIDS_STREAM if self.id else _NEEDS_STREAM):
            raise ProtocolError(f"a frame of type {self.kind} is on stream {self.id}")
        if not self._has_valid_size():
            message = f"a frame of type {self.kind} has {len(self.payload)} bytes"
            raise ProtocolError(message, FRAME_SIZE_ERROR)

    def content(self) -> bytes:
        """The payload of DATA or HEADERS, without padding and priority."""
        start, end = 0, len(self.payload)
        if self.flags & PADDED:
            start += 1
            end -= int.from_bytes(self.payload[:1])
        if self.kind == HEADERS and self.flags & HAS_PRIORITY:
            start += PRIORITY_BYTES
        if start > end:
            raise ProtocolError("a frame is shorter than its padding and priority")
        return self.payload[start:end]

    def settings(self) -> dict[int, int]:
        pairs = list(struct.iter_unpack("!HI", self.payload))
        for setting, value in pairs:
            if setting in _SETTING_RANGES and value not in _SETTING_RANGES[setting]:
                code = FLOW_CONTROL_ERROR if setting == INITIAL_WINDOW_SIZE else PROTOCOL_ERROR
                raise ProtocolError(f"the setting {setting} has the value {value}", code)
        return dict(pairs)

    def increment(self) -> int:
        """The bytes that a WINDOW_UPDATE grants."""
        increment = int.from_bytes(self.payload) & WINDOW_BYTES_MAX
        if not increment:
            raise ProtocolError("a window grows by 0 bytes")
        return increment

    def _has_valid_size(self) -> bool:
        size = len(self.payload)
        if self.kind == SETTINGS:
            return size == 0 if self.flags & ACK else size % 6 == 0
        if self.kind == GOAWAY:
            return size >= 8
        return size == _FIXED_SIZES.get(self.kind, size)


def grown_window(window: int, increment: int) -> int:
    if window + increment > WINDOW_BYTES_MAX:
        raise ProtocolError("a window exceeds 2 GiB", FLOW_CONTROL_ERROR)
    return window + increment


def pack(kind: int, flags: int, id: int, payload: bytes | memoryview) -> bytes:
    return len(payload).to_bytes(3) + struct.pack("!BBI", kind, flags, id) + payload


def pack_window_update(id: int, increment: int) -> bytes:
    return pack(WINDOW_UPDATE, 0, id, increment.to_bytes(4))
