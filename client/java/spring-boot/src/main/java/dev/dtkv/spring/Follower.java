package dev.dtkv.spring;

import dev.dtkv.Cache;
import dev.dtkv.DtkvException;
import java.util.Collections;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.ExecutionException;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.SmartLifecycle;

/** Keeps one import current while the application runs, and announces its changes. */
final class Follower implements SmartLifecycle {
  private static final Log LOG = LogFactory.getLog(Follower.class);
  private static final long RETRY_MS = 1_000;

  private final ConfigurableApplicationContext context;
  private final DtkvPropertySource source;
  private Thread thread;

  Follower(ConfigurableApplicationContext context, DtkvPropertySource source) {
    this.context = context;
    this.source = source;
  }

  @Override
  public synchronized void start() {
    thread = new Thread(this::run, source.getName());
    thread.setDaemon(true);
    thread.start();
  }

  @Override
  public synchronized void stop() {
    if (thread != null) {
      thread.interrupt();
      thread = null;
    }
  }

  @Override
  public synchronized boolean isRunning() {
    return thread != null;
  }

  /** Only opening the cache needs retries: once it is open, it keeps trying by itself. */
  private void run() {
    String lastProblem = "";
    try {
      while (true) {
        try {
          follow();
        } catch (DtkvException | IllegalArgumentException | ExecutionException error) {
          if (!Thread.currentThread().isInterrupted() && !lastProblem.equals(error.getMessage())) {
            LOG.warn("cannot follow " + source.getName() + " yet, and will keep trying: " + error.getMessage());
          }
          lastProblem = String.valueOf(error.getMessage());
        }
        Thread.sleep(RETRY_MS);
      }
    } catch (InterruptedException stopped) {
      LOG.debug("no longer following " + source.getName());
    }
  }

  private void follow() throws InterruptedException, ExecutionException {
    var directory = source.directory;
    try (var client = directory.options.connect()) {
      var cache = directory.options.store(client).cache(directory.key);
      cache.onChange(() -> update(cache));
      cache.ended().get();
    }
  }

  private void update(Cache cache) {
    var values = Names.properties(source.directory.key, cache.snapshot());
    var names = differences(source.snapshot(), values);
    source.update(values, cache);
    // A refresh by Spring Cloud loads the import again, and puts that copy into the environment.
    if (context.getEnvironment().getPropertySources().get(source.getName()) instanceof DtkvPropertySource copy) {
      copy.update(values, cache);
    }
    if (!names.isEmpty()) {
      LOG.info("properties of " + source.getName() + " have changed: " + names.size());
      if (CloudRefresh.isPresent(context)) {
        announce(() -> CloudRefresh.rebind(context, names));
        announce(() -> CloudRefresh.refreshScope(context));
      }
      announce(() -> context.publishEvent(new DtkvChangeEvent(source, names)));
    }
  }

  /** A value that one bean refuses must not keep the change from the others. */
  private void announce(Runnable step) {
    try {
      step.run();
    } catch (RuntimeException error) {
      LOG.error("the application has failed to take a change of " + source.getName(), error);
    }
  }

  private static Set<String> differences(Map<String, String> before, Map<String, String> after) {
    var names = new TreeSet<>(before.keySet());
    names.addAll(after.keySet());
    names.removeIf(name -> Objects.equals(before.get(name), after.get(name)));
    return Collections.unmodifiableSet(names);
  }
}
