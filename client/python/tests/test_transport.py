"""Sockets, host names and headers."""

import asyncio
import contextlib
import os
import socket

import loops
from peer import TIMEOUT_SECONDS, PeerTest

import dtkv
from dtkv._channel import Endpoint

LATIN_1 = "Zürich".encode("latin-1")


class TransportTest(PeerTest):
    async def test_closing_ends_the_connection(self) -> None:
        async with self.client() as client:
            await client.group(1).put("a", "1")
        await asyncio.wait_for(self.peer.has_disconnected.wait(), TIMEOUT_SECONDS)

    async def test_a_call_after_a_lost_connection_opens_another(self) -> None:
        async with self.client() as client:
            await client.group(1).put("a", "1")
            self.peer.connections[0].transport.abort()
            await client.group(1).put("a", "2")
        self.assertEqual(len(self.peer.connections), 2)

    async def test_every_form_of_host_becomes_an_authority_in_ascii(self) -> None:
        unchanged = ["a" * 63, "nodes." + "a" * 63, "nodes.invalid.", "shop_node_1", "[::1]"]
        cases = {host: host for host in unchanged}
        cases["bücher"] = "xn--bcher-kva"
        cases["nodes.bücher."] = "nodes.xn--bcher-kva."
        for host, expected in cases.items():
            with self.subTest(host):
                async with self.client(host) as client:
                    await client.group(1).put("a", "1")
                self.assertEqual(self.peer.requests[-1][b":authority"].decode(), f"{expected}:{self.port}")

    async def test_headers_and_trailers_need_not_be_utf_8(self) -> None:
        self.peer.headers[b"x-site"] = LATIN_1
        self.peer.trailers[b"x-site"] = LATIN_1
        async with self.client() as client:
            await client.group(1).put("a", "1")
        self.assertEqual(len(self.peer.connections), 1)

    async def test_a_cluster_id_that_is_not_ascii_is_not_sent_back(self) -> None:
        self.peer.headers[b"dtkv-cluster-id"] = "Zürich".encode()
        async with self.client() as client:
            await client.group(1).put("a", "1")
        self.assertNotIn(b"dtkv-cluster-id", self.peer.requests[-1])

    async def test_an_error_keeps_its_status_whatever_the_bytes_of_its_message_are(self) -> None:
        self.peer.trailers[b"grpc-status"] = b"12"
        cases = {
            b"Z%C3%BCrich": "Zürich",
            "Zürich".encode(): "Zürich",
            b"Z%FCrich": "Z.rich",
            LATIN_1: "Z.rich",
        }
        for message, expected in cases.items():
            self.peer.trailers[b"grpc-message"] = message
            with self.subTest(message), self.assertRaisesRegex(dtkv.Error, f"UNIMPLEMENTED: .*: {expected} "):
                async with self.client() as client:
                    await client.group(1).put("a", "1")


class BuiltinTest(PeerTest):
    async def test_closing_ends_a_connection_whose_socket_a_child_has_inherited(self) -> None:
        async with self.client() as client:
            await client.group(1).put("a", "1")
            self.enterContext(copy_of_socket(self.peer.connections[0].get_extra_info("peername")))
        await asyncio.wait_for(self.peer.has_disconnected.wait(), TIMEOUT_SECONDS)

    async def test_details_that_are_not_base64_are_ignored(self) -> None:
        self.peer.trailers = {b"grpc-status": b"12", b"grpc-status-details-bin": LATIN_1}
        with self.assertRaisesRegex(dtkv.DidNotHappen, "UNIMPLEMENTED"):
            async with self.client() as client:
                await client.group(1).put("a", "1")

    def test_the_name_for_tls_is_ascii_without_a_trailing_dot(self) -> None:
        for host, expected in {"nodes.bücher.": "nodes.xn--bcher-kva", "::1": "::1"}.items():
            self.assertEqual(Endpoint(host, "127.0.0.1", 1).server_name, expected)


def copy_of_socket(address: tuple[str, int]) -> socket.socket:
    """Duplicates the socket of this process that is bound to `address`, as a fork does."""
    for name in os.listdir("/dev/fd"):
        with (
            contextlib.suppress(OSError),
            socket.fromfd(int(name), socket.AF_INET, socket.SOCK_STREAM) as copy,
        ):
            if copy.getsockname() == address:
                return copy.dup()
    raise LookupError(f"no socket is bound to {address}")


class GrpcioTransportTest(TransportTest):
    options = (("grpc.enable_retries", 0),)


class UvloopTransportTest(loops.OnUvloop, TransportTest, BuiltinTest):
    pass
