package dev.dtkv;

import dev.dtkv.v1.Failure.Reason;
import java.util.List;

/** A call has failed. The subclass says whether it may have changed anything. */
public abstract sealed class DtkvException extends RuntimeException
    permits DidNotHappenException, UnknownOutcomeException {
  private static final long serialVersionUID = 1;
  private final Reason reason;
  final String problem;
  private transient volatile List<ItemResult> results;

  DtkvException(Reason reason, String problem, String outcome, Throwable cause) {
    super(problem + " (" + outcome + ")", cause);
    this.reason = reason;
    this.problem = problem;
  }

  /** Why the store gave no answer; {@code UNSPECIFIED} after a refusal, an interrupt or a close. */
  public Reason reason() {
    return reason;
  }

  /** After a batch of writes, the result of each item, in order. Empty for other calls, and after an interrupt. */
  public List<ItemResult> results() {
    return results == null ? List.of() : results;
  }

  DtkvException withResults(List<ItemResult> results) {
    this.results = results;
    return this;
  }
}
