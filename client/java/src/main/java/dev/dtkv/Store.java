package dev.dtkv;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.Code;
import dev.dtkv.v1.Consistency;
import dev.dtkv.v1.Guard;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.UnaryOperator;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/**
 * A keyspace or a numbered group. It is immutable and safe for all threads.
 *
 * <p>Calls are retried until their timeout, and each write is applied once. They fail with a {@link DtkvException},
 * also when the thread is interrupted; it then keeps its interrupt status.
 */
public final class Store {
  private final Settings settings;
  private final AsyncStore async;

  Store(Settings settings) {
    this.settings = settings;
    async = new AsyncStore(settings, false);
  }

  /** The same store, with calls that return futures. */
  public AsyncStore async() {
    return new AsyncStore(settings, true);
  }

  /** A view with another limit for each call, at most 30 minutes. */
  public Store withTimeout(Duration timeout) {
    return new Store(settings.withCalls(Settings.timeout(timeout), settings.consistency()));
  }

  /** A view whose gets and listings have this consistency. */
  public Store withConsistency(Consistency consistency) {
    return new Store(settings.withCalls(settings.timeout(), consistency));
  }

  /** A view that may write empty values. */
  public Store withEmptyValues() {
    return new Store(settings.withWrites(settings.guard(), true, settings.createParents()));
  }

  /** A view whose puts and mkdirs create missing parents, also in batches and transactions. */
  public Store withCreateParents() {
    return new Store(settings.withWrites(settings.guard(), settings.allowEmpty(), true));
  }

  /** A view whose writes fail with {@code FENCED} once this grant has ended. */
  public Store withGuard(Lock lock) {
    return withGuard(lock.key(), lock.token());
  }

  /** Like {@link #withGuard(Lock)}, for a grant that another process holds. */
  public Store withGuard(String lock, long token) {
    var guard = Guard.newBuilder().setLock(Keys.encode(lock)).setFencingToken(token).build();
    return new Store(settings.withWrites(Optional.of(guard), settings.allowEmpty(), settings.createParents()));
  }

  /**
   * A view whose writes give a reason of at most 512 bytes, for the history and the audit. Locks and registrations give
   * none.
   */
  public Store withReason(String reason) {
    return new Store(settings.withReason(reason));
  }

  /** Reads a node, if it exists. */
  public Optional<Node> get(String key) {
    return Tasks.await(async.get(key));
  }

  /** The direct children of a directory, sorted. A missing directory has none. */
  public Stream<Node> list(String directory) {
    return list(Listing.of(directory));
  }

  /** Reads the first page at once, and the others as the stream reaches them. */
  public Stream<Node> list(Listing listing) {
    return pages(page(listing), Listing.Page::continuation, after -> page(listing.after(after)))
        .flatMap(page -> page.nodes().stream());
  }

  /** Reads one page. */
  public Listing.Page page(Listing listing) {
    return Tasks.await(async.page(listing));
  }

  /**
   * Reads a node as it was. It has only its key, its value, and whether it was a directory. All calls for the past fail
   * with {@code NO_HISTORY} if the keyspace keeps none, or if that does not reach back so far.
   */
  public Optional<Node> getAt(String key, Moment moment) {
    return Tasks.await(async.getAt(key, moment));
  }

  /** The direct children that a directory had, without temporary nodes and locks. See {@link #getAt}. */
  public Stream<Node> listAt(String directory, Moment moment) {
    return listAt(Listing.of(directory), moment);
  }

  /** Like {@link #list(Listing)}, at an earlier moment. See {@link #getAt}. */
  public Stream<Node> listAt(Listing listing, Moment moment) {
    return pages(pageAt(listing, moment), Listing.Page::continuation, after -> pageAt(listing.after(after), moment))
        .flatMap(page -> page.nodes().stream());
  }

  /** Reads one page of the past, which may be empty although more follow. */
  public Listing.Page pageAt(Listing listing, Moment moment) {
    return Tasks.await(async.pageAt(listing, moment));
  }

  /** The changes of one key, the newest first. */
  public Stream<History.Change> history(String key) {
    return history(History.of(key));
  }

  /** Reads the first page of changes at once, and the others as the stream reaches them. */
  public Stream<History.Change> history(History history) {
    return pages(historyPage(history), History.Page::continuation, after -> historyPage(history.after(after)))
        .flatMap(page -> page.changes().stream());
  }

  /** Reads one page of changes, which may be empty although more follow. */
  public History.Page historyPage(History history) {
    return Tasks.await(async.historyPage(history));
  }

  /** Writes text as UTF-8. */
  public Written put(String key, String value) {
    return put(Op.put(key, value));
  }

  /** Writes bytes or text, with options. */
  public Written put(Op.Put put) {
    return awaitWrite(async.put(put));
  }

  /** Removes a value or an empty directory. Returns whether it existed. */
  public boolean remove(String key) {
    return remove(Op.remove(key));
  }

  /** Removes a node, with options. Returns whether it existed. */
  public boolean remove(Op.Remove remove) {
    return awaitWrite(async.remove(remove));
  }

