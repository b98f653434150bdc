package dev.dtkv;

import static java.util.concurrent.CompletableFuture.completedFuture;

import dev.dtkv.v1.Code;
import dev.dtkv.v1.Failure;
import dev.dtkv.v1.Failure.Reason;
import dev.dtkv.v1.ListResponse;
import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;

/** Lists a key, and streams its changes from there, for a watch or a cache. One thread reads; any can close it. */
final class Tracker implements AutoCloseable {
  private static final int PAGE_BYTES = 1 << 20;
  // More than a node counts for each entry of a page, besides its key and value.
  private static final int NODE_BYTES = 512;
  private static final int PATIENCE_MAX = 8;

  final String key;
  private final AsyncStore store;
  private final Target target;
  // Empty while a listing is needed.
  private Optional<Cursor> cursor = Optional.empty();
  private long silenceMax = 10_000;
  // On a narrow link, a large response looks like silence. So after that, the next stream waits twice as long.
  private int patience = 1;
  private boolean skipsFirst;
  private FirstRound firstRound = new FirstRound();
  private long pause;
  private int failures;
  private int misses;
  private Feed<Update.Events> feed;
  private volatile CompletableFuture<?> awaited = completedFuture(null);
  private volatile boolean isClosed;
  private volatile List<Integer> missing = List.of();

