"""Hedged requests, for renewals.

A proxy may choose a node for each call, and a renewal has time for only two attempts that hang. So silence
starts a further attempt beside the earlier ones.
"""

import asyncio
import time
from collections.abc import Callable, Coroutine
from typing import Any

from dtkv._connection import Connection
from dtkv._errors import Error, FailedAttempt
from dtkv._retries import Retries

HEDGE_SECONDS = 1.0
# This close to its deadline, a renewal has few hedges left, and all of them could reach the node that hangs.
# So each is sent twice.
DOUBLING_SECONDS = 5.0
# A client with this many open streams doubles no hedge. If its link is slow, the copies would take the
# streams that other renewals need.
DOUBLING_STREAMS_MAX = 24


async def hedged[T](
    attempt: Callable[[], Coroutine[Any, Any, T]], retries: Retries, connection: Connection
) -> tuple[T, float]:
    """Returns the first answer, and when its attempt began. Raises once all attempts have failed."""
    began: dict[asyncio.Task[T], float] = {}
    pending: set[asyncio.Task[T]] = set()
    refusal: Error | None = None

    def begin() -> None:
        now = time.monotonic()
        task = asyncio.create_task(attempt())
        began[task] = now
        pending.add(task)

    def may_hedge() -> bool:
        return not refusal and not retries.was_overloaded and retries.time_left > 0

    def is_doubled() -> bool:
        return retries.time_left <= DOUBLING_SECONDS and connection.open_streams < DOUBLING_STREAMS_MAX

    begin()
    try:
        while True:
            due = max(began.values()) + HEDGE_SECONDS
            timeout = due - time.monotonic() if may_hedge() else None
            done, _ = await asyncio.wait(pending, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                pending.remove(task)
                try:
                    return task.result(), began[task]
                except (FailedAttempt, Error) as failure:
                    if isinstance(failure, Error):
                        refusal = failure
                    if not pending:
                        raise refusal or failure from None
            if not done and may_hedge():
                begin()
                if is_doubled():
                    begin()
    finally:
        for task in pending:
            task.cancel()
        await asyncio.gather(*pending, return_exceptions=True)
