package dev.dtkv;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotSame;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assumptions.assumeTrue;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.BatchPutRequest;
import dev.dtkv.v1.BatchWriteResponse;
import dev.dtkv.v1.Code;
import dev.dtkv.v1.DropOwnerRequest;
import dev.dtkv.v1.Failure;
import dev.dtkv.v1.Failure.Reason;
import dev.dtkv.v1.GetRequest;
import dev.dtkv.v1.GetResponse;
import dev.dtkv.v1.KvGrpc;
import dev.dtkv.v1.ListRequest;
import dev.dtkv.v1.ListResponse;
import dev.dtkv.v1.LockResponse;
import dev.dtkv.v1.OwnedResponse;
import dev.dtkv.v1.PutRequest;
import dev.dtkv.v1.Session;
import dev.dtkv.v1.TryLockRequest;
import dev.dtkv.v1.UpdateLeaseRequest;
import dev.dtkv.v1.WatchEventsRequest;
import dev.dtkv.v1.WatchEventsResponse;
import dev.dtkv.v1.WriteResponse;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.ClientInterceptor;
import io.grpc.Context;
import io.grpc.MethodDescriptor;
import io.grpc.stub.StreamObserver;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Sequences of answers that a real node cannot be made to give. */
@Timeout(300)
class RetryTest extends WithFakeNode {
  private final Queue<Object> script = new ConcurrentLinkedQueue<>();
  private final Set<Session> sessions = ConcurrentHashMap.newKeySet();
  private final CompletableFuture<Void> queued = new CompletableFuture<>();
  private final CompletableFuture<Void> dropped = new CompletableFuture<>();
  private final CompletableFuture<Void> readable = new CompletableFuture<>();
  private volatile CompletableFuture<Void> writable = CompletableFuture.completedFuture(null);
  private volatile long secondsOfPut;

  @Override
  KvGrpc.KvImplBase kv() {
    return new Kv();
  }

  @Test
  void definiteFailureAfterAnUnknownOutcomeStaysUnknown() {
    var error = assertThrows(UnknownOutcomeException.class, () -> put(1, Reason.TIMEOUT, Reason.FORBIDDEN));
    assertEquals(Reason.FORBIDDEN, error.reason());
    assertTrue(sessions.stream().anyMatch(Session::getRetry));
  }

  @Test
  void definiteFailuresStayDefinite() {
    assertThrows(DidNotHappenException.class, () -> put(1, Reason.OVERLOADED, Reason.FORBIDDEN));
  }

  @Test
  void callLeavesANodeAtItsConnectionLimitButNotABusyOne() {
    var full = Failure.newBuilder().setReason(Reason.OVERLOADED).setRetryAfterMs(600_000)
        .setMessage("this node has 50 client connections, which is its limit");
    script.addAll(List.of(Reason.OVERLOADED, full, Code.SUCCESS));
    var channels = ConcurrentHashMap.newKeySet();
    try (var own = builder().channel(channels::add).connect()) {
      channels.clear();
      own.group(1).batchPut(List.of(Map.entry("key", ByteString.copyFromUtf8("value"))));
    }
    assertEquals(1, channels.size());
  }

  @Test
  void largeRequestGetsTimeForItsSizeAfterATimeout() {
    client.group(1).withTimeout(Duration.ofMinutes(3)).put("key", "v".repeat(4_000_000));
    assertEquals(50, secondsOfPut, 5, "4 MB take 50 s at 80 kB/s");
  }

  @Test
  void expiredRetryIsUnknownAndKeepsItsNumber() {
    assertThrows(UnknownOutcomeException.class, () -> put(1, Reason.TIMEOUT, Code.SESSION_EXPIRED));
    assertEquals(Set.of(1L), numbers());
  }

  @Test
  void expiredFirstAttemptGetsANewNumber() {
    assertEquals(List.of(Code.SUCCESS), put(1, Code.SESSION_EXPIRED, Code.SUCCESS));
    assertEquals(Set.of(1L, 2L), numbers());
  }

