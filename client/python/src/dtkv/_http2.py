"""The client's half of HTTP/2 (RFC 9113), as far as gRPC needs it.

The package h2 cannot take its place: it fails the open streams when a node announces that it will stop.
"""

import asyncio
import contextlib
import os
import socket
import struct
from collections.abc import Iterable
from typing import cast

import hpack

from dtkv._channel import RpcError

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
# Types of frames, their flags, settings, and error codes.
DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, WINDOW_UPDATE, CONTINUATION = 0, 1, 3, 4, 6, 7, 8, 9
END_STREAM, ACK, END_HEADERS, PADDED, PRIORITY = 0x1, 0x1, 0x4, 0x8, 0x20
ENABLE_PUSH, MAX_CONCURRENT_STREAMS, INITIAL_WINDOW_SIZE, MAX_FRAME_SIZE = 2, 3, 4, 5
REFUSED_STREAM, CANCEL = 7, 8

HEAD_BYTES, DEFAULT_WINDOW_BYTES, ID_MAX = 9, 65_535, (1 << 31) - 1
SENT_FRAME_BYTES, RECEIVED_FRAME_BYTES_MAX, HEADER_BYTES_MAX = 16 << 10, 256 << 10, 256 << 10
# Only the windows of streams limit the sender, so that a slow reader delays no other stream.
STREAM_WINDOW_BYTES, CONNECTION_WINDOW_BYTES = 2 << 20, 1 << 30


class Stream:
    """One request and its response."""

    def __init__(self, id: int, window: int) -> None:
        self.id = id
        self.window = window
        """The bytes that we may send."""
        self.unacknowledged = 0
        """The bytes by which the peer's window has shrunk."""
        self.headers: dict[str, str] = {}
        """With the trailers, once it has ended."""
        self.body = bytearray()
        self.is_sent = self.has_ended = False
        self.error: RpcError | None = None
        self.changed = asyncio.Event()


