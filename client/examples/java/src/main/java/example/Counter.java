package example;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.Code;
import dev.dtkv.v1.GetRequest;
import dev.dtkv.v1.PutRequest;

/** Increments a counter with get and put, and prints each new number. */
public final class Counter {
  static long increment(Store store, ByteString key) throws InterruptedException {
    while (true) {
      var read = store.read(kv -> kv.get(GetRequest.newBuilder().setGroupId(Store.GROUP).setKey(key).build()));
      Errors.expect(read.getCode(), Code.SUCCESS, Code.NOT_FOUND);
      long number = read.hasNode() ? Long.parseLong(read.getNode().getValue().toStringUtf8()) + 1 : 1;
      var put = PutRequest.newBuilder()
          .setGroupId(Store.GROUP)
          .setKey(key)
          .setValue(ByteString.copyFromUtf8(Long.toString(number)))
          .setCreateParents(true)
          .setExpectIndex(read.getNode().getUpdateIndex());
      Code code = store.write((kv, session) -> kv.put(put.setSession(session).build())).getCode();
      // The write is numbered, so a mismatch comes from another client, never from our own retry.
      if (code != Code.CAS_MISMATCH) {
        Errors.expect(code, Code.SUCCESS, Code.SUCCESS_OVERWRITE);
        return number;
      }
    }
  }

  public static void main(String[] args) throws InterruptedException {
    if (args.length != 2) {
      throw new IllegalArgumentException("usage: Counter KEY PAUSE_MS");
    }
    long pauseMs = Long.parseLong(args[1]);
    try (var store = new Store()) {
      while (true) {
        System.out.println(increment(store, ByteString.copyFromUtf8(args[0])));
        Thread.sleep(pauseMs);
      }
    }
  }
}