  Tracker(Settings settings, String key) {
    this.key = key;
    store = new AsyncStore(settings.plain(), false);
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
    return Cursor.after(firstPage(Listing.of(key).keysOnly().pageSize(1)));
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
      await(Tasks.pause(pause));
      pause = 0;
    }
    return cursor.isEmpty() ? list() : receive(deadline);
  }

  /** Whether {@link #next} is worth calling again after this failure. It will then pause first. */
  boolean mayPass(Throwable error) {
    pause = Tasks.backoff(++failures);
    if (!(error instanceof DtkvException failure)) {
      return false;
    }
    if (failure.reason() == Reason.GROUP_NOT_FOUND) {
      // A listing has searched by itself.
      return cursor.isPresent() && target.search.continuesAfter(++misses);
    }
    return failure.reason() == Reason.INTERNAL || Attempt.isTransient(failure.reason());
  }

  private Update.Events receive(long deadline) {
    var stream = open();
    long until = Math.min(deadline, Tasks.now() + patience * silenceMax);
    var update = stream.poll(until).orElseThrow(() -> abandon(stream, until == deadline));
    firstRound.note(update);
    if (skipsFirst) {
      skipsFirst = false;
      if (update.events().isEmpty() && update.cursor().isPresent()) {
        return receive(deadline);
      }
    }
    patience = 1;
    failures = 0;
    misses = 0;
    if (!update.missing().isEmpty() && !update.missing().equals(missing)) {
      Tasks.LOG.log(Level.WARNING, "the watch of {0} goes on without the shards {1}", key, update.missing());
    }
    missing = update.missing();
    silenceMax = update.interval() > 0 ? Math.max(2L * update.interval(), 2_000) : silenceMax;
    update.cursor().ifPresentOrElse(this::resumeAt, () -> listAgainAfter(Tasks.backoff(1)));
    return update;
  }

  private DtkvException abandon(Feed<Update.Events> stream, boolean wasCutShort) {
    boolean isEvidence = !isClosed && (stream.attempt.ended.isDone() || !wasCutShort);
    var failure = stream.attempt.ended.getNow(
        Failure.newBuilder().setReason(Reason.TIMEOUT).setMessage("the stream is silent").build());
    if (!wasCutShort && !stream.attempt.ended.isDone()) {
      patience = Math.min(2 * patience, PATIENCE_MAX);
    }
    closeFeed();
    if (isEvidence && (Attempt.isTransient(failure.getReason()) || Attempt.blamesNode(failure.getReason()))) {
      stream.attempt.leaveNode(failure);
    }
    return new DidNotHappenException(failure.getReason(), failure.getReason() + ": " + failure.getMessage(), null);
  }

  Update.State list() {
    var listing = Listing.of(key).recursive();
    var first = firstPage(listing);
    var nodes = new ArrayList<>(first.getNodesList());
    var page = first;
    while (!page.getContinuation().isEmpty()) {
      page = await(store.page(listing.after(page.getContinuation()), Function.identity()));
      // If the directory has been removed meanwhile, the events report that.
      RefusedException.check(page.getCode(), key, Code.NOT_FOUND, Code.PARENT_NOT_DIR);
      nodes.addAll(page.getNodesList());
    }
    var start = Cursor.after(first);
    var goal = goal(first, page);
    var state = new Update.State(nodes.stream().map(Node::of).toList(), first.getIndex(), start, goal);
    resumeAt(start);
    misses = 0;
    missing = List.of();
    return state;
  }

  /** A cursor after all writes that the listing can have seen. */
  private Cursor goal(ListResponse first, ListResponse last) {
    var start = Cursor.after(first);
    if (start instanceof Cursor.InPartition) {
      return first.getIndex() == last.getIndex() ? start : afterLastChange(last.getIndex());
    }
    // The shards share the room of a page, and a node reads one again if it has used up its share.
    long bytes = first.getNodesList().stream()
        .mapToLong(node -> node.getKey().size() + node.getValue().size() + NODE_BYTES).sum();
    boolean wasReadOnce = first == last && bytes * start.positions().size() <= PAGE_BYTES;
    return wasReadOnce ? start : present();
  }

  /** Writes to other keys raise the index of a page too, but a stream reports those only after seconds. */
  private Cursor afterLastChange(long listedAt) {
    long changedAt = await(store.get(key, Function.identity())).getNode().getUpdateIndex();
    long index = changedAt == 0 ? listedAt : Math.min(changedAt, listedAt);
    return new Cursor.InPartition(index + 1, 0, 0);
  }

  /** Treats a value as a listing of itself. */
  private ListResponse firstPage(Listing listing) {
    while (true) {
      var page = await(store.page(listing, Function.identity()));
      if (page.getCode() != Code.PARENT_NOT_DIR) {
        RefusedException.check(page.getCode(), key, Code.NOT_FOUND);
        return page;
      }
      var read = await(store.get(key, Function.identity()));
      if (!read.getNode().getDir()) {
        var value = ListResponse.newBuilder().setIndex(read.getIndex());
        return (read.hasNode() ? value.addNodes(read.getNode()) : value).build();
      }
    }
  }

  /** Waits in such a way that closing ends the wait. */
  private <T> T await(CompletableFuture<T> future) {
    awaited = future;
    if (isClosed) {
      future.cancel(false);
    }
    try {
      return Tasks.await(future);
    } catch (CancellationException closed) {
      throw DidNotHappenException.closed();
    }
  }

  private synchronized Feed<Update.Events> open() {
    if (isClosed) {
      throw DidNotHappenException.closed();
    }
    if (feed == null) {
      feed = cursor.orElseThrow().open(target, key);
      firstRound = new FirstRound();
      // Above the partitions, a stream begins with an empty response, which does not show that the link carries more.
      skipsFirst = patience > 1 && !(cursor.orElseThrow() instanceof Cursor.InPartition);
    }
    return feed;
  }

  private synchronized void closeFeed() {
    Optional.ofNullable(feed).ifPresent(Feed::close);
    feed = null;
  }

  /** Whether the first response of some shard may still be on its way. */
  boolean awaitsShards() {
    return firstRound.isOpen();
  }

  List<Integer> missingShards() {
    return missing;
  }

  boolean isClosed() {
    return isClosed;
  }

  @Override
  public void close() {
    isClosed = true;
    awaited.cancel(false);
    closeFeed();
    target.client.forget(this);
  }
}
