package dev.dtkv;

import static java.util.concurrent.CompletableFuture.completedFuture;
import static java.util.concurrent.CompletableFuture.failedFuture;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.Failure.Reason;
import dev.dtkv.v1.Session;
import java.util.LinkedHashSet;
import java.util.Set;
import java.util.SortedSet;
import java.util.TreeSet;
import java.util.concurrent.CompletableFuture;

/** Assigns sequence numbers to a client's writes to one keyspace or group, within a sliding window. */
final class Sequences {
  // A group's deduplication cache keeps 1,024 answers per client. Later writes must not evict one that a retry needs.
  static final int WINDOW = 512;
  private static final int WAITING_MAX = 65_536;
  private static final int GAP = 1 << 20;

  private final ByteString clientId;
  private final SortedSet<Long> open = new TreeSet<>();
  private final Set<CompletableFuture<Long>> waiting = new LinkedHashSet<>();
  private long next = 1;

  Sequences(ByteString clientId) {
    this.clientId = clientId;
  }

  synchronized CompletableFuture<Long> take(long timeout) {
    if (hasCapacity()) {
      return completedFuture(openNext());
    }
    if (waiting.size() >= WAITING_MAX) {
      return failedFuture(overloaded(WAITING_MAX + " writes of this client are waiting already"));
    }
    var permit = new CompletableFuture<Long>();
    waiting.add(permit);
    var timer = Tasks.after(timeout, () -> {
      if (giveUp(permit)) {
        permit.completeExceptionally(overloaded("the write timed out behind earlier writes of this client"));
      }
    });
    return permit.whenComplete((number, error) -> timer.cancel(false));
  }

  synchronized Session session(long number, boolean isRetry) {
    return Session.newBuilder()
        .setClientId(clientId).setSequence(number).setAcknowledgedBelow(open.first()).setRetry(isRetry).build();
  }

  synchronized void release(long number) {
    open.remove(number);
    for (var queue = waiting.iterator(); queue.hasNext() && hasCapacity(); queue.remove()) {
      long opened = openNext();
      queue.next().completeAsync(() -> opened, Tasks.POOL);
    }
  }

  /** Jumps past the numbers of {@code dtkv drop-owner}. It writes under this id, and may have used the next few too. */
  synchronized void skipPast(long lowest) {
    if (lowest > next) {
      next = lowest + GAP;
    }
  }

  private synchronized boolean giveUp(CompletableFuture<Long> permit) {
    return waiting.remove(permit);
  }

  private boolean hasCapacity() {
    return open.isEmpty() || next - open.first() < WINDOW;
  }

  private long openNext() {
    open.add(next);
    return next++;
  }

  private static DtkvException overloaded(String problem) {
    return new DidNotHappenException(Reason.OVERLOADED, problem + "; send fewer at once", null);
  }
}
