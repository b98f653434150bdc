package dev.dtkv;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import dev.dtkv.v1.DropOwnerRequest;
import dev.dtkv.v1.Failure.Reason;
import dev.dtkv.v1.KvGrpc;
import dev.dtkv.v1.LockResponse;
import dev.dtkv.v1.OwnedResponse;
import dev.dtkv.v1.PutRequest;
import dev.dtkv.v1.TryLockRequest;
import dev.dtkv.v1.UpdateLeaseRequest;
import dev.dtkv.v1.UpdateTtlRequest;
import dev.dtkv.v1.WriteResponse;
import io.grpc.stub.StreamObserver;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** A value that was replaced is written again after the signs of a restore. */
@Timeout(60)
class RewriteTest extends WithFakeNode {
  // A renewal is due every second.
  private static final Duration TTL = Duration.ofSeconds(3);
  private static final LockResponse GRANT = LockResponse.newBuilder().setFencingToken(7).build();

  private final List<String> values = new CopyOnWriteArrayList<>();
  private final AtomicLong index = new AtomicLong(100);
  private final AtomicBoolean failsNextRenewal = new AtomicBoolean();
  private final AtomicBoolean refusesNextPut = new AtomicBoolean();
  private final Semaphore renewals = new Semaphore(0);

  @Override
  KvGrpc.KvImplBase kv() {
    return new Kv();
  }

  @Test
  void valueIsWrittenOnceAfterTheIndexGoesBack() throws InterruptedException {
    client.group(1).register("a", "up", TTL).set("draining");
    index.set(50);
    assertEquals(List.of("up", "draining", "draining"), valuesAfterRenewals(3));
  }

  @Test
  void valueIsWrittenOnceAfterTheIndexLeaps() throws InterruptedException {
    client.group(1).register("a", "up", TTL).set("draining");
    index.set(1_800_000_000_000_000L);
    assertEquals(List.of("up", "draining", "draining"), valuesAfterRenewals(3));
  }

  @Test
  void writeAfterAFailedRenewalIsRetried() throws InterruptedException {
    client.group(1).register("a", "up", TTL).set("draining");
    refusesNextPut.set(true);
    failsNextRenewal.set(true);
    assertEquals(List.of("up", "draining", "draining"), valuesAfterRenewals(4));
  }

  @Test
  void unchangedValueIsNotWrittenAgain() throws InterruptedException {
    client.group(1).register("a", "up", TTL);
    index.set(50);
    failsNextRenewal.set(true);
    assertEquals(List.of("up"), valuesAfterRenewals(2));
  }

  @Test
  void leaderWritesItsLastAcceptedValueAfterAFailedRenewal() throws InterruptedException {
    var leadership = client.group(1).elect("a", "up", TTL);
    leadership.proclaim("ready");
    refusesNextPut.set(true);
    assertThrows(DidNotHappenException.class, () -> leadership.proclaim("refused"));
    failsNextRenewal.set(true);
    assertEquals(List.of("up", "ready", "ready"), valuesAfterRenewals(3));
  }

  private List<String> valuesAfterRenewals(int count) throws InterruptedException {
    renewals.drainPermits();
    renewals.acquire(count);
    return values;
  }

  private final class Kv extends KvGrpc.KvImplBase {
    @Override
    public void put(PutRequest request, StreamObserver<WriteResponse> caller) {
      if (refusesNextPut.getAndSet(false)) {
        fail(caller, Reason.FORBIDDEN);
        return;
      }
      values.add(request.getValue().toStringUtf8());
      reply(caller, WriteResponse.newBuilder().setIndex(index.incrementAndGet()).build());
    }

    @Override
    public void updateTtl(UpdateTtlRequest request, StreamObserver<WriteResponse> caller) {
      if (renew(caller, WriteResponse.newBuilder().setIndex(index.incrementAndGet()).build())) {
        renewals.release();
      }
    }

    @Override
    public void tryLock(TryLockRequest request, StreamObserver<LockResponse> caller) {
      reply(caller, GRANT);
    }

    @Override
    public void updateLease(UpdateLeaseRequest request, StreamObserver<LockResponse> caller) {
      renew(caller, GRANT);
    }

    @Override
    public void dropOwner(DropOwnerRequest request, StreamObserver<OwnedResponse> caller) {
      reply(caller, OwnedResponse.getDefaultInstance());
    }

    /** Returns whether the attempt has succeeded. */
    private <T> boolean renew(StreamObserver<T> caller, T response) {
      if (failsNextRenewal.getAndSet(false)) {
        fail(caller, Reason.NOT_LEADER);
        return false;
      }
      reply(caller, response);
      return true;
    }
  }
}
