package dev.dtkv.spring;

import dev.dtkv.Cache;
import dev.dtkv.Client;
import dev.dtkv.DtkvException;
import dev.dtkv.Store;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;

/** The caches for the imports from one store. A thread retries opening them; an open cache reconnects by itself. */
final class Mirror implements AutoCloseable {
  private static final Log LOG = LogFactory.getLog(Mirror.class);
  private static final long RETRY_MS = 1_000;

  private final Options options;
  private final List<String> keys;
  private final boolean startsFromFile;
  private final Runnable onChange;
  private final Thread thread = new Thread(this::run, "dtkv-imports");
  // Why a key has no cache.
  private final Map<String, String> problems = new ConcurrentHashMap<>();
  private volatile Map<String, Cache> caches = Map.of();
  private volatile boolean hasUnreportedChange;
  private volatile boolean isClosed;
  private Client client;

  Mirror(Options options, List<String> keys, boolean startsFromFile, Runnable onChange) {
    this.options = options;
    this.keys = keys;
    this.startsFromFile = startsFromFile;
    this.onChange = onChange;
  }

  void start() {
    thread.setDaemon(true);
    thread.start();
  }

  /** The open caches, by key. Keys that one write can change together share a cache. */
  Map<String, Cache> caches() {
    return caches;
  }

  Optional<String> problem(String key) {
    return Optional.ofNullable(problems.get(key));
  }

  private void run() {
    while (!isClosed) {
      try {
        openMissingCaches();
        if (hasUnreportedChange) {
          reportChange();
        }
      } catch (Throwable error) {
        keys.stream().filter(key -> !caches.containsKey(key)).forEach(key -> recordProblem(key, error));
      }
      pause();
    }
    Optional.ofNullable(client).ifPresent(Client::close);
  }

  private void openMissingCaches() {
    if (client == null) {
      client = options.connect();
    }
    var store = options.origin().store(client);
    // A shared cache fails as a whole, so an optional import that is forbidden must stay out of it.
    var readable = keys.stream().filter(key -> caches.containsKey(key) || isReadable(store, key)).toList();
    if (readable.stream().allMatch(caches::containsKey)) {
      return;
    }
    var previous = caches;
    caches = Map.of();
    previous.values().forEach(Cache::close);
    caches = store.caches(readable);
    readable.forEach(problems::remove);
    Set.copyOf(caches.values()).forEach(cache -> cache.onChange(this::reportChange));
  }

  private boolean isReadable(Store store, String key) {
    try {
      store.watchChanges(key).close();
      return true;
    } catch (DtkvException error) {
      // If the store recovers between two keys, their imports must still switch from the fallback file together.
      if (startsFromFile && caches.isEmpty() && Outage.mayExplain(error, options.origin())) {
        throw error;
      }
      recordProblem(key, error);
      return false;
    }
  }

  private void reportChange() {
    hasUnreportedChange = false;
    try {
      onChange.run();
    } catch (Throwable error) {
      hasUnreportedChange = true;
      if (!isClosed) {
        LOG.warn("cannot apply a change of " + options.origin() + ", and will keep trying", error);
      }
    }
  }

  private void recordProblem(String key, Throwable error) {
    boolean isExplained = error instanceof DtkvException || error instanceof IllegalArgumentException;
    String problem = isExplained ? String.valueOf(error.getMessage()) : error.toString();
    boolean isNew = !problem.equals(problems.put(key, problem));
    if (isNew && !isClosed) {
      String message = "cannot follow " + Directory.PREFIX + key + " yet, and will keep trying: " + problem;
      LOG.warn(message, isExplained ? null : error);
    }
  }

  private void pause() {
    try {
      Thread.sleep(isClosed ? 0 : RETRY_MS);
    } catch (InterruptedException interrupt) {
      // A listener can interrupt this thread too, so only the flag ends it.
      LOG.trace("interrupted", interrupt);
    }
  }

  @Override
  public void close() {
    isClosed = true;
    thread.interrupt();
  }
}
