package example;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.Code;
import dev.dtkv.v1.DropOwnerRequest;
import dev.dtkv.v1.KeepAliveRequest;
import dev.dtkv.v1.PutRequest;

/** Keeps a service registered for as long as this process runs. */
public final class Register {
  private static final long TTL_MS = 10_000;

  static void registerOrRenew(Store store, String key, String address) throws InterruptedException {
    var renew = KeepAliveRequest.newBuilder().setGroupId(Store.GROUP);
    var renewed = store.write((kv, session) -> kv.keepAlive(renew.setSession(session).build()));
    Errors.expect(renewed.getCode(), Code.SUCCESS);
    if (renewed.getCount() > 0) {
      return;
    }
    // We own nothing: this is the first call, or the key has expired.
    var put = PutRequest.newBuilder()
        .setGroupId(Store.GROUP)
        .setKey(ByteString.copyFromUtf8(key))
        .setValue(ByteString.copyFromUtf8(address))
        .setTtlMs(TTL_MS)
        .setCreateParents(true);
    Code code = store.write((kv, session) -> kv.put(put.setSession(session).build())).getCode();
    Errors.expect(code, Code.SUCCESS, Code.SUCCESS_OVERWRITE, Code.NOT_OWNER);
    // After a crash, the key belongs to the previous process until it expires.
    System.out.println(code == Code.NOT_OWNER ? "taken" : "registered");
  }

  public static void main(String[] args) throws InterruptedException {
    if (args.length != 2) {
      throw new IllegalArgumentException("usage: Register KEY ADDRESS");
    }
    Shutdown.interruptsThisThread();
    try (var store = new Store()) {
      try {
        while (true) {
          registerOrRenew(store, args[0], args[1]);
          Thread.sleep(TTL_MS / 3);
        }
      } catch (InterruptedException shutdown) {
        var drop = DropOwnerRequest.newBuilder().setGroupId(Store.GROUP);
        var dropped = store.write((kv, session) -> kv.dropOwner(drop.setSession(session).build()));
        Errors.expect(dropped.getCode(), Code.SUCCESS);
      }
    }
  }
}
