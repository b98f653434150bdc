package dev.dtkv;

import static java.util.concurrent.CompletableFuture.completedFuture;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;

/** The keep-alive of one owner: renews its nodes, and reports their loss before the store can have expired them. */
final class Renewal {
  final CompletableFuture<Void> lost = new CompletableFuture<>();
  private final long ttl;
  private final List<Step> steps = new ArrayList<>();
  private List<Future<?>> timers = List.of();
  private long safeUntil;
  private boolean isOver;

  /** Renews one lock or node by its name, and answers whether the owner still has it. */
  interface Step {
    CompletableFuture<Answer<Boolean>> send(long timeout);
  }

  Renewal(long ttl, Step first) {
    this.ttl = ttl;
    steps.add(first);
  }

  synchronized void start(long sentAt) {
    // The last tenth covers clock drift, and gives the holder time to stop.
    safeUntil = sentAt + ttl - ttl / 10;
    schedule(sentAt + ttl / 3 - Tasks.now());
  }

  synchronized void add(Step step) {
    steps.add(step);
  }

  /** Checks the clock itself, because timers fire late after a process pause. */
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

  /** A copy of {@link #lost} that completes on a thread of its own, so that a blocking stage delays no other. */
  CompletableFuture<Void> report() {
    return lost.isDone() ? lost.copy() : lost.whenCompleteAsync((over, error) -> {}, Tasks.URGENT);
  }

  private void schedule(long delay) {
    timers.forEach(timer -> timer.cancel(false));
    timers = List.of(
        Tasks.after(delay, () -> renew(0, Long.MAX_VALUE)), Tasks.after(safeUntil - Tasks.now(), this::isAlive));
  }

  /** Runs the steps from {@code position} on. The TTL counts from {@code sentAt}, the earliest send time so far. */
  private void renew(int position, long sentAt) {
    Step step;
    long left;
    synchronized (this) {
      if (!isAlive()) {
        return;
      }
      if (position == steps.size()) {
        start(sentAt);
        return;
      }
      step = steps.get(position);
      left = safeUntil - Tasks.now();
    }
    // Within a stage, an exception of the step counts as its failure.
    completedFuture(left).thenCompose(step::send).whenComplete((answer, error) -> {
      if (answer == null) {
        retry(Tasks.unwrap(error));
      } else if (answer.response()) {
        renew(position + 1, Math.min(sentAt, answer.sentAt()));
      } else {
        end(true);
      }
    });
  }

  private void retry(Throwable error) {
    synchronized (this) {
      if (!isAlive()) {
        return;
      }
      schedule(ttl / 10);
    }
    Tasks.warn("a renewal has failed, and will be repeated", error);
  }
}
