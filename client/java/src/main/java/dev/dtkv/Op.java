package dev.dtkv;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.GetRequest;
import dev.dtkv.v1.MkdirRequest;
import dev.dtkv.v1.PutRequest;
import dev.dtkv.v1.RemoveRequest;
import dev.dtkv.v1.TxnOp;
import java.time.Duration;

/** An operation with its options, for a transaction or a call of {@link Store}. It is immutable. */
public sealed class Op {
  final TxnOp wire;

  private Op(TxnOp.Builder wire) {
    this.wire = wire.build();
  }

  /** Writes text as UTF-8. */
  public static Put put(String key, String value) {
    return put(key, ByteString.copyFromUtf8(value));
  }

  /** Writes bytes. */
  public static Put put(String key, ByteString value) {
    return new Put(PutRequest.newBuilder().setKey(Keys.encode(key)).setValue(value));
  }

  /** Removes a value or an empty directory. */
  public static Remove remove(String key) {
    return new Remove(RemoveRequest.newBuilder().setKey(Keys.encode(key)));
  }

  /** Creates a directory. */
  public static Op mkdir(String key) {
    return new Op(TxnOp.newBuilder().setMkdir(MkdirRequest.newBuilder().setKey(Keys.encode(key))));
  }

  /** Reads a node. */
  public static Op get(String key) {
    return new Op(TxnOp.newBuilder().setGet(GetRequest.newBuilder().setKey(Keys.encode(key))));
  }

  /** A put. */
  public static final class Put extends Op {
    private Put(PutRequest.Builder request) {
      super(TxnOp.newBuilder().setPut(request));
    }

    /** Fails with {@code CAS_MISMATCH} unless the node has this update index; 0 means that it must not exist. */
    public Put expectIndex(long index) {
      return new Put(wire.getPut().toBuilder().setExpectIndex(index));
    }

    /** Makes a temporary value that is not renewed. Only this client can overwrite or remove it. */
    public Put ttl(Duration ttl) {
      return new Put(wire.getPut().toBuilder().setTtlMs(ttl.toMillis()));
    }
  }

  /** A remove. */
  public static final class Remove extends Op {
    private Remove(RemoveRequest.Builder request) {
      super(TxnOp.newBuilder().setRemove(request));
    }

    /** Fails with {@code CAS_MISMATCH} unless the node has this update index. */
    public Remove expectIndex(long index) {
      return new Remove(wire.getRemove().toBuilder().setExpectIndex(index));
    }

    /** Also removes everything below a directory. */
    public Remove recursive() {
      return new Remove(wire.getRemove().toBuilder().setRecursive(true));
    }

    /** Lets a recursive remove take keys that the history cannot hold, so that no rollback brings them back. */
    public Remove unrecoverable() {
      return new Remove(wire.getRemove().toBuilder().setUnrecoverable(true));
    }
  }
}