  @Test
  void batchThatIsAppliedInPartIsUnknown() {
    assertThrows(RefusedException.class, () -> put(1_025, Code.FENCED));
    var results = assertThrows(UnknownOutcomeException.class, () -> put(2_049, Code.SUCCESS, Code.FENCED)).results();
    assertEquals(new ItemResult(Optional.of(Code.SUCCESS), Optional.empty()), results.get(1_023));
    assertTrue(results.get(1_024).failure().orElseThrow() instanceof RefusedException);
    assertTrue(results.get(2_048).failure().orElseThrow().getMessage().startsWith("not sent"));
  }

  @Test
  void batchWithARefusedItemFails() {
    var inPart = assertThrows(UnknownOutcomeException.class, () -> put(2, answer(Code.SUCCESS, Code.DIR_EXISTS)));
    assertEquals(List.of(Code.SUCCESS, Code.DIR_EXISTS), codesOf(inPart));
    var nothing = assertThrows(RefusedException.class, () -> put(2, answer(Code.NOT_OWNER, Code.DIR_EXISTS)));
    assertEquals(List.of(Code.NOT_OWNER, Code.DIR_EXISTS), codesOf(nothing));
  }

  @Test
  void thereIsNoDefaultStore() {
    assumeTrue(System.getenv("DTKV_KEYSPACE") == null && System.getenv("DTKV_GROUP") == null);
    String message = assertThrows(IllegalStateException.class, client::store).getMessage();
    assertTrue(message.contains("DTKV_KEYSPACE, or DTKV_GROUP"), message);
  }

  @Test
  void keyAboveThePartitionsFailsOnlyItsItem() {
    var codes = codesOf(assertThrows(DtkvException.class, () -> put(1_025, Code.SUCCESS, Reason.ABOVE_PARTITION)));
    assertEquals(List.of(Code.SUCCESS, Code.ABOVE_PARTITION), codes.subList(1_023, 1_025));
  }

  @Test
  void cancelledWaiterLeavesTheQueue() {
    var lock = client.group(1).async().lock("lock", Duration.ofHours(1));
    Tasks.await(queued);
    assertFalse(dropped.isDone());
    lock.cancel(false);
    Tasks.await(dropped);
  }

  @Test
  void writesContinueAboveNumbersThatAnotherHasUsed() {
    long lowest = 1L << 50;
    var expired = BatchWriteResponse.newBuilder().setCode(Code.SESSION_EXPIRED).setLowestSequence(lowest).build();
    put(1, expired, Code.SUCCESS);
    assertTrue(Collections.max(numbers()) > lowest + 1_024);
  }

  @Test
  void stagesThatBlockTakeFewThreadsAndDelayNeitherCallsNorLosses() throws InterruptedException {
    var store = client.group(1);
    var entered = new Semaphore(0);
    var gate = new CompletableFuture<Void>();
    var stages = Stream.generate(() -> store.async().get("key").thenApply(node -> {
      entered.release();
      gate.join();
      store.get("key");
      return Thread.currentThread();
    })).limit(2 * Tasks.STAGES_MAX).toList();
    try {
      readable.complete(null);
      entered.acquire(Tasks.STAGES_MAX);
      store.get("key");
      var renewal = new Renewal(1_000, timeout -> new CompletableFuture<>());
      var lost = renewal.report();
      renewal.start(Tasks.now());
      Tasks.await(lost);
    } finally {
      gate.complete(null);
    }
    assertEquals(Tasks.STAGES_MAX, stages.stream().map(Tasks::await).distinct().count());
  }

  @Test
  void cancellingTheUsersFutureReachesTheCall() {
    var call = new CompletableFuture<Void>();
    Tasks.forUser(call).cancel(false);
    assertTrue(call.isCancelled());
  }

  @Test
  void interruptedLockIsUnknown() {
    queued.thenRun(Thread.currentThread()::interrupt);
    assertThrows(UnknownOutcomeException.class, () -> client.group(1).lock("lock", Duration.ofHours(1)));
    assertTrue(Thread.interrupted());
    Tasks.await(dropped);
  }

