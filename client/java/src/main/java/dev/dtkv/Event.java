package dev.dtkv;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.WatchedEvent;
import java.util.List;

/** What a {@link Watch} delivers. */
public sealed interface Event {
  /** All nodes below the watched directory, or the watched value. They replace all that the reader knew. */
  record Resync(List<Node> nodes) implements Event {}

  /** A change of one node. Only a put has a value; {@code previousIndex} is 0 if the node is new. */
  record Change(Kind kind, String key, ByteString value, boolean isDirectory, boolean isLock, long index,
      long previousIndex) implements Event {
    static Change of(WatchedEvent event) {
      var kind = switch (event.getKind()) {
        case EVENT_PUT -> Kind.PUT;
        case EVENT_REMOVE -> Kind.REMOVE;
        case EVENT_EXPIRE -> Kind.EXPIRE;
        case EVENT_MKDIR -> Kind.MKDIR;
        default -> Kind.OTHER;
      };
      return new Change(kind, Keys.decode(event.getKey()), event.getValue(), event.getDir(), event.getLock(),
          event.getIndex(), event.getPrevIndex());
    }

    /** The value as UTF-8. */
    public String text() {
      return value.toStringUtf8();
    }
  }

  /** What happened to the node. {@code OTHER} stands for kinds that later releases add. */
  enum Kind { PUT, REMOVE, EXPIRE, MKDIR, OTHER }
}
