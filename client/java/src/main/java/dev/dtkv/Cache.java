package dev.dtkv;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.Failure.Reason;
import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.SortedMap;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import java.util.function.Supplier;

/**
 * A copy of the values at or below a key, without directories and locks. It lags behind the store, and keeps its last
 * state during an outage. After a permanent failure or closing, reads throw. It is safe for all threads.
 */
public final class Cache implements Subscription {
  private final Watch watch;
  private final SortedMap<String, ByteString> values = new TreeMap<>();
  private final List<Runnable> listeners = new ArrayList<>();
  private final CompletableFuture<Void> ended;

  Cache(Watch watch) {
    this.watch = watch;
    apply(watch.nextEvents());
    ended = Tasks.spawn(this::run);
    if (ended.isCompletedExceptionally()) {
      watch.close();
      Tasks.await(ended);
    }
  }

  /** The value of a full key. */
  public synchronized Optional<ByteString> get(String key) {
    checkHealth();
    return Optional.ofNullable(values.get(key));
  }

  /** The value of a full key, as UTF-8. */
  public Optional<String> text(String key) {
    return get(key).map(ByteString::toStringUtf8);
  }

  /** A copy of all values by their full keys. */
  public synchronized SortedMap<String, ByteString> snapshot() {
    checkHealth();
    return new TreeMap<>(values);
  }

  /** The shards whose changes are held up, while those of the others arrive. */
  public List<Integer> missingShards() {
    return watch.missingShards();
  }

  /** Calls the listener now, and after changes. Listeners run one at a time, and the cache waits for them. */
  public void onChange(Runnable listener) {
    synchronized (listeners) {
      listeners.add(listener);
      call(listener);
    }
  }

  /** Like {@link #onChange(Runnable)}, for the text of one key. Values in between may be skipped. */
  public void onChange(String key, Consumer<Optional<String>> listener) {
    follow(() -> text(key), listener);
  }

  <T> void follow(Supplier<T> view, Consumer<T> listener) {
    var last = new AtomicReference<T>();
    onChange(() -> {
      T current = view.get();
      if (!current.equals(last.getAndSet(current))) {
        listener.accept(current);
      }
    });
  }

  private void run() {
    try (watch) {
      for (var events = watch.nextEvents(); !events.isEmpty(); events = watch.nextEvents()) {
        apply(events);
        synchronized (listeners) {
          List.copyOf(listeners).forEach(this::call);
        }
      }
    } catch (DtkvException error) {
      Tasks.LOG.log(Level.ERROR, "the cache of {0} has stopped: {1}", watch.key, error.problem);
      throw error;
    }
  }

  private synchronized void apply(List<Event> events) {
    for (var event : events) {
      if (event instanceof Event.Resync resync) {
        values.clear();
        resync.nodes().stream().filter(node -> !node.isDirectory() && !node.isLock())
            .forEach(node -> values.put(node.key(), node.value()));
      } else if (event instanceof Event.Change change && !change.isLock()) {
        if (change.kind() == Event.Kind.PUT) {
          values.put(change.key(), change.value());
        } else if (change.kind() != Event.Kind.OTHER) {
          values.remove(change.key());
        }
      }
    }
  }

  private void call(Runnable listener) {
    try {
      listener.run();
    } catch (RuntimeException error) {
      // Closing makes the reads of a running listener throw.
      var level = watch.isClosed() ? Level.DEBUG : Level.WARNING;
      Tasks.LOG.log(level, "a listener of the cache of " + watch.key + " has failed", error);
    }
  }

  private void checkHealth() {
    if (ended.isCompletedExceptionally()) {
      Tasks.await(ended);
    }
    if (watch.isClosed()) {
      throw watch.cause != null ? watch.cause
          : new DidNotHappenException(Reason.UNSPECIFIED, "the cache or its client is closed; open a new one", null);
    }
  }

  @Override
  public CompletableFuture<Void> ended() {
    return ended.copy();
  }

  @Override
  public void close() {
    watch.close();
  }
}
