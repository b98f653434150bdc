package dev.dtkv;

import java.util.concurrent.CompletableFuture;

/** Follows the store in the background until it is closed. */
public interface Subscription extends AutoCloseable {
  /** Completes after closing, or exceptionally after a permanent failure such as a lost right. */
  CompletableFuture<Void> ended();

  @Override
  void close();
}
