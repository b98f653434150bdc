"""Holds: registrations, locks and leaderships, which a client keeps alive by renewing their TTL."""

import asyncio
import itertools
import logging
import math
import time
from abc import abstractmethod
from contextlib import aclosing, suppress
from dataclasses import replace
from typing import Self

from dtkv import txn
from dtkv._errors import DidNotHappen, Error, FailedAttempt, Fenced, OutcomeUnknown, Taken, Unexpected, check
from dtkv._resource import Resource, Scope
from dtkv._retries import pauses
from dtkv._rewrite import RewriteCheck
from dtkv._session import Session
from dtkv._target import Target
from dtkv._values import Guard, decode, encode, to_ms
from dtkv.v1 import kv_pb2 as pb

TTL_SECONDS_MIN = 0.5
RETRY_SECONDS = 0.5
SPARE_SESSIONS_MAX = 1024
KEYS_OF_SESSION_MAX = 64
VALUE_BYTES_MAX = 1 << 20
# A hold counts as lost after this fraction of its TTL. The rest covers clock drift, and lets the holder stop.
SAFE_TTL_FRACTION = 0.9

log = logging.getLogger("dtkv")


class EnteredTwice(RuntimeError):
    """Another `with` block has this grant."""


class Hold(Resource):
    """Each hold is an owner of its own, so two of one client exclude each other and expire separately."""

    _is_guard_lost = _may_remain = False

    def __init__(self, scope: Scope, target: Target, key: str, ttl: float, wait: float | None) -> None:
        if not TTL_SECONDS_MIN <= ttl < math.inf:
            raise ValueError(f"a TTL that is renewed lasts at least {TTL_SECONDS_MIN} seconds, not {ttl}")
        super().__init__(scope, key)
        self._ttl = ttl
        # A group keeps at most 65,536 sessions, each for an hour, so reuse those that own nothing any more.
        spare = target.spare_sessions.pop() if target.spare_sessions else None
        session = spare if spare and self._fits(spare) else Session()
        self._target = replace(target, session=session, guard=None, reason="")
        self._wait = math.inf if wait is None else wait
        self._renewed = -math.inf
        # A new value must not overtake another write of it, or the release.
        self._writing = asyncio.Lock()
        self._rewrite_check = RewriteCheck()
        self._rewriter: asyncio.Task[None] | None = None
        self.losses = 0
        """How often it has been lost."""

    @property
    def held(self) -> bool:
        """Turns False before the TTL can have run out, even if the event loop is blocked."""
        return not self._has_ended and not self._is_inherited and self._time_left() > 0

    async def wait_lost(self, timeout: float | None = None) -> bool:
        """Waits until it is lost or closed. Returns False if it is still held after `timeout` seconds."""
        losses = self.losses
        return await self._until(lambda: self.losses > losses or not self.held, timeout)

    @abstractmethod
    async def _take(self) -> None:
        """Makes one attempt to acquire the hold."""

    @abstractmethod
    async def _extend(self, timeout: float) -> float | None:
        """Returns when the confirmed request was sent, or None if the hold is gone.

        The request names what it renews, because a restore brings back earlier holds.
        """

    async def _write_value(self) -> None:
        """Writes the current value, if the hold has one. The caller holds `_writing`."""

    def _fits(self, spare: Session) -> bool:
        # A late renewal of an earlier hold must not shorten this one.
        return self._ttl <= spare.renewed_ttl

    async def _wait_to_retry(self, seconds: float) -> None:
        await asyncio.sleep(min(seconds, RETRY_SECONDS))

    async def _start(self) -> Self:
        try:
            return await super()._start()
        except DidNotHappen as error:
            if error.name == "CLOSED" and self._may_remain:
                raise OutcomeUnknown(error.name, f"{self._key!r} may stay taken until it expires") from None
            raise

    async def _run(self) -> None:
        await self._acquire()
        raise await self._keep()

    async def _acquire(self) -> None:
        deadline, is_waiting = time.monotonic() + self._wait, False
        while True:
            sent = time.monotonic()
            try:
                await self._take()
                # A late answer says little about the present, so renew until one arrives promptly.
                confirm_by = time.monotonic() + self._target.timeout
                while time.monotonic() > sent + self._ttl / 3:
                    sent = await self._renew(confirm_by - time.monotonic())
                self._renewed = sent
                return self._publish()
            except Fenced:
                if self._is_guard_lost:
                    raise
                await self._drop()
                if time.monotonic() >= deadline:
                    raise
            except Error as error:
                if isinstance(error, Taken) and not is_waiting:
                    log.log(logging.WARNING if error.name == "NOT_OWNER" else logging.DEBUG, error.detail)
                    is_waiting = True
                # Keep waiting through an outage, but only if the store has answered before.
                is_retryable = isinstance(error, Taken) or (is_waiting and error.transient)
                if not is_retryable or time.monotonic() >= deadline:
                    raise
                await self._wait_to_retry(min(sent + self._ttl / 3, deadline) - time.monotonic())

    async def _keep(self) -> Error:
        """Renews the hold until it is lost, and returns the cause."""
        try:
            while True:
                await asyncio.sleep(self._renewed + self._ttl / 3 - time.monotonic())
                sent = await self._renew_in_time()
                if not self.held:
                    raise DidNotHappen("TIMEOUT", "the renewal was confirmed too late", True)
                self._renewed = sent
                self._rewrite_if_due()
        except Error as error:
            log.warning("lost %r: %s: %s", self._key, error.name, error.detail)
            self._renewed = -math.inf
            self.losses += 1
            self._notify()
            return error
        finally:
            if self._rewriter:
                self._rewriter.cancel()

    def _rewrite_if_due(self) -> None:
        """Starts the rewrite as a task, because a store that throttles writes still accepts renewals."""
        is_running = self._rewriter and not self._rewriter.done()
        if self._rewrite_check.is_due and not is_running:
            self._rewriter = asyncio.create_task(self._rewrite())

    async def _rewrite(self) -> None:
        """Writes the current value again. After a failure, the next renewal restarts this."""
        async with self._writing:
            self._rewrite_check.is_due = False
            try:
                await self._supervised(self._write_value())
            except Error as error:
                self._rewrite_check.is_due = True
                log.warning("cannot write the value of %r again: %s: %s", self._key, error.name, error.detail)

    async def _renew_in_time(self) -> float:
        """Renews, and retries after unexpected exceptions. `_renew` itself retries only failed calls."""
        backoff = pauses()
        while True:
            try:
                return await self._supervised(self._renew(self._time_left()))
            except Unexpected:
                pause = next(backoff)
                if pause >= self._time_left():
                    raise
            await asyncio.sleep(pause)

    async def _renew(self, timeout: float) -> float:
        """Returns the time from which the TTL counts."""
        self._target.session.renewed_ttl = self._ttl
        sent = await self._extend(timeout)
        if sent is None:
            raise Fenced("FENCED", f"{self._key!r} has expired or was removed")
        return sent

    async def _extend_node(self, key: str, timeout: float) -> float | None:
        request = pb.UpdateTtlRequest(key=encode(key), ttl_ms=to_ms(self._ttl))
        highest_index = self._rewrite_check.highest_index
        on_failure = self._rewrite_check.record_failure
        response, sent = await self._target.renew("UpdateTtl", request, pb.WriteResponse, timeout, on_failure)
        check(response.code, f"renew {key!r}", pb.NOT_FOUND, pb.NOT_OWNER, pb.NOT_TEMP_NODE)
        self._rewrite_check.record_renewal(response.index, highest_index)
        return sent if response.code == pb.SUCCESS else None

    async def _drop(self) -> None:
        # The drop is numbered, so the store also refuses late retries of this owner's earlier writes.
        target = replace(self._target, partition=self._key, timeout=min(self._ttl, self._target.timeout))
        check((await target.write("DropOwner", pb.DropOwnerRequest(), pb.OwnedResponse)).code, "release it")

    async def _release(self) -> None:
        if not self._target.session.id:
            return
        try:
            async with self._writing:
                await self._drop()
        except Exception as cause:
            error = cause if isinstance(cause, Error) else self._unexpected(cause)
            self._may_remain = True
            level = logging.WARNING if self._is_ready else logging.DEBUG
            log.log(level, "%r may stay until its TTL expires: %s: %s", self._key, error.name, error.detail)
        else:
            if len(self._target.spare_sessions) < SPARE_SESSIONS_MAX:
                self._target.spare_sessions.append(self._target.session)

    def _time_left(self) -> float:
        return self._renewed + self._ttl * SAFE_TTL_FRACTION - time.monotonic()


