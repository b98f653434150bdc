package dev.dtkv;

import dev.dtkv.v1.Failure.Reason;

/** A call has failed. The subclass says whether it may have changed anything. */
public abstract sealed class DtkvException extends RuntimeException
    permits DidNotHappenException, UnknownOutcomeException {
  private static final long serialVersionUID = 1;
  private final Reason reason;
  final String problem;

  DtkvException(Reason reason, String problem, String outcome, Throwable cause) {
    super(problem + " (" + outcome + ")", cause);
    this.reason = reason;
    this.problem = problem;
  }

  /** Why the store gave no answer; {@code UNSPECIFIED} after a refusal, an interrupt or a close. */
  public Reason reason() {
    return reason;
  }
}
