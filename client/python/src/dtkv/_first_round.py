"""Finds out when all shards have answered on a stream above the partitions.

The first response comes from none of them. They follow in turn, and then comes a progress mark. A shard
that has split since the cursor answers only for the time before, and that mark does not wait for its halves.
So the round also lasts until the cursor names no such shard.
"""

import logging
from dataclasses import replace

from dtkv._cursors import positions
from dtkv._errors import Error
from dtkv._target import Target
from dtkv.v1 import kv_pb2 as pb

# Events wait meanwhile.
LOOKUP_SECONDS = 3.0

log = logging.getLogger("dtkv")


async def count_shards(target: Target) -> int:
    """Returns 0 if the node does not say, because a watch must go on without that."""
    try:
        return (await replace(target, timeout=LOOKUP_SECONDS).describe_keyspace()).shards
    except Error as error:
        log.info("cannot check whether %r has split: %s: %s", target.keyspace, error.name, error.detail)
        return 0


class FirstRound:
    def __init__(self, shards: int) -> None:
        """Takes the number of shards that the keyspace has now."""
        self.is_open = True
        self._shards = shards
        self._levels: dict[int, int] = {}
        self._has_split = False
        self._responses = 0

    def record(self, response: pb.WatchKeyspaceResponse) -> None:
        if not self.is_open:
            return
        levels = {position.shard: position.level for position in positions(response.cursor)}
        if levels != self._levels:
            # The stream has begun, or has reached a split.
            self._has_split = bool(self._levels)
            self._levels = levels
        elif not self._has_split_ahead():
            self._responses += 1
            self.is_open = not self._is_last(response)

    def _has_split_ahead(self) -> bool:
        """The child of a shard has its number, plus the bit of its level."""
        return any(shard + (1 << level) < self._shards for shard, level in self._levels.items())

    def _is_last(self, response: pb.WatchKeyspaceResponse) -> bool:
        if self._has_split:
            # One half may answer often while the other starts. The mark for all of them names no shard.
            return not response.events and not response.shard
        # Nodes up to 0.24.0, which never split, leave out the mark while events keep coming.
        return not response.events or self._responses >= len(self._levels)
