package dev.dtkv;

/**
 * Finds out when all shards have answered on a stream above the partitions. Its first response comes from none of them.
 * They follow in turn, and then comes a progress mark, which nodes up to 0.24.0 may leave out.
 */
final class FirstRound {
  private int shards;
  private int left;

  /** Takes the next response. */
  void note(Update.Events response) {
    boolean isOver = shards > 0 && left == 0;
    if (isOver || !(response.cursor().orElse(null) instanceof Cursor.AbovePartitions cursor)) {
      return;
    }
    int present = cursor.positions().size();
    if (present != shards) {
      // The stream has begun, or a shard has split.
      shards = present;
      left = present;
    } else {
      left = response.events().isEmpty() ? 0 : left - 1;
    }
  }

  boolean isOpen() {
    return left > 0;
  }
}
