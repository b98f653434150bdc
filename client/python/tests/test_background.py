"""Background work outlives any exception, and belongs to no request's trace."""

import asyncio
import errno
from contextvars import ContextVar
from unittest import mock

import loops
from fake_node import SILENCE, TIMEOUT_SECONDS, FakeNodeTest, until

import dtkv
from dtkv._channel import Metadata
from dtkv._connection import Connection
from dtkv._credentials import Tls
from dtkv.v1 import kv_pb2 as pb

GRANT = pb.LockResponse(fencing_token=3)
PUT = pb.WatchedEvent(kind=pb.EVENT_PUT, key=b"a.b", value=b"new")
CHANGE = pb.WatchEventsResponse(events=[PUT], cursor=pb.WatchCursor(index=8))

trace = ContextVar("trace", default="none")


class BackgroundTest(FakeNodeTest):
    async def asyncSetUp(self) -> None:
        await super().asyncSetUp()
        self.renew_at_once()
        self.faults: dict[int, BaseException] = {}
        """Each is raised once, after the node has had so many requests."""
        self.traces: dict[int, str] = {}
        metadata = Connection.metadata

        def intercept(connection: Connection) -> Metadata:
            self.traces[len(self.requests)] = trace.get()
            if fault := self.faults.pop(len(self.requests), None):
                raise fault
            return metadata(connection)

        self.enterContext(mock.patch.object(Connection, "metadata", intercept))

    async def test_a_watch_resumes_from_its_cursor(self) -> None:
        # grpcio raises the second one for a call that was cancelled locally.
        for fault in (KeyError("planted"), asyncio.CancelledError("planted")):
            self.requests.clear()
            self.is_silent.clear()
            self.answers = [pb.ListResponse(index=4), CHANGE, SILENCE]
            self.faults = {1: fault}
            with self.subTest(repr(fault)), self.assertLogs("dtkv", "ERROR") as logs:
                async with self.store.watch("a") as watch:
                    await watch.next()
                    self.assertIsInstance(await watch.next(TIMEOUT_SECONDS), dtkv.Event)
                    await self.is_silent.wait()
                self.assertEqual(self.requests[1].cursor.index, 5)
                self.assertIn("planted", logs.output[0])

    async def test_a_cache_that_fails_within_a_write_is_behind_and_lists_again(self) -> None:
        async def list_again() -> pb.ListResponse:
            problems.append(str(cache.problem))
            return pb.ListResponse(nodes=[pb.Node(key=b"a.b", value=b"new")])

        self.enterContext(mock.patch("dtkv._watches.RELIST_PAUSE_SECONDS", 0))
        problems: list[str] = []
        self.answers = [pb.ListResponse(), CHANGE, list_again, SILENCE]
        async with self.store.cache("a") as cache:
            with (
                mock.patch.object(cache._copy, "_complete_writes", side_effect=[MemoryError(), []]),
                self.assertLogs("dtkv", "ERROR"),
            ):
                await cache._until(lambda: self.is_silent.is_set() or "a.b" in cache, TIMEOUT_SECONDS)
            self.assertEqual((cache.connected, cache["a.b"]), (True, b"new"))
        self.assertIn("MemoryError", problems[0])

    async def test_a_lasting_exception_is_logged_once(self) -> None:
        self.answers = [pb.ListResponse()]
        with (
            mock.patch("dtkv._target.Target.stream", side_effect=KeyError) as stream,
            self.assertLogs("dtkv", "ERROR") as logs,
        ):
            async with self.store.watch("a") as watch:
                await watch.next()
                await until(lambda: stream.call_count >= 3 or watch._has_ended)
        self.assertEqual(len(logs.output), 1)

    async def test_a_renewal_is_tried_again_and_a_failed_release_is_logged(self) -> None:
        self.answers = [GRANT, GRANT]
        self.faults = {1: KeyError("in the renewal"), 2: KeyError("in the release")}
        with self.assertLogs("dtkv", "WARNING") as logs:
            async with self.store.lock("a", ttl=600) as lock:
                await until(lambda: len(self.requests) == 2 or not lock.held)
                self.assertTrue(lock.held)
        self.assertRegex(str(logs.output), "in the renewal.*may stay until its TTL expires.*in the release")

    async def test_a_registration_returns(self) -> None:
        self.answers = [pb.WriteResponse(), pb.WriteResponse(code=pb.NOT_FOUND), pb.WriteResponse()]
        self.answers += [pb.OwnedResponse()]
        self.faults = {2: OSError(errno.EMFILE, "planted")}
        with self.assertLogs("dtkv", "ERROR"):
            async with self.store.register("a", "1", ttl=600) as registration:
                await registration.wait_lost()
                self.assertTrue(await registration.wait_held(TIMEOUT_SECONDS))

    async def test_an_exception_during_the_start_goes_to_the_caller(self) -> None:
        for resource in (self.store.cache("a"), self.store.lock("a")):
            self.faults = {0: KeyError("planted")}
            with self.assertRaisesRegex(KeyError, "planted"):
                await resource

    async def test_an_exception_that_replaces_the_cancellation_does_not_prevent_closing(self) -> None:
        async def follow() -> None:
            has_begun.set()
            try:
                await asyncio.Event().wait()
            finally:
                raise KeyError("planted")

        has_begun = asyncio.Event()
        self.answers = [pb.ListResponse()]
        with (
            mock.patch("dtkv._watches.Follower._follow", side_effect=follow),
            self.assertLogs("dtkv", "ERROR"),
        ):
            async with asyncio.timeout(TIMEOUT_SECONDS), self.store.cache("a"):
                await has_begun.wait()

    async def test_a_lack_of_file_descriptors_is_a_failed_attempt(self) -> None:
        connection = self.client._connection
        connection._credentials.tls = Tls(b"", b"", b"")

        def context(_: Tls) -> None:
            connection._credentials.tls = None
            raise OSError(errno.EMFILE, "planted")

        self.answers = [pb.WriteResponse(index=7)]
        with mock.patch.object(Tls, "context", context):
            self.assertEqual((await self.store.put("a", "1")).index, 7)

    async def test_only_the_acquisition_is_in_the_trace_of_its_caller(self) -> None:
        trace.set("request")
        self.answers = [GRANT, GRANT, pb.OwnedResponse()]
        async with self.store.lock("a", ttl=600):
            await until(lambda: len(self.requests) == 2)
        self.assertEqual((self.traces[0], self.traces[1]), ("request", "none"))

    async def test_a_resumed_watch_is_not_in_the_trace_of_its_caller(self) -> None:
        trace.set("request")
        self.answers = [pb.ListResponse(), CHANGE, SILENCE]
        async with self.store.cache("a"):
            await self.is_silent.wait()
        self.assertEqual((self.traces[0], self.traces[2]), ("request", "none"))


class UvloopBackgroundTest(loops.OnUvloop, BackgroundTest):
    pass
