"""Orders of answers that real nodes cannot be made to give. The scenario in e2e tests the rest."""

import asyncio
import gc
import time
import unittest
from collections.abc import AsyncIterator
from typing import Any
from unittest import mock

import grpc
from google.rpc.status_pb2 import Status

import dtkv
from dtkv.v1 import kv_pb2 as pb
from dtkv.v1.admin_pb2 import WhoAmIResponse

UNKNOWN = pb.Failure(reason=pb.Failure.TIMEOUT, outcome_unknown=True)
FORBIDDEN = pb.Failure(reason=pb.Failure.FORBIDDEN)
EXPIRED = pb.WriteResponse(code=pb.SESSION_EXPIRED, lowest_sequence=70)
SILENCE = None


class ScheduleTest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        # On a slow machine, an unplanned retry would take the next answer.
        self.enterContext(mock.patch("dtkv._target.ATTEMPT_SECONDS", 60))
        self.answers: list[Any] = []
        self.requests: list[Any] = []
        self.connections = 0
        self.headers: list[tuple[str, str]] = []
        self.is_silent = asyncio.Event()
        unary, stream = grpc.unary_unary_rpc_method_handler, grpc.unary_stream_rpc_method_handler
        names = ("Put", "Remove", "BatchPut", "List", "TryLock", "UpdateLease", "UpdateTtl", "DropOwner")
        calls: Any = {name: unary(self.answer, getattr(pb, f"{name}Request").FromString) for name in names}
        calls["WatchEvents"] = stream(self.watch, pb.WatchEventsRequest.FromString)
        services = {"dtkv.v1.Kv": calls, "dtkv.v1.Admin": {"WhoAmI": unary(self.who_am_i)}}
        server = grpc.aio.server(
            handlers=[grpc.method_handlers_generic_handler(*s) for s in services.items()]
        )
        port = server.add_insecure_port("127.0.0.1:0")
        await server.start()
        self.addAsyncCleanup(server.stop, None)
        self.address = f"127.0.0.1:{port}"
        client = dtkv.aio.Client(self.address, credentials="", timeout=180)
        self.store = (await self.enterAsyncContext(client)).group(1)
        self.client = client

    async def who_am_i(self, _: Any, context: Any) -> bytes:
        self.connections += 1
        await context.send_initial_metadata([("dtkv-cluster-id", "ours")])
        return WhoAmIResponse(owner_prefix=b"prefixed").SerializeToString()

    async def answer(self, request: Any, context: Any) -> Any:
        self.requests.append(request)
        self.metadata = dict(context.invocation_metadata())
        self.seconds_left = context.time_remaining()
        answer = self.answers.pop(0) if self.answers else FORBIDDEN
        if answer is SILENCE:
            self.is_silent.set()
            await asyncio.Event().wait()
        if isinstance(answer, pb.Failure):
            status = Status()
            status.details.add().Pack(answer)
            await context.abort(
                grpc.StatusCode.UNKNOWN, "", (("grpc-status-details-bin", status.SerializeToString()),)
            )
        await context.send_initial_metadata(self.headers)
        return answer.SerializeToString()

    async def watch(self, request: Any, context: Any) -> AsyncIterator[Any]:
        yield await self.answer(request, context)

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
        with mock.patch("dtkv._holds.time") as clock, self.assertRaises(dtkv.Fenced):
            # Each answer takes a whole TTL.
            clock.monotonic = lambda: 60 * len(self.requests)
            await self.store.lock("a", ttl=60, wait=0)

    async def test_a_renewal_names_the_lock_and_notices_an_earlier_grant(self) -> None:
        self.answers = [pb.LockResponse(fencing_token=9), pb.LockResponse(fencing_token=5)]
        self.answers += [pb.OwnedResponse()] * 2
        with mock.patch("dtkv._holds.time") as clock, self.assertRaises(dtkv.Fenced):
            clock.monotonic = lambda: 60 if self.requests else 0
            await self.store.lock("a", ttl=60, wait=0)
        self.assertEqual((type(self.requests[1]), self.requests[1].key), (pb.UpdateLeaseRequest, b"a"))

    async def test_an_owner_that_has_renewed_gets_no_longer_ttl(self) -> None:
        grant = pb.LockResponse(fencing_token=1)
        self.answers = [grant, grant, pb.OwnedResponse()]
        with mock.patch("dtkv._holds.time") as clock:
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

    async def test_a_cache_refuses_reads_after_a_fork(self) -> None:
        def read() -> None:
            with dtkv.Client(self.address, credentials="", timeout=180) as client:
                cache = client.group(1).cache("a")
                self.assertIsNone(cache.get("a.b"))
                with mock.patch("os.getpid", return_value=-1):
                    self.assertRaisesRegex(RuntimeError, "forked", cache.get, "a.b")

        self.answers = [pb.ListResponse(), SILENCE]
        await asyncio.to_thread(read)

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
        self.answers = [FORBIDDEN, pb.Failure(reason="INTERNAL"), pb.Failure(reason="GROUP_NOT_FOUND")]
        for connections in (1, 1, 2, 3):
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
