package dev.dtkv;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.Code;
import dev.dtkv.v1.DropOwnerRequest;
import dev.dtkv.v1.EventKind;
import dev.dtkv.v1.KvGrpc;
import dev.dtkv.v1.ListRequest;
import dev.dtkv.v1.ListResponse;
import dev.dtkv.v1.LockResponse;
import dev.dtkv.v1.OwnedResponse;
import dev.dtkv.v1.PutRequest;
import dev.dtkv.v1.Session;
import dev.dtkv.v1.TryLockRequest;
import dev.dtkv.v1.UpdateTtlRequest;
import dev.dtkv.v1.WatchKeyspaceRequest;
import dev.dtkv.v1.WatchKeyspaceResponse;
import dev.dtkv.v1.WatchedEvent;
import dev.dtkv.v1.WriteResponse;
import io.grpc.stub.StreamObserver;
import java.time.Duration;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Registrations and caches, with answers and delays that a real node cannot be made to give. */
@Timeout(120)
class ScheduleTest extends WithFakeNode {
  private static final Duration HOUR = Duration.ofHours(1);
  private static final ByteString TWO_SHARDS = ByteString.fromHex("0a041001200b0a0608011001200b");
  private static final WatchKeyspaceResponse MARK =
      WatchKeyspaceResponse.newBuilder().setCursor(TWO_SHARDS).setProgressIntervalMs(60_000).build();
  private static final WatchKeyspaceResponse PUT = MARK.toBuilder().addEvents(WatchedEvent.newBuilder()
      .setKind(EventKind.EVENT_PUT).setKey(Keys.encode("a.b")).setValue(ByteString.copyFromUtf8("new"))).build();

  private final Queue<Code> codesOfPuts = new ConcurrentLinkedQueue<>();
  private final List<Session> sessions = new CopyOnWriteArrayList<>();
  private final BlockingQueue<StreamObserver<WatchKeyspaceResponse>> watches = new LinkedBlockingQueue<>();
  private volatile String lastValue;
  private volatile long delayOfFirstPut;
  private volatile Code codeOfRenewals = Code.SUCCESS;

  @Override
  KvGrpc.KvImplBase kv() {
    return new Kv();
  }

  @Test
  void eachValueAndTheReleaseDisownTheWritesBeforeThem() {
    try (var registration = client.group(1).register("a", "up", HOUR)) {
      registration.set("draining");
    }
    try (var leadership = client.group(1).elect("b", "up", HOUR)) {
      leadership.proclaim("ready");
    }
    var firstAttempts = sessions.stream().filter(session -> !session.getRetry()).toList();
    assertEquals(List.of(1L, 2L, 3L, 1L, 2L, 3L), firstAttempts.stream().map(Session::getSequence).toList());
    assertTrue(sessions.stream().allMatch(session -> session.getAcknowledgedBelow() == session.getSequence()));
  }

  @Test
  void valueIsWrittenAgainIfLittleOfItsTtlIsCertain() {
    delayOfFirstPut = 600;
    client.group(1).register("a", "up", Duration.ofSeconds(1));
    assertTrue(sessions.stream().anyMatch(session -> session.getSequence() == 2));
  }

  @Test
  void registrationReturnsWithTheValueThatMetAnotherOwner() throws InterruptedException {
    var registration = client.group(1).register("a", "up", Duration.ofSeconds(3));
    codesOfPuts.addAll(List.of(Code.NOT_OWNER, Code.FENCED));
    assertThrows(RefusedException.class, () -> registration.set("draining"));
    assertThrows(RefusedException.class, () -> registration.set("fenced"));
    lastValue = null;
    codeOfRenewals = Code.NOT_OWNER;
    waitUntil(() -> lastValue != null);
    assertEquals("draining", lastValue);
  }

  @Test
  void responseThatTakesLongerThanASilentStreamMayArrives() throws InterruptedException {
    var cache = client.group(1).cache("a");
    var watch = watches.take();
    for (int streams = 1; cache.get("a.b").isEmpty(); streams++) {
      assertTrue(streams <= 4, "no stream has waited for the response");
      // At first, a stream with this progress interval may be silent for 2 s.
      watch.onNext(MARK.toBuilder().setProgressIntervalMs(1).build());
      var next = watches.poll(2_700, MILLISECONDS);
      if (next == null) {
        watch.onNext(PUT);
        waitUntil(() -> cache.get("a.b").isPresent() || !watches.isEmpty());
        next = watches.poll();
      }
      watch = next;
    }
  }

  private final class Kv extends KvGrpc.KvImplBase {
    @Override
    public void put(PutRequest request, StreamObserver<WriteResponse> caller) {
      long delay = sessions.isEmpty() ? delayOfFirstPut : 0;
      sessions.add(request.getSession());
      lastValue = request.getValue().toStringUtf8();
      var response = WriteResponse.newBuilder().setCode(codesOfPuts.isEmpty() ? Code.SUCCESS : codesOfPuts.remove());
      Tasks.after(delay, () -> reply(caller, response.build()));
    }

    @Override
    public void updateTtl(UpdateTtlRequest request, StreamObserver<WriteResponse> caller) {
      reply(caller, WriteResponse.newBuilder().setCode(codeOfRenewals).build());
    }

    @Override
    public void tryLock(TryLockRequest request, StreamObserver<LockResponse> caller) {
      reply(caller, LockResponse.newBuilder().setFencingToken(5).build());
    }

    @Override
    public void dropOwner(DropOwnerRequest request, StreamObserver<OwnedResponse> caller) {
      sessions.add(request.getSession());
      reply(caller, OwnedResponse.getDefaultInstance());
    }

    @Override
    public void list(ListRequest request, StreamObserver<ListResponse> caller) {
      reply(caller, ListResponse.newBuilder().setWatchCursor(TWO_SHARDS).build());
    }

    @Override
    public void watchKeyspace(WatchKeyspaceRequest request, StreamObserver<WatchKeyspaceResponse> caller) {
      watches.add(ignoringCancellation(caller));
    }
  }
}
