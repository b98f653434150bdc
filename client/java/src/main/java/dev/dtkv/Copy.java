package dev.dtkv;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.WatchedEvent;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.SortedMap;
import java.util.TreeMap;

/** The values of a cache, which never show a part of a write. One thread updates them, and any can read. */
final class Copy {
  private SortedMap<String, ByteString> shown = new TreeMap<>();
  // The same map as shown, except while a new listing catches up with its goal.
  private SortedMap<String, ByteString> latest = new TreeMap<>();
  private Cursor goal;
  // The first events of each shard's unfinished write.
  private final Map<Integer, List<WatchedEvent>> held = new HashMap<>();

  synchronized Optional<ByteString> get(String key) {
    return Optional.ofNullable(shown.get(key));
  }

  synchronized SortedMap<String, ByteString> snapshot() {
    return new TreeMap<>(shown);
  }

  boolean isLoading() {
    return latest != shown;
  }

  /** The shards of which a write has arrived only in part. */
  Set<Integer> unfinishedShards() {
    return Set.copyOf(held.keySet());
  }

  /** Returns whether readers may see something new. */
  boolean apply(Update update) {
    return update instanceof Update.State state ? load(state) : advance((Update.Events) update);
  }

  private boolean load(Update.State state) {
    held.clear();
    goal = state.goal();
    latest = new TreeMap<>();
    state.nodes().stream().filter(node -> !node.isDirectory() && !node.isLock())
        .forEach(node -> latest.put(node.key(), node.value()));
    return showAt(state.cursor());
  }

  private boolean advance(Update.Events response) {
    var whole = new ArrayList<WatchedEvent>();
    for (var event : response.events()) {
      held.computeIfAbsent(response.shard(), shard -> new ArrayList<>()).add(event);
      if (!event.getMore()) {
        whole.addAll(held.remove(response.shard()));
      }
    }
    change(whole.stream().map(Event.Change::of).filter(change -> !change.isLock()).toList());
    return isLoading() ? response.cursor().map(this::showAt).orElse(false) : !whole.isEmpty();
  }

  private synchronized void change(List<Event.Change> changes) {
    for (var change : changes) {
      if (change.kind() == Event.Kind.PUT) {
        latest.put(change.key(), change.value());
      } else if (change.kind() != Event.Kind.OTHER) {
        latest.remove(change.key());
      }
    }
  }

  private synchronized boolean showAt(Cursor cursor) {
    if (cursor.hasReached(goal, held.keySet())) {
      shown = latest;
    }
    return !isLoading();
  }
}
