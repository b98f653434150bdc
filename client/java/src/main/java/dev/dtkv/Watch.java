package dev.dtkv;

import java.util.ArrayDeque;
import java.util.Deque;
import java.util.HashMap;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.NoSuchElementException;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;

/**
 * Every change at or below a key, in order within each partition. It resumes after failures, and delivers an
 * {@link Event.Resync} if the store no longer has the next event. One thread iterates; any thread can close it.
 */
public final class Watch implements Iterable<Event>, AutoCloseable {
  private static final long RETRY_MS = 1_000;

  private final Tracker tracker;
  private final Deque<Delivery> ready = new ArrayDeque<>();
  // The update indexes of listed values that may be newer than the cursor.
  private final Map<String, Long> listed = new HashMap<>();
  // Null until the first state has been delivered.
  private volatile Cursor delivered;
  private volatile boolean isWriteComplete = true;

  private record Delivery(Event event, Cursor cursor, boolean endsWrite) {}

  /** Begins with the current state. */
  Watch(Tracker tracker) {
    this.tracker = tracker;
    queue(tracker.list());
  }

  Watch(Tracker tracker, Cursor start) {
    this.tracker = tracker;
    tracker.resumeAt(start);
    delivered = start;
  }

  /** Blocks for each event, and ends when the watch is closed. A permanent failure or an interrupt throws. */
  @Override
  public Iterator<Event> iterator() {
    return new Iterator<>() {
      private boolean hasPromised;

      @Override
      public boolean hasNext() {
        hasPromised = hasPromised || fill();
        return hasPromised;
      }

      @Override
      public Event next() {
        if (!hasNext()) {
          throw new NoSuchElementException("the watch is closed");
        }
        hasPromised = false;
        var delivery = ready.remove();
        delivered = delivery.cursor;
        isWriteComplete = delivery.endsWrite;
        return delivery.event;
      }
    };
  }

  /** Iterates on a thread of the library. Cancelling the future, or an exception of the listener, closes the watch. */
  public CompletableFuture<Void> listen(Consumer<Event> listener) {
    var ended = Tasks.spawn(() -> forEach(listener));
    ended.whenComplete((over, error) -> {
      close();
      // Many callers never look at the future.
      if (error != null && !ended.isCancelled()) {
        Tasks.warn("the watch of " + tracker.name + " has stopped", Tasks.unwrap(error));
      }
    });
    return ended;
  }

  /**
   * The place after the last event that was delivered. Store it once you have handled that event, and pass it to
   * {@link Store#watchFrom(String, String)} after a restart.
   *
   * @throws IllegalStateException if the watch begins with a state, and has not delivered it yet
   */
  public String cursor() {
    if (delivered == null) {
      throw new IllegalStateException("the watch has no cursor yet; take its first event");
    }
    return delivered.text();
  }

  /**
   * Whether the last event that was delivered ends its write. If not, further events with its index follow, unless the
   * last {@link Event.Resync} has included them. Nodes before 0.25.0 report every event as an end.
   */
  public boolean isWriteComplete() {
    return isWriteComplete;
  }

  /** The shards whose changes are held up, while those of the others arrive. */
  public List<Integer> missingShards() {
    return tracker.missingShards();
  }

  private boolean fill() {
    try {
      while (ready.isEmpty() && !tracker.isClosed()) {
        nextUpdate().ifPresent(this::queue);
      }
    } catch (Throwable error) {
      close();
      throw error;
    }
    return !tracker.isClosed();
  }

  /** Returns the next update, or empty after a failed attempt. Only a permanent failure of the store throws. */
  private Optional<Update> nextUpdate() {
    try {
      return Optional.of(tracker.next(Long.MAX_VALUE));
    } catch (DtkvException error) {
      if (!tracker.isClosed() && !tracker.isRetryable(error)) {
        throw error;
      }
    } catch (Throwable defect) {
      Tasks.warn("the watch of " + tracker.name + " is interrupted, and keeps trying", defect);
      tracker.reopenAfter(RETRY_MS);
    }
    return Optional.empty();
  }

  private void queue(Update update) {
    if (update instanceof Update.State state) {
      queue(state);
    } else if (update instanceof Update.Events response) {
      queue(response);
    }
  }

  private void queue(Update.State state) {
    listed.clear();
    state.nodes().stream().filter(node -> !node.isDirectory() && node.updateIndex() > state.firstIndex())
        .forEach(node -> listed.put(node.key(), node.updateIndex()));
    ready.add(new Delivery(new Event.Resync(state.nodes()), state.cursor(), true));
  }

  /** Queues the events of a response. All earlier events must have been delivered. */
  private void queue(Update.Events response) {
    var cursor = delivered;
    for (var events = response.events().iterator(); events.hasNext(); ) {
      var event = events.next();
      var counted = cursor.past(event, response.cursor().orElse(cursor));
      cursor = events.hasNext() ? counted : response.cursor().orElse(counted);
      var change = Event.Change.of(event);
      if (change.index() > listed.getOrDefault(change.key(), 0L)) {
        listed.remove(change.key());
        ready.add(new Delivery(change, cursor, !event.getMore()));
      } else if (!event.getMore() && !ready.isEmpty()) {
        // The listing has included the last event of this write, so the one before it marks the end.
        var previous = ready.removeLast();
        ready.add(new Delivery(previous.event, previous.cursor, true));
      }
    }
    if (ready.isEmpty()) {
      // The cursor of a quiet key would otherwise grow too old to resume from.
      delivered = response.cursor().orElse(delivered);
    }
  }

  @Override
  public void close() {
    tracker.close();
  }
}
