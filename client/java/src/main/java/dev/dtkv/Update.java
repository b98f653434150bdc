package dev.dtkv;

import dev.dtkv.v1.WatchedEvent;
import java.util.List;
import java.util.Optional;

/** What a {@link Tracker} learns in one step. */
sealed interface Update {
  /** A listing. Its pages may have been read at different moments, from the cursor up to the goal. */
  record State(List<Node> nodes, long firstIndex, Cursor cursor, Cursor goal) implements Update {}

  /** One response of a stream. Without a cursor, the nodes lack the next change, and a listing follows. */
  record Events(List<WatchedEvent> events, int shard, List<Integer> missing, int interval, Optional<Cursor> cursor)
      implements Update {}
}
