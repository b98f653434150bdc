"""A cache that resumes after an interruption is behind until it has reached its goal."""

import asyncio
from typing import Any

from fake_node import FORBIDDEN, FakeNodeTest, until

from dtkv.v1 import kv_pb2 as pb

STOPPING = pb.Failure(reason="STOPPING")
INTERVAL_MS = 600_000


def parent(index: int) -> bytes:
    return bytes([10, 2, 32, index])


def halves(first: int, second: int) -> bytes:
    return bytes([10, 4, 16, 1, 32, first, 10, 6, 8, 1, 16, 1, 32, second])


def mark(cursor: bytes | int, missing: tuple[int, ...] = ()) -> Any:
    if isinstance(cursor, int):
        return pb.WatchEventsResponse(cursor=pb.WatchCursor(index=cursor), progress_interval_ms=INTERVAL_MS)
    return pb.WatchKeyspaceResponse(cursor=cursor, missing_shards=missing, progress_interval_ms=INTERVAL_MS)


class CatchUpTest(FakeNodeTest):
    keeps_streams_open = True

    async def resume(self, cursor: bytes | int) -> None:
        """Opens a cache whose first stream fails."""
        listing = pb.ListResponse(watch_cursor=cursor) if isinstance(cursor, bytes) else pb.ListResponse()
        self.answers = [listing, STOPPING, mark(cursor)]
        self.cache = await self.enterAsyncContext(self.client.keyspace("config").cache("a"))
        await until(lambda: not self.answers)

    def set_goal(self, cursor: bytes) -> None:
        self.goals.put_nowait(pb.ListResponse(watch_cursor=cursor))

    async def is_behind_at(self, cursor: bytes | int, missing: tuple[int, ...] = ()) -> bool:
        """Sends a write, and waits until the cache has it."""
        key = f"a.{len(self.cache)}"
        response = mark(cursor, missing)
        response.events.add(kind=pb.EVENT_PUT, key=key.encode(), value=b"new")
        self.further_responses.put_nowait(response)
        await until(lambda: key in self.cache)
        # The goal arrives on another stream.
        await asyncio.sleep(0.02)
        return not self.cache.connected

    async def becomes_current_at(self, cursor: bytes | int) -> None:
        self.further_responses.put_nowait(mark(cursor))
        await until(lambda: self.cache.connected)

    async def test_each_shard_has_to_send_its_backlog(self) -> None:
        self.set_goal(halves(30, 90))
        await self.resume(halves(11, 11))
        self.assertTrue(await self.is_behind_at(halves(30, 11)))
        self.further_responses.put_nowait(mark(halves(30, 12)))
        self.assertTrue(await self.is_behind_at(halves(99, 89)))
        await self.becomes_current_at(halves(99, 90))
        self.assertEqual(self.goal_reads, 1)

    async def test_neither_the_parent_nor_one_half_answers_for_the_other(self) -> None:
        self.set_goal(halves(30, 90))
        await self.resume(parent(11))
        self.further_responses.put_nowait(mark(parent(15)))
        self.assertTrue(await self.is_behind_at(parent(21)))
        self.further_responses.put_nowait(mark(halves(21, 21)))
        self.assertTrue(await self.is_behind_at(halves(30, 21)))
        await self.becomes_current_at(halves(30, 90))

    async def test_it_waits_for_every_split(self) -> None:
        def three(last: int) -> bytes:
            shards = [(0, 2, 30), (1, 1, 30), (2, 2, last)]
            return b"".join(bytes([10, 6, 8, shard, 16, level, 32, index]) for shard, level, index in shards)

        self.set_goal(three(90))
        await self.resume(parent(11))
        self.assertTrue(await self.is_behind_at(halves(30, 30)))
        self.assertTrue(await self.is_behind_at(three(30)))
        await self.becomes_current_at(three(90))

    async def test_a_later_split_leaves_it_current(self) -> None:
        self.set_goal(parent(12))
        await self.resume(parent(11))
        await self.becomes_current_at(parent(12))
        self.assertFalse(await self.is_behind_at(halves(21, 21)))
        self.assertEqual(self.goal_reads, 1)

    async def test_a_failed_goal_read_is_retried_and_holds_up_no_events(self) -> None:
        self.goals.put_nowait(FORBIDDEN)
        await self.resume(parent(11))
        await until(lambda: self.goal_reads == 2)
        self.assertTrue(await self.is_behind_at(parent(12)))
        self.assertEqual(self.cache.problem and self.cache.problem.name, "FORBIDDEN")
        self.set_goal(parent(12))
        await until(lambda: self.cache.connected)

    async def test_a_shard_that_was_missing_needs_a_new_goal(self) -> None:
        self.set_goal(halves(12, 12))
        await self.resume(halves(11, 11))
        await self.becomes_current_at(halves(12, 12))
        with self.assertLogs("dtkv", "WARNING"):
            self.assertTrue(await self.is_behind_at(halves(13, 12), missing=(1,)))
        self.assertEqual(self.goal_reads, 1)
        self.set_goal(halves(13, 20))
        self.assertTrue(await self.is_behind_at(halves(13, 13)))
        await self.becomes_current_at(halves(13, 20))

    async def test_within_a_partition_the_goal_is_the_last_change_of_the_key(self) -> None:
        self.goals.put_nowait(pb.GetResponse(index=99, node=pb.Node(update_index=20)))
        await self.resume(11)
        self.assertTrue(await self.is_behind_at(20))
        await self.becomes_current_at(21)

    async def test_the_goal_for_a_missing_key_is_the_index_of_the_read(self) -> None:
        self.goals.put_nowait(pb.GetResponse(index=20, code=pb.NOT_FOUND))
        await self.resume(11)
        self.assertTrue(await self.is_behind_at(20))
        await self.becomes_current_at(21)
