package dev.dtkv;

import dev.dtkv.v1.Code;
import java.util.Optional;

/**
 * The outcome of one item of a batch of writes.
 *
 * @param code the store's code; empty if the item's request has failed as a whole, or was not sent
 * @param failure why the item has failed, if it has
 */
public record ItemResult(Optional<Code> code, Optional<DtkvException> failure) {
  /** A remove that finds nothing has reached its goal. */
  static boolean isDone(Code code) {
    return code == Code.SUCCESS || code == Code.SUCCESS_OVERWRITE || code == Code.NOT_FOUND;
  }

  static ItemResult answered(Code code, String key) {
    return new ItemResult(
        Optional.of(code), isDone(code) ? Optional.empty() : Optional.of(new RefusedException(code, key)));
  }

  static ItemResult unanswered(DtkvException failure) {
    return new ItemResult(Optional.empty(), Optional.of(failure));
  }

  boolean didNotHappen() {
    return failure.filter(DidNotHappenException.class::isInstance).isPresent();
  }
}
