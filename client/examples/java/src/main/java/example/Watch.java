package example;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.Code;
import dev.dtkv.v1.ListRequest;
import dev.dtkv.v1.WatchCursor;
import dev.dtkv.v1.WatchEventsRequest;
import io.grpc.StatusRuntimeException;

/** Prints everything below a directory, then every change. */
public final class Watch {
  static void show(String what, ByteString key, ByteString value) {
    System.out.println(what + " " + key.toStringUtf8() + " " + value.toStringUtf8());
  }

  /** Returns the index of the first page. Later pages may be newer; a watch from there misses nothing. */
  static long listAll(Store store, ByteString directory) throws InterruptedException {
    var request = ListRequest.newBuilder().setGroupId(Store.GROUP).setKey(directory).setRecursive(true);
    var page = store.read(kv -> kv.list(request.build()));
    long index = page.getIndex();
    System.out.println("LISTING " + index);
    while (true) {
      Errors.expect(page.getCode(), Code.SUCCESS, Code.NOT_FOUND);
      page.getNodesList().forEach(node -> show("NODE", node.getKey(), node.getValue()));
      if (page.getContinuation().isEmpty()) {
        return index;
      }
      request.setContinuation(page.getContinuation());
      page = store.read(kv -> kv.list(request.build()));
    }
  }

  /** Returns when the history no longer has the next event. */
  static void follow(Store store, ByteString directory, long index) throws InterruptedException {
    var request = WatchEventsRequest.newBuilder()
        .setGroupId(Store.GROUP)
        .addKeys(directory)
        .setCursor(WatchCursor.newBuilder().setIndex(index));
    boolean hasEnded = false;
    while (!hasEnded) {
      try {
        // Reading the stream to its end frees its resources.
        for (var stream = store.kv().watchEvents(request.build()); stream.hasNext(); ) {
          var response = stream.next();
          for (var event : response.getEventsList()) {
            show(event.getKind().name(), event.getKey(), event.getValue());
          }
          request.setCursor(response.getCursor());
          hasEnded = response.hasEnd();
        }
      } catch (StatusRuntimeException error) {
        store.recover(error);
      }
    }
  }

  public static void main(String[] args) throws InterruptedException {
    if (args.length != 1) {
      throw new IllegalArgumentException("usage: Watch DIRECTORY");
    }
    var directory = ByteString.copyFromUtf8(args[0]);
    try (var store = new Store()) {
      while (true) {
        follow(store, directory, listAll(store, directory) + 1);
      }
    }
  }
}
