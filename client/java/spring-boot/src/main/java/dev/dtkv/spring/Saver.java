package dev.dtkv.spring;

import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;

/** Keeps fallback files up to date. It has its own thread, so that a slow or broken disk holds up no change. */
final class Saver implements AutoCloseable {
  private static final Log LOG = LogFactory.getLog(Saver.class);
  private static final long POLL_MS = 1_000;
  private static final long CLOSE_MS = 2_000;
  private static final Duration CONFIRM_INTERVAL = Duration.ofSeconds(10);

  private final Source source;
  private final Thread thread = new Thread(this::run, "dtkv-fallback");
  private final CountDownLatch closed = new CountDownLatch(1);
  private final Map<Path, FallbackFile> files = new HashMap<>();
  private final Map<Path, Snapshot> saved = new HashMap<>();
  private final Set<Path> failing = new HashSet<>();

  /** Supplies the snapshots that are known to be current now, by the paths of their files. */
  interface Source {
    Map<Path, Snapshot> snapshots(boolean isLast);
  }

  Saver(Source source) {
    this.source = source;
  }

  void start() {
    thread.setDaemon(true);
    thread.start();
  }

  private void run() {
    try {
      do {
        saveAll(false);
      } while (!closed.await(POLL_MS, TimeUnit.MILLISECONDS));
      saveAll(true);
    } catch (InterruptedException interrupt) {
      LOG.warn("the fallback file is no longer written, because its thread was interrupted");
    }
  }

  private void saveAll(boolean isLast) {
    source.snapshots(isLast).forEach((path, snapshot) -> {
      if (isLast || isDue(saved.get(path), snapshot)) {
        save(path, snapshot);
      }
    });
  }

  private static boolean isDue(Snapshot previous, Snapshot next) {
    return previous == null || !previous.imports().equals(next.imports())
        || Duration.between(previous.confirmedAt(), next.confirmedAt()).abs().compareTo(CONFIRM_INTERVAL) >= 0;
  }

  private void save(Path path, Snapshot snapshot) {
    // Recorded even if the write fails, so that a full disk is retried only at the next change or confirmation.
    saved.put(path, snapshot);
    try {
      files.computeIfAbsent(path, FallbackFile::new).write(snapshot);
      if (failing.remove(path)) {
        LOG.info("the fallback file " + path + " is written again");
      }
    } catch (Throwable error) {
      if (failing.add(path)) {
        LOG.warn("cannot write the fallback file " + path + ", and will keep trying: " + PrivateFile.describe(error));
      }
    }
  }

  /** Waits briefly for a last write. */
  @Override
  public void close() {
    closed.countDown();
    try {
      thread.join(CLOSE_MS);
    } catch (InterruptedException interrupt) {
      Thread.currentThread().interrupt();
    }
  }
}