class Registration(Hold):
    """A temporary value that renews itself. After a loss, it registers again as soon as the key is free."""

    def __init__(self, scope: Scope, target: Target, put: pb.PutRequest, wait: float | None) -> None:
        super().__init__(scope, target, decode(put.key), put.ttl_ms / 1000, wait)
        self._request, self._guard = put, target.guard
        self._target.session.registered.add(self._key)

    async def wait_held(self, timeout: float | None = None) -> bool:
        """Waits until it is registered again. Returns False after `timeout` seconds, or once it is closed."""
        await self._until(lambda: self.held, timeout)
        return self.held

    async def set(self, value: str | bytes) -> None:
        """Replaces the value, also for registering again after a loss, unless the store refuses it.

        The refusal `Taken` does not count as one here.
        """
        request = pb.PutRequest()
        request.CopyFrom(self._request)
        request.value = encode(value)
        # Validate here, because during an outage no node would, and registering again could never succeed.
        if len(request.value) > VALUE_BYTES_MAX:
            check(pb.VALUE_TOO_LONG, f"set {self._key!r}")
        if not request.value and not request.allow_empty:
            check(pb.INVALID_VALUE, f"set {self._key!r}")
        self._check_running()
        async with self._writing:
            self._check_running()
            previous, self._request = self._request, request
            try:
                await self._write_value()
            except DidNotHappen as error:
                if not error.transient and not isinstance(error, Taken):
                    self._request = previous
                raise
            finally:
                self._rewrite_check.was_replaced |= self._request is request

    def _fits(self, spare: Session) -> bool:
        # A restore could bring back this owner's earlier value at this key, to be mistaken for this one.
        is_new = self._key not in spare.registered and len(spare.registered) < KEYS_OF_SESSION_MAX
        return is_new and super()._fits(spare)

    async def _take(self) -> None:
        async with self._writing:
            await self._write_value()

    async def _write_value(self) -> None:
        target = replace(self._target, guard=self._guard)
        response = await target.write("Put", self._request, pb.WriteResponse)
        self._is_guard_lost = response.code == pb.FENCED
        check(response.code, f"register {self._key!r}", pb.SUCCESS_OVERWRITE)
        self._rewrite_check.record_index(response.index)

    async def _extend(self, timeout: float) -> float | None:
        return await self._extend_node(self._key, timeout)

    async def _run(self) -> None:
        await self._acquire()
        self._wait = math.inf
        while True:
            await self._keep()
            while not self.held:
                try:
                    await self._supervised(self._acquire())
                except Error as error:
                    log.warning("%r is still not registered: %s: %s", self._key, error.name, error.detail)
                    await asyncio.sleep(RETRY_SECONDS if error.transient else self._ttl / 3)


