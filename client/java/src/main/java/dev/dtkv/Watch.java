package dev.dtkv;

import static java.util.concurrent.CompletableFuture.completedFuture;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.Code;
import dev.dtkv.v1.Failure;
import dev.dtkv.v1.Failure.Reason;
import dev.dtkv.v1.KvGrpc;
import dev.dtkv.v1.ListResponse;
import dev.dtkv.v1.WatchCursor;
import dev.dtkv.v1.WatchEventsRequest;
import dev.dtkv.v1.WatchKeyspaceRequest;
import dev.dtkv.v1.WatchedEvent;
import java.lang.System.Logger.Level;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.stream.Stream;

/**
 * Every change at or below a key, in order within each partition. It resumes after failures, and delivers an
 * {@link Event.Resync} if the store no longer has the next event. One thread iterates; any thread can close it.
 */
public final class Watch implements Iterable<Event>, AutoCloseable {
  // If its group is not found, it tries this many other connections before it takes the group for deleted.
  static final int MISSES_MAX = 5;

  final String key;
  /** The permanent failure that has closed it, if any. */
  volatile RuntimeException cause;
  private final AsyncStore store;
  private final Target target;
  private final Queue<Event> ready = new ArrayDeque<>();
  // The update indexes of listed values that may be newer than the cursor.
  private final Map<String, Long> listed = new HashMap<>();
  // Opens a stream at the current cursor; null while a new listing is needed.
  private Supplier<Feed<Step>> resume;
  private long silenceMax = 10_000;
  private int failures;
  private int misses;
  private Feed<Step> feed;
  private volatile CompletableFuture<?> awaited = completedFuture(null);
  private volatile boolean isClosed;
  private volatile List<Integer> missing = List.of();

  private record Step(List<WatchedEvent> events, List<Integer> missing, int interval, Supplier<Feed<Step>> resume) {}

  Watch(Settings settings, String key, boolean withState) {
    this.key = key;
    store = new AsyncStore(settings, false);
    target = settings.target();
    if (withState) {
      resync();
    } else {
      resume = after(firstPage(Listing.of(key).keysOnly().pageSize(1)));
    }
    target.client.adopt(this, () -> CompletableFuture.runAsync(this::close, Tasks.POOL));
  }

  /** Blocks for each event, and ends when the watch is closed. A permanent failure or an interrupt throws. */
  @Override
  public Iterator<Event> iterator() {
    return Stream.generate(() -> fill() ? ready.remove() : null).takeWhile(Objects::nonNull).iterator();
  }

  /** Iterates on a thread of the library. Cancelling the future, or an exception of the listener, closes the watch. */
  public CompletableFuture<Void> listen(Consumer<Event> listener) {
    var ended = Tasks.spawn(() -> forEach(listener));
    ended.whenComplete((over, error) -> close());
    return ended;
  }

  /** The shards whose changes are held up, while those of the others arrive. */
  public List<Integer> missingShards() {
    return missing;
  }

  /** The events of one response; none once the watch is closed. */
  List<Event> nextEvents() {
    List<Event> events = fill() ? List.copyOf(ready) : List.of();
    ready.clear();
    return events;
  }

  private boolean fill() {
    while (ready.isEmpty() && !isClosed) {
      try {
        advance();
      } catch (RuntimeException error) {
        if (error instanceof DtkvException failure && mayPass(failure.reason())) {
          failures++;
        } else if (!isClosed) {
          cause = error;
          close();
          throw error;
        }
      }
    }
    return !isClosed;
  }

  private boolean mayPass(Reason reason) {
    return reason == Reason.GROUP_NOT_FOUND ? ++misses <= MISSES_MAX
        : reason == Reason.INTERNAL || Attempt.isTransient(reason);
  }

  boolean isClosed() {
    return isClosed;
  }

  private void advance() {
    if (failures > 0) {
      await(Tasks.pause(Tasks.backoff(failures)));
    }
    if (resume == null) {
      resync();
      return;
    }
    var stream = open();
    var step = stream.poll(Tasks.now() + silenceMax).orElseThrow(() -> abandon(stream));
    failures = 0;
    misses = 0;
    resume = step.resume;
    if (!step.missing.isEmpty() && !step.missing.equals(missing)) {
      Tasks.LOG.log(Level.WARNING, "the watch of {0} goes on without the shards {1}", key, step.missing);
    }
    missing = step.missing;
    silenceMax = step.interval > 0 ? Math.max(2L * step.interval, 2_000) : silenceMax;
    for (var event : step.events) {
      var change = Event.Change.of(event);
      if (change.index() > listed.getOrDefault(change.key(), 0L)) {
        listed.remove(change.key());
        ready.add(change);
      }
    }
    if (resume == null) {
      closeFeed();
      failures = 1;
    }
  }

  private DtkvException abandon(Feed<Step> stream) {
    var failure = stream.attempt.ended.getNow(
        Failure.newBuilder().setReason(Reason.TIMEOUT).setMessage("the stream is silent").build());
    closeFeed();
    if (!isClosed && (Attempt.isTransient(failure.getReason()) || Attempt.blamesNode(failure.getReason()))) {
      stream.attempt.leaveNode(failure);
    }
    return new DidNotHappenException(failure.getReason(), failure.getReason() + ": " + failure.getMessage(), null);
  }

  private void resync() {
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
    listed.clear();
    nodes.stream().filter(node -> !node.getDir() && node.getUpdateIndex() > first.getIndex())
        .forEach(node -> listed.put(Keys.decode(node.getKey()), node.getUpdateIndex()));
    ready.add(new Event.Resync(nodes.stream().map(Node::of).toList()));
    resume = after(first);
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

  private Supplier<Feed<Step>> after(ListResponse page) {
    return page.getWatchCursor().isEmpty()
        ? inPartition(WatchCursor.newBuilder().setIndex(page.getIndex() + 1).build())
        : abovePartitions(page.getWatchCursor());
  }

  private Supplier<Feed<Step>> inPartition(WatchCursor cursor) {
    return () -> new Feed<Step>(target, KvGrpc.getWatchEventsMethod(),
        WatchEventsRequest.newBuilder().setGroupId(target.group).addKeys(Keys.encode(key)).setCursor(cursor).build(),
        next -> new Step(next.getEventsList(), List.of(), next.getProgressIntervalMs(),
            next.hasEnd() ? null : inPartition(next.getCursor())));
  }

  private Supplier<Feed<Step>> abovePartitions(ByteString cursor) {
    return () -> new Feed<Step>(target, KvGrpc.getWatchKeyspaceMethod(),
        WatchKeyspaceRequest.newBuilder().addKeys(Keys.encode(key)).setCursor(cursor).build(),
        next -> new Step(next.getEventsList(), next.getMissingShardsList(), next.getProgressIntervalMs(),
            next.hasEnd() ? null : abovePartitions(next.getCursor())));
  }

  /** Waits in such a way that closing ends the wait. */
  private <T> T await(CompletableFuture<T> future) {
    awaited = future;
    if (isClosed) {
      future.cancel(false);
    }
    return Tasks.await(future);
  }

  private synchronized Feed<Step> open() {
    if (isClosed) {
      throw DidNotHappenException.closed();
    }
    if (feed == null) {
      feed = resume.get();
    }
    return feed;
  }

  private synchronized void closeFeed() {
    Optional.ofNullable(feed).ifPresent(Feed::close);
    feed = null;
  }

  @Override
  public void close() {
    isClosed = true;
    awaited.cancel(false);
    closeFeed();
    target.client.forget(this);
  }
}
