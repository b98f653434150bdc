package example;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.Code;
import dev.dtkv.v1.Guard;
import dev.dtkv.v1.PutRequest;
import dev.dtkv.v1.TryLockRequest;
import dev.dtkv.v1.UnlockRequest;
import dev.dtkv.v1.UpdateLeaseRequest;

/** Competes for a lock, and writes a key for as long as it holds the lock. */
public final class Lock {
  private static final long HOLD_MS = 10_000;

  static Guard acquire(Store store, ByteString lock) throws InterruptedException {
    var request =
        TryLockRequest.newBuilder().setGroupId(Store.GROUP).setKey(lock).setHoldMs(HOLD_MS).setWaitMs(HOLD_MS);
    while (true) {
      // Asking again keeps our place in the queue.
      var response = store.write((kv, session) -> kv.tryLock(request.setSession(session).build()));
      if (response.getCode() != Code.LOCK_BY_OTHER) {
        Errors.expect(response.getCode(), Code.SUCCESS, Code.LOCK_BY_SELF);
        return Guard.newBuilder().setLock(lock).setFencingToken(response.getFencingToken()).build();
      }
      Thread.sleep(1000);
    }
  }

  static void workUntilLost(Store store, Guard guard, ByteString key) throws InterruptedException {
    var value = ByteString.copyFromUtf8(Long.toString(guard.getFencingToken()));
    // The lock can expire at any time, for example while this process is paused. The guard makes that safe.
    var put = PutRequest.newBuilder().setGroupId(Store.GROUP).setKey(key).setValue(value).setGuard(guard);
    var renew = UpdateLeaseRequest.newBuilder()
        .setGroupId(Store.GROUP)
        .setKey(guard.getLock())
        .setHoldMs(HOLD_MS)
        .setGuard(guard);
    while (true) {
      Code code = store.write((kv, session) -> kv.put(put.setSession(session).build())).getCode();
      if (code == Code.FENCED) {
        return;
      }
      Errors.expect(code, Code.SUCCESS, Code.SUCCESS_OVERWRITE);
      var renewed = store.write((kv, session) -> kv.updateLease(renew.setSession(session).build()));
      Errors.expect(renewed.getCode(), Code.SUCCESS, Code.FENCED);
      Thread.sleep(1000);
    }
  }

  /** Releases the lock or leaves its queue, so that the next client need not wait for the expiry. */
  static void release(Store store, ByteString lock) throws InterruptedException {
    var request = UnlockRequest.newBuilder().setGroupId(Store.GROUP).setKey(lock);
    var response = store.write((kv, session) -> kv.unlock(request.setSession(session).build()));
    Errors.expect(response.getCode(), Code.SUCCESS, Code.LOCK_BY_OTHER, Code.NOT_FOUND);
  }

  public static void main(String[] args) throws InterruptedException {
    if (args.length != 2) {
      throw new IllegalArgumentException("usage: Lock LOCK KEY");
    }
    var lock = ByteString.copyFromUtf8(args[0]);
    Shutdown.interruptsThisThread();
    try (var store = new Store()) {
      try {
        while (true) {
          Guard guard = acquire(store, lock);
          System.out.println("acquired " + guard.getFencingToken());
          workUntilLost(store, guard, ByteString.copyFromUtf8(args[1]));
          System.out.println("lost " + guard.getFencingToken());
        }
      } catch (InterruptedException shutdown) {
        release(store, lock);
      }
    }
  }
}
