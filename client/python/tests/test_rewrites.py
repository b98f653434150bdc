"""A value that was replaced is written again after the signs of a restore."""

import asyncio
from typing import Any

from fake_node import FORBIDDEN, FakeNodeTest, until

from dtkv.v1 import kv_pb2 as pb

# A renewal is due every second.
TTL = 3
GRANT = pb.LockResponse(fencing_token=7)
STOPPING = pb.Failure(reason="STOPPING")


def at(index: int) -> pb.WriteResponse:
    return pb.WriteResponse(index=index)


class RewriteTest(FakeNodeTest):
    async def requests_after(self, *answers: Any) -> list[bytes | str]:
        """The value of each put, and the name of each other request, until shortly after these answers."""
        self.requests.clear()
        self.answers = list(answers)
        await until(lambda: not self.answers)
        await asyncio.sleep(0.2)
        self.answers = [pb.OwnedResponse()]
        return [it.value if isinstance(it, pb.PutRequest) else it.DESCRIPTOR.name for it in self.requests]

    async def test_it_is_written_once_after_the_index_goes_back_or_leaps(self) -> None:
        for index in (15, 1_800_000_000_000_000):
            self.answers = [at(10), at(20)]
            async with self.store.register("a", "up", ttl=TTL) as registration:
                await registration.set("draining")
                requests = await self.requests_after(at(index), at(index + 1), at(index + 2))
            self.assertEqual(requests, ["UpdateTtlRequest", b"draining", "UpdateTtlRequest"])

    async def test_the_write_after_a_failed_renewal_is_retried_and_holds_up_no_renewal(self) -> None:
        async def refuse_after_a_renewal() -> pb.Failure:
            await until(lambda: len(self.requests) == 4)
            await asyncio.sleep(0.2)
            return FORBIDDEN

        self.answers = [at(10), at(20)]
        async with self.store.register("a", "up", ttl=TTL) as registration:
            await registration.set("draining")
            with self.assertLogs("dtkv", "WARNING"):
                requests = await self.requests_after(STOPPING, at(30), refuse_after_a_renewal, *[at(31)] * 3)
        renewals = ["UpdateTtlRequest"] * 2
        self.assertEqual(requests, [*renewals, b"draining", *renewals, b"draining"])

    async def test_an_unchanged_value_is_not_written_again(self) -> None:
        self.answers = [at(10)]
        async with self.store.register("a", "up", ttl=TTL):
            self.assertEqual(await self.requests_after(STOPPING, at(5)), ["UpdateTtlRequest"] * 2)

    async def test_a_leader_writes_its_last_accepted_value_after_a_failed_renewal(self) -> None:
        self.answers = [GRANT, at(10), at(20), FORBIDDEN]
        async with self.store.elect("a", "up", ttl=TTL) as leadership:
            await leadership.proclaim("ready")
            with self.assertRaisesRegex(Exception, "FORBIDDEN"):
                await leadership.proclaim("refused")
            requests = await self.requests_after(STOPPING, GRANT, at(30), at(31))
            self.assertEqual(requests[-1], b"ready")
            self.assertEqual(self.requests[-1].guard.fencing_token, 7)
