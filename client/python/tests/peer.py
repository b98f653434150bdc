"""A scripted HTTP/2 peer, which sends what the server of grpcio cannot."""

import asyncio
import contextlib
import struct
import unittest
from collections.abc import Callable
from unittest import mock

import hpack

import dtkv
from dtkv._frames import (
    ACK,
    DATA,
    END_HEADERS,
    END_STREAM,
    HEAD_BYTES,
    HEADERS,
    PING,
    PREFACE,
    SETTINGS,
    Frame,
    pack,
)

Fields = dict[bytes, bytes]
# Makes the frames that answer the stream with this id.
Script = Callable[[int], bytes]

EMPTY_MESSAGE = bytes(5)
TIMEOUT_SECONDS = 60


def header_frame(id: int, fields: Fields, flags: int = 0) -> bytes:
    """Uses no dynamic table, so that scripts need no state."""
    literals = [hpack.NeverIndexedHeaderTuple(*field) for field in fields.items()]
    return pack(HEADERS, END_HEADERS | flags, id, hpack.Encoder().encode(literals))


class Peer:
    """Answers each call with the next script, or else with an empty message or the error in `trailers`."""

    def __init__(self) -> None:
        self.headers: Fields = {b":status": b"200", b"content-type": b"application/grpc"}
        self.trailers: Fields = {b"grpc-status": b"0"}
        self.scripts: list[Script] = []
        self.requests: list[Fields] = []
        self.frames: list[Frame] = []
        self.connections: list[asyncio.StreamWriter] = []
        self.has_disconnected = asyncio.Event()

    def answer(self, id: int) -> bytes:
        frames = header_frame(id, self.headers)
        if self.trailers[b"grpc-status"] == b"0":
            frames += pack(DATA, 0, id, EMPTY_MESSAGE)
        return frames + header_frame(id, self.trailers, END_STREAM)

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.connections.append(writer)
        with contextlib.closing(writer), contextlib.suppress(EOFError, ConnectionError):
            await reader.readexactly(len(PREFACE))
            writer.write(pack(SETTINGS, 0, 0, b""))
            await self._answer_frames(reader, writer)
        self.has_disconnected.set()

    async def _answer_frames(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        decoder = hpack.Decoder()
        while True:
            size, kind, flags, id = struct.unpack("!3sBBI", await reader.readexactly(HEAD_BYTES))
            payload = await reader.readexactly(int.from_bytes(size))
            self.frames.append(Frame(kind, flags, id, payload))
            if kind in (SETTINGS, PING) and not flags & ACK:
                writer.write(pack(kind, ACK, 0, payload if kind == PING else b""))
            elif kind == HEADERS:
                self.requests.append(dict(decoder.decode(payload, raw=True)))
            elif kind == DATA and flags & END_STREAM:
                script = self.scripts.pop(0) if self.scripts else self.answer
                writer.write(script(id))


class PeerTest(unittest.IsolatedAsyncioTestCase):
    options: tuple[tuple[str, int], ...] = ()

    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        # On a slow machine, the client would open a second connection.
        self.enterContext(mock.patch("dtkv._target.ATTEMPT_SECONDS", TIMEOUT_SECONDS))
        self.enterContext(mock.patch("dtkv._connection.STAGGER_SECONDS", TIMEOUT_SECONDS))
        # Every host leads to the peer, without DNS.
        self.enterContext(mock.patch("dtkv._dial._ips", return_value={"127.0.0.1"}))
        self.peer = Peer()
        server = await asyncio.start_server(self.peer.serve, "127.0.0.1", 0)
        self.addCleanup(server.close)
        self.port = server.sockets[0].getsockname()[1]

    def client(self, host: str = "127.0.0.1") -> dtkv.aio.Client:
        address = f"{host}:{self.port}"
        return dtkv.aio.Client(address, credentials="", timeout=TIMEOUT_SECONDS, channel_options=self.options)
