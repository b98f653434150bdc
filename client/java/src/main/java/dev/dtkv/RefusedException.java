package dev.dtkv;

import dev.dtkv.v1.Code;
import dev.dtkv.v1.Failure.Reason;
import java.util.List;

/** The store has refused the operation with a code, and changed nothing. */
public final class RefusedException extends DidNotHappenException {
  private static final long serialVersionUID = 1;
  private final Code code;

  RefusedException(Code code, String subject) {
    super(Reason.UNSPECIFIED, "the store refused %.200s with %s%s".formatted(subject, code, advice(code)), null);
    this.code = code;
  }

  /** The rule that the operation breaks, such as {@code FENCED}. */
  public Code code() {
    return code;
  }

  /** Returns true for {@code SUCCESS} and false for a tolerated code. Throws for all others. */
  static boolean check(Code code, String subject, Code... tolerated) {
    if (code != Code.SUCCESS && !List.of(tolerated).contains(code)) {
      throw new RefusedException(code, subject);
    }
    return code == Code.SUCCESS;
  }

  private static String advice(Code code) {
    return switch (code) {
      case INVALID_KEY -> ": names between dots cannot be empty or contain blanks; use Keys.escape";
      case KEY_TOO_LONG -> ": the limit is 8,192 bytes, and 8,159 for a lock";
      case INVALID_VALUE -> ": an empty value needs withEmptyValues(), and nodes of 0.23.0 or later";
      case VALUE_TOO_LONG -> ": the limit is 1 MiB for a value, and 4 MiB for the gets of a transaction";
      case PARENT_DIR_NOT_EXISTS -> ": call mkdir first, or put with withCreateParents()";
      case HAS_CHILDREN -> ": use Op.remove(key).recursive()";
      case UNRECOVERABLE -> ": the history cannot hold these keys; if that is meant, add unrecoverable()";
      case CAS_MISMATCH -> ": the node has changed; read it again";
      case NOT_OWNER -> ": another client owns this temporary node";
      case FENCED -> ": the lock is lost; acquire it again before writing";
      default -> "";
    };
  }
}
