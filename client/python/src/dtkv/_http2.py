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

from dtkv import _frames, _hpack
from dtkv._channel import RpcError
from dtkv._frames import (
    ACK,
    CANCEL,
    CONTINUATION,
    DATA,
    END_HEADERS,
    END_STREAM,
    GOAWAY,
    HEAD_BYTES,
    HEADERS,
    ID_MAX,
    PING,
    RST_STREAM,
    SETTINGS,
    WINDOW_UPDATE,
    Frame,
    ProtocolError,
    grown_window,
    pack,
    pack_window_update,
)
from dtkv._statuses import reset_error

DEFAULT_WINDOW_BYTES = 65_535
SENT_FRAME_BYTES, RECEIVED_FRAME_BYTES_MAX = 16 << 10, 256 << 10
# The connection's window is so large that only those of streams limit the sender. So a slow reader delays no
# other stream.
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
        """The response's headers, including the trailers once the stream has ended."""
        self.body = bytearray()
        self.is_sent = self.has_ended = self.is_reset = False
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
        self._decoder = _hpack.Decoder()
        self._open_headers: Frame | None = None
        """The HEADERS frame whose block awaits a CONTINUATION."""
        self._header_block = bytearray()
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
        block = _hpack.encode(headers)
        if len(block) > SENT_FRAME_BYTES:
            raise RpcError("RESOURCE_EXHAUSTED", "the metadata has more than 16 KiB", was_sent=False)
        stream = self._streams[self._next_id] = Stream(self._next_id, self._stream_window)
        self._next_id += 2
        if self._next_id > ID_MAX:
            self._why_closed = "the connection has no more stream ids"
        try:
            await self._send(stream, pack(HEADERS, END_HEADERS, stream.id, block), memoryview(body))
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
                self._write(pack_window_update(stream.id, stream.unacknowledged))
                stream.unacknowledged = 0
            stream.changed.clear()
            await stream.changed.wait()
        data = bytes(stream.body[:size])
        del stream.body[:size]
        return data

    def finish(self, stream: Stream) -> None:
        """Forgets a stream, and cancels it if it is still open."""
        del self._streams[stream.id]
        is_closed = stream.error or stream.is_reset or (stream.is_sent and stream.has_ended)
        if not is_closed:
            self._write(pack(RST_STREAM, 0, stream.id, CANCEL.to_bytes(4)))
        _wake(self._free_slot)

    def close(self, why: str = "the connection is closed", code: int = _frames.NO_ERROR) -> None:
        if self._transport and self._pid == os.getpid():
            # The event loop may be closed already.
            with contextlib.suppress(RuntimeError):
                self._write(pack(GOAWAY, 0, 0, struct.pack("!II", 0, code)))
            _shut_down(self._transport)
            with contextlib.suppress(RuntimeError):
                self._transport.abort()
        self._transport = None
        self._end_streams(0, why, was_sent=True)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        settings = {
            _frames.ENABLE_PUSH: 0,
            _frames.INITIAL_WINDOW_SIZE: STREAM_WINDOW_BYTES,
            _frames.MAX_FRAME_SIZE: RECEIVED_FRAME_BYTES_MAX,
        }
        payload = b"".join(struct.pack("!HI", *setting) for setting in settings.items())
        window = pack_window_update(0, CONNECTION_WINDOW_BYTES)
        self._write(_frames.PREFACE + pack(SETTINGS, 0, 0, payload) + window)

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
        except ProtocolError as error:
            self.close(f"the answer is not valid HTTP/2: {error}", error.code)

    async def _send(self, stream: Stream, frames: bytes, body: memoryview) -> None:
        """Sends a request. Its first frames ignore backpressure, so a renewal can overtake a large one."""
        while body and not stream.has_ended:
            size = min(len(body), self._window, stream.window, SENT_FRAME_BYTES)
            if size > 0 and (frames or not self._is_paused):
                self._window -= size
                stream.window -= size
                stream.is_sent = size == len(body)
                flags = END_STREAM if stream.is_sent else 0
                self._write(frames + pack(DATA, flags, stream.id, body[:size]))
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
            raise ProtocolError("use the client port of a node, and credentials with ca.crt if it wants TLS")
        if size > RECEIVED_FRAME_BYTES_MAX:
            raise ProtocolError(f"a frame has {size} bytes", _frames.FRAME_SIZE_ERROR)
        if len(self._received) < HEAD_BYTES + size:
            return False
        payload = bytes(self._received[HEAD_BYTES : HEAD_BYTES + size])
        del self._received[: HEAD_BYTES + size]
        frame = Frame(kind, flags, id & ID_MAX, payload)
        frame.check()
        self._check_order(frame)
        self._on_frame(frame)
        return True

    def _check_order(self, frame: Frame) -> None:
        if self._open_headers:
            if frame.kind != CONTINUATION or frame.id != self._open_headers.id:
                raise ProtocolError("another frame interrupts a header block")
        elif frame.kind == CONTINUATION:
            raise ProtocolError("a CONTINUATION follows no HEADERS")
        if frame.id and frame.kind in (DATA, HEADERS, RST_STREAM, WINDOW_UPDATE):
            was_opened = frame.id % 2 == 1 and frame.id < self._next_id
            if not was_opened:
                raise ProtocolError(f"the stream {frame.id} was never opened")

    def _on_frame(self, frame: Frame) -> None:
        """Ignores PRIORITY, acknowledgements, and the frames of extensions."""
        stream = self._streams.get(frame.id)
        if frame.kind == DATA:
            self._on_data(stream, frame)
        elif frame.kind in (HEADERS, CONTINUATION):
            self._on_header_fragment(stream, frame)
        elif frame.kind == RST_STREAM and stream:
            stream.is_reset = True
            self._end(stream, reset_error(int.from_bytes(frame.payload)))
        elif frame.kind == SETTINGS and not frame.flags & ACK:
            self._on_settings(frame.settings())
        elif frame.kind == PING and not frame.flags & ACK:
            self._write(pack(PING, ACK, 0, frame.payload))
        elif frame.kind == GOAWAY:
            self._on_goaway(frame.payload)
        elif frame.kind == WINDOW_UPDATE:
            self._on_window_update(stream, frame)

    def _on_data(self, stream: Stream | None, frame: Frame) -> None:
        content = frame.content()
        self._unacknowledged += len(frame.payload)
        if self._unacknowledged >= CONNECTION_WINDOW_BYTES // 2:
            self._write(pack_window_update(0, self._unacknowledged))
            self._unacknowledged = 0
        if not stream or stream.has_ended:
            return
        stream.unacknowledged += len(frame.payload)
        if stream.unacknowledged > STREAM_WINDOW_BYTES:
            raise ProtocolError("a response exceeds its window", _frames.FLOW_CONTROL_ERROR)
        stream.body += content
        stream.changed.set()
        if frame.flags & END_STREAM:
            self._end(stream)

    def _on_header_fragment(self, stream: Stream | None, frame: Frame) -> None:
        first = self._open_headers or frame
        self._header_block += frame.content() if frame.kind == HEADERS else frame.payload
        if len(self._header_block) > _hpack.HEADER_BYTES_MAX:
            raise ProtocolError("the headers are too large", _frames.ENHANCE_YOUR_CALM)
        if not frame.flags & END_HEADERS:
            self._open_headers = first
            return
        # Decode even for a cancelled stream, because later headers refer to these through HPACK's table.
        headers = self._decoder.decode(bytes(self._header_block))
        self._open_headers = None
        self._header_block.clear()
        if stream and not stream.has_ended:
            self._on_headers(stream, headers, is_last=bool(first.flags & END_STREAM))

    def _on_headers(self, stream: Stream, headers: dict[str, str], is_last: bool) -> None:
        is_interim = headers.get(":status", "").startswith("1")
        if is_last:
            stream.headers |= headers
            self._end(stream)
        elif stream.headers:
            raise ProtocolError("trailers do not end their stream")
        elif not is_interim:
            stream.headers = headers

    def _on_settings(self, settings: dict[int, int]) -> None:
        self.streams_max = settings.get(_frames.MAX_CONCURRENT_STREAMS, self.streams_max)
        growth = settings.get(_frames.INITIAL_WINDOW_SIZE, self._stream_window) - self._stream_window
        self._stream_window += growth
        for stream in self._streams.values():
            stream.window = grown_window(stream.window, growth)
        self._has_settings = True
        self._write(pack(SETTINGS, ACK, 0, b""))
        _wake(self._may_send)
        _wake(self._free_slot)

    def _on_goaway(self, payload: bytes) -> None:
        last = int.from_bytes(payload[:4]) & ID_MAX
        cause = payload[8:200].decode(errors="replace") or "it may be stopping"
        self._end_streams(last, f"the node is closing the connection: {cause}", was_sent=False)

    def _on_window_update(self, stream: Stream | None, frame: Frame) -> None:
        increment = frame.increment()
        if stream:
            stream.window = grown_window(stream.window, increment)
        elif frame.id == 0:
            self._window = grown_window(self._window, increment)
        _wake(self._may_send)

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
