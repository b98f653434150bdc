"""A node on the server of grpcio, which gives the answers that a test has queued."""

import asyncio
import unittest
from collections.abc import AsyncIterator, Callable
from typing import Any
from unittest import mock

import grpc
from google.rpc.status_pb2 import Status

import dtkv
from dtkv.v1 import kv_pb2 as pb
from dtkv.v1.admin_pb2 import Keyspace, WhoAmIResponse

UNKNOWN = pb.Failure(reason=pb.Failure.TIMEOUT, outcome_unknown=True)
FORBIDDEN = pb.Failure(reason=pb.Failure.FORBIDDEN)
EXPIRED = pb.WriteResponse(code=pb.SESSION_EXPIRED, lowest_sequence=70)
SILENCE = None
TIMEOUT_SECONDS = 60


def details_of(failure: pb.Failure) -> bytes:
    status = Status()
    status.details.add().Pack(failure)
    details: bytes = status.SerializeToString()
    return details


async def abort(context: Any, failure: pb.Failure) -> None:
    await context.abort(grpc.StatusCode.UNKNOWN, "", (("grpc-status-details-bin", details_of(failure)),))


async def until(condition: Callable[[], object]) -> None:
    async with asyncio.timeout(TIMEOUT_SECONDS):
        while not condition():
            await asyncio.sleep(0.005)


class FakeNodeTest(unittest.IsolatedAsyncioTestCase):
    options: tuple[tuple[str, int], ...] = ()
    keeps_streams_open = False
    """If unset, a stream within a partition ends after its first response."""

    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        # On a slow machine, an unplanned retry would take the next answer.
        self.enterContext(mock.patch("dtkv._target.ATTEMPT_SECONDS", 60))
        self.enterContext(mock.patch("dtkv._connection.STAGGER_SECONDS", 60))
        self.enterContext(mock.patch("dtkv._hedging.HEDGE_SECONDS", 60))
        self.answers: list[Any] = []
        self.requests: list[Any] = []
        self.keyspace_answer = Keyspace(partition_depth=2)
        self.connections = 0
        self.connections_without_route: set[int] = set()
        self.headers: list[tuple[str, str]] = []
        self.is_silent = asyncio.Event()
        self.further_responses: asyncio.Queue[Any] = asyncio.Queue()
        self.has_watched = False
        self.goals: asyncio.Queue[Any] = asyncio.Queue()
        """Answers for the reads of resumed watches, which run beside their streams."""
        self.goal_reads = 0
        unary, stream = grpc.unary_unary_rpc_method_handler, grpc.unary_stream_rpc_method_handler
        names = (
            "Put",
            "Get",
            "Remove",
            "BatchPut",
            "BatchRemove",
            "List",
            "TryLock",
            "UpdateLease",
            "UpdateTtl",
            "DropOwner",
        )
        calls: Any = {name: unary(self.answer, getattr(pb, f"{name}Request").FromString) for name in names}
        calls["WatchEvents"] = stream(self.watch, pb.WatchEventsRequest.FromString)
        calls["WatchKeyspace"] = stream(self.watch_keyspace, pb.WatchKeyspaceRequest.FromString)
        admin: Any = {"WhoAmI": unary(self.who_am_i), "GetKeyspace": unary(self.keyspace)}
        services = {"dtkv.v1.Kv": calls, "dtkv.v1.Admin": admin}
        self.server = server = grpc.aio.server(
            handlers=[grpc.method_handlers_generic_handler(*s) for s in services.items()]
        )
        port = server.add_insecure_port("127.0.0.1:0")
        await server.start()
        self.addAsyncCleanup(server.stop, None)
        self.address = f"127.0.0.1:{port}"
        client = dtkv.aio.Client(self.address, credentials="", timeout=180, channel_options=self.options)
        self.store = (await self.enterAsyncContext(client)).group(1)
        self.client = client

    def renew_at_once(self) -> None:
        """Skips the wait for the first renewal, because a short TTL could expire on a slow machine."""

        async def sleep(seconds: float) -> None:
            if patched.sleep.call_count > 1:
                await asyncio.sleep(seconds)

        patched = self.enterContext(mock.patch("dtkv._holds.asyncio", wraps=asyncio))
        patched.sleep = mock.Mock(side_effect=sleep)

    async def who_am_i(self, _: Any, context: Any) -> bytes:
        self.connections += 1
        if self.connections in self.connections_without_route:
            await context.abort(grpc.StatusCode.UNIMPLEMENTED, "from a proxy")
        await context.send_initial_metadata([("dtkv-cluster-id", "ours")])
        return WhoAmIResponse(owner_prefix=b"prefixed").SerializeToString()

    async def keyspace(self, _: Any, context: Any) -> bytes:
        return self.keyspace_answer.SerializeToString()

    async def answer(self, request: Any, context: Any) -> Any:
        if self.has_watched and (isinstance(request, pb.GetRequest) or getattr(request, "limit", 0) == 1):
            self.goal_reads += 1
            return await self.send(await self.goals.get(), context)
        self.has_watched |= isinstance(request, pb.WatchEventsRequest | pb.WatchKeyspaceRequest)
        self.requests.append(request)
        self.metadata = dict(context.invocation_metadata())
        self.seconds_left = context.time_remaining()
        return await self.send(self.answers.pop(0) if self.answers else FORBIDDEN, context)

    async def send(self, answer: Any, context: Any) -> Any:
        if callable(answer):
            answer = await answer()
        if answer is SILENCE:
            self.is_silent.set()
            await asyncio.Event().wait()
        if isinstance(answer, grpc.StatusCode):
            await context.abort(answer, "from a proxy")
        if isinstance(answer, pb.Failure):
            await abort(context, answer)
        await context.send_initial_metadata(self.headers)
        return answer.SerializeToString()

    async def watch(self, request: Any, context: Any) -> AsyncIterator[Any]:
        if self.keeps_streams_open:
            async for response in self.watch_keyspace(request, context):
                yield response
        else:
            yield await self.answer(request, context)

    async def watch_keyspace(self, request: Any, context: Any) -> AsyncIterator[Any]:
        # A stream that is not cancelled yet must not take responses from the queue of the next one.
        responses = self.further_responses
        yield await self.answer(request, context)
        while True:
            yield (await responses.get()).SerializeToString()
