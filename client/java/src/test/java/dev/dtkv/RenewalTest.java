package dev.dtkv;

import static java.util.concurrent.CompletableFuture.completedFuture;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(120)
class RenewalTest {
  private static final long TTL = 10_000_000;

  @Test
  void lossComesBeforeTheExpiryEvenIfNoRenewalEverEnds() {
    var renewal = new Renewal(TTL, timeout -> new CompletableFuture<>());
    renewal.start(Tasks.now() - TTL * 9 / 10 + 50);
    Tasks.await(renewal.report());
    assertFalse(renewal.isAlive());
  }

  @Test
  void missingNodeIsALoss() {
    var renewal = new Renewal(TTL, timeout -> completedFuture(new Answer<>(true, Tasks.now())));
    renewal.add(timeout -> completedFuture(new Answer<>(false, Tasks.now())));
    renewal.start(Tasks.now() - TTL / 2);
    Tasks.await(renewal.report());
    assertFalse(renewal.isAlive());
  }
}
