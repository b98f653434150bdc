package dev.dtkv;

import dev.dtkv.v1.Failure.Reason;
import java.time.Instant;

/** A moment in the past of a keyspace that keeps a history. */
public final class Moment {
  final dev.dtkv.v1.Moment wire;

  private Moment(dev.dtkv.v1.Moment.Builder wire) {
    this.wire = wire.build();
  }

  /** The state with all writes up to this time, by the clocks of the leaders. */
  public static Moment atTime(Instant time) {
    if (time.isBefore(Instant.EPOCH)) {
      throw new DidNotHappenException(Reason.INVALID_ARGUMENT, time + " is before 1970; pass a later time", null);
    }
    return new Moment(dev.dtkv.v1.Moment.newBuilder().setTimeMs(time.toEpochMilli()));
  }

  /** The state with all writes up to this index. Only within one partition. */
  public static Moment atIndex(long index) {
    if (index < 0) {
      throw new DidNotHappenException(Reason.INVALID_ARGUMENT, "an index is 0 or more, not " + index, null);
    }
    return new Moment(dev.dtkv.v1.Moment.newBuilder().setIndex(index));
  }
}
