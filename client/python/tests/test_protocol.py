"""The library's own HTTP/2 and gRPC, against RFC 9113 and gRPC's tables of statuses."""

import asyncio
import logging
import struct

import hpack
import loops
from peer import EMPTY_MESSAGE, TIMEOUT_SECONDS, Fields, PeerTest, Script, header_frame

from dtkv._builtin import BuiltinChannel
from dtkv._channel import Endpoint, RpcError
from dtkv._errors import FailedAttempt
from dtkv._frames import (
    ACK,
    CONTINUATION,
    DATA,
    END_HEADERS,
    END_STREAM,
    GOAWAY,
    HAS_PRIORITY,
    HEADERS,
    PADDED,
    PING,
    PRIORITY,
    PUSH_PROMISE,
    RST_STREAM,
    SETTINGS,
    pack,
    pack_window_update,
)
from dtkv.v1 import kv_pb2 as pb

GRPC = {b":status": b"200", b"content-type": b"application/grpc"}


def setting(number: int, value: int) -> bytes:
    return pack(SETTINGS, 0, 0, struct.pack("!HI", number, value))


# Each arrives while stream 1 is open, and has the error code of the GOAWAY that it causes.
INVALID_FRAMES = {
    "a window that grows by 0": (pack_window_update(0, 0), 1),
    "a connection's window above 2 GiB": (pack_window_update(0, 2**31 - 1), 3),
    "a stream's window above 2 GiB": (pack_window_update(1, 2**31 - 1), 3),
    "a first window of 2 GiB": (setting(4, 2**31), 3),
    "a tiny frame size": (setting(5, 100), 1),
    "half a setting": (pack(SETTINGS, 0, 0, bytes(3)), 6),
    "an acknowledgement with settings": (pack(SETTINGS, ACK, 0, bytes(6)), 6),
    "a short PING": (pack(PING, 0, 0, b"abc"), 6),
    "a short reset": (pack(RST_STREAM, 0, 1, b"\7"), 6),
    "a short GOAWAY": (pack(GOAWAY, 0, 0, b""), 6),
    "SETTINGS on a stream": (pack(SETTINGS, 0, 1, b""), 1),
    "DATA on stream 0": (pack(DATA, 0, 0, b"x"), 1),
    "DATA on an idle stream": (pack(DATA, 0, 3, b"x"), 1),
    "HEADERS on a stream of the server": (header_frame(2, GRPC), 1),
    "PUSH_PROMISE": (pack(PUSH_PROMISE, END_HEADERS, 1, (2).to_bytes(4)), 1),
    "CONTINUATION without HEADERS": (pack(CONTINUATION, END_HEADERS, 1, b""), 1),
    "HEADERS without their CONTINUATION": (pack(HEADERS, 0, 1, b""), 1),
    "trailers that do not end the stream": (header_frame(1, GRPC), 1),
    "padding beyond the frame": (pack(DATA, PADDED, 1, b"\xff"), 1),
    "an unknown index of a header": (pack(HEADERS, END_HEADERS, 1, b"\xfe"), 9),
}


def page(fields: Fields) -> Script:
    return lambda id: header_frame(id, fields) + pack(DATA, END_STREAM, id, b"<html>sign in")


def reset(code: int) -> Script:
    return lambda id: pack(RST_STREAM, 0, id, code.to_bytes(4))


