package dev.dtkv;

import static java.util.concurrent.CompletableFuture.completedFuture;

import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;

/** A cancellable wait: one thread waits for futures, and any other can end that wait by closing. */
final class Waiter {
  private volatile CompletableFuture<?> awaited = completedFuture(null);
  private volatile boolean isClosed;

  <T> T await(CompletableFuture<T> future) {
    awaited = future;
    if (isClosed) {
      future.cancel(false);
    }
    try {
      return Tasks.await(future);
    } catch (CancellationException closed) {
      throw DidNotHappenException.closed();
    }
  }

  boolean isClosed() {
    return isClosed;
  }

  void close() {
    isClosed = true;
    awaited.cancel(false);
  }
}
