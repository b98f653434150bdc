package dev.dtkv;

import static java.util.concurrent.CompletableFuture.completedFuture;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.BatchGetRequest;
import dev.dtkv.v1.BatchPutRequest;
import dev.dtkv.v1.BatchRemoveRequest;
import dev.dtkv.v1.BatchWriteResponse;
import dev.dtkv.v1.Code;
import dev.dtkv.v1.Failure.Reason;
import dev.dtkv.v1.KeyValue;
import dev.dtkv.v1.KvGrpc;
import dev.dtkv.v1.Session;
import io.grpc.MethodDescriptor;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.function.BiFunction;
import java.util.function.Function;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import java.util.stream.Stream;

/** Splits a batch into parts that each fit into one request, and joins their results. */
final class Batch {
  private static final int ITEMS_MAX = 1_024;
  private static final int BYTES_MAX = 4 << 20;
  private static final int PARTS_AT_ONCE = 32;

  private final Settings settings;
  private final Target target;
  private final List<KeyValue> items;
  private final Code[] codes;
  private final DtkvException[] failures;

  Batch(Settings settings, Stream<? extends Map.Entry<String, ByteString>> entries) {
    this.settings = settings;
    target = settings.target();
    items = entries.map(
        entry -> KeyValue.newBuilder().setKey(Keys.encode(entry.getKey())).setValue(entry.getValue()).build()).toList();
    codes = new Code[items.size()];
    failures = new DtkvException[items.size()];
  }

  Batch(Settings settings, List<String> keys) {
    this(settings, keys.stream().map(key -> Map.entry(key, ByteString.EMPTY)));
  }

  CompletableFuture<List<Optional<Node>>> get(Call call) {
    return getRest(call, IntStream.range(0, items.size()).boxed().toList(), new ArrayList<>());
  }

  private CompletableFuture<List<Optional<Node>>> getRest(Call call, List<Integer> all, List<Optional<Node>> nodes) {
    if (nodes.size() == all.size()) {
      return completedFuture(List.copyOf(nodes));
    }
    var request = BatchGetRequest.newBuilder().setGroupId(target.group).setConsistency(settings.consistency());
    part(all, nodes.size()).forEach(at -> request.addKeys(items.get(at).getKey()));
    return call.send(KvGrpc.getBatchGetPageMethod(), request.build()).thenCompose(page -> {
      page.getItemsList().forEach(item -> nodes.add(Node.found(item.getCode(), key(nodes.size()), item.getNode())));
      return getRest(call, all, nodes);
    });
  }

  CompletableFuture<List<Code>> put(Call call) {
    return write(call, KvGrpc.getBatchPutMethod(), (part, session) -> {
      var request = BatchPutRequest.newBuilder().setGroupId(target.group).setSession(session);
      settings.guard().ifPresent(request::setGuard);
      part.forEach(at -> request.addItems(items.get(at)));
      return request.setCreateParents(settings.createParents()).setAllowEmpty(settings.allowEmpty()).build();
    });
  }

  CompletableFuture<List<Code>> remove(Call call) {
    return write(call, KvGrpc.getBatchRemoveMethod(), (part, session) -> {
      var request = BatchRemoveRequest.newBuilder().setGroupId(target.group).setSession(session);
      settings.guard().ifPresent(request::setGuard);
      part.forEach(at -> request.addKeys(items.get(at).getKey()));
      return request.build();
    });
  }

  private <Q> CompletableFuture<List<Code>> write(
      Call call, MethodDescriptor<Q, BatchWriteResponse> method, BiFunction<List<Integer>, Session, Q> request) {
    Function<List<Integer>, CompletableFuture<Void>> send = part -> call
        .write(target.sequences, method, session -> request.apply(part, session), BatchWriteResponse::getCode,
            BatchWriteResponse::getLowestSequence)
        .handle((response, error) -> recordResult(part, response, Tasks.unwrap(error)));
    return target.depth(call).thenCompose(depth -> sendParts(depth, send)).handle((sent, error) -> {
      if (error == null && Arrays.stream(codes).allMatch(ItemResult::isDone)) {
        return List.of(codes);
      }
      target.forgetDepth();
      var cause = Tasks.unwrap(error);
      if (cause == null || cause instanceof DtkvException) {
        throw failure(Optional.ofNullable((DtkvException) cause));
      }
      throw new CompletionException(cause);
    });
  }

  /** Stores the codes of a part, or stores and throws its failure. */
  private Void recordResult(List<Integer> part, BatchWriteResponse response, Throwable error) {
    if (error instanceof DidNotHappenException failure && failure.reason() == Reason.ABOVE_PARTITION) {
      // A key that is too short is a part by itself, and must not fail the other items.
      part.forEach(at -> codes[at] = Code.ABOVE_PARTITION);
    } else if (error instanceof DtkvException failure) {
      throw recordFailure(part, failure);
    } else if (error != null) {
      recordFailure(part, new UnknownOutcomeException(Reason.UNSPECIFIED, error.toString(), error));
      throw new CompletionException(error);
    } else if (response.getCode() != Code.SUCCESS) {
      throw recordFailure(part, new RefusedException(response.getCode(), "the batch"));
    } else {
      IntStream.range(0, part.size()).forEach(at -> codes[part.get(at)] = response.getCodes(at));
    }
    return null;
  }

