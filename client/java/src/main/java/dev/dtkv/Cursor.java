package dev.dtkv;

import com.google.protobuf.ByteString;
import com.google.protobuf.InvalidProtocolBufferException;
import com.google.protobuf.UnknownFieldSet;
import dev.dtkv.v1.Failure.Reason;
import dev.dtkv.v1.KvGrpc;
import dev.dtkv.v1.ListResponse;
import dev.dtkv.v1.WatchCursor;
import dev.dtkv.v1.WatchEventsRequest;
import dev.dtkv.v1.WatchKeyspaceRequest;
import dev.dtkv.v1.WatchedEvent;
import java.util.HexFormat;
import java.util.List;
import java.util.Optional;
import java.util.Set;

/** Where a watch continues. Its text is the same in the libraries for Go and Python. */
sealed interface Cursor {
  /** Where the changes after a page of a listing begin. */
  static Cursor after(ListResponse page) {
    return page.getWatchCursor().isEmpty() ? new InPartition(page.getIndex() + 1, 0, 0)
        : new AbovePartitions(page.getWatchCursor());
  }

  static Cursor parse(String text) {
    try {
      if (text.matches("k[0-9a-f]+")) {
        return new AbovePartitions(ByteString.copyFrom(HexFormat.of().parseHex(text.substring(1))));
      }
      if (text.matches("\\d+\\.\\d+\\.\\d+")) {
        String[] parts = text.split("\\.");
        return new InPartition(
            Long.parseUnsignedLong(parts[0]), Integer.parseUnsignedInt(parts[1]), Long.parseUnsignedLong(parts[2]));
      }
      throw invalid(text, null);
    } catch (IllegalArgumentException error) {
      throw invalid(text, error);
    }
  }

  private static DtkvException invalid(String text, Throwable cause) {
    String problem = "'%.80s' is no cursor; pass the text that Watch.cursor() has returned".formatted(text);
    return new DidNotHappenException(Reason.INVALID_ARGUMENT, problem, cause);
  }

  String text();

  Feed<Update.Events> open(Target target, List<String> keys);

  /** The cursor after an event that is not the last of its response. {@code end} is the cursor after that response. */
  Cursor past(WatchedEvent event, Cursor end);

  List<Position> positions();

  /** Whether every write before the goal has arrived completely. Shards in {@code unfinished} are in mid-write. */
  default boolean hasReached(Cursor goal, Set<Integer> unfinished) {
    var goals = goal.positions();
    return positions().stream().allMatch(own -> {
      boolean isIndexDone = own.skip() > 0 && !unfinished.contains((int) own.shard());
      long next = isIndexDone ? own.index() + 1 : own.index();
      return goals.stream().filter(own::overlaps).allMatch(other -> next >= other.index());
    });
  }

  /** How far a watch has come in the shard whose number has {@code level} bits. */
  record Position(long shard, long level, long index, long skip) {
    boolean overlaps(Position other) {
      return ((shard ^ other.shard) & ((1L << Math.min(level, other.level)) - 1)) == 0;
    }
  }

  /** A cursor within one partition or numbered group. */
  record InPartition(long index, int skip, long generation) implements Cursor {
    @Override
    public String text() {
      return Long.toUnsignedString(index) + "." + Integer.toUnsignedString(skip) + "."
          + Long.toUnsignedString(generation);
    }

    @Override
    public Feed<Update.Events> open(Target target, List<String> keys) {
      var request = WatchEventsRequest.newBuilder().setGroupId(target.group).addAllKeys(Keys.encodeAll(keys))
          .setCursor(WatchCursor.newBuilder().setIndex(index).setSkip(skip).setGeneration(generation)).build();
      return new Feed<>(target, KvGrpc.getWatchEventsMethod(), request, response -> {
        var at = response.getCursor();
        Cursor next = new InPartition(at.getIndex(), at.getSkip(), at.getGeneration());
        return new Update.Events(response.getEventsList(), 0, List.of(), response.getProgressIntervalMs(),
            response.hasEnd() ? Optional.empty() : Optional.of(next));
      });
    }

    @Override
    public Cursor past(WatchedEvent event, Cursor end) {
      long known = end instanceof InPartition last ? last.generation : generation;
      return new InPartition(event.getIndex(), event.getIndex() == index ? skip + 1 : 1, known);
    }

    @Override
    public List<Position> positions() {
      return List.of(new Position(0, 0, index, skip));
    }
  }

  /** A cursor across the shards of a keyspace. Only nodes create such cursors. */
  record AbovePartitions(ByteString bytes) implements Cursor {
    @Override
    public String text() {
      return "k" + HexFormat.of().formatHex(bytes.toByteArray());
    }

    @Override
    public Feed<Update.Events> open(Target target, List<String> keys) {
      var request = WatchKeyspaceRequest.newBuilder().addAllKeys(Keys.encodeAll(keys)).setCursor(bytes).build();
      return new Feed<>(target, KvGrpc.getWatchKeyspaceMethod(), request, response -> new Update.Events(
          response.getEventsList(), response.getShard(), response.getMissingShardsList(),
          response.getProgressIntervalMs(),
          response.hasEnd() ? Optional.empty() : Optional.of(new AbovePartitions(response.getCursor()))));
    }

    @Override
    public Cursor past(WatchedEvent event, Cursor end) {
      return this;
    }

    /** The numbers of the fields are those in client/contract/src/keyspace/cursor.rs. */
    @Override
    public List<Position> positions() {
      return fields(bytes).getField(1).getLengthDelimitedList().stream().map(AbovePartitions::fields)
          .map(fields -> new Position(number(fields, 1), number(fields, 2), number(fields, 4), number(fields, 5)))
          .toList();
    }

    private static UnknownFieldSet fields(ByteString message) {
      try {
        return UnknownFieldSet.parseFrom(message);
      } catch (InvalidProtocolBufferException error) {
        throw new DidNotHappenException(Reason.INTERNAL, "a node has sent a damaged cursor", error);
      }
    }

    private static long number(UnknownFieldSet fields, int field) {
      return fields.getField(field).getVarintList().stream().findFirst().orElse(0L);
    }
  }
}
