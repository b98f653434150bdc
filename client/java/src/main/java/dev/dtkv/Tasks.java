package dev.dtkv;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import dev.dtkv.v1.Failure.Reason;
import java.lang.System.Logger;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.function.Supplier;

/** The threads that all clients share. They are daemons, and end when they are idle. */
final class Tasks {
  static final Logger LOG = System.getLogger("dev.dtkv");
  // Grows on demand, so that a callback that blocks never delays a renewal.
  static final ExecutorService POOL = Executors.newCachedThreadPool(Tasks::daemon);
  private static final ScheduledThreadPoolExecutor TIMER = new ScheduledThreadPoolExecutor(1, Tasks::daemon);

  static {
    TIMER.setRemoveOnCancelPolicy(true);
    TIMER.setKeepAliveTime(1, TimeUnit.MINUTES);
    TIMER.allowCoreThreadTimeOut(true);
  }

  private Tasks() {}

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
    return TIMER.schedule(() -> POOL.execute(task), delay, MILLISECONDS);
  }

  static CompletableFuture<Void> pause(long delay) {
    var over = new CompletableFuture<Void>();
    after(delay, () -> over.complete(null));
    return over;
  }

  /** Opens a resource on another thread. Completing the future early interrupts that, or closes the resource. */
  static <T> CompletableFuture<T> open(Supplier<T> open, Consumer<T> close) {
    var result = new CompletableFuture<T>();
    var task = POOL.submit(() -> {
      // Another thread completes the result, so that the interrupt never hits the caller's stages.
      try {
        T resource = open.get();
        POOL.execute(() -> {
          if (!result.complete(resource)) {
            close.accept(resource);
          }
        });
      } catch (RuntimeException | Error error) {
        POOL.execute(() -> result.completeExceptionally(error));
      }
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
        // Shows the caller instead of a thread of the pool.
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

  static Throwable unwrap(Throwable error) {
    return error instanceof CompletionException ? error.getCause() : error;
  }
}
