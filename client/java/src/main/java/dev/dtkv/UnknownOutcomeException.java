package dev.dtkv;

import dev.dtkv.v1.Failure.Reason;

/** The write, or a part of the batch, may have been applied. It may still be, even after a later read. */
public final class UnknownOutcomeException extends DtkvException {
  private static final long serialVersionUID = 1;

  UnknownOutcomeException(Reason reason, String problem, Throwable cause) {
    super(reason, problem,
        "the outcome is unknown, and the write can still arrive; write again only under a condition", cause);
  }

  /** A batch in which {@code failed} of {@code count} items have failed. */
  UnknownOutcomeException(int failed, int count, DtkvException cause) {
    super(cause.reason(), "%d of %d items failed: %s".formatted(failed, count, cause.problem),
        "the batch may be applied in part; see results()", cause);
  }
}
