package dev.dtkv;

import dev.dtkv.v1.Code;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;

/** A temporary value that renews itself. After a loss, it registers again as soon as it can. */
public final class Registration implements AutoCloseable {
  private static final long RETRY_MS = 500;

  private final Owner owner;
  private final Op.Put put;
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
    return owner.put(put, owner.settings.guard()).thenAccept(sentAt -> {
      renewal = owner.renewFrom(sentAt, owner.nodeRenewal(Keys.encode(owner.key)));
      renewal.lost.thenRun(() -> registerAgain(0, "it is lost"));
    });
  }

  private void registerAgain(int failures, String problem) {
    Tasks.after(RETRY_MS + Tasks.backoff(failures), () -> {
      if (!owner.isReleased()) {
        Tasks.LOG.log(failures < 2 ? Level.WARNING : Level.DEBUG, "registering {0} again: {1}", owner.key, problem);
        register().exceptionally(error -> {
          registerAgain(failures + 1, Tasks.unwrap(error).getMessage());
          return null;
        });
      }
    });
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
