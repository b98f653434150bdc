package dev.dtkv;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.Code;
import dev.dtkv.v1.Compare;
import dev.dtkv.v1.Compare.Relation;
import dev.dtkv.v1.TxnRequest;
import dev.dtkv.v1.TxnResponse;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;

/** Builds a transaction within one partition: conditions, and the operations for when all of them hold or not. */
public final class Txn {
  private final List<Compare> conditions = new ArrayList<>();
  private final List<Op> then = new ArrayList<>();
  private final List<Op> otherwise = new ArrayList<>();

  /** Starts without conditions or operations. */
  public Txn() {}

  /** Compares a value with text, byte by byte, so "10" is less than "9". No value equals that of a missing key. */
  public Txn ifValue(String key, Relation relation, String value) {
    return ifValue(key, relation, ByteString.copyFromUtf8(value));
  }

  /** Compares a value with bytes. */
  public Txn ifValue(String key, Relation relation, ByteString value) {
    return add(key, relation, Compare.newBuilder().setValue(value));
  }

  /** Compares an update index, which is 0 for a missing key. */
  public Txn ifUpdateIndex(String key, Relation relation, long index) {
    return add(key, relation, Compare.newBuilder().setUpdateIndex(index));
  }

  /** Compares a create index, which is 0 for a missing key. */
  public Txn ifCreateIndex(String key, Relation relation, long index) {
    return add(key, relation, Compare.newBuilder().setCreateIndex(index));
  }

  /** Compares the fencing token of a lock's holder, which is 0 for a free lock. */
  public Txn ifLockToken(String key, Relation relation, long token) {
    return add(key, relation, Compare.newBuilder().setLockToken(token));
  }

  /** Adds operations for when all conditions hold. */
  public Txn then(Op... ops) {
    then.addAll(List.of(ops));
    return this;
  }

  /** Adds operations for when a condition does not hold. */
  public Txn otherwise(Op... ops) {
    otherwise.addAll(List.of(ops));
    return this;
  }

  private Txn add(String key, Relation relation, Compare.Builder compare) {
    conditions.add(compare.setKey(Keys.encode(key)).setRelation(relation).build());
    return this;
  }

  TxnRequest.Builder toRequest(Settings settings) {
    return TxnRequest.newBuilder().addAllCompares(conditions)
        .addAllThenOps(then.stream().map(settings::applyTo).toList())
        .addAllElseOps(otherwise.stream().map(settings::applyTo).toList());
  }

  /** Whether the conditions held and, for each operation that was applied, its code and the node that a get found. */
  public record Result(boolean succeeded, long index, List<Code> codes, List<Optional<Node>> nodes) {
    static Result of(TxnResponse response) {
      String part = response.hasFailedOp() ? "the operation at position " + response.getFailedOp() + " of " : "";
      RefusedException.check(response.getCode(), part + "the transaction");
      var results = response.getResultsList();
      return new Result(response.getSucceeded(), response.getIndex(),
          results.stream().map(result -> result.getCode()).toList(),
          results.stream().map(result -> Optional.ofNullable(result.hasNode() ? Node.of(result.getNode()) : null))
              .toList());
    }
  }
}
