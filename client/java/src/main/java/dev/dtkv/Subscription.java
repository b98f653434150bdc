package dev.dtkv;

import java.util.concurrent.CompletableFuture;

/** Follows the store in the background until it is closed. */
public interface Subscription extends AutoCloseable {
  /**
   * Returns a future that completes after closing. If the store refuses the watch, for example because
   * the caller's permission to read was revoked, an observer's future fails. A cache keeps running instead.
   */
  CompletableFuture<Void> ended();

  @Override
  void close();
}
