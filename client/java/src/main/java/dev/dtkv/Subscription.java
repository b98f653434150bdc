package dev.dtkv;

import java.util.concurrent.CompletableFuture;

/** Follows the store in the background until it is closed. */
public interface Subscription extends AutoCloseable {
  /** Completes after closing. That of an observer fails after a refusal, such as a lost right; a cache goes on. */
  CompletableFuture<Void> ended();

  @Override
  void close();
}