class Http2(asyncio.Protocol):
    """One connection. Its methods raise `RpcError`."""

    def __init__(self) -> None:
        self.streams_max = 100
        self._pid = os.getpid()
        self._transport: asyncio.Transport | None = None
        self._streams: dict[int, Stream] = {}
        self._next_id = 1
        self._received = bytearray()
        self._decoder = hpack.Decoder(HEADER_BYTES_MAX)
        self._header_block, self._header_flags = b"", 0
        self._window = self._stream_window = DEFAULT_WINDOW_BYTES
        self._unacknowledged = 0
        self._has_settings = self._is_paused = False
        self._why_closed = ""
        self._may_send = asyncio.Event()
        self._free_slot = asyncio.Event()
        # Only the first in line waits for a free slot, so that one slot does not wake them all.
        self._queue = asyncio.Lock()

    @property
    def is_open(self) -> bool:
        return not self._why_closed

    async def wait_for_settings(self) -> None:
        while self.is_open and not self._has_settings:
            await self._may_send.wait()
        self._check_open()

    async def request(self, headers: Iterable[tuple[str, str]], body: bytes) -> Stream:
        """Sends a request. Pass the result to `finish`."""
        async with self._queue:
            while self.is_open and len(self._streams) >= self.streams_max:
                await self._free_slot.wait()
        self._check_open()
        block = _encode(headers)
        if len(block) > SENT_FRAME_BYTES:
            raise RpcError("RESOURCE_EXHAUSTED", "the metadata has more than 16 KiB", was_sent=False)
        stream = self._streams[self._next_id] = Stream(self._next_id, self._stream_window)
        self._next_id += 2
        if self._next_id > ID_MAX:
            self._why_closed = "the connection has no more stream ids"
        try:
            await self._send(stream, _frame(HEADERS, END_HEADERS, stream.id, block), memoryview(body))
        except BaseException:
            self.finish(stream)
            raise
        return stream

    async def read(self, stream: Stream, size: int) -> bytes | None:
        """Returns None if the response ends before it has so many bytes."""
        while len(stream.body) < size:
            if stream.error:
                raise stream.error
            if stream.has_ended:
                return None
            if stream.unacknowledged >= STREAM_WINDOW_BYTES // 2:
                self._write(_window_update(stream.id, stream.unacknowledged))
                stream.unacknowledged = 0
            stream.changed.clear()
            await stream.changed.wait()
        data = bytes(stream.body[:size])
        del stream.body[:size]
        return data

    def finish(self, stream: Stream) -> None:
        """Forgets a stream, and cancels it if it is still open."""
        del self._streams[stream.id]
        if not stream.error and not (stream.is_sent and stream.has_ended):
            self._write(_frame(RST_STREAM, 0, stream.id, CANCEL.to_bytes(4)))
        _wake(self._free_slot)

    def close(self, why: str = "the connection is closed") -> None:
        if self._transport and self._pid == os.getpid():
            _shut_down(self._transport)
            # Its event loop may be closed already.
            with contextlib.suppress(RuntimeError):
                self._transport.abort()
        self._transport = None
        self._end_streams(0, why, was_sent=True)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        settings = {
            ENABLE_PUSH: 0,
            INITIAL_WINDOW_SIZE: STREAM_WINDOW_BYTES,
            MAX_FRAME_SIZE: RECEIVED_FRAME_BYTES_MAX,
        }
        payload = b"".join(struct.pack("!HI", *setting) for setting in settings.items())
        self._write(PREFACE + _frame(SETTINGS, 0, 0, payload) + _window_update(0, CONNECTION_WINDOW_BYTES))

    def connection_lost(self, error: Exception | None) -> None:
        self._transport = None
        self.close(f"the connection broke: {error}" if error else "the node has closed the connection")

    def pause_writing(self) -> None:
        self._is_paused = True

    def resume_writing(self) -> None:
        self._is_paused = False
        _wake(self._may_send)

    def data_received(self, data: bytes) -> None:
        self._received += data
        try:
            while self._transport and self._take_frame():
                pass
        except (ValueError, IndexError, struct.error, hpack.HPACKError) as error:
            self.close(f"the answer is not valid HTTP/2: {error}")

    async def _send(self, stream: Stream, frames: bytes, body: memoryview) -> None:
        """The first frames never wait for the socket, so that a renewal can pass a large request."""
        while body and not stream.has_ended:
            size = min(len(body), self._window, stream.window, SENT_FRAME_BYTES)
            if size > 0 and (frames or not self._is_paused):
                self._window -= size
                stream.window -= size
                stream.is_sent = size == len(body)
                flags = END_STREAM if stream.is_sent else 0
                self._write(frames + _frame(DATA, flags, stream.id, body[:size]))
                body = body[size:]
            else:
                self._write(frames)
                await self._may_send.wait()
            frames = b""

    def _write(self, data: bytes) -> None:
        # In a forked child, the garbage collector may end calls of the parent.
        if self._transport and not self._transport.is_closing() and self._pid == os.getpid():
            self._transport.write(data)

    def _check_open(self) -> None:
        if not self.is_open:
            raise RpcError("UNAVAILABLE", self._why_closed, was_sent=False)

    def _take_frame(self) -> bool:
        """Returns False if the next frame is incomplete."""
        if len(self._received) < HEAD_BYTES:
            return False
        size = int.from_bytes(self._received[:3])
        kind, flags, id = struct.unpack_from("!BBI", self._received, 3)
        if not self._has_settings and kind != SETTINGS:
            raise ValueError("use the client port of a node, and credentials with ca.crt if it wants TLS")
        if size > RECEIVED_FRAME_BYTES_MAX:
            raise ValueError(f"a frame has {size} bytes")
        if len(self._received) < HEAD_BYTES + size:
            return False
        payload = bytes(self._received[HEAD_BYTES : HEAD_BYTES + size])
        del self._received[: HEAD_BYTES + size]
        self._on_frame(kind, flags, id & ID_MAX, payload)
        return True

    def _on_frame(self, kind: int, flags: int, id: int, payload: bytes) -> None:
        stream = self._streams.get(id)
        if kind == DATA:
            self._on_data(stream, flags, payload)
        elif kind == HEADERS:
            self._header_block, self._header_flags = b"", flags
            self._on_headers(stream, flags, _unpadded(flags, payload)[5 if flags & PRIORITY else 0 :])
        elif kind == CONTINUATION:
            self._on_headers(stream, flags, payload)
        elif kind == RST_STREAM and stream:
            code = int.from_bytes(payload)
            message = f"the call was reset with the HTTP/2 error {code}"
            self._end(stream, RpcError("UNAVAILABLE", message, was_sent=code != REFUSED_STREAM))
        elif kind == SETTINGS and not flags & ACK:
            self._on_settings(dict(struct.iter_unpack("!HI", payload)))
        elif kind == PING and not flags & ACK:
            self._write(_frame(PING, ACK, 0, payload))
        elif kind == GOAWAY:
            last = int.from_bytes(payload[:4]) & ID_MAX
            cause = payload[8:200].decode(errors="replace") or "it may be stopping"
            self._end_streams(last, f"the node is closing the connection: {cause}", was_sent=False)
        elif kind == WINDOW_UPDATE:
            increment = int.from_bytes(payload) & ID_MAX
            if stream:
                stream.window += increment
            elif id == 0:
                self._window += increment
            _wake(self._may_send)

    def _on_data(self, stream: Stream | None, flags: int, payload: bytes) -> None:
        self._unacknowledged += len(payload)
        if self._unacknowledged >= CONNECTION_WINDOW_BYTES // 2:
            self._write(_window_update(0, self._unacknowledged))
            self._unacknowledged = 0
        if not stream:
            return
        stream.unacknowledged += len(payload)
        if stream.unacknowledged > STREAM_WINDOW_BYTES:
            raise ValueError("a response exceeds its window")
        stream.body += _unpadded(flags, payload)
        stream.changed.set()
        if flags & END_STREAM:
            self._end(stream)

    def _on_headers(self, stream: Stream | None, flags: int, fragment: bytes) -> None:
        self._header_block += fragment
        if len(self._header_block) > HEADER_BYTES_MAX:
            raise ValueError("the headers are too large")
        if not flags & END_HEADERS:
            return
        # Also for a cancelled stream, because later headers refer to these.
        headers = cast(list[tuple[bytes, bytes]], self._decoder.decode(self._header_block, raw=True))
        if stream:
            # HTTP allows any bytes in a value, and Latin-1 keeps them all.
            for name, value in headers:
                stream.headers[name.decode("latin-1")] = value.decode("latin-1")
            if self._header_flags & END_STREAM:
                self._end(stream)

    def _on_settings(self, settings: dict[int, int]) -> None:
        self.streams_max = settings.get(MAX_CONCURRENT_STREAMS, self.streams_max)
        growth = settings.get(INITIAL_WINDOW_SIZE, self._stream_window) - self._stream_window
        self._stream_window += growth
        for stream in self._streams.values():
            stream.window += growth
        self._has_settings = True
        self._write(_frame(SETTINGS, ACK, 0, b""))
        _wake(self._may_send)
        _wake(self._free_slot)

    def _end(self, stream: Stream, error: RpcError | None = None) -> None:
        if not stream.has_ended:
            stream.has_ended, stream.error = True, error
            stream.changed.set()
            if not stream.is_sent:
                _wake(self._may_send)

    def _end_streams(self, above: int, why: str, was_sent: bool) -> None:
        """Fails the streams above an id, and takes no new ones."""
        self._why_closed = self._why_closed or why
        for stream in self._streams.values():
            if stream.id > above:
                self._end(stream, RpcError("UNAVAILABLE", why, was_sent=was_sent))
        _wake(self._may_send)
        _wake(self._free_slot)


