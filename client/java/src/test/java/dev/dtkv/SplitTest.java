package dev.dtkv;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.EventKind;
import dev.dtkv.v1.KvGrpc;
import dev.dtkv.v1.ListRequest;
import dev.dtkv.v1.ListResponse;
import dev.dtkv.v1.WatchKeyspaceRequest;
import dev.dtkv.v1.WatchKeyspaceResponse;
import dev.dtkv.v1.WatchedEvent;
import io.grpc.Status;
import io.grpc.stub.StreamObserver;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** A cache resumes with a cursor from before its only shard has split at index 20. */
@Timeout(60)
class SplitTest extends WithFakeNode {
  private final BlockingQueue<StreamObserver<WatchKeyspaceResponse>> watches = new LinkedBlockingQueue<>();
  // Whether the cache was current at each change.
  private final BlockingQueue<Boolean> seen = new LinkedBlockingQueue<>();
  private volatile ByteString present = parentAt(11);
  private Cache cache;
  private StreamObserver<WatchKeyspaceResponse> stream;

  @Override
  KvGrpc.KvImplBase kv() {
    return new Kv();
  }

  @BeforeEach
  void resumeAfterASplit() throws InterruptedException {
    cache = client.group(1).cache("a");
    cache.onChange(() -> seen.add(cache.isCurrent()));
    assertTrue(seen.take());
    present = halvesAt(31, 91);
    watches.take().onError(Status.UNAVAILABLE.asException());
    stream = watches.take();
    stream.onNext(mark(parentAt(11)));
  }

  @Test
  void answerOfTheParentDoesNotMakeItCurrent() throws InterruptedException {
    stream.onNext(put(0, parentAt(15)));
    assertFalse(seen.take());

    // The node sends this mark, because it has heard from every shard of the cursor.
    stream.onNext(mark(parentAt(15)));
    stream.onNext(put(0, parentAt(21)));
    assertFalse(seen.take());

    stream.onNext(mark(halvesAt(21, 21)));
    stream.onNext(mark(halvesAt(31, 91)));
    waitUntil(cache::isCurrent);
  }

  @Test
  void busyHalfDoesNotAnswerForTheOther() throws InterruptedException {
    stream.onNext(mark(halvesAt(21, 21)));
    stream.onNext(put(0, halvesAt(31, 21)));
    stream.onNext(put(0, halvesAt(32, 21)));
    stream.onNext(put(1, halvesAt(32, 91)));
    assertEquals("false false true", seen.take() + " " + seen.take() + " " + seen.take());
  }

  private static ByteString parentAt(int index) {
    return ByteString.fromHex("0a0220%02x".formatted(index));
  }

  private static ByteString halvesAt(int first, int second) {
    return ByteString.fromHex("0a04100120%02x0a060801100120%02x".formatted(first, second));
  }

  private static WatchKeyspaceResponse mark(ByteString cursor) {
    return WatchKeyspaceResponse.newBuilder().setCursor(cursor).setProgressIntervalMs(60_000).build();
  }

  private static WatchKeyspaceResponse put(int shard, ByteString cursor) {
    var event = WatchedEvent.newBuilder().setKind(EventKind.EVENT_PUT).setKey(Keys.encode("a.b"));
    return mark(cursor).toBuilder().setShard(shard).addEvents(event).build();
  }

  private final class Kv extends KvGrpc.KvImplBase {
    @Override
    public void list(ListRequest request, StreamObserver<ListResponse> caller) {
      reply(caller, ListResponse.newBuilder().setWatchCursor(present).build());
    }

    @Override
    public void watchKeyspace(WatchKeyspaceRequest request, StreamObserver<WatchKeyspaceResponse> caller) {
      watches.add(ignoringCancellation(caller));
    }
  }
}
