package dev.dtkv;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.dtkv.v1.Consistency;
import dev.dtkv.v1.Failure.Reason;
import dev.dtkv.v1.Guard;
import dev.dtkv.v1.TxnOp;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;

/** How one view of a store makes its calls. */
record Settings(Target target, long timeout, Consistency consistency, Optional<Guard> guard, boolean allowEmpty,
    boolean createParents, Map<String, String> writeHeaders) {
  private static final int REASON_BYTES_MAX = 512;

  Settings(Target target, long timeout) {
    this(target, timeout, Consistency.LINEARIZABLE, Optional.empty(), false, false, target.headers);
  }

  /** Validates a timeout. Retries must end well within the hour after which a group forgets an idle client. */
  static long timeout(Duration timeout) {
    return Tasks.millis("the timeout", timeout, 1, TimeUnit.MINUTES.toMillis(30));
  }

  /** For the library's own calls, which must not be stale or fenced. */
  Settings plain() {
    return new Settings(target, timeout);
  }

  Settings withCalls(long timeout, Consistency consistency) {
    return new Settings(target, timeout, consistency, guard, allowEmpty, createParents, writeHeaders);
  }

  Settings withWrites(Optional<Guard> guard, boolean allowEmpty, boolean createParents) {
    return new Settings(target, timeout, consistency, guard, allowEmpty, createParents, writeHeaders);
  }

  Settings withReason(String reason) {
    byte[] bytes = reason.getBytes(UTF_8);
    if (bytes.length > REASON_BYTES_MAX) {
      String problem = "the reason has " + bytes.length + " bytes; shorten it to at most " + REASON_BYTES_MAX;
      throw new DidNotHappenException(Reason.INVALID_ARGUMENT, problem, null);
    }
    var headers = new HashMap<>(target.headers);
    if (bytes.length > 0) {
      headers.put("dtkv-reason", Target.percentEncoded(bytes));
    }
    return new Settings(target, timeout, consistency, guard, allowEmpty, createParents, headers);
  }

  TxnOp applyTo(Op op) {
    var wire = op.wire.toBuilder();
    if (wire.hasPut()) {
      wire.getPutBuilder().setAllowEmpty(allowEmpty).setCreateParents(createParents);
    } else if (wire.hasMkdir()) {
      wire.getMkdirBuilder().setCreateParents(createParents);
    }
    return wire.build();
  }

  /** Runs one call. Cancelling the future stops its retries. */
  <T> CompletableFuture<T> run(boolean isWrite, Function<Call, CompletableFuture<T>> body) {
    var call = target.call(isWrite ? writeHeaders : target.headers, timeout);
    var result = body.apply(call);
    result.whenComplete((value, error) -> call.stop());
    return result;
  }
}
