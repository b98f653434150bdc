package dev.dtkv;

import static java.util.concurrent.CompletableFuture.completedFuture;
import static java.util.concurrent.TimeUnit.MILLISECONDS;

import com.google.protobuf.MessageLite;
import dev.dtkv.v1.Code;
import dev.dtkv.v1.Failure;
import dev.dtkv.v1.Failure.Reason;
import dev.dtkv.v1.Session;
import io.grpc.CallOptions;
import io.grpc.MethodDescriptor;
import java.lang.System.Logger.Level;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Function;

/** One call of the user: requests that share a deadline, and are retried until then. */
final class Call {
  private static final long ATTEMPT_MS_MIN = 1_000;
  private static final long ATTEMPT_MS_MAX = 3_000;
  /** After a timeout, an attempt gets 1 ms per this many bytes of its request. That is enough at 1 Mbit/s. */
  private static final int REQUEST_BYTES_PER_MS = 80;

  private final Connection connection;
  private final Search search;
  private final Map<String, String> headers;
  private final long timeout;
  private final long deadline;
  private volatile boolean isStopped;

  private enum Kind { READ, WRITE, RENEWAL }

  Call(Connection connection, Search search, Map<String, String> headers, long timeout) {
    this.connection = connection;
    this.search = search;
    this.headers = headers;
    this.timeout = timeout;
    this.deadline = Tasks.now() + timeout;
  }

  /** Prevents further attempts. Those in flight run to their end. */
  void stop() {
    isStopped = true;
  }

  /** Sends an idempotent write, which needs no sequence number. */
  <Q, R> CompletableFuture<Answer<R>> writeRepeatable(MethodDescriptor<Q, R> method, Q request) {
    return new Retries<>(method, Kind.WRITE, isRetry -> request).start();
  }

  /** Sends a renewal, with {@link Hedging}. Copies can arrive late, so the request must be unable to create a node. */
  <Q, R> CompletableFuture<Answer<R>> renew(MethodDescriptor<Q, R> method, Q request) {
    return new Retries<>(method, Kind.RENEWAL, isRetry -> request).start();
  }

  /** Sends a request whose outcome does not matter if it fails, such as a read. */
  <Q, R> CompletableFuture<R> send(MethodDescriptor<Q, R> method, Q request) {
    return new Retries<>(method, Kind.READ, isRetry -> request).start().thenApply(Answer::response);
  }

  /** Sends a write with a sequence number, by which the store deduplicates its retries. */
  <Q, R> CompletableFuture<R> write(Sequences sequences, MethodDescriptor<Q, R> method, Function<Session, Q> request,
      Function<R, Code> code, Function<R, Long> lowest) {
    return sequences.take(timeLeft()).thenCompose(number -> {
      var retries = new Retries<>(method, Kind.WRITE, isRetry -> request.apply(sequences.session(number, isRetry)));
      return retries.start().whenComplete((answer, error) -> sequences.release(number)).thenCompose(answer -> {
        R response = answer.response();
        if (code.apply(response) != Code.SESSION_EXPIRED) {
          return completedFuture(response);
        }
        sequences.skipPast(lowest.apply(response));
        if (retries.isUnknown) {
          throw retries.error(Reason.UNSPECIFIED, "SESSION_EXPIRED: the store has forgotten the first attempt");
        }
        // No copy of it was applied, so it can take a new number.
        return Tasks.pause(Tasks.backoff(0)).thenCompose(over -> write(sequences, method, request, code, lowest));
      });
    });
  }

  private long timeLeft() {
    return deadline - Tasks.now();
  }

  /** The attempts of one request, one after another. */
  private final class Retries<Q, R> {
    private final CompletableFuture<Answer<R>> result = new CompletableFuture<>();
    private final MethodDescriptor<Q, R> method;
    private final Kind kind;
    private final Function<Boolean, Q> request;
    private final Hedging hedging = new Hedging(this::isWanted, this::isHedgeDoubled, this::sendHedge);
    private final AtomicBoolean hasSent = new AtomicBoolean();
    private long attemptTimeout = Math.max(ATTEMPT_MS_MIN, Math.min(ATTEMPT_MS_MAX, timeout / 3));
    private int failures;
    private int misses;
    private boolean isUnknown;
    private Failure last = Failure.newBuilder().setReason(Reason.TIMEOUT).setMessage("no time was left").build();

