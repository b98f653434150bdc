"""A cache that resumes with a cursor from before a split."""

from typing import Any
from unittest import mock

from fake_node import FORBIDDEN, FakeNodeTest, until

import dtkv
from dtkv.v1 import kv_pb2 as pb

# Shards with their levels.
Layout = list[tuple[int, int]]

ONE: Layout = [(0, 0)]
TWO: Layout = [(0, 1), (1, 1)]
THREE: Layout = [(0, 2), (1, 1), (2, 2)]


def cursor(layout: Layout) -> bytes:
    return b"".join(bytes([10, 6, 8, shard, 16, level, 32, 9]) for shard, level in layout)


def mark(layout: Layout, shard: int = 0) -> pb.WatchKeyspaceResponse:
    return pb.WatchKeyspaceResponse(cursor=cursor(layout), shard=shard, progress_interval_ms=600_000)


def events(layout: Layout, shard: int) -> pb.WatchKeyspaceResponse:
    response = mark(layout, shard)
    response.events.add(kind=pb.EVENT_PUT, key=b"a.b", value=b"new")
    return response


class SplitTest(FakeNodeTest):
    async def states(self, *responses: pb.WatchKeyspaceResponse) -> list[bool]:
        """Whether a cache that has lost its stream is current after each response of the next one."""
        states = []
        publish = dtkv.aio.Cache._publish

        def record(cache: Any) -> None:
            publish(cache)
            states.append(cache.connected)

        first, *further = responses
        self.answers = [pb.ListResponse(watch_cursor=first.cursor), pb.Failure(reason="STOPPING"), first]
        for response in further:
            self.further_responses.put_nowait(response)
        with mock.patch.object(dtkv.aio.Cache, "_publish", record):
            async with self.client.keyspace("config").cache("a"):
                await until(lambda: len(states) > len(responses))
        # The first one is that after the listing.
        return states[1:]

    async def test_the_answers_of_the_parent_do_not_make_it_current(self) -> None:
        self.keyspace_answer.shards = 2
        states = await self.states(mark(ONE), events(ONE, 0), mark(ONE), mark(TWO), events(TWO, 1), mark(TWO))
        self.assertEqual(states, [False] * 5 + [True])

    async def test_one_half_does_not_answer_for_the_other(self) -> None:
        self.keyspace_answer.shards = 2
        busy = [events(TWO, 1)] * 3
        states = await self.states(mark(ONE), mark(TWO), *busy, mark(TWO, shard=1), mark(TWO))
        self.assertEqual(states, [False] * 6 + [True])

    async def test_it_waits_for_every_split(self) -> None:
        self.keyspace_answer.shards = 3
        states = await self.states(mark(ONE), mark(ONE), mark(TWO), mark(TWO), mark(THREE), mark(THREE))
        self.assertEqual(states, [False] * 5 + [True])

    async def test_a_later_split_leaves_it_current(self) -> None:
        self.keyspace_answer.shards = 2
        states = await self.states(mark(TWO), mark(TWO), mark(THREE), mark(THREE))
        self.assertEqual(states, [False, True, True, True])

    async def test_it_goes_on_without_the_number_of_shards(self) -> None:
        self.keyspace_failure = FORBIDDEN
        states = await self.states(mark(ONE), mark(TWO), events(TWO, 0), mark(TWO))
        self.assertEqual(states, [False, False, False, True])
