package dev.dtkv;

import dev.dtkv.v1.Failure;
import dev.dtkv.v1.Failure.Reason;
import java.util.concurrent.CompletableFuture;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;

/**
 * Hedged requests for one renewal. A proxy chooses a node for each call, and a TTL leaves time for few attempts in a
 * row, so one node that hangs would cost locks. A silent attempt therefore gets a copy beside it every second.
 */
final class Hedging {
  private static final long INTERVAL_MS = 1_000;

  private final BooleanSupplier isWanted;
  private final Supplier<Attempt<?, ?>> sendCopy;
  private volatile boolean isOverloaded;

  Hedging(BooleanSupplier isWanted, Supplier<Attempt<?, ?>> sendCopy) {
    this.isWanted = isWanted;
    this.sendCopy = sendCopy;
  }

  /** Hedges an attempt until it ends, or until its retry is due. */
  void cover(Attempt<?, ?> attempt, long timeout) {
    attempt.ended.thenAccept(this::observe);
    schedule(attempt.ended, Tasks.now() + timeout);
  }

  private void schedule(CompletableFuture<Failure> ended, long deadline) {
    if (Tasks.now() + INTERVAL_MS < deadline) {
      Tasks.after(INTERVAL_MS, () -> hedge(ended, deadline));
    }
  }

  private void hedge(CompletableFuture<Failure> ended, long deadline) {
    if (ended.isDone() || isOverloaded || !isWanted.getAsBoolean()) {
      return;
    }
    schedule(ended, deadline);
    sendCopy.get().ended.thenAccept(this::observe);
  }

  /** Stops hedging after OVERLOADED, because copies would burden a store that is already shedding load. */
  private void observe(Failure failure) {
    if (failure.getReason() == Reason.OVERLOADED) {
      isOverloaded = true;
    }
  }
}
