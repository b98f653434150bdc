package example;

import com.google.protobuf.Any;
import com.google.protobuf.InvalidProtocolBufferException;
import dev.dtkv.v1.Code;
import dev.dtkv.v1.Failure;
import dev.dtkv.v1.Failure.Reason;
import io.grpc.Status;
import io.grpc.StatusRuntimeException;
import io.grpc.protobuf.StatusProto;
import java.util.List;
import java.util.Optional;
import java.util.Set;

/** The two ways in which a call fails: the store refuses it with a code, or gives no answer. */
final class Errors {
  private static final Set<Reason> TRANSIENT = Set.of(
      Reason.NOT_LEADER, Reason.GROUP_NOT_READY, Reason.OVERLOADED, Reason.STOPPING, Reason.TIMEOUT,
      // The next attempt reads the token again.
      Reason.UNAUTHENTICATED);

  private Errors() {}

  static void expect(Code code, Code... wanted) {
    if (!List.of(wanted).contains(code)) {
      throw new IllegalStateException("the store refused: " + code);
    }
  }

  /** Empty if the error comes from the gRPC library or a proxy. */
  static Optional<Failure> failureOf(StatusRuntimeException error) {
    for (Any detail : StatusProto.fromThrowable(error).getDetailsList()) {
      if (detail.is(Failure.class)) {
        try {
          return Optional.of(detail.unpack(Failure.class));
        } catch (InvalidProtocolBufferException e) {
          throw new IllegalStateException("damaged error details", e);
        }
      }
    }
    return Optional.empty();
  }

  static boolean isTransient(StatusRuntimeException error) {
    var code = error.getStatus().getCode();
    return failureOf(error)
        .map(failure -> TRANSIENT.contains(failure.getReason()))
        .orElse(code != Status.Code.RESOURCE_EXHAUSTED && code != Status.Code.UNIMPLEMENTED);
  }

  static String describe(StatusRuntimeException error) {
    var failure = failureOf(error);
    return "%s (%s): %s".formatted(
        failure.map(it -> it.getReason().name()).orElse(error.getStatus().getCode().name()),
        failure.map(Failure::getOutcomeUnknown).orElse(true) ? "outcome unknown" : "did not happen",
        error.getStatus().getDescription());
  }
}