class Lock(Hold):
    """One grant of a lock, which renews itself. Once it is lost, it stays lost."""

    token = 0
    """The fencing token, which is higher for every grant."""
    _queued_index = 0

    def __init__(self, scope: Scope, target: Target, key: str, ttl: float, wait: float | None) -> None:
        super().__init__(scope, target, key, ttl, wait)
        self._entries = itertools.count()

    async def __aenter__(self) -> Self:
        self._enter()
        return await super().__aenter__()

    def _enter(self) -> None:
        """Any thread may call this."""
        # If a grant were shared like an `asyncio.Lock`, it would let all its users in at once.
        if next(self._entries):
            raise EnteredTwice("a grant is for one `with` block; call lock() or elect() for each block")
        if self._is_inherited or (self._has_ended and not self._error):
            self._check_running()

    @property
    def guard(self) -> Guard:
        """For `Store.guarded`."""
        return Guard(self._key, self.token)

    async def _take(self) -> None:
        hold_ms = to_ms(self._ttl)
        request = pb.TryLockRequest(
            key=encode(self._key), hold_ms=hold_ms, wait_ms=hold_ms if self._wait else 0
        )
        response = await self._target.write("TryLock", request, pb.LockResponse)
        while response.code == pb.PARENT_DIR_NOT_EXISTS:
            parent = self._key.rpartition(".")[0]
            made = await self._target.write(
                "Mkdir", txn.mkdir(parent, create_parents=True).mkdir, pb.WriteResponse
            )
            check(made.code, f"create {parent!r}", pb.DIR_EXISTS)
            response = await self._target.write("TryLock", request, pb.LockResponse)
        self._queued_index = response.index
        check(response.code, f"lock {self._key!r}", pb.LOCK_BY_SELF)
        self.token = response.fencing_token

    async def _extend(self, timeout: float) -> float | None:
        # Without a guard, which would need the right to read.
        request = pb.UpdateLeaseRequest(key=encode(self._key), hold_ms=to_ms(self._ttl))
        on_failure = self._rewrite_check.record_failure
        response, sent = await self._target.renew(
            "UpdateLease", request, pb.LockResponse, timeout, on_failure
        )
        check(response.code, f"renew {self._key!r}", pb.NOT_FOUND, pb.LOCK_BY_OTHER, pb.NOT_LOCK_NODE)
        is_same_grant = response.code == pb.SUCCESS and response.fencing_token == self.token
        return sent if is_same_grant else None

    async def _wait_to_retry(self, seconds: float) -> None:
        entry = pb.WatchedKey(key=encode(f"{self._key}.{self._target.session.id.hex()}"))
        request = pb.WatchStateRequest(group_id=self._target.group, keys=[entry])
        responses = self._target.stream("WatchState", request, pb.WatchStateResponse)
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds), aclosing(responses):
                try:
                    async for response in responses:
                        if any(self._has_left_queue(state) for state in response.states):
                            return
                except FailedAttempt:
                    await asyncio.sleep(RETRY_SECONDS)

    def _has_left_queue(self, entry: pb.WatchedState) -> bool:
        # An entry ends with its fencing token, which is 0 while it waits. A replica may lag.
        return any(entry.value[-8:]) if entry.exists else entry.index > self._queued_index


