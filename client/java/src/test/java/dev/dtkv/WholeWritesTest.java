package dev.dtkv;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotSame;
import static org.junit.jupiter.api.Assertions.assertSame;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.EventKind;
import dev.dtkv.v1.GetRequest;
import dev.dtkv.v1.GetResponse;
import dev.dtkv.v1.KvGrpc;
import dev.dtkv.v1.ListRequest;
import dev.dtkv.v1.ListResponse;
import dev.dtkv.v1.WatchCursor;
import dev.dtkv.v1.WatchEventsRequest;
import dev.dtkv.v1.WatchEventsResponse;
import dev.dtkv.v1.WatchedEvent;
import io.grpc.stub.StreamObserver;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Watches mark the end of a write, and caches of several directories show all of it or nothing. */
@Timeout(60)
class WholeWritesTest extends WithFakeNode {
  private final Map<String, ListResponse> listings = new ConcurrentHashMap<>();
  private final List<WatchEventsResponse> responses = new CopyOnWriteArrayList<>();
  private final BlockingQueue<WatchEventsRequest> watches = new LinkedBlockingQueue<>();

  @Override
  KvGrpc.KvImplBase kv() {
    return new Kv();
  }

  @Test
  void watchMarksTheEndOfEachWriteAlsoIfTheStateHasIncludedItsLastEvent() {
    listings.put("a", listing(1, "a.listed", 9));
    responses.add(response(2, put("a.x", 2, true)));
    responses.add(response(3, put("a.y", 2, false), put("a.z", 3, true), put("a.listed", 3, false)));
    var watch = client.group(1).watch("a");
    var events = watch.iterator();
    var ends = new ArrayList<Boolean>();
    while (ends.size() < 4) {
      events.next();
      ends.add(watch.isWriteComplete());
    }
    assertEquals(List.of(true, false, true, true), ends);
  }

  @Test
  void directoryThatWasListedLaterWaitsForTheOther() throws InterruptedException {
    listings.put("a", listing(1, "a.old", 1));
    listings.put("b", listing(2, "b.new", 2));
    responses.add(response(3, put("a.new", 2, true), put("b.new", 2, false)));
    var caches = client.group(1).caches(List.of("a", "b"));
    assertEquals(Set.of("a.old", "a.new", "b.new"), caches.get("a").snapshot().keySet());
    assertEquals(2, watches.take().getCursor().getIndex());
  }

  @Test
  void directoriesOfOnePartitionShareACacheAndAStream() throws InterruptedException {
    var caches = client.keyspace("depth-1").caches(List.of("a.x.below", "a.x", "a.y", "b.x"));
    assertSame(caches.get("a.x"), caches.get("a.y"));
    assertSame(caches.get("a.x"), caches.get("a.x.below"));
    assertNotSame(caches.get("a.x"), caches.get("b.x"));
    var watched = Set.of(watches.take().getKeysList(), watches.take().getKeysList());
    assertEquals(Set.of(Keys.encodeAll(List.of("a.x", "a.y")), Keys.encodeAll(List.of("b.x"))), watched);
  }

  private static ListResponse listing(long index, String key, long updateIndex) {
    var node = dev.dtkv.v1.Node.newBuilder().setKey(Keys.encode(key)).setUpdateIndex(updateIndex);
    return ListResponse.newBuilder().setIndex(index).addNodes(node).build();
  }

  private static WatchEventsResponse response(long nextIndex, WatchedEvent... events) {
    return WatchEventsResponse.newBuilder()
        .addAllEvents(List.of(events)).setCursor(WatchCursor.newBuilder().setIndex(nextIndex)).build();
  }

  private static WatchedEvent put(String key, long index, boolean hasMore) {
    return WatchedEvent.newBuilder()
        .setKind(EventKind.EVENT_PUT).setKey(ByteString.copyFromUtf8(key)).setIndex(index).setMore(hasMore).build();
  }

  private final class Kv extends KvGrpc.KvImplBase {
    @Override
    public void list(ListRequest request, StreamObserver<ListResponse> caller) {
      reply(caller, listings.getOrDefault(request.getKey().toStringUtf8(), ListResponse.getDefaultInstance()));
    }

    @Override
    public void get(GetRequest request, StreamObserver<GetResponse> caller) {
      reply(caller, GetResponse.getDefaultInstance());
    }

    @Override
    public void watchEvents(WatchEventsRequest request, StreamObserver<WatchEventsResponse> caller) {
      responses.forEach(caller::onNext);
      watches.add(request);
    }
  }
}
