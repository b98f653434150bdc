package dev.dtkv;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.Failure.Reason;
import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.SortedMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import java.util.function.Supplier;

/**
 * A copy of the values at or below a key, without directories and locks. It shows each write as a whole, and lags
 * behind the store. During an outage or a refusal it keeps its last state, and keeps trying. After closing, reads
 * throw. It is safe for all threads.
 */
public final class Cache implements Subscription {
  private static final long RETRY_MS = 1_000;
  // A listing may have to wait for a progress report, which a quiet stream sends rarely.
  private static final long PROGRESS_MS = 10_000;
  private static final String RELOADING = "the cache is loading its keys again";

  private final Tracker tracker;
  private final CatchUp catchUp;
  private final boolean outlivesRefusals;
  private final Copy copy = new Copy();
  private final List<Runnable> listeners = new ArrayList<>();
  private final CompletableFuture<Void> ended;
  private volatile boolean isLoading;
  private Optional<String> lastWarning = Optional.empty();

  Cache(Tracker tracker, long timeout, boolean outlivesRefusals) {
    this.tracker = tracker;
    this.outlivesRefusals = outlivesRefusals;
    catchUp = new CatchUp(tracker);
    load(timeout);
    ended = Tasks.spawn(this::run);
    if (ended.isCompletedExceptionally()) {
      Tasks.await(ended);
    }
  }

  /** The value of a full key. A write may come between two reads; {@link #snapshot} has all values of one moment. */
  public Optional<ByteString> get(String key) {
    checkOpen();
    return copy.get(key);
  }

  /** The value of a full key, as UTF-8. */
  public Optional<String> text(String key) {
    return get(key).map(ByteString::toStringUtf8);
  }

  /** A copy of all values by their full keys. It has all of a write, or nothing of it. */
  public SortedMap<String, ByteString> snapshot() {
    checkOpen();
    return copy.snapshot();
  }

  /** Whether the cache follows the store now. It notices a silent node only after two progress intervals. */
  public boolean isCurrent() {
    return problem().isEmpty();
  }

  /**
   * Why the cache is behind: a failure, a refusal, a new listing, or a missing shard. Empty once it has all changes
   * that it has missed.
   */
  public Optional<String> problem() {
    if (tracker.isClosed()) {
      return Optional.of("the cache or its client is closed");
    }
    return catchUp.problem().or(() -> isLoading ? Optional.of(RELOADING) : Optional.empty());
  }

  /** The shards whose changes are held up, while those of the others arrive. */
  public List<Integer> missingShards() {
    return tracker.missingShards();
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

  private void load(long timeout) {
    take(tracker.list());
    long deadline = Tasks.now() + timeout + PROGRESS_MS;
    while (copy.isLoading()) {
      if (Tasks.now() >= deadline) {
        throw new DidNotHappenException(Reason.TIMEOUT, "the cache of " + tracker.name
            + " has not caught up with its listing in time; allow more with withTimeout", null);
      }
      try {
        take(tracker.next(deadline));
      } catch (DtkvException error) {
        if (tracker.isClosed() || !tracker.isRetryable(error)) {
          throw error;
        }
        catchUp.interrupt(error.problem);
      }
    }
  }

  private void run() {
    try (tracker) {
      while (!tracker.isClosed()) {
        try {
          take(tracker.next(Long.MAX_VALUE));
        } catch (Throwable error) {
          recover(error);
        }
      }
    }
  }

  private void take(Update update) {
    boolean hasChanged = copy.apply(update);
    isLoading = copy.isLoading();
    recordProgress(update);
    if (update instanceof Update.Events && lastWarning.isPresent()) {
      lastWarning = Optional.empty();
      Tasks.LOG.log(Level.INFO, "the cache of {0} follows the store again", tracker.name);
    }
    if (hasChanged) {
      synchronized (listeners) {
        List.copyOf(listeners).forEach(this::call);
      }
    }
  }

  private void recordProgress(Update update) {
    if (!(update instanceof Update.Events response)) {
      // A listing brings its own goal, which replaces that of the catch-up.
      catchUp.end();
    } else if (response.cursor().isEmpty()) {
      catchUp.interrupt(RELOADING);
    } else if (!response.missing().isEmpty()) {
      catchUp.interrupt("the changes of the shards " + response.missing() + " are held up");
    } else {
      catchUp.advance(response.cursor().get(), copy.unfinishedShards());
    }
  }

  private void recover(Throwable error) {
    // Clear the interrupt flag. If a listener has left it set, every wait would fail.
    Thread.interrupted();
    var problem = Optional.of(Tasks.describe(error));
    catchUp.interrupt(problem.get());
    if (tracker.isClosed() || tracker.isRetryable(error)) {
      return;
    }
    if (!outlivesRefusals && error instanceof DtkvException refusal) {
      Tasks.LOG.log(Level.ERROR, "the observer of {0} has stopped: {1}", tracker.name, problem.get());
      throw refusal;
    }
    if (!problem.equals(lastWarning)) {
      lastWarning = problem;
      Tasks.warn("the cache of " + tracker.name + " is behind, and keeps trying", error);
    }
    tracker.listAgainAfter(RETRY_MS);
  }

  private void call(Runnable listener) {
    try {
      listener.run();
    } catch (Throwable error) {
      // Closing makes the reads of a running listener throw.
      var level = tracker.isClosed() ? Level.DEBUG : Level.WARNING;
      Tasks.LOG.log(level, "a listener of the cache of " + tracker.name + " has failed", error);
    }
  }

  private void checkOpen() {
    if (tracker.isClosed()) {
      throw new DidNotHappenException(Reason.UNSPECIFIED, "the cache or its client is closed; open a new one", null);
    }
  }

  @Override
  public CompletableFuture<Void> ended() {
    return ended.copy();
  }

  @Override
  public void close() {
    tracker.close();
  }
}
