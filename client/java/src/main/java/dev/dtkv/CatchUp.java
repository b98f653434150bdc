package dev.dtkv;

import static java.util.concurrent.CompletableFuture.completedFuture;

import java.util.Optional;
import java.util.Set;

/**
 * Decides when a cache is current again after an interruption. A resumed stream does not say where its backlog ends. So
 * a linearizable read fetches the store's indexes as a goal, and the cache is behind until it has applied all events up
 * to them.
 *
 * <p>The read runs off the cache's thread, so that a failing or hanging read delays no events.
 */
final class CatchUp {
  private final Tracker tracker;
  private volatile Optional<String> problem = Optional.empty();
  // Counts listings and interruptions. A goal is valid only if none has happened during its read.
  private long epoch;
  private boolean needsRead;
  private Optional<Cursor> goal = Optional.empty();
  private Cursor reached;
  private Set<Integer> unfinishedShards;

  CatchUp(Tracker tracker) {
    this.tracker = tracker;
  }

  /** Why the cache is behind; empty once it has caught up. */
  Optional<String> problem() {
    return problem;
  }

  synchronized void interrupt(String cause) {
    beginEpoch(Optional.of(cause));
  }

  synchronized void end() {
    beginEpoch(Optional.empty());
  }

  private void beginEpoch(Optional<String> cause) {
    epoch++;
    needsRead = cause.isPresent();
    goal = Optional.empty();
    problem = cause;
  }

  /** Records the position after a response. Call this only while the stream has all shards. */
  synchronized void advance(Cursor cursor, Set<Integer> unfinished) {
    reached = cursor;
    unfinishedShards = unfinished;
    if (needsRead) {
      needsRead = false;
      readAfter(0, epoch, 0);
    }
    checkGoal();
  }

  private void readAfter(long delay, long readEpoch, int failures) {
    var cursor = reached;
    Tasks.after(delay, () -> {
      if (isWanted(readEpoch)) {
        // Within a stage, an exception of an interceptor counts as a failure of the read.
        var read = completedFuture(cursor).thenCompose(tracker::readGoal);
        read.whenComplete((found, error) -> recordRead(readEpoch, failures, found, error));
      }
    });
  }

  private synchronized boolean isWanted(long readEpoch) {
    return readEpoch == epoch && !tracker.isClosed();
  }

  private synchronized void recordRead(long readEpoch, int failures, Cursor found, Throwable error) {
    if (!isWanted(readEpoch)) {
      return;
    }
    if (error == null) {
      goal = Optional.of(found);
      checkGoal();
    } else {
      problem = Optional.of(Tasks.describe(error));
      readAfter(Tasks.backoff(failures), readEpoch, failures + 1);
    }
  }

  private void checkGoal() {
    if (goal.isPresent() && reached.hasReached(goal.get(), unfinishedShards)) {
      end();
    }
  }
}