class ProtocolTest(PeerTest):
    async def call(self, script: Script) -> None:
        """Makes one call on a new connection. The peer then has all its frames."""
        self.peer.scripts = [script]
        self.peer.has_disconnected.clear()
        self.peer.frames.clear()
        channel = await BuiltinChannel.open(Endpoint("127.0.0.1", "127.0.0.1", self.port), None, False)
        try:
            await channel.call("/dtkv.v1.Kv/Get", pb.GetRequest(), pb.GetResponse, (), TIMEOUT_SECONDS)
        finally:
            await channel.close()
            await asyncio.wait_for(self.peer.has_disconnected.wait(), TIMEOUT_SECONDS)

    async def failure(self, script: Script) -> RpcError:
        with self.assertRaises(RpcError) as caught:
            await self.call(script)
        return caught.exception

    def after(self, frames: bytes) -> Script:
        return lambda id: frames + self.peer.answer(id)

    def goaway_codes(self) -> list[int]:
        return [int.from_bytes(frame.payload[4:8]) for frame in self.peer.frames if frame.kind == GOAWAY]

    async def test_an_invalid_frame_ends_the_connection(self) -> None:
        for name, (frames, code) in INVALID_FRAMES.items():
            with self.subTest(name):
                error = await self.failure(self.after(frames))
                self.assertIn("not valid HTTP/2", error.message)
                self.assertTrue(error.was_sent)
                self.assertEqual(self.goaway_codes(), [code])

    async def test_rare_but_valid_frames_are_accepted(self) -> None:
        block = hpack.Encoder().encode({**GRPC, b"content-type": b"application/grpc+proto"}.items())
        frames = [
            pack(0xEE, 0xFF, 7, b"an extension"),
            pack(PRIORITY, 0, 9, bytes(5)),
            setting(0xEE, 2**32 - 1),
            header_frame(1, {b":status": b"103"}),
            pack(HEADERS, PADDED | HAS_PRIORITY, 1, b"\2" + bytes(5) + block[:3] + bytes(2)),
            pack(CONTINUATION, END_HEADERS, 1, block[3:]),
            pack(DATA, PADDED, 1, b"\2" + bytes(2)),
            pack(DATA, 0, 1, EMPTY_MESSAGE),
            header_frame(1, {b"grpc-status": b"0"}, END_STREAM),
            reset(0)(1),
            pack_window_update(1, 10),
        ]
        await self.call(lambda _: b"".join(frames))

    async def test_closing_sends_goaway(self) -> None:
        await self.call(self.peer.answer)
        self.assertEqual(self.goaway_codes(), [0])

    async def test_a_page_is_not_taken_for_a_message(self) -> None:
        for content_type in (b"text/html", b"application/grpc-web"):
            error = await self.failure(page({b":status": b"200", b"content-type": content_type}))
            self.assertEqual(error.status, "UNKNOWN")
            self.assertIn(content_type.decode(), error.message)

    async def test_http_statuses_map_to_those_of_grpc(self) -> None:
        expected = {400: "INTERNAL", 401: "UNAUTHENTICATED", 403: "PERMISSION_DENIED", 404: "UNIMPLEMENTED"}
        expected |= dict.fromkeys((429, 502, 503, 504), "UNAVAILABLE")
        expected |= dict.fromkeys((302, 413, 500), "UNKNOWN")
        for status, name in expected.items():
            with self.subTest(status):
                error = await self.failure(page({b":status": b"%d" % status}))
                self.assertEqual(error.status, name)

    async def test_a_grpc_status_takes_precedence(self) -> None:
        error = await self.failure(page({b":status": b"404", b"grpc-status": b"14"}))
        self.assertEqual(error.status, "UNAVAILABLE")

    async def test_resets_map_to_statuses_of_grpc_and_are_retried(self) -> None:
        expected = {7: "UNAVAILABLE", 8: "CANCELLED", 11: "RESOURCE_EXHAUSTED", 12: "PERMISSION_DENIED"}
        expected |= dict.fromkeys((0, 1, 2, 99), "INTERNAL")
        for code, name in expected.items():
            with self.subTest(code):
                failure = FailedAttempt(await self.failure(reset(code)), "peer", was_sent=True)
                self.assertEqual((failure.name, failure.transient, failure.unknown), (name, True, code != 7))

    async def test_a_reset_is_not_answered_with_a_reset(self) -> None:
        # The window is too small for the request, so the answer arrives during the upload.
        request = pb.PutRequest(value=bytes(100_000))
        channel = await BuiltinChannel.open(Endpoint("127.0.0.1", "127.0.0.1", self.port), None, False)
        call = asyncio.create_task(channel.call("/Put", request, pb.WriteResponse, (), TIMEOUT_SECONDS))
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while not self.peer.requests:
                await asyncio.sleep(0.001)
            self.peer.connections[0].write(self.peer.answer(1) + reset(0)(1))
            await call
            await channel.close()
            await self.peer.has_disconnected.wait()
        self.assertNotIn(RST_STREAM, [frame.kind for frame in self.peer.frames])

    async def test_hpack_logs_nothing_for_the_library_but_still_for_others(self) -> None:
        block = hpack.Encoder().encode({**GRPC, b"x-site": b"ours"}.items())
        answer = pack(HEADERS, END_HEADERS, 1, block) + pack(DATA, 0, 1, EMPTY_MESSAGE)
        answer += header_frame(1, {b"grpc-status": b"0"}, END_STREAM)
        with self.assertLogs("hpack", logging.DEBUG) as logs:
            await self.call(lambda _: answer)
        # The peer decodes the request with hpack.
        self.assertIn("dtkv-python", str(logs.output))
        self.assertNotIn("x-site", str(logs.output))


class UvloopProtocolTest(loops.OnUvloop, ProtocolTest):
    pass
