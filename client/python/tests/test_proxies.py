"""A proxy for gRPC may lack its routes, send one call to a node that hangs, and limit the streams."""

import asyncio
import time
from typing import Any
from unittest import mock

import grpc
import loops
from fake_node import FORBIDDEN, SILENCE, TIMEOUT_SECONDS, FakeNodeTest, details_of, until

import dtkv
from dtkv._channel import RpcError
from dtkv.v1 import kv_pb2 as pb

NO_ROUTE = grpc.StatusCode.UNIMPLEMENTED
OVERLOADED = pb.Failure(reason=pb.Failure.OVERLOADED)
GRANT = pb.LockResponse(fencing_token=3)
HEDGE_SECONDS = 0.05


def rpc_error(failure: pb.Failure) -> RpcError:
    return RpcError("UNKNOWN", "", details_of(failure))


class ProxyTest(FakeNodeTest):
    async def test_a_missing_route_is_retried_only_for_a_method_that_has_worked(self) -> None:
        self.answers = [pb.WriteResponse(), NO_ROUTE, pb.WriteResponse(index=7), NO_ROUTE]
        await self.store.put("a", "1")
        self.assertEqual((await self.store.put("a", "2")).index, 7)
        self.assertFalse(self.requests[-1].session.retry)
        with self.assertRaisesRegex(dtkv.DidNotHappen, "UNIMPLEMENTED") as caught:
            await self.store.get("a")
        self.assertFalse(caught.exception.transient)

    async def test_a_write_without_a_route_did_not_happen(self) -> None:
        self.answers = [pb.WriteResponse(), NO_ROUTE, FORBIDDEN]
        await self.store.put("a", "1")
        with self.assertRaisesRegex(dtkv.DidNotHappen, "FORBIDDEN"):
            await self.store.put("a", "2")

    async def test_a_new_connection_outlasts_a_missing_route(self) -> None:
        self.answers = [pb.Failure(reason="STOPPING"), pb.WriteResponse()]
        self.connections_without_route = {2, 3}
        await self.store.put("a", "1")
        self.assertEqual(self.connections, 4)

    async def test_a_server_that_has_never_worked_is_refused_at_once(self) -> None:
        self.connections_without_route = {1}
        with self.assertRaisesRegex(dtkv.DidNotHappen, "UNIMPLEMENTED"):
            await self.store.put("a", "1")

    async def test_even_the_first_renewal_outlasts_a_missing_route(self) -> None:
        self.renew_at_once()
        self.answers = [GRANT, NO_ROUTE, GRANT, pb.OwnedResponse()]
        async with self.store.lock("a", ttl=600) as lock:
            await until(lambda: len(self.requests) == 3 or not lock.held)
            self.assertTrue(lock.held)

    async def test_a_watch_that_has_worked_outlasts_a_missing_route(self) -> None:
        change = pb.WatchEventsResponse(events=[pb.WatchedEvent(kind=pb.EVENT_PUT, key=b"a.b")])
        self.answers = [pb.ListResponse(), pb.WatchEventsResponse(), NO_ROUTE, change, SILENCE]
        async with self.store.watch("a") as watch:
            await watch.next()
            self.assertIsInstance(await watch.next(TIMEOUT_SECONDS), dtkv.Event)

    async def test_a_connection_has_at_most_64_watches(self) -> None:
        self.answers = [pb.WatchKeyspaceResponse(progress_interval_ms=600_000)] * 65
        store = self.client.keyspace("config")
        for _ in range(65):
            await store.watch("a", with_state=False)
        self.assertEqual(self.connections, 2)