  /** Creates a directory. Returns whether it is new. */
  public boolean mkdir(String key) {
    return awaitWrite(async.mkdir(key));
  }

  /** Replaces text if it is as expected, and returns whether it was. Null stands for no node. The parent must exist. */
  public boolean compareAndSet(String key, String expected, String value) {
    return awaitWrite(async.compareAndSet(key, expected, value));
  }

  /** Applies a transaction: all or nothing. */
  public Txn.Result txn(Txn txn) {
    return awaitWrite(async.txn(txn));
  }

  /** Reads any number of nodes, in the order of their keys in the list. */
  public List<Optional<Node>> batchGet(List<String> keys) {
    return Tasks.await(async.batchGet(keys));
  }

  /**
   * Writes any number of values, without rollback. If any item fails, it throws an exception that has the
   * {@link DtkvException#results() results} of all. That is a {@link DidNotHappenException} only if none was written.
   */
  public List<Code> batchPut(List<? extends Map.Entry<String, ByteString>> items) {
    return awaitWrite(async.batchPut(items));
  }

  /** Removes any number of nodes in the way of {@link #batchPut}. A missing key is no failure. */
  public List<Code> batchRemove(List<String> keys) {
    return awaitWrite(async.batchRemove(keys));
  }

  /**
   * Creates a temporary value with its parents, and keeps it until closed. If another client owns the key, such as a
   * process that has crashed, this waits for one TTL plus the timeout, and then fails with {@code NOT_OWNER}.
   */
  public Registration register(String key, String value, Duration ttl) {
    return Registration.open(settings, key, value, ttl);
  }

  /** Waits for a lock, also through outages, and creates its parents. An interrupt leaves the queue. */
  public Lock lock(String key, Duration ttl) {
    return Lock.acquire(settings, key, ttl, Long.MAX_VALUE).orElseThrow();
  }

  /** Like {@link #lock}, but leaves the queue after {@code wait}. With zero, it takes only a free lock. */
  public Optional<Lock> tryLock(String key, Duration ttl, Duration wait) {
    return Lock.acquire(settings, key, ttl, Math.max(0, MILLISECONDS.convert(wait)));
  }

  /** Waits until this candidate leads the election in a directory, and publishes its value. Closing resigns. */
  public Lock elect(String key, String value, Duration ttl) {
    var bytes = ByteString.copyFromUtf8(value);
    while (true) {
      var lock = lock(key + ".lock", ttl);
      if (lock.publish(Op.put(Leader.prefix(key) + lock.token(), bytes))) {
        return lock;
      }
    }
  }

  /** The current leader of an election. */
  public Optional<Leader> leader(String key) {
    return Leader.among(key, list(key).collect(Collectors.toMap(Node::key, Node::value)));
  }

  /** Calls the listener with the leader of an election, now and whenever it or its value changes. */
  public Subscription observe(String key, Consumer<Optional<Leader>> listener) {
    var cache = new Tracker(settings, key).into(tracker -> new Cache(tracker, settings.timeout(), false));
    cache.follow(() -> Leader.among(key, cache.snapshot()), listener);
    return cache;
  }

  /** Delivers the current state of a key or directory, then every change. The key need not exist. */
  public Watch watch(String key) {
    return new Tracker(settings, key).into(Watch::new);
  }

  /** Like {@link #watch}, without the state at the start. It delivers every change after this call has returned. */
  public Watch watchChanges(String key) {
    return new Tracker(settings, key).into(tracker -> new Watch(tracker, tracker.present()));
  }

  /**
   * Resumes a watch of the same key after its {@link Watch#cursor}. It skips nothing: if the store no longer has the
   * next change, it begins with an {@link Event.Resync}. Above the partitions, a few changes may come again.
   */
  public Watch watchFrom(String key, String cursor) {
    var start = Cursor.parse(cursor.strip());
    return new Watch(new Tracker(settings, key), start);
  }

  /** Like {@link #watchFrom(String, String)}, from the changes with this index on. Only within one partition. */
  public Watch watchFrom(String key, long index) {
    return watchFrom(key, new Cursor.InPartition(Math.max(index, 1), 0, 0).text());
  }

  /** Loads all values at or below a key, and keeps the copy current. */
  public Cache cache(String directory) {
    return Caches.open(settings, List.of(directory));
  }

  /**
   * Like {@link #cache}, for several directories. Those that one write can change together get the same cache, which
   * has the values of them all. Close each cache, or the client.
   */
  public Map<String, Cache> caches(List<String> directories) {
    return Caches.openAll(settings, directories);
  }

  private static <P> Stream<P> pages(P first, Function<P, ByteString> continuation, Function<ByteString, P> read) {
    UnaryOperator<P> next = page -> continuation.apply(page).isEmpty() ? null : read.apply(continuation.apply(page));
    return Stream.iterate(first, Objects::nonNull, next);
  }

  private static <T> T awaitWrite(CompletableFuture<T> write) {
    return Tasks.await(write, true);
  }
}