def _shut_down(transport: asyncio.Transport) -> None:
    """Ends the TCP connection, which the copies of its socket in forked children would keep open."""
    if (own := transport.get_extra_info("socket")) is None:
        return
    # The socket of uvloop refuses `shutdown`, but its duplicate is an ordinary one.
    with contextlib.suppress(OSError), own.dup() as duplicate:
        duplicate.shutdown(socket.SHUT_RDWR)


def _wake(waiters: asyncio.Event) -> None:
    waiters.set()
    waiters.clear()


def _frame(kind: int, flags: int, id: int, payload: bytes | memoryview) -> bytes:
    return len(payload).to_bytes(3) + struct.pack("!BBI", kind, flags, id) + payload


def _window_update(id: int, increment: int) -> bytes:
    return _frame(WINDOW_UPDATE, 0, id, increment.to_bytes(4))


def _unpadded(flags: int, payload: bytes) -> bytes:
    return payload[1 : len(payload) - payload[0]] if flags & PADDED else payload


def _encode(headers: Iterable[tuple[str, str]]) -> bytes:
    """Plain literals, after a table size of 0. The encoder of hpack would write tokens to the debug log."""
    return b"\x20" + b"".join(b"\x00" + _literal(name) + _literal(value) for name, value in headers)


def _literal(text: str) -> bytes:
    data = text.encode("ascii")
    if len(data) < 127:
        return len(data).to_bytes() + data
    length, rest = bytearray([127]), len(data) - 127
    while rest >= 128:
        length.append(128 | rest & 127)
        rest >>= 7
    return bytes([*length, rest]) + data
