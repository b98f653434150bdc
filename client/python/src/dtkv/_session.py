"""Assigns sequence numbers to writes, by which the store deduplicates retries."""

import asyncio
import math
import uuid
from collections import OrderedDict

# The store's deduplication cache keeps 1,024 answers per client. Later writes must not evict a retry's.
WINDOW = 512


class Session:
    """One owner of temporary nodes and locks, and the numbers of its writes."""

    def __init__(self) -> None:
        self.id = b""
        self.registered: set[str] = set()
        """The keys at which this owner has had a registration."""
        self.renewed_ttl = math.inf
        """The TTL of its last renewal, which is the shortest."""
        self._next = 1
        self._is_complete: OrderedDict[int, bool] = OrderedDict()
        self._permits = asyncio.Semaphore(WINDOW)

    def identify(self, owner_prefix: bytes) -> bytes:
        """Chooses the id on first use, because only a node knows the prefix."""
        self.id = self.id or owner_prefix + uuid.uuid4().bytes[len(owner_prefix) :]
        return self.id

    @property
    def acknowledged_below(self) -> int:
        return next(iter(self._is_complete), self._next)

    async def take(self, at_least: int = 0) -> int:
        await self._permits.acquire()
        sequence = max(self._next, at_least)
        self._next = sequence + 1
        self._is_complete[sequence] = False
        return sequence

    def complete(self, sequence: int) -> None:
        """Records that this sequence number will not be sent again."""
        self._is_complete[sequence] = True
        while self._is_complete.get(self.acknowledged_below):
            self._is_complete.popitem(last=False)
            self._permits.release()
