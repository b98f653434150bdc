package dev.dtkv;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import dev.dtkv.v1.Failure.Reason;
import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executor;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.function.Supplier;

/** The threads that all clients share. They are daemons, and end when they are idle. */
final class Tasks {
  static final Logger LOG = System.getLogger("dev.dtkv");
  static final int STAGES_MAX = 64;
  /** For answers, retries and renewals. Tasks here must not wait for a future, or run the user's code. */
  static final Executor POOL = queued(Math.max(4, Runtime.getRuntime().availableProcessors()));
  private static final int THREADS_MAX = 4_096;
  private static final long HAND_OVER_RETRY_MS = 200;
  private static final Executor STAGES = queued(STAGES_MAX);
  /** For reporting losses and grants, which must not wait behind the user's blocking stages. */
  static final Executor URGENT = growing(STAGES);
  /** For long-running tasks. At the limit it refuses them, because they might wait in a queue forever. */
  private static final Executor LONG_RUNNING = growing(task -> {
    throw new DidNotHappenException(Reason.OVERLOADED,
        THREADS_MAX + " caches, listeners and waiting futures have a thread already; close some", null);
  });
  private static final ScheduledThreadPoolExecutor TIMER = new ScheduledThreadPoolExecutor(1, Tasks::daemon);

  static {
    TIMER.setRemoveOnCancelPolicy(true);
    TIMER.setKeepAliveTime(1, TimeUnit.MINUTES);
    TIMER.allowCoreThreadTimeOut(true);
  }

  private Tasks() {}

  private static Executor queued(int size) {
    var pool = new ThreadPoolExecutor(size, size, 1, TimeUnit.MINUTES, new LinkedBlockingQueue<>(), Tasks::daemon);
    pool.allowCoreThreadTimeOut(true);
    return pool;
  }

  private static Executor growing(Executor overflow) {
    return new ThreadPoolExecutor(0, THREADS_MAX, 1, TimeUnit.MINUTES, new SynchronousQueue<>(), Tasks::daemon,
        (task, pool) -> overflow.execute(task));
  }

  private static Thread daemon(Runnable task) {
    var thread = new Thread(task, "dtkv");
    thread.setDaemon(true);
    return thread;
  }

  /** The monotonic clock. All times in this package are in milliseconds. */
  static long now() {
    return TimeUnit.NANOSECONDS.toMillis(System.nanoTime());
  }

  static long millis(String name, Duration duration, long least, long most) {
    long millis = MILLISECONDS.convert(duration);
    if (millis < least || millis > most) {
      throw new IllegalArgumentException("%s must be %d to %d ms, not %d".formatted(name, least, most, millis));
    }
    return millis;
  }

  /** Exponential from 20 ms to about a second, with jitter. */
  static long backoff(int failures) {
    long most = 20L << Math.min(failures, 6);
    return ThreadLocalRandom.current().nextLong(most / 2, most);
  }

  static Future<?> after(long delay, Runnable task) {
    return TIMER.schedule(() -> handOver(task), delay, MILLISECONDS);
  }

  /**
   * Moves a due task to the pool. It retries if no thread can be started, because the timer would swallow that error.
   */
  private static void handOver(Runnable task) {
    try {
      POOL.execute(() -> runLogged(task));
    } catch (Throwable error) {
      after(HAND_OVER_RETRY_MS, task);
      LOG.log(Level.WARNING, "cannot start a task; trying again", error);
    }
  }

  private static void runLogged(Runnable task) {
    try {
      task.run();
    } catch (Throwable error) {
      LOG.log(Level.WARNING, "a task has failed", error);
    }
  }

  static CompletableFuture<Void> pause(long delay) {
    var over = new CompletableFuture<Void>();
    after(delay, () -> over.complete(null));
    return over;
  }

  /** A copy whose stages can block without delaying the library. Completing it early cancels the original. */
  static <T> CompletableFuture<T> forUser(CompletableFuture<T> future) {
    var copy = future.whenCompleteAsync((value, error) -> {}, STAGES);
    copy.whenComplete((value, error) -> future.cancel(false));
    return copy;
  }

  /** Runs a task on a thread of its own. The future fails at once if there is none left. */
  static CompletableFuture<Void> spawn(Runnable task) {
    try {
      return CompletableFuture.runAsync(task, LONG_RUNNING);
    } catch (DidNotHappenException overloaded) {
      return CompletableFuture.failedFuture(overloaded);
    }
  }

  /** Opens a resource on another thread. Completing the future early interrupts that, or closes the resource. */
  static <T> CompletableFuture<T> open(Supplier<T> open, Consumer<T> close) {
    var result = new CompletableFuture<T>();
    var task = new FutureTask<Void>(() -> {
      // Another thread completes the result, so that the interrupt never hits the caller's stages.
      try {
        T resource = open.get();
        URGENT.execute(() -> {
          if (!result.complete(resource)) {
            close.accept(resource);
          }
        });
      } catch (Throwable error) {
        URGENT.execute(() -> result.completeExceptionally(error));
      }
    }, null);
    spawn(task).exceptionally(error -> {
      result.completeExceptionally(error);
      return null;
    });
    result.whenComplete((resource, error) -> task.cancel(true));
    return result;
  }

  static <T> T await(CompletableFuture<T> future) {
    return await(future, false);
  }

  static <T> T await(CompletableFuture<T> future, boolean isWrite) {
    try {
      return future.get();
    } catch (InterruptedException interrupt) {
      future.cancel(false);
      throw interrupted(interrupt, isWrite);
    } catch (ExecutionException failure) {
      if (failure.getCause() instanceof DtkvException error) {
        // Make the stack trace show the caller instead of a thread of the pool.
        error.fillInStackTrace();
        throw error;
      }
      throw new CompletionException(failure.getCause());
    }
  }

  static DtkvException interrupted(InterruptedException cause, boolean isWrite) {
    Thread.currentThread().interrupt();
    return isWrite ? new UnknownOutcomeException(Reason.UNSPECIFIED, "the thread was interrupted", cause)
        : new DidNotHappenException(Reason.UNSPECIFIED, "the thread was interrupted", cause);
  }

  /** The library's own failures explain themselves. Any other one is a defect, and needs its stack trace. */
  static void warn(String message, Throwable error) {
    if (error instanceof DtkvException failure) {
      LOG.log(Level.WARNING, message + ": " + failure.problem);
    } else {
      LOG.log(Level.WARNING, message, error);
    }
  }

  static String describe(Throwable error) {
    return unwrap(error) instanceof DtkvException failure ? failure.problem : String.valueOf(unwrap(error));
  }

  static Throwable unwrap(Throwable error) {
    return error instanceof CompletionException ? error.getCause() : error;
  }
}