    Retries(MethodDescriptor<Q, R> method, Kind kind, Function<Boolean, Q> request) {
      this.method = method;
      this.kind = kind;
      this.request = request;
    }

    CompletableFuture<Answer<R>> start() {
      try {
        attempt();
      } catch (Throwable error) {
        result.completeExceptionally(error);
      }
      return result;
    }

    private void attempt() {
      long began = Tasks.now();
      if (isStopped || connection.isClosed()) {
        throw error(Reason.UNSPECIFIED, DidNotHappenException.closed().problem);
      }
      if (began >= deadline) {
        throw error(last.getReason(), last.getReason() + " after " + timeout + " ms: " + last.getMessage());
      }
      long limit = Math.min(attemptTimeout, deadline - began);
      var attempt = transmit(limit);
      if (kind == Kind.RENEWAL) {
        hedging.cover(attempt, limit);
      }
      attempt.ended.thenAccept(failure -> {
        if (!result.isDone()) {
          recover(attempt, failure, limit, Tasks.now() - began >= limit * 3 / 4);
        }
      }).exceptionally(error -> {
        result.completeExceptionally(error);
        return null;
      });
    }

    private Attempt<Q, R> transmit(long limit) {
      long sentAt = Tasks.now();
      boolean isRetry = hasSent.getAndSet(true);
      var attempt = new Attempt<>(
          connection, connection.link(), method, response -> result.complete(new Answer<>(response, sentAt, isRetry)));
      attempt.send(request.apply(isUnknown), headers, CallOptions.DEFAULT.withDeadlineAfter(limit, MILLISECONDS));
      return attempt;
    }

    private Attempt<Q, R> sendHedge() {
      return transmit(Math.min(ATTEMPT_MS_MAX, timeLeft()));
    }

    private boolean isHedgeDoubled() {
      return Hedging.isDoubled(timeLeft(), connection.openStreams.get());
    }

    private boolean isWanted() {
      return !result.isDone() && !isStopped;
    }

    private void recover(Attempt<Q, R> attempt, Failure failure, long limit, boolean hasTimedOut) {
      // An unknown outcome is sticky: a later definite failure says nothing about this attempt.
      isUnknown |= kind == Kind.WRITE && failure.getOutcomeUnknown();
      if (failure.getReason() == Reason.INTERNAL) {
        attempt.leaveNode(failure);
      }
      boolean isSearching = failure.getReason() == Reason.GROUP_NOT_FOUND && search.continuesAfter(++misses);
      if (!isSearching && !Attempt.isTransient(failure.getReason())) {
        result.completeExceptionally(error(failure.getReason(), failure.getReason() + ": " + failure.getMessage()));
        return;
      }
      Tasks.LOG.log(Level.DEBUG, "retrying {0}: {1}", method.getBareMethodName(), failure.getMessage());
      // Keep the previous failure if this attempt had hardly any time, because the previous one is more informative.
      if (!hasTimedOut || limit >= ATTEMPT_MS_MIN || failures == 0) {
        last = failure;
      }
      boolean isFull = Attempt.isConnectionLimit(failure);
      if (isFull || failure.getReason() != Reason.OVERLOADED && (!hasTimedOut || seemsDead(attempt.link, limit))) {
        attempt.leaveNode(failure);
      }
      if (hasTimedOut) {
        // Grow the timeout, so that a large request on a slow network eventually gets through.
        int bytes = request.apply(isUnknown) instanceof MessageLite message ? message.getSerializedSize() : 0;
        attemptTimeout = Math.max(attemptTimeout + attemptTimeout / 2, ATTEMPT_MS_MIN + bytes / REQUEST_BYTES_PER_MS);
      }
      long pause = Tasks.backoff(failures++) + (isFull ? 0 : failure.getRetryAfterMs());
      Tasks.after(Math.min(pause, timeLeft()), this::start);
    }

    /**
     * Whether to leave a node after a timeout. The caller's deadline is no evidence, and a new link needs time for
     * handshakes.
     */
    private boolean seemsDead(Link link, long limit) {
      return link.silence() >= ATTEMPT_MS_MAX || link.hasAnswered && limit == attemptTimeout && limit < timeout;
    }

    DtkvException error(Reason reason, String problem) {
      return isUnknown ? new UnknownOutcomeException(reason, problem, null)
          : new DidNotHappenException(reason, problem, null);
    }
  }
}