  @Test
  void impatientCallersLeaveASilentConnection() {
    var link = client.connection.link();
    var store = client.group(1).withTimeout(Duration.ofMillis(200));
    link.answeredAt -= 3_000;
    for (int calls = 0; calls < 10 && client.connection.link() == link; calls++) {
      assertThrows(DidNotHappenException.class, () -> store.get("key"));
    }
    assertNotSame(link, client.connection.link());
  }

  @Test
  void nextCallLeavesABrokenNode() {
    var link = client.connection.link();
    assertThrows(DidNotHappenException.class, () -> put(1, Reason.INTERNAL));
    assertNotSame(link, client.connection.link());
  }

  @Test
  void callLooksForItsGroupOnOtherNodesAndThenRests() {
    var link = client.connection.link();
    assertEquals(List.of(Code.SUCCESS), put(1, Reason.GROUP_NOT_FOUND, Code.SUCCESS));
    assertNotSame(link, client.connection.link());

    script.addAll(Collections.nCopies(6, Reason.GROUP_NOT_FOUND));
    assertEquals(Reason.GROUP_NOT_FOUND, assertThrows(DidNotHappenException.class, () -> put(1)).reason());
    assertEquals(1, script.size());
    link = client.connection.link();
    assertThrows(DidNotHappenException.class, () -> put(1));
    assertSame(link, client.connection.link());
  }

  @Test
  void failureOfAFurtherLinkForWatchesLeavesCallsWhereTheyAre() {
    var connection = client.connection;
    var first = connection.link();
    for (int streams = 0; streams < Connection.STREAMS_MAX; streams++) {
      assertSame(first, connection.linkForStream());
    }
    var further = connection.linkForStream();
    assertNotSame(first, further);
    connection.leave(further, "it hangs");
    assertSame(first, connection.link());
    assertNotSame(further, connection.linkForStream());
  }

  @Test
  void largePartsOfABatchTakeTurns() throws InterruptedException {
    var value = ByteString.copyFrom(new byte[1_000_000]);
    var items = IntStream.range(0, 6).mapToObj(partition -> Map.entry("p" + partition + ".key", value)).toList();
    // Nodes up to 0.24.0 take one partition at a time.
    script.add(Reason.CROSS_PARTITION);
    script.addAll(Collections.nCopies(items.size(), Code.SUCCESS));
    var sent = new Semaphore(0);
    var counter = new ClientInterceptor() {
      @Override
      public <Q, R> ClientCall<Q, R> interceptCall(MethodDescriptor<Q, R> method, CallOptions options, Channel next) {
        sent.release(method.getBareMethodName().equals("BatchPut") ? 1 : 0);
        return next.newCall(method, options);
      }
    };
    try (var counted = builder().interceptors(counter).connect()) {
      writable = new CompletableFuture<>();
      var codes = counted.keyspace("parts").async().batchPut(items);
      sent.acquire(1 + 4);
      assertFalse(sent.tryAcquire(200, TimeUnit.MILLISECONDS), "more than 4 MiB are in flight");
      writable.complete(null);
      assertEquals(Collections.nCopies(items.size(), Code.SUCCESS), Tasks.await(codes));
    }
  }

  @Test
  void observerOutlivesBrokenNodesButNotItsGroup() {
    script.add(Reason.INTERNAL);
    script.addAll(Collections.nCopies(5, Reason.GROUP_NOT_FOUND));
    var link = client.connection.link();
    var observer = client.group(1).observe("key", leader -> {});
    var error = assertThrows(DidNotHappenException.class, () -> Tasks.await(observer.ended()));
    assertEquals(Reason.GROUP_NOT_FOUND, error.reason());
    assertTrue(script.isEmpty());
    assertNotSame(link, client.connection.link());
  }

