package dev.dtkv;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.Code;
import dev.dtkv.v1.EventKind;
import dev.dtkv.v1.Failure.Reason;
import dev.dtkv.v1.GetRequest;
import dev.dtkv.v1.GetResponse;
import dev.dtkv.v1.KvGrpc;
import dev.dtkv.v1.ListRequest;
import dev.dtkv.v1.ListResponse;
import dev.dtkv.v1.WatchCursor;
import dev.dtkv.v1.WatchEventsRequest;
import dev.dtkv.v1.WatchEventsResponse;
import dev.dtkv.v1.WatchKeyspaceRequest;
import dev.dtkv.v1.WatchKeyspaceResponse;
import dev.dtkv.v1.WatchedEvent;
import io.grpc.Status;
import io.grpc.stub.StreamObserver;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** A cache that resumes after an interruption is behind until it has reached its goal. */
@Timeout(60)
class CatchUpTest extends WithFakeNode {
  private static final WatchedEvent PUT =
      WatchedEvent.newBuilder().setKind(EventKind.EVENT_PUT).setKey(Keys.encode("a.b")).build();

  private final BlockingQueue<StreamObserver<WatchKeyspaceResponse>> watches = new LinkedBlockingQueue<>();
  private final BlockingQueue<StreamObserver<WatchEventsResponse>> partitionWatches = new LinkedBlockingQueue<>();
  private final Semaphore changes = new Semaphore(0);
  private final AtomicInteger goalReads = new AtomicInteger();
  private volatile ByteString present = ByteString.EMPTY;
  private volatile boolean refusesGoalReads;
  private Cache cache;
  private StreamObserver<WatchKeyspaceResponse> stream;

  @Override
  KvGrpc.KvImplBase kv() {
    return new Kv();
  }

  @Test
  void eachShardHasToSendItsBacklog() throws InterruptedException {
    resume(halvesAt(11, 11), halvesAt(30, 90));
    assertFalse(isCurrentAfter(put(halvesAt(30, 11))));
    stream.onNext(mark(halvesAt(30, 12)));
    assertFalse(isCurrentAfter(put(halvesAt(99, 89))));
    becomesCurrentAt(halvesAt(99, 90));
  }

  @Test
  void neitherTheParentNorOneHalfAnswersForTheOther() throws InterruptedException {
    resume(parentAt(11), halvesAt(31, 91));
    stream.onNext(mark(parentAt(15)));
    assertFalse(isCurrentAfter(put(parentAt(21))));
    stream.onNext(mark(halvesAt(21, 21)));
    assertFalse(isCurrentAfter(put(halvesAt(31, 21))));
    assertFalse(isCurrentAfter(put(halvesAt(32, 21))));
    becomesCurrentAt(halvesAt(32, 91));
  }

  @Test
  void laterSplitLeavesItCurrentWithoutAnotherRead() throws InterruptedException {
    resume(parentAt(11), parentAt(12));
    becomesCurrentAt(parentAt(12));
    int reads = goalReads.get();
    assertTrue(isCurrentAfter(put(halvesAt(21, 21))));
    assertEquals(reads, goalReads.get());
  }

  @Test
  void failedGoalReadIsRetriedAndHoldsUpNoEvents() throws InterruptedException {
    refusesGoalReads = true;
    resume(parentAt(11), parentAt(12));
    waitUntil(() -> goalReads.get() > 1);
    assertFalse(isCurrentAfter(put(parentAt(12))));
    assertTrue(cache.problem().orElseThrow().contains("FORBIDDEN"));
    refusesGoalReads = false;
    waitUntil(cache::isCurrent);
  }

  @Test
  void shardThatWasMissingNeedsANewGoal() throws InterruptedException {
    resume(halvesAt(11, 11), halvesAt(12, 12));
    becomesCurrentAt(halvesAt(12, 12));
    assertFalse(isCurrentAfter(put(halvesAt(13, 12)).toBuilder().addMissingShards(1).build()));
    present = halvesAt(13, 20);
    assertFalse(isCurrentAfter(put(halvesAt(13, 13))));
    becomesCurrentAt(halvesAt(13, 20));
  }

  @Test
  void withinAPartitionTheGoalIsTheLastChangeOfAnyKey() throws InterruptedException {
    resumeInPartition(List.of("a", "b"), 30);
  }

  @Test
  void goalForAMissingKeyIsTheIndexOfTheRead() throws InterruptedException {
    resumeInPartition(List.of("missing"), 99);
  }

  private void resumeInPartition(List<String> keys, long lastChange) throws InterruptedException {
    follow(client.group(1).caches(keys).get(keys.get(0)));
    partitionWatches.take().onError(Status.UNAVAILABLE.asException());
    var resumed = partitionWatches.take();
    var response = WatchEventsResponse.newBuilder().addEvents(PUT).setProgressIntervalMs(60_000);
    resumed.onNext(response.setCursor(WatchCursor.newBuilder().setIndex(lastChange)).build());
    assertFalse(isCurrentAfterChange());
    resumed.onNext(response.setCursor(WatchCursor.newBuilder().setIndex(lastChange + 1)).build());
    waitUntil(cache::isCurrent);
  }

  private void resume(ByteString cursor, ByteString goal) throws InterruptedException {
    present = cursor;
    follow(client.group(1).cache("a"));
    present = goal;
    watches.take().onError(Status.UNAVAILABLE.asException());
    stream = watches.take();
    stream.onNext(mark(cursor));
  }

  private void follow(Cache loaded) throws InterruptedException {
    cache = loaded;
    cache.onChange(changes::release);
    assertTrue(isCurrentAfterChange());
  }

  private boolean isCurrentAfter(WatchKeyspaceResponse response) throws InterruptedException {
    stream.onNext(response);
    return isCurrentAfterChange();
  }

  private boolean isCurrentAfterChange() throws InterruptedException {
    changes.acquire();
    // The goal arrives on another stream.
    Thread.sleep(50);
    return cache.isCurrent();
  }

  private void becomesCurrentAt(ByteString cursor) throws InterruptedException {
    stream.onNext(mark(cursor));
    waitUntil(cache::isCurrent);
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

  private static WatchKeyspaceResponse put(ByteString cursor) {
    return mark(cursor).toBuilder().addEvents(PUT).build();
  }

  private final class Kv extends KvGrpc.KvImplBase {
    @Override
    public void list(ListRequest request, StreamObserver<ListResponse> caller) {
      boolean isGoalRead = request.getLimit() == 1;
      if (isGoalRead) {
        goalReads.incrementAndGet();
      }
      if (isGoalRead && refusesGoalReads) {
        fail(caller, Reason.FORBIDDEN);
      } else {
        reply(caller, ListResponse.newBuilder().setWatchCursor(present).build());
      }
    }

    @Override
    public void get(GetRequest request, StreamObserver<GetResponse> caller) {
      var response = GetResponse.newBuilder().setIndex(99);
      switch (request.getKey().toStringUtf8()) {
        case "a" -> response.getNodeBuilder().setUpdateIndex(20);
        case "b" -> response.getNodeBuilder().setUpdateIndex(30);
        default -> response.setCode(Code.NOT_FOUND);
      }
      reply(caller, response.build());
    }

    @Override
    public void watchKeyspace(WatchKeyspaceRequest request, StreamObserver<WatchKeyspaceResponse> caller) {
      watches.add(ignoringCancellation(caller));
    }

    @Override
    public void watchEvents(WatchEventsRequest request, StreamObserver<WatchEventsResponse> caller) {
      partitionWatches.add(ignoringCancellation(caller));
    }
  }
}
