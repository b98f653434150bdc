package dev.dtkv;

import dev.dtkv.v1.Failure.Reason;

/** The write may have been applied, or may still be. */
public final class UnknownOutcomeException extends DtkvException {
  private static final long serialVersionUID = 1;

  UnknownOutcomeException(Reason reason, String problem, Throwable cause) {
    super(reason, problem, "the outcome is unknown: read before you write again", cause);
  }
}