class HedgingTest(FakeNodeTest):
    async def asyncSetUp(self) -> None:
        await super().asyncSetUp()
        self.renew_at_once()
        self.answers = [GRANT]

    def hedge_early(self) -> None:
        self.enterContext(mock.patch("dtkv._hedging.HEDGE_SECONDS", HEDGE_SECONDS))

    async def renewed_lock(self) -> dtkv.aio.Lock:
        """Returns after the first renewal."""
        lock = await self.store.lock("a", ttl=600)
        acquired = lock._renewed
        await until(lambda: lock._renewed != acquired)
        self.assertTrue(lock.held)
        self.answers = [pb.OwnedResponse()]
        return lock

    async def test_an_answered_renewal_is_sent_once(self) -> None:
        self.answers += [GRANT]
        await self.renewed_lock()
        self.assertEqual(len(self.requests), 2)

    async def test_silence_is_hedged_at_intervals_and_the_ttl_counts_from_the_answered_hedge(self) -> None:
        self.hedge_early()
        self.answers += [SILENCE, SILENCE, GRANT, *[SILENCE] * 100]
        began = time.monotonic()
        lock = await self.renewed_lock()
        # Timers of uvloop fire up to 1 ms early.
        self.assertGreater(lock._renewed - began, 2 * HEDGE_SECONDS - 0.005)
        self.assertEqual(self.connections, 1)

    async def test_the_ttl_does_not_count_from_a_hedge_that_was_not_answered(self) -> None:
        async def late_grant() -> pb.LockResponse:
            arrivals.append(time.monotonic())
            await until(lambda: len(self.requests) >= 3)
            return GRANT

        arrivals: list[float] = []
        self.hedge_early()
        self.answers += [late_grant, *[SILENCE] * 1000]
        lock = await self.renewed_lock()
        self.assertLess(lock._renewed, arrivals[0])

    async def count_attempts(self, *errors: RpcError | None) -> int:
        """None stands for a slow grant. Errors come at once, so that no hedge is due meanwhile."""

        async def answer(*_: Any) -> pb.LockResponse:
            if error := next(outcomes):
                raise error
            await asyncio.sleep(5 * HEDGE_SECONDS)
            return GRANT

        outcomes = iter(errors)
        self.answers = [pb.WriteResponse()]
        await self.store.put("a", "1")
        self.hedge_early()
        with mock.patch("dtkv._connection.Connection.call", side_effect=answer) as call:
            await self.store._target.renew(
                "UpdateLease", pb.UpdateLeaseRequest(), pb.LockResponse, 600, mock.Mock()
            )
        return call.call_count

    async def test_a_refusal_ends_the_hedging_but_not_the_first_attempt(self) -> None:
        self.assertEqual(await self.count_attempts(None, rpc_error(FORBIDDEN)), 2)

    async def test_an_overloaded_node_gets_no_further_hedge(self) -> None:
        self.assertEqual(await self.count_attempts(None, rpc_error(OVERLOADED)), 2)

    async def test_a_hedge_is_sent_twice_near_the_deadline(self) -> None:
        self.enterContext(mock.patch("dtkv._hedging.DOUBLING_SECONDS", 600))
        overloaded = rpc_error(OVERLOADED)
        self.assertEqual(await self.count_attempts(None, overloaded, overloaded), 3)

    async def test_a_hedge_is_sent_once_if_many_streams_are_open(self) -> None:
        self.enterContext(mock.patch("dtkv._hedging.DOUBLING_SECONDS", 600))
        self.enterContext(mock.patch("dtkv._hedging.DOUBLING_STREAMS_MAX", 1))
        overloaded = rpc_error(OVERLOADED)
        self.assertEqual(await self.count_attempts(None, overloaded, overloaded), 2)

    async def test_the_retry_after_an_overload_is_not_hedged(self) -> None:
        self.assertEqual(await self.count_attempts(rpc_error(OVERLOADED), None), 2)

    async def test_calls_that_can_create_something_are_not_hedged(self) -> None:
        async def slowly() -> pb.LockResponse:
            await asyncio.sleep(4 * HEDGE_SECONDS)
            return GRANT

        self.hedge_early()
        self.answers = [slowly, *[GRANT] * 100]
        await self.renewed_lock()
        self.assertEqual([type(it) for it in self.requests].count(pb.TryLockRequest), 1)


class GrpcioProxyTest(ProxyTest):
    options = (("grpc.enable_retries", 0),)


class GrpcioUvloopHedgingTest(loops.OnUvloop, HedgingTest):
    options = (("grpc.enable_retries", 0),)
