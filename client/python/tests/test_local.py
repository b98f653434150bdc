"""The parts that need no connection."""

import asyncio
import os
import tempfile
import unittest
from pathlib import Path
from typing import TYPE_CHECKING, assert_type
from unittest import mock

import dtkv
from dtkv import aio
from dtkv._batches import Items, split
from dtkv._credentials import Credentials
from dtkv._session import WINDOW, Session
from dtkv._values import decode, to_event, to_node
from dtkv._watches import Copy, leader_among
from dtkv.v1 import kv_pb2 as pb

if TYPE_CHECKING:

    def blocking_calls_keep_their_types(store: dtkv.Store) -> None:
        assert_type(store.get("a"), dtkv.Node | None)
        assert_type(store.lock("a", wait=1), dtkv.Lock)
        assert_type(store.watch("a").next(), dtkv.Event | dtkv.Resync)
        store.put("a", 1)  # type: ignore[arg-type]


class LocalTest(unittest.IsolatedAsyncioTestCase):
    def test_names_match_the_shared_vectors(self) -> None:
        lines = (Path(__file__).parents[2] / "contract/tests/names.tsv").read_text("utf-8").splitlines()
        rows = [line.split("\t") for line in lines if not line.startswith("#")]
        self.assertEqual({row[0] for row in rows}, {"name", "unescape", "path", "key"})
        for kind, digits, escaped, _ in rows:
            raw = decode(bytes.fromhex(digits))
            self.assertEqual(
                dtkv.key_to_path(escaped) if kind in ("path", "key") else dtkv.unescape(escaped), raw
            )
            if kind in ("name", "path"):
                self.assertEqual(dtkv.escape(raw) if kind == "name" else dtkv.path_to_key(raw), escaped)

    async def test_addresses_come_from_the_environment(self) -> None:
        cases: list[tuple[dict[str, str], list[str]]] = [
            ({}, ["127.0.0.1:9332"]),
            ({"DTKV_ENDPOINTS": "a:1,b:2"}, ["a:1", "b:2"]),
            ({"DTKV_ENDPOINTS": "a:1", "DTKV_ADDRESS": "c:3"}, ["c:3"]),
            ({"DTKV_ENDPOINTS": "a:1", "DTKV_ADDRESS": ""}, ["a:1"]),
        ]
        connection = self.enterContext(mock.patch("dtkv.aio.Connection"))
        for variables, expected in cases:
            with mock.patch.dict(os.environ, variables, clear=True):
                aio.Client(credentials="")
            self.assertEqual(connection.call_args.args[0], expected)

    def test_batches_are_split_at_each_limit(self) -> None:
        def sizes(items: Items) -> list[int]:
            return [len(part) for part in split(items, range(len(items)))]

        self.assertEqual(sizes([]), [])
        self.assertEqual(sizes([(b"k", b"v")] * 2049), [1024, 1024, 1])
        self.assertEqual(sizes([(b"k", bytes((1 << 20) - 1))] * 5), [4, 1])
        self.assertEqual(sizes([(b"k." * 4000 + b"k", b"v")] * 2), [1, 1])

    async def test_one_unanswered_write_holds_back_the_acknowledgement_and_the_window(self) -> None:
        session = Session()
        first = await session.take()
        for _ in range(WINDOW - 1):
            session.settle(await session.take())
        waiting = asyncio.create_task(session.take())
        await asyncio.sleep(0)
        self.assertEqual((session.acknowledged_below, waiting.done()), (first, False))
        session.settle(first)
        self.assertEqual((await waiting, session.acknowledged_below), (WINDOW + 1, WINDOW + 1))

    def test_a_copy_ignores_events_that_are_older_than_its_listing(self) -> None:
        copy = Copy()
        copy.apply(dtkv.Resync([to_node(pb.Node(key=b"a", value=b"listed", update_index=5))]))
        for index, expected in ((4, b"listed"), (6, b"")):
            copy.apply(to_event(pb.WatchedEvent(kind=pb.EVENT_PUT, key=b"a", index=index), keys_only=False))
            self.assertEqual(copy.values, {"a": expected})

    def test_the_highest_token_leads(self) -> None:
        values = {"e.leader-9": b"old", "e.leader-10": b"new", "e.other.leader-11": b"other"}
        self.assertEqual(leader_among("e", values), dtkv.Leader(b"new", 10))

    def test_credentials_are_checked_and_read_again(self) -> None:
        directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (directory / "token").write_text("first\n")
        with self.assertRaisesRegex(ValueError, r"ca\.crt is missing"):
            Credentials(directory, ["127.0.0.1:1", "node.invalid:1"])
        credentials = Credentials(directory, ["127.0.0.1:1"])
        (directory / "token").write_text("damaged secret")
        with self.assertLogs("dtkv") as logs:
            credentials.refresh(at_once=True)
        self.assertNotIn("secret", logs.output[0])
        self.assertEqual(credentials.files["token"], b"first")
        (directory / "token").write_text("second")
        credentials.refresh(at_once=True)
        self.assertEqual(credentials.files["token"], b"second")