class Leadership(Lock):
    """The lock `KEY.lock` of an election, together with the leader's value in `KEY.leader-TOKEN`."""

    _announced = ""

    def __init__(
        self, scope: Scope, target: Target, key: str, value: bytes, ttl: float, wait: float | None
    ) -> None:
        _check_candidate(value)
        super().__init__(scope, target, f"{key}.lock", ttl, wait)
        self._election, self._value = key, value

    async def proclaim(self, value: str | bytes) -> None:
        """Replaces the leader's value without a new election. Raises `Fenced` if the leadership is lost."""
        _check_candidate(encode(value))
        self._check_leading()
        async with self._writing:
            self._check_leading()
            previous, self._value = self._value, encode(value)
            try:
                await self._write_value()
            except DidNotHappen:
                self._value = previous
                raise
            finally:
                self._rewrite_check.was_replaced |= self._value != previous

    def _check_leading(self) -> None:
        if not self._error:
            self._check_running()
        if not self.held:
            raise Fenced("FENCED", f"the leadership of {self._election!r} is lost; call elect() again")

    async def _take(self) -> None:
        await super()._take()
        node = f"{self._election}.leader-{self.token}"
        if self._announced not in ("", node):
            # Remove the node of an earlier, expired grant, so that it does not show a leader.
            removed = await self._target.write("Remove", txn.remove(self._announced).remove, pb.WriteResponse)
            check(removed.code, f"remove {self._announced!r}", pb.NOT_FOUND)
        self._announced = node
        await self._write_value()

    async def _write_value(self) -> None:
        request = txn.put(self._announced, self._value, ttl=self._ttl).put
        response = await replace(self._target, guard=self.guard).write("Put", request, pb.WriteResponse)
        check(response.code, f"lead {self._election!r}", pb.SUCCESS_OVERWRITE)
        self._rewrite_check.record_index(response.index)

    async def _extend(self, timeout: float) -> float | None:
        deadline = time.monotonic() + timeout
        sent = await super()._extend(timeout)
        if sent is None or await self._extend_node(self._announced, deadline - time.monotonic()) is None:
            return None
        # The lock was renewed first, so it expires first.
        return sent


def _check_candidate(value: bytes) -> None:
    if not value:
        raise ValueError("a candidate needs a value that is not empty, such as its address")
