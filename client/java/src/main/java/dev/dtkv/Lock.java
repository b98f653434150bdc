package dev.dtkv;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.Code;
import dev.dtkv.v1.Failure.Reason;
import dev.dtkv.v1.Guard;
import dev.dtkv.v1.KvGrpc;
import dev.dtkv.v1.TryLockRequest;
import dev.dtkv.v1.WatchStateRequest;
import dev.dtkv.v1.WatchStateResponse;
import dev.dtkv.v1.WatchedKey;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.HexFormat;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;

/** One grant of a lock, or the leadership of an election. It renews itself, and is not reentrant. */
public final class Lock implements AutoCloseable {
  // A waiter also polls at this interval, in case its watch is dead.
  private static final long POLL_MS = 3_000;
  // Even if the wait is short, its last request gets enough time to outlast a Raft election.
  private static final long REQUEST_MS_MIN = 10_000;
  private static final ByteString NO_TOKEN = ByteString.copyFrom(new byte[Long.BYTES]);

  private final Owner owner;
  private final long token;
  private final Renewal renewal;
  // The key with the value of a leader.
  private volatile Optional<String> published = Optional.empty();

  private Lock(Owner owner, long token, long sentAt) {
    this.owner = owner;
    this.token = token;
    renewal = owner.renewFrom(sentAt, owner.lockRenewal(token));
    // Release only when the TTL is over, because the holder may need the rest of it to stop.
    renewal.lost.thenRun(() -> Tasks.after(owner.ttl / 10, () -> owner.release(true)));
  }

  static Optional<Lock> acquire(Settings settings, String key, Duration ttl, long wait) {
    var owner = new Owner(settings, key, ttl);
    try {
      var lock = queue(owner, wait);
      if (lock.isEmpty()) {
        owner.release(false).join();
      }
      return lock;
    } catch (RuntimeException error) {
      throw owner.abandon(error);
    }
  }

  private static Optional<Lock> queue(Owner owner, long wait) {
    long began = Tasks.now();
    var request = TryLockRequest.newBuilder().setGroupId(owner.settings.target().group).setSession(owner.session)
        .setKey(Keys.encode(owner.key)).setHoldMs(owner.ttl).setWaitMs(wait == 0 ? 0 : owner.ttl).build();
    while (true) {
      try {
        long timeout = Math.min(owner.settings.timeout(), Math.max(wait - (Tasks.now() - began), REQUEST_MS_MIN));
        var answer = Tasks.await(owner.claim(KvGrpc.getTryLockMethod(), request, timeout));
        var code = answer.response().getCode();
        RefusedException.check(code, owner.key, Code.LOCK_BY_SELF, Code.LOCK_BY_OTHER, Code.PARENT_DIR_NOT_EXISTS);
        long left = wait - (Tasks.now() - began);
        if (code == Code.PARENT_DIR_NOT_EXISTS) {
          String parent = owner.key.substring(0, owner.key.lastIndexOf('.'));
          new Store(owner.settings.plain()).withCreateParents().mkdir(parent);
        } else if (code != Code.LOCK_BY_OTHER) {
          if (Tasks.now() - answer.sentAt() > owner.ttl * 2 / 3) {
            throw new DidNotHappenException(Reason.TIMEOUT, "the grant came too late; use a longer TTL", null);
          }
          return Optional.of(new Lock(owner, answer.response().getFencingToken(), answer.sentAt()));
        } else if (left <= 0) {
          return Optional.empty();
        } else {
          awaitGrant(owner, Tasks.now() + Math.min(left, Math.min(owner.ttl / 3, POLL_MS)));
        }
      } catch (DtkvException error) {
        if (!Attempt.isTransient(error.reason()) || Tasks.now() - began >= wait) {
          throw error;
        }
        Tasks.LOG.log(Level.WARNING, "still waiting for the lock {0}: {1}", owner.key, error.problem);
      }
    }
  }

  /** Watches the waiter's own entry, whose value ends with its fencing token. */
  private static void awaitGrant(Owner owner, long until) {
    var target = owner.settings.target();
    String entry = owner.key + "." + HexFormat.of().formatHex(owner.session.getClientId().toByteArray());
    var request = WatchStateRequest.newBuilder()
        .setGroupId(target.group).addKeys(WatchedKey.newBuilder().setKey(Keys.encode(entry))).build();
    try (var feed = new Feed<Boolean>(target, KvGrpc.getWatchStateMethod(), request, Lock::isGranted)) {
      for (var next = feed.poll(until); next.isPresent(); next = feed.poll(until)) {
        if (next.get()) {
          return;
        }
      }
    }
    if (!owner.isReleased()) {
      Tasks.await(Tasks.pause(until - Tasks.now()));
    }
  }

  private static boolean isGranted(WatchStateResponse response) {
    return response.getStatesList().stream()
        .anyMatch(state -> state.getExists() && !state.getValue().endsWith(NO_TOKEN));
  }

  /** Adds a value that is renewed and removed with the lock. If that fails, it releases the lock. */
  boolean publish(Op.Put put) {
    try {
      Tasks.await(owner.put(put, guard()));
      published = Optional.of(Keys.decode(put.wire.getPut().getKey()));
      renewal.add(owner.nodeRenewal(put.wire.getPut().getKey()));
      return isHeld();
    } catch (DtkvException error) {
      boolean isLost = !isHeld() || error instanceof RefusedException refusal && refusal.code() == Code.FENCED;
      if (isLost || Attempt.isTransient(error.reason())) {
        owner.release(false);
        return false;
      }
      throw owner.abandon(error);
    }
  }

  private Optional<Guard> guard() {
    return Optional.of(Guard.newBuilder().setLock(Keys.encode(key())).setFencingToken(token).build());
  }

  /**
   * Changes the value of a leader without a new election. It fails with {@code FENCED} once the leadership has ended.
   *
   * @throws IllegalStateException if this lock is not from {@link Store#elect}
   */
  public void proclaim(String value) {
    String node = published.orElseThrow(() -> new IllegalStateException(key() + " is no leadership; use Store.elect"));
    if (!isHeld()) {
      throw new RefusedException(Code.FENCED, node);
    }
    var put = Op.put(node, value);
    Tasks.await(owner.enqueue(() -> replace(put)), true);
  }

  private CompletableFuture<Long> replace(Op.Put put) {
    return owner.replace(put, guard()).whenComplete((sentAt, error) -> {
      if (error == null || Tasks.unwrap(error) instanceof UnknownOutcomeException) {
        owner.recordReplacement(put, guard());
      }
    });
  }

  /** The key of the lock. */
  public String key() {
    return owner.key;
  }

  /** The fencing token, which is higher than those of all earlier grants. */
  public long token() {
    return token;
  }

  /** False after a loss, and after closing. Only {@link Store#withGuard(Lock)} makes a write safe. */
  public boolean isHeld() {
    return renewal.isAlive();
  }

  /**
   * Completes when the store reports the loss, when nine tenths of the TTL have passed without a renewal, or when the
   * client is closed. It completes exceptionally if {@link #close} comes first.
   */
  public CompletableFuture<Void> lost() {
    return renewal.report();
  }

  /** Releases this grant, and never a later one. If no node answers, the grant expires. */
  @Override
  public void close() {
    owner.release(false).join();
  }
}
