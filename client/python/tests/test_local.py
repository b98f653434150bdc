"""The parts that need no connection."""

import asyncio
import codecs
import os
import tempfile
import unittest
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, assert_type
from unittest import mock

import dtkv
from dtkv import _addresses, _cursors
from dtkv._addresses import Address
from dtkv._batches import Items, split
from dtkv._copy import Copy
from dtkv._credentials import CredentialSource
from dtkv._history import to_change, to_moment
from dtkv._session import WINDOW, Session
from dtkv._values import decode, to_event, to_node
from dtkv._watches import leader_among
from dtkv.v1 import kv_pb2 as pb

if TYPE_CHECKING:

    def blocking_calls_keep_their_types(store: dtkv.Store) -> None:
        assert_type(store.get("a"), dtkv.Node | None)
        assert_type(store.lock("a", wait=1), dtkv.Lock)
        assert_type(store.watch("a").next(), dtkv.Event | dtkv.Resync)
        store.put("a", 1)  # type: ignore[arg-type]


LOCAL, REMOTE = Address("127.0.0.1", 1), Address("node.invalid", 1)


def put(key: str, value: str, more: bool = False, index: int = 7) -> dtkv.Event:
    event = pb.WatchedEvent(kind=pb.EVENT_PUT, key=key.encode(), value=value.encode(), more=more, index=index)
    return to_event(event, keys_only=False)


