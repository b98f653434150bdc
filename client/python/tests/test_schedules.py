"""Sequences of answers that real nodes cannot be made to give. The scenario in e2e tests the rest."""

import asyncio
import gc
import socket
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from unittest import mock

import grpc
import loops
from fake_node import EXPIRED, FORBIDDEN, SILENCE, UNKNOWN, FakeNodeTest

import dtkv
from dtkv import _threads
from dtkv._http2 import Http2
from dtkv.v1 import kv_pb2 as pb


@contextmanager
def clock_of_holds() -> Iterator[mock.Mock]:
    """Replaces the clock by which TTLs count, but not that of deadlines."""
    with mock.patch("dtkv._holds.time") as clock, mock.patch("dtkv._hedging.time", clock):
        yield clock


class ScheduleTest(FakeNodeTest):
    async def test_a_retry_keeps_its_number_owner_and_cluster(self) -> None:
        self.answers = [UNKNOWN, pb.WriteResponse(index=7)]
        self.assertEqual(await self.store.put("a", "1"), dtkv.Written(7, created=True))
        first, second = (request.session for request in self.requests)
        self.assertEqual((first.sequence, first.retry, second.sequence, second.retry), (1, False, 1, True))
        self.assertEqual(second.client_id, b"prefixed" + first.client_id[8:])
        self.assertEqual(self.metadata["dtkv-cluster-id"], "ours")

    async def test_a_large_request_gets_time_for_its_size_after_a_timeout(self) -> None:
        self.answers = [SILENCE, pb.WriteResponse()]
        with mock.patch("dtkv._target.ATTEMPT_SECONDS", 1):
            await self.store.put("a", bytes(4_000_000))
        self.assertAlmostEqual(self.seconds_left, 50, delta=5, msg="4 MB take 50 s at 80 kB/s")

    async def test_an_unknown_outcome_stays_unknown(self) -> None:
        for last in (FORBIDDEN, EXPIRED):
            self.answers = [UNKNOWN, pb.Failure(reason=pb.Failure.OVERLOADED), last]
            with self.assertRaises(dtkv.OutcomeUnknown):
                await self.store.put("a", "1")

    async def test_a_call_leaves_a_node_at_its_connection_limit_but_not_a_busy_one(self) -> None:
        limit = "this node has 50 client connections, which is its limit"
        full = pb.Failure(reason="OVERLOADED", message=limit, retry_after_ms=600_000)
        self.answers = [pb.Failure(reason="OVERLOADED"), full, pb.WriteResponse()]
        await self.store.put("a", "1")
        self.assertEqual(self.connections, 2)

    async def test_a_timer_that_fires_early_starts_no_attempt_at_the_deadline(self) -> None:
        self.answers = [pb.Failure(reason="OVERLOADED", retry_after_ms=600_000), UNKNOWN]
        with mock.patch("asyncio.sleep"), self.assertRaisesRegex(dtkv.DidNotHappen, "OVERLOADED"):
            await self.store.put("a", "1")

    async def test_a_number_that_is_refused_at_once_is_replaced(self) -> None:
        self.answers = [EXPIRED, pb.WriteResponse()]
        await self.store.put("a", "1")
        self.assertGreater(self.requests[1].session.sequence, EXPIRED.lowest_sequence + 1024)

    async def test_a_batch_reports_each_part(self) -> None:
        self.answers = [pb.BatchWriteResponse(codes=[pb.SUCCESS] * 1024), FORBIDDEN]
        with self.assertRaises(dtkv.PartialBatch) as caught:
            await self.store.batch_put([("a", "1")] * 2049)
        names = [r if isinstance(r, str) else r.name for r in caught.exception.results[::1024]]
        self.assertEqual(names, ["SUCCESS", "FORBIDDEN", "NOT_SENT"])

    async def test_a_batch_with_a_refused_item_fails(self) -> None:
        self.answers = [pb.BatchWriteResponse(codes=[pb.SUCCESS, pb.DIR_EXISTS])]
        with self.assertRaisesRegex(dtkv.PartialBatch, "DIR_EXISTS: cannot write 'b'") as in_part:
            await self.store.batch_put({"a": "1", "b": "2"})
        self.assertEqual(in_part.exception.results, ["SUCCESS", "DIR_EXISTS"])

        self.answers = [pb.BatchWriteResponse(codes=[pb.HAS_CHILDREN, pb.NOT_OWNER])]
        with self.assertRaisesRegex(dtkv.Refused, "2 of 2 items") as nothing:
            await self.store.batch_remove(["a", "b"])
        self.assertEqual(nothing.exception.results, ["HAS_CHILDREN", "NOT_OWNER"])

        self.answers = [pb.BatchWriteResponse(codes=[pb.SUCCESS, pb.NOT_FOUND])]
        self.assertEqual(await self.store.batch_remove(["a", "b"]), ["SUCCESS", "NOT_FOUND"])

    async def test_there_is_no_default_store(self) -> None:
        unset = mock.patch.dict("os.environ", DTKV_KEYSPACE="", DTKV_GROUP="")
        with unset, self.assertRaisesRegex(ValueError, "DTKV_KEYSPACE, or DTKV_GROUP"):
            self.client.store()

    async def test_a_cancelled_waiter_leaves_and_disowns_its_request(self) -> None:
        self.answers = [SILENCE, pb.OwnedResponse()]
        waiter = asyncio.ensure_future(self.store.lock("a", ttl=600))
        await self.is_silent.wait()
        waiter.cancel()
        with self.assertRaises(asyncio.CancelledError):
            await waiter
        asked, dropped = (request.session for request in self.requests)
        self.assertEqual(dropped.client_id, asked.client_id)
        self.assertGreater(dropped.acknowledged_below, asked.sequence)

    async def test_a_blocked_loop_cannot_hide_a_loss(self) -> None:
        self.answers = [pb.LockResponse(fencing_token=3), pb.OwnedResponse()]
        async with self.store.lock("a", ttl=600) as lock:
            self.assertTrue(lock.held)
            with mock.patch("time.monotonic", return_value=time.monotonic() + 550):
                self.assertFalse(lock.held)

    async def test_a_grant_admits_one_task(self) -> None:
        self.answers = [pb.LockResponse(fencing_token=3), pb.OwnedResponse()]
        async with await self.store.lock("a", ttl=600) as lock:
            with self.assertRaisesRegex(RuntimeError, "one `with` block"):
                await self.enterAsyncContext(lock)
            self.assertTrue(lock.held)

    async def test_a_released_grant_admits_no_thread(self) -> None:
        def enter_twice() -> None:
            with dtkv.Client(self.address, credentials="", timeout=180) as client:
                with client.group(1).lock("a", ttl=600) as lock:
                    self.assertTrue(lock.held)
                self.assertRaisesRegex(RuntimeError, "one `with` block", lock.__enter__)

        self.answers = [pb.LockResponse(fencing_token=3), pb.OwnedResponse()]
        await asyncio.to_thread(enter_twice)

    async def test_a_grant_that_expires_while_it_is_confirmed_is_not_returned(self) -> None:
        self.answers = [pb.LockResponse(fencing_token=3), pb.LockResponse(fencing_token=3)]
        self.answers += [pb.LockResponse(code=pb.NOT_FOUND), pb.OwnedResponse(), pb.OwnedResponse()]
        with clock_of_holds() as clock, self.assertRaises(dtkv.Fenced):
            # Each answer takes a whole TTL.
            clock.monotonic = lambda: 60 * len(self.requests)
            await self.store.lock("a", ttl=60, wait=0)

    async def test_a_renewal_names_the_lock_and_notices_an_earlier_grant(self) -> None:
        self.answers = [pb.LockResponse(fencing_token=9), pb.LockResponse(fencing_token=5)]
        self.answers += [pb.OwnedResponse()] * 2
        with clock_of_holds() as clock, self.assertRaises(dtkv.Fenced):
            clock.monotonic = lambda: 60 if self.requests else 0
            await self.store.lock("a", ttl=60, wait=0)
        self.assertEqual((type(self.requests[1]), self.requests[1].key), (pb.UpdateLeaseRequest, b"a"))

    async def test_an_owner_that_has_renewed_gets_no_longer_ttl(self) -> None:
        grant = pb.LockResponse(fencing_token=1)
        self.answers = [grant, grant, pb.OwnedResponse()]
        with clock_of_holds() as clock:
            clock.monotonic = lambda: 60 if self.requests else 0
            await (await self.store.lock("a", ttl=60)).close()
        self.answers = [pb.LockResponse(fencing_token=2), pb.OwnedResponse()]
        async with self.store.lock("a", ttl=600):
            self.assertNotEqual(self.requests[-1].session.client_id, self.requests[0].session.client_id)

    async def test_an_owner_never_registers_a_key_twice(self) -> None:
        for key in ("a", "b", "a"):
            self.answers = [pb.WriteResponse(), pb.OwnedResponse()]
            async with self.store.register(key, "1", ttl=600):
                pass
        first, second, third = (put.session.client_id for put in self.requests[::2])
        self.assertEqual((second == first, third == first), (True, False))

    async def test_a_client_follows_every_restore_and_never_goes_back(self) -> None:
        named = []
        for cluster, former in (("b", "ours"), ("c", "b"), ("b", "ours"), ("ours", ""), ("c", "b")):
            self.answers = [pb.WriteResponse()]
            self.headers = [("dtkv-cluster-id", cluster), ("dtkv-restored-from", former)]
            await self.store.put("a", "1")
            named.append(self.metadata["dtkv-cluster-id"])
        self.assertEqual(named, ["ours", "b", "c", "c", "c"])

    async def test_a_deadline_leaves_a_new_connection_open(self) -> None:
        self.answers = [pb.WriteResponse(), SILENCE, pb.WriteResponse()]
        await self.store.put("a", "1")
        with mock.patch("dtkv._connection.SILENCE_SECONDS", 60), self.assertRaises(dtkv.OutcomeUnknown):
            await self.store.with_timeout(0.3).put("a", "1")
        self.assertEqual(self.connections, 1)
        self.answers = [pb.WriteResponse()]
        await self.store.put("a", "1")
        self.assertEqual(self.connections, 1)

    async def test_a_name_leads_past_addresses_that_hang_or_refuse(self) -> None:
        port = int(self.address.rpartition(":")[2])
        # It never accepts, but the system completes the handshake of TCP.
        self.enterContext(socket.create_server(("127.0.0.2", port)))
        self.enterContext(mock.patch("dtkv._connection.STAGGER_SECONDS", 0.05))
        self.enterContext(mock.patch("dtkv._connection.DIAL_SECONDS", 600))
        self.enterContext(mock.patch("dtkv._dial._ips", return_value={"127.0.0.1", "127.0.0.2", "127.0.0.3"}))
        for first in range(3):
            self.answers = [pb.WriteResponse()]
            with mock.patch("random.randrange", return_value=first):
                client = dtkv.aio.Client(f"shop_nodes:{port}", credentials="", channel_options=self.options)
            async with client:
                await client.group(1).put("a", "1")

    async def test_a_missing_group_is_looked_for_on_other_nodes_but_not_by_every_call(self) -> None:
        self.enterContext(mock.patch("dtkv._connection.SEARCH_PAUSE_SECONDS", 60))
        self.answers = [pb.Failure(reason="GROUP_NOT_FOUND"), pb.WriteResponse()]
        await self.store.put("a", "1")
        self.answers = [pb.Failure(reason="GROUP_NOT_FOUND")] * 8
        for _ in range(4):
            with self.assertRaisesRegex(dtkv.DidNotHappen, "GROUP_NOT_FOUND"):
                await self.store.put("a", "1")
        self.assertEqual((self.answers, self.connections), ([], 7))

    async def test_parts_for_old_nodes_share_a_limit_of_bytes(self) -> None:
        in_flight = [0]

        async def slowly() -> pb.BatchWriteResponse:
            in_flight.append(in_flight[-1] + 1)
            await asyncio.sleep(0.1)
            in_flight.append(in_flight[-1] - 1)
            return pb.BatchWriteResponse(codes=[pb.SUCCESS])

        self.answers = [pb.Failure(reason="CROSS_PARTITION"), *[slowly] * 8]
        items = [("above", b"1"), *((f"a.{number}", bytes(1_000_000)) for number in range(8))]
        with self.assertRaises(dtkv.PartialBatch) as caught:
            await self.client.keyspace("parts").batch_put(items)
        self.assertEqual(caught.exception.results, ["ABOVE_PARTITION", *["SUCCESS"] * 8])
        self.assertLessEqual(max(in_flight), 4)

    async def test_a_stopping_node_answers_the_calls_under_way(self) -> None:
        async def after_the_announcement() -> pb.WriteResponse:
            self.stopping = asyncio.create_task(self.server.stop(60))
            await asyncio.sleep(0.2)
            return pb.WriteResponse(index=7)

        self.answers = [after_the_announcement]
        self.assertEqual((await self.store.put("a", "1")).index, 7)

    async def test_responses_may_exceed_the_window_of_a_stream(self) -> None:
        value = bytes(range(256)) * 30_000
        self.answers = [pb.GetResponse(node=pb.Node(value=value))]
        node = await self.store.get("a")
        self.assertTrue(node and node.value == value)

    async def test_a_cache_outlives_a_refusal_and_says_so(self) -> None:
        self.enterContext(mock.patch("dtkv._watches.RELIST_PAUSE_SECONDS", 0))
        seen = []

        async def look() -> pb.Failure:
            seen.append((cache.connected, cache.problem and cache.problem.name, cache["a.b"]))
            return FORBIDDEN

        old, new = (pb.ListResponse(nodes=[pb.Node(key=b"a.b", value=it)]) for it in (b"old", b"new"))
        self.answers = [old, FORBIDDEN, look, new, SILENCE]
        with self.assertLogs("dtkv", "WARNING") as logs:
            async with self.store.cache("a") as cache:
                await self.is_silent.wait()
                self.assertEqual((cache.connected, cache.problem, cache["a.b"]), (True, None, b"new"))
        self.assertEqual((seen, len(logs.output)), ([(False, "FORBIDDEN", b"old")], 1))

    async def test_a_response_that_takes_longer_than_a_silent_stream_may_arrives(self) -> None:
        async def slowly() -> pb.WatchEventsResponse:
            await asyncio.sleep(0.5)
            event = pb.WatchedEvent(key=b"a.b", value=b"new", kind=pb.EVENT_PUT)
            return pb.WatchEventsResponse(events=[event])

        async def shorten_the_limit() -> pb.ListResponse:
            self.enterContext(mock.patch("dtkv._target.ATTEMPT_SECONDS", 0.2))
            return pb.ListResponse()

        self.answers = [shorten_the_limit, *[slowly] * 10]
        async with self.store.watch("a") as watch:
            await watch.next()
            event = await watch.next()
        self.assertEqual(getattr(event, "value", None), b"new")

    async def test_a_value_that_is_refused_is_not_registered_later(self) -> None:
        self.answers = [
            pb.WriteResponse(),
            pb.WriteResponse(code=pb.NOT_OWNER),
            FORBIDDEN,
            pb.OwnedResponse(),
        ]
        async with self.store.register("a", "first", ttl=600) as registration:
            for value, name in (("second", "NOT_OWNER"), ("third", "FORBIDDEN"), ("", "INVALID_VALUE")):
                with self.assertRaisesRegex(dtkv.DidNotHappen, name):
                    await registration.set(value)
            self.assertEqual(registration._request.value, b"second")
        with self.assertRaisesRegex(dtkv.DidNotHappen, "CLOSED"):
            await registration.set("late")

    async def test_a_later_set_and_the_release_disown_an_unanswered_value(self) -> None:
        self.answers = [UNKNOWN, pb.WriteResponse(), SILENCE, pb.WriteResponse(), pb.OwnedResponse()]
        async with self.store.register("a", "first", ttl=600) as registration:
            unanswered = asyncio.create_task(registration.set("second"))
            await self.is_silent.wait()
            unanswered.cancel()
            await registration.set("third")
        # The store refuses a late copy of any number below the acknowledged one.
        numbers = [(it.session.sequence, it.session.acknowledged_below) for it in self.requests]
        self.assertEqual(numbers, [(1, 1), (1, 1), (2, 2), (3, 3), (4, 4)])
        self.assertEqual(len({it.session.client_id for it in self.requests}), 1)

    async def test_an_interrupt_that_comes_with_the_result_loses_no_lock_and_no_event(self) -> None:
        def interrupted(call: Callable[[], object]) -> None:
            wait = _threads._ThreadWaiter.wait

            def wait_and_raise(waiter: _threads._ThreadWaiter) -> None:
                wait(waiter)
                raise KeyboardInterrupt

            with mock.patch.object(_threads._ThreadWaiter, "wait", wait_and_raise):
                self.assertRaises(KeyboardInterrupt, call)

        async def release() -> pb.OwnedResponse:
            is_released.set()
            return pb.OwnedResponse()

        def work() -> None:
            with dtkv.Client(self.address, credentials="", timeout=180) as client:
                interrupted(lambda: client.group(1).lock("a", ttl=600))
                self.assertTrue(is_released.wait(60))
                watch = client.group(1).watch("a")
                interrupted(watch.next)
                self.assertIsInstance(watch.next(timeout=0), dtkv.Resync)

        is_released = threading.Event()
        self.answers = [pb.LockResponse(fencing_token=3), release, pb.ListResponse(), SILENCE]
        await asyncio.to_thread(work)

    async def test_impatient_callers_leave_a_silent_connection(self) -> None:
        self.answers = [SILENCE, SILENCE, pb.WriteResponse()]
        with mock.patch("dtkv._connection.time") as clock:
            clock.monotonic = lambda: 1 + 2 * len(self.requests)
            for _ in range(2):
                self.is_silent.clear()
                put = asyncio.create_task(self.store.put("a", "1"))
                await self.is_silent.wait()
                put.cancel()
                await asyncio.wait([put])
        self.assertEqual(self.connections, 1)
        await self.store.put("a", "1")
        self.assertEqual(self.connections, 2)

    async def test_the_next_call_leaves_a_broken_node(self) -> None:
        self.answers = [FORBIDDEN, pb.Failure(reason="INTERNAL")]
        for connections in (1, 1, 2):
            with self.assertRaises(dtkv.DidNotHappen):
                await self.store.put("a", "1")
            self.assertEqual(self.connections, connections)

    async def test_a_watch_outlives_broken_nodes_but_not_its_group(self) -> None:
        self.answers = [pb.ListResponse(), pb.Failure(reason="INTERNAL")]
        self.answers += [pb.Failure(reason="GROUP_NOT_FOUND")] * 6
        async with self.store.watch("a") as watch:
            await watch.next()
            with self.assertRaisesRegex(dtkv.DidNotHappen, "GROUP_NOT_FOUND"):
                await watch.next()
        self.assertEqual(self.connections, 7)

    async def test_a_registration_keeps_the_guard_of_its_store(self) -> None:
        self.answers = [pb.WriteResponse(code=pb.FENCED), pb.OwnedResponse()]
        with self.assertRaises(dtkv.Fenced):
            await self.store.guarded(dtkv.Guard("lock", 7)).register("a", "1", ttl=600)
        self.assertEqual(self.requests[0].guard.fencing_token, 7)

    async def test_a_leader_removes_its_value_of_an_earlier_grant(self) -> None:
        self.answers = [pb.LockResponse(code=pb.LOCK_BY_OTHER), pb.LockResponse(fencing_token=1)]
        self.answers += [UNKNOWN, EXPIRED, pb.LockResponse(fencing_token=2)] + [pb.WriteResponse()] * 3
        async with self.store.elect("a", "1", ttl=600):
            self.assertEqual([it.key for it in self.requests[5:]], [b"a.leader-1", b"a.leader-2"])
            self.assertIsInstance(self.requests[5], pb.RemoveRequest)

    async def test_closing_leaves_a_lock_unknown_if_its_release_fails(self) -> None:
        self.answers = [SILENCE, FORBIDDEN]
        waiter = asyncio.ensure_future(self.store.lock("a", ttl=600))
        await self.is_silent.wait()
        await self.client.close()
        with self.assertRaises(dtkv.OutcomeUnknown):
            await waiter

    async def test_kept_errors_and_closed_watches_keep_no_call_and_so_no_socket(self) -> None:
        self.answers = [FORBIDDEN, pb.ListResponse(), SILENCE]
        kept = await asyncio.gather(self.store.put("a", "1"), return_exceptions=True)
        async with self.store.cache("a") as cache:
            await self.is_silent.wait()
        async with asyncio.timeout(60):
            while any(grpc.aio.Call in type(it).__mro__ for it in gc.get_objects()):
                await asyncio.sleep(0.05)
                gc.collect()
        self.assertEqual((type(kept[0]), cache.connected), (dtkv.DidNotHappen, False))

    async def test_a_client_that_is_dropped_closes_its_connection(self) -> None:
        client = dtkv.aio.Client(self.address, credentials="", timeout=180)
        self.answers = [pb.WriteResponse()]
        await client.group(1).put("a", "1")
        (http,) = (it for it in gc.get_objects() if type(it) is Http2 and it.is_open)
        del client
        async with asyncio.timeout(60):
            while http.is_open:
                gc.collect()
                await asyncio.sleep(0.01)

    async def test_a_watch_resumes_lists_again_and_reports_its_end(self) -> None:
        event = pb.WatchedEvent(kind=pb.EVENT_PUT, key=b"a.b")
        self.answers = [
            pb.ListResponse(index=4),
            pb.WatchEventsResponse(events=[event], cursor=pb.WatchCursor(index=8)),
            pb.WatchEventsResponse(end=pb.WatchEnd(code=pb.COMPACTED)),
            pb.ListResponse(index=20),
        ]
        async with self.store.watch("a") as watch:
            self.assertEqual(
                [type(await watch.next()) for _ in range(3)], [dtkv.Resync, dtkv.Event, dtkv.Resync]
            )
            with self.assertRaisesRegex(dtkv.DidNotHappen, "FORBIDDEN"):
                await watch.next(timeout=60)
        self.assertEqual([self.requests[at].cursor.index for at in (1, 2, 4)], [5, 8, 21])


class GrpcioScheduleTest(ScheduleTest):
    """Repeats the inherited tests through grpcio."""

    options = (("grpc.enable_retries", 0),)


class UvloopScheduleTest(loops.OnUvloop, ScheduleTest):
    pass


class GrpcioUvloopScheduleTest(loops.OnUvloop, GrpcioScheduleTest):
    pass
