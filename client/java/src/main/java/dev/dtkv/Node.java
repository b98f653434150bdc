package dev.dtkv;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.Code;
import java.time.Instant;
import java.util.Optional;

/** A value or a directory. The {@code value} of a directory is empty. */
public record Node(String key, ByteString value, boolean isDirectory, boolean isTemporary, boolean isLock,
    long createIndex, long updateIndex, Instant createTime, Instant updateTime, int childCount) {
  static Node of(dev.dtkv.v1.Node node) {
    return new Node(Keys.decode(node.getKey()), node.getValue(), node.getDir(), node.getTemp(), node.getLock(),
        node.getCreateIndex(), node.getUpdateIndex(), Instant.ofEpochMilli(node.getCreateTimeMs()),
        Instant.ofEpochMilli(node.getUpdateTimeMs()), node.getChildCount());
  }

  static Optional<Node> found(Code code, String key, dev.dtkv.v1.Node node) {
    return RefusedException.check(code, key, Code.NOT_FOUND) ? Optional.of(of(node)) : Optional.empty();
  }

  /** The value as UTF-8. */
  public String text() {
    return value.toStringUtf8();
  }
}