def across(*positions: tuple[int, int, int]) -> bytes:
    """A cursor of a keyspace, from shards, levels and indexes below 128."""
    return b"".join(bytes([10, 6, 8, shard, 16, level, 32, index]) for shard, level, index in positions)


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
        for variables, expected in cases:
            with mock.patch.dict(os.environ, variables, clear=True):
                self.assertEqual([*map(str, _addresses.parse(None))], expected)

    def test_addresses_are_taken_as_people_write_them(self) -> None:
        expected = [Address("shop_node_1", 1), Address("::1", 2, "http"), Address("b", 3, "https")]
        self.assertEqual(_addresses.parse(" shop_node_1:1 ,http://[::1]:2/,,https://b:3,"), expected)
        for text in ("", ",", "a", "a:0", "a:65536", "ftp://a:1", "a:1/b"):
            self.assertRaisesRegex(ValueError, "HOST:PORT", _addresses.parse, text)

    def test_a_scheme_cannot_weaken_the_credentials(self) -> None:
        with self.assertRaisesRegex(ValueError, r"needs credentials with ca\.crt"):
            dtkv.Client("https://127.0.0.1:1", credentials="")
        with self.assertRaisesRegex(ValueError, "a token needs TLS"):
            dtkv.Client("http://node.invalid:1", credentials=dtkv.Credentials(ca="x", token="t"))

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
            session.complete(await session.take())
        waiting = asyncio.create_task(session.take())
        await asyncio.sleep(0)
        self.assertEqual((session.acknowledged_below, waiting.done()), (first, False))
        session.complete(first)
        self.assertEqual((await waiting, session.acknowledged_below), (WINDOW + 1, WINDOW + 1))

    def test_a_copy_shows_only_whole_writes(self) -> None:
        copy = Copy()
        copy.apply(0, [put("a", "1"), put("b", "1", more=True)], b"")
        copy.apply(1, [put("other", "1")], b"")
        self.assertEqual(copy.values, {"a": b"1", "other": b"1"})
        copy.apply(0, [to_event(pb.WatchedEvent(kind=pb.EVENT_MKDIR, key=b"c", dir=True), False)], b"")
        self.assertEqual(copy.values, {"a": b"1", "other": b"1", "b": b"1"})

    def test_a_copy_shows_a_listing_once_its_watch_has_caught_up(self) -> None:
        copy = Copy()
        copy.apply(0, [put("old", "1"), put("dropped", "1", more=True)], b"")
        copy.stage([to_node(pb.Node(key=b"b", value=b"2"))], pb.WatchCursor(index=8))
        copy.apply(0, [put("b", "1")], pb.WatchCursor(index=7))
        copy.apply(0, [put("a", "2", more=True)], pb.WatchCursor(index=7, skip=1))
        self.assertEqual(copy.values, {"old": b"1"})
        copy.apply(0, [put("b", "2"), put("a", "3", more=True, index=8)], pb.WatchCursor(index=8, skip=1))
        self.assertEqual(copy.values, {"a": b"2", "b": b"2"})

    def test_a_goal_holds_across_a_split(self) -> None:
        goal = across((0, 1, 9), (1, 2, 20), (3, 2, 30))
        self.assertFalse(_cursors.has_reached(across((0, 1, 9), (1, 1, 29)), goal, {}))
        self.assertTrue(_cursors.has_reached(across((0, 1, 9), (1, 1, 30)), goal, {}))

    def test_each_event_has_a_cursor(self) -> None:
        events = [pb.WatchedEvent(index=index) for index in (5, 6, 6, 6)]
        before, after = pb.WatchCursor(index=5, skip=2), pb.WatchCursor(index=9, generation=4)
        self.assertEqual([*_cursors.after_each(events, before, after)], ["5.3.4", "6.1.4", "6.2.4", "9.0.4"])
        self.assertEqual([*_cursors.after_each(events[:2], b"\x01", b"\xab")], ["k01", "kab"])
        self.assertEqual((_cursors.parse("9.0.4", False), _cursors.parse("kab", True)), (after, b"\xab"))
        for text in ("", "k", "kAB", "1.2", "1.4294967296.3", "1.2.3\n"):
            self.assertRaisesRegex(ValueError, "not the cursor", _cursors.parse, text, True)

    def test_a_moment_is_an_index_or_has_a_time_zone(self) -> None:
        self.assertEqual(to_moment(0).WhichOneof("at"), "index")
        self.assertEqual(to_moment(datetime(1970, 1, 1, 0, 0, 1, 9999, UTC)).time_ms, 1009)
        for wrong in (datetime(2026, 1, 1), datetime(1969, 1, 1, tzinfo=UTC), -1):
            self.assertRaises(ValueError, to_moment, wrong)

    def test_a_forgotten_value_is_not_an_empty_one(self) -> None:
        states = pb.KeyState(kind="VALUE", gap="FORGOTTEN"), pb.KeyState(kind="VALUE")
        change = to_change(pb.KeyChange(before=states[0], after=states[1]), keys_only=False)
        self.assertEqual(
            (change.before, change.after.value), (dtkv.KeyState("VALUE", None, "FORGOTTEN"), b"")
        )

    def test_the_highest_token_leads(self) -> None:
        values = {"e.leader-9": b"old", "e.leader-10": b"new", "e.other.leader-11": b"other"}
        self.assertEqual(leader_among("e", values), dtkv.Leader(b"new", 10))

    def test_credentials_are_checked_and_read_again(self) -> None:
        directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (directory / "token").write_text("first\n")
        with self.assertRaisesRegex(ValueError, r"ca\.crt is missing"):
            CredentialSource(directory, [LOCAL, REMOTE])
        credentials = CredentialSource(directory, [LOCAL])
        (directory / "token").write_text("damaged secret")
        with self.assertLogs("dtkv") as logs:
            credentials.refresh(at_once=True)
        self.assertNotIn("secret", logs.output[0])
        self.assertEqual(credentials.token, "first")
        (directory / "token").write_bytes(codecs.BOM_UTF8 + b"\r\nsecond\r\n")
        credentials.refresh(at_once=True)
        self.assertEqual(credentials.token, "second")

    def test_credentials_from_a_function_are_checked_and_never_shown(self) -> None:
        given = [dtkv.Credentials(token="first".encode("utf-16")), KeyError("secret")]
        given += [dtkv.Credentials(token="secret", ca="secret"), dtkv.Credentials(token="second")]
        credentials = CredentialSource(mock.Mock(side_effect=given), [LOCAL])
        with self.assertLogs("dtkv") as logs:
            credentials.refresh(at_once=True)
            credentials.refresh(at_once=True)
        self.assertEqual((credentials.token, len(logs.output)), ("first", 2))
        self.assertNotIn("secret", f"{logs.output} {given[2]}")
        credentials.refresh(at_once=True)
        self.assertEqual(credentials.token, "second")