  @Test
  void renewalNamesTheLockAndNoticesAnEarlierGrant() {
    var owner = new Owner(new Settings(new Target(client, "", 1), 60_000), "lock", Duration.ofHours(1));
    assertTrue(Tasks.await(owner.lockRenewal(5).send(60_000)).response());
    assertFalse(Tasks.await(owner.lockRenewal(9).send(60_000)).response());
  }

  @Test
  void clientFollowsEveryRestoreAndNeverGoesBack() {
    var connection = client.connection;
    connection.followCluster("a", null);
    connection.followCluster("b", "a");
    connection.followCluster("c", "b");
    connection.followCluster("b", "a");
    connection.followCluster("a", null);
    assertEquals("c", connection.clusterId.get());
  }

  @Test
  void closedCacheRefusesReads() {
    var first = client.group(1).cache("key");
    var second = client.group(1).cache("key");
    first.close();
    assertThrows(DidNotHappenException.class, () -> first.get("key"));
    assertTrue(second.snapshot().isEmpty());
    client.close();
    assertThrows(DidNotHappenException.class, second::snapshot);
  }

  private List<Code> put(int items, Object... answers) {
    script.addAll(List.of(answers));
    return client.group(1).batchPut(Collections.nCopies(items, Map.entry("key", ByteString.copyFromUtf8("value"))));
  }

  private static BatchWriteResponse answer(Code... codes) {
    return BatchWriteResponse.newBuilder().addAllCodes(List.of(codes)).build();
  }

  private static List<Code> codesOf(DtkvException error) {
    return error.results().stream().map(result -> result.code().orElseThrow()).toList();
  }

  private Set<Long> numbers() {
    return sessions.stream().map(Session::getSequence).collect(Collectors.toSet());
  }

  private final class Kv extends KvGrpc.KvImplBase {
    @Override
    public void put(PutRequest request, StreamObserver<WriteResponse> caller) {
      long seconds = Context.current().getDeadline().timeRemaining(TimeUnit.SECONDS);
      // The first attempt gets no answer.
      if (seconds > 3) {
        secondsOfPut = seconds;
        reply(caller, WriteResponse.getDefaultInstance());
      }
    }

    @Override
    public void batchPut(BatchPutRequest request, StreamObserver<BatchWriteResponse> caller) {
      sessions.add(request.getSession());
      Object answer = script.remove();
      if (answer instanceof BatchWriteResponse response) {
        reply(caller, response);
      } else if (answer instanceof Code code) {
        var codes = Collections.nCopies(request.getItemsCount(), code);
        var response = BatchWriteResponse.newBuilder().setCode(code).addAllCodes(codes).build();
        writable.thenRun(() -> reply(caller, response));
      } else if (answer instanceof Failure.Builder failure) {
        fail(caller, failure);
      } else {
        fail(caller, (Reason) answer);
      }
    }

    @Override
    public void list(ListRequest request, StreamObserver<ListResponse> caller) {
      reply(caller, ListResponse.getDefaultInstance());
    }

    @Override
    public void watchEvents(WatchEventsRequest request, StreamObserver<WatchEventsResponse> caller) {
      if (script.poll() instanceof Reason reason) {
        fail(caller, reason);
      }
    }

    @Override
    public void get(GetRequest request, StreamObserver<GetResponse> caller) {
      readable.thenRun(() -> reply(caller, GetResponse.getDefaultInstance()));
    }

    @Override
    public void tryLock(TryLockRequest request, StreamObserver<LockResponse> caller) {
      reply(caller, LockResponse.newBuilder().setCode(Code.LOCK_BY_OTHER).build());
      queued.complete(null);
    }

    @Override
    public void updateLease(UpdateLeaseRequest request, StreamObserver<LockResponse> caller) {
      reply(caller, LockResponse.newBuilder().setFencingToken(5).build());
    }

    @Override
    public void dropOwner(DropOwnerRequest request, StreamObserver<OwnedResponse> caller) {
      reply(caller, OwnedResponse.getDefaultInstance());
      dropped.complete(null);
    }
  }
}
