package dev.dtkv;

import dev.dtkv.v1.Consistency;
import dev.dtkv.v1.Guard;
import dev.dtkv.v1.TxnOp;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;

/** How one view of a store makes its calls. */
record Settings(Target target, long timeout, Consistency consistency, Optional<Guard> guard, boolean allowEmpty,
    boolean createParents) {
  Settings(Target target, long timeout) {
    this(target, timeout, Consistency.LINEARIZABLE, Optional.empty(), false, false);
  }

  /** Retries must end well within the hour after which a group forgets an idle client. */
  static long timeout(Duration timeout) {
    return Tasks.millis("the timeout", timeout, 1, TimeUnit.MINUTES.toMillis(30));
  }

  /** For the library's own calls, which must not be stale or fenced. */
  Settings plain() {
    return new Settings(target, timeout);
  }

  Settings withCalls(long timeout, Consistency consistency) {
    return new Settings(target, timeout, consistency, guard, allowEmpty, createParents);
  }

  Settings withWrites(Optional<Guard> guard, boolean allowEmpty, boolean createParents) {
    return new Settings(target, timeout, consistency, guard, allowEmpty, createParents);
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
  <T> CompletableFuture<T> run(Function<Call, CompletableFuture<T>> body) {
    var call = new Call(target.client.connection, target.headers, timeout);
    var result = body.apply(call);
    result.whenComplete((value, error) -> call.stop());
    return result;
  }
}
