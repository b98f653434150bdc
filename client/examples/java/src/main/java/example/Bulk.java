package example;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.BatchGetRequest;
import dev.dtkv.v1.Code;
import dev.dtkv.v1.PutRequest;
import java.util.Arrays;
import java.util.List;

/** Writes a megabyte to each key with gzip, then reads all of them in pages. */
public final class Bulk {
  static void write(Store store, ByteString key) throws InterruptedException {
    var put = PutRequest.newBuilder()
        .setGroupId(Store.GROUP)
        .setKey(key)
        .setValue(ByteString.copyFromUtf8("x".repeat(1_000_000)))
        .setCreateParents(true);
    var written = store.write((kv, session) -> kv.withCompression("gzip").put(put.setSession(session).build()));
    Errors.expect(written.getCode(), Code.SUCCESS, Code.SUCCESS_OVERWRITE);
  }

  static void readAll(Store store, List<ByteString> keys) throws InterruptedException {
    while (!keys.isEmpty()) {
      var request = BatchGetRequest.newBuilder().setGroupId(Store.GROUP).addAllKeys(keys).build();
      var page = store.read(kv -> kv.batchGetPage(request));
      for (var item : page.getItemsList()) {
        Errors.expect(item.getCode(), Code.SUCCESS);
        System.out.println(item.getNode().getKey().toStringUtf8() + " " + item.getNode().getValue().size());
      }
      keys = keys.subList(page.getItemsCount(), keys.size());
    }
  }

  public static void main(String[] args) throws InterruptedException {
    if (args.length == 0) {
      throw new IllegalArgumentException("usage: Bulk KEY...");
    }
    var keys = Arrays.stream(args).map(ByteString::copyFromUtf8).toList();
    try (var store = new Store()) {
      for (var key : keys) {
        write(store, key);
      }
      readAll(store, keys);
    }
  }
}
