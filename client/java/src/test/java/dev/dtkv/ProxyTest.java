package dev.dtkv;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotSame;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.dtkv.v1.Failure.Reason;
import dev.dtkv.v1.KvGrpc;
import dev.dtkv.v1.LockResponse;
import dev.dtkv.v1.PutRequest;
import dev.dtkv.v1.TryLockRequest;
import dev.dtkv.v1.UpdateLeaseRequest;
import dev.dtkv.v1.UpdateTtlRequest;
import dev.dtkv.v1.WatchEventsRequest;
import dev.dtkv.v1.WatchEventsResponse;
import dev.dtkv.v1.WriteResponse;
import io.grpc.Status;
import io.grpc.stub.StreamObserver;
import java.time.Duration;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** A proxy for gRPC chooses a node for each call, has few streams, and answers 404 until it has its routes. */
@Timeout(60)
class ProxyTest extends WithFakeNode {
  private static final WriteResponse WRITTEN = WriteResponse.getDefaultInstance();
  private static final LockResponse GRANTED = LockResponse.newBuilder().setFencingToken(5).build();
  private static final long LONGER_THAN_A_HEDGE_MS = 1_300;

  private final BlockingQueue<StreamObserver<WriteResponse>> writes = new LinkedBlockingQueue<>();
  private final BlockingQueue<StreamObserver<LockResponse>> locks = new LinkedBlockingQueue<>();
  private final BlockingQueue<StreamObserver<WatchEventsResponse>> watches = new LinkedBlockingQueue<>();

  @Override
  KvGrpc.KvImplBase kv() {
    return new Kv();
  }

  @Test
  void missingRouteIsRetriedOnceTheMethodHasWorked() throws InterruptedException {
    var store = client.group(1).async();
    var first = store.put("key", "value");
    notFound(writes.take());
    assertEquals(Reason.INVALID_ARGUMENT, assertThrows(DidNotHappenException.class, () -> Tasks.await(first)).reason());

    var second = store.put("key", "value");
    reply(writes.take(), WRITTEN);
    Tasks.await(second);

    var third = store.put("key", "value");
    notFound(writes.take());
    fail(writes.take(), Reason.FORBIDDEN);
    assertEquals(Reason.FORBIDDEN, assertThrows(DidNotHappenException.class, () -> Tasks.await(third)).reason());
  }

  @Test
  void firstRenewalsOutliveAMissingRoute() throws InterruptedException {
    var node = renewNode();
    notFound(writes.take());
    reply(writes.take(), WRITTEN);
    assertTrue(Tasks.await(node).response());

    var lock = owner().lockRenewal(5).send(60_000);
    notFound(locks.take());
    reply(locks.take(), GRANTED);
    assertTrue(Tasks.await(lock).response());
  }

  @Test
  void watchThatHasWorkedOutlivesAMissingRoute() throws InterruptedException {
    var ended = client.group(1).watchFrom("key", 1).listen(event -> {});
    reply(watches.take(), WatchEventsResponse.getDefaultInstance());
    notFound(watches.take());
    waitUntil(() -> ended.isDone() || !watches.isEmpty());
    assertFalse(ended.isDone());
  }

  @Test
  void hedgeRenewsFromWhenItWasSent() throws InterruptedException {
    long began = Tasks.now();
    var renewal = renewNode();
    writes.take();
    reply(writes.take(), WRITTEN);
    long delay = Tasks.await(renewal).sentAt() - began;
    assertTrue(delay >= 1_000 && delay < 3_000, "the second request was sent after " + delay + " ms");
  }

  @Test
  void slowRenewalCountsFromWhenItWasSentAndEndsTheHedging() throws InterruptedException {
    var renewal = owner().lockRenewal(5).send(60_000);
    var slow = locks.take();
    long arrivedAt = Tasks.now();
    locks.take();
    reply(slow, GRANTED);
    waitUntil(() -> renewal.isDone() || !locks.isEmpty());
    assertTrue(renewal.isDone() && Tasks.await(renewal).sentAt() <= arrivedAt);
    assertNull(locks.poll(LONGER_THAN_A_HEDGE_MS, MILLISECONDS));
  }

  @Test
  void doubledHedgeSendsTwoCopies() throws InterruptedException {
    var silent = new Attempt<>(client.connection, client.connection.link(), KvGrpc.getUpdateTtlMethod(), answer -> {});
    var copies = new Semaphore(0);
    var hedging = new Hedging(() -> true, () -> true, () -> {
      copies.release();
      return silent;
    });
    // This leaves time for only one hedge.
    hedging.cover(silent, 1_999);
    assertTrue(copies.tryAcquire(2, 30_000, MILLISECONDS));
  }

  @Test
  void hedgeIsDoubledNearTheDeadlineUnlessManyStreamsAreOpen() {
    assertTrue(Hedging.isDoubled(5_000, 23));
    assertFalse(Hedging.isDoubled(5_001, 23));
    assertFalse(Hedging.isDoubled(5_000, 24));
  }

  @Test
  void streamCountsAsOpenUntilItEnds() throws InterruptedException {
    var openStreams = client.connection.openStreams;
    waitUntil(() -> openStreams.get() == 0);
    client.group(1).async().put("key", "value");
    var write = writes.take();
    waitUntil(() -> openStreams.get() == 1);
    reply(write, WRITTEN);
    waitUntil(() -> openStreams.get() == 0);
  }

  @Test
  void neitherClaimsNorAnsweredNorOverloadedRenewalsAreHedged() throws InterruptedException {
    renewNode();
    reply(writes.take(), WRITTEN);

    renewNode();
    fail(writes.take(), Reason.OVERLOADED);
    writes.take();

    owner().claim(KvGrpc.getTryLockMethod(), TryLockRequest.getDefaultInstance(), 60_000);
    locks.take();

    assertNull(writes.poll(LONGER_THAN_A_HEDGE_MS, MILLISECONDS));
    assertTrue(locks.isEmpty());
  }

  @Test
  void connectionTakesAtMost64Streams() {
    var first = client.connection.link();
    for (int streams = 0; streams < 64; streams++) {
      assertSame(first, client.connection.linkForStream());
    }
    assertNotSame(first, client.connection.linkForStream());
  }

  private Owner owner() {
    return new Owner(new Settings(new Target(client, "", 1), 60_000), "key", Duration.ofHours(1));
  }

  private CompletableFuture<Answer<Boolean>> renewNode() {
    return owner().nodeRenewal(Keys.encode("key")).send(60_000);
  }

  /** What gRPC makes of the HTTP status 404. */
  private static void notFound(StreamObserver<?> caller) {
    caller.onError(Status.UNIMPLEMENTED.asException());
  }

  private final class Kv extends KvGrpc.KvImplBase {
    @Override
    public void put(PutRequest request, StreamObserver<WriteResponse> caller) {
      writes.add(ignoringCancellation(caller));
    }

    @Override
    public void updateTtl(UpdateTtlRequest request, StreamObserver<WriteResponse> caller) {
      writes.add(ignoringCancellation(caller));
    }

    @Override
    public void tryLock(TryLockRequest request, StreamObserver<LockResponse> caller) {
      locks.add(ignoringCancellation(caller));
    }

    @Override
    public void updateLease(UpdateLeaseRequest request, StreamObserver<LockResponse> caller) {
      locks.add(ignoringCancellation(caller));
    }

    @Override
    public void watchEvents(WatchEventsRequest request, StreamObserver<WatchEventsResponse> caller) {
      watches.add(ignoringCancellation(caller));
    }
  }
}
