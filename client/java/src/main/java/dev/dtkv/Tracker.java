package dev.dtkv;

import dev.dtkv.v1.Failure;
import dev.dtkv.v1.Failure.Reason;
import java.lang.System.Logger.Level;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;

/**
 * List-then-watch for a watch or a cache: lists keys, and streams their changes from there. Several keys must be in one
 * partition, and none below another. One thread reads; any thread can close it.
 */
final class Tracker implements AutoCloseable {
  private static final int TIMEOUT_FACTOR_MAX = 8;

  /** The keys, for messages. */
  final String name;
  private final List<String> keys;
  private final Settings settings;
  private final Target target;
  private final Waiter waiter = new Waiter();
  // Empty while a listing is needed.
  private Optional<Cursor> cursor = Optional.empty();
  private long silenceMax = 10_000;
  // On a slow link, a large response looks like silence. So each timeout doubles that of the next stream.
  private int timeoutFactor = 1;
  private boolean skipsFirst;
  private long pause;
  private int failures;
  private int misses;
  private Feed<Update.Events> feed;
  private volatile List<Integer> missing = List.of();

  Tracker(Settings settings, String key) {
    this(settings, List.of(key));
  }

  Tracker(Settings settings, List<String> keys) {
    this.keys = keys;
    this.settings = settings.plain();
    name = String.join(" and ", keys);
    target = settings.target();
    target.client.adopt(this, () -> CompletableFuture.runAsync(this::close, Tasks.POOL));
  }

  /** Makes a watch or cache on this tracker, which is closed if that fails. */
  <T> T into(Function<Tracker, T> open) {
    try {
      return open.apply(this);
    } catch (Throwable error) {
      close();
      throw error;
    }
  }

  /** Where the changes from now on begin. */
  Cursor present() {
    return new Lister(settings, keys, waiter).present();
  }

  /** See {@link Lister#readGoal}. Any thread may call this. */
  CompletableFuture<Cursor> readGoal(Cursor reached) {
    return new Lister(settings, keys, waiter).readGoal(reached);
  }

  void resumeAt(Cursor start) {
    cursor = Optional.of(start);
  }

  void listAgainAfter(long delay) {
    cursor = Optional.empty();
    reopenAfter(delay);
  }

  /** Drops the stream, whose last response may be lost. The next one begins at the cursor. */
  void reopenAfter(long delay) {
    closeFeed();
    pause = delay;
  }

  /** Waits for the next listing or response, and for the latter at most until the deadline. */
  Update next(long deadline) {
    if (pause > 0) {
      waiter.await(Tasks.pause(pause));
      pause = 0;
    }
    return cursor.isEmpty() ? list() : receive(deadline);
  }

  /** Whether {@link #next} is worth calling again after this failure. It will then pause first. */
  boolean isRetryable(Throwable error) {
    pause = Tasks.backoff(++failures);
    if (!(error instanceof DtkvException failure)) {
      return false;
    }
    if (failure.reason() == Reason.GROUP_NOT_FOUND) {
      // A listing has already tried other nodes by itself.
      return cursor.isPresent() && target.search.continuesAfter(++misses);
    }
    return failure.reason() == Reason.INTERNAL || Attempt.isTransient(failure.reason());
  }

  private Update.Events receive(long deadline) {
    var stream = open();
    long until = Math.min(deadline, Tasks.now() + timeoutFactor * silenceMax);
    var update = stream.poll(until).orElseThrow(() -> abandon(stream, until == deadline));
    if (skipsFirst) {
      skipsFirst = false;
      if (update.events().isEmpty() && update.cursor().isPresent()) {
        return receive(deadline);
      }
    }
    timeoutFactor = 1;
    failures = 0;
    misses = 0;
    if (!update.missing().isEmpty() && !update.missing().equals(missing)) {
      Tasks.LOG.log(Level.WARNING, "the watch of {0} goes on without the shards {1}", name, update.missing());
    }
    missing = update.missing();
    silenceMax = update.interval() > 0 ? Math.max(2L * update.interval(), 2_000) : silenceMax;
    update.cursor().ifPresentOrElse(this::resumeAt, () -> listAgainAfter(Tasks.backoff(1)));
    return update;
  }

  private DtkvException abandon(Feed<Update.Events> stream, boolean wasCutShort) {
    boolean isEvidence = !isClosed() && (stream.attempt.ended.isDone() || !wasCutShort);
    var failure = stream.attempt.ended.getNow(
        Failure.newBuilder().setReason(Reason.TIMEOUT).setMessage("the stream is silent").build());
    if (!wasCutShort && !stream.attempt.ended.isDone()) {
      timeoutFactor = Math.min(2 * timeoutFactor, TIMEOUT_FACTOR_MAX);
    }
    closeFeed();
    if (isEvidence && (Attempt.isTransient(failure.getReason()) || Attempt.blamesNode(failure.getReason()))) {
      stream.attempt.leaveNode(failure);
    }
    return new DidNotHappenException(failure.getReason(), failure.getReason() + ": " + failure.getMessage(), null);
  }

  Update.State list() {
    var state = new Lister(settings, keys, waiter).list();
    resumeAt(state.cursor());
    misses = 0;
    missing = List.of();
    return state;
  }

  private synchronized Feed<Update.Events> open() {
    if (isClosed()) {
      throw DidNotHappenException.closed();
    }
    if (feed == null) {
      feed = cursor.orElseThrow().open(target, keys);
      // Above the partitions, a stream begins with an empty response. That does not show that the link can carry large
      // ones, so it must not reset the timeout.
      skipsFirst = timeoutFactor > 1 && !(cursor.orElseThrow() instanceof Cursor.InPartition);
    }
    return feed;
  }

  private synchronized void closeFeed() {
    Optional.ofNullable(feed).ifPresent(Feed::close);
    feed = null;
  }

  List<Integer> missingShards() {
    return missing;
  }

  boolean isClosed() {
    return waiter.isClosed();
  }

  @Override
  public void close() {
    waiter.close();
    closeFeed();
    target.client.forget(this);
  }
}
