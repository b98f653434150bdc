package dev.dtkv;

import static java.util.concurrent.CompletableFuture.completedFuture;
import static java.util.concurrent.CompletableFuture.failedFuture;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.Code;
import dev.dtkv.v1.DropOwnerRequest;
import dev.dtkv.v1.Failure.Reason;
import dev.dtkv.v1.Guard;
import dev.dtkv.v1.KvGrpc;
import dev.dtkv.v1.OwnedResponse;
import dev.dtkv.v1.Session;
import dev.dtkv.v1.UpdateLeaseRequest;
import dev.dtkv.v1.UpdateTtlRequest;
import dev.dtkv.v1.WriteResponse;
import io.grpc.MethodDescriptor;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;
import java.util.function.Predicate;
import java.util.function.Supplier;
import java.util.stream.Stream;

/**
 * The client id of one registration, or of one request for a lock.
 *
 * <p>A separate id makes threads exclude each other, and keeps late requests from affecting later grants. So its
 * requests are idempotent, need no sequence numbers, and take up no session in the store. Only values and their removal
 * are numbered.
 */
final class Owner {
  final String key;
  final long ttl;
  final Session session;
  final Settings settings;
  private final Target target;
  private final Map<String, String> headers;
  private final Sequences sequences;
  private final Rewriter rewriter = new Rewriter(this);
  private CompletableFuture<?> lastStep = completedFuture(null);
  private Call claim;
  private Call renewing;
  private CompletableFuture<?> claimed = completedFuture(null);
  private CompletableFuture<?> released;
  private Renewal renewal;
  private volatile boolean hasNumbers;

  Owner(Settings settings, String key, Duration ttl) {
    this.settings = settings;
    this.key = key;
    this.ttl = Tasks.millis("the TTL", ttl, 100, TimeUnit.DAYS.toMillis(36_500));
    target = settings.target();
    headers = target.ownerHeaders(key);
    session = Session.newBuilder().setClientId(target.client.newId()).build();
    sequences = new Sequences(session.getClientId());
    target.client.adopt(this, () -> release(true));
  }

  /** Sends a request that may create a node. Only one may be in flight, and a release waits for it. */
  <Q, R> CompletableFuture<Answer<R>> claim(MethodDescriptor<Q, R> method, Q request, long timeout) {
    return claim(call -> call.writeRepeatable(method, request), timeout);
  }

  private synchronized <T> CompletableFuture<T> claim(Function<Call, CompletableFuture<T>> send, long timeout) {
    if (isReleased()) {
      return failedFuture(DidNotHappenException.closed());
    }
    var call = call(timeout);
    var sent = send.apply(call);
    claim = call;
    claimed = sent.exceptionally(error -> null);
    // A caller that gives up cancels its future, but a release must still wait for the request.
    return sent.copy();
  }

  /** Queues a step behind the earlier ones. It starts when they have ended, even if their callers no longer wait. */
  synchronized <T> CompletableFuture<T> enqueue(Supplier<CompletableFuture<T>> step) {
    var result = lastStep.thenCompose(over -> step.get());
    lastStep = result.exceptionally(error -> null);
    return result.copy();
  }

  /** Puts a temporary value, and returns when its TTL began at the earliest. */
  CompletableFuture<Long> put(Op.Put put, Optional<Guard> guard) {
    // A retry gets the answer of the first attempt, and does not start the TTL again.
    return replace(put, guard).thenCompose(sentAt ->
        Tasks.now() - sentAt <= ttl / 2 ? completedFuture(sentAt) : replace(put, guard).exceptionally(error -> sentAt));
  }

  /**
   * Writes a value with a sequence number, so that a late retry cannot undo the next value. Returns when it was sent.
   */
  synchronized CompletableFuture<Long> replace(Op.Put put, Optional<Guard> guard) {
    var request = settings.applyTo(put).getPut().toBuilder()
        .setGroupId(target.group).setTtlMs(ttl).setCreateParents(true);
    guard.ifPresent(request::setGuard);
    hasNumbers = true;
    long began = Tasks.now();
    var sent = claim(call -> call.write(sequences, KvGrpc.getPutMethod(), own -> request.setSession(own).build(),
        WriteResponse::getCode, WriteResponse::getLowestSequence), settings.timeout());
    return sent.thenApply(response -> {
      RefusedException.check(response.getCode(), Keys.decode(request.getKey()), Code.SUCCESS_OVERWRITE);
      rewriter.recordIndex(response.getIndex());
      return began;
    });
  }

