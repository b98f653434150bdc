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
  /**
   * This close to its deadline, a renewal has few hedges left, and all of them could reach the node that hangs. So each
   * is sent twice.
   */
  private static final long DOUBLING_MS = 5_000;
  /**
   * A client with this many open streams doubles no hedge. If its link is slow, the copies would take the streams that
   * other renewals need.
   */
  private static final int DOUBLING_STREAMS_MAX = 24;

  private final BooleanSupplier isWanted;
  private final BooleanSupplier isDoubled;
  private final Supplier<Attempt<?, ?>> sendCopy;
  private volatile boolean isOverloaded;

  Hedging(BooleanSupplier isWanted, BooleanSupplier isDoubled, Supplier<Attempt<?, ?>> sendCopy) {
    this.isWanted = isWanted;
    this.isDoubled = isDoubled;
    this.sendCopy = sendCopy;
  }

  static boolean isDoubled(long timeLeft, int openStreams) {
    return timeLeft <= DOUBLING_MS && openStreams < DOUBLING_STREAMS_MAX;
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
    if (isDoubled.getAsBoolean()) {
      sendCopy.get().ended.thenAccept(this::observe);
    }
    sendCopy.get().ended.thenAccept(this::observe);
  }

  /** Stops hedging after OVERLOADED, because copies would burden a store that is already shedding load. */
  private void observe(Failure failure) {
    if (failure.getReason() == Reason.OVERLOADED) {
      isOverloaded = true;
    }
  }
}
