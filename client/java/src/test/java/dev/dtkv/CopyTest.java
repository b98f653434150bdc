package dev.dtkv;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.EventKind;
import dev.dtkv.v1.WatchedEvent;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

class CopyTest {
  private final Copy copy = new Copy();

  @Test
  void eachShardShowsItsWriteOnceThatIsWhole() {
    list("1.0.0", "1.0.0");
    assertFalse(receive(0, "1.1.0", put("a", true)));
    assertTrue(receive(1, "1.1.0", put("b", false), put("c", true)));
    assertEquals(Set.of("b"), copy.snapshot().keySet());
    assertTrue(receive(0, "2.0.0", put("lock", false).setLock(true)));
    assertEquals(Set.of("a", "b"), copy.snapshot().keySet());
  }

  @Test
  void newListingStaysHiddenUntilTheWatchHasPassedItsLastPage() {
    list("1.0.0", "1.0.0", "old");
    receive(0, "1.1.0", put("dropped", true));
    assertFalse(list("5.0.0", "8.0.0", "listed"));
    assertFalse(receive(0, "6.1.0", put("a", false)));
    assertFalse(receive(0, "7.1.0", put("b", true)));
    assertEquals(Set.of("old"), copy.snapshot().keySet());
    assertTrue(receive(0, "7.2.0", put("c", false)));
    assertEquals(Set.of("listed", "a", "b", "c"), copy.snapshot().keySet());
  }

  @Test
  void listingIsShownAlthoughALaterWriteIsUnfinished() {
    list("5.0.0", "6.0.0", "listed");
    assertTrue(receive(0, "6.1.0", put("a", false), put("later", true)));
    assertEquals(Set.of("listed", "a"), copy.snapshot().keySet());
  }

  @Test
  void shardMustReachTheGoalsOfBothItsHalves() {
    // Shard 0 at index 5 and shard 1 at index 9, after a split.
    var goal = Cursor.parse("k" + "0a0410012005" + "0a06080110012009");
    assertFalse(Cursor.parse("k0a022008").hasReached(goal, Set.of()));
    assertTrue(Cursor.parse("k0a022009").hasReached(goal, Set.of()));
    assertTrue(goal.hasReached(goal, Set.of()));
  }

  private boolean list(String cursor, String goal, String... keys) {
    var nodes = Stream.of(keys).map(key -> Node.of(dev.dtkv.v1.Node.newBuilder().setKey(Keys.encode(key)).build()));
    return copy.apply(new Update.State(nodes.toList(), 0, Cursor.parse(cursor), Cursor.parse(goal)));
  }

  private boolean receive(int shard, String cursor, WatchedEvent.Builder... events) {
    var built = Stream.of(events).map(WatchedEvent.Builder::build).toList();
    return copy.apply(new Update.Events(built, shard, List.of(), 0, Optional.of(Cursor.parse(cursor))));
  }

  private static WatchedEvent.Builder put(String key, boolean hasMore) {
    return WatchedEvent.newBuilder().setKind(EventKind.EVENT_PUT).setKey(ByteString.copyFromUtf8(key)).setMore(hasMore);
  }
}
