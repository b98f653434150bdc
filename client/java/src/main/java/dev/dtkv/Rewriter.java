package dev.dtkv;

import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;

/**
 * Writes a replaced value again after a restore. The backup may hold an earlier value of the same owner, which renewals
 * would keep alive forever. The signs of a restore are a failed renewal attempt, and an index that leaps or decreases.
 *
 * <p>The write runs concurrently with the renewals, because a store that throttles writes still accepts renewals.
 */
final class Rewriter {
  // After a restore, indexes continue at the time in microseconds, so they leap by this much for each second since the
  // previous restore. If ordinary writes advance them this far between two renewals, that costs only one more write.
  private static final long INDEX_LEAP = 1_000_000;

  private final Owner owner;
  // Writes the current value. Null if that was never replaced.
  private volatile Supplier<CompletableFuture<Long>> write;
  private long highestIndex;
  private boolean isDue;
  private boolean isRunning;

  Rewriter(Owner owner) {
    this.owner = owner;
  }

  void recordReplacement(Supplier<CompletableFuture<Long>> writeNewValue) {
    write = writeNewValue;
  }

  synchronized void recordFailure() {
    isDue = true;
  }

  synchronized void recordIndex(long index) {
    highestIndex = Math.max(highestIndex, index);
  }

  synchronized long highestIndex() {
    return highestIndex;
  }

  /** Compares with the highest index from before the request, because a write may overtake a renewal. */
  synchronized void recordRenewal(long index, long highestBefore) {
    if (index < highestBefore || index > highestBefore + INDEX_LEAP) {
      isDue = true;
      highestIndex = index;
    }
    recordIndex(index);
    if (isRunning) {
      return;
    }
    isRunning = isDue && write != null;
    isDue = false;
    if (isRunning) {
      // Another thread, because the owner's monitor must not be taken under this one.
      Tasks.after(0, this::rewrite);
    }
  }

  private void rewrite() {
    // Reads the field only when the queued step runs, so that it cannot undo a later value.
    owner.enqueue(() -> write.get()).whenComplete((sentAt, error) -> {
      finish(error != null);
      if (error != null && !owner.isReleased()) {
        Tasks.warn("cannot write the value of " + owner.key + " again; still trying", Tasks.unwrap(error));
      }
    });
  }

  /** After a failure, the next renewal starts another write. */
  private synchronized void finish(boolean hasFailed) {
    isDue |= hasFailed;
    isRunning = false;
  }
}
