package dev.dtkv;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.Code;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;

/** A temporary value that renews itself. After a loss, it registers again as soon as it can. */
public final class Registration implements AutoCloseable {
  private static final long RETRY_MS = 500;
  private static final int VALUE_BYTES_MAX = 1 << 20;

  private final Owner owner;
  private volatile Op.Put put;
  private volatile Renewal renewal;

  private Registration(Op.Put put, Owner owner) {
    this.put = put;
    this.owner = owner;
  }

  static Registration open(Settings settings, String key, String value, Duration ttl) {
    var registration = new Registration(Op.put(key, value), new Owner(settings, key, ttl));
    try {
      registration.waitForKey();
      return registration;
    } catch (RuntimeException error) {
      throw registration.owner.abandon(error);
    }
  }

  private void waitForKey() {
    long deadline = Tasks.now() + owner.ttl + owner.settings.timeout();
    for (var level = Level.INFO; ; level = Level.DEBUG) {
      try {
        Tasks.await(register(), true);
        return;
      } catch (RefusedException refusal) {
        if (refusal.code() != Code.NOT_OWNER || Tasks.now() >= deadline) {
          throw refusal;
        }
        Tasks.LOG.log(level, "another client owns {0}; waiting for it to expire", owner.key);
        Tasks.await(Tasks.pause(RETRY_MS));
      }
    }
  }

  private CompletableFuture<Void> register() {
    return owner.enqueue(() -> owner.put(put, owner.settings.guard())).thenAccept(sentAt -> {
      renewal = owner.renewFrom(sentAt, owner.nodeRenewal(Keys.encode(owner.key)));
      renewal.lost.thenRun(() -> registerAgain(0, "it is lost"));
    });
  }

  private void registerAgain(int failures, String problem) {
    Tasks.after(RETRY_MS + Tasks.backoff(failures), () -> {
      if (!owner.isReleased()) {
        Tasks.LOG.log(failures < 2 ? Level.WARNING : Level.DEBUG, "registering {0} again: {1}", owner.key, problem);
        register().exceptionally(error -> {
          registerAgain(failures + 1, Tasks.describe(error));
          return null;
        });
      }
    });
  }

  /**
   * Changes the value, for example to "draining". Registrations after a loss use the new one too, even if this call
   * times out or fails with {@code NOT_OWNER}, but not after other refusals.
   */
  public void set(String value) {
    var bytes = ByteString.copyFromUtf8(value);
    // Validate here, because during an outage no node would. An invalid value would then block every later
    // registration.
    if (bytes.isEmpty() && !owner.settings.allowEmpty()) {
      throw new RefusedException(Code.INVALID_VALUE, owner.key);
    }
    if (bytes.size() > VALUE_BYTES_MAX) {
      throw new RefusedException(Code.VALUE_TOO_LONG, owner.key);
    }
    var next = Op.put(owner.key, bytes);
    Tasks.await(owner.enqueue(() -> replace(next)), true);
  }

  private CompletableFuture<Long> replace(Op.Put next) {
    return owner.replace(next, owner.settings.guard()).whenComplete((sentAt, error) -> {
      if (!isPermanent(Tasks.unwrap(error))) {
        put = next;
        owner.recordReplacement(next, owner.settings.guard());
      }
    });
  }

  /** Whether the store has refused a value itself, so that waiting would not help. */
  private static boolean isPermanent(Throwable error) {
    if (error instanceof RefusedException refusal) {
      return refusal.code() != Code.NOT_OWNER;
    }
    return error instanceof DidNotHappenException failure && !Attempt.isTransient(failure.reason());
  }

  /** False from a loss until the value is registered again, and after closing. */
  public boolean isRegistered() {
    return renewal.isAlive();
  }

  /** Like {@link Lock#lost}. Once the value is registered again, this returns a future for the next loss. */
  public CompletableFuture<Void> lost() {
    return renewal.report();
  }

  /** Removes the value, unless another client owns the key by now. If no node answers, the value expires. */
  @Override
  public void close() {
    owner.release(false).join();
  }
}
