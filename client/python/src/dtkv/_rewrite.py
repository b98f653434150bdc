"""Detects that a replaced value may have been undone by a restore.

The backup may hold an earlier value of the same owner, which renewals would keep alive forever. The signs of
a restore are a failed renewal attempt, and an index that leaps or decreases.
"""

# After a restore, indexes continue at the time in µs, so they leap by this much for each second since the
# previous restore. If ordinary writes advance them this far between two renewals, that costs one more write.
INDEX_LEAP = 1_000_000


class RewriteCheck:
    def __init__(self) -> None:
        self.was_replaced = False
        self.is_due = False
        """The current value has to be written again."""
        self.highest_index = 0

    def record_failure(self) -> None:
        self.is_due |= self.was_replaced

    def record_index(self, index: int) -> None:
        self.highest_index = max(self.highest_index, index)

    def record_renewal(self, index: int, highest_before: int) -> None:
        """Compares with the highest index from before the request, because a write may overtake a renewal."""
        if not highest_before <= index <= highest_before + INDEX_LEAP:
            self.is_due |= self.was_replaced
            self.highest_index = index
        self.record_index(index)
