package dev.dtkv;

import dev.dtkv.v1.Failure.Reason;

/** A definite failure: the call has changed nothing, and never will. */
public sealed class DidNotHappenException extends DtkvException permits RefusedException {
  private static final long serialVersionUID = 1;

  DidNotHappenException(Reason reason, String problem, Throwable cause) {
    super(reason, problem, "it did not happen", cause);
  }

  static DidNotHappenException closed() {
    return new DidNotHappenException(Reason.UNSPECIFIED, "the client is closed, or the call was cancelled", null);
  }
}
