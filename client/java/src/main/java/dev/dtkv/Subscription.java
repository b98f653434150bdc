package dev.dtkv;

import java.util.concurrent.CompletableFuture;

/** Follows the store in the background until it is closed. */
public interface Subscription extends AutoCloseable {
  /**
   * Completes after closing. For an observer, it fails after a refusal such as a lost right, whereas a cache goes on.
   */
  CompletableFuture<Void> ended();

  @Override
  void close();
}