  /** Records the value that has replaced the first one, for {@link Rewriter}. */
  void recordReplacement(Op.Put put, Optional<Guard> guard) {
    rewriter.recordReplacement(() -> replace(put, guard));
  }

  synchronized Renewal renewFrom(long sentAt, Renewal.Step step) {
    if (isReleased()) {
      throw DidNotHappenException.closed();
    }
    renewal = new Renewal(ttl, step);
    renewal.start(sentAt);
    return renewal;
  }

  /** Renews a lock, and compares the fencing token in the response, because a guard would need the right to read. */
  Renewal.Step lockRenewal(long token) {
    var request = UpdateLeaseRequest.newBuilder()
        .setGroupId(target.group).setSession(session).setKey(Keys.encode(key)).setHoldMs(ttl).build();
    return timeout -> renew(KvGrpc.getUpdateLeaseMethod(), request, timeout,
        response -> response.getCode() == Code.SUCCESS && response.getFencingToken() == token);
  }

  Renewal.Step nodeRenewal(ByteString node) {
    var request =
        UpdateTtlRequest.newBuilder().setGroupId(target.group).setSession(session).setKey(node).setTtlMs(ttl).build();
    return timeout -> {
      long highestIndex = rewriter.highestIndex();
      return renew(KvGrpc.getUpdateTtlMethod(), request, timeout, response -> {
        boolean isKept = response.getCode() == Code.SUCCESS;
        if (isKept) {
          rewriter.recordRenewal(response.getIndex(), highestIndex);
        }
        return isKept;
      });
    };
  }

  private synchronized <Q, R> CompletableFuture<Answer<Boolean>> renew(
      MethodDescriptor<Q, R> method, Q request, long timeout, Predicate<R> isKept) {
    if (isReleased()) {
      return failedFuture(DidNotHappenException.closed());
    }
    var call = call(timeout);
    renewing = call;
    return call.renew(method, request)
        .whenComplete((answer, error) -> {
          if (error != null || answer.isRetry()) {
            rewriter.recordFailure();
          }
        })
        .thenApply(answer -> new Answer<>(isKept.test(answer.response()), answer.sentAt()));
  }

  /** Removes all nodes of this id. The future never fails, because any that remain will expire. */
  synchronized CompletableFuture<?> release(boolean isLoss) {
    if (released == null) {
      Optional.ofNullable(renewal).ifPresent(current -> current.end(isLoss));
      Stream.of(claim, renewing).filter(Objects::nonNull).forEach(Call::stop);
      // Wait for the request in flight, which could otherwise arrive after the drop and create a node again.
      released = claimed
          .thenCompose(over -> drop())
          .handle((response, error) -> {
            target.client.forget(this);
            if (error != null) {
              Tasks.LOG.log(Level.DEBUG, "cannot release " + key + "; it expires after its TTL", error);
            }
            return null;
          });
    }
    return released;
  }

  /** Drops the owner. If values were written, the drop is numbered, so that the store refuses their late retries. */
  private CompletableFuture<OwnedResponse> drop() {
    var call = call(Math.min(ttl, settings.timeout()));
    Function<Session, DropOwnerRequest> request =
        own -> DropOwnerRequest.newBuilder().setGroupId(target.group).setSession(own).build();
    if (!hasNumbers) {
      return call.send(KvGrpc.getDropOwnerMethod(), request.apply(session));
    }
    return call.write(
        sequences, KvGrpc.getDropOwnerMethod(), request, OwnedResponse::getCode, OwnedResponse::getLowestSequence);
  }

  /** Ends a failed acquisition. After an interrupt or a close, its node remains until the release succeeds. */
  RuntimeException abandon(RuntimeException error) {
    release(false);
    if (error instanceof DidNotHappenException failure && !(error instanceof RefusedException)
        && failure.reason() == Reason.UNSPECIFIED) {
      return new UnknownOutcomeException(
          failure.reason(), failure.problem + "; " + key + " may stay taken until it expires", failure.getCause());
    }
    return error;
  }

  synchronized boolean isReleased() {
    return released != null;
  }

  private Call call(long timeout) {
    return target.call(headers, timeout);
  }
}
