package dev.dtkv;

import java.lang.System.Logger.Level;
import java.util.Optional;
import java.util.Set;
import java.util.function.Supplier;

/**
 * Finds out when all shards have answered on a stream above the partitions. Its first response comes from none of them.
 * They follow in turn, and then comes a progress mark, which nodes up to 0.24.0 may leave out.
 *
 * <p>If a shard has split since the cursor, that round covers only the writes before the split, and the stream does not
 * say so. A listing shows it, and then the stream must also reach the cursor of that listing.
 */
final class FirstRound {
  // A listing that fails holds the events up until its timeout, so it is not repeated at each response.
  private static final long LISTING_INTERVAL_MS = 10_000;

  private final Supplier<Cursor> listPresent;
  private int shards;
  private int left;
  private Cursor reached;
  private Optional<Cursor> present = Optional.empty();
  private long nextListingAt = Tasks.now();

  FirstRound(Supplier<Cursor> listPresent) {
    this.listPresent = listPresent;
  }

  /** Takes the next response. */
  void record(Update.Events response) {
    if (!(response.cursor().orElse(null) instanceof Cursor.AbovePartitions cursor)) {
      return;
    }
    if (reached == null) {
      shards = cursor.positions().size();
      left = shards;
    } else if (left > 0) {
      left = response.events().isEmpty() ? 0 : left - 1;
    }
    reached = cursor;
  }

  /** May wait for a listing. */
  boolean isComplete() {
    if (reached == null) {
      return true;
    }
    return left == 0 && present().filter(this::hasPassedSplits).isPresent();
  }

  private boolean hasPassedSplits(Cursor goal) {
    return goal.positions().size() <= shards || reached.hasReached(goal, Set.of());
  }

  private Optional<Cursor> present() {
    if (present.isEmpty() && Tasks.now() >= nextListingAt) {
      nextListingAt = Tasks.now() + LISTING_INTERVAL_MS;
      try {
        present = Optional.of(listPresent.get());
      } catch (DtkvException error) {
        Tasks.LOG.log(Level.DEBUG, "cannot check for splits: {0}", error.problem);
      }
    }
    return present;
  }
}
