package dev.dtkv;

import dev.dtkv.v1.Code;
import dev.dtkv.v1.OwnedResponse;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.function.Function;

/** Renews the nodes of an owner, and reports their loss before the store can have let them expire. */
final class Renewal {
  final CompletableFuture<Void> lost = new CompletableFuture<>();
  private final long ttl;
  private final Function<Long, CompletableFuture<Owner.Answer<OwnedResponse>>> keepAlive;
  private List<Future<?>> timers = List.of();
  private int nodes = 1;
  private long safeUntil;
  private boolean isOver;

  Renewal(long ttl, Function<Long, CompletableFuture<Owner.Answer<OwnedResponse>>> keepAlive) {
    this.ttl = ttl;
    this.keepAlive = keepAlive;
  }

  synchronized void start(long sentAt) {
    // The last tenth covers clock drift, and gives the holder time to stop.
    safeUntil = sentAt + ttl - ttl / 10;
    schedule(sentAt + ttl / 3 - Tasks.now());
  }

  synchronized void addNode() {
    nodes++;
  }

  /** Reads the clock, because timers are late after a pause of the process. */
  synchronized boolean isAlive() {
    if (Tasks.now() >= safeUntil) {
      end(true);
    }
    return !isOver;
  }

  synchronized void end(boolean isLoss) {
    if (!isOver) {
      isOver = true;
      timers.forEach(timer -> timer.cancel(false));
      Tasks.POOL.execute(isLoss ? () -> lost.complete(null) : () -> lost.cancel(false));
    }
  }

  /** A future with a thread of its own, so that a stage that blocks delays no other. */
  CompletableFuture<Void> report() {
    return lost.isDone() ? lost.copy() : lost.whenCompleteAsync((over, error) -> {}, Tasks.URGENT);
  }

  private void schedule(long delay) {
    timers.forEach(timer -> timer.cancel(false));
    timers = List.of(Tasks.after(delay, this::renew), Tasks.after(safeUntil - Tasks.now(), this::isAlive));
  }

  private void renew() {
    int expected;
    long left;
    synchronized (this) {
      expected = nodes;
      left = safeUntil - Tasks.now();
    }
    if (isAlive()) {
      keepAlive.apply(left).whenComplete((answer, error) -> renewed(answer, expected));
    }
  }

  private synchronized void renewed(Owner.Answer<OwnedResponse> answer, int expected) {
    if (!isAlive()) {
      return;
    }
    if (answer == null) {
      schedule(ttl / 10);
    } else if (answer.response().getCode() == Code.SUCCESS && answer.response().getCount() >= expected) {
      start(answer.sentAt());
    } else {
      end(true);
    }
  }
}