  private DtkvException recordFailure(List<Integer> part, DtkvException failure) {
    part.forEach(at -> failures[at] = failure);
    return failure;
  }

  /** The failure of the whole batch: that of the request that stopped it, or else that of the first refused item. */
  private DtkvException failure(Optional<DtkvException> ofRequest) {
    var notSent = new DidNotHappenException(Reason.UNSPECIFIED, "not sent, because another request has failed", null);
    var results = IntStream.range(0, items.size())
        .mapToObj(at -> codes[at] != null ? ItemResult.answered(codes[at], key(at))
            : ItemResult.unanswered(failures[at] != null ? failures[at] : notSent))
        .toList();
    var failed = results.stream().flatMap(result -> result.failure().stream()).toList();
    var cause = ofRequest.orElseGet(failed::getFirst);
    if (results.stream().allMatch(ItemResult::didNotHappen)) {
      return cause.withResults(results);
    }
    return new UnknownOutcomeException(failed.size(), results.size(), cause).withResults(results);
  }

  private CompletableFuture<Void> sendParts(int depth, Function<List<Integer>, CompletableFuture<Void>> send) {
    var partitions = unanswered(depth);
    if (partitions.size() > 1 && settings.guard().isPresent()) {
      throw new DidNotHappenException(Reason.CROSS_PARTITION, "a lock guards only its own partition", null);
    }
    // A key above the partitions needs a part of its own, which may be refused as a whole.
    boolean isAnyAbove = IntStream.range(0, items.size()).anyMatch(at -> key(at).split("\\.", -1).length < depth);
    if (partitions.size() <= 1 || isAnyAbove) {
      return sendInLanes(partitions, send);
    }
    return sendInLanes(unanswered(0), send).exceptionallyCompose(error -> {
      // Nodes up to 0.24.0 take one partition at a time.
      if (Tasks.unwrap(error) instanceof DidNotHappenException cause && cause.reason() == Reason.CROSS_PARTITION) {
        return sendInLanes(unanswered(depth), send);
      }
      return CompletableFuture.failedFuture(error);
    });
  }

  /** The positions of the items without a code, by their partition at this depth. */
  private Collection<List<Integer>> unanswered(int depth) {
    return IntStream.range(0, items.size()).filter(at -> codes[at] == null).boxed()
        .collect(Collectors.groupingBy(at -> Keys.partition(key(at), depth))).values();
  }

  /**
   * Sends parts concurrently. Those of one partition share a lane, a chain of futures, so they are applied in order.
   */
  private CompletableFuture<Void> sendInLanes(
      Collection<List<Integer>> partitions, Function<List<Integer>, CompletableFuture<Void>> send) {
    var parts = partitions.stream().map(this::parts).toList();
    long largest = parts.stream().flatMap(List::stream).mapToLong(this::bytes).max().orElse(0);
    // Limit the bytes in flight. Otherwise the parts would share a slow link, and all time out together.
    int count = (int) Math.max(1, Math.min(PARTS_AT_ONCE, BYTES_MAX / Math.max(1, largest)));
    var lanes = new ArrayDeque<CompletableFuture<Void>>(Collections.nCopies(count, completedFuture(null)));
    for (var partition : parts) {
      var lane = lanes.remove();
      for (var part : partition) {
        lane = lane.thenCompose(previous -> send.apply(part));
      }
      lanes.add(lane);
    }
    return CompletableFuture.allOf(lanes.toArray(CompletableFuture<?>[]::new));
  }

  private List<List<Integer>> parts(List<Integer> positions) {
    var parts = new ArrayList<List<Integer>>();
    int from = 0;
    while (from < positions.size()) {
      var part = part(positions, from);
      parts.add(part);
      from += part.size();
    }
    return parts;
  }

  private long bytes(List<Integer> part) {
    return part.stream().map(items::get).mapToLong(item -> item.getKey().size() + item.getValue().size()).sum();
  }

  /** As many positions as fit into one request, and at least one. */
  private List<Integer> part(List<Integer> positions, int from) {
    int end = from;
    for (long bytes = 0; end < positions.size() && end - from < ITEMS_MAX; end++) {
      var item = items.get(positions.get(end));
      bytes += item.getKey().size() + item.getValue().size();
      if (bytes > BYTES_MAX && end > from) {
        break;
      }
    }
    return positions.subList(from, end);
  }

  private String key(int position) {
    return Keys.decode(items.get(position).getKey());
  }
}
